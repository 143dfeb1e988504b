//! The steps of `resource repair` that run in the database.

use handfast_db::{Database, Installed, Repair, RepairError, catch_panic, other_tables};
use handfast_protocol::{CallFailed, CoordinatorId, MarkerCheck, Resource, ResourceRequest};

use crate::{Drivers, databases, driver};

impl Drivers {
    /// Whether the database lacks its id or the table of marker rows. Fails for the tables of another resource (P3).
    pub async fn lacks_tables(&self, resource: &Resource, coordinator: CoordinatorId) -> Result<bool, RepairError> {
        database_of(resource)?;
        // A new driver checks the id when it connects, and this check writes nothing.
        let check = MarkerCheck { coordinator, series: 0, ids: Vec::new(), expected: None, next: None };
        let driver = driver(resource, &self.secrets);
        match catch_panic(driver.call(ResourceRequest::CheckMarkers(Box::new(check)))).await? {
            Ok(_) => Ok(false),
            Err(CallFailed::WrongResource { found: None, .. }) => Ok(true),
            Err(CallFailed::WrongResource { found: Some(found), .. }) => Err(other_tables(found)),
            Err(failure) => Err(failure.into()),
        }
    }

    /// See [`Database::repair`].
    pub async fn repair(&self, repair: Repair<'_>) -> Result<Installed, RepairError> {
        catch_panic(database_of(repair.resource)?.repair(repair, &self.secrets)).await?
    }

    /// See [`Database::finish_move`].
    pub async fn finish_move(&self, old: &Resource) -> Result<(), RepairError> {
        catch_panic(database_of(old)?.finish_move(old, &self.secrets)).await?
    }
}

fn database_of(resource: &Resource) -> Result<&'static dyn Database, RepairError> {
    Ok(databases::find(resource.kind)?.ok_or("it is not a database; restore its state, or add it again")?)
}
