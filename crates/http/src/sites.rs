//! The routes that list and change the sites of the directory. Only the founder makes changes.

use axum::Json;
use handfast_admin::prelude::*;
use handfast_client::directory::{DirectoryChange, Site, SiteLink};
use handfast_json::{DirectoryChanged, SiteRecord};
use serde::Deserialize;
use utoipa::ToSchema;

use super::Problem;
use super::body::RequestBody;
use super::caller::Caller;
use super::directory::change;
use super::machines::machine_names;
use super::parameters::{OtherSiteInPath, SiteInPath};

/// A link between two sites.
#[derive(Debug, Default, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct LinkToSet {
    /// The default is 1. A cost of 0 removes the link.
    #[schema(maximum = 999_999)]
    cost: Option<u32>,
}

/// The gates of a site.
#[derive(Debug, Default, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct GatesToSet {
    /// Routers of the site. Without any, the site has no gates.
    gates: Vec<String>,
}

/// Lists the sites with their gates and links.
#[utoipa::path(
    get, path = "/sites", tag = "directory", operation_id = "listSites",
    responses((status = OK, description = "The sites, sorted by name", body = Vec<SiteRecord>)),
)]
pub async fn list(caller: Caller) -> Result<Json<Vec<SiteRecord>>, Problem> {
    Ok(Json(SiteRecord::all(&caller.client().await?.directory().await?)))
}

/// Creates a site.
#[utoipa::path(
    put, path = "/sites/{site}", tag = "directory", operation_id = "createSite",
    params(SiteInPath),
    responses((status = OK, description = "The site was created", body = DirectoryChanged)),
)]
pub async fn create(caller: Caller, SiteInPath(site): SiteInPath) -> Result<Json<DirectoryChanged>, Problem> {
    change(&caller, DirectoryChange::CreateSite(site.parse()?)).await
}

/// Removes a site that has no machines.
#[utoipa::path(
    delete, path = "/sites/{site}", tag = "directory", operation_id = "removeSite",
    params(SiteInPath),
    responses((status = OK, description = "The site was removed", body = DirectoryChanged)),
)]
pub async fn remove(caller: Caller, SiteInPath(site): SiteInPath) -> Result<Json<DirectoryChanged>, Problem> {
    change(&caller, DirectoryChange::RemoveSite(site.parse()?)).await
}

/// Links two sites in both directions, changes the cost of their link, or removes it.
#[utoipa::path(
    put, path = "/sites/{site}/links/{other}", tag = "directory", operation_id = "linkSites",
    params(SiteInPath, OtherSiteInPath),
    request_body = Option<LinkToSet>,
    responses((status = OK, description = "The link has this cost", body = DirectoryChanged)),
)]
pub async fn link(
    caller: Caller,
    SiteInPath(from): SiteInPath,
    OtherSiteInPath(to): OtherSiteInPath,
    body: RequestBody,
) -> Result<Json<DirectoryChanged>, Problem> {
    let LinkToSet { cost } = body.json(r#"{"cost": 3}"#).await?;
    let link = SiteLink { from: from.parse()?, to: to.parse()?, cost: cost.unwrap_or(1) };
    change(&caller, DirectoryChange::LinkSites(link)).await
}

/// Sets the routers that all messages into or out of a site have to pass.
#[utoipa::path(
    put, path = "/sites/{site}/gates", tag = "directory", operation_id = "setGates",
    params(SiteInPath),
    request_body = GatesToSet,
    responses((status = OK, description = "The site has these gates", body = DirectoryChanged)),
)]
pub async fn set_gates(
    caller: Caller,
    SiteInPath(site): SiteInPath,
    body: RequestBody,
) -> Result<Json<DirectoryChanged>, Problem> {
    let GatesToSet { gates } = body.json(r#"{"gates": ["hub-b"]}"#).await?;
    change(&caller, DirectoryChange::SetGates(Site { name: site.parse()?, gates: machine_names(gates)? })).await
}
