//! Reads the status of one transaction for display to operators, without changing anything.

use handfast_db::{BranchStatus, Secrets, Session as _, status_with_timeout};
use handfast_protocol::{CallFailed, GlobalId, Resource};
use mysql_async::prelude::Queryable;

use super::failure::Failure;
use super::session::Session;
use super::two_phase::scan;
use crate::tables::Tables;

pub async fn branch_status(resource: &Resource, id: GlobalId, secrets: &Secrets) -> Result<BranchStatus, CallFailed> {
    let look = async {
        let mut session = Session::open(resource, secrets).await?;
        let outcome = Tables::of(resource).outcome;
        let sql = format!("SELECT outcome FROM {outcome} WHERE gtrid = X'{}'", id.to_gtrid());
        let marker: Option<String> = session.conn.query_first(sql).await?;
        let is_prepared = !resource.kind.is_last_resource()
            && scan(&mut session, resource, id.coordinator).await?.contains(&id.branch(resource.name.bqual()));
        Ok(BranchStatus::new(marker.as_deref(), is_prepared))
    };
    status_with_timeout::<Failure>(resource, look).await
}
