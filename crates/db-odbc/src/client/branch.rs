//! A trigger's transaction. Its first statement inserts a *begun row*, and its last turns that into the marker row. So a
//! transaction that a procedure has rolled back gets no marker, and one that it has committed is noticed (P139).

use std::sync::Arc;

use async_trait::async_trait;
use handfast_db::limits::{CALL_TIMEOUT, DATABASE_COMMIT_WITHIN};
use handfast_db::sql::{Dialect, Nature, check};
use handfast_db::{
    Bound, BranchFailure, CallError, DatabaseBranch, Decision, Fault, Field, Finished, JoinError, JsonRows,
    LastResource, NamedFields, RollbackCause, Stopped, Time,
};
use handfast_protocol::marker::{COMMITTED, ROLLED_BACK};
use handfast_protocol::{Blame, GlobalId, Resource};
use tokio::time::timeout;

use super::values::{bind, fields};
use crate::codec::{Execution, Isolation, Rows};
use crate::coordinator::probe;
use crate::failure::Failure;
use crate::limits::CHECK_RESERVE;
use crate::session::{Session, Sessions};
use crate::sql::{BEGUN, Scratch};

const COMMITTED_ITSELF: &str =
    "a statement has committed the transaction, so the work before it is stored; remove the COMMIT";

const ROLLED_BACK_ITSELF: &str =
    "a statement has rolled the transaction back without an error, so what it wrote afterwards may be stored";

#[derive(Debug)]
pub struct OdbcBranch {
    resource: Arc<Resource>,
    sessions: Arc<Sessions>,
    session: Session,
    begun: GlobalId,
    failure: Option<BranchFailure>,
    /// If the next call finds it set, a statement was cancelled.
    is_running: bool,
    /// A statement may have changed the session, which is therefore not used again.
    is_changed: bool,
    finished: usize,
}

impl OdbcBranch {
    pub async fn begin(resource: &Arc<Resource>, sessions: Arc<Sessions>) -> Result<OdbcBranch, Failure> {
        let begun = Scratch::Begun.new_row();
        let mut session = sessions.take(Isolation::ReadCommitted, false).await?;
        if session.connection.run(&sessions.sql.insert(begun, BEGUN)).await.is_err() {
            // An idle session may have been lost. A new one also tells whether this is another database.
            sessions.close_idle();
            session = sessions.take(Isolation::ReadCommitted, false).await?;
            session.connection.run(&sessions.sql.insert(begun, BEGUN)).await?;
        }
        let (resource, is_running, is_changed) = (Arc::clone(resource), false, false);
        Ok(OdbcBranch { resource, sessions, session, begun, failure: None, is_running, is_changed, finished: 0 })
    }

    async fn execute(&mut self, execution: Execution, index: Option<usize>) -> Result<Rows, Stopped> {
        if let Some(failure) = self.failure() {
            return Err(Stopped::new(index, Fault::World, failure.cause.to_string()));
        }
        self.is_running = true;
        let result = self.session.connection.execute(execution).await;
        self.is_running = false;
        result.map_err(|failure| self.fail_with(index, &failure))
    }

    fn fail_with(&mut self, index: Option<usize>, failure: &Failure) -> Stopped {
        if failure.is_loss_of_connection() {
            self.sessions.close_idle();
        }
        let stopped = self.fail(index, failure.fault(&self.sessions.sql.dialect), failure.to_string());
        Stopped { fault: failure.fault_of_schema().unwrap_or(stopped.fault), ..stopped }
    }

    /// After any failure the transaction can only roll back (P6).
    fn fail(&mut self, index: Option<usize>, fault: Fault, error: String) -> Stopped {
        let blame = fault.blame(|| error.clone());
        self.failure.get_or_insert(BranchFailure::of_statement(&self.resource, error.clone(), fault, blame));
        Stopped::new(index, fault, error)
    }

    /// Makes dead letters of the messages, because their rows may be stored.
    fn reject(&mut self, index: usize, fault: Fault, error: &str) -> Stopped {
        let (cause, blame) =
            (RollbackCause::RowsMayBeStored { reason: error.to_owned() }, Blame::Reject { error: error.to_owned() });
        self.failure = Some(BranchFailure { cause, blame, refused: None });
        Stopped { has_ended: true, ..Stopped::new(Some(index), fault, error.to_owned()) }
    }

    /// Returns the result of the last statement.
    async fn run_each(&mut self, statements: &[Bound<'_>], time: Time) -> Result<Rows, Stopped> {
        let sql = Arc::clone(&self.sessions.sql);
        if time.is_careful && !sql.dialect.lock_timeout.is_empty() {
            let milliseconds = (time.left() / 2).as_millis().max(1).to_string();
            self.is_changed = true;
            self.change(&sql.fill(&sql.dialect.lock_timeout, &[("milliseconds", &milliseconds)])).await?;
        }
        let mut last = Rows::default();
        for (index, bound) in statements.iter().enumerate() {
            self.is_changed |= matches!(bound.statement.words.first(), "SET" | "USE");
            let execution = bind(bound, &sql).map_err(|error| self.fail(Some(index), Fault::Message, error))?;
            last = self.execute(execution, Some(index)).await?;
            // What a procedure writes behind its rollback can commit without the marker, as in P129.
            if check(Dialect::Odbc, &bound.statement.sql) != Ok(Nature::Rows) {
                self.require_begun(index).await?;
            }
            self.finished += 1;
        }
        Ok(last)
    }

    /// Gives up shortly before the caller would, so that a procedure's commit is also noticed after a timeout.
    async fn run_all(
        &mut self,
        statements: &[Bound<'_>],
        time: Time,
        wanted: Option<&mut JsonRows>,
    ) -> Result<(), Stopped> {
        self.finished = 0;
        let left = time.left();
        let within = left - CHECK_RESERVE.min(left / 4);
        let last = timeout(within, self.run_each(statements, time)).await;
        let last = last.unwrap_or_else(|_| {
            Err(self.fail(Some(self.finished), Fault::Cut, format!("the statements did not end within {within:.1?}")))
        });
        let mut has_committed = self.has_committed().await;
        if has_committed.is_err() {
            self.sessions.close_idle();
            has_committed = self.has_committed().await;
        }
        match has_committed {
            Ok(true) => {
                let index = self.finished.min(statements.len().saturating_sub(1));
                return Err(self.reject(index, Fault::Statement, COMMITTED_ITSELF));
            }
            Err(failure) if last.is_ok() => return Err(self.fail(None, Fault::World, failure.to_string())),
            Ok(false) | Err(_) => {}
        }
        let rows = fields(last?);
        wanted.into_iter().for_each(|wanted| rows.iter().for_each(|row| wanted.push(row.iter().cloned())));
        Ok(())
    }

    async fn require_begun(&mut self, index: usize) -> Result<(), Stopped> {
        match self.session.read(&[self.begun]).await {
            Ok(rows) if rows.is_empty() => Err(self.reject(index, Fault::Message, ROLLED_BACK_ITSELF)),
            Ok(_) => Ok(()),
            Err(failure) => Err(self.fail(Some(index), Fault::World, failure.to_string())),
        }
    }

    /// Whether another session sees the begun row.
    async fn has_committed(&self) -> Result<bool, Failure> {
        let mut other = self.sessions.take(Isolation::ReadCommitted, true).await?;
        let is_stored = !other.stored(&[self.begun]).await?.is_empty();
        self.sessions.give_back(other);
        Ok(is_stored)
    }

    /// Writes the marker row and checks the guards. `None` if the transaction can commit.
    async fn mark(&mut self, id: GlobalId) -> Option<Decision> {
        let sql = Arc::clone(&self.sessions.sql);
        let marked = async {
            self.session.connection.run(&sql.mark(self.begun, id)).await?;
            if self.session.read(&[id]).await?.get(&id).is_none_or(|row| row.outcome != COMMITTED) {
                return Ok(Some(ROLLED_BACK_ITSELF.to_owned()));
            }
            self.session.guard(&sql.dialect.guard).await?;
            Ok(self.session.column(&sql.dialect.commit_guard).await?.pop())
        };
        let (error, fault) = match timeout(CALL_TIMEOUT, marked).await.unwrap_or(Err(Failure::Lost)) {
            Ok(problem) => (problem?, Fault::Unlisted),
            Err(failure) => (failure.to_string(), Fault::World),
        };
        let is_fenced = async {
            self.session.connection.roll_back().await?;
            Ok::<_, Failure>(self.session.stored(&[id]).await?.get(&id).is_some_and(|row| row.outcome == ROLLED_BACK))
        };
        Some(match timeout(CALL_TIMEOUT, is_fenced).await {
            Ok(Ok(true)) => Decision::Fenced,
            _ => Decision::RolledBack(BranchFailure::of_commit(&self.resource, error, fault)),
        })
    }

    fn give_back(self) {
        if !self.is_changed {
            self.sessions.give_back(self.session);
        }
    }

    /// If this fails, closing the connection rolls back.
    async fn undo(mut self) {
        if let Ok(Ok(())) = timeout(CALL_TIMEOUT, self.session.connection.roll_back()).await {
            self.give_back();
        }
    }
}

#[async_trait]
impl DatabaseBranch for OdbcBranch {
    fn resource(&self) -> &Arc<Resource> {
        &self.resource
    }

    fn has_begun(&self) -> bool {
        true
    }

    async fn begun(&mut self) -> Result<(), JoinError> {
        Ok(())
    }

    fn failure(&self) -> Option<BranchFailure> {
        self.failure.clone().or_else(|| self.is_running.then(|| BranchFailure::cancelled(&self.resource, Fault::Cut)))
    }

    async fn run(&mut self, statements: &[Bound<'_>], time: Time) -> Result<(), Stopped> {
        self.run_all(statements, time, None).await
    }

    async fn run_for_rows(&mut self, statements: &[Bound<'_>], time: Time, rows: &mut JsonRows) -> Result<(), Stopped> {
        self.run_all(statements, time, Some(rows)).await
    }

    async fn select(&mut self, sql: &str) -> Result<Vec<NamedFields>, Stopped> {
        self.execute(Execution { sql: sql.to_owned(), ..Execution::default() }, None).await.map(fields)
    }

    async fn describe(&mut self, schema: Option<&str>, table: &str) -> Result<Vec<NamedFields>, Stopped> {
        let text = |text: Option<String>| (String::new(), text.map_or(Field::Null, Field::Text));
        let product = self.session.connection.product.name.clone();
        if ["MariaDB", "MySQL"].contains(&product.as_str()) {
            let unfit = format!("in {product}, where only a mysql:// resource can check its storage engine");
            return Ok(vec![[None, None, None, Some(unfit)].map(text).to_vec()]);
        }
        let parts: Vec<_> =
            schema.into_iter().chain([table]).map(|part| format!("\"{}\"", part.replace('"', "\"\""))).collect();
        let sql = format!("SELECT * FROM {} WHERE 1 = 0", parts.join("."));
        let columns = self.execute(Execution { sql, ..Execution::default() }, None).await?.columns;
        let key = self.session.connection.primary_key(schema, table).await;
        let key = fields(key.map_err(|failure| self.fail_with(None, &failure))?);
        // The fourth column of `SQLPrimaryKeys` is the name of a column.
        let is_key =
            |name: &String| matches!(&key[..], [row] if row.get(3).is_some_and(|it| it.1 == Field::Text(name.clone())));
        let row = |(name, _)| {
            let index = is_key(&name).then(|| "primary".to_owned());
            [Some(name), None, index].map(text).to_vec()
        };
        Ok(columns.into_iter().map(row).collect())
    }

    async fn change(&mut self, sql: &str) -> Result<u64, Stopped> {
        Ok(self.execute(Execution { sql: sql.to_owned(), ..Execution::default() }, None).await?.changed.unwrap_or(0))
    }

    fn finished(&self) -> usize {
        self.finished
    }

    async fn finish(self: Box<Self>, id: GlobalId, _: bool) -> Result<Finished, BranchFailure> {
        if let Some(failure) = self.failure() {
            self.undo().await;
            return Err(failure);
        }
        Ok(Finished::Last(Box::new(Done { branch: *self, id })))
    }

    async fn roll_back(self: Box<Self>) {
        self.undo().await;
    }
}

#[derive(Debug)]
struct Done {
    branch: OdbcBranch,
    id: GlobalId,
}

#[async_trait]
impl LastResource for Done {
    fn resource(&self) -> &Arc<Resource> {
        &self.branch.resource
    }

    /// No error of the commit decides the outcome (P11).
    async fn commit(self: Box<Self>) -> Decision {
        let Done { mut branch, id } = *self;
        if let Some(decision) = branch.mark(id).await {
            return decision;
        }
        match timeout(DATABASE_COMMIT_WITHIN, branch.session.connection.commit()).await {
            Ok(Ok(())) => {
                branch.give_back();
                Decision::Committed
            }
            Ok(Err(failure)) => {
                let (fault, error) = (failure.fault(&branch.sessions.sql.dialect), failure.to_string());
                // A deferred constraint counts against the message, once a probe has shown the rollback (P22).
                let is_absent = async {
                    branch.session.connection.roll_back().await?;
                    probe(&branch.sessions, id).await
                };
                if fault != Fault::World && matches!(timeout(CALL_TIMEOUT, is_absent).await, Ok(Ok(true))) {
                    return Decision::RolledBack(BranchFailure::of_commit(&branch.resource, error, fault));
                }
                Decision::Uncertain { error: Some(error) }
            }
            Err(_) => Decision::Uncertain { error: None },
        }
    }

    async fn roll_back(self: Box<Self>) {
        self.branch.undo().await;
    }
}
