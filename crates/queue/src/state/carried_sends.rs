//! Prepared branches whose sends only their database knows, because the log has lost the prepare (P262, P263).

use bytes::Bytes;
use handfast_mutants::{Mutant, is};
use handfast_protocol::{MessageId, Properties, Timestamp, Xid};
use handfast_store::{Overlay, StoreError};
use uuid::Uuid;

use super::branches::PreparedBranch;
use super::keys::Key;
use super::{State, records};
use crate::codec::{self, BranchRecord};
use crate::limits::PREPARED_INLINE_BYTES_MAX;
use crate::{Body, ClientId, Done, MessageKey, More, OutgoingMessage, QueueId, SendRow, Sender, Work};

impl State {
    /// Returns the work of such a branch, whose prepare must follow at once. It has an undone send to each of the
    /// `queues`, so that they cannot be deleted, and later sends to them wait.
    pub fn work_of_unknown_sender(&mut self, now: Timestamp, receives: Vec<MessageKey>, queues: &[QueueId]) -> Work {
        self.sender.0 = Some((Sender { client: ClientId::UNKNOWN, session: 0 }, false));
        let undone = |&queue| OutgoingMessage {
            queue,
            id: MessageId { manager: Uuid::nil(), ordinal: 0 },
            properties: Properties::default(),
            body: Body::Inline(Bytes::new()),
            sent_at: now,
            moved: None,
            more: More { send_row: Some(SendRow::Undone), ..More::default() }.boxed(),
        };
        let sends = queues.iter().filter(|queue| self.queues.open_for_use(**queue).is_some()).map(undone).collect();
        Work { sends, receives, stage: None }
    }

    pub(super) fn apply_add_sends(
        &mut self,
        overlay: &mut Overlay<'_>,
        xid: &Xid,
        client: ClientId,
        mut sends: Vec<OutgoingMessage>,
    ) -> Result<Done, StoreError> {
        let key = Key::Branch(xid.clone());
        let is_new = |record: &BranchRecord| {
            record.work.sends.iter().all(|send| send.id.manager.is_nil()) || is(Mutant::AddsCarriedAgain)
        };
        let record = records::get(overlay, &key, codec::decode_branch)?.filter(is_new);
        let Some(BranchRecord { prepared_at, mut work }) = record else { return Ok(Done::Staged) };
        if let Some((number, mut pending)) = self.pending.take_branch(overlay, xid) {
            pending.lanes.extend(self.lanes_of(client, sends.iter()));
            pending.lanes.sort_unstable();
            pending.lanes.dedup();
            self.pending.put(overlay, number, pending);
        }
        for send in &mut sends {
            let body = std::mem::replace(&mut send.body, Body::Inline(Bytes::new()));
            send.body = self.staging.settle(overlay, send.id, body, PREPARED_INLINE_BYTES_MAX);
        }
        work.sends.append(&mut sends);
        records::put(overlay, &key, codec::encode_branch(prepared_at, &work));
        self.branches.end(xid);
        self.branches.prepare(xid.clone(), PreparedBranch::new(prepared_at, None, &[work]));
        Ok(Done::Staged)
    }
}
