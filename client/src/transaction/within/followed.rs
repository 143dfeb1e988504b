//! The steps of `within` that the client takes itself, for a connection of [`Transaction::join`].

use futures_util::future::BoxFuture;
use handfast_db::{RollbackCause, with_causes};
use handfast_protocol::{Blame, ResourceName};
use handfast_wire::v1::blame::Kind;
use tokio::time::{Instant, timeout};

use super::WithinError;
use crate::branch::Branch;
use crate::branch::enlist::{EnlistError, Enlisted};
use crate::branch::joined::{JoinedBranch, OpenTransaction, Scripted};
use crate::commit::outcome::CommitOutcome;
use crate::error::{HandlerError, HandlerResult, RefusalCode};
use crate::limits::OUTCOME_ASKED_FOR;
use crate::receive::options::invalid;
use crate::transaction::Transaction;
use crate::transaction::join::JOINING;

impl Transaction {
    /// Enlists a database that the transaction will follow, and runs the opening SQL in the transaction of `begin`.
    pub(crate) async fn follow_pool(
        &mut self,
        name: &ResourceName,
        begin: impl Future<Output = Result<impl OpenTransaction, HandlerError>>,
    ) -> Result<(), EnlistError> {
        if let Some(other) = &self.within {
            let text = format!("{name} and {} cannot both commit without --two-phase", other.resource);
            return Err(invalid(text).into());
        }
        let enlisted =
            self.enlist_within(name.clone(), Some(self.time_left())).await.map_err(EnlistError::RollbackOnly)?;
        let opening = enlisted.inspect_err(|_| self.within = None)?;
        // The application cannot skip the prepare.
        self.within.iter_mut().for_each(|within| within.needs_prepare = false);
        let read = Enlisted::try_from(self.enlisted());
        let Enlisted { resource, script, .. } = read.map_err(|malformed| self.own.session.unreadable(malformed))?;
        let (script, errors) = (script.unwrap_or_default(), self.script_errors.clone());
        let scripted = Scripted { resource, script, errors, is_followed: true };
        self.own.enter(JOINING).map_err(EnlistError::RollbackOnly)?;
        let (resource, within) = (name.clone(), self.own.patience());
        let mut branch = match timeout(within, begin).await {
            Ok(Ok(open)) => JoinedBranch::new(open, scripted, self.runtime().clone()),
            Ok(Err(cause)) => return self.joined(name, Err(EnlistError::Database { resource, cause })),
            Err(_) => return self.joined(name, Err(EnlistError::TimedOut { resource, within })),
        };
        self.own.leave();
        let opened = self.run_opening_sql(opening, &mut branch, &mut execute).await;
        self.branches.insert(resource.clone(), Branch::Joined(Box::new(branch)));
        opened.map_err(|error| EnlistError::Database { resource, cause: error.into() })
    }

    /// Takes the branch that this transaction follows, if it is one of [`Self::join`].
    pub(in crate::transaction) fn take_followed(&mut self) -> Option<(ResourceName, Box<JoinedBranch>)> {
        let name = &self.within.as_ref()?.resource;
        match self.branches.remove(name)? {
            Branch::Joined(branch) if branch.scripted.is_followed => Some((name.clone(), branch)),
            other => self.branches.insert(name.clone(), other).and(None),
        }
    }

    /// Like [`Self::reject_if_absent`], for the database of [`Self::join`].
    pub(crate) async fn reject_if_joined_marker_absent(&mut self) {
        if let Some((name, mut branch)) = self.take_followed() {
            self.reject_if_absent(&mut *branch, &mut execute).await;
            self.branches.insert(name, Branch::Joined(branch));
        }
    }

    /// Takes the steps that an application takes after [`Self::within`].
    pub(in crate::transaction) async fn commit_followed(
        mut self,
        resource: ResourceName,
        mut branch: JoinedBranch,
    ) -> CommitOutcome {
        let error = match self.prepare(&mut branch, execute).await {
            Ok(()) => match branch.commit_followed().await {
                Ok(()) => return self.end().0.commit().await,
                Err(error) => error,
            },
            Err(error) => {
                branch.roll_back().await;
                error.into()
            }
        };
        let (in_doubt, is_prepared, text) = (self.in_doubt(), self.is_prepared(), self.shown(&with_causes(&*error)));
        let blame = if self.counts_attempts {
            self.abandon_at(&*error, None).await.map(|blame| blame.kind)
        } else {
            self.roll_back_group().await
        };
        if is_prepared {
            let outcome = in_doubt.ask_until(Instant::now() + OUTCOME_ASKED_FOR).await;
            if !matches!(outcome, CommitOutcome::RolledBack { .. }) {
                return outcome;
            }
        }
        let why = match (blame, error.downcast_ref()) {
            (Ok(Kind::Reject), _) => RollbackCause::RowsMayBeStored { reason: text },
            (Err(refusal), _) if refusal.code() == Some(RefusalCode::DatabaseDisagrees) => {
                RollbackCause::RowsMayBeStored { reason: refusal.to_string() }
            }
            (_, Some(WithinError::RollbackOnly(cause))) => cause.clone(),
            (Ok(Kind::Message | Kind::Unknown), _) => {
                RollbackCause::Statement { resource, error: text.clone(), blame: Blame::Message { error: text } }
            }
            _ => RollbackCause::Database { resource, error: text },
        };
        CommitOutcome::RolledBack { why }
    }
}

fn execute<'a>(branch: &'a mut JoinedBranch, sql: &'a str) -> BoxFuture<'a, HandlerResult> {
    Box::pin(async { branch.execute_all(&[sql.to_owned()], false).await })
}
