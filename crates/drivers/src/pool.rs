//! The drivers of all resources, by name.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Arc, Mutex, PoisonError};

use handfast_db::{
    Driver, Finding, InstallError, Installed, Registration, Secrets, Sighting, Target, Unanswered, catch_panic,
};
use handfast_protocol::{Ask, CallFailed, GlobalId, Identity, Resource, ResourceKind, ResourceName, Told};
use tokio::time::Instant;

use super::driver;
use super::limits::DRIVERS;
use super::registration::{examine, install};

/// The shell calls resources through this. It opens a driver when a resource is first called, and keeps it. A panic of a driver
/// fails the call that met it, and no other.
pub struct Drivers {
    secrets: Secrets,
    /// Locked to look a driver up, never over an await.
    ready: Mutex<BTreeMap<ResourceName, Ready>>,
}

struct Ready {
    /// As it was registered when the driver was opened; another registration of the name gets another driver.
    resource: Resource,
    driver: Arc<dyn Driver>,
    called_at: Instant,
}

impl Drivers {
    pub fn new(secrets: Secrets) -> Drivers {
        Drivers { secrets, ready: Mutex::new(BTreeMap::new()) }
    }

    /// Puts one question to one resource. It ends within [`handfast_db::limits::CALL_TIMEOUT`].
    pub async fn call(&self, resource: &Resource, ask: Ask) -> Result<Told, CallFailed> {
        // The driver stays after a panic: it may hold the lock that keeps copies of this server away (P3).
        let called = catch_panic(async { self.ready(resource).call(ask).await }).await;
        called.unwrap_or_else(|panic| Err(panic.at(resource)))
    }

    /// Makes an address fit to be registered.
    pub async fn install(
        &self,
        kind: ResourceKind,
        name: ResourceName,
        address: &str,
        identity: Identity,
    ) -> Result<Installed, InstallError> {
        install(Registration { kind, name, address, passwords_bound: true, identity }, &self.secrets).await
    }

    /// The same for an address that is registered by this name already: its passwords are sent as before (S13).
    pub async fn install_again(
        &self,
        kind: ResourceKind,
        registered: &Resource,
        identity: Identity,
    ) -> Result<Installed, InstallError> {
        let Resource { name, address, passwords_bound, .. } = registered;
        let (name, passwords_bound) = (name.clone(), *passwords_bound);
        install(Registration { kind, name, address, passwords_bound, identity }, &self.secrets).await
    }

    /// The traces of a transaction at a database now. `None` for a service, which has a list of its own.
    pub async fn sight(&self, resource: &Resource, id: GlobalId) -> Option<Result<Sighting, CallFailed>> {
        let sighted = catch_panic(crate::databases::of(resource.kind)?.sight(resource, id, &self.secrets)).await;
        Some(sighted.unwrap_or_else(|panic| Err(panic.at(resource))))
    }

    /// The findings of `resource test`.
    pub async fn test(&self, target: Target<'_>) -> Vec<Finding> {
        examine(target, &self.secrets).await
    }

    /// A health check: a scan, which changes nothing. `None` if this registration has no driver. This opens no driver, because
    /// that could replace the one of a newer registration.
    pub async fn probe(&self, resource: &Resource, identity: Identity) -> Option<Result<(), CallFailed>> {
        let driver = Arc::clone(&self.lock().get(&resource.name).filter(|ready| ready.resource == *resource)?.driver);
        let called = catch_panic(driver.call(Ask::Scan { coordinator: identity.coordinator })).await;
        Some(called.unwrap_or_else(|panic| Err(panic.at(resource))).map(drop))
    }

    /// The resource was removed: its connections are closed when its last call ends.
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
        let driver = driver(resource, &self.secrets);
        let ready = Ready { resource: resource.clone(), driver: Arc::clone(&driver), called_at: Instant::now() };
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
    use handfast_protocol::{CoordinatorId, Incarnation};
    use uuid::Uuid;

    use super::*;

    struct Panics;

    #[async_trait]
    impl Driver for Panics {
        async fn call(&self, ask: Ask) -> Result<Told, CallFailed> {
            tokio::task::yield_now().await;
            assert!(matches!(ask, Ask::Scan { .. }), "out of bounds");
            Ok(Told::Scanned(Vec::new()))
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
            passwords_bound: true,
        };
        let drivers = Drivers::new(Secrets::given([]));
        let ready = Ready { resource: resource.clone(), driver: Arc::new(Panics), called_at: Instant::now() };
        drivers.lock().insert(name.clone(), ready);
        let (coordinator, incarnation) = (CoordinatorId(Uuid::nil()), Incarnation(1));
        let fence = Ask::Fence { id: GlobalId { coordinator, incarnation, epoch: 1, sequence: 1 } };
        let cause = "the driver panicked: out of bounds".to_owned();
        assert_eq!(drivers.call(&resource, fence).await, Err(CallFailed::Refused { resource: name, cause }));
        assert_eq!(drivers.call(&resource, Ask::Scan { coordinator }).await, Ok(Told::Scanned(Vec::new())));
    }
}
