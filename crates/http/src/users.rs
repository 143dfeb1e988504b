//! The routes that manage users, groups and keys.

use std::time::Duration;

use axum::Json;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use handfast_admin::prelude::*;
use handfast_admin::{MadeKey, NewKey};
use handfast_json::{KeyRecord, UserChanged, UserRecord};
use serde::Deserialize;
use utoipa::{IntoParams, ToSchema};

use super::Problem;
use super::body::RequestBody;
use super::caller::Caller;
use super::pages::{Pagination, page};
use super::parameters::{ApiKeyInPath, GroupInPath, Parameters, UserInPath, duration};

/// A new user and its first key.
#[derive(Debug, Default, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct UserToAdd {
    /// Existing groups. Members of `administrators` have all permissions.
    #[serde(default)]
    groups: Vec<String>,
    #[serde(default)]
    key: KeyToAdd,
}

/// A new key.
#[derive(Debug, Default, Deserialize, ToSchema)]
#[serde(deny_unknown_fields, default)]
pub struct KeyToAdd {
    /// A description, such as the application or host that uses the key.
    label: String,
    /// The duration after which the key expires, such as `90d`.
    expires: Option<String>,
}

impl KeyToAdd {
    fn parsed(self) -> Result<NewKey, Problem> {
        Ok(NewKey { lives: duration("expires", self.expires.as_deref(), Duration::MAX)?, label: self.label })
    }
}

/// What happens to the queues of a removed user or group.
#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct UserRemoval {
    /// The user or group that becomes the owner of its queues.
    heir: Option<String>,
}

pub fn changed(user: &str, action: &'static str) -> Response {
    Json(UserChanged { user, action }).into_response()
}

fn key_created(user: &str, made: &MadeKey) -> Response {
    (StatusCode::CREATED, [(header::CACHE_CONTROL, "no-store")], Json(KeyRecord::new(user, made))).into_response()
}

/// Lists the users and groups, sorted by name.
#[utoipa::path(
    get, path = "/users", tag = "users", operation_id = "listUsers",
    params(Pagination),
    responses((status = OK, description = "The users and groups", body = Vec<UserRecord>)),
)]
pub async fn list(caller: Caller, Parameters(pagination): Parameters<Pagination>) -> Result<Response, Problem> {
    let limit = pagination.limit()? as usize;
    let client = caller.client().await?;
    let (mut views, issuers) = (client.users().await?, client.issuers().await?);
    views.retain(|view| pagination.after.as_ref().is_none_or(|after| view.name > *after));
    views.sort_unstable_by(|one, other| one.name.cmp(&other.name));
    let next = (views.len() > limit).then(|| pagination.next(views[limit - 1].name.clone()));
    let records = UserRecord::list(views.into_iter().take(limit), &issuers);
    Ok(page(&records, next))
}

/// Creates a user and its first key. The first user turns on authentication.
#[utoipa::path(
    put, path = "/users/{user}", tag = "users", operation_id = "addUser",
    params(UserInPath),
    request_body = Option<UserToAdd>,
    responses((status = CREATED, description = "The key, which is never shown again", body = KeyRecord)),
)]
pub async fn add(caller: Caller, UserInPath(user): UserInPath, body: RequestBody) -> Result<Response, Problem> {
    const EXAMPLE: &str = r#"{"groups": ["tills"], "key": {"expires": "90d"}}"#;
    let UserToAdd { groups, key } = body.json(EXAMPLE).await?;
    let groups: Vec<&str> = groups.iter().map(String::as_str).collect();
    Ok(key_created(&user, &caller.client().await?.add_user(&user, &groups, key.parsed()?).await?))
}

/// Removes a user or a group, and closes its sessions.
#[utoipa::path(
    delete, path = "/users/{user}", tag = "users", operation_id = "removeUser",
    params(UserInPath, UserRemoval),
    responses((status = OK, description = "The user or group was removed", body = UserChanged)),
)]
pub async fn remove(
    caller: Caller,
    UserInPath(user): UserInPath,
    Parameters(removal): Parameters<UserRemoval>,
) -> Result<Response, Problem> {
    caller.client().await?.remove_user(&user, removal.heir.as_deref()).await?;
    Ok(changed(&user, "removed"))
}

/// Creates a group.
#[utoipa::path(
    put, path = "/groups/{group}", tag = "users", operation_id = "addGroup",
    params(GroupInPath),
    responses((status = CREATED, description = "The group was created", body = UserChanged)),
)]
pub async fn add_group(caller: Caller, GroupInPath(group): GroupInPath) -> Result<Response, Problem> {
    caller.client().await?.add_group(&group).await?;
    Ok((StatusCode::CREATED, changed(&group, "added")).into_response())
}

/// Adds a user to a group.
#[utoipa::path(
    put, path = "/users/{user}/groups/{group}", tag = "users", operation_id = "joinGroup",
    params(UserInPath, GroupInPath),
    responses((status = OK, description = "The user is a member", body = UserChanged)),
)]
pub async fn join(
    caller: Caller,
    UserInPath(user): UserInPath,
    GroupInPath(group): GroupInPath,
) -> Result<Response, Problem> {
    caller.client().await?.join_group(&user, &group).await?;
    Ok(changed(&user, "joined"))
}

/// Removes a user from a group.
#[utoipa::path(
    delete, path = "/users/{user}/groups/{group}", tag = "users", operation_id = "leaveGroup",
    params(UserInPath, GroupInPath),
    responses((status = OK, description = "The user is not a member", body = UserChanged)),
)]
pub async fn leave(
    caller: Caller,
    UserInPath(user): UserInPath,
    GroupInPath(group): GroupInPath,
) -> Result<Response, Problem> {
    caller.client().await?.leave_group(&user, &group).await?;
    Ok(changed(&user, "left"))
}

/// Creates an additional key for a user.
#[utoipa::path(
    post, path = "/users/{user}/keys", tag = "users", operation_id = "addKey",
    params(UserInPath),
    request_body = Option<KeyToAdd>,
    responses((status = CREATED, description = "The key, which is never shown again", body = KeyRecord)),
)]
pub async fn add_key(caller: Caller, UserInPath(user): UserInPath, body: RequestBody) -> Result<Response, Problem> {
    const EXAMPLE: &str = r#"{"label": "till 7", "expires": "90d"}"#;
    let key: KeyToAdd = body.json(EXAMPLE).await?;
    Ok(key_created(&user, &caller.client().await?.add_key(&user, key.parsed()?).await?))
}

/// Revokes one of a user's keys.
#[utoipa::path(
    delete, path = "/users/{user}/keys/{key}", tag = "users", operation_id = "dropKey",
    params(UserInPath, ApiKeyInPath),
    responses((status = OK, description = "The key was revoked", body = UserChanged)),
)]
pub async fn drop_key(
    caller: Caller,
    UserInPath(user): UserInPath,
    ApiKeyInPath(key): ApiKeyInPath,
) -> Result<Response, Problem> {
    caller.client().await?.remove_key(&user, &key).await?;
    Ok(changed(&user, "key dropped"))
}
