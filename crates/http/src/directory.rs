//! The routes that create, join and leave a directory, and that find its public queues.

use axum::Json;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use handfast_admin::prelude::*;
use handfast_client::QueueName;
use handfast_client::directory::{
    Admission, DirectoryChange, DirectoryInvalid, JoinToken, MachineName, QueueQuery, machine_name,
};
use handfast_json::{DirectoryChanged, DirectoryRecord, InvitationRecord, PublicQueueRecord};
use handfast_server::wall_clock;
use serde::Deserialize;
use utoipa::{IntoParams, ToSchema};

use super::Problem;
use super::body::RequestBody;
use super::caller::Caller;
use super::pages::{Pagination, page};
use super::parameters::{Parameters, parsed};

/// A new directory, or a new machine, and its site.
#[derive(Debug, Default, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct NameAndSite {
    name: String,
    site: String,
}

/// Where and how to join. It has either a token or a site.
#[derive(Default, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct DirectoryToJoin {
    /// The URL of the founder, or of any other machine.
    url: String,
    /// The token of an invitation.
    token: Option<String>,
    /// The site to join without a token, if the founder has no users and both servers listen on loopback.
    site: Option<String>,
}

/// The conditions of a search for public queues. All of them must hold.
#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct PublicQueueSearch {
    /// A part of the name or the label, in any case.
    text: Option<String>,
    /// The whole type.
    r#type: Option<String>,
    /// The site in which the queue's machine is now.
    site: Option<String>,
    /// The name of the queue's machine.
    machine: Option<String>,
}

pub async fn change(caller: &Caller, change: DirectoryChange) -> Result<Json<DirectoryChanged>, Problem> {
    let notes = caller.client().await?.change_directory(change.clone()).await?;
    Ok(Json(DirectoryChanged::new(&change, notes)))
}

/// Returns the directory's name and founder, and the age of its documents.
#[utoipa::path(
    get, path = "/directory", tag = "directory", operation_id = "showDirectory",
    responses((status = OK, description = "The directory as this server knows it", body = DirectoryRecord)),
)]
pub async fn show(caller: Caller) -> Result<Json<DirectoryRecord>, Problem> {
    let client = caller.client().await?;
    let (status, machines) = (client.directory().await?, client.machines().await?);
    Ok(Json(DirectoryRecord::new(status, &machines, wall_clock())))
}

/// Creates a directory with one site, and makes this server its founder.
#[utoipa::path(
    put, path = "/directory", tag = "directory", operation_id = "createDirectory",
    request_body = NameAndSite,
    responses((status = OK, description = "The directory was created", body = DirectoryChanged)),
)]
pub async fn create(caller: Caller, body: RequestBody) -> Result<Json<DirectoryChanged>, Problem> {
    const EXAMPLE: &str = r#"{"name": "acme", "site": "plant"}"#;
    let NameAndSite { name, site } = body.json(EXAMPLE).await?;
    change(&caller, DirectoryChange::Create { name: name.parse()?, site: site.parse()? }).await
}

/// At the founder: creates a token with which a server of this name can join, once and within 24 hours.
#[utoipa::path(
    post, path = "/directory/invitations", tag = "directory", operation_id = "inviteMachine",
    request_body = NameAndSite,
    responses((status = CREATED, description = "The token, which is never shown again", body = InvitationRecord)),
)]
pub async fn invite(caller: Caller, body: RequestBody) -> Result<Response, Problem> {
    const EXAMPLE: &str = r#"{"name": "shop-b", "site": "berlin"}"#;
    let NameAndSite { name, site } = body.json(EXAMPLE).await?;
    let invitation = caller.client().await?.invite_machine(&name, &site).await?;
    let record = Json(InvitationRecord::new(&name, &invitation));
    Ok((StatusCode::CREATED, [(header::CACHE_CONTROL, "no-store")], record).into_response())
}

/// Makes this server a machine of a directory.
#[utoipa::path(
    post, path = "/directory/join", tag = "directory", operation_id = "joinDirectory",
    request_body = DirectoryToJoin,
    responses((status = OK, description = "The server has joined", body = DirectoryChanged)),
)]
pub async fn join(caller: Caller, body: RequestBody) -> Result<Json<DirectoryChanged>, Problem> {
    const EXAMPLE: &str = r#"{"url": "https://hub:1801", "token": "hfd_..."}"#;
    let DirectoryToJoin { url, token, site } = body.json(EXAMPLE).await?;
    let admission = match (token, site) {
        (Some(token), None) => Admission::Token(JoinToken::new(&token)?),
        (None, Some(site)) => Admission::Site(site.parse()?),
        _ => return Err(Problem::malformed(format!("give either a token or a site, as in {EXAMPLE}"))),
    };
    let client = caller.client().await?;
    let notes = client.join_directory(&url, admission).await?;
    Ok(Json(DirectoryChanged::joined(&client.directory().await?, notes)))
}

/// Takes this server out of its directory. It fails while messages wait for other machines.
#[utoipa::path(
    post, path = "/directory/leave", tag = "directory", operation_id = "leaveDirectory",
    responses((status = OK, description = "The server has left", body = DirectoryChanged)),
)]
pub async fn leave(caller: Caller) -> Result<Json<DirectoryChanged>, Problem> {
    change(&caller, DirectoryChange::Leave).await
}

/// Lets a server that was restored from a backup publish and deliver again.
#[utoipa::path(
    post, path = "/directory/adopt", tag = "directory", operation_id = "adoptDirectory",
    responses((status = OK, description = "The server publishes again", body = DirectoryChanged)),
)]
pub async fn adopt(caller: Caller) -> Result<Json<DirectoryChanged>, Problem> {
    change(&caller, DirectoryChange::Adopt).await
}

/// Lists the public queues of all machines, ordered by machine and then by name.
#[utoipa::path(
    get, path = "/public-queues", tag = "directory", operation_id = "findQueues",
    params(PublicQueueSearch, Pagination),
    responses(
        (status = OK, description = "The queues; a page can be short although more follow",
            body = Vec<PublicQueueRecord>),
    ),
)]
pub async fn find_queues(
    caller: Caller,
    Parameters(search): Parameters<PublicQueueSearch>,
    Parameters(pagination): Parameters<Pagination>,
) -> Result<Response, Problem> {
    let PublicQueueSearch { text, r#type, site, machine } = search;
    let query = QueueQuery {
        text: text.clone().unwrap_or_default(),
        r#type: r#type.clone(),
        site: parsed("site", site.as_deref())?,
        machine: machine.as_deref().map(machine_name).transpose()?,
        after: pagination.after.as_deref().map(position).transpose()?,
        limit: pagination.limit()? as usize,
    };
    let found = caller.client().await?.find_queues_page(query).await?;
    let filters = [("text", text), ("type", r#type), ("site", site), ("machine", machine)];
    let next = found.next.map(|(machine, queue)| pagination.next_with(format!("{queue}@{machine}"), filters));
    Ok(page(&Vec::from_iter(found.queues.into_iter().map(PublicQueueRecord::from)), next))
}

/// Parses `QUEUE@MACHINE`.
fn position(text: &str) -> Result<(MachineName, QueueName), DirectoryInvalid> {
    let (queue, machine) = text.rsplit_once('@').unwrap_or_default();
    machine_name(machine)
        .ok()
        .zip(QueueName::new(queue).ok())
        .ok_or_else(|| DirectoryInvalid::Position(text.to_owned()))
}
