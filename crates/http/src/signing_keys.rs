//! The routes for users' signing keys and queues' recipients. The server itself never signs, encrypts or decrypts.

use axum::Json;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use handfast_admin::prelude::*;
use handfast_client::{PublicKey, RefusalCode};
use handfast_json::{RecipientRecord, SigningKeyChanged, SigningKeyRecord};

use super::Problem;
use super::body::{Content, RequestBody};
use super::caller::Caller;
use super::parameters::{KeyInPath, QueueInPath, UserInPath};

/// Lists the signing keys of all users, including dropped ones.
#[utoipa::path(
    get, path = "/signing-keys", tag = "operation", operation_id = "listSigningKeys",
    responses((status = OK, description = "The keys, ordered by user", body = Vec<SigningKeyRecord>)),
)]
pub async fn list(caller: Caller) -> Result<Json<Vec<SigningKeyRecord>>, Problem> {
    Ok(Json(caller.client().await?.signing_keys().await?.into_iter().map(SigningKeyRecord::from).collect()))
}

/// Returns the signing key that a signature names. It needs no permission.
#[utoipa::path(
    get, path = "/signing-keys/{id}", tag = "operation", operation_id = "showSigningKey",
    params(KeyInPath),
    responses((status = OK, description = "The key", body = SigningKeyRecord)),
)]
pub async fn show(caller: Caller, KeyInPath(id): KeyInPath) -> Result<Json<SigningKeyRecord>, Problem> {
    let missing = || Problem::new(StatusCode::NOT_FOUND, RefusalCode::NotFound, format!("key {id} is not registered"));
    Ok(Json(caller.client().await?.signing_key(id).await?.ok_or_else(missing)?.into()))
}

/// Registers a public key with which the user signs messages.
#[utoipa::path(
    post, path = "/users/{user}/signing-keys", tag = "operation", operation_id = "addSigningKey",
    params(UserInPath),
    request_body(content = String, content_type = "text/plain", description = "A P-256 public key in PEM format"),
    responses((status = OK, description = "The key is registered", body = SigningKeyChanged)),
)]
pub async fn add(caller: Caller, UserInPath(user): UserInPath, body: RequestBody) -> Result<Response, Problem> {
    let text = body.take(Content::Json).await?;
    let key = PublicKey::from_pem(&String::from_utf8_lossy(&text.bytes));
    let key = key.map_err(|error| Problem::malformed(format!("invalid body: {error}")))?;
    caller.client().await?.add_signing_key(&user, &key).await?;
    Ok(Json(SigningKeyChanged { user: &user, id: key.id().to_string(), action: "added" }).into_response())
}

/// Drops a signing key. It stays listed, and verifies the messages that arrived before.
#[utoipa::path(
    delete, path = "/users/{user}/signing-keys/{id}", tag = "operation", operation_id = "dropSigningKey",
    params(UserInPath, KeyInPath),
    responses((status = OK, description = "The key has ended", body = SigningKeyChanged)),
)]
pub async fn end(caller: Caller, UserInPath(user): UserInPath, KeyInPath(id): KeyInPath) -> Result<Response, Problem> {
    caller.client().await?.drop_signing_key(&user, id).await?;
    Ok(Json(SigningKeyChanged { user: &user, id: id.to_string(), action: "dropped" }).into_response())
}

/// Returns the public key for which the queue's messages are encrypted. Any user who may send to the queue may ask.
#[utoipa::path(
    get, path = "/queues/{queue}/recipient", tag = "queues", operation_id = "showRecipient",
    params(QueueInPath),
    responses((status = OK, description = "The recipient", body = RecipientRecord)),
)]
pub async fn recipient(caller: Caller, QueueInPath(queue): QueueInPath) -> Result<Json<RecipientRecord>, Problem> {
    let key = caller.client().await?.recipient(queue.as_str()).await.map_err(|error| match error.code() {
        Some(RefusalCode::BadEncryption) => {
            Problem::new(StatusCode::NOT_FOUND, RefusalCode::NotFound, error.to_string())
        }
        _ => error.into(),
    })?;
    Ok(Json(key.into()))
}
