//! Simulates workers whose handler calls share a transaction, at a queue that allows one failure. Their sends carry
//! reserved ids (Q40), some of them wrong. A bad order makes its worker fail, disconnect or time out (Q30).

use std::collections::BTreeSet;
use std::time::Duration;

use handfast_coordinator as coordinator;
use handfast_protocol::{ConnectionId, GlobalId, MessageId, Properties, QueueName, Settings, Timestamp};
use handfast_queue::leader::{self, Batch, IdRange, NewBody, NewMessage, Received};
use handfast_queue::{Blame, SettingsInForce};
use handfast_state_machine::{Event, Request, Response, local_branch};
use handfast_wal::disk::SplitMix64;

use crate::delivery::Violation;
use crate::delivery::ends::queue;
use crate::features::message;
use crate::member::Member;
use crate::outages::require;

const ORDERS: u64 = 40;
const ROUNDS_MAX: usize = 1_000;
const TIMEOUT: Duration = Duration::from_secs(10);
const BAD: &str = "bad";

struct World {
    server: Member,
    now: Timestamp,
    random: SplitMix64,
    connection: ConnectionId,
    /// Every id that was assigned or reserved.
    issued: BTreeSet<MessageId>,
    /// The id and the label of each committed send, in order.
    shipped: Vec<(MessageId, String)>,
}

fn labelled(to: &str, label: &str) -> NewMessage {
    let properties = Properties { label: label.to_owned(), ..Properties::default() };
    NewMessage { properties, ..message(queue(to)) }
}

impl World {
    /// Returns `None` for a refusal.
    fn call(&mut self, request: Request) -> Option<Response> {
        self.server.call(self.now, self.connection, request).expect("no request waits").ok()
    }

    fn send(&mut self, within: Option<GlobalId>, messages: Vec<NewMessage>) -> Option<Vec<MessageId>> {
        let xid = within.map(local_branch);
        match self.call(Request::Queue(leader::Request::Send { xid, producer: None, messages }))? {
            Response::Queue(leader::Response::Sent { ids, .. }) => Some(ids),
            other => panic!("{other:?} answers no send"),
        }
    }

    fn peek(&mut self, queue: QueueName) -> Vec<(MessageId, String)> {
        let peek = leader::Request::Peek { queue, selector: None, after: None, limit: 999, body_bytes: 0, held: true };
        match self.call(Request::Queue(peek)) {
            Some(Response::Queue(leader::Response::Peeked(all))) => {
                all.into_iter().map(|it| (it.message.id, it.message.properties.label)).collect()
            }
            other => panic!("{other:?} answers no peek"),
        }
    }

    fn note_issued(&mut self, ids: &[MessageId]) -> Result<(), Violation> {
        ids.iter().try_for_each(|id| require(self.issued.insert(*id), "A66", || format!("{id} was issued twice")))
    }

    /// Tries sends that must be refused, and so must leave the ids unused.
    fn send_wrongly(&mut self, id: GlobalId, unused: &[MessageId]) -> Result<(), Violation> {
        let Some(&own) = unused.last() else { return Ok(()) };
        let others: Vec<_> = self.issued.iter().rev().filter(|id| !unused.contains(id)).take(16).collect();
        let other = *others[self.random.below(others.len() as u64) as usize];
        for (within, to, ids) in [
            (Some(id), "shipments", vec![own, other]),
            (Some(id), "shipments", vec![own, own]),
            (None, "shipments", vec![own]),
            (Some(id), "missing", vec![own]),
        ] {
            let messages = ids.iter().map(|id| NewMessage { reserved_id: Some(*id), ..message(queue(to)) });
            require(self.send(within, messages.collect()).is_none(), "A66", || format!("{ids:?} were accepted"))?;
        }
        Ok(())
    }

    fn fail(&mut self, id: GlobalId) {
        match self.random.below(3) {
            0 => drop(self.call(Request::Rollback { id, blame: Some(Blame::Message { error: BAD.to_owned() }) })),
            1 => self.server.step(self.now, Event::Disconnected { connection: self.connection }),
            _ => {
                self.now = self.now.after(2 * TIMEOUT);
                self.server.step(self.now, Event::Tick);
            }
        }
        self.connection.0 += 1;
        while self.server.commit(self.now) {}
    }

    fn process(&mut self, id: GlobalId, orders: &[Received], mut unused: Vec<MessageId>) -> Result<(), Violation> {
        self.note_issued(&unused)?;
        let (mut messages, mut shipped) = (Vec::new(), Vec::new());
        for label in orders.iter().map(|order| &order.message.properties.label) {
            if label.starts_with(BAD) {
                self.fail(id);
                return Ok(());
            }
            // The highest id goes first, which must not affect the order. A large body is stored under its id.
            let reserved_id = unused.pop_if(|_| self.random.below(4) > 0);
            let body = NewBody::Inline(vec![0; if self.random.below(8) == 0 { 100_000 } else { 1 }].into());
            messages.push(NewMessage { reserved_id, body, ..labelled("shipments", label) });
            let sent = if let Some(reserved) = reserved_id {
                reserved
            } else {
                let ids = self.send(Some(id), std::mem::take(&mut messages));
                let assigned = ids.and_then(|mut ids| ids.pop()).expect("the send is valid");
                self.note_issued(&[assigned])?;
                self.send_wrongly(id, &unused)?;
                assigned
            };
            shipped.push((sent, label.clone()));
        }
        match self.random.below(8) {
            0 => self.server.crash(self.now, 0, self.random.below(20) as usize),
            1 => drop(self.call(Request::Rollback { id, blame: None })),
            _ => {
                self.call(Request::SendCommit { id, votes: coordinator::Votes::default(), messages });
                self.shipped.append(&mut shipped);
            }
        }
        while self.server.commit(self.now) {}
        Ok(())
    }

    fn process_all(&mut self) -> Result<(), Violation> {
        for _ in 0..ROUNDS_MAX {
            let (queue, batch) = (queue("orders"), Batch { ids_per_message: 2, ..Batch::of(5) });
            let receive =
                Request::BeginReceiveMany { timeout: TIMEOUT, queue, wait: Duration::ZERO, batch, hold: false };
            let Some(Response::BegunMany { id, received, reserved_ids, .. }) = self.call(receive) else { break };
            let expand = |IdRange { first, count }| {
                (first.ordinal..).take(count as usize).map(move |ordinal| MessageId { ordinal, ..first })
            };
            let ids: Vec<_> = reserved_ids.into_iter().flat_map(expand).collect();
            assert_eq!(ids.len(), if received.len() > 1 { 2 * received.len() } else { 0 });
            self.process(id, &received, ids)?;
        }
        Ok(())
    }
}

/// Odd seeds have a cluster. The seed also selects the queue's order and its `max-active`.
pub fn run(seed: u64) -> Result<(), Violation> {
    let (now, random, connection) = (Timestamp(1_000), SplitMix64::new(seed), ConnectionId(2));
    let server = if seed % 2 == 1 { Member::of_cluster(1, now, seed) } else { Member::new(1, now) };
    let mut world = World { server, now, random, connection, issued: BTreeSet::new(), shipped: Vec::new() };
    let (name, value) =
        [("max-active", "none"), ("max-active", "1"), ("order", "key"), ("order", "strict")][(seed / 2 % 4) as usize];
    let changes = Settings::new().max_failures(1).set(name, value);
    let limited = changes.and_then(|changes| SettingsInForce::default().changed(&changes)).expect("they are valid");
    for (name, settings) in [("orders", limited), ("shipments", SettingsInForce::default())] {
        world.call(Request::Queue(leader::Request::CreateQueue { name: queue(name), settings: settings.into() }));
    }
    let (mut good, mut bad) = (Vec::new(), Vec::new());
    for number in 0..ORDERS {
        let (kind, labels) = if world.random.below(10) == 0 { (BAD, &mut bad) } else { ("good", &mut good) };
        let label = format!("{kind} {number}");
        let order = NewMessage { order_key: Some((number % 3).to_string()), ..labelled("orders", &label) };
        let ids = world.send(None, vec![order]).expect("the queue has no limit");
        world.note_issued(&ids)?;
        labels.push(label);
    }
    world.process_all()?;

    let (dead, stored) = (world.peek(QueueName::dead_letter()), world.peek(queue("shipments")));
    require(dead.iter().map(|(_, label)| label).eq(&bad), "A9", || format!("{dead:?} instead of {bad:?}"))?;
    require(stored.iter().map(|(_, label)| label).eq(&good), "A8", || format!("{stored:?} instead of {good:?}"))?;
    require(stored == world.shipped, "A66", || format!("{stored:?} instead of {:?}", world.shipped))?;
    let invariants = world.server.node.check_invariants();
    require(invariants.is_ok(), "A17", || format!("{invariants:?}"))
}
