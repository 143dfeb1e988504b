//! Enlists resources in a transaction. The client looks up the resource at the coordinator unless it is cached, then
//! takes a connection and begins the branch.

use std::any::Any;
use std::sync::Arc;

#[cfg(any(feature = "mysql", feature = "postgres", feature = "sqlite"))]
use handfast_db::Lent;
use handfast_db::{DatabaseBranch, Joining};
#[cfg(feature = "mysql")]
use handfast_db_mysql::{LentConn, MysqlBranch};
#[cfg(feature = "postgres")]
use handfast_db_postgres::{LentClient, PostgresBranch};
#[cfg(feature = "sqlite")]
use handfast_db_sqlite::{LentConnection, SqliteBranch};
use handfast_drivers::databases::{self, NoDriver};
use handfast_protocol::{PreparedName, Resource, ResourceKind, ResourceName};
use handfast_wire::v1;
use tokio::time::Instant;

use super::{Transaction, resource_name};
use crate::branch::Branch;
use crate::branch::enlist::{EnlistError, Enlisted, not_enlisted};
use crate::branch::queues::QueuesBranch;
use crate::limits::BRANCHES_MAX;

pub(super) const JOINING: &str = "joining a resource";

impl Transaction {
    /// Returns the branch at a registered PostgreSQL database, enlisting the database on first use.
    #[cfg(feature = "postgres")]
    pub async fn postgres(&mut self, name: &str) -> Result<&mut PostgresBranch, EnlistError> {
        self.branch_of(name, "postgres").await
    }

    /// Like [`Self::postgres`], for SQLite. Waits while another transaction in this process is writing to the database.
    #[cfg(feature = "sqlite")]
    pub async fn sqlite(&mut self, name: &str) -> Result<&mut SqliteBranch, EnlistError> {
        self.branch_of(name, "sqlite").await
    }

    /// Like [`Self::postgres`], for MariaDB or MySQL.
    #[cfg(feature = "mysql")]
    pub async fn mysql(&mut self, name: &str) -> Result<&mut MysqlBranch, EnlistError> {
        self.branch_of(name, "mysql").await
    }

    /// Like [`Self::postgres`], for any database type, with named statement parameters. Used by triggers.
    #[doc(hidden)]
    pub async fn database(&mut self, name: &str) -> Result<&mut dyn DatabaseBranch, EnlistError> {
        let name = resource_name(&self.own.session, name)?;
        self.join_database(&name, None, None).await?;
        self.database_begun(&name).await?;
        match self.branches.get_mut(&name) {
            Some(Branch::Database(branch)) => Ok(branch.as_mut()),
            Some(other) => Err(other_kind(name, other.kind(), "database")),
            None => unreachable!("it joined just above"),
        }
    }

    /// Returns the branch at another queue manager, enlisting it on first use. The queue manager must be registered as
    /// a service with this transaction's coordinator.
    pub async fn queues(&mut self, name: &str) -> Result<&mut QueuesBranch, EnlistError> {
        let name = resource_name(&self.own.session, name)?;
        if !self.branches.contains_key(&name) {
            self.join_queues(&name).await?;
        }
        match self.branches.get_mut(&name) {
            Some(Branch::Queues(branch)) => Ok(branch),
            Some(other) => Err(other_kind(name, other.kind(), "queues")),
            None => unreachable!("it joined just above"),
        }
    }

    /// Enlists the service that is registered as the participant `name`, and returns the name of its branch.
    ///
    /// Pass that name in your own requests to the service. The coordinator prepares the branch at the commit, and then
    /// commits it or rolls it back. Roll back if a request to the service fails, because its effect is unknown.
    pub async fn enlist(&mut self, name: &str) -> Result<String, EnlistError> {
        let name = resource_name(&self.own.session, name)?;
        if !self.branches.contains_key(&name) {
            self.join_participant(&name).await?;
        }
        match self.branches[&name].kind() {
            ResourceKind::Participant => Ok(PreparedName { id: self.id, resource: name }.to_string()),
            kind => Err(other_kind(name, kind, "enlist")),
        }
    }

    /// Enlists the registered database `name` using your own connection; then access it with [`Self::postgres`].
    ///
    /// The connection must pass the same checks as a pooled connection and must not be in a transaction. The returned
    /// [`Lent`] gives the connection back when the transaction ends.
    #[cfg(feature = "postgres")]
    pub async fn enlist_postgres(
        &mut self,
        name: &str,
        client: tokio_postgres::Client,
    ) -> Result<Lent<tokio_postgres::Client>, EnlistError> {
        let (name, (give, lent)) = (self.unjoined(name)?, Lent::new());
        self.join_database(&name, Some("postgres"), Some(Box::new(LentClient(client, give)))).await?;
        Ok(lent)
    }

    /// Like [`Self::enlist_postgres`], for SQLite. Sets the connection's busy timeout and `synchronous` pragma. The
    /// connection must have no attached databases.
    #[cfg(feature = "sqlite")]
    pub async fn enlist_sqlite(
        &mut self,
        name: &str,
        connection: rusqlite::Connection,
    ) -> Result<Lent<rusqlite::Connection>, EnlistError> {
        let (name, (give, lent)) = (self.unjoined(name)?, Lent::new());
        self.join_database(&name, Some("sqlite"), Some(Box::new(LentConnection(connection, give)))).await?;
        self.database_begun(&name).await?;
        Ok(lent)
    }

    /// Like [`Self::enlist_postgres`], for MariaDB or MySQL. Session settings that Handfast changes are restored
    /// afterwards.
    #[cfg(feature = "mysql")]
    pub async fn enlist_mysql(
        &mut self,
        name: &str,
        conn: mysql_async::Conn,
    ) -> Result<Lent<mysql_async::Conn>, EnlistError> {
        let (name, (give, lent)) = (self.unjoined(name)?, Lent::new());
        self.join_database(&name, Some("mysql"), Some(Box::new(LentConn(conn, give)))).await?;
        Ok(lent)
    }

    #[cfg(any(feature = "mysql", feature = "postgres", feature = "sqlite"))]
    fn unjoined(&self, name: &str) -> Result<ResourceName, EnlistError> {
        let resource = resource_name(&self.own.session, name)?;
        if self.branches.contains_key(&resource) { Err(EnlistError::Joined { resource }) } else { Ok(resource) }
    }

    /// The branch at the database `name`, as the type that has the functions of this kind of database.
    #[cfg_attr(not(any(feature = "mysql", feature = "postgres", feature = "sqlite")), expect(dead_code))]
    async fn branch_of<B: DatabaseBranch>(&mut self, name: &str, asked: &'static str) -> Result<&mut B, EnlistError> {
        let name = resource_name(&self.own.session, name)?;
        self.join_database(&name, Some(asked), None).await?;
        self.database_begun(&name).await?;
        match self.branches.get_mut(&name) {
            Some(Branch::Database(branch)) => {
                let kind = branch.resource().kind;
                (branch.as_mut() as &mut dyn Any).downcast_mut().ok_or_else(|| other_kind(name, kind, asked))
            }
            Some(other) => Err(other_kind(name, other.kind(), asked)),
            None => unreachable!("it joined just above"),
        }
    }

    /// Lets the database join, unless it has joined already. When this returns, the work there may not have begun yet: see
    /// [`Self::database_begun`].
    ///
    /// `asked`: the database whose functions the application uses. `lent`: the application's own connection.
    pub(super) async fn join_database(
        &mut self,
        name: &ResourceName,
        asked: Option<&'static str>,
        lent: Option<Box<dyn Any + Send>>,
    ) -> Result<(), EnlistError> {
        if self.branches.contains_key(name) {
            return self.timed_out().map_or(Ok(()), |failure| Err(EnlistError::RollbackOnly(failure.cause)));
        }
        // A pooled connection that the first call has joined serves the whole group.
        if lent.is_some() || self.has_earlier_call {
            self.own.refuse_in_group().map_err(EnlistError::RollbackOnly)?;
        }
        if lent.is_some() {
            // A lent connection cannot be tried a second time, so the coordinator is asked first.
            self.pool.know(name, None);
        }
        let (resource, probes) = self.enlist_database(name).await?;
        let joined = match self.begin_database(&resource, asked, lent).await {
            Ok(mut branch) => {
                branch.set_probes(probes);
                Ok(branch)
            }
            Err(error) => match self.registered_anew(&resource, error).await {
                Ok(now) => self.begin_database(&now, asked, None).await,
                Err(error) => Err(error),
            },
        };
        self.joined(name, joined.map(Branch::Database)).inspect(|()| self.start_timer(name))
    }

    async fn begin_database(
        &self,
        resource: &Arc<Resource>,
        asked: Option<&'static str>,
        lent: Option<Box<dyn Any + Send>>,
    ) -> Result<Box<dyn DatabaseBranch>, EnlistError> {
        let other = |asked| other_kind(resource.name.clone(), resource.kind, asked);
        let database = databases::find(resource.kind)
            .map_err(|NoDriver { feature }| EnlistError::NoDriver { resource: resource.name.clone(), feature })?
            .ok_or_else(|| other(asked.unwrap_or("database")))?;
        if let Some(asked) = asked.filter(|asked| *asked != database.name()) {
            return Err(other(asked));
        }
        let (until, runtime) = (Instant::now() + self.own.patience(), self.own.session.runtime());
        let connection_pool = self.pool.connection_pool(database, &resource.name);
        let joined = connection_pool.join(Joining { id: self.id, resource, lent, until, runtime }).await;
        joined.map_err(|error| EnlistError::at(resource, error))
    }

    /// Waits until the work at the database has begun. Nothing may be done there before. If the work cannot begin, the database
    /// has not joined.
    pub(super) async fn database_begun(&mut self, name: &ResourceName) -> Result<(), EnlistError> {
        let Some(Branch::Database(branch)) = self.branches.get_mut(name) else { return Ok(()) };
        if branch.has_begun() {
            return Ok(());
        }
        self.own.enter(JOINING).map_err(EnlistError::RollbackOnly)?;
        let begun = branch.begun().await.map_err(|error| EnlistError::at(branch.resource(), error));
        if begun.is_err() {
            self.branches.remove(name);
        }
        self.used(name, begun)
    }

    async fn join_queues(&mut self, name: &ResourceName) -> Result<(), EnlistError> {
        self.own.refuse_in_group().map_err(EnlistError::RollbackOnly)?;
        let Enlisted { resource, xid, .. } = self.enlist_now(name, false).await?;
        let joined = match resource.kind {
            ResourceKind::Service => QueuesBranch::start(&self.pool, &resource, &xid, self.own.deadline()).await,
            kind => Err(other_kind(name.clone(), kind, "queues")),
        };
        self.joined(name, joined.map(|branch| Branch::Queues(Box::new(branch))))?;
        self.use_row(self.own.send_row);
        Ok(())
    }

    async fn join_participant(&mut self, name: &ResourceName) -> Result<(), EnlistError> {
        self.own.refuse_in_group().map_err(EnlistError::RollbackOnly)?;
        let joined = match self.enlist_now(name, false).await?.resource.kind {
            ResourceKind::Participant => Ok(Branch::Participant),
            kind => Err(other_kind(name.clone(), kind, "enlist")),
        };
        self.joined(name, joined)
    }

    /// A last resource joins with the request to commit, if it is known from before and no other resource has joined. Any other
    /// resource joins at once. Also returns [`Enlisted::probes`].
    async fn enlist_database(&mut self, name: &ResourceName) -> Result<(Arc<Resource>, Vec<String>), EnlistError> {
        // The transaction is delegated to this very database, whatever has been registered since.
        if let Some(delegated) = self.joining.clone().filter(|last| last.name == *name && self.is_delegated()) {
            return self.enter_join().map(|()| (delegated, Vec::new()));
        }
        let generation = self.own.session.generation();
        if let Some(known) = self.join_with_commit(name)? {
            return Ok((known, Vec::new()));
        }
        let Enlisted { resource, probes, .. } = self.enlist_now(name, false).await?;
        self.pool.know(name, resource.kind.is_last_resource().then_some(&resource));
        self.pool.note_enlist(name, generation);
        Ok((resource, probes))
    }

    /// Like [`Self::enlist_database`], for a connection of the application's pool. Also returns the script, if the
    /// resource has one.
    pub(super) async fn enlist_scripted(
        &mut self,
        name: &ResourceName,
    ) -> Result<(Arc<Resource>, Option<Arc<v1::Script>>), EnlistError> {
        if let Some(script) = self.pool.script(name)
            && let Some(known) = self.join_with_commit(name)?
        {
            return Ok((known, Some(script)));
        }
        let Enlisted { resource, script, .. } = self.enlist_now(name, true).await?;
        if let Some(script) = script.as_ref().filter(|script| script.mark.is_empty() && !script.commit.is_empty()) {
            self.pool.know(name, Some(&resource));
            self.pool.know_script(name, script);
        }
        Ok((resource, script))
    }

    /// Returns the last resource `name` if it can join with the request to commit, which it then does.
    fn join_with_commit(&mut self, name: &ResourceName) -> Result<Option<Arc<Resource>>, EnlistError> {
        let is_first = self.branches.is_empty() && self.within.is_none() && self.dependent().is_none();
        let known = self.pool.known_on(name, self.own.session.generation()).filter(|_| is_first);
        if known.is_some() {
            self.enter_join()?;
            self.joining.clone_from(&known);
        }
        Ok(known)
    }

    /// The resource `used` failed with `error`. If it was known from before, asks which resource is registered by this name now.
    /// Returns `error` if it was not, or if the same one is still registered.
    async fn registered_anew(
        &mut self,
        used: &Arc<Resource>,
        error: EnlistError,
    ) -> Result<Arc<Resource>, EnlistError> {
        if self.joining.take().is_none() {
            return Err(error);
        }
        match self.ask_enlist(&used.name, false).await {
            Ok(Enlisted { resource, .. }) if resource != *used => {
                self.pool.know(&used.name, resource.kind.is_last_resource().then_some(&resource));
                Ok(resource)
            }
            Ok(_) | Err(_) => Err(error),
        }
    }

    /// Enlists the resource at the coordinator. The coordinator validates each resource against the earlier ones, so a
    /// deferred last resource is enlisted first.
    async fn enlist_now(&mut self, name: &ResourceName, script: bool) -> Result<Enlisted, EnlistError> {
        self.enter_join()?;
        if let Some(known) = self.joining.clone() {
            let Enlisted { resource, .. } = self.ask_enlist(&known.name, false).await?;
            if resource != known {
                let name = known.name.clone();
                self.joined(&name, Err(EnlistError::OtherResource { resource: name.clone() }))?;
            }
            self.joining = None;
        }
        self.ask_enlist(name, script).await
    }

    fn enter_join(&mut self) -> Result<(), EnlistError> {
        if self.branches.len() >= BRANCHES_MAX {
            return Err(EnlistError::TooManyBranches);
        }
        if let Some(failure) = self.failure() {
            return Err(EnlistError::RollbackOnly(failure.cause));
        }
        self.own.enter(JOINING).map_err(EnlistError::RollbackOnly)
    }

    async fn ask_enlist(&mut self, name: &ResourceName, script: bool) -> Result<Enlisted, EnlistError> {
        let enlisted = Enlisted::ask(&self.own.session, self.id, self.role.number(), name, script).await;
        enlisted.map_err(|error| {
            self.own.leave();
            self.own.has_met_outage |= error.is_retryable();
            if error.may_have_happened() {
                self.own.fail(not_enlisted(name, &error));
            }
            error.into()
        })
    }

    pub(super) fn joined(
        &mut self,
        name: &ResourceName,
        joined: Result<Branch, EnlistError>,
    ) -> Result<(), EnlistError> {
        let branch = self.used(name, joined)?;
        self.branches.insert(name.clone(), branch);
        Ok(())
    }

    /// If a resource joins and cannot be used, the transaction can only be rolled back.
    fn used<T>(&mut self, name: &ResourceName, used: Result<T, EnlistError>) -> Result<T, EnlistError> {
        self.own.leave();
        used.inspect_err(|error| {
            // The stored description of the resource may be out of date.
            self.pool.know(name, None);
            self.own.fail(not_enlisted(name, error));
        })
    }
}

pub(super) fn other_kind(resource: ResourceName, kind: ResourceKind, asked: &'static str) -> EnlistError {
    EnlistError::Kind { resource, kind, asked }
}
