//! Receives of many messages. A batch waits only for its first message, and then takes what is available.

use bytes::Bytes;
use handfast_mutants::{Mutant, is};
use handfast_protocol::Selector;
use handfast_protocol::limits::{RECEIVE_BYTES_MAX, RECEIVE_MESSAGES_MAX};
use handfast_store::StoreError;

use super::branch::{BranchId, envelope_bytes};
use super::context::StepContext;
use super::dispatch::{Found, Search};
use super::gate::{Permit, Receive};
use super::limits::RECEIVE_BYTES;
use super::reserved_ids::ReservedIds;
use super::window::{Reading, Window};
use super::{Manager, Received};
use crate::limits::{BODY_PART_BYTES, INLINE_BODY_BYTES_MAX};
use crate::{KeyHash, MessageKey};

/// Selects the messages of one receive.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Batch {
    pub max: usize,
    /// The limit on the total size of the messages. The first one is returned even if it is larger.
    pub bytes_max: usize,
    /// Receives only messages of this key.
    pub order_key: Option<Bytes>,
    /// Receives only messages that match.
    pub selector: Option<Selector>,
    /// As in [`super::Request::Receive`].
    pub passes_failed: bool,
    /// If several messages are received, so many ids are reserved for each (Q40).
    pub ids_per_message: u32,
}

#[derive(Debug, Clone, Copy)]
pub(super) struct BatchLimits {
    messages: u32,
    bytes: u32,
    ids_per_message: u32,
}

impl Batch {
    /// Selects up to `max` messages of any key.
    pub fn of(max: usize) -> Batch {
        Batch {
            max,
            bytes_max: RECEIVE_BYTES_MAX,
            order_key: None,
            selector: None,
            passes_failed: false,
            ids_per_message: 0,
        }
    }

    pub(super) fn limits(&self) -> BatchLimits {
        let (messages, bytes) = (self.max.min(RECEIVE_MESSAGES_MAX), self.bytes_max.min(RECEIVE_BYTES_MAX));
        BatchLimits { messages: messages as u32, bytes: bytes as u32, ids_per_message: self.ids_per_message }
    }
}

impl Manager {
    /// Locks `first` and the messages that follow it for a branch, which may accept `only` one key. Returns them with
    /// their size.
    pub(super) fn fill_batch(
        &mut self,
        cx: &mut StepContext<'_>,
        search: &mut Search,
        (id, permit, only): (BranchId, Permit, Option<KeyHash>),
        limits: BatchLimits,
        first: Found,
    ) -> Result<(Vec<Received>, usize), StoreError> {
        let ready = self.ready.get(search.queue).filter(|_| only.is_none()).map_or(0, Window::ready);
        let (mut batch, mut bytes) = (Vec::with_capacity((1 + ready).min(limits.messages as usize)), 0);
        let (is_alone, connection) = (self.has_failed(&first.0, &first.1), permit.connection);
        let mut next = (permit, first);
        loop {
            let (permit, (key, reading)) = next;
            bytes += response_bytes(&reading);
            let received = self.lock_for(cx, id, permit, key, *reading);
            batch.push(with_small_body(cx, received)?);
            let branch = self.branches.get_mut(id).expect("only a live branch receives");
            branch.consumer.has_batch |= batch.len() > 1;
            let is_full = batch.len() >= limits.messages as usize || !branch.can_receive();
            if is_alone || is_full {
                break;
            }
            let Ok(permit) = self.gate(cx, search.queue).admit(connection, Receive::Further) else { break };
            let found = match search.selector.clone() {
                Some(selector) => self.next_match(cx, search, &selector)?,
                None => self.next_for_branch(cx, search, only)?,
            };
            let Some((key, reading)) = found else { break };
            let fits = bytes + response_bytes(&reading) <= u64::from(limits.bytes);
            let may_join = self.branches.get(id).is_some_and(|branch| branch.admits(key.queue, &reading.message));
            if self.has_failed(&key, &reading) || !may_join || !fits || !self.active.charge(RECEIVE_BYTES) {
                self.put_back(key);
                break;
            }
            next = (permit, (key, reading));
        }
        if batch.len() > 1 && limits.ids_per_message > 0 {
            let range = self.ordinals.reserve_message_ids(batch.len() as u32 * limits.ids_per_message);
            let branch = self.branches.get_mut(id).expect("only a live branch receives");
            branch.reserved_ids = range.map(|range| Box::new(ReservedIds::new(range)));
        }
        Ok((batch, bytes as usize))
    }

    /// A rollback blames all messages of its transaction, so a message that has failed or was postponed gets no
    /// company (Q30).
    pub(super) fn has_failed(&self, key: &MessageKey, reading: &Reading) -> bool {
        let is_counted = reading.status.attempts > 0 || reading.status.abandoned > 0;
        let history = self.returned.of_message(key, reading.message.id);
        (is_counted || history.has_failed_in_batch || history.is_suspect() || history.postponements > 0)
            && !is(Mutant::BatchesFailed)
    }
}

/// Counts out-of-line bodies too, because the client holds the whole batch in memory.
pub(super) fn response_bytes(reading: &Reading) -> u64 {
    let message = &reading.message;
    let dead_letter = message.dead_letter.as_ref().map_or(0, |dead_letter| dead_letter.error.len());
    (envelope_bytes(&message.properties) + dead_letter) as u64 + message.body.len()
}

/// Prepared and staged sends store even small bodies out of line. Reading them here saves a round trip for each.
fn with_small_body(cx: &StepContext<'_>, mut received: Received) -> Result<Received, StoreError> {
    const _: () = assert!(INLINE_BODY_BYTES_MAX <= BODY_PART_BYTES);
    if let Some((body, _)) = received.apart.filter(|(_, length)| *length <= INLINE_BODY_BYTES_MAX as u64)
        && let Some(bytes) = cx.state.body_part(cx.store, body, 0)?
    {
        (received.message.body, received.apart) = (bytes, None);
    }
    Ok(received)
}
