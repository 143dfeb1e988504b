//! Tests of messages that meet errors of the schema or optimistic locks, and of the stalls that name them (P190, P191,
//! Q36). One consumer works through a queue in simulated time.

use std::ops::Range;
use std::time::Duration;

use handfast_protocol::{Caller, ConnectionId, Properties, QueueName, RequestId, Settings, Timestamp};
use handfast_queue::leader::limits::{ROUND_FOLLOWERS, SCHEMA_WAITS_MAX};
use handfast_queue::leader::{Action, Batch, Event, NewBody, NewMessage, Outage, Request, Response};
use handfast_queue::limits::SCHEMA_WAITS_LEVEL;
use handfast_queue::{Blame, Command, QueueId, SettingsInForce};

use crate::leader::script::xid;
use crate::leader::world::World;

/// A message is known by its sequence in the queue.
struct Consumer {
    world: World,
    requests: u64,
    sent: u64,
    /// The number of order keys, which the messages have in turn.
    keys: Option<u64>,
    batch: Batch,
    work: Duration,
    /// After each failure, as in a client that does not know `delayed`.
    pause: Duration,
    tries: Vec<(u64, Timestamp)>,
    committed: Vec<u64>,
    probes: usize,
}

fn orders() -> QueueName {
    QueueName::new("orders").unwrap()
}

fn missing(column: &str) -> Blame {
    Blame::Schema { error: format!("column {column} does not exist") }
}

/// A handler that fails for these messages.
fn broken(messages: Range<u64>) -> impl Fn(u64) -> Option<Blame> {
    move |number| messages.contains(&number).then(|| missing("total"))
}

fn migrated(_: u64) -> Option<Blame> {
    None
}

impl Consumer {
    fn new(settings: &[(&str, &str)]) -> Consumer {
        let mut world = World::new();
        world.checks = false;
        world.state.set_level(SCHEMA_WAITS_LEVEL);
        let changes = settings.iter().fold(Settings::new(), |all, (name, text)| all.set(name, text).unwrap());
        let settings = SettingsInForce::default().changed(&changes).unwrap().into();
        world.apply_command(Command::CreateQueue { name: orders(), settings, principal: String::new() }).unwrap();
        let (batch, work, pause) =
            (Batch { passes_failed: true, ..Batch::of(1) }, Duration::from_millis(10), Duration::ZERO);
        let (tries, committed) = (Vec::new(), Vec::new());
        Consumer { world, requests: 0, sent: 0, keys: None, batch, work, pause, tries, committed, probes: 0 }
    }

    fn with(messages: u64) -> Consumer {
        let mut consumer = Consumer::new(&[]);
        consumer.send(messages);
        consumer
    }

    /// Applies what the actions propose, and returns the last response.
    fn settle(&mut self, mut actions: Vec<Action>) -> Option<Response> {
        while let Some((proposal, result)) = self.world.apply() {
            actions.extend(self.world.step(Event::Applied { proposal, result }));
        }
        actions.extend(self.world.catch_up());
        actions.into_iter().rev().find_map(|action| match action {
            Action::Response { response, .. } => Some(response.unwrap()),
            Action::Propose { .. } => None,
        })
    }

    fn request(&mut self, request: Request) -> Option<Response> {
        self.requests += 1;
        let caller = Caller::administrator(RequestId(self.requests), ConnectionId(1));
        let actions = self.world.step(Event::Request { caller, request });
        self.settle(actions)
    }

    fn send(&mut self, count: u64) {
        for number in self.sent..self.sent + count {
            let message = NewMessage {
                queue: orders(),
                properties: Properties::default(),
                body: NewBody::Inline("order".into()),
                deliver: None,
                order_key: self.keys.map(|keys| (number % keys).to_string()),
                options: None,
                may_reply: false,
                signature: Default::default(),
                reserved_id: None,
                send_row: None,
            };
            self.request(Request::Send { xid: None, producer: None, messages: vec![message] });
        }
        self.sent += count;
    }

    /// Only the leader's own timers end a wait.
    fn receive(&mut self, wait: Duration) -> Vec<u64> {
        let mut response =
            self.request(Request::ReceiveMany { xid: xid("t"), queue: orders(), wait, batch: self.batch.clone() });
        while response.is_none() {
            self.world.now = self.world.now.max(self.world.manager.next_tick().unwrap());
            let actions = self.world.step(Event::Tick);
            response = self.settle(actions);
        }
        match response {
            Some(Response::ReceivedMany(all)) => all.iter().map(|received| received.key.sequence).collect(),
            _ => Vec::new(),
        }
    }

    /// The transaction has a database, which answers every probe.
    fn roll_back(&mut self, blame: Option<Blame>) {
        self.world.manager.note_outage(&xid("t"), Outage::Possible);
        self.request(Request::Rollback { xid: xid("t"), blame });
        if self.world.manager.awaits_probe(&xid("t")) {
            self.probes += 1;
            let now = self.world.now;
            let actions =
                self.world.work(|it, state, store, out| it.probed((state, store, now), &xid("t"), false, out));
            self.settle(actions);
        }
    }

    fn run(&mut self, seconds: u64, handler: impl Fn(u64) -> Option<Blame>) {
        let end = self.world.now.after(Duration::from_secs(seconds));
        while self.world.now < end {
            self.request(Request::Start { xid: xid("t"), timeout: Duration::from_secs(600) });
            let messages = self.receive(end.since(self.world.now).min(Duration::from_secs(10)));
            self.tries.extend(messages.iter().map(|number| (*number, self.world.now)));
            self.world.now = self.world.now.after(self.work);
            if let Some(blame) = messages.iter().find_map(|number| handler(*number)) {
                self.roll_back(Some(blame));
                self.world.now = self.world.now.after(self.pause);
            } else {
                self.request(Request::End { xid: xid("t") });
                self.request(Request::Commit { xid: xid("t"), one_phase: true });
                self.committed.extend(messages);
            }
        }
    }

    /// Runs while a good message arrives every second.
    fn run_with_traffic(&mut self, seconds: u64, handler: impl Fn(u64) -> Option<Blame>) {
        for _ in 0..seconds {
            self.send(1);
            self.run(1, &handler);
        }
    }

    fn committed_of(&self, messages: Range<u64>) -> Vec<u64> {
        self.committed.iter().copied().filter(|number| messages.contains(number)).collect()
    }

    /// The whole seconds between the tries of a message.
    fn gaps(&self, message: u64) -> Vec<u64> {
        let times = Vec::from_iter(self.tries.iter().filter(|(number, _)| *number == message).map(|(_, at)| *at));
        times.windows(2).map(|pair| pair[1].since(pair[0]).as_secs()).collect()
    }

    fn dead_letters(&self) -> u64 {
        self.world.state.queue(QueueId::DEAD_LETTER).unwrap().messages
    }

    fn stall(&mut self) -> String {
        let Some(Response::Stalls(stalls)) = self.request(Request::ListStalls { queue: None }) else { panic!() };
        stalls.into_iter().map(|stall| stall.report.error).collect()
    }
}

#[test]
fn p190_a_good_message_passes_and_the_others_return_in_order_after_the_migration() {
    for (count, seconds, batch) in [(30, 10, 1), (1_000, 60, 1), (1_000, 60, 10), (20_000, 300, 1)] {
        let mut consumer = Consumer::with(count + 1);
        consumer.batch.max = batch;
        consumer.run(seconds, broken(0..count));
        assert_eq!((&consumer.committed[..], consumer.probes), (&[count][..], 0), "behind {count}");
        consumer.run(4, migrated);
        assert!(consumer.committed.len() > 30, "behind {count}");
        consumer.run(count / 100, migrated);
        assert_eq!(consumer.committed[1..], Vec::from_iter(0..count));
    }
}

#[test]
fn p190_one_migration_restores_the_order_across_errors() {
    for errors in [2, 40] {
        let mut consumer = Consumer::with(80);
        consumer.run(9, |number| Some(missing(&"x".repeat(1 + (number % errors) as usize))));
        consumer.run(5, migrated);
        assert_eq!(consumer.committed, Vec::from_iter(0..80), "{errors} errors");
    }
}

#[test]
fn p190_a_receive_with_a_selector_passes_any_number() {
    let mut consumer = Consumer::with(1_501);
    consumer.batch.selector = Some("JMSPriority >= 0".parse().unwrap());
    consumer.run(30, broken(0..1_500));
    assert_eq!(consumer.committed, [1_500]);
    consumer.run(20, migrated);
    assert_eq!(consumer.committed[1..], Vec::from_iter(0..1_500));
}

#[test]
fn q31_a_lone_consumer_passes_nothing_and_makes_no_dead_letter() {
    for selector in [None, Some("JMSPriority >= 0".parse().unwrap())] {
        let mut consumer = Consumer::with(3);
        consumer.batch = Batch { selector, ..Batch::of(1) };
        consumer.run(300, broken(0..1));
        assert!(consumer.committed.is_empty() && consumer.stall().contains("column total"));
        consumer.run(4, migrated);
        assert_eq!(consumer.committed, [0, 1, 2]);
    }
}

#[test]
fn p190_only_other_keys_pass_in_a_keyed_queue() {
    let mut consumer = Consumer::new(&[("order", "key")]);
    consumer.keys = Some(31);
    consumer.send(62);
    consumer.run(10, broken(0..30));
    assert_eq!(consumer.committed, [30, 61]);
    consumer.run(4, migrated);
    assert_eq!(consumer.committed[2..], Vec::from_iter((0..30).chain(31..61)));
}

#[test]
fn p190_retries_are_spaced_and_reported_where_none_may_pass() {
    let receives = [
        ("strict", Batch::of(1)),
        ("strict", Batch::of(3)),
        ("queue", Batch::of(1)),
        ("key", Batch { order_key: Some("0".into()), ..Batch::of(1) }),
    ];
    for (order, batch) in receives {
        let mut consumer = Consumer::new(&[("order", order), ("retry", "0s")]);
        (consumer.keys, consumer.batch) = ((order == "key").then_some(1), batch);
        consumer.send(3);
        consumer.run(40, broken(0..1));
        assert!(consumer.committed.is_empty() && consumer.tries.len() < 50, "{order}: {:?}", consumer.tries);
        assert!(consumer.stall().contains("column total"), "{order}");
        consumer.run(4, migrated);
        assert_eq!(consumer.committed, [0, 1, 2], "{order}");
    }
}

#[test]
fn p190_a_later_receive_in_order_finds_the_waiting_messages_in_their_positions() {
    for selector in [None, Some("JMSPriority >= 0".parse().unwrap())] {
        let mut consumer = Consumer::with(5);
        consumer.batch.selector = selector;
        consumer.run(7, broken(0..5));
        consumer.send(1);
        consumer.batch.passes_failed = false;
        consumer.run(4, migrated);
        assert_eq!(consumer.committed, Vec::from_iter(0..6));
    }
}

#[test]
fn p190_if_all_messages_fail_none_is_counted_and_each_is_tried_at_growing_intervals() {
    let mut consumer = Consumer::new(&[("max-abandoned", "1")]);
    consumer.send(5);
    consumer.run(210, broken(0..5));
    assert_eq!(consumer.dead_letters(), 0);
    assert!(consumer.gaps(0).is_sorted() && consumer.gaps(0).last() == Some(&3), "{:?}", consumer.gaps(0));
    for message in 1..5 {
        let gaps = Vec::from_iter(consumer.gaps(message).iter().map(|gap| gap / 10 * 10));
        assert_eq!(gaps, [10, 20, 40, 60, 60]);
    }
}

#[test]
fn p190_tries_count_no_faster_than_the_retry_delays_allow() {
    let mut consumer = Consumer::new(&[("max-abandoned", "4"), ("retry", "1m")]);
    consumer.send(1);
    consumer.run_with_traffic(120, broken(0..1));
    assert_eq!(consumer.dead_letters(), 0);
    consumer.run_with_traffic(20, broken(0..1));
    assert_eq!(consumer.dead_letters(), 1);
}

#[test]
fn p190_counted_messages_return_within_seconds_too() {
    for order in ["queue", "key"] {
        let mut consumer = Consumer::new(&[("order", order), ("retry", "1h")]);
        consumer.keys = (order == "key").then_some(1_000);
        consumer.send(10);
        consumer.run_with_traffic(200, broken(0..10));
        consumer.run(4, migrated);
        assert_eq!(consumer.committed_of(0..10), Vec::from_iter(0..10), "{order}");
    }
}

#[test]
fn p190_an_error_that_stays_does_not_hide_the_migration_for_another() {
    let deleted_tenant = |number| (number < 30).then(|| missing("tenant"));
    let mut consumer = Consumer::with(60);
    consumer.run(100, |number| deleted_tenant(number).or_else(|| Some(missing("total"))));
    consumer.run(4, deleted_tenant);
    assert_eq!(consumer.committed, Vec::from_iter(30..60));
}

#[test]
fn p190_nor_for_the_same_error_and_its_messages_are_released_once() {
    let mut consumer = Consumer::with(200);
    consumer.run(9, broken(0..200));
    consumer.tries.clear();
    consumer.run(15, |number| (number % 2 == 0).then(|| missing("total")));
    assert_eq!(consumer.committed, Vec::from_iter((1..200).step_by(2)));
    assert!(consumer.tries.len() < 200 + 3 * ROUND_FOLLOWERS, "{}", consumer.tries.len());
}

#[test]
fn p190_nor_do_a_thousand_older_messages_with_the_same_error() {
    let mut consumer = Consumer::with(1_000);
    consumer.run(100, broken(0..1_000));
    consumer.send(5);
    consumer.run(2, broken(0..1_005));
    consumer.run(25, broken(0..1_000));
    assert_eq!(consumer.committed.len(), 5);
}

#[test]
fn p190_an_idle_receive_in_order_releases_no_message_that_it_does_not_match() {
    let mut consumer = Consumer::with(2);
    let (wait, selector) = (Duration::from_secs(60), Some("JMSPriority > 9".parse().unwrap()));
    let batch = Batch { selector, ..Batch::of(1) };
    consumer.request(Request::Start { xid: xid("idle"), timeout: Duration::from_secs(600) });
    assert_eq!(consumer.request(Request::ReceiveMany { xid: xid("idle"), queue: orders(), wait, batch }), None);
    consumer.run(10, broken(0..1));
    assert_eq!(consumer.committed, [1]);
}

#[test]
fn p190_another_failure_after_the_migration_releases_the_others_too() {
    let mut consumer = Consumer::with(30);
    consumer.run(10, broken(0..30));
    consumer.run(4, |number| (number < 29).then(|| Blame::Reject { error: "null value".into() }));
    assert_eq!((consumer.dead_letters(), &consumer.committed[..]), (29, &[29][..]));
}

#[test]
fn p190_retries_starve_no_new_message_of_a_slow_or_pausing_consumer() {
    for (work, pause) in [(5_000, 0), (10, 5_000), (10, 3_500)] {
        let mut consumer = Consumer::with(31);
        (consumer.work, consumer.pause) = (Duration::from_millis(work), Duration::from_millis(pause));
        consumer.run(330, broken(0..30));
        assert_eq!(consumer.committed, [30], "{work} ms of work, {pause} ms of pause");
    }
}

/// A leader on a busy host can miss the round, and then finds the receive's timer due as well.
#[test]
fn q75_a_receive_that_ends_before_a_round_names_the_waiting_message() {
    for (wait_ms, selector, is_named) in [(1, None, true), (5_000, None, true), (1, Some("JMSPriority > 9"), false)] {
        let mut consumer = Consumer::new(&[("order", "key")]);
        consumer.send(1);
        for _ in 0..5 {
            consumer.request(Request::Start { xid: xid("t"), timeout: Duration::from_secs(600) });
            assert_eq!(consumer.receive(Duration::from_secs(10)), [0]);
            consumer.roll_back(Some(missing("total")));
        }
        let wait = Duration::from_millis(wait_ms);
        let batch = Batch { selector: selector.map(|text| text.parse().unwrap()), ..Batch::of(1) };
        consumer.request(Request::Start { xid: xid("t"), timeout: Duration::from_secs(600) });
        assert_eq!(consumer.request(Request::ReceiveMany { xid: xid("t"), queue: orders(), wait, batch }), None);
        consumer.world.now = consumer.world.now.after(wait);
        let actions = consumer.world.step(Event::Tick);
        let response = consumer.settle(actions);
        assert!(matches!(response, Some(Response::NoMessage(id)) if id.is_some() == is_named), "{response:?}");
    }
}

#[test]
fn p190_an_operator_ends_the_waits() {
    let mut consumer = Consumer::with(30);
    consumer.run(10, broken(0..30));
    consumer.world.state.set_level(32);
    assert_eq!(consumer.request(Request::RetryNow { queue: orders() }), Some(Response::Retried { messages: 30 }));
    consumer.run(1, broken(0..29));
    assert_eq!(consumer.committed, [29]);
}

#[test]
fn p190_beyond_the_limit_the_queue_backs_off_until_the_migration() {
    let count = SCHEMA_WAITS_MAX as u64 + 5;
    let mut consumer = Consumer::with(count);
    consumer.work = Duration::from_millis(1);
    consumer.run(70, broken(0..count));
    consumer.tries.clear();
    consumer.run(20, broken(0..count));
    assert!(consumer.tries.len() < 100 && consumer.stall().contains("total"), "{}", consumer.tries.len());
    consumer.run(60, migrated);
    assert_eq!(consumer.committed.len() as u64, count);
}

#[test]
fn q84_waits_survive_a_restart() {
    let selector = || Some("JMSPriority >= 0".parse().unwrap());
    for (keys, selector) in [(None, None), (None, selector()), (Some(2_000), None), (Some(2_000), selector())] {
        let mut consumer = Consumer::new(&[("order", "key")]);
        (consumer.keys, consumer.batch.selector) = (keys, selector);
        consumer.send(1_000);
        consumer.run(30, broken(0..1_000));
        consumer.world.crash();
        consumer.tries.clear();
        consumer.send(1);
        consumer.run(5, broken(0..1_000));
        assert!(consumer.committed == [1_000] && consumer.tries.len() < 10, "{keys:?}: {:?}", consumer.tries);
        consumer.run(35, broken(0..1_000));
        assert!(consumer.stall().contains("column total"));
        consumer.run(20, migrated);
        assert_eq!(consumer.committed[1..], Vec::from_iter(0..1_000), "{keys:?}");
    }
}

#[test]
fn q84_after_a_restart_no_receive_finds_the_queue_empty_and_none_in_order_passes() {
    for selector in [None, Some("JMSPriority >= 0".parse().unwrap())] {
        for passes_failed in [true, false] {
            let mut consumer = Consumer::with(5);
            consumer.run(7, broken(0..5));
            consumer.world.crash();
            consumer.send((!passes_failed).into());
            consumer.batch = Batch { passes_failed, selector: selector.clone(), ..Batch::of(1) };
            consumer.request(Request::Start { xid: xid("t"), timeout: Duration::from_secs(600) });
            assert_eq!(consumer.receive(Duration::ZERO), [0], "{passes_failed} {selector:?}");
        }
    }
}

#[test]
fn q84_an_operator_ends_the_waits_of_an_earlier_leader() {
    let mut consumer = Consumer::with(30);
    consumer.run(10, broken(0..30));
    consumer.world.crash();
    consumer.request(Request::RetryNow { queue: orders() });
    consumer.run(2, broken(0..29));
    assert_eq!(consumer.committed, [29]);
}

#[test]
fn q36_a_stall_names_the_error_that_holds_up_most_messages() {
    let malformed = |number| (number == 0).then(|| Blame::Unknown { error: "invalid JSON".into() });
    let mut consumer = Consumer::with(1);
    consumer.run(40, malformed);
    assert!(consumer.stall().contains("invalid JSON"));
    consumer.send(25);
    consumer.run(40, |number| malformed(number).or_else(|| Some(missing("total"))));
    assert!(consumer.stall().contains("column total"));
}

#[test]
fn q36_in_a_keyed_queue_that_includes_the_messages_behind_each() {
    let mut consumer = Consumer::new(&[("order", "key")]);
    consumer.keys = Some(3);
    consumer.send(3);
    consumer.keys = Some(1);
    consumer.send(100);
    consumer.run(40, |number| Some(missing(if number == 0 { "total" } else { "note" })));
    assert!(consumer.stall().contains("column total"));
}

#[test]
fn p191_only_a_conflict_counts_after_thirty_seconds() {
    let error = "the row has changed".to_owned();
    for (blame, dead_letters) in [(Blame::Conflict { error: error.clone() }, 1), (Blame::Outage { error }, 0)] {
        let mut consumer = Consumer::new(&[("max-abandoned", "3")]);
        consumer.batch.passes_failed = false;
        consumer.send(2);
        consumer.run(30, |number| (number == 0).then(|| blame.clone()));
        assert_eq!(consumer.dead_letters(), 0);
        consumer.run(6, |number| (number == 0).then(|| blame.clone()));
        assert_eq!((consumer.dead_letters(), consumer.committed.len() as u64), (dead_letters, dead_letters));
    }
}

#[test]
fn p191_the_commits_of_others_do_not_make_a_conflict_count() {
    let mut consumer = Consumer::new(&[("order", "key"), ("max-abandoned", "1")]);
    consumer.send(1);
    let conflict = |number| (number == 0).then(|| Blame::Conflict { error: "the row has changed".to_owned() });
    consumer.run_with_traffic(20, conflict);
    assert_eq!((consumer.dead_letters(), consumer.committed_of(1..20).len()), (0, 19));
    consumer.run(2, migrated);
    assert_eq!(consumer.committed_of(0..1), [0]);
}
