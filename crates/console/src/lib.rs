//! The web console, served at `/`. It shows what needs an operator's attention and offers the remedy.
//!
//! Pages are rendered on the server and work with plain links and forms. `script.js` only refreshes the parts of a page
//! that have changed.
//!
//! | Module | Purpose |
//! |---|---|
//! | `overview`, `alerts` | the start page and the alerts on it |
//! | `queues`, `queue`, `message`, `body` | queues and their messages; browsing never removes a message |
//! | `dead_letters` | dead letters grouped by cause |
//! | `in_doubt`, `diagnosis` | in-doubt transactions and how to resolve them |
//! | `topology` | the members of the cluster |
//! | `login`, `user` | console sessions, and a client with the user's permissions |
//! | `history`, `chart` | recent metrics and their charts |
//! | `layout`, `fields`, `format`, `error` | navigation, form fields, formatting and error pages |

mod alerts;
mod blocked_keys;
mod body;
mod chart;
mod dead_letters;
mod diagnosis;
mod error;
mod fields;
mod format;
mod history;
mod in_doubt;
mod layout;
mod limits;
mod login;
mod message;
mod overview;
mod queue;
mod queues;
mod subscriptions;
mod topology;
mod user;

use std::sync::Arc;

use askama::Template;
use axum::Router;
use axum::extract::Request;
use axum::http::{HeaderMap, HeaderValue, Method, StatusCode, header};
use axum::middleware::{Next, from_fn};
use axum::response::{Html, IntoResponse, Response};
use axum::routing::{get, post};

use self::error::PageError;
use self::history::History;
use handfast_server::{Role, Sessions};

pub use self::error::rejection_response;

/// The first segments of all console paths.
const PATH_ROOTS: [&str; 13] = [
    "",
    "queues",
    "queue",
    "message",
    "dead-letters",
    "in-doubt",
    "transaction",
    "topology",
    "sign-in",
    "sign-out",
    "style.css",
    "script.js",
    "icon.svg",
];

const PUBLIC_PATHS: [&str; 4] = ["/sign-in", "/style.css", "/script.js", "/icon.svg"];

/// Pages may load only the console's own style sheet, script and icon, and submit forms only to this server.
const CONTENT_SECURITY_POLICY: &str = "default-src 'none'; style-src 'self'; script-src 'self'; img-src 'self'; \
     connect-src 'self'; form-action 'self'; frame-ancestors 'none'; base-uri 'none'";

/// Whether the console serves this path.
pub fn has(path: &str) -> bool {
    path.strip_prefix('/').is_some_and(|path| PATH_ROOTS.contains(&path.split('/').next().unwrap_or_default()))
}

/// Whether the path is a static file, which every member has.
pub fn is_asset(path: &str) -> bool {
    is_public(path) && path.contains('.')
}

/// Whether the path is served without a login.
pub fn is_public(path: &str) -> bool {
    PUBLIC_PATHS.contains(&path)
}

/// The state shared by all console handlers.
#[derive(Debug, Clone)]
pub struct Console {
    sessions: Sessions,
    role: Role,
    history: Arc<History>,
}

pub fn routes(sessions: Sessions, role: Role) -> Router {
    let history = Arc::new(History::default());
    tokio::spawn(history::keep(Arc::clone(&history), sessions.clone(), role));
    let console = Console { sessions, role, history };
    let queues = Router::new()
        .route("/queues", get(queues::list).post(queues::create))
        .route("/queue", get(queue::show))
        .route("/queue/send", post(queue::send))
        .route("/queue/purge", post(queue::purge))
        .route("/message", get(message::show))
        .route("/message/copy", post(message::copy))
        .route("/dead-letters", get(dead_letters::groups))
        .route("/dead-letters/group", get(dead_letters::group))
        .route("/dead-letters/return", post(dead_letters::return_letters))
        .route("/dead-letters/drop", post(dead_letters::discard));
    let queues = if role == Role::QueueManager { queues } else { Router::new() };
    Router::new()
        .route("/", get(overview::show))
        .merge(queues)
        .route("/in-doubt", get(in_doubt::list))
        .route("/transaction", get(in_doubt::show))
        .route("/transaction/resolve", post(in_doubt::resolve))
        .route("/topology", get(topology::show))
        .route("/sign-in", get(login::show).post(login::log_in))
        .route("/sign-out", post(login::log_out))
        .layer(from_fn(only_own_forms))
        .route("/style.css", get(async || asset("text/css", include_str!("style.css"))))
        .route("/script.js", get(async || asset("text/javascript", include_str!("script.js"))))
        .route("/icon.svg", get(async || asset("image/svg+xml", include_str!("icon.svg"))))
        .layer(from_fn(protect))
        .with_state(console)
}

fn asset(kind: &'static str, text: &'static str) -> Response {
    ([(header::CONTENT_TYPE, kind)], text).into_response()
}

fn page(page: &impl Template) -> Response {
    match page.render() {
        Ok(text) => Html(text).into_response(),
        Err(error) => PageError::new(StatusCode::INTERNAL_SERVER_ERROR, error.to_string()).into_response(),
    }
}

/// Rejects a POST without an `Origin` header. Browsers send one with every form, and the middleware has already
/// rejected foreign origins (S2).
async fn only_own_forms(request: Request, next: Next) -> Response {
    if request.method() == Method::POST && !request.headers().contains_key(header::ORIGIN) {
        let text = "console forms are accepted only from console pages; applications should use the REST API at /v1 (see \
             docs/guides/http.md)";
        return PageError::new(StatusCode::FORBIDDEN, text).into_response();
    }
    next.run(request).await
}

async fn protect(request: Request, next: Next) -> Response {
    let mut response = next.run(request).await;
    set_protection(response.headers_mut());
    response
}

fn set_protection(headers: &mut HeaderMap) {
    let values = [
        (header::CONTENT_SECURITY_POLICY, CONTENT_SECURITY_POLICY),
        (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
        // A stricter policy would also strip the `Origin` header from the console's own forms.
        (header::REFERRER_POLICY, "same-origin"),
        (header::CACHE_CONTROL, "no-store"),
    ];
    headers.extend(values.map(|(name, value)| (name, HeaderValue::from_static(value))));
}
