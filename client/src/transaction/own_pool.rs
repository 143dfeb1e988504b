//! Joins a database with a connection of the application's own pool.

use std::sync::Arc;

use handfast_protocol::{Resource, ResourceName};
use handfast_wire::v1;
use handfast_wire::v1::database_error::Step;
use tokio::runtime::Handle;
use tokio::time::timeout;

use super::join::other_kind;
use super::{Transaction, resource_name};
use crate::branch::Branch;
use crate::branch::enlist::{EnlistError, not_enlisted};
use crate::branch::joined::{Isolation, JoinedBranch, Scripted};
use crate::branch::script::filled;
use crate::error::HandlerError;
use crate::joinable::{JoinRequest, Joinable, JoinableIsolated};

impl Transaction {
    /// Returns this transaction's connection to the registered database `name`. The first call takes it from `pool`,
    /// which is a pool of sqlx or a [`DatabaseAdapter`](crate::DatabaseAdapter).
    ///
    /// Its statements commit with [`Self::commit`], and the connection then returns to the pool. Do not run `COMMIT` or
    /// `ROLLBACK` on it. A nested transaction of its library is a savepoint, as usual. A rollback to a savepoint also
    /// undoes the sends that followed it.
    pub async fn join<P: Joinable>(&mut self, name: &str, pool: &P) -> Result<&mut P::Connection, EnlistError> {
        self.join_at(name, pool, None).await
    }

    /// Like [`Self::join`], at another isolation level than the database's default. It must be the first join there.
    pub async fn join_isolated<P: JoinableIsolated>(
        &mut self,
        name: &str,
        pool: &P,
        isolation: Isolation,
    ) -> Result<&mut P::Connection, EnlistError> {
        self.join_at(name, pool, Some(isolation)).await
    }

    async fn join_at<P: Joinable>(
        &mut self,
        name: &str,
        pool: &P,
        isolation: Option<Isolation>,
    ) -> Result<&mut P::Connection, EnlistError> {
        let name = resource_name(&self.own.session, name)?;
        if !self.branches.contains_key(&name) {
            // The connection that the first call of a group has joined serves the whole group.
            if self.has_earlier_call {
                self.own.refuse_in_group().map_err(EnlistError::RollbackOnly)?;
            }
            let joined = pool.join(JoinRequest { tx: self, name: &name, isolation }).await;
            // As with `Handler::join`, a database that is not registered yet counts against no message.
            joined.inspect_err(|error| self.own.fail(not_enlisted(&name, error)))?;
            if let Some(Branch::Joined(branch)) = self.branches.get_mut(&name) {
                branch.isolation = isolation;
            }
        }
        self.timed_out().map_or(Ok(()), |failure| Err(EnlistError::RollbackOnly(failure.cause)))?;
        self.write_joined_rows(&name).await?;
        match self.branches.get_mut(&name) {
            Some(Branch::Joined(branch)) if isolation.is_none() || isolation == branch.isolation => {
                let connection = branch.open().connection();
                self.signals.iter().for_each(|signals| signals.note_connection(&*connection));
                connection.downcast_mut()
            }
            _ => None,
        }
        .ok_or(EnlistError::Joined { resource: name })
    }

    pub(crate) fn runtime(&self) -> &Handle {
        self.own.session.runtime()
    }

    /// Enlists a database of the product `database`, and lets `begin` run the first lists of its script.
    #[cfg_attr(not(feature = "sqlx"), expect(dead_code))]
    pub(crate) async fn join_pool<F: Future<Output = Result<JoinedBranch, HandlerError>>>(
        &mut self,
        name: &ResourceName,
        database: &'static str,
        isolation: Option<Isolation>,
        begin: impl FnOnce(Scripted) -> F,
    ) -> Result<(), EnlistError> {
        let (resource, script) = self.enlist_scripted(name).await?;
        let Some(script) = script.filter(|_| resource.kind.to_string().starts_with(database)) else {
            return self.joined(name, Err(other_kind(name.clone(), resource.kind, database)));
        };
        self.has_early_marker |= !script.mark.is_empty();
        let script = Arc::new(filled(&script, self.id, self.time_left(), isolation));
        let (errors, within) = (self.script_errors.clone(), self.own.patience());
        let scripted = Scripted { resource: Arc::clone(&resource), script, errors, is_followed: false };
        let joined = match timeout(within, begin(scripted)).await {
            Ok(Ok(branch)) => Ok(Branch::Joined(Box::new(branch))),
            Ok(Err(cause)) => Err(self.not_opened(&resource, cause).await),
            Err(_) => Err(EnlistError::TimedOut { resource: name.clone(), within }),
        };
        self.joined(name, joined)
    }

    /// Asks the server whether a retry can help.
    async fn not_opened(&mut self, resource: &Resource, cause: HandlerError) -> EnlistError {
        self.script_errors.note(resource, Step::Open, &*cause);
        let blame = self.script_errors.add_to(v1::Blame::outage(String::new()), false);
        let resource = resource.name.clone();
        match self.own.session.classify(blame).await {
            Some(v1::TransactionOutcome { retryable: false, advice, .. }) if !advice.is_empty() => {
                EnlistError::Unsuitable { resource, cause, advice }
            }
            _ => EnlistError::Database { resource, cause },
        }
    }
}
