//! The routes that manage OpenID Connect issuers, and the users and groups of their accounts.

use axum::Json;
use axum::response::{IntoResponse, Response};
use handfast_admin::IssuerSettings;
use handfast_admin::prelude::*;
use handfast_json::{IssuerChanged, IssuerRecord, UserChanged};
use serde::Deserialize;
use utoipa::ToSchema;

use super::Problem;
use super::body::RequestBody;
use super::caller::Caller;
use super::parameters::{GroupInPath, IssuerInPath, SubjectInPath, UserInPath, ValueInPath};
use super::users::changed;

/// The settings of an issuer.
#[derive(Debug, Default, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct IssuerToAdd {
    /// The URL of the provider, exactly as in the claim `iss`.
    url: String,
    /// What the claim `aud` of an access token must include.
    audience: String,
    /// The ID of the client with which the console logs people in.
    console_client: Option<String>,
    /// The claim with an account's groups. The default is `groups`.
    groups_claim: Option<String>,
    /// The certificates of a private CA, in PEM.
    ca: Option<String>,
    /// Whether a client whose ID is in `sub` has that subject, instead of `client_id:ID`. If absent, an issuer keeps
    /// its value, and a new one gets `false`.
    bare_client_ids: Option<bool>,
}

/// Lists the issuers with their accounts and mapped groups.
#[utoipa::path(
    get, path = "/issuers", tag = "users", operation_id = "listIssuers",
    responses((status = OK, description = "The issuers", body = Vec<IssuerRecord>)),
)]
pub async fn list(caller: Caller) -> Result<Json<Vec<IssuerRecord>>, Problem> {
    Ok(Json(caller.client().await?.issuers().await?.into_iter().map(IssuerRecord::from).collect()))
}

/// Adds an issuer, or replaces its settings. The server first fetches its signing keys.
#[utoipa::path(
    put, path = "/issuers/{issuer}", tag = "users", operation_id = "addIssuer",
    params(IssuerInPath),
    request_body = IssuerToAdd,
    responses((status = OK, description = "The issuer has these settings", body = IssuerChanged)),
)]
pub async fn add(caller: Caller, IssuerInPath(issuer): IssuerInPath, body: RequestBody) -> Result<Response, Problem> {
    const EXAMPLE: &str = r#"{"url": "https://id.example.org", "audience": "handfast"}"#;
    let IssuerToAdd { url, audience, console_client, groups_claim, ca, bare_client_ids } = body.json(EXAMPLE).await?;
    let mut settings = IssuerSettings::new(url, audience);
    (settings.console_client, settings.groups_claim, settings.ca) = (console_client, groups_claim, ca);
    settings.bare_client_ids = bare_client_ids;
    caller.client().await?.add_issuer(&issuer, settings).await?;
    Ok(Json(IssuerChanged { issuer: &issuer, action: "added" }).into_response())
}

/// Removes an issuer with its subjects and mappings, and closes their sessions.
#[utoipa::path(
    delete, path = "/issuers/{issuer}", tag = "users", operation_id = "removeIssuer",
    params(IssuerInPath),
    responses((status = OK, description = "The issuer was removed", body = IssuerChanged)),
)]
pub async fn remove(caller: Caller, IssuerInPath(issuer): IssuerInPath) -> Result<Response, Problem> {
    caller.client().await?.remove_issuer(&issuer).await?;
    Ok(Json(IssuerChanged { issuer: &issuer, action: "removed" }).into_response())
}

/// Lets an account authenticate as a user, who is created if necessary.
#[utoipa::path(
    put, path = "/users/{user}/oidc/{issuer}/{subject}", tag = "users", operation_id = "bindSubject",
    params(UserInPath, IssuerInPath, SubjectInPath),
    responses((status = OK, description = "The subject is bound", body = UserChanged)),
)]
pub async fn bind(
    caller: Caller,
    UserInPath(user): UserInPath,
    IssuerInPath(issuer): IssuerInPath,
    SubjectInPath(subject): SubjectInPath,
) -> Result<Response, Problem> {
    caller.client().await?.bind_subject(&user, &issuer, &subject).await?;
    Ok(changed(&user, "subject bound"))
}

/// Removes the binding of an account, and closes its sessions.
#[utoipa::path(
    delete, path = "/users/{user}/oidc/{issuer}/{subject}", tag = "users", operation_id = "unbindSubject",
    params(UserInPath, IssuerInPath, SubjectInPath),
    responses((status = OK, description = "The subject is unbound", body = UserChanged)),
)]
pub async fn unbind(
    caller: Caller,
    UserInPath(user): UserInPath,
    IssuerInPath(issuer): IssuerInPath,
    SubjectInPath(subject): SubjectInPath,
) -> Result<Response, Problem> {
    caller.client().await?.unbind_subject(&user, &issuer, &subject).await?;
    Ok(changed(&user, "subject unbound"))
}

/// Admits the accounts whose groups claim has a value, as members of a group.
#[utoipa::path(
    put, path = "/groups/{group}/oidc/{issuer}/{value}", tag = "users", operation_id = "mapGroup",
    params(GroupInPath, IssuerInPath, ValueInPath),
    responses((status = OK, description = "The value is mapped", body = UserChanged)),
)]
pub async fn map(
    caller: Caller,
    GroupInPath(group): GroupInPath,
    IssuerInPath(issuer): IssuerInPath,
    ValueInPath(value): ValueInPath,
) -> Result<Response, Problem> {
    caller.client().await?.map_group(&group, &issuer, &value).await?;
    Ok(changed(&group, "mapped"))
}

/// Removes a mapping, and the memberships that it has given.
#[utoipa::path(
    delete, path = "/groups/{group}/oidc/{issuer}/{value}", tag = "users", operation_id = "unmapGroup",
    params(GroupInPath, IssuerInPath, ValueInPath),
    responses((status = OK, description = "The value is unmapped", body = UserChanged)),
)]
pub async fn unmap(
    caller: Caller,
    GroupInPath(group): GroupInPath,
    IssuerInPath(issuer): IssuerInPath,
    ValueInPath(value): ValueInPath,
) -> Result<Response, Problem> {
    caller.client().await?.unmap_group(&group, &issuer, &value).await?;
    Ok(changed(&group, "unmapped"))
}
