//! The action `[webhook]`, which posts each message to a URL over HTTP/1.1.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant, SystemTime};

use bytes::Bytes;
use handfast_connector::limits::EXCERPT_BYTES_MAX;
use handfast_connector::{
    Action, Delivery, Endpoint, EndpointKeys, Outcome, Schemes, Secret, SettingError, async_trait, excerpt,
};
use handfast_outbound::{Connection, read_body};
use handfast_protocol::TRACE_HEADERS;
use hyper::header::{ACCEPT, AUTHORIZATION, CONTENT_TYPE, HeaderMap, HeaderValue, USER_AGENT};
use hyper::{Method, Request, StatusCode, Uri};
use serde::Deserialize;
use tokio::time::timeout;
use toml::Spanned;

use super::headers::message_headers;
use super::own_headers::{OwnHeaders, Table};
use super::retry_after::retry_after;
use super::statuses::{self, Meaning};
use crate::limits::{CONNECTION_IDLE_MAX, EXPLANATION_WITHIN, URL_SECRET_BYTES_MIN};

#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Section {
    url: Spanned<String>,
    token_env: Option<Spanned<String>>,
    token_file: Option<Spanned<String>>,
    ca_file: Option<Spanned<String>>,
    content_type: Option<Spanned<String>>,
    #[serde(default)]
    headers: Table,
    #[serde(default)]
    headers_env: Table,
    #[serde(default)]
    statuses: Table,
}

pub struct Webhook {
    endpoint: Endpoint,
    /// The path and the query, which may be secrets.
    target: Uri,
    /// The headers that every request has.
    headers: HeaderMap,
    own: OwnHeaders,
    statuses: BTreeMap<u16, Meaning>,
    /// Each with the time of its last use. A worker takes one out while it uses it.
    idle: Mutex<Vec<(Connection, Instant)>>,
}

impl std::fmt::Debug for Webhook {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Webhook({})", self.endpoint)
    }
}

impl Section {
    pub fn open(&self, directory: &Path) -> Result<Webhook, SettingError> {
        let (token_env, token_file) = (self.token_env.as_ref(), self.token_file.as_ref());
        let ca_file = self.ca_file.as_ref();
        let keys = EndpointKeys { url: &self.url, password_env: None, token_env, token_file, ca_file };
        let endpoint = Endpoint::new(keys, Schemes::HTTP, directory)?;
        if endpoint.user().is_some() {
            return Err(SettingError::at(&self.url, "a webhook does not log in as a user; use token_env"));
        }
        let (url, invalid) = (endpoint.url(), || SettingError::at(&self.url, "HTTP does not allow this URL"));
        let target = url.query().map_or_else(|| url.path().to_owned(), |query| format!("{}?{query}", url.path()));
        let content_type = self.content_type.as_ref().map(|text| {
            let value = HeaderValue::from_str(text.get_ref()).ok().filter(|_| text.get_ref().contains('/'));
            value.ok_or_else(|| SettingError::at(text, "this is not a content type such as text/plain"))
        });
        let mut headers = HeaderMap::from_iter([
            (USER_AGENT, HeaderValue::from_static(concat!("handfast/", env!("CARGO_PKG_VERSION")))),
            // Frameworks such as Laravel otherwise answer an invalid body with a redirect, as they do to a browser.
            (ACCEPT, HeaderValue::from_static("application/json, */*;q=0.1")),
            (CONTENT_TYPE, content_type.transpose()?.unwrap_or(HeaderValue::from_static("application/json"))),
        ]);
        let own = OwnHeaders::new(&self.headers, &self.headers_env, &endpoint, token_env.or(token_file).is_some())?;
        headers.extend(own.headers.clone());
        let (target, statuses) = (target.parse().map_err(|_| invalid())?, statuses::parse(&self.statuses)?);
        Ok(Webhook { target, endpoint, headers, own, statuses, idle: Mutex::default() })
    }
}

#[async_trait]
impl Action for Webhook {
    fn destination(&self) -> String {
        format!("webhook {}", self.endpoint)
    }

    async fn perform(&self, delivery: Delivery<'_>) -> Outcome {
        let token = match self.endpoint.token().await {
            Ok(token) => token,
            // Another program may be renewing the file.
            Err(error) => return Outcome::Wait(error.to_string()),
        };
        let mut connection = match self.connection().await {
            Ok(connection) => connection,
            Err(error) => return Outcome::Wait(format!("cannot connect: {error}")),
        };
        let request = self.request(delivery, token.as_ref());
        let (head, body) = match timeout(delivery.timeout, connection.send(request)).await {
            Ok(Ok(response)) => response.into_parts(),
            Ok(Err(error)) if error.is_parse() => return Outcome::Stop(format!("the response is not HTTP: {error}")),
            Ok(Err(error)) => return Outcome::Deferred(format!("the connection was lost: {error}")),
            Err(_) => return Outcome::Failed(format!("no response within the timeout of {:?}", delivery.timeout)),
        };
        let mut answer = Vec::new();
        // More than an excerpt is read, so that a token at its end is still recognised.
        if let Ok(Ok(true)) = timeout(EXPLANATION_WITHIN, read_body(body, 4 * EXCERPT_BYTES_MAX, &mut answer)).await {
            self.idle().push((connection, Instant::now()));
        }
        let (status, wait) = (head.status.as_u16(), retry_after(&head.headers, SystemTime::now()));
        let meaning = self.statuses.get(&status).copied().or_else(|| meaning_of(status, wait, delivery.is_repeat));
        let Some(meaning) = meaning else { return Outcome::Done };
        outcome(head.status, wait, meaning, || {
            let answer = String::from_utf8_lossy(&answer);
            let answer = token.map_or_else(|| answer.to_string(), |token| token.redact(&answer));
            excerpt(without_target(self.own.redact(answer), &self.target).as_bytes())
        })
    }
}

impl Webhook {
    async fn connection(&self) -> io::Result<Connection> {
        while let Some(mut connection) = self.take_idle() {
            if timeout(EXPLANATION_WITHIN, connection.is_open()).await == Ok(true) {
                return Ok(connection);
            }
        }
        self.endpoint.http().connect().await
    }

    fn take_idle(&self) -> Option<Connection> {
        let mut idle = self.idle();
        idle.retain(|(_, used)| used.elapsed() < CONNECTION_IDLE_MAX);
        idle.pop().map(|(connection, _)| connection)
    }

    fn idle(&self) -> MutexGuard<'_, Vec<(Connection, Instant)>> {
        self.idle.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn request(&self, Delivery { message, trace, .. }: Delivery<'_>, token: Option<&Secret>) -> Request<Bytes> {
        let mut request = Request::new(message.body.clone());
        (*request.method_mut(), *request.uri_mut()) = (Method::POST, self.target.clone());
        let headers = request.headers_mut();
        headers.clone_from(&self.headers);
        headers.extend(message_headers(message));
        // A context among the file's own headers takes precedence.
        if let Some(trace) = trace.filter(|_| !TRACE_HEADERS.iter().any(|name| self.headers.contains_key(*name))) {
            for (name, text) in TRACE_HEADERS.into_iter().zip(trace).filter(|(_, text)| !text.is_empty()) {
                if let Ok(value) = HeaderValue::from_str(text) {
                    headers.insert(name, value);
                }
            }
        }
        if let Some(token) = token {
            let bearer = HeaderValue::try_from(format!("Bearer {}", token.expose()).into_bytes());
            headers.insert(AUTHORIZATION, bearer.expect("a secret has no control characters"));
        }
        request
    }
}

/// Removes the path and the query from an answer. Many servers repeat them in their error pages.
fn without_target(answer: String, target: &Uri) -> String {
    let whole = [target.query().unwrap_or_default(), target.path()].into_iter().filter(|text| text.len() > 1);
    let parts = whole.clone().flat_map(|text| text.split(['/', '&', '=']));
    let secrets = whole.chain(parts.filter(|part| part.len() >= URL_SECRET_BYTES_MIN));
    secrets.fold(answer, |answer, secret| answer.replace(secret, "[secret]"))
}

/// Returns `None` for a success.
fn meaning_of(status: u16, wait: Option<Duration>, is_repeat: bool) -> Option<Meaning> {
    Some(match status {
        200..300 => return None,
        429 => Outcome::Wait,
        // Some services report their rate limit with 403.
        403 | 503 if wait.is_some() => Outcome::Wait,
        408 | 425 | 502..=504 => Outcome::Deferred,
        // A request with this `Idempotency-Key` is still in progress.
        409 if is_repeat => Outcome::Deferred,
        403 | 404 => Outcome::Denied,
        300..400 | 401 | 405 | 407 | 415 | 421 | 426 => Outcome::Stop,
        400 | 422 => Outcome::Rejected,
        400..500 if wait.is_some() => Outcome::Deferred,
        400..500 => Outcome::Refused,
        _ => Outcome::Failed,
    })
}

fn outcome(status: StatusCode, wait: Option<Duration>, meaning: Meaning, answer: impl FnOnce() -> String) -> Outcome {
    let advice = if status.is_redirection() { " (redirects are not followed)" } else { "" };
    let outcome = meaning(super::explained(format!("status {status}{advice}"), &answer()));
    match wait {
        Some(wait) => Outcome::RetryAfter(wait, Box::new(outcome)),
        None => outcome,
    }
}
