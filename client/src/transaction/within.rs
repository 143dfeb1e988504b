//! Database transactions that the application or its framework owns. The client only runs the server's SQL in them, and
//! the server reads the outcome from the database (P127).

mod followed;
pub(crate) mod scope;

use std::error::Error;
use std::time::Duration;

use futures_util::future::BoxFuture;
use handfast_db::{RollbackCause, with_causes};
use handfast_drivers::databases;
use handfast_protocol::{Blame, Resource, ResourceName};
use handfast_wire::v1;
use handfast_wire::v1::database_error::Step;
use tokio::time::timeout;

use self::scope::WithinScope;
use super::causes::is_timeout;
use super::send_rows::WRITING;
use super::{Transaction, resource_name};
use crate::branch::enlist::{Enlisted, not_enlisted};
use crate::commit::outcome::InDoubt;
use crate::commit::request::{CommitRequest, last_sends};
use crate::commit::within::Within;
use crate::error::{HandlerError, RefusalCode, Refused, RequestError, Unreadable};
use crate::limits::COMMIT_ANSWERED_WITHIN;
use crate::receive::millis;
use crate::session::{Answer, Ask, expect_response};

/// The SQLSTATE of the closing SQL without a marker row.
const NOT_NULL_VIOLATION: &str = "23502";
const SERIALIZATION_FAILURE: &str = "40001";

const SECOND_WITHIN: &str = "within was called twice; begin a new transaction for each transaction of the database";

pub(crate) type SqlError = Box<dyn Error + Send + Sync>;

/// An error from [`Transaction::within`]. Roll the database's transaction back, and then Handfast's.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum WithinError {
    #[error(transparent)]
    Request(#[from] RequestError),
    #[error("a statement of Handfast failed at {resource}: {cause}")]
    Sql { resource: ResourceName, cause: SqlError },
    #[error("the transaction can only be rolled back: {0}")]
    RollbackOnly(RollbackCause),
    #[error("{0}")]
    Work(#[source] HandlerError),
}

impl Transaction {
    /// Runs `work` in a database transaction that you have begun, with any driver or ORM. `execute` runs one statement in
    /// `database`: `|db, sql| db.execute(AssertSqlSafe(sql))` for sqlx, and `|db, sql| Box::pin(db.batch_execute(sql))`
    /// for tokio-postgres. If Handfast may begin that transaction, [`Self::join`] is simpler.
    ///
    /// Do all writes and queue work through the [`WithinScope`], and commit the database afterwards. That commit decides,
    /// so [`Self::commit`] and [`Self::rollback`] then only ask the server what the database has done.
    pub async fn within<D: ?Sized, T: 'static, E: Into<SqlError> + 'static, R>(
        &mut self,
        resource: &str,
        database: &mut D,
        mut execute: impl for<'a> FnMut(&'a mut D, &'a str) -> BoxFuture<'a, Result<T, E>> + Send,
        work: impl AsyncFnOnce(&mut WithinScope<'_, D>) -> Result<R, HandlerError>,
    ) -> Result<R, WithinError> {
        self.open_within(resource, database, &mut execute).await?;
        let result = work(&mut WithinScope::new(self, database, &mut execute)).await.map_err(WithinError::Work)?;
        self.prepare(database, execute).await.map(|()| result)
    }

    /// Precedes the work's statements under [`Self::within`]. Used by the conformance driver.
    #[doc(hidden)]
    pub async fn write_within_rows<D: ?Sized, T, E: Into<SqlError>>(
        &mut self,
        database: &mut D,
        mut execute: impl for<'a> FnMut(&'a mut D, &'a str) -> BoxFuture<'a, Result<T, E>>,
    ) -> Result<(), WithinError> {
        let Some(Within { resource, enlisted, .. }) = &self.within else { return Ok(()) };
        let (resource, send) = (resource.clone(), enlisted.script.as_ref().map(|it| it.send.clone()));
        let sql = self.due_rows(&resource, &send.unwrap_or_default()).await.map_err(WithinError::RollbackOnly)?;
        if sql.is_empty() {
            return Ok(());
        }
        self.own.enter(WRITING).map_err(WithinError::RollbackOnly)?;
        let result = run(sql, database, &mut execute).await;
        self.own.leave();
        result.map_err(|cause| self.sql_failed(Step::Work, cause))
    }

    /// The part of [`Self::within`] that precedes the work. Used by the conformance driver.
    #[doc(hidden)]
    pub async fn open_within<D: ?Sized, T, E: Into<SqlError>>(
        &mut self,
        resource: &str,
        database: &mut D,
        mut execute: impl for<'a> FnMut(&'a mut D, &'a str) -> BoxFuture<'a, Result<T, E>>,
    ) -> Result<(), WithinError> {
        let sql = self.opening_sql(resource, None).await?;
        self.signals.iter().for_each(|signals| signals.note_connection(&*database));
        self.run_opening_sql(sql, database, &mut execute).await
    }

    pub(super) async fn run_opening_sql<D: ?Sized, T, E: Into<SqlError>>(
        &mut self,
        sql: Vec<String>,
        database: &mut D,
        execute: &mut impl for<'a> FnMut(&'a mut D, &'a str) -> BoxFuture<'a, Result<T, E>>,
    ) -> Result<(), WithinError> {
        self.own.enter("within").map_err(WithinError::RollbackOnly)?;
        for setting in self.enlisted().script.unwrap_or_default().settings {
            execute(database, &setting).await.ok();
        }
        let result = run(sql, database, execute).await;
        self.own.leave();
        let within = self.within.as_mut().expect("it has enlisted");
        within.is_open = result.is_ok();
        within.needs_prepare &= result.is_ok();
        result.map_err(|cause| self.sql_failed(Step::Open, cause))
    }

    /// The part of [`Self::within`] that follows the work. Used by the conformance driver.
    #[doc(hidden)]
    pub async fn prepare<D: ?Sized, T, E: Into<SqlError>>(
        &mut self,
        database: &mut D,
        mut execute: impl for<'a> FnMut(&'a mut D, &'a str) -> BoxFuture<'a, Result<T, E>>,
    ) -> Result<(), WithinError> {
        if self.is_prepared() {
            return Ok(());
        }
        let error = match self.closing_sql().await {
            Ok(sql) => match run(sql, database, &mut execute).await {
                Ok(()) => return Ok(()),
                // A timeout says nothing about the marker row, which the server has just found open.
                Err(cause) if is_timeout(&*cause) => return Err(self.sql_failed(Step::Work, cause)),
                Err(cause) => self.sql_failed(Step::Work, cause),
            },
            Err(WithinError::Request(error)) if error.code() == Some(RefusalCode::MarkerAbsent) => error.into(),
            Err(error) => return Err(self.reject_if_absent(database, &mut execute).await.unwrap_or(error)),
        };
        self.blame_within(match works_without_marker(&error, &self.enlisted().probe, database, &mut execute).await {
            Ok(true) => Blame::Reject { error: error.to_string() }.into(),
            Ok(false) => v1::Blame::unknown(error.to_string()),
            // The server reads the probe's error, which may show a copy of the database (P161).
            Err(cause) => v1::Blame::unknown(format!("{}; {error}", with_causes(&*cause))),
        });
        Err(error)
    }

    /// Checks the marker after a prepare that has failed for another reason, and returns the error of a rejection (P129).
    pub(crate) async fn reject_if_absent<D: ?Sized, T, E: Into<SqlError>>(
        &mut self,
        database: &mut D,
        execute: &mut impl for<'a> FnMut(&'a mut D, &'a str) -> BoxFuture<'a, Result<T, E>>,
    ) -> Option<WithinError> {
        let resource = self.within.as_ref().filter(|within| within.is_open)?.resource.clone();
        let error = match self.check_marker().await {
            Ok(sql) => {
                let cause = run(sql, database, execute).await.err().filter(|cause| !is_timeout(&**cause))?;
                WithinError::Sql { resource, cause }
            }
            Err(absent) => absent.into(),
        };
        works_without_marker(&error, &self.enlisted().probe, database, execute).await.ok()?.then(|| {
            self.blame_within(Blame::Reject { error: error.to_string() }.into());
            error
        })
    }

    /// Follows a failed prepare. It fails if the server finds the marker absent, and otherwise returns the statements
    /// that fail in that case. Used by the HTTP API.
    #[doc(hidden)]
    pub async fn check_marker(&mut self) -> Result<Vec<String>, RequestError> {
        let ask = Ask::CheckMarker(v1::CheckMarker { gtrid: self.id.to_string(), probes: true });
        match self.own.session.send_within(ask, COMMIT_ANSWERED_WITHIN).await {
            Ok(Answer::MarkerOpen(open)) => {
                self.within.iter_mut().for_each(|within| within.may_be_absent |= !open.sql.is_empty());
                Ok(open.sql)
            }
            Err(RequestError::Refused(refused)) if refused.code == RefusalCode::MarkerAbsent => {
                if let Some(within) = &mut self.within {
                    within.prepared.get_or_insert(Err(refused.clone()));
                }
                Err(refused.into())
            }
            Ok(_) | Err(_) => Ok(Vec::new()),
        }
    }

    /// The server's part of [`Self::within`]. A worker gives the `limit` of its transaction (P243). Used by the HTTP API.
    #[doc(hidden)]
    pub async fn opening_sql(&mut self, resource: &str, limit: Option<Duration>) -> Result<Vec<String>, WithinError> {
        self.own.refuse_in_group().map_err(WithinError::RollbackOnly)?;
        Ok(self
            .enlist_within(resource_name(&self.own.session, resource)?, limit)
            .await
            .map_err(WithinError::RollbackOnly)??)
    }

    /// Returns the opening SQL, or the error of the request.
    async fn enlist_within(
        &mut self,
        name: ResourceName,
        limit: Option<Duration>,
    ) -> Result<Result<Vec<String>, RequestError>, RollbackCause> {
        if self.within.is_some() {
            let cause = RollbackCause::Server { reason: SECOND_WITHIN.to_owned() };
            self.own.fail(cause.clone());
            self.blame_within(v1::Blame::unknown(cause.to_string()));
            return Err(cause);
        }
        self.failure().map_or(Ok(()), |failure| Err(failure.cause))?;
        self.own.enter("within")?;
        let enlisted = self.ask_within(&name, limit).await;
        self.own.leave();
        self.signals.iter().for_each(|signals| signals.note_within());
        let error = enlisted.as_ref().err().inspect(|error| self.own.fail(not_enlisted(&name, error)));
        self.within = Some(Within {
            resource: name,
            enlisted: Box::new(enlisted.as_ref().cloned().unwrap_or_default()),
            may_be_absent: false,
            is_open: false,
            needs_prepare: enlisted.is_ok(),
            prepared: None,
            blame: error.filter(|error| !error.is_retryable()).map(|error| v1::Blame::unknown(error.to_string())),
        });
        Ok(enlisted.map(|enlisted| enlisted.sql))
    }

    /// The server's response to [`Self::within`], or an empty one. Used by the HTTP API.
    #[doc(hidden)]
    pub fn enlisted(&self) -> v1::Enlisted {
        self.within.as_ref().map(|within| (*within.enlisted).clone()).unwrap_or_default()
    }

    /// The statement that precedes the closing SQL of a program which may swallow its error. Used by the HTTP API.
    #[doc(hidden)]
    pub fn absence_sql(&self) -> Option<String> {
        let v1::Enlisted { resource, needs_closing, .. } = self.enlisted();
        let resource = Resource::try_from(resource.filter(|_| needs_closing)?).ok()?;
        databases::of(resource.kind)?.absence_sql(&resource, self.id)
    }

    async fn ask_within(&mut self, name: &ResourceName, limit: Option<Duration>) -> Result<v1::Enlisted, RequestError> {
        let (session, dependent) = (&self.own.session, self.role.number());
        // The coordinator must know of another last resource in order to refuse this one.
        if let Some(joining) = self.joining.take() {
            Enlisted::ask(session, self.id, dependent, &joining.name, false).await?;
        }
        let (gtrid, resource, marker) = (self.id.to_string(), name.to_string(), v1::enlist::Marker::Within.into());
        let (limit_ms, ends_session) = (limit.map_or(0, |limit| millis(limit).max(1)), limit.is_some());
        let ask = v1::Enlist { gtrid, resource, dependent, marker, anchor: None, script: true, limit_ms, ends_session };
        expect_response!(session, session.send_request(Ask::Enlist(ask)).await?, Enlisted, "within")
    }

    /// The server's part of [`Self::prepare`]. A repetition has the same result. Used by the HTTP API.
    #[doc(hidden)]
    pub async fn closing_sql(&mut self) -> Result<Vec<String>, WithinError> {
        self.own.refuse_in_group().map_err(WithinError::RollbackOnly)?;
        let Some(within) = &mut self.within else {
            let text = "there is nothing to prepare; enlist a database with within first".to_owned();
            return Err(RequestError::from(Refused { code: RefusalCode::Invalid, text, expected: 0 }).into());
        };
        within.needs_prepare = false;
        if let Some(prepared) = within.prepared.clone() {
            return prepared.map_err(|refused| RequestError::from(refused).into());
        }
        self.failure().map_or(Ok(()), |failure| Err(WithinError::RollbackOnly(failure.cause)))?;
        self.own.enter("prepare").map_err(WithinError::RollbackOnly)?;
        let result = self.request_prepare().await;
        self.own.leave();
        let within = self.within.as_mut().expect("it was there above");
        match &result {
            Ok(sql) => within.prepared = Some(Ok(sql.clone())),
            Err(WithinError::Request(RequestError::Refused(refused))) if refused.code == RefusalCode::MarkerAbsent => {
                within.prepared = Some(Err(refused.clone()));
            }
            Err(WithinError::RollbackOnly(cause)) => {
                within.blame = (!cause.is_retryable()).then(|| v1::Blame::unknown(cause.to_string()));
                self.own.fail(cause.clone());
            }
            Err(error) => self.own.fail(RollbackCause::Server { reason: error.to_string() }),
        }
        result
    }

    async fn request_prepare(&mut self) -> Result<Vec<String>, WithinError> {
        let session = self.own.session.clone();
        let sends = last_sends(&session, self.id, self.take_last_sends()).await;
        let sends = sends.map_err(|error| WithinError::RollbackOnly(error.into()))?;
        let within = self.within.take();
        let mut ending = self.ending();
        (self.is_ended, self.within) = (false, within);
        let ready = ending.make_ready().await;
        self.branches = ending.branches.into_iter().collect();
        let (prepared, _) = ready.map_err(|failure| WithinError::RollbackOnly(failure.cause))?;
        let (id, is_sending, send_rows) = (self.id, !sends.is_empty(), self.written_rows());
        let asking =
            async { CommitRequest::start(&session, id, (prepared, send_rows), sends, None).await?.answer().await };
        // Whoever gives up this wait rolls the database back, perhaps before the server's check. A rollback without
        // blame would then reject the messages (P129).
        self.blame_within(v1::Blame::outage("the prepare was given up before it was answered".to_owned()));
        let answer = timeout(COMMIT_ANSWERED_WITHIN, asking).await.map_err(|_| session.timed_out())?;
        self.within.as_mut().expect("it was put back above").blame = None;
        match answer {
            Ok(Answer::Go(go)) => Ok(go.sql),
            Ok(Answer::Outcome(outcome)) => Err(WithinError::RollbackOnly(crate::commit::outcome::cause_of(&outcome))),
            Ok(_) => Err(session.unreadable(Unreadable::OtherAnswer { asked: "prepare" }).into()),
            Err(error) if is_sending && !error.is_retryable() && error.code() != Some(RefusalCode::MarkerAbsent) => {
                self.blame_within(v1::Blame::unknown(error.to_string()));
                Err(error.into())
            }
            Err(error) => Err(error.into()),
        }
    }

    /// Whether [`Self::prepare`] has succeeded at the server. Used by the HTTP API.
    #[doc(hidden)]
    pub fn is_prepared(&self) -> bool {
        self.within.as_ref().is_some_and(Within::is_prepared)
    }

    /// Rejects the messages if a failed prepare has found the marker absent, or could not rule that out. Used by the
    /// HTTP API.
    #[doc(hidden)]
    pub fn reject_if_marker_may_be_absent(&mut self) {
        let error = match &self.within {
            Some(Within { prepared: Some(Err(refused)), .. }) => refused.text.clone(),
            Some(Within { may_be_absent: true, .. }) => "its prepare has failed, and its rows may be stored".to_owned(),
            _ => return,
        };
        self.own.fail(RollbackCause::Server { reason: error.clone() });
        self.blame_within(Blame::Reject { error }.into());
    }

    /// Follows a malformed request to prepare. Used by the HTTP API.
    #[doc(hidden)]
    pub async fn check_skipped_prepare(&mut self) {
        if let Some(within) = &mut self.within {
            within.check_skipped_prepare(&self.own.session, self.id).await;
        }
    }

    /// Whether a database was enlisted, and no prepare has succeeded. Used by the HTTP API.
    #[doc(hidden)]
    pub fn lacks_prepare(&self) -> bool {
        self.within.is_some() && !self.is_prepared()
    }

    /// Returns a handle that asks for the outcome over this transaction's session. Used by the HTTP API.
    #[doc(hidden)]
    pub fn in_doubt(&self) -> InDoubt {
        InDoubt::new(self.own.session.clone(), self.id)
    }

    fn sql_failed(&mut self, step: Step, cause: SqlError) -> WithinError {
        let resource = self.within.as_ref().expect("SQL follows the enlist").resource.clone();
        self.own.fail(RollbackCause::Database { resource: resource.clone(), error: cause.to_string() });
        let error = format!("a statement of Handfast failed at {resource}: {}", with_causes(&*cause));
        let causes = self.causes_of(&*cause).into_iter().map(|cause| v1::DatabaseError { step: step.into(), ..cause });
        self.blame_within(v1::Blame { causes: causes.collect(), ..v1::Blame::unknown(error) });
        WithinError::Sql { resource, cause }
    }

    fn blame_within(&mut self, blame: v1::Blame) {
        if let Some(within) = &mut self.within {
            within.blame = Some(within.blame(blame));
        }
    }
}

/// Whether the connection works although the marker is gone, so that statements may have committed by themselves.
async fn works_without_marker<D: ?Sized, T, E: Into<SqlError>>(
    error: &WithinError,
    probe: &str,
    database: &mut D,
    execute: &mut impl for<'a> FnMut(&'a mut D, &'a str) -> BoxFuture<'a, Result<T, E>>,
) -> Result<bool, SqlError> {
    // At PostgreSQL behind ODBC, the closing SQL's own failure would make the probe fail.
    if has_sqlstate(error, NOT_NULL_VIOLATION) {
        return Ok(true);
    }
    // A conflict says nothing about the marker row, although the probe may work after it.
    if has_sqlstate(error, SERIALIZATION_FAILURE) {
        return Ok(false);
    }
    execute(database, probe).await.map(|_| true).map_err(Into::into)
}

/// Drivers have no common way to show it except `Debug`.
fn has_sqlstate(error: &WithinError, state: &str) -> bool {
    let WithinError::Sql { cause, .. } = error else { return false };
    format!("{cause:?}").split(|c: char| !c.is_ascii_hexdigit()).any(|code| code.trim_start_matches('E') == state)
}

async fn run<D: ?Sized, T, E: Into<SqlError>>(
    sql: Vec<String>,
    database: &mut D,
    execute: &mut impl for<'a> FnMut(&'a mut D, &'a str) -> BoxFuture<'a, Result<T, E>>,
) -> Result<(), SqlError> {
    for statement in sql {
        execute(database, &statement).await.map_err(Into::into)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    #[test]
    fn a_conflict_of_the_closing_sql_is_no_sign_of_an_absent_marker() {
        let is_absent = |cause: &str| {
            let error = WithinError::Sql { resource: ResourceName::new("shop").unwrap(), cause: cause.into() };
            works_without_marker(&error, "", &mut (), &mut |(), _| async { Ok::<_, SqlError>(()) }.boxed())
                .now_or_never()?
                .ok()
        };
        assert_eq!(["state 22023", "state 40001"].map(is_absent), [Some(true), Some(false)]);
    }
}
