//! Simulates receives with selectors (Q32), over rollbacks, retry delays, moves, crashes and changes of the leader.
//! Each result is compared with a search of the whole queue: a receive gets the first matches (A8), and gets nothing
//! only if there is none for it (A61).

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;
use std::time::Duration;

use handfast_coordinator as coordinator;
use handfast_protocol::{ConnectionId, GlobalId, Priority, Properties, QueueName, Settings, Timestamp};
use handfast_queue::leader::{self, Batch, NewMessage};
use handfast_queue::{Blame, MessageKey, SettingsInForce};
use handfast_state_machine::{Event, Request, Response};
use handfast_test_requests::move_request;
use handfast_wal::disk::SplitMix64;

use crate::delivery::Violation;
use crate::features::message;
use crate::member::Member;
use crate::names::orders;
use crate::outages::require;

const STEPS: usize = 120;

/// The labels that consumers select. No selector wants the bulk of the messages, which makes searches yield.
const LABELS: [&str; 3] = ["a", "b", "c"];
const BULK: &str = "bulk";

struct World {
    server: Member,
    now: Timestamp,
    random: SplitMix64,
    /// The messages of each open transaction.
    held: BTreeMap<GlobalId, Vec<MessageKey>>,
    /// The messages that a rollback has returned.
    returned: BTreeSet<MessageKey>,
}

impl World {
    fn below(&mut self, bound: usize) -> usize {
        self.random.below(bound as u64) as usize
    }

    /// Returns `None` for a refusal.
    fn call(&mut self, request: Request) -> Option<Response> {
        let request = self.server.send_request(self.now, ConnectionId(2), request);
        for _ in 0..1_000 {
            while self.server.commit(self.now) {}
            if let Some(response) = self.server.answer(request) {
                return response.ok();
            }
            // A search without a match is answered at the next look at its deadline.
            self.now = self.server.node.next_tick().map_or(self.now, |next| next.max(self.now));
            self.server.step(self.now, Event::Tick);
        }
        panic!("a search does not end");
    }

    fn send(&mut self, label: &str, count: usize) {
        let priority = Priority::new([3, 3, 3, 6][self.below(4)]).expect("it is a priority");
        let properties = Properties { label: label.to_owned(), priority, ..Properties::default() };
        let messages = vec![NewMessage { properties, ..message(orders()) }; count];
        self.call(Request::Queue(leader::Request::Send { xid: None, producer: None, messages }));
    }

    /// The unlocked messages with this label or any, in order, and whether each waits for its retry.
    fn unlocked(&self, label: Option<&str>) -> Vec<(MessageKey, bool)> {
        let (state, store, mut found) = (&self.server.node.state().queue, self.server.node.store(), Vec::new());
        let queue = state.queue_named(&orders()).expect("it is never deleted").id;
        let scanned = state.scan(store, queue, None, usize::MAX, usize::MAX, &mut |key, message| {
            let is_wanted = label.is_none_or(|label| message.properties.label == label);
            if is_wanted && !self.held.values().any(|keys| keys.contains(&key)) {
                found.push((key, state.status(store, &key).is_ok_and(|status| status.not_before > self.now)));
            }
            ControlFlow::Continue(())
        });
        scanned.expect("a store in memory does not fail");
        found
    }

    fn receive(&mut self, label: Option<&str>, max: usize) -> Result<(), Violation> {
        let in_order = self.random.coin();
        let unlocked = self.unlocked(label);
        let receivable = |waits: bool| -> Vec<MessageKey> {
            let reached = unlocked.iter().take_while(|(_, is_delayed)| !(waits && *is_delayed));
            reached.filter(|(_, is_delayed)| !is_delayed).map(|(key, _)| *key).collect()
        };
        // A consumer that is retrying a message is the one that does not pass it (Q31).
        let is_retrying = self.held.values().flatten().any(|key| self.returned.contains(key));
        let (expected, allowed) = (receivable(in_order), receivable(in_order && !is_retrying));
        let selector = label.map(|label| format!("JMSType = '{label}'").parse().expect("it is a selector"));
        let (batch, timeout) =
            (Batch { selector, passes_failed: !in_order, ..Batch::of(max) }, Duration::from_hours(1));
        match self.call(Request::BeginReceiveMany {
            timeout,
            queue: orders(),
            wait: Duration::ZERO,
            batch,
            hold: false,
        }) {
            Some(Response::BegunMany { id, received, .. }) => {
                let keys: Vec<MessageKey> = received.iter().map(|received| received.key).collect();
                self.held.insert(id, keys.clone());
                require(allowed.starts_with(&keys), "A8", || format!("{keys:?} instead of {:?}", expected.first()))
            }
            _ => require(expected.is_empty(), "A61", || format!("nothing instead of {:?}", expected.first())),
        }
    }

    fn finish(&mut self) {
        let (which, how) = (self.below(self.held.len().max(1)), self.below(3));
        let Some(id) = self.held.keys().nth(which).copied() else { return };
        // The failure of a large batch would delay more messages than a queue keeps track of.
        let keys = self.held.remove(&id).unwrap_or_default();
        let blame = (how == 1 && keys.len() < 10).then(|| Blame::Message { error: "failed".to_owned() });
        self.returned.extend(keys);
        self.call(match how {
            0 => Request::Coordinator(coordinator::Request::Commit { id, votes: Default::default() }),
            _ => Request::Rollback { id, blame },
        });
    }

    fn step(&mut self) -> Result<(), Violation> {
        let (label, count) = (LABELS[self.below(LABELS.len())], 1 + self.below(3));
        match self.below(40) {
            0..8 => self.send(label, count),
            8 => self.send(BULK, 400),
            9..21 => self.receive(Some(label), count)?,
            21..24 => self.receive(None, [1, 3, 1_000][count - 1])?,
            24..35 => self.finish(),
            35..37 => {
                self.now = self.now.after(Duration::from_secs(4));
                self.server.step(self.now, Event::Tick);
            }
            37 => {
                let (name, to) = (orders(), QueueName::new("other").expect("it is a name"));
                self.call(Request::Queue(move_request(name, to, Some(count as u64))));
            }
            _ if count == 1 => {
                let kept = self.below(20);
                self.server.crash(self.now, 0, kept);
                self.held.clear();
            }
            _ => {}
        }
        while self.server.commit(self.now) {}
        Ok(())
    }
}

/// Odd seeds have a cluster.
pub fn run(seed: u64) -> Result<(), Violation> {
    let now = Timestamp(1_000);
    let server = if seed % 2 == 1 { Member::of_cluster(1, now, seed) } else { Member::new(1, now) };
    let mut world =
        World { server, now, random: SplitMix64::new(seed), held: BTreeMap::new(), returned: BTreeSet::new() };
    let changes = Settings::new().set("retry", "5s,5s").and_then(|changes| changes.set("max-attempts", "1000"));
    let settings = changes.and_then(|changes| SettingsInForce::default().changed(&changes)).expect("they are valid");
    for name in [orders(), QueueName::new("other").expect("it is a name")] {
        world.call(Request::Queue(leader::Request::CreateQueue { name, settings: settings.clone().into() }));
    }
    (0..STEPS).try_for_each(|_| world.step())?;
    let invariants = world.server.node.check_invariants();
    require(invariants.is_ok(), "A17", || format!("{invariants:?}"))
}
