//! A data source that is registered as `ledger`.

use std::sync::Arc;

use handfast_db::script::Instance;
use handfast_db::{Database, Driver, InstallError, Installed, Registration, Secrets, WithinCaller};
use handfast_db_odbc::{Connection, Odbc, Source};
use handfast_protocol::{
    CallFailed, CoordinatorId, GlobalId, Identity, Incarnation, MarkerState, PasswordPolicy, Resource, ResourceKind,
    ResourceName, ResourceRequest, ResourceResponse,
};
use handfast_test_odbc::DataSource;
use uuid::Uuid;

pub const IDENTITY: Identity =
    Identity { coordinator: CoordinatorId(Uuid::from_u128(0xc0)), incarnation: Incarnation(0xabc), epoch: 5 };

pub const ATTACH: ResourceRequest = ResourceRequest::Attach { identity: IDENTITY, adopt: false };

pub fn id(sequence: u64) -> GlobalId {
    GlobalId { coordinator: IDENTITY.coordinator, incarnation: IDENTITY.incarnation, epoch: IDENTITY.epoch, sequence }
}

pub fn ledger() -> ResourceName {
    ResourceName::new("ledger").unwrap()
}

pub fn secrets(source: &DataSource) -> Secrets {
    secrets_with(source, &[("HANDFAST_ODBC", env!("CARGO_BIN_EXE_handfast-odbc"))])
}

pub fn secrets_with(source: &DataSource, more: &[(&str, &str)]) -> Secrets {
    Secrets::given(
        source.variables().into_iter().chain(more.iter().map(|(name, value)| (name.to_string(), value.into()))),
    )
}

pub async fn install_at(address: &str, dialect: Option<&str>, secrets: &Secrets) -> Result<Installed, InstallError> {
    let (kind, name) = (ResourceKind::OdbcMarker, ledger());
    Odbc.install(
        Registration {
            kind,
            name,
            address,
            passwords: PasswordPolicy::Verified,
            identity: IDENTITY,
            dialect,
            schema: None,
        },
        secrets,
    )
    .await
}

pub async fn install(source: &DataSource, dialect: Option<&str>) -> Result<Installed, InstallError> {
    install_at(if dialect.is_some() { "odbc://shop?dialect=file" } else { source.address() }, dialect, &secrets(source))
        .await
}

/// A connection in a process of its own.
pub async fn connect(source: &DataSource) -> Connection {
    Source::new(&ledger(), source.address(), &secrets(source)).connect().await.unwrap()
}

/// A connection whose open transaction has run the opening SQL.
pub async fn open(source: &DataSource, resource: &Resource, id: GlobalId) -> Connection {
    let mut connection = connect(source).await;
    connection.set_autocommit(false).await.unwrap();
    connection
        .run_all(&Odbc.within_sql(resource, id, 1, WithinCaller::Program(Instance::default())).opening)
        .await
        .unwrap();
    connection
}

/// Repeats a request after a lost connection, as the coordinator does. Virtuoso's driver sometimes loses one while
/// probes time out.
pub async fn call(driver: &Arc<dyn Driver>, request: ResourceRequest) -> Result<ResourceResponse, CallFailed> {
    for _ in 0..5 {
        match driver.call(request.clone()).await {
            Err(CallFailed::Unreachable { .. }) => {}
            response => return response,
        }
    }
    driver.call(request).await
}

pub async fn inspect(driver: &Arc<dyn Driver>, ids: &[GlobalId]) -> Vec<MarkerState> {
    match call(driver, ResourceRequest::Inspect { ids: ids.to_vec(), is_prompt: false }).await {
        Ok(ResourceResponse::Inspected(states)) => states,
        other => panic!("{other:?}"),
    }
}
