//! What the consumers of a limited queue have seen, and the properties that follow from it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use handfast_protocol::{Timestamp, Xid};
use handfast_queue::leader::limits::RATE_TOLERANCE;

use crate::delivery::Violation;
use crate::outages::require;

const PERIOD: Duration = Duration::from_secs(1);

/// A message's label, which is also its order key in a keyed queue.
pub type Label = Option<&'static str>;

#[derive(Debug, Clone, Default)]
pub struct Receive {
    /// `None` outside a transaction.
    pub xid: Option<Xid>,
    /// `None` accepts any message.
    pub only: Label,
    pub is_by_position: bool,
}

#[derive(Default)]
pub struct Model {
    pub is_keyed: bool,
    pub is_paused: bool,
    pub per_second: Option<u32>,
    pub max_active: Option<usize>,
    /// The queue's messages and their holders, both by sequence.
    pub messages: BTreeMap<u64, Label>,
    pub holders: BTreeMap<u64, Xid>,
    /// The current leader's deliveries, without those by position.
    paced: Vec<Timestamp>,
    last_delivery: Option<Timestamp>,
}

impl Model {
    pub fn holds(&self, xid: &Xid) -> bool {
        self.holders.values().any(|holder| holder == xid)
    }

    fn has_room_for(&self, receive: &Receive) -> bool {
        let active = self.holders.values().collect::<BTreeSet<_>>().len();
        self.max_active.is_none_or(|max| active < max) || receive.xid.as_ref().is_some_and(|xid| self.holds(xid))
    }

    /// Whether the message and its key are free, and it is wanted. Unless the receive names it, it must also be behind no
    /// message of its key that the receiver lacks.
    fn is_available(&self, receive: &Receive, sequence: u64) -> bool {
        let Some(label) = self.messages.get(&sequence) else { return false };
        let is_own = |other: &u64| receive.xid.is_some() && self.holders.get(other) == receive.xid.as_ref();
        let is_next = || self.messages.range(..sequence).all(|(other, key)| key != label || is_own(other));
        let is_key_free = || self.holders.keys().all(|held| self.messages.get(held) != Some(label) || is_own(held));
        !self.holders.contains_key(&sequence)
            && (receive.only.is_none() || receive.only == *label)
            && (!self.is_keyed || label.is_none() || is_key_free() && (receive.is_by_position || is_next()))
    }

    pub fn deliver(&mut self, now: Timestamp, receive: &Receive, sequence: u64) -> Result<(), Violation> {
        let what = || format!("message {sequence} went to {receive:?} at {now:?}");
        require(self.is_available(receive, sequence), "A8", what)?;
        require(!self.is_paused, "A63", what)?;
        if let Some(rate) = self.per_second.filter(|_| !receive.is_by_position) {
            let in_period = self.paced.iter().filter(|at| now.since(**at) < PERIOD).count();
            let is_spaced = self.last_delivery.is_none_or(|last| now.since(last) + RATE_TOLERANCE >= PERIOD / rate);
            require(in_period < rate as usize && is_spaced, "A63", what)?;
            self.paced.push(now);
        }
        self.last_delivery = Some(now);
        if let Some(xid) = &receive.xid {
            require(receive.is_by_position || self.has_room_for(receive), "A64", what)?;
            self.holders.insert(sequence, xid.clone());
        } else {
            self.messages.remove(&sequence);
        }
        Ok(())
    }

    /// Checks that a receive has a reason to wait at an idle server.
    pub fn check_wait(&self, now: Timestamp, receive: &Receive) -> Result<(), Violation> {
        let pace = self.per_second.zip(self.last_delivery);
        let is_early = pace.is_some_and(|(rate, last)| now.since(last) <= (PERIOD + RATE_TOLERANCE) / rate);
        if self.is_paused || is_early || !self.has_room_for(receive) {
            return Ok(());
        }
        let available = self.messages.keys().find(|sequence| self.is_available(receive, **sequence));
        require(available.is_none(), "A61", || format!("{receive:?} waits for message {available:?} at {now:?}"))
    }

    pub fn end(&mut self, xid: &Xid, commits: bool) {
        if commits {
            self.messages.retain(|sequence, _| self.holders.get(sequence) != Some(xid));
        }
        self.holders.retain(|_, holder| holder != xid);
    }

    /// A new leader knows only the prepared transactions, and delivers its first message at once.
    pub fn fail_over(&mut self, prepared: &[Xid]) {
        self.holders.retain(|_, holder| prepared.contains(holder));
        (self.paced, self.last_delivery) = (Vec::new(), None);
    }
}
