//! Caches one driver per resource, and routes the coordinator's calls to it.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use handfast_db::limits::CALL_TIMEOUT;
use handfast_db::script::Instance;
use handfast_db::{
    BranchStatus, CallError, Driver, Finding, InstallError, Installed, Registration, Secrets, Target, catch_panic,
};
use handfast_protocol::{
    CallFailed, CoordinatorId, GlobalId, Identity, Incarnation, PasswordPolicy, Resource, ResourceKind, ResourceName,
    ResourceRequest, ResourceResponse,
};
use handfast_wire::v1;
use tokio::sync::watch;
use tokio::time::{Instant, timeout};

use super::limits::DRIVERS;
use super::registration::{examine, install};
use super::votes::Votes;
use super::{FIRST_MEMBER, driver_of_member};

/// The server's entry point for calling resources. A driver is created on first use and cached. A panic in a driver
/// fails only the affected call.
pub struct Drivers {
    pub(crate) secrets: Secrets,
    member: u64,
    /// Locked only for a lookup, never across an await.
    ready: Mutex<BTreeMap<ResourceName, Ready>>,
}

struct Ready {
    /// The registration that the driver was created for. If the name is registered anew, it gets a new driver.
    resource: Resource,
    driver: Arc<dyn Driver>,
    votes: Votes,
    called_at: Instant,
}

impl Drivers {
    pub fn new(secrets: Secrets) -> Drivers {
        Drivers { secrets, member: FIRST_MEMBER, ready: Mutex::new(BTreeMap::new()) }
    }

    /// Sets this server's number in its cluster, which selects its lock in each database (P81).
    #[must_use]
    pub fn for_member(self, number: u64) -> Drivers {
        Drivers { member: number, ..self }
    }

    /// Sends one request to a resource, and returns within [`CALL_TIMEOUT`].
    pub async fn call(&self, resource: &Resource, request: ResourceRequest) -> Result<ResourceResponse, CallFailed> {
        // The driver is kept after a panic, because it may hold the lock that excludes copies of this server (P3).
        let called = catch_panic(async { self.ready(resource).call(request).await }).await;
        called.unwrap_or_else(|panic| Err(panic.at(resource)))
    }

    /// Asks a service about its part of a database's lost commits. `None` if it is no queue manager.
    pub async fn repair_loss(
        &self,
        service: &Resource,
        identity: Identity,
        request: v1::RepairLoss,
    ) -> Result<Option<v1::Reply>, CallFailed> {
        let reply = crate::service::repair_loss(service, &self.secrets, identity, request).await;
        reply.map_err(|failure| failure.at(service))
    }

    /// Checks and sets up an address for registration.
    pub async fn install(
        &self,
        kind: ResourceKind,
        name: ResourceName,
        address: &str,
        identity: Identity,
    ) -> Result<Installed, InstallError> {
        self.install_with(Registration {
            kind,
            name,
            address,
            passwords: PasswordPolicy::Verified,
            identity,
            dialect: None,
            schema: None,
        })
        .await
    }

    pub async fn install_with(&self, registration: Registration<'_>) -> Result<Installed, InstallError> {
        install(registration, &self.secrets).await
    }

    /// The further findings of `resource test --qualify`.
    pub async fn qualify(&self, resource: &Resource) -> Vec<Finding> {
        let qualified = match crate::databases::of(resource.kind) {
            Some(database) => catch_panic(database.qualify(resource, &self.secrets)).await,
            None => Ok(None),
        };
        let qualified =
            qualified.unwrap_or_else(|panic| Some(vec![Finding::bad(panic.to_string(), "report this bug")]));
        qualified.unwrap_or_else(|| vec![Finding::bad("only an ODBC resource is qualified", "omit --qualify")])
    }

    /// Reads the status of a transaction in a database. `None` for a service, which tracks its own transactions.
    pub async fn branch_status(&self, resource: &Resource, id: GlobalId) -> Option<Result<BranchStatus, CallFailed>> {
        let sighted =
            catch_panic(crate::databases::of(resource.kind)?.branch_status(resource, id, &self.secrets)).await;
        Some(sighted.unwrap_or_else(|panic| Err(panic.at(resource))))
    }

    /// See [`handfast_db::Database::enum_columns`]. `None` if they cannot be read within [`CALL_TIMEOUT`].
    pub async fn enum_columns(&self, resource: &Resource) -> Option<Vec<String>> {
        let read = crate::databases::of(resource.kind)?.enum_columns(resource, &self.secrets);
        timeout(CALL_TIMEOUT, catch_panic(read)).await.ok()?.ok()?.ok()
    }

    /// The findings of `resource test`.
    pub async fn test(&self, target: Target<'_>) -> Vec<Finding> {
        examine(target, &self.secrets).await
    }

    /// A health check: a scan, which changes nothing. `None` if this registration has no driver. This opens no driver, because
    /// that could replace the one of a newer registration.
    pub async fn probe(&self, resource: &Resource, identity: Identity) -> Option<Result<(), CallFailed>> {
        let driver = Arc::clone(&self.lock().get(&resource.name).filter(|ready| ready.resource == *resource)?.driver);
        let called = catch_panic(async {
            driver.call(ResourceRequest::Scan { coordinator: identity.coordinator }).await?;
            driver.check_engines().await?;
            driver.check_replication().await
        });
        Some(called.await.unwrap_or_else(|panic| Err(panic.at(resource))))
    }

    /// Why a database that was just attached must take no writes (P229). Other failures are left to the health check.
    pub async fn refusal(&self, resource: &Resource) -> Option<CallFailed> {
        let driver = Arc::clone(&self.lock().get(&resource.name).filter(|ready| ready.resource == *resource)?.driver);
        let checked = catch_panic(driver.check_engines()).await.ok()?;
        checked.err().filter(|failure| matches!(failure, CallFailed::NotWritable { .. }))
    }

    /// Whether the database confirms that no other incarnation has adopted it (P154). `None` as for [`Self::probe`].
    pub async fn is_still_own(&self, resource: &Resource, identity: Identity) -> Option<bool> {
        let driver = Arc::clone(&self.lock().get(&resource.name).filter(|ready| ready.resource == *resource)?.driver);
        let called = catch_panic(driver.stand_by(Identity { epoch: u64::MAX, ..identity })).await;
        Some(matches!(called, Ok(Ok(ResourceResponse::Attached { .. }))))
    }

    /// See [`Driver::allows_anchors`].
    pub fn allows_anchors(&self, resource: &Resource) -> bool {
        self.lock().get(&resource.name).is_none_or(|ready| ready.driver.allows_anchors())
    }

    /// See [`Driver::drops`].
    pub fn drops(&self, resource: &Resource) -> Option<watch::Receiver<Option<CallFailed>>> {
        self.lock().get(&resource.name)?.driver.drops()
    }

    /// See [`Driver::uptime`].
    pub async fn uptime(&self, resource: &Resource) -> Option<Duration> {
        let driver = Arc::clone(&self.lock().get(&resource.name)?.driver);
        timeout(CALL_TIMEOUT, catch_panic(driver.uptime())).await.ok()?.ok()?
    }

    pub fn instance(&self, resource: &ResourceName) -> Instance {
        self.lock().get(resource).map(|ready| ready.driver.instance()).unwrap_or_default()
    }

    /// See [`Driver::has_standbys`].
    pub fn has_standbys(&self, resource: &Resource) -> bool {
        self.lock().get(&resource.name).is_some_and(|ready| ready.driver.has_standbys())
    }

    /// Checks at a member that does not lead whether it could use a resource, and holds its lock in a database (P81).
    /// This attaches nothing.
    ///
    /// # Errors
    /// The reason why the member could not use the resource.
    pub async fn stand_by(
        &self,
        resource: &Resource,
        coordinator: CoordinatorId,
        incarnation: Incarnation,
    ) -> Result<(), String> {
        if resource.kind == ResourceKind::Service {
            let findings = self.test(Target::Registered(resource)).await;
            return findings.iter().find(|finding| !finding.ok).map_or(Ok(()), |finding| Err(finding.to_string()));
        }
        // The leader may have attached in an epoch that this member has not applied yet.
        let identity = Identity { coordinator, incarnation, epoch: u64::MAX };
        let called = catch_panic(async {
            let driver = self.ready(resource);
            let response = driver.stand_by(identity).await?;
            driver.check_engines().await?;
            driver.check_replication().await.map(|()| response)
        });
        match called.await.unwrap_or_else(|panic| Err(panic.at(resource))) {
            Ok(ResourceResponse::Ahead { .. }) => Err("another server with the same id uses the database".to_owned()),
            Ok(ResourceResponse::UnknownCoordinator) => Err("the database has no record of this cluster".to_owned()),
            Ok(_) => Ok(()),
            Err(
                CallFailed::Unreachable { cause, .. }
                | CallFailed::Refused { cause, .. }
                | CallFailed::NotWritable { cause, .. },
            ) => Err(cause),
            Err(failure) => Err(failure.to_string()),
        }
    }

    /// Drops the driver of a removed resource. Its connections close when its last call ends.
    pub fn forget(&self, name: &ResourceName) {
        self.lock().remove(name);
    }

    fn ready(&self, resource: &Resource) -> Arc<dyn Driver> {
        let mut all = self.lock();
        if let Some(ready) = all.get_mut(&resource.name).filter(|ready| ready.resource == *resource) {
            ready.called_at = Instant::now();
            return Arc::clone(&ready.driver);
        }
        if all.len() >= DRIVERS {
            let oldest = all.iter().min_by_key(|(_, ready)| ready.called_at).map(|(name, _)| name.clone());
            oldest.and_then(|name| all.remove(&name));
        }
        let moved = all.get(&resource.name).filter(|before| before.resource.id == resource.id);
        let votes = moved.map(|before| before.votes.clone()).unwrap_or_default();
        let driver = driver_of_member(resource, &self.secrets, self.member, votes.clone());
        let ready = Ready { resource: resource.clone(), driver: Arc::clone(&driver), votes, called_at: Instant::now() };
        all.insert(resource.name.clone(), ready);
        driver
    }

    fn lock(&self) -> std::sync::MutexGuard<'_, BTreeMap<ResourceName, Ready>> {
        self.ready.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl fmt::Debug for Drivers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.lock().keys()).finish()
    }
}

#[cfg(test)]
mod tests {
    use async_trait::async_trait;
    use uuid::Uuid;

    use super::*;

    struct Panics;

    #[async_trait]
    impl Driver for Panics {
        async fn call(&self, request: ResourceRequest) -> Result<ResourceResponse, CallFailed> {
            tokio::task::yield_now().await;
            assert!(matches!(request, ResourceRequest::Scan { .. }), "out of bounds");
            Ok(ResourceResponse::Scanned(Vec::new()))
        }
    }

    #[tokio::test]
    async fn a_panic_of_a_driver_fails_one_call() {
        let name = ResourceName::new("ledger").unwrap();
        let resource = Resource {
            name: name.clone(),
            kind: ResourceKind::Service,
            address: String::new(),
            id: Uuid::nil(),
            schema: String::new(),
            foreign_keys: false,
            passwords: PasswordPolicy::Verified,
        };
        let drivers = Drivers::new(Secrets::given([]));
        let ready = Ready {
            resource: resource.clone(),
            driver: Arc::new(Panics),
            votes: Votes::default(),
            called_at: Instant::now(),
        };
        drivers.lock().insert(name.clone(), ready);
        let (coordinator, incarnation) = (CoordinatorId(Uuid::nil()), Incarnation(1));
        let fence = ResourceRequest::Fence { id: GlobalId { coordinator, incarnation, epoch: 1, sequence: 1 } };
        let cause = "the driver panicked: out of bounds".to_owned();
        assert_eq!(drivers.call(&resource, fence).await, Err(CallFailed::Refused { resource: name, cause }));
        assert_eq!(
            drivers.call(&resource, ResourceRequest::Scan { coordinator }).await,
            Ok(ResourceResponse::Scanned(Vec::new()))
        );
    }
}
