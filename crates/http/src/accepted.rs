//! Rejects request options that a route does not support: query parameters, `Handfast-*` headers, `Idempotency-Key` and
//! bodies.
//!
//! The supported options are read from the OpenAPI description, so a new route is validated without further code.

use std::collections::{BTreeMap, BTreeSet};

use axum::body::{Body, HttpBody};
use axum::extract::{FromRequestParts, MatchedPath, Request, State};
use axum::http::request::Parts;
use axum::http::{HeaderName, Method};
use axum::middleware::Next;
use axum::response::Response;
use serde_json::Value;
use url::form_urlencoded;

use super::body::Content;
use super::caller::Caller;
use super::messages::IDEMPOTENCY_KEY;
use super::properties::{EXPRESS, HEADER, ORDER_KEY, OWN, TRANSACTION};
use super::{Gateway, Problem, ROOT};

/// The parameters of the routes that send.
const SEND_PARAMETERS: [&str; 3] = ["after", "at", "queue"];

/// The options of one route. The default accepts none.
#[derive(Debug, Default)]
pub struct Accepted {
    parameters: Vec<String>,
    headers: Vec<String>,
    has_body: bool,
}

/// The options of all routes, by their method and the pattern of their path.
#[derive(Debug)]
pub struct AcceptedByRoute(BTreeMap<(String, String), Accepted>);

impl AcceptedByRoute {
    pub fn of(description: &Value) -> AcceptedByRoute {
        let mut routes = BTreeMap::new();
        for (path, operations) in description["paths"].as_object().into_iter().flatten() {
            for (method, operation) in operations.as_object().into_iter().flatten() {
                routes.insert((method.to_ascii_uppercase(), format!("{ROOT}{path}")), Accepted::of(operation));
            }
        }
        AcceptedByRoute(routes)
    }

    /// `None` for a path or a method that does not exist.
    fn find(&self, request: &Parts) -> Option<&Accepted> {
        let method = if request.method == Method::HEAD { "GET" } else { request.method.as_str() };
        self.0.get(&(method.to_owned(), request.extensions.get::<MatchedPath>()?.as_str().to_owned()))
    }
}

impl Accepted {
    fn of(operation: &Value) -> Accepted {
        let names = |place: &str| {
            let all = operation["parameters"].as_array().into_iter().flatten();
            all.filter(|one| one["in"] == place).filter_map(|one| one["name"].as_str()).map(str::to_owned).collect()
        };
        Accepted {
            parameters: names("query"),
            headers: names("header"),
            has_body: operation["requestBody"].is_object(),
        }
    }

    /// Checks the names in the query and the headers. Their values are left to the route.
    pub fn check(&self, request: &Parts) -> Result<(), Problem> {
        let mut seen = BTreeSet::new();
        for (name, _) in form_urlencoded::parse(request.uri.query().unwrap_or_default().as_bytes()) {
            if !self.parameters.iter().any(|known| *known == name) {
                let known = listed(&self.parameters);
                return Err(Problem::malformed(format!(
                    "unknown query parameter {name:?}; supported parameters: {known}"
                )));
            }
            if let Some(name) = seen.replace(name) {
                return Err(Problem::malformed(format!("query parameter {name} must not be repeated")));
            }
        }
        self.check_headers(request)
    }

    /// Validates a form submission, which supports no options. Unrelated query parameters, such as campaign tags, are
    /// allowed.
    pub fn check_form(request: &Parts) -> Result<(), Problem> {
        let mut names =
            form_urlencoded::parse(request.uri.query().unwrap_or_default().as_bytes()).map(|(name, _)| name);
        match names.find(|name| SEND_PARAMETERS.contains(&name.as_ref())) {
            Some(name) => Err(Problem::malformed(format!(
                "forms do not support the parameter {name:?}; remove it from the form's action"
            ))),
            None => Accepted::default().check_headers(request),
        }
    }

    fn check_headers(&self, request: &Parts) -> Result<(), Problem> {
        let is_option = |name: &&HeaderName| name.as_str().starts_with(OWN) || **name == IDEMPOTENCY_KEY;
        for name in request.headers.keys().filter(is_option).filter(|name| *name != handfast_wire::RENEWS_HEADER) {
            if !self.headers.iter().any(|known| known.eq_ignore_ascii_case(name.as_str())) {
                return Err(self.unknown_header(name));
            }
            if *name != HEADER && request.headers.get_all(name).iter().count() > 1 {
                return Err(Problem::malformed(format!("header {name} must not be repeated")));
            }
        }
        Ok(())
    }

    fn unknown_header(&self, name: &HeaderName) -> Problem {
        if *name == IDEMPOTENCY_KEY {
            return Problem::idempotency_key_without_effect();
        }
        if *name == EXPRESS {
            return Problem::express_without_effect();
        }
        if *name == TRANSACTION && self.parameters.iter().any(|known| known == "reply_to") {
            return Problem::malformed(
                "a request in a transaction would never leave, because it is sent only by the commit; omit the header",
            );
        }
        let option = if *name == ORDER_KEY { Some("key") } else { name.as_str().strip_prefix(OWN) };
        let as_parameter = self.parameters.iter().find(|known| option == Some(known.as_str()));
        Problem::malformed(match as_parameter {
            Some(parameter) => format!("unsupported header {name}; use the query parameter ?{parameter}="),
            None => format!("unsupported header {name}; supported headers: {}", listed(&self.headers)),
        })
    }
}

fn listed(names: &[String]) -> String {
    if names.is_empty() { "none".to_owned() } else { names.join(", ") }
}

/// The middleware in front of every route.
pub async fn refuse_others(State(gateway): State<Gateway>, request: Request, next: Next) -> Result<Response, Problem> {
    let (mut parts, mut body) = request.into_parts();
    if let Some(accepted) = gateway.accepted.find(&parts) {
        accepted.check(&parts)?;
        if !accepted.has_body && !body.is_end_stream() {
            let user = Caller::from_request_parts(&mut parts, &gateway).await?.user();
            let taken = gateway.bodies.take(user, Content::Json, &parts.headers, body).await?;
            // Many libraries send one of these with every POST.
            if !matches!(taken.bytes.trim_ascii(), b"" | b"{}" | b"null") {
                let known = listed(&accepted.parameters);
                return Err(Problem::malformed(format!(
                    "this request does not accept a body; supported query parameters: {known}"
                )));
            }
            body = Body::empty();
        }
    }
    Ok(next.run(Request::from_parts(parts, body)).await)
}
