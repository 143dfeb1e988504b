//! A trigger's connections to an ODBC resource. Applications use their own driver with `within` instead.

mod branch;
mod values;

use std::sync::Arc;

use async_trait::async_trait;
use handfast_db::{ConnectionPool, DatabaseBranch, JoinError, Joining, NamedFields, Reader, Secrets, Stopped};
use handfast_protocol::Resource;
use tokio::sync::Mutex;
use tokio::time::{Instant, timeout_at};

use crate::address::Address;
use crate::codec::{Execution, Isolation, Parameter};
use crate::failure::Failure;
use crate::session::{Session, Sessions};

/// The sessions of the resource's latest registration.
#[derive(Debug, Default)]
pub struct OdbcPool(Mutex<Option<(Resource, Arc<Sessions>)>>);

impl OdbcPool {
    async fn sessions(&self, resource: &Resource) -> Result<Arc<Sessions>, Failure> {
        let mut kept = self.0.lock().await;
        if let Some((_, sessions)) = kept.as_ref().filter(|(known, _)| known == resource) {
            return Ok(Arc::clone(sessions));
        }
        let sessions = Arc::new(Sessions::of(resource, &Secrets::from_environment())?);
        if !resource.address.parse::<Address>()?.has_no_nvarchar {
            check_encoding(&sessions).await?;
        }
        Ok(Arc::clone(&kept.insert((resource.clone(), sessions)).1))
    }

    pub async fn connect(&self, resource: &Resource) -> Result<Session, Failure> {
        self.sessions(resource).await?.open(Isolation::ReadCommitted).await
    }
}

/// A driver that takes UTF-8 for another encoding would change texts without an error. A product that refuses the query
/// has no such type.
async fn check_encoding(sessions: &Sessions) -> Result<(), Failure> {
    let mut session = sessions.take(Isolation::ReadCommitted, true).await?;
    let text = if sessions.sql.dialect.national_text { Parameter::NationalText } else { Parameter::Text };
    let sql = sessions.sql.named("SELECT LEFT(CAST(? AS NVARCHAR(9)), 1) FROM {resource}");
    match session
        .connection
        .execute(Execution { sql, parameters: vec![text("€é".to_owned())], ..Execution::default() })
        .await
    {
        Ok(found) if found.rows != [[Some("€".into())]] => return Err(Failure::Encoding),
        Err(failure) if !failure.is_refusal() => return Err(failure),
        _ => sessions.give_back(session),
    }
    Ok(())
}

#[async_trait]
impl ConnectionPool for OdbcPool {
    async fn join(self: Arc<Self>, joining: Joining<'_>) -> Result<Box<dyn DatabaseBranch>, JoinError> {
        let (Joining { resource, until, .. }, now) = (joining, Instant::now());
        let begin = async { branch::OdbcBranch::begin(resource, self.sessions(resource).await?).await };
        let (begun, within) = (timeout_at(until, begin).await, until - now);
        Ok(Box::new(begun.map_err(|_| JoinError::TimedOut { within })??))
    }

    async fn is_healthy(&self, resource: &Arc<Resource>) -> bool {
        let checked = async { self.connect(resource).await?.check_writes().await };
        matches!(timeout_at(Instant::now() + handfast_db::limits::CALL_TIMEOUT, checked).await, Ok(Ok(())))
    }
}

#[async_trait]
impl Reader for Session {
    async fn select(&mut self, sql: &str) -> Result<Vec<NamedFields>, Stopped> {
        self.select_up_to(sql, 0).await
    }

    /// A scan that takes locks can pass the place of a row, wait, and then find a later row of the same transaction. So
    /// this returns only rows that an earlier scan has found too, up to the first that it has not.
    async fn select_first(&mut self, sql: &str, rows: usize) -> Result<Vec<NamedFields>, Stopped> {
        let mut earlier = self.select_up_to(sql, rows).await?;
        while !earlier.is_empty() {
            let mut later = self.select_up_to(sql, rows).await?;
            let known = later.iter().take_while(|row| earlier.iter().any(|other| other.first() == row.first())).count();
            if known > 0 {
                later.truncate(known);
                return Ok(later);
            }
            earlier = later;
        }
        Ok(earlier)
    }
}

impl Session {
    async fn select_up_to(&mut self, sql: &str, rows_max: usize) -> Result<Vec<NamedFields>, Stopped> {
        let found = self.connection.execute(Execution { sql: sql.to_owned(), rows_max, ..Execution::default() }).await;
        let stopped = |failure: Failure| Stopped::new(None, failure.fault(&self.sql.dialect), failure.to_string());
        found.map(values::fields).map_err(stopped)
    }
}
