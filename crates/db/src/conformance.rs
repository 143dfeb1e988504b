//! The conformance suite for database drivers. Each case lists client actions and coordinator requests with their
//! expected responses. It runs against any [`Driver`], over a real or simulated database, with a [`Client`] that plays
//! the application.
//!
//! Each request is sent twice and must get the same response, because recovery repeats requests. Scenarios that do not
//! fit a table, such as a long outage or a wrong database, are tested elsewhere.

mod cases;

use async_trait::async_trait;
use handfast_protocol::{CallFailed, GlobalId, Outcome, ResourceRequest, ResourceResponse, Xid};

use crate::driver::Driver;
pub use cases::{marker, two_phase};

/// An application, on its own connection to the database that the driver is for.
#[async_trait]
pub trait Client: Send + Sync {
    /// Empties the outcome table, but keeps the coordinator and resource rows.
    async fn reset(&self);

    /// Begins, inserts the row `(gtrid, 'committed')`, and leaves the transaction open. Another that is open is rolled back.
    async fn write(&self, id: GlobalId) -> Written;

    /// Inserts the row in the open transaction.
    async fn mark(&self, id: GlobalId) -> Written;

    /// Runs a failing statement in the open transaction and ignores the error (P6).
    async fn fail(&self);

    /// Ends the transaction that [`Client::write`] left open. No database reports an error, even if the actual outcome
    /// differs.
    async fn end(&self, outcome: Outcome);

    /// Like [`Client::write`], but commits without waiting for the flush, so the row is visible and not yet durable
    /// (P12).
    async fn write_unflushed(&self, id: GlobalId);

    /// Disconnects the application, which discards its open transaction.
    async fn leave(&self);

    /// Returns once the driver's request is blocked by the open transaction. If that is not observable, returns
    /// immediately; the driver must then respond the same way before and after the transaction ends.
    async fn awaited(&self);

    /// Begins, inserts the row, and prepares. Only called for a two-phase resource.
    async fn prepare(&self, xid: &Xid);

    /// Prepares the open transaction under this name. Returns whether the database reported success.
    async fn prepare_open(&self, xid: &Xid) -> bool;

    /// Like [`Client::prepare`], but disconnects before the response. Returns once the branch is prepared.
    async fn prepare_and_leave(&self, xid: &Xid);

    /// Prepares a branch under a name that is not one of Handfast's.
    async fn prepare_foreign(&self, name: &str);
    async fn is_prepared(&self, name: &str) -> bool;

    /// Resolves a prepared branch manually, as an operator would.
    async fn end_by_hand(&self, xid: &Xid, outcome: Outcome);

    /// Every marker row, in the order of its gtrid.
    async fn rows(&self) -> Vec<(GlobalId, Outcome)>;

    /// Kills and restarts the database.
    async fn restart(&self);
}

/// The result of inserting a client's marker row.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Written {
    Done,
    /// A `rolled_back` row already exists, so the transaction is rolled back (P21).
    Conflict,
    /// An earlier statement failed, so the transaction accepts no more statements (P6).
    Failed,
}

/// One scenario. It starts with an empty outcome table, and with the coordinator rows that the previous case left.
#[derive(Debug, Clone)]
pub struct Case {
    pub name: &'static str,
    pub steps: Vec<Step>,
}

#[derive(Debug, Clone)]
pub enum Step {
    /// The coordinator sends the request twice.
    Request(ResourceRequest, ResourceResponse),
    /// The coordinator sends the request while a client's transaction is open. The response must arrive once the client
    /// ends the transaction.
    ConcurrentRequest {
        request: ResourceRequest,
        client: Outcome,
        response: ResourceResponse,
    },
    /// The driver refuses a request that this kind of resource does not support. The error text is not compared.
    Refused(ResourceRequest),
    Write(GlobalId, Written),
    Mark(GlobalId, Written),
    Fail,
    End(Outcome),
    WriteUnflushed(GlobalId),
    Leave,
    Prepare(Xid),
    /// The flag says whether the database reports success.
    PrepareOpen(Xid, bool),
    PrepareAndLeave(Xid),
    PrepareForeign(&'static str),
    /// Another application's branch is still prepared.
    Untouched(&'static str),
    EndByHand(Xid, Outcome),
    Rows(Vec<(GlobalId, Outcome)>),
    /// The database is killed and restarted, and then gets the request `then`, which is retried once if the database is
    /// unreachable.
    Restart {
        then: ResourceRequest,
        response: ResourceResponse,
    },
}

/// A step whose result differs from the expected one.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{case}, step {step}: expected {expected}, found {found}")]
pub struct Deviation {
    pub case: &'static str,
    pub step: usize,
    pub expected: String,
    pub found: String,
}

/// Runs one case of a table. Callers keep to the table's order.
pub async fn run(case: &Case, driver: &dyn Driver, client: &dyn Client) -> Result<(), Deviation> {
    client.reset().await;
    for (step, action) in case.steps.iter().enumerate() {
        take(action, driver, client).await.map_err(|Unexpected { expected, found }| Deviation {
            case: case.name,
            step: step + 1,
            expected,
            found,
        })?;
    }
    Ok(())
}

struct Unexpected {
    expected: String,
    found: String,
}

async fn take(step: &Step, driver: &dyn Driver, client: &dyn Client) -> Result<(), Unexpected> {
    match step {
        Step::Request(request, response) => {
            for _ in 0..2 {
                same(&Ok(response.clone()), &driver.call(request.clone()).await)?;
            }
            Ok(())
        }
        Step::ConcurrentRequest { request, client: outcome, response } => {
            let ended = async {
                client.awaited().await;
                client.end(*outcome).await;
            };
            let (answered, ()) = tokio::join!(driver.call(request.clone()), ended);
            same(&Ok(response.clone()), &answered)
        }
        Step::Refused(request) => match driver.call(request.clone()).await {
            Err(CallFailed::Refused { .. }) => Ok(()),
            other => Err(Unexpected { expected: "a refusal".to_owned(), found: format!("{other:?}") }),
        },
        Step::Write(id, written) => same(written, &client.write(*id).await),
        Step::Mark(id, written) => same(written, &client.mark(*id).await),
        Step::PrepareOpen(xid, succeeds) => same(succeeds, &client.prepare_open(xid).await),
        Step::Untouched(name) => same(&true, &client.is_prepared(name).await),
        Step::Rows(rows) => same(rows, &client.rows().await),
        Step::Restart { then, response } => {
            client.restart().await;
            let answered = match driver.call(then.clone()).await {
                Err(CallFailed::Unreachable { .. }) => driver.call(then.clone()).await,
                answered => answered,
            };
            same(&Ok(response.clone()), &answered)
        }
        Step::Fail
        | Step::End(_)
        | Step::WriteUnflushed(_)
        | Step::Leave
        | Step::Prepare(_)
        | Step::PrepareAndLeave(_)
        | Step::PrepareForeign(_)
        | Step::EndByHand(..) => {
            act(step, client).await;
            Ok(())
        }
    }
}

/// Runs an application step that has no result to compare.
async fn act(step: &Step, client: &dyn Client) {
    match step {
        Step::Fail => client.fail().await,
        Step::End(outcome) => client.end(*outcome).await,
        Step::WriteUnflushed(id) => client.write_unflushed(*id).await,
        Step::Leave => client.leave().await,
        Step::Prepare(xid) => client.prepare(xid).await,
        Step::PrepareAndLeave(xid) => client.prepare_and_leave(xid).await,
        Step::PrepareForeign(name) => client.prepare_foreign(name).await,
        Step::EndByHand(xid, outcome) => client.end_by_hand(xid, *outcome).await,
        answered => unreachable!("{answered:?} is answered"),
    }
}

fn same<T: std::fmt::Debug + PartialEq>(expected: &T, found: &T) -> Result<(), Unexpected> {
    match expected == found {
        true => Ok(()),
        false => Err(Unexpected { expected: format!("{expected:?}"), found: format!("{found:?}") }),
    }
}
