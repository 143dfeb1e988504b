//! The coordinator's part in carried sends: a `Go` that precedes the log (P261), and the read of the row that replaces a
//! lost delegation (P263). The host logs the deliveries, and knows the row's content.

use std::ops::Range;

use handfast_protocol::{GlobalId, Outcome, ResourceName, Timestamp};
use handfast_store::Store;

use super::proposals::Pending;
use super::transaction::Phase;
use super::{Action, Context, Coordinator, Proposal};
use crate::state::State;
use crate::{CallFailed, ResourceResponse};

impl Coordinator {
    /// Whether a transaction whose delegation is being proposed needs nothing but its marker row. The first commit of a
    /// session waits for a probe instead (P161).
    pub fn may_carry(&self, id: GlobalId) -> bool {
        self.transactions.get(&id).is_some_and(|it| {
            let is_plain = it.early.is_none() && it.branches.is_empty() && it.connection.is_some();
            is_plain && it.phase == Phase::Delegating && it.last.as_ref().is_some_and(|at| !self.needs_lookup(id, at))
        })
    }

    /// The first transaction of its chain, which may have ended.
    pub fn chain_name(&self, id: GlobalId) -> Option<GlobalId> {
        self.transactions.get(&id)?.link.chain
    }

    /// Treats the delegation as applied. Whatever the transaction proposes next follows it in the log. `content` is that
    /// of the carried row, which a transaction without sends lacks.
    pub fn carry(
        &mut self,
        (state, store, now): (&State, &dyn Store, Timestamp),
        (proposal, id): (Proposal, GlobalId),
        content: Option<Vec<u8>>,
        out: &mut Vec<Action>,
    ) {
        self.proposals.insert(proposal, Pending::Carried);
        if let Some(name) = self.transactions[&id].last.as_ref().filter(|_| content.is_some()) {
            let markers = &mut self.attachments.get_mut(name).expect("a resource in use stays registered").markers;
            markers.last_with_rows = markers.last_with_rows.max(Some(id));
        }
        self.delegated(&mut Context { state, store, now, out }, id, content);
    }

    pub(super) fn carried_row_read(
        &mut self,
        cx: &mut Context<'_>,
        id: GlobalId,
        name: &ResourceName,
        result: Result<ResourceResponse, CallFailed>,
    ) {
        let is_awaited = self.transactions.get(&id).is_some_and(|it| it.phase.awaits_send_rows());
        match result {
            Ok(ResourceResponse::Carried(Some(content))) if is_awaited => cx.out.push(Action::AddLocal { id, content }),
            Ok(ResourceResponse::Carried(None)) => self.marker_is_missing(cx, id, name),
            result => self.rows_step_ended(cx, id, name, result.err().as_ref()),
        }
    }

    /// Goes on with the send rows that the carried row has named (P251).
    pub fn carried_sends_added(
        &mut self,
        (state, store, now): (&State, &dyn Store, Timestamp),
        id: GlobalId,
        send_rows: Range<u32>,
        out: &mut Vec<Action>,
    ) {
        let name = self.transactions[&id].last.clone().expect("it was delegated");
        self.note_send_rows(id, vec![(name, send_rows)]);
        self.conclude(&mut Context { state, store, now, out }, id, Outcome::Committed);
    }
}
