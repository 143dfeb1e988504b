//! The routes that add a resource to a transaction: a participant, or a database whose transaction the program owns.

use std::time::Duration;

use axum::Json;
use axum::extract::State;
use axum::http::{HeaderMap, StatusCode};
use handfast_client::{Blame, EnlistError, RefusalCode, WithinError};
use handfast_protocol::marker::SEND_ROWS_MAX;
use handfast_protocol::{ResourceKind, ResourceName};
use handfast_wire::v1;
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use super::caller::Caller;
use super::limits::TRANSACTION_TIMEOUT_MAX;
use super::openapi::TransactionHeaders;
use super::parameters::{Parameters, TransactionInPath, duration};
use super::transaction_table::{InUse, not_open};
use super::{Gateway, Problem};

#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct EnlistQuery {
    /// The name under which the participant or the database is registered.
    resource: Option<String>,
    /// For a database whose transaction a worker owns: the time left, such as `30s`. The statements then make the
    /// database refuse stray writes, and end the transaction after that time.
    limit: Option<String>,
}

/// A resource's part of a transaction.
#[derive(Debug, Default, Serialize, ToSchema)]
pub struct Enlisted {
    /// For a participant: the name to pass in your requests to it.
    #[serde(skip_serializing_if = "Option::is_none")]
    branch: Option<String>,
    /// For a database: the statements to run in your transaction there, in order, before your first write.
    #[serde(skip_serializing_if = "Option::is_none")]
    sql: Option<Vec<String>>,
    /// For a database: a statement without an effect, to run if the prepare finds your transaction ended.
    #[serde(skip_serializing_if = "Option::is_none")]
    probe: Option<String>,
    /// For a database: further errors whose blame is `outage`. Each is an SQLSTATE or an error number, optionally
    /// followed by a space and a text that the error must contain.
    #[serde(skip_serializing_if = "Option::is_none")]
    outage_errors: Option<Vec<String>>,
    /// For a database: the statements that let a savepoint undo a send. Replace `{row}` with the 8 hexadecimal digits of
    /// a number that counts from 1, run them, and then send with that number as `row`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    send: Vec<String>,
    /// For SQLite: statements to run before `sql`. Ignore their rows and errors.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    settings: Vec<String>,
    /// With `limit`, after a failure: run each, and report its error as a cause with the step `roll_back`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    undo: Vec<String>,
    /// With `limit`: the statements that follow `undo`, before your own rollback.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    roll_back: Vec<String>,
    /// Statements that end the session, if `roll_back` fails or other work may still use it. Ignore their errors.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    abort: Vec<String>,
}

/// The last step before the database's commit.
#[derive(Debug, Serialize, ToSchema)]
pub struct Prepared {
    /// The statements to run in your transaction at the database, in order, before its COMMIT.
    sql: Vec<String>,
}

#[derive(Debug, Default, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct SendRow {
    /// The number with which you have run the `send` statements of the enlist. The messages are sent only if that row
    /// commits.
    #[param(minimum = 1, maximum = 1_000_000)]
    row: Option<u32>,
}

impl SendRow {
    /// Precedes a send in the transaction.
    pub fn apply<'t>(&self, mut in_use: InUse<'t>) -> Result<InUse<'t>, Problem> {
        let is_valid = |row| (1..=SEND_ROWS_MAX).contains(&row) && in_use.transaction().enlisted().script.is_some();
        if !self.row.is_none_or(is_valid) {
            in_use.put_back();
            return Err(Problem::malformed(format!(
                "row must be 1 to {SEND_ROWS_MAX}, and follow a database's enlist"
            )));
        }
        in_use.transaction().use_written_row(self.row.unwrap_or_default());
        Ok(in_use)
    }
}

/// Enlists a participant or a database. A repetition has the same response; for a database, only before any other request.
#[utoipa::path(
    post, path = "/transactions/{id}/enlist", tag = "transactions", operation_id = "enlist",
    params(TransactionInPath, EnlistQuery, TransactionHeaders),
    responses((status = OK, description = "The resource is enlisted", body = Enlisted)),
)]
pub async fn enlist(
    State(gateway): State<Gateway>,
    caller: Caller,
    TransactionInPath(id): TransactionInPath,
    Parameters(query): Parameters<EnlistQuery>,
    headers: HeaderMap,
) -> Result<Json<Enlisted>, Problem> {
    gateway.transactions.named(&headers, Some(id), caller.user())?;
    let name = query.resource.ok_or_else(|| Problem::malformed("specify the resource, as in ?resource=shop"))?;
    let name = ResourceName::new(name).map_err(|error| Problem::malformed(error.to_string()))?;
    let limit = duration("limit", query.limit.as_deref(), TRANSACTION_TIMEOUT_MAX)?;
    let mut in_use = gateway.transactions.take(id, &caller).map_err(|reason| not_open(id, reason))?;
    let registered = in_use.client().resource(name.as_str()).await?;
    if registered.is_some_and(|view| ResourceKind::is_database(view.resource.kind)) {
        return enlist_database(in_use, name, limit).await.map(Json);
    }
    let branch = in_use.transaction().enlist(name.as_str()).await;
    in_use.put_back();
    branch.map(|branch| Json(Enlisted { branch: Some(branch), ..Enlisted::default() })).map_err(|error| match error {
        EnlistError::Request(error) => error.into(),
        EnlistError::RollbackOnly(_) => Problem::new(StatusCode::CONFLICT, RefusalCode::RolledBack, error.to_string()),
        error => Problem::malformed(error.to_string()),
    })
}

async fn enlist_database(
    mut in_use: InUse<'_>,
    name: ResourceName,
    limit: Option<Duration>,
) -> Result<Enlisted, Problem> {
    let opening = match in_use.opening(&name) {
        Some(sql) => Ok(sql),
        None => in_use.transaction().opening_sql(name.as_str(), limit).await,
    };
    let v1::Enlisted { probe, outage_errors, script, .. } = in_use.transaction().enlisted();
    let v1::Script { send, settings, undo, roll_back, abort, .. } = *script.unwrap_or_default();
    match &opening {
        Ok(sql) => in_use.put_back_enlisted(name, sql.clone()),
        // The program repeats its database's transaction, and would repeat its sends with it.
        Err(WithinError::RollbackOnly(_)) => in_use.end().0.rollback(Blame::None).await.map(drop)?,
        Err(_) => in_use.put_back(),
    }
    Ok(Enlisted {
        branch: None,
        sql: Some(opening?),
        probe: Some(probe),
        outage_errors: Some(outage_errors),
        send,
        settings,
        undo,
        roll_back,
        abort,
    })
}

/// Ends the queue work of a transaction with a database, whose commit then decides. A repetition has the same response.
#[utoipa::path(
    post, path = "/transactions/{id}/prepare", tag = "transactions", operation_id = "prepare",
    params(TransactionInPath, TransactionHeaders),
    responses((status = OK, description = "The transaction commits if the database does", body = Prepared)),
)]
pub async fn prepare(
    State(gateway): State<Gateway>,
    caller: Caller,
    TransactionInPath(id): TransactionInPath,
    headers: HeaderMap,
) -> Result<Json<Prepared>, Problem> {
    gateway.transactions.named(&headers, Some(id), caller.user())?;
    let mut in_use = gateway.transactions.take(id, &caller).map_err(|reason| not_open(id, reason))?;
    let transaction = in_use.transaction();
    let was_prepared = transaction.is_prepared();
    let closing = match transaction.closing_sql().await {
        Ok(sql) => {
            let unguard = transaction.enlisted().script.unwrap_or_default().commit;
            Ok(transaction.absence_sql().into_iter().chain(sql).chain(unguard).collect())
        }
        Err(WithinError::Request(error)) if error.code() == Some(RefusalCode::MarkerAbsent) => Err(error.into()),
        // An absent marker comes before every other reason (P129).
        Err(error) => match transaction.check_marker().await {
            Ok(sql) => Err(Problem::from(error).with_sql(sql)),
            Err(absent) => Err(absent.into()),
        },
    };
    if closing.is_ok() && !was_prepared {
        gateway.transactions.keep_until_decided(id, transaction.in_doubt());
    }
    in_use.put_back();
    Ok(Json(Prepared { sql: closing? }))
}

impl From<WithinError> for Problem {
    fn from(error: WithinError) -> Problem {
        match error {
            WithinError::Request(error) => error.into(),
            error => Problem::new(StatusCode::CONFLICT, RefusalCode::RolledBack, error.to_string()),
        }
    }
}
