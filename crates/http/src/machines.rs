//! The routes that list and change the machines of the directory, and that find the way to one.

use axum::Json;
use axum::response::Response;
use handfast_admin::prelude::*;
use handfast_client::directory::{
    DirectoryChange, DirectoryInvalid, MachineAddress, MachineChange, MachineName, machine_name,
};
use handfast_json::{DirectoryChanged, MachineRecord, RouteRecord};
use serde::Deserialize;
use utoipa::{IntoParams, ToSchema};

use super::Problem;
use super::body::RequestBody;
use super::caller::Caller;
use super::directory::change;
use super::pages::{Pagination, page};
use super::parameters::{MachineInPath, NetworkInPath, Parameters, SiteInPath, parsed};

/// New properties of a machine. Those that are absent keep their values.
#[derive(Debug, Default, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct MachineToSet {
    /// The home site.
    site: Option<String>,
    /// Whether the machine stores and forwards the messages of others.
    router: Option<bool>,
    /// The routers through which all messages reach the machine.
    in_routers: Option<Vec<String>>,
    /// The routers through which all messages leave the machine.
    out_routers: Option<Vec<String>>,
}

/// This machine's address in a network.
#[derive(Debug, Default, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct AddressToSet {
    /// The URL, or a list for a cluster. Without one, the machine only opens connections in this network.
    url: Option<String>,
}

/// The source of a route.
#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct RouteSource {
    /// The machine at which the way begins. The default is this server.
    from: Option<String>,
}

pub fn machine_names(names: Vec<String>) -> Result<Vec<MachineName>, DirectoryInvalid> {
    names.into_iter().map(machine_name).collect()
}

/// Lists the machines, sorted by name, with this server's connections to them.
#[utoipa::path(
    get, path = "/machines", tag = "directory", operation_id = "listMachines",
    params(Pagination),
    responses((status = OK, description = "The machines", body = Vec<MachineRecord>)),
)]
pub async fn list(caller: Caller, Parameters(pagination): Parameters<Pagination>) -> Result<Response, Problem> {
    let found = caller.client().await?.machines_page(pagination.after.as_deref(), pagination.limit()?).await?;
    let next = found.next.map(|name| pagination.next(name.to_string()));
    Ok(page(&Vec::from_iter(found.machines.into_iter().map(MachineRecord::from)), next))
}

/// At the founder: changes a machine's home site or its part in routing.
#[utoipa::path(
    patch, path = "/machines/{machine}", tag = "directory", operation_id = "setMachine",
    params(MachineInPath),
    request_body = MachineToSet,
    responses((status = OK, description = "The machine was changed", body = DirectoryChanged)),
)]
pub async fn set(
    caller: Caller,
    MachineInPath(name): MachineInPath,
    body: RequestBody,
) -> Result<Json<DirectoryChanged>, Problem> {
    const EXAMPLE: &str = r#"{"router": true}"#;
    let given: MachineToSet = body.json(EXAMPLE).await?;
    let changes = MachineChange {
        site: parsed("site", given.site.as_deref())?,
        router: given.router,
        in_routers: given.in_routers.map(machine_names).transpose()?,
        out_routers: given.out_routers.map(machine_names).transpose()?,
    };
    change(&caller, DirectoryChange::SetMachine(machine_name(name)?, changes)).await
}

/// At the founder: removes a machine and revokes its key.
#[utoipa::path(
    delete, path = "/machines/{machine}", tag = "directory", operation_id = "removeMachine",
    params(MachineInPath),
    responses((status = OK, description = "The machine was removed", body = DirectoryChanged)),
)]
pub async fn remove(caller: Caller, MachineInPath(name): MachineInPath) -> Result<Json<DirectoryChanged>, Problem> {
    change(&caller, DirectoryChange::RemoveMachine(machine_name(name)?)).await
}

/// Returns the way that messages take to a machine, without the hops that this server knows to be down.
#[utoipa::path(
    get, path = "/machines/{machine}/route", tag = "directory", operation_id = "findRoute",
    params(MachineInPath, RouteSource),
    responses((status = OK, description = "The way, also if it is not complete", body = RouteRecord)),
)]
pub async fn route(
    caller: Caller,
    MachineInPath(name): MachineInPath,
    Parameters(source): Parameters<RouteSource>,
) -> Result<Json<RouteRecord>, Problem> {
    Ok(Json(RouteRecord::from(&caller.client().await?.route(source.from.as_deref(), &name).await?)))
}

/// Puts this machine into a network, or changes its address there.
#[utoipa::path(
    put, path = "/directory/addresses/{network}", tag = "directory", operation_id = "setAddress",
    params(NetworkInPath),
    request_body = AddressToSet,
    responses((status = OK, description = "The address was set", body = DirectoryChanged)),
)]
pub async fn set_address(
    caller: Caller,
    NetworkInPath(network): NetworkInPath,
    body: RequestBody,
) -> Result<Json<DirectoryChanged>, Problem> {
    const EXAMPLE: &str = r#"{"url": "https://shop-b:1801"}"#;
    let AddressToSet { url } = body.json(EXAMPLE).await?;
    change(&caller, DirectoryChange::SetAddress(MachineAddress { network: network.parse()?, url })).await
}

/// Takes this machine out of a network.
#[utoipa::path(
    delete, path = "/directory/addresses/{network}", tag = "directory", operation_id = "removeAddress",
    params(NetworkInPath),
    responses((status = OK, description = "The machine is not in the network", body = DirectoryChanged)),
)]
pub async fn remove_address(
    caller: Caller,
    NetworkInPath(network): NetworkInPath,
) -> Result<Json<DirectoryChanged>, Problem> {
    change(&caller, DirectoryChange::RemoveAddress(network.parse()?)).await
}

/// Publishes that this machine is in a site for now. Its home site stays the same.
#[utoipa::path(
    post, path = "/directory/move/{site}", tag = "directory", operation_id = "moveMachine",
    params(SiteInPath),
    responses((status = OK, description = "The machine is in the site", body = DirectoryChanged)),
)]
pub async fn move_to_site(caller: Caller, SiteInPath(site): SiteInPath) -> Result<Json<DirectoryChanged>, Problem> {
    change(&caller, DirectoryChange::MoveToSite(site.parse()?)).await
}
