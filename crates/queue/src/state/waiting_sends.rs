//! Stores a committed send outside its queue while it waits for earlier ones, and places it afterwards (P210).

use handfast_protocol::{Order, Timestamp, Xid};
use handfast_store::{Overlay, StoreError};

use super::keys::Key;
use super::lanes::PendingSends;
use super::{State, records};
use crate::limits::{INLINE_BODY_BYTES_MAX, PLACED_BYTES_MAX, SEND_ROWS_LEVEL};
use crate::pending::{Lane, Pending, PendingPhase};
use crate::{Body, Load, Loads, OutgoingMessage, PendingCommand, QueueId, Sender, Work, codec};

/// What a message counts for towards [`PLACED_BYTES_MAX`], besides its record.
const PLACING_BYTES: usize = 1 << 10;

/// Whether the message takes a position in the order of its sender. A scheduled message takes its own when it is due,
/// and a move must leave its queue with the commit (Q9).
fn is_ordered(send: &OutgoingMessage) -> bool {
    let is_scheduled = send.more.as_ref().is_some_and(|more| more.deliver_at.is_some()) && !send.queue.is_outgoing();
    send.moved.is_none() && send.queue != QueueId::DEAD_LETTER && !is_scheduled
}

impl State {
    pub fn pending(&self) -> &PendingSends {
        &self.pending
    }

    pub fn apply_pending(
        &mut self,
        overlay: &mut Overlay<'_>,
        now: Timestamp,
        command: PendingCommand,
    ) -> Result<(), StoreError> {
        match command {
            PendingCommand::From { sender, reports } => self.sender.0 = Some((sender, reports)),
            PendingCommand::Doubt { xid } if self.level() < SEND_ROWS_LEVEL => {
                self.change_prepared(overlay, &xid, |reports, _| *reports = false);
            }
            PendingCommand::Doubt { xid } => {
                self.change_prepared(overlay, &xid, |reports, passed_below| (*reports, *passed_below) = (false, 0));
            }
            PendingCommand::Pass { xids, below } => {
                for xid in &xids {
                    self.change_prepared(overlay, xid, |_, passed_below| *passed_below = below.max(*passed_below));
                }
                self.place_ready(overlay, now)?;
                self.place_generated(overlay)?;
            }
        }
        Ok(())
    }

    /// Ends a [`PendingCommand::From`] whose command was refused before it has reached the queues.
    pub fn forget_sender(&mut self) {
        self.sender.0 = None;
    }

    fn change_prepared(&mut self, overlay: &mut Overlay<'_>, xid: &Xid, change: impl FnOnce(&mut bool, &mut u64)) {
        let Some((number, mut pending)) = self.pending.take_branch(overlay, xid) else { return };
        if let PendingPhase::Prepared { reports, passed_below } = &mut pending.phase {
            change(reports, passed_below);
        }
        self.pending.put(overlay, number, pending);
    }

    fn lanes_of<'a>(&self, sender: Sender, sends: impl Iterator<Item = &'a OutgoingMessage>) -> Vec<Lane> {
        let (mut lanes, mut last) = (Vec::new(), None);
        for send in sends.filter(|send| is_ordered(send)) {
            if last.replace(send.queue) != Some(send.queue) {
                lanes.push(Lane::of_client(send.queue, sender.client));
            }
            lanes.extend(self.key_of_send(send).map(|key| Lane::of_key(send.queue, key)));
        }
        lanes.sort_unstable();
        lanes.dedup();
        lanes
    }

    /// The key by which its queue orders the message. That of a strict queue is empty.
    pub(super) fn key_of_send<'a>(&self, send: &'a OutgoingMessage) -> Option<&'a [u8]> {
        match self.order_of(send.queue) {
            Order::Strict => Some(&[]),
            Order::Correlation if !send.properties.correlation_id.is_empty() => Some(&send.properties.correlation_id),
            _ => send.more.as_ref().and_then(|more| more.order_key.as_deref()).map(str::as_bytes),
        }
    }

    /// Whether these sends of a committing branch, or earlier ones to their queues, may have to wait.
    pub(super) fn may_wait(&self, xid: &Xid, sends: &[OutgoingMessage]) -> bool {
        let prepared = self.pending.of_branch(xid).map(|(number, pending)| (number, pending.sender));
        let own = prepared.or(self.sender.0.map(|(sender, _)| (self.pending.next_number(), sender)));
        own.is_some_and(|(number, sender)| self.pending.must_wait(number, sender, &self.lanes_of(sender, sends.iter())))
            || sends.iter().any(|send| self.pending.waiting_in(send.queue).next().is_some())
    }

    /// Makes later sends wait for the outcome of a branch that has just been prepared. An XA transaction manager reports
    /// no commit before this queue manager has applied it, so nothing waits for its branches.
    pub(super) fn note_prepared(&mut self, overlay: &mut Overlay<'_>, xid: &Xid, work: &[Work]) {
        let Some((sender, reports)) = self.sender.0 else { return };
        let lanes = self.lanes_of(sender, work.iter().flat_map(|part| &part.sends));
        if !lanes.is_empty() {
            let passed_below = if xid.format_id == Xid::FORMAT_HANDFAST { 0 } else { u64::MAX };
            let phase = PendingPhase::Prepared { reports, passed_below };
            self.pending.put(
                overlay,
                self.pending.next_number(),
                Pending { sender, lanes, xid: Some(xid.clone()), phase },
            );
        }
    }

    /// Takes the messages that must wait out of sends that commit now, and stores them. `branch` is their transaction,
    /// and whether its commit is held (P10). `source` is the queue from which that has received.
    #[inline]
    pub(super) fn hold_back(
        &mut self,
        overlay: &mut Overlay<'_>,
        now: Timestamp,
        branch: Option<(&Xid, bool)>,
        source: Option<QueueId>,
        sends: &mut Vec<OutgoingMessage>,
    ) {
        let held = branch.and_then(|(xid, hold)| hold.then_some(xid));
        if self.pending.is_empty() && held.is_none() {
            return;
        }
        let (number, sender, mut lanes) = match branch.and_then(|(xid, _)| self.pending.take_branch(overlay, xid)) {
            Some((number, prepared)) => (number, prepared.sender, prepared.lanes),
            None => {
                let Some((sender, _)) = self.sender.0 else { return };
                (self.pending.next_number(), sender, self.lanes_of(sender, sends.iter()))
            }
        };
        if !sends.iter().any(is_ordered) {
            return;
        }
        // Only waiting sends keep the lanes of their source, so that a consumer's successor stays behind them.
        let own = lanes.len();
        let of_source = source.iter().flat_map(|source| lanes.iter().map(|lane| Lane::of_source(lane.queue, *source)));
        let mut of_source = Vec::from_iter(of_source);
        of_source.dedup();
        lanes.extend(of_source);
        let phase = if self.pending.must_wait(number, sender, &lanes) {
            lanes.sort_unstable();
            let prepared = self.pending.awaited(number, sender, &lanes).filter(|it| it.phase != PendingPhase::Placed);
            self.promoted.awaited.extend(prepared.filter_map(|earlier| earlier.xid.clone()));
            let loads = self.store_waiting(overlay, number, sends.extract_if(.., |send| is_ordered(send)).collect());
            PendingPhase::Waiting { since: now, is_of_branch: branch.is_some(), loads }
        } else if held.is_some() {
            lanes.truncate(own);
            PendingPhase::Placed
        } else {
            return;
        };
        self.pending.put(overlay, number, Pending { sender, lanes, xid: held.cloned(), phase });
    }

    fn store_waiting(
        &mut self,
        overlay: &mut Overlay<'_>,
        number: u64,
        mut sends: Vec<OutgoingMessage>,
    ) -> Vec<(QueueId, Load)> {
        let mut loads = Loads::default();
        for send in &mut sends {
            loads.add(send.queue, Load::of(send.size()));
            let body = std::mem::replace(&mut send.body, Body::Inline(bytes::Bytes::new()));
            send.body = self.staging.settle(overlay, send.id, body, INLINE_BODY_BYTES_MAX);
        }
        records::put(overlay, &Key::WaitingSends(number), codec::encode_work(&Work { sends, ..Work::default() }));
        loads.iter().collect()
    }

    /// Places sends whose wait has ended, in order, until the command has written enough. The leader proposes a
    /// [`PendingCommand::Pass`] for the rest.
    pub(super) fn place_ready(&mut self, overlay: &mut Overlay<'_>, now: Timestamp) -> Result<(), StoreError> {
        let mut written = 0;
        while let Some(number) = self.pending.first_ready().filter(|_| written < PLACED_BYTES_MAX) {
            let (key, pending) = (Key::WaitingSends(number), self.pending.take(overlay, number));
            let (sends, bytes) =
                records::must_get(overlay, &key, |bytes| Ok((codec::decode_work(bytes)?.sends, bytes.len())))?;
            records::delete(overlay, &key);
            written += bytes + sends.len() * PLACING_BYTES;
            self.promoted.has_retries |= sends.iter().any(|send| send.properties.time_to_be_received.is_some());
            if matches!(pending.phase, PendingPhase::Waiting { is_of_branch: true, .. }) {
                self.outgoing.begin_bundles();
            }
            let places = self.place_sends(overlay, now, sends)?;
            self.outgoing.end_bundles();
            self.promoted.placed.extend(places);
        }
        Ok(())
    }
}
