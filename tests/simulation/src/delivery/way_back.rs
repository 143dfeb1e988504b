//! Time limits, acknowledgments, the source journal and returned dead letters: what causes them, and the properties
//! A35, A42, A43 and A50.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use handfast_protocol::{
    Acknowledge, AcknowledgmentClass as Class, ConnectionId, DeadLetterReason as Reason, DeliveryOptions,
    SettingsInForce,
};
use handfast_queue::leader::{self, NewMessage};
use handfast_queue::{Blame, QueueId, StoredMessage};
use handfast_state_machine::{Outbound, RemoteRequest, Request};
use handfast_test_requests::receive_request;

use super::Violation;
use super::checks::{hold, number};
use super::ends::{Ends, journal, message, queue, xid};
use super::wire::plant;

const TIME_TO_REACH_QUEUE: Duration = Duration::from_millis(100);

/// The number of the messages that `berlin` sends to a queue which `plant` has not opened.
const UNWANTED: u64 = u64::MAX;

#[derive(Debug, Default)]
pub(super) struct WayBack {
    has_journal: bool,
    /// The return queue `brief`, until it is deleted. It is then created again, and named no more.
    brief: Option<QueueId>,
    deleted: Option<QueueId>,
    /// The messages whose acknowledgments go to `acks`.
    acknowledged: BTreeSet<u64>,
    returning: BTreeSet<u64>,
    /// The first message of each bundle with a time limit, and whether it has left within that time.
    limited: BTreeMap<u64, bool>,
    rejections: u64,
}

impl Ends {
    pub(crate) fn begin_way_back(&mut self) {
        ["acks", "brief", "payroll"].into_iter().for_each(|name| self.create_at_plant(name));
        let has_journal = self.draw(2) == 0;
        if has_journal {
            self.plant
                .queues(self.now, leader::Request::SetQueue { name: queue("shipments@berlin"), changes: journal() });
        }
        while self.plant.commit(self.now) {}
        self.way_back = Some(WayBack { has_journal, brief: self.id_at_plant("brief"), ..WayBack::default() });
    }

    /// In some runs, an operator of `berlin` has named the source before it attaches.
    pub(super) fn add_plant_at_berlin(&mut self) {
        if self.draw(3) == 0 {
            let add = RemoteRequest::Add { name: plant(), address: String::new(), user: None };
            self.berlin.send_request(self.now, ConnectionId(1), Request::Remote(add));
        }
    }

    fn create_at_plant(&mut self, name: &str) {
        let settings = SettingsInForce::default().into();
        self.plant.queues(self.now, leader::Request::CreateQueue { name: queue(name), settings });
    }

    fn id_at_plant(&self, name: &str) -> Option<QueueId> {
        self.plant.node.state().queue.queue_named(&queue(name)).map(|record| record.id)
    }

    /// Gives options to the messages of a transaction. Only the first may get a time limit.
    pub(crate) fn add_options(&mut self, messages: &mut [NewMessage], first: u64) {
        for (at, message) in (first..).zip(messages) {
            let (wish, returns, is_limited) = (self.draw(6), self.draw(2) == 0, at == first && self.draw(4) == 0);
            let Some(way) = &mut self.way_back else { return };
            let mut options = DeliveryOptions::default();
            if wish < 3 {
                (options.acknowledge, options.acknowledge_to) = (Acknowledge::ALL, Some(queue("acks")));
                way.acknowledged.insert(at);
            } else if wish == 3 && way.brief.is_some() {
                (options.acknowledge, options.acknowledge_to) = (Acknowledge::ALL, Some(queue("brief")));
            }
            // So only a rejection returns a dead letter, and its reason tells where it died.
            if returns && message.properties.time_to_be_received.is_none() {
                options.dead_letter_at_source = true;
                way.returning.insert(at);
            }
            if is_limited {
                options.time_to_reach_queue = Some(TIME_TO_REACH_QUEUE);
                way.limited.insert(at, false);
            }
            message.options = options.boxed();
        }
    }

    /// A consumer at `berlin` receives or rejects the next message.
    pub(crate) fn consume(&mut self) {
        let rejects = self.draw(2) == 0;
        let Some(way) = &mut self.way_back else { return };
        let receive = |xid| receive_request(xid, queue("shipments"), Duration::ZERO);
        if !rejects {
            self.berlin.queues(self.now, receive(None));
            return;
        }
        way.rejections += 1;
        let (xid, blame) = (xid(way.rejections), Some(Blame::Reject { error: "no".to_owned() }));
        self.berlin.queues(self.now, leader::Request::Start { xid: xid.clone(), timeout: Duration::from_secs(60) });
        self.berlin.queues(self.now, receive(Some(xid.clone())));
        self.berlin.queues(self.now, leader::Request::Rollback { xid, blame });
    }

    pub(crate) fn disturb_way_back(&mut self) {
        let choice = self.draw(6);
        let Some(way) = &mut self.way_back else { return };
        match choice {
            0 if way.brief.is_some() => {
                way.deleted = way.brief.take();
                let delete = leader::Request::DeleteQueue { name: queue("brief"), discard: true, journal: false };
                self.plant.queues(self.now, delete);
            }
            1 | 2 => self.create_at_plant("brief"),
            3 => {
                let messages = vec![message("payroll@plant", UNWANTED)];
                self.berlin.queues(self.now, leader::Request::Send { xid: None, producer: None, messages });
            }
            4 => drop(self.berlin.send_request(
                self.now,
                ConnectionId(1),
                Request::Remote(RemoteRequest::Retry { name: plant() }),
            )),
            _ => {}
        }
    }

    /// The time on the wire is unknown to both sides, so a bundle counts as in time if it has left in time.
    pub(crate) fn note_departure(&mut self, outbound: &Outbound) {
        let messages = outbound.bundles.iter().flat_map(|bundle| &bundle.messages);
        for limited in messages
            .filter(|message| message.options.as_ref().is_some_and(|options| options.time_to_reach_queue.is_some()))
        {
            let handfast_queue::Body::Inline(bytes) = &limited.body else { unreachable!("all bodies are small here") };
            let at = u64::from_be_bytes(bytes.as_ref().try_into().expect("a number"));
            let stored = self.plant.messages("shipments@berlin").into_iter().find(|stored| stored.id == limited.id);
            let is_in_time = stored.is_none_or(|stored| self.now.since(stored.arrived_at) <= TIME_TO_REACH_QUEUE);
            if let Some(way) = &mut self.way_back {
                *way.limited.entry(at).or_default() |= is_in_time;
            }
        }
    }

    /// Each message that has left its outgoing queue, with the acknowledgments that its fate calls for.
    fn fates(&self) -> Vec<(StoredMessage, Vec<Class>)> {
        let mut fates = Vec::new();
        for name in ["shipments", "shipments+journal", "dead-letter", "dead-letter@plant"] {
            for message in self.berlin.messages(name).into_iter().filter(|message| number(message) != UNWANTED) {
                let end = match reason(&message) {
                    None => (name != "shipments").then_some(Class::Receive),
                    Some(Reason::Rejected) => Some(Class::Rejected),
                    Some(_) => Some(Class::ReceiveTimeout),
                };
                fates.push((message, [Class::ReachQueue].into_iter().chain(end).collect()));
            }
        }
        for letter in self.plant.messages("dead-letter") {
            let classes = match reason(&letter) {
                Some(Reason::Rejected) => vec![Class::ReachQueue, Class::Rejected],
                Some(Reason::Purged) => vec![Class::Purged],
                Some(Reason::BadDestinationQueue) => vec![Class::BadDestinationQueue],
                _ => vec![Class::ReachQueueTimeout],
            };
            fates.push((letter, classes));
        }
        fates
    }

    /// The id that each acknowledgment names, and its label.
    fn acknowledgments(&self) -> Vec<(String, String)> {
        let named = |message: StoredMessage| {
            (String::from_utf8_lossy(&message.properties.correlation_id).into_owned(), message.properties.label)
        };
        self.plant.messages("acks").into_iter().map(named).collect()
    }

    /// A43: no acknowledgment comes before its event, or without one.
    pub(crate) fn check_no_early_acknowledgment(&self) -> Result<(), Violation> {
        let found = self.acknowledgments();
        if found.is_empty() {
            return Ok(());
        }
        let events = events(self.fates().iter());
        let early = found.iter().find(|acknowledgment| !events.contains(acknowledgment));
        hold(early.is_none(), "A43", || format!("{early:?} has not happened"))
    }

    pub(crate) fn check_way_back(&self) -> Result<(), Violation> {
        let Some(way) = &self.way_back else { return Ok(()) };
        let fates = self.fates();
        self.check_time_limits(way, &fates)?;

        let (mut found, mut expected) = (
            self.acknowledgments(),
            events(fates.iter().filter(|(message, _)| way.acknowledged.contains(&number(message)))),
        );
        found.sort();
        expected.sort();
        let differs =
            found.iter().map(Some).chain([None]).zip(expected.iter().map(Some).chain([None])).find(|(a, b)| a != b);
        hold(differs.is_none(), "A43", || format!("an acknowledgment and the event in its place: {differs:?}"))?;

        let reached = fates.iter().filter(|(_, classes)| way.has_journal && classes.contains(&Class::ReachQueue));
        let mut reached: Vec<u64> = reached.map(|(message, _)| number(message)).collect();
        reached.sort_unstable();
        let journaled: Vec<u64> = self.plant.messages("shipments@berlin+journal").iter().map(number).collect();
        hold(journaled == reached, "A42", || format!("the journal has {journaled:?}, and berlin has had {reached:?}"))?;

        for (member, returns) in [(&self.plant, true), (&self.berlin, false)] {
            let rejected =
                member.messages("dead-letter").into_iter().filter(|letter| reason(letter) == Some(Reason::Rejected));
            let misplaced = rejected.map(|letter| number(&letter)).find(|at| way.returning.contains(at) != returns);
            hold(misplaced.is_none(), "A30", || format!("the dead letter {misplaced:?} is at the wrong end"))?;
        }

        let is_new = way.deleted.is_some() && self.id_at_plant("brief") != way.deleted;
        let entered =
            ["payroll"].into_iter().chain(is_new.then_some("brief")).find(|name| !self.plant.messages(name).is_empty());
        hold(entered.is_none(), "A50", || format!("a fetched message has entered {entered:?}"))
    }

    /// A35: no bundle is accepted after its limit, ended before it, or ended in part.
    fn check_time_limits(&self, way: &WayBack, fates: &[(StoredMessage, Vec<Class>)]) -> Result<(), Violation> {
        for sent in &self.sent {
            let own: Vec<_> = fates
                .iter()
                .filter(|(message, _)| (sent.first..sent.first + sent.count).contains(&number(message)))
                .collect();
            let late = own.iter().filter_map(|(message, _)| Some((message, message.dead_letter.as_ref()?)));
            let late = late.filter(|(_, letter)| letter.reason == Reason::ReachQueueTimeout);
            let waited: Vec<Duration> =
                late.map(|(message, letter)| letter.dead_at.since(message.arrived_at)).collect();
            let left_in_time = way.limited.get(&sent.first).copied();
            // A purge may remove some messages of a bundle before the others expire.
            let ended = waited.len() + own.iter().filter(|(_, classes)| *classes == [Class::Purged]).count();
            let is_right = match waited.iter().min() {
                Some(least) => left_in_time.is_some() && *least >= TIME_TO_REACH_QUEUE && ended == own.len(),
                None => {
                    left_in_time != Some(false) || own.iter().all(|(_, classes)| !classes.contains(&Class::ReachQueue))
                }
            };
            hold(is_right, "A35", || {
                let ends = Vec::from_iter(own.iter().map(|(_, classes)| classes));
                format!("{sent:?} has ended as {ends:?}; late: {waited:?}; in time: {left_in_time:?}")
            })?;
        }
        Ok(())
    }
}

fn reason(message: &StoredMessage) -> Option<Reason> {
    message.dead_letter.as_ref().map(|letter| letter.reason)
}

fn events<'a>(fates: impl Iterator<Item = &'a (StoredMessage, Vec<Class>)>) -> Vec<(String, String)> {
    fates
        .flat_map(|(message, classes)| classes.iter().map(|class| (message.id.to_string(), class.to_string())))
        .collect()
}
