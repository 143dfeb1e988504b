//! Tests of the leader's limits and the refusals when they are reached (G7, P26).

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use handfast_protocol::{Caller, ConnectionId, Properties, QueueName, RequestId, RollbackReason};
use handfast_queue::leader::limits::{
    ACTIVE_BYTES_MAX, BODY_BYTES_DEFAULT, DELAYED_KEYS_MAX, READY_KEYS_MAX, REMOVALS_PER_QUEUE_MAX, SEARCH_SKIPS_MAX,
    STAGED_BODY_TTL, STAGED_BYTES_MAX, STAGED_RECORD_BYTES, TIMERS_PER_TICK, TRANSACTION_BYTES_MAX,
    WAITING_PER_QUEUE_MAX,
};
use handfast_queue::leader::{Action, Event, NewBody, NewMessage, Request, RequestRefused, Response};
use handfast_queue::{Blame, Command};

use super::world::new_message;
use crate::leader::script::xid;
use crate::leader::world::World;

type RequestResult = Result<Response, RequestRefused>;

/// A world with one queue, and its requests.
struct Fixture {
    passes_failed: bool,
    world: World,
    requests: u64,
}

impl Fixture {
    fn new() -> Fixture {
        let mut world = World::new();
        world.checks = false;
        let settings = Arc::default();
        world.apply_command(Command::CreateQueue { name: orders(), settings, principal: String::new() }).unwrap();
        Fixture { passes_failed: true, world, requests: 0 }
    }

    /// Sends a request, and returns the immediate responses.
    fn send_request(&mut self, request: Request) -> Vec<RequestResult> {
        self.requests += 1;
        let caller = Caller::administrator(RequestId(self.requests), ConnectionId(1));
        let event = Event::Request { caller, request };
        answers(self.world.step(event))
    }

    fn apply_all(&mut self) -> Vec<RequestResult> {
        let mut answered = Vec::new();
        while let Some((proposal, result)) = self.world.apply() {
            answered.extend(answers(self.world.step(Event::Applied { proposal, result })));
        }
        answered
    }

    fn pass(&mut self, duration: Duration) -> Vec<RequestResult> {
        self.world.now = self.world.now.after(duration);
        answers(self.world.step(Event::Tick))
    }

    fn send(&mut self, branch: Option<&str>, count: usize, size: usize) -> Vec<RequestResult> {
        let messages = vec![new_message(orders(), vec![0; size]); count];
        self.send_request(Request::Send { xid: branch.map(xid), producer: None, messages })
    }

    fn fill(&mut self, count: usize) {
        for from in (0..count).step_by(1_000) {
            self.send(None, (count - from).min(1_000), 8);
        }
        self.apply_all();
    }

    fn start(&mut self, branch: &str) -> Vec<RequestResult> {
        self.send_request(Request::Start { xid: xid(branch), timeout: Duration::from_secs(600) })
    }

    fn receive(&mut self, branch: &str, wait: Duration) -> Vec<RequestResult> {
        self.send_request(Request::Receive {
            xid: Some(xid(branch)),
            queue: orders(),
            wait,
            passes_failed: self.passes_failed,
        })
    }

    /// Receives up to `count` messages in a branch, and returns their positions.
    fn drain(&mut self, branch: &str, count: usize) -> Vec<u64> {
        let mut places = Vec::new();
        while places.len() < count {
            match self.receive(branch, Duration::ZERO).remove(0) {
                Ok(Response::Received(received)) => places.push(received.key.sequence),
                Ok(Response::NoMessage(_)) => break,
                other => panic!("{other:?}"),
            }
        }
        places
    }

    fn roll_back(&mut self, branch: &str, blame: Option<Blame>) {
        self.send_request(Request::Rollback { xid: xid(branch), blame });
        self.apply_all();
    }
}

fn answers(actions: Vec<Action>) -> Vec<RequestResult> {
    let response = |action| match action {
        Action::Response { response, .. } => Some(response),
        Action::Propose { .. } => None,
    };
    actions.into_iter().filter_map(response).collect()
}

fn orders() -> QueueName {
    QueueName::new("orders").unwrap()
}

fn failed() -> Option<Blame> {
    Some(Blame::Message { error: "broken".into() })
}

#[test]
fn a_branch_larger_than_the_window_returns_in_order() {
    let count = 3 * READY_KEYS_MAX + 17;
    let mut fixture = Fixture::new();
    fixture.fill(count);
    let all: Vec<u64> = (0..count as u64).collect();
    fixture.start("t1");
    assert_eq!(fixture.drain("t1", usize::MAX), all);
    fixture.roll_back("t1", None);
    fixture.start("t2");
    assert_eq!(fixture.drain("t2", usize::MAX), all);
    fixture.world.manager.check_invariants().unwrap();
    fixture.roll_back("t2", None);
}

/// A message that arrives beyond the window waits for the messages between (G4). One of a higher priority does not
/// (P25).
#[test]
fn a_message_beyond_the_window_keeps_its_order() {
    let count = READY_KEYS_MAX + 44;
    let mut fixture = Fixture::new();
    fixture.fill(count);
    fixture.start("t1");
    assert_eq!(fixture.drain("t1", 1), vec![0]);
    fixture.fill(1);
    assert_eq!(fixture.drain("t1", usize::MAX), (1..=count as u64).collect::<Vec<_>>());
}

#[test]
fn more_delayed_messages_than_are_tracked_are_all_found_again() {
    let count = DELAYED_KEYS_MAX + 2 * READY_KEYS_MAX;
    let mut fixture = Fixture::new();
    fixture.fill(count);
    fixture.start("t1");
    assert_eq!(fixture.drain("t1", usize::MAX).len(), count);
    fixture.roll_back("t1", failed());
    fixture.start("t2");
    fixture.passes_failed = false;
    assert_eq!(fixture.drain("t2", usize::MAX), Vec::<u64>::new(), "all of them are delayed");
    fixture.pass(Duration::from_millis(100));
    assert_eq!(fixture.drain("t2", usize::MAX), (0..count as u64).collect::<Vec<_>>());
    fixture.world.manager.check_invariants().unwrap();
}

#[test]
fn beyond_so_many_delayed_messages_the_others_give_up_their_positions() {
    let mut fixture = Fixture::new();
    fixture.fill(DELAYED_KEYS_MAX + 11);
    fixture.start("t1");
    fixture.drain("t1", DELAYED_KEYS_MAX + 10);
    fixture.roll_back("t1", failed());
    fixture.start("t2");
    assert_eq!(fixture.drain("t2", 1), [DELAYED_KEYS_MAX as u64 + 10]);
    fixture.apply_all();
    let later = fixture.world.state.queue_named(&orders().with(handfast_protocol::QueuePart::Later));
    assert_eq!(later.map(|later| later.messages), Some(10));
}

/// A search that skips very many held messages yields to other work, and reports "no message" only once it is complete.
#[test]
fn a_long_search_goes_on_in_the_next_tick() {
    let held = 2 * SEARCH_SKIPS_MAX;
    let mut fixture = Fixture::new();
    fixture.fill(held + 1);
    fixture.start("t1");
    fixture.drain("t1", held);
    fixture.send_request(Request::End { xid: xid("t1") });
    fixture.send_request(Request::Prepare { xid: xid("t1") });
    fixture.apply_all();
    fixture.world.crash();

    fixture.start("t2");
    assert_eq!(fixture.receive("t2", Duration::ZERO), vec![]);
    assert_eq!(fixture.world.manager.next_tick(), Some(fixture.world.now));
    let mut answered = Vec::new();
    for _ in 0..4 {
        answered.extend(fixture.pass(Duration::ZERO));
    }
    assert!(
        matches!(&answered[..], [Ok(Response::Received(last))] if last.key.sequence == held as u64),
        "{answered:?}"
    );
    assert_eq!(fixture.receive("t2", Duration::ZERO), vec![Ok(Response::NoMessage(None))]);
}

#[test]
fn expired_messages_at_the_head_are_removed_in_batches() {
    let mut fixture = Fixture::new();
    let properties = Properties { time_to_be_received: Some(Duration::from_millis(10)), ..Properties::default() };
    let message = NewMessage { properties, ..new_message(orders(), "") };
    fixture.send_request(Request::Send { xid: None, producer: None, messages: vec![message; 1_000] });
    fixture.send(None, 1, 8);
    fixture.apply_all();
    fixture.world.now = fixture.world.now.after(Duration::from_millis(10));
    fixture.start("t1");
    assert_eq!(fixture.receive("t1", Duration::ZERO), vec![], "it is not known yet");
    let answered = fixture.apply_all();
    assert!(matches!(&answered[..], [Ok(Response::Received(last))] if last.key.sequence == 1_000), "{answered:?}");
    fixture.pass(Duration::from_secs(1));
    fixture.apply_all();
    assert_eq!(fixture.world.state.queue_named(&QueueName::dead_letter()).unwrap().messages, 1_000);
}

#[test]
fn waits_on_one_queue_are_bounded() {
    let mut fixture = Fixture::new();
    fixture.start("t1");
    for _ in 0..WAITING_PER_QUEUE_MAX {
        assert_eq!(fixture.receive("t1", Duration::from_secs(1)), vec![]);
    }
    let refused = RequestRefused::TooManyWaiting { name: orders(), limit: WAITING_PER_QUEUE_MAX };
    assert_eq!(fixture.receive("t1", Duration::from_secs(1)), vec![Err(refused)]);
    let ticks = WAITING_PER_QUEUE_MAX.div_ceil(TIMERS_PER_TICK) + 1;
    let answered: usize = (0..ticks).map(|_| fixture.pass(Duration::from_secs(1)).len()).sum();
    assert_eq!(answered, WAITING_PER_QUEUE_MAX);
    fixture.roll_back("t1", None);
    fixture.world.manager.check_idle().unwrap();
}

#[test]
fn purges_of_one_queue_are_bounded() {
    let mut fixture = Fixture::new();
    fixture.fill(1);
    let purge = Request::Purge { name: orders(), to_dead_letter: false, within: None };
    for _ in 0..REMOVALS_PER_QUEUE_MAX {
        assert_eq!(fixture.send_request(purge.clone()), vec![]);
    }
    let refused = RequestRefused::TooManyRemovals { name: orders(), limit: REMOVALS_PER_QUEUE_MAX };
    assert_eq!(fixture.send_request(purge), vec![Err(refused)]);
    // Deletes have a limit of their own.
    assert_eq!(fixture.send_request(Request::DeleteQueue { name: orders(), discard: true, journal: false }), vec![]);
    let purged = (0..REMOVALS_PER_QUEUE_MAX)
        .map(|earlier| Response::Purged { removed: u64::from(earlier == 0), on_their_way: 0 });
    let expected: Vec<RequestResult> = purged.chain([Response::Done]).map(Ok).collect();
    assert_eq!(fixture.apply_all(), expected);
    fixture.world.manager.check_idle().unwrap();
}

/// Staged bodies that no send references are limited, even if they are empty. A body whose first chunk is refused does
/// not count.
#[test]
fn bodies_without_a_send_are_bounded() {
    let mut fixture = Fixture::new();
    let large = Bytes::from(vec![0; BODY_BYTES_DEFAULT + 1]);
    let answered = fixture.send_request(Request::StageBody { body: None, bytes: large, rejected: false });
    assert!(matches!(answered[..], [Err(RequestRefused::BodyTooLarge { .. })]), "{answered:?}");
    fixture.world.manager.check_idle().unwrap();

    let begin = || Request::StageBody { body: None, bytes: Bytes::new(), rejected: false };
    for _ in 0..STAGED_BYTES_MAX / STAGED_RECORD_BYTES {
        assert!(matches!(fixture.send_request(begin())[..], [Ok(Response::Staged { .. })]));
    }
    assert_eq!(fixture.send_request(begin()), vec![Err(RequestRefused::TooMuchStaged { limit: STAGED_BYTES_MAX })]);
    answers(fixture.world.step(Event::Disconnected { connection: ConnectionId(1) }));
    fixture.world.manager.check_idle().unwrap();
}

/// Clients pipeline the chunks of a body. A refused chunk must not leave a hole (P26).
#[test]
fn a_body_that_lacks_a_piece_is_gone() {
    let mut fixture = Fixture::new();
    let answered =
        fixture.send_request(Request::StageBody { body: None, bytes: Bytes::from_static(b"one"), rejected: false });
    let [Ok(Response::Staged { body })] = answered[..] else { panic!("{answered:?}") };
    let piece = |bytes| Request::StageBody { body: Some(body), bytes, rejected: false };
    let refused = fixture.send_request(piece(Bytes::from(vec![0; BODY_BYTES_DEFAULT])));
    assert!(matches!(refused[..], [Err(RequestRefused::BodyTooLarge { .. })]), "{refused:?}");
    let behind = fixture.send_request(piece(Bytes::from_static(b"three")));
    assert_eq!(behind, vec![Err(RequestRefused::BodyNotStaged { body })]);
    fixture.world.manager.check_idle().unwrap();
}

/// The staged bodies of a refused send are dropped, and the client stages them again (P26).
#[test]
fn a_refused_send_leaves_no_body() {
    let mut fixture = Fixture::new();
    fixture.start("t1");
    let nowhere = QueueName::new("nowhere").unwrap();
    for xid in [None, Some(xid("t1"))] {
        let answered = fixture.send_request(Request::StageBody {
            body: None,
            bytes: Bytes::from_static(b"large"),
            rejected: false,
        });
        let [Ok(Response::Staged { body })] = answered[..] else { panic!("{answered:?}") };
        let message = NewMessage { body: NewBody::Staged(body), ..new_message(nowhere.clone(), "") };
        let refused = fixture.send_request(Request::Send { xid, producer: None, messages: vec![message] });
        assert_eq!(refused, vec![Err(RequestRefused::QueueNotFound { name: nowhere.clone() })]);
        assert_eq!(fixture.world.manager.gauges().map(|gauge| (gauge.name, gauge.value))[3], ("staged_bodies", 0));
    }
    fixture.roll_back("t1", None);
    fixture.world.manager.check_idle().unwrap();
}

/// The client has given up (P26).
#[test]
fn a_body_that_no_send_names_is_forgotten() {
    let mut fixture = Fixture::new();
    let bytes = Bytes::from(vec![0; 300 << 10]);
    fixture.send_request(Request::StageBody { body: None, bytes, rejected: false });
    let answered = fixture.apply_all();
    let [Ok(Response::Staged { body })] = answered[..] else { panic!("{answered:?}") };
    fixture.pass(STAGED_BODY_TTL / 2);
    fixture.send_request(Request::StageBody { body: Some(body), bytes: Bytes::from_static(b"more"), rejected: false });
    fixture.pass(STAGED_BODY_TTL / 2);
    assert!(fixture.world.manager.check_idle().is_err(), "its last piece came just now");
    fixture.pass(STAGED_BODY_TTL / 2);
    fixture.apply_all();
    fixture.world.manager.check_idle().unwrap();
}

/// Work that was staged and applied no longer counts as memory, but a transaction cannot grow beyond one commit (P26).
#[test]
fn a_transaction_is_bounded_and_needs_no_memory_of_its_size() {
    let mut fixture = Fixture::new();
    fixture.start("t1");
    let mut sent = 0;
    let refused = loop {
        match fixture.send(Some("t1"), 1, 60_000).remove(0) {
            Ok(_) => sent += 60_000,
            Err(refused) => break refused,
        }
        fixture.apply_all();
    };
    assert_eq!(refused, RequestRefused::TransactionTooLarge { xid: xid("t1"), limit: TRANSACTION_BYTES_MAX });
    assert!(sent > TRANSACTION_BYTES_MAX / 10 * 9, "{sent} bytes");
    fixture.world.manager.check_invariants().unwrap();
    assert_eq!(fixture.send_request(Request::End { xid: xid("t1") }), vec![Ok(Response::Done)]);
    assert_eq!(fixture.send_request(Request::Commit { xid: xid("t1"), one_phase: true }), vec![]);
    assert_eq!(fixture.apply_all(), vec![Ok(Response::Done)]);
    assert_eq!(fixture.world.state.queue_named(&orders()).unwrap().bytes, sent as u64);
    fixture.world.manager.check_idle().unwrap();
}

/// All active branches share one budget. Commands in flight count until they are applied (P26).
#[test]
fn active_branches_share_one_budget() {
    let mut fixture = Fixture::new();
    let mut branches = 0;
    let refused = loop {
        let branch = format!("t{branches}");
        fixture.start(&branch);
        branches += 1;
        if let Err(refused) = fixture.send(Some(&branch), 16, 60_000).remove(0) {
            break refused;
        }
    };
    assert_eq!(refused, RequestRefused::TooMuchActive { limit: ACTIVE_BYTES_MAX });
    fixture.world.manager.check_invariants().unwrap();
    for branch in 0..branches {
        fixture.send_request(Request::Rollback { xid: xid(&format!("t{branch}")), blame: None });
    }
    fixture.apply_all();
    fixture.world.manager.check_idle().unwrap();
}

/// The coordinator may refer to branches that no longer exist. It gets an error rather than a panic (P21).
#[test]
fn ending_a_missing_branch_returns_the_reason() {
    let mut fixture = Fixture::new();
    fixture.start("t1");
    fixture.send_request(Request::Rollback { xid: xid("t1"), blame: None });
    let now = fixture.world.now;
    let mut ended = Vec::new();
    fixture.world.work(|manager, state, store, out| {
        ended.push(manager.end(state, store, now, &xid("t1"), out));
        ended.push(manager.end(state, store, now, &xid("never"), out));
    });
    assert_eq!(ended, vec![Err(RollbackReason::Requested), Err(RollbackReason::EpochEnded)]);
}
