//! A worker's transaction in a chain. If it was received ahead, its sends travel with the commit, and its database can
//! carry them (P261).

use std::sync::Arc;

use handfast_db::RollbackCause;
use handfast_protocol::ResourceName;

use super::Transaction;
use crate::branch::queue_work::Company;
use crate::chain::Links;
use crate::send::SendError;

impl Transaction {
    pub(crate) fn lead(&mut self, links: Arc<Links>, resource: ResourceName) {
        self.own.company = Company::Chain(links, resource);
    }

    pub(crate) fn begin_ahead_call(&mut self) {
        self.is_ahead = true;
        self.count_no_refusals();
        self.buffer_sends();
    }

    pub(crate) async fn end_ahead_call(&mut self) -> Result<(), SendError> {
        if self.own.buffer.is_some() {
            self.send_last_now().await?;
            self.end_calls();
        }
        Ok(())
    }

    pub(crate) fn is_ahead(&self) -> bool {
        self.is_ahead
    }

    /// Whether a send has failed that the handler may have handled, or waited for, had it not been received ahead.
    pub(crate) fn must_run_alone(&self) -> bool {
        self.is_ahead && self.own.failure().is_some_and(|failure| may_be_refusal(&failure.cause))
    }

    /// Updates the database at which the handler's next calls are expected to fit into a chain, if there is one.
    pub(crate) fn note_fit(&self, resource: &mut Option<ResourceName>) {
        match (&self.own.company, &self.joining) {
            (Company::Chain(..), None) if self.branches.is_empty() => {}
            (Company::None | Company::Chain(..), Some(last)) => *resource = Some(last.name.clone()),
            _ => *resource = None,
        }
    }
}

/// A full queue has the same cause as a failure of the server.
pub(crate) fn may_be_refusal(cause: &RollbackCause) -> bool {
    matches!(cause, RollbackCause::Send { .. } | RollbackCause::Server { .. })
}
