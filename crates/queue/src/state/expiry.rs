//! Ends messages whose time to be received, or time to reach the queue, has expired.

use handfast_mutants::{Mutant, is};
use handfast_protocol::{DeadLetterReason, Timestamp};
use handfast_store::{Overlay, StoreError};

use super::State;
use super::messages::expiry_of;
use crate::limits::{SWEEP_BYTES_MAX, SWEEP_CHUNK, SWEEP_MESSAGES_MAX};
use crate::remote::Departure;
use crate::{Done, MessageKey, Status, StoredMessage};

impl State {
    pub(super) fn apply_expire(
        &mut self,
        overlay: &mut Overlay<'_>,
        now: Timestamp,
        keys: &[MessageKey],
    ) -> Result<Done, StoreError> {
        let (mut removed, mut bundle_bytes) = (Vec::new(), 0);
        let is_free = |key: &&MessageKey| {
            (self.branches.holder(key).is_none() || is(Mutant::ExpiresHeld)) && !self.is_in_flight(key)
        };
        for key in keys.iter().filter(is_free).copied().collect::<Vec<_>>() {
            let Some(message) = self.read_message(overlay, &key)? else {
                continue;
            };
            if expiry_of(&key, &message).is_none_or(|time| time > now) {
                if self.counts_keys(key.queue) {
                    self.end_retry_delay(overlay, now, &key)?;
                }
                continue;
            }
            let is_late = message.reach_deadline().is_some_and(|deadline| deadline <= now);
            let late_bundle = message.departure().filter(|_| is_late);
            match late_bundle.filter(|_| !is(Mutant::ExpiresHalfBundle)) {
                // The next command continues here.
                Some(_) if removed.len() >= SWEEP_MESSAGES_MAX as usize || bundle_bytes >= SWEEP_BYTES_MAX => {}
                Some(bundle) => bundle_bytes += self.expire_bundle(overlay, now, key, bundle, &mut removed)?,
                None => {
                    let reason = late_bundle.map_or(DeadLetterReason::ReceiveTimeout, |_| LATE);
                    let status = self.read_status(overlay, &key)?;
                    self.end_expired(overlay, now, (&key, message), reason, status)?;
                    removed.push(key);
                }
            }
        }
        Ok(Done::Removed(removed))
    }

    /// Ends all messages of the bundle that `member` belongs to (P85), and returns their size. None of them has left:
    /// a bundle is forwarded only when all of it is cleared, and `member` is not.
    fn expire_bundle(
        &mut self,
        overlay: &mut Overlay<'_>,
        now: Timestamp,
        member: MessageKey,
        bundle: Departure,
        removed: &mut Vec<MessageKey>,
    ) -> Result<u64, StoreError> {
        let at = |sequence| MessageKey { sequence, ..member };
        // Most bundles have one message, so the first read is short.
        let (mut from, mut limit, mut bytes) = (bundle.bundle, 2, 0);
        loop {
            let chunk = self.occupied(overlay, member.queue, at(from), at(u64::MAX), limit)?;
            let is_last = chunk.len() < limit;
            for (key, message) in chunk {
                if message.departure() != Some(bundle) {
                    return Ok(bytes);
                }
                (from, bytes) = (key.sequence + 1, bytes + message.size());
                self.end_expired(overlay, now, (&key, message), LATE, Status::default())?;
                removed.push(key);
            }
            if is_last {
                return Ok(bytes);
            }
            limit = SWEEP_CHUNK;
        }
    }

    /// Dead-letters a message whose time is over, or discards it if its sender asked for that.
    pub(super) fn end_expired(
        &mut self,
        overlay: &mut Overlay<'_>,
        now: Timestamp,
        (key, message): (&MessageKey, StoredMessage),
        reason: DeadLetterReason,
        status: Status,
    ) -> Result<(), StoreError> {
        if !message.properties.drop_expired {
            return self.move_to_dead_letters(overlay, now, key, message, reason, status).map(drop);
        }
        self.acknowledge_failure(overlay, now, key, &message, reason, &status.error)?;
        self.discard(overlay, &self.removable(key, &message))
    }
}

const LATE: DeadLetterReason = DeadLetterReason::ReachQueueTimeout;
