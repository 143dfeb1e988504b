//! A transaction that several calls of a worker's handler share. Their sends travel with the commit, and a failure
//! counts against no message.

use std::error::Error;

use handfast_db::RollbackCause;
use handfast_protocol::{Blame, ResourceKind};
use handfast_wire::v1;
use handfast_wire::v1::blame::Kind;

use super::Transaction;
use crate::branch::Branch;
use crate::branch::queue_work::RowUse;
use crate::commit::request::LastSends;
use crate::commit::within::Within;
use crate::error::{HandlerError, RequestError};
use crate::send::buffer::SendBuffer;

/// Well below PostgreSQL's `deadlock_timeout`, so that the group yields, and not a web request.
const LIMIT_LOCK_WAITS: &str = "select pg_catalog.set_config('lock_timeout', '100', true) \
    where pg_catalog.current_setting('lock_timeout')::interval not between '1 ms' and '100 ms'";

fn limit_lock_waits_sql(kind: ResourceKind) -> Option<&'static str> {
    matches!(kind, ResourceKind::PostgresMarker | ResourceKind::PostgresTwoPhase).then_some(LIMIT_LOCK_WAITS)
}

impl Transaction {
    pub(crate) fn begin_calls(&mut self) {
        self.count_no_attempts();
        self.own.group = Some(Box::new(SendBuffer::new(std::mem::take(&mut self.reserved_ids))));
    }

    /// Puts the call's [`Self::send_with_commit`] before the next call's sends, and reports an error that it has ignored.
    pub(crate) async fn end_call(&mut self) -> Result<(), RollbackCause> {
        self.has_earlier_call = true;
        self.send_last_now().await?;
        // No savepoint of a later call can undo these sends, so they need no row.
        if let (Some(buffer), RowUse::Buffered) = (&mut self.own.group, self.own.row_use) {
            buffer.remove_send_row(self.own.send_row);
            self.own.row_use = RowUse::None;
        }
        self.failure().map_or(Ok(()), |failure| Err(failure.cause))
    }

    pub(crate) fn end_calls(&mut self) {
        self.last_sends = LastSends::of_group(self.own.group.take().unwrap_or_default().take());
    }

    /// Returns whether any database has such a limit.
    pub(crate) async fn limit_lock_waits_of_joined(&mut self) -> Result<bool, HandlerError> {
        let mut is_limited = false;
        for branch in self.branches.values_mut() {
            let Some(sql) = limit_lock_waits_sql(branch.kind()) else { continue };
            match branch {
                Branch::Database(branch) => branch.change(sql).await.map(drop).map_err(|stopped| stopped.error)?,
                Branch::Joined(branch) => branch.execute_all(&[sql.to_owned()], false).await?,
                Branch::Queues(_) | Branch::Participant => continue,
            }
            is_limited = true;
        }
        Ok(is_limited)
    }

    /// Whether a call's error is an outage or a conflict that may have ended the transaction of [`Self::within`], as a
    /// deadlock does at MariaDB. PostgreSQL keeps a failed transaction open.
    pub(crate) async fn explains_absent_marker(&self, error: &(dyn Error + Send + Sync + 'static)) -> bool {
        if self.within.as_ref().is_none_or(|within| within.kind() == Some(ResourceKind::PostgresMarker)) {
            return false;
        }
        let blame = v1::Blame { causes: self.causes_of(error), ..v1::Blame::unknown(String::new()) };
        let verdict = self.own.session.classify(blame).await;
        verdict.and_then(|verdict| verdict.blame).is_some_and(|blame| blame.kind() == Kind::Outage)
    }

    /// Counts nothing, but rejects all messages if rows may be stored. Returns the blame that applies.
    pub(crate) async fn roll_back_group(mut self) -> Result<Kind, RequestError> {
        let needs_blame = self.within.as_ref().is_some_and(Within::needs_blame);
        self.within.iter_mut().for_each(Within::forget_blame);
        let blame = if needs_blame { v1::Blame::outage("its group has failed".to_owned()) } else { Blame::None.into() };
        Ok(self.rollback_with_causes(blame).await?.kind)
    }
}
