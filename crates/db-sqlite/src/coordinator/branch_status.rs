//! Reads the status of one transaction for display to operators, without changing anything.

use std::path::Path;

use handfast_db::{BranchStatus, status_with_timeout};
use handfast_protocol::{CallFailed, GlobalId, Resource};
use rusqlite::OptionalExtension;
use tokio::task::spawn_blocking;

use super::database_file::DatabaseFile;
use super::failure::Failure;
use super::tables::SELECT_OUTCOME;

pub async fn branch_status(resource: &Resource, id: GlobalId) -> Result<BranchStatus, CallFailed> {
    let of = resource.clone();
    let look = async {
        match spawn_blocking(move || look(&of, id)).await {
            Ok(seen) => seen,
            Err(ended) => std::panic::resume_unwind(ended.into_panic()),
        }
    };
    status_with_timeout(resource, look).await
}

fn look(resource: &Resource, id: GlobalId) -> Result<BranchStatus, Failure> {
    let file = DatabaseFile::open(Path::new(&resource.address))?;
    file.check_resource(resource)?;
    let marker = file.connection.query_row(SELECT_OUTCOME, [id.to_bytes().as_slice()], |row| row.get::<_, String>(0));
    Ok(BranchStatus::new(marker.optional()?.as_deref(), false))
}
