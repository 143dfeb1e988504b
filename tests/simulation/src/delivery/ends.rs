//! The two ends of a delivery, `plant` and `berlin`, with what their applications do. Each simulation that uses them
//! brings its own network. A message is a number, assigned in commit order.

use std::time::Duration;

use handfast_protocol::{Bqual, ConnectionId, DeliveryOptions, Gtrid, QueueName, RemoteName};
use handfast_protocol::{Settings, SettingsInForce, Timestamp, Xid};
use handfast_queue::leader::{self, NewMessage};
use handfast_state_machine::{RemoteRequest, Request};
use handfast_test_requests::new_message;
use handfast_wal::disk::SplitMix64;

use super::checks::{self, Sent};
use super::combined::Combined;
use super::way_back::WayBack;
use crate::member::Member;

pub(crate) struct Ends {
    pub plant: Member,
    pub berlin: Member,
    pub now: Timestamp,
    pub(super) sent: Vec<Sent>,
    /// With the sends that were certain then.
    snapshot: Option<(Member, Vec<bool>)>,
    /// `None` in a run where `plant` is set back, which loses and repeats acknowledgments.
    pub(super) way_back: Option<WayBack>,
    pub(super) combined: Option<Combined>,
    random: SplitMix64,
}

pub(crate) fn berlin() -> RemoteName {
    RemoteName::new("berlin").expect("it is a name")
}

pub(crate) fn queue(name: &str) -> QueueName {
    QueueName::new(name).expect("it is a name")
}

pub(super) fn journal() -> Settings {
    Settings::new().set("journal", "1d").expect("it is a setting")
}

pub(crate) fn message(name: &str, number: u64) -> NewMessage {
    new_message(queue(name), number.to_be_bytes().to_vec())
}

pub(crate) fn xid(number: u64) -> Xid {
    let gtrid = Gtrid::new(number.to_be_bytes().to_vec()).expect("8 bytes");
    Xid { format_id: 9, gtrid, bqual: Bqual::new(vec![1]).expect("one byte") }
}

impl Ends {
    pub fn new(seed: u64, start: impl Fn(u128, Timestamp) -> Member) -> Ends {
        let now = Timestamp(1_000_000);
        let random = SplitMix64::new(seed.wrapping_mul(0x9e37_79b9_7f4a_7c15) ^ 0x5851_f42d_4c95_7f2d);
        let (plant, berlin) = (start(1, now), start(2, now));
        Ends { plant, berlin, now, sent: Vec::new(), snapshot: None, way_back: None, combined: None, random }
    }

    pub fn draw(&mut self, below: u64) -> u64 {
        self.random.below(below)
    }

    pub fn create_queue(&mut self) {
        let settings = SettingsInForce::default().changed(&journal()).expect("it is a setting").into();
        self.berlin.queues(self.now, leader::Request::CreateQueue { name: queue("shipments"), settings });
    }

    /// Disables or enables sends to the queue, or gives it a small quota.
    pub fn restrict_queue(&mut self) {
        match self.draw(3) {
            0 => self.set_queue("closed", "sends"),
            1 => self.set_queue("closed", "none"),
            _ => self.set_queue("quota-messages", "5"),
        }
    }

    /// Lets the queue take everything.
    pub fn open_queue(&mut self) {
        while self.berlin.commit(self.now) {}
        self.set_queue("closed", "none");
        self.set_queue("quota-messages", "none");
    }

    fn set_queue(&mut self, name: &str, value: &str) {
        let changes = Settings::new().set(name, value).expect("it is a setting");
        self.berlin.queues(self.now, leader::Request::SetQueue { name: queue("shipments"), changes });
    }

    /// One transaction with so many messages. A single one may have little time.
    pub fn send(&mut self, count: u64) {
        if self.sent.len() >= 40 {
            return;
        }
        let first = self.next_number();
        let expires = count == 1 && self.draw(4) == 0;
        let mut messages: Vec<_> = (first..first + count).map(|number| message("shipments@berlin", number)).collect();
        messages[0].properties.time_to_be_received = expires.then_some(Duration::from_millis(100));
        self.add_options(&mut messages, first);
        self.commit_messages(messages);
    }

    /// Sends one message, and returns its number.
    pub fn send_with(&mut self, options: DeliveryOptions) -> u64 {
        let number = self.next_number();
        self.commit_messages(vec![NewMessage { options: options.boxed(), ..message("shipments@berlin", number) }]);
        number
    }

    fn next_number(&self) -> u64 {
        self.sent.iter().map(|sent| sent.count).sum()
    }

    fn commit_messages(&mut self, messages: Vec<NewMessage>) {
        let (now, first, count) = (self.now, self.next_number(), messages.len() as u64);
        let request = if count == 1 {
            self.plant.queues(now, leader::Request::Send { xid: None, producer: None, messages })
        } else {
            let xid = xid(first);
            self.plant.queues(now, leader::Request::Start { xid: xid.clone(), timeout: Duration::from_secs(60) });
            self.plant.queues(now, leader::Request::Send { xid: Some(xid.clone()), producer: None, messages });
            self.plant.queues(now, leader::Request::End { xid: xid.clone() });
            self.plant.queues(now, leader::Request::Commit { xid, one_phase: true })
        };
        self.sent.push(Sent {
            first,
            count,
            request: Some(request),
            is_certain: false,
            is_undone: false,
            was_there: false,
        });
    }

    pub fn purge(&mut self) {
        let purge = leader::Request::Purge { name: queue("shipments@berlin"), to_dead_letter: true, within: None };
        self.plant.queues(self.now, purge);
    }

    /// Notes the sends whose commit `plant` has reported.
    pub fn note_commits(&mut self) {
        for sent in &mut self.sent {
            let response = sent.request.and_then(|request| self.plant.answer(request));
            sent.is_certain |= matches!(response, Some(Ok(_)));
        }
    }

    /// Forgets the unanswered sends, whose results will never be known.
    pub fn forget_requests(&mut self) {
        self.sent.iter_mut().for_each(|sent| sent.request = None);
    }

    /// Keeps a state of `plant`, or sets it back to the one that was kept. Returns whether it was set back.
    pub fn set_back(&mut self) -> bool {
        let Some((earlier, certain)) = self.snapshot.take() else {
            let certain = self.sent.iter().map(|sent| sent.is_certain).collect();
            self.snapshot = Some((self.plant.clone(), certain));
            return false;
        };
        // Messages that ended here since then are back, but `berlin` may have passed over their places.
        let ended: Vec<u64> = self.plant.messages("dead-letter").iter().map(checks::number).collect();
        self.plant.set_back(self.now, &earlier);
        self.forget_requests();
        for (at, sent) in self.sent.iter_mut().enumerate() {
            let has_ended = ended.iter().any(|at| (sent.first..sent.first + sent.count).contains(at));
            sent.was_there = true;
            sent.is_undone |= has_ended || !certain.get(at).copied().unwrap_or_default();
        }
        true
    }

    pub fn is_stopped(&mut self) -> bool {
        format!("{:?}", self.plant.call(self.now, ConnectionId(1), Request::Remote(RemoteRequest::List)))
            .contains("Stopped")
    }

    /// An operator adopts the remote if delivery to it has stopped.
    pub fn adopt_if_stopped(&mut self) {
        if self.is_stopped() {
            self.plant.send_request(
                self.now,
                ConnectionId(1),
                Request::Remote(RemoteRequest::Adopt { name: berlin() }),
            );
        }
    }

    pub fn have_forwarded_all(&self) -> bool {
        self.plant.has_forwarded_all() && self.berlin.has_forwarded_all() && self.has_drained_combined()
    }
}
