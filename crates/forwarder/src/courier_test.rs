//! The tests use one remote, `berlin`, with the queues 1 and 2. The log and the remote respond at once unless a test
//! says otherwise.

use std::time::Duration;

use handfast_protocol::{DeliveryPlace, RemoteName, Timestamp};
use uuid::Uuid;

use crate::{Answered, Courier, Hand, Handed, Heard, Phase, StreamId};

const LEADERSHIP: Uuid = Uuid::from_u128(7);
const ENDS: [u64; 8] = [0, 0, 0, 0, 1_000_000, 0, 0, 0];
const TAKEN: fn(u64) -> Answered = |through| Answered { through: Some(through), gap: false, waits: false };

fn berlin() -> RemoteName {
    RemoteName::new("berlin").unwrap()
}

fn place(sequence: u64) -> DeliveryPlace {
    DeliveryPlace { leadership: LEADERSHIP, sequence }
}

/// Connected, with these queues open.
fn connected(queues: &[(u32, i32)]) -> Courier {
    let mut courier = Courier::new(1, 0);
    courier.keep(Timestamp(0), &berlin(), false);
    let due = courier.due(Timestamp(0));
    courier.attached(Timestamp(1), &berlin());
    for (queue, rank) in queues {
        assert!(courier.stirred(&berlin(), *queue, *rank, ENDS), "its messages are to be cleared");
        assert!(courier.opened(&berlin(), due[0].1, *queue, [(0, None); 8]));
        assert!(!courier.stirred(&berlin(), *queue, *rank, ENDS));
    }
    courier
}

/// Sends a delivery of `count` messages.
fn send(courier: &mut Courier, count: u64) -> Option<Hand> {
    let hand = courier.next_hand()?;
    let handed = Handed { leadership: LEADERSHIP, last: hand.from + count - 1, messages: count as usize, bytes: count };
    courier.handed(&hand, handed);
    Some(hand)
}

#[test]
fn deliveries_follow_each_other_and_their_answers_settle_them() {
    let mut courier = connected(&[(1, 0)]);
    let first = send(&mut courier, 10).unwrap();
    let second = send(&mut courier, 5).unwrap();
    assert_eq!((first.from, first.follows, second.from, second.follows), (0, None, 10, Some(place(9))));
    let settled = |heard: Heard| heard.settled.unwrap().1;
    assert_eq!(settled(courier.answered(Timestamp(2), &berlin(), TAKEN(9))), place(9));
    assert_eq!(settled(courier.answered(Timestamp(2), &berlin(), TAKEN(14))), place(14));
}

#[test]
fn a_window_bounds_what_is_under_way() {
    let mut courier = connected(&[(1, 0)]);
    let mut sent = 0;
    while send(&mut courier, 500).is_some() {
        sent += 500;
    }
    assert_eq!(sent, 10_000);
    courier.answered(Timestamp(2), &berlin(), TAKEN(499));
    assert!(send(&mut courier, 500).is_some());
}

#[test]
fn a_higher_base_priority_goes_first_and_equals_take_turns() {
    let mut courier = connected(&[(1, 0), (2, 0), (3, 10)]);
    let queues: Vec<u32> = (0..3).map(|_| send(&mut courier, 1).unwrap().stream.queue).collect();
    assert_eq!(queues, [3, 3, 3]);
    let mut equal = connected(&[(1, 0), (2, 0)]);
    let queues: Vec<u32> = (0..4).map(|_| send(&mut equal, 1).unwrap().stream.queue).collect();
    assert_eq!(queues, [1, 2, 1, 2]);
}

#[test]
fn p38_a_queue_that_takes_nothing_for_now_waits_and_the_others_go_on() {
    let mut courier = connected(&[(1, 0), (2, 0)]);
    for _ in 0..4 {
        send(&mut courier, 10);
    }
    // The destination of queue 1 accepts 4 of its first ten messages, so the next delivery finds a gap.
    let waits = Answered { through: Some(3), gap: false, waits: true };
    assert_eq!(courier.answered(Timestamp(2), &berlin(), waits).closed, None);
    assert_eq!(courier.answered(Timestamp(2), &berlin(), TAKEN(9)).closed, None);
    let heard = courier.answered(Timestamp(2), &berlin(), Answered { through: None, gap: true, waits: false });
    assert_eq!(heard, Heard { closed: Some((1, [0, 0, 0, 0, 4, 0, 0, 0])), ..Heard::default() });
    assert!((0..5).all(|_| send(&mut courier, 1).unwrap().stream.queue == 2));
    assert_eq!(courier.waited(Timestamp(3)), [0; 0]);
    assert_eq!(courier.waited(courier.next_tick().unwrap()), [1]);
}

#[test]
fn p42_a_remote_that_lost_what_it_had_confirmed_is_told_from_one_that_waits() {
    let mut courier = connected(&[]);
    let link = courier.links().next().unwrap().1;
    courier.stirred(&berlin(), 1, 0, ENDS);
    courier.opened(&berlin(), link, 1, [(41, Some(place(40))); 8]);
    courier.stirred(&berlin(), 1, 0, ENDS);
    assert_eq!(send(&mut courier, 1).unwrap().follows, Some(place(40)));
    let heard = courier.answered(Timestamp(2), &berlin(), Answered { through: None, gap: true, waits: false });
    assert_eq!(heard.lost, Some(StreamId { queue: 1, band: 4 }));
}

#[test]
fn p34_a_lost_connection_tells_what_may_have_left() {
    let mut courier = connected(&[(1, 0)]);
    send(&mut courier, 10);
    let closed = courier.lost(Timestamp(5), &berlin(), "gone".to_owned());
    assert_eq!(closed, [(1, [0, 0, 0, 0, 10, 0, 0, 0])]);
    assert!(courier.next_hand().is_none());
}

#[test]
fn attempts_come_later_each_time_up_to_half_a_minute() {
    let mut courier = Courier::new(1, 99);
    courier.keep(Timestamp(0), &berlin(), false);
    let mut now = Timestamp(0);
    let mut pauses = Vec::new();
    for _ in 0..14 {
        assert_eq!(courier.due(now).len(), 1);
        courier.lost(now, &berlin(), "connection refused".to_owned());
        let next = courier.next_tick().unwrap();
        pauses.push(next.since(now));
        now = next;
    }
    assert!(pauses[0] <= Duration::from_millis(50) && pauses[0] >= Duration::from_millis(25), "{pauses:?}");
    assert!(pauses[13] <= Duration::from_secs(30) && pauses[13] >= Duration::from_secs(15), "{pauses:?}");
    assert_eq!(courier.view(&berlin()).unwrap().events.len(), 1);
}

#[test]
fn a_paused_remote_is_left_alone() {
    let mut courier = connected(&[(1, 0)]);
    let (link, closed) = courier.keep(Timestamp(9), &berlin(), true).unwrap();
    assert!(link > 0 && closed.len() == 1);
    assert_eq!((courier.view(&berlin()).unwrap().phase, courier.next_tick()), (Phase::Paused, None));
    assert!(courier.due(Timestamp(u64::MAX)).is_empty());
}
