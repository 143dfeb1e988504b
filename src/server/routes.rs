//! The routes of the server's single port (D11): sessions, gRPC, the REST API, the console, `/health`, `/metrics` and
//! `/ca.pem`.

use std::sync::Arc;

use axum::Router;
use axum::extract::{Extension, RawQuery, State};
use axum::http::{HeaderMap, StatusCode, header};
use axum::middleware::from_fn_with_state;
use axum::response::{IntoResponse, Response};
use axum::routing::{any, get};
use handfast_wire::SESSION_PATH;
use handfast_wire::v1::handfast_server::HandfastServer;
use handfast_wire::v1::resource_manager_server::ResourceManagerServer;
use tonic::service::Routes;

use super::builder::ServerBuilder;
use super::middleware::{MiddlewareState, guard};
use handfast_server::auth::authenticator::Principal;
use handfast_server::limits::MESSAGE_BYTES_MAX;
use handfast_server::metrics::endpoint;
use handfast_server::metrics::stats::ServerStats;
use handfast_server::net::connections::Routers;
use handfast_server::net::joining::{LIVE_PATH, READY_PATH};
use handfast_server::net::refusals::speaks_tls;
use handfast_server::rpc::grpc_tools;
use handfast_server::rpc::resource_manager::Participant;
use handfast_server::rpc::unary::Service;
use handfast_server::rpc::upgrade::upgrade;
use handfast_server::runtime::role::Role;

/// Builds the routers. `authority` is the certificate of the built-in CA, if the server uses it. `body_bytes_max`
/// limits the size of a message body.
pub fn pages(
    role: Role,
    service: Service,
    state: MiddlewareState,
    authority: Option<Arc<str>>,
    body_bytes_max: usize,
    settings: &ServerBuilder,
) -> Routers {
    let sessions = service.sessions.clone();
    let stats = Arc::clone(&service.sessions.resources.stats);
    let manager_id = service.sessions.resources.identity.manager_id;
    let grpc = HandfastServer::new(service).max_decoding_message_size(MESSAGE_BYTES_MAX);
    let grpc = match role {
        Role::QueueManager => {
            let participant = Participant::new(stats.core.clone(), manager_id);
            Routes::new(grpc).add_service(ResourceManagerServer::new(participant))
        }
        // A standalone coordinator is never a participant in another coordinator's transactions.
        Role::Coordinator => Routes::new(grpc),
    };
    let grpc = grpc_tools::add_to(grpc, &stats.cluster);
    let probes = Router::new().route(LIVE_PATH, get(async || "running\n")).route(READY_PATH, get(health));
    let pages = probes.clone().route("/health", get(health)).route("/metrics", get(scrape));
    let (pages, probes) = (pages.with_state((Arc::clone(&stats), role)), probes.with_state((stats, role)));
    let authority = Router::new().route("/ca.pem", get(show_authority)).with_state(authority);
    // A nested router does not match its root path with a trailing slash.
    let queues = Router::new()
        .nest(handfast_http::ROOT, handfast_http::routes(sessions.clone(), body_bytes_max, settings.is_for_tests))
        .route(&format!("{}/", handfast_http::ROOT), any(handfast_http::no_such_path));
    let console = handfast_console::routes(sessions.clone(), role, settings.reporting.clone());
    let session = Router::new().route(SESSION_PATH, get(upgrade)).with_state(sessions);
    let pages = pages.merge(authority).merge(queues).merge(session).merge(console);
    let all = pages.merge(grpc.into_axum_router()).fallback(nothing_here);
    let served = all.layer(from_fn_with_state(Arc::new(state), guard));
    Routers { served, plain: probes.fallback(speaks_tls) }
}

/// Serves the built-in CA's certificate, for clients that use a trust store instead of a pinned fingerprint.
async fn show_authority(State(authority): State<Option<Arc<str>>>) -> Response {
    match authority {
        Some(authority) => {
            ([(header::CONTENT_TYPE, "application/x-pem-file")], authority.as_ref().to_owned()).into_response()
        }
        None => (StatusCode::NOT_FOUND, "this server does not use its built-in CA\n").into_response(),
    }
}

/// Responds to requests for unknown paths.
async fn nothing_here(headers: HeaderMap) -> Response {
    let kind = headers.get(header::CONTENT_TYPE).and_then(|kind| kind.to_str().ok());
    if kind.is_some_and(|kind| kind.starts_with("application/grpc")) {
        return tonic::Status::unimplemented("this server has no such service").into_http::<axum::body::Body>();
    }
    let text =
        "this is a Handfast server: the console is at /, the REST API is at /v1/queues, and everything else is gRPC\n";
    (StatusCode::NOT_FOUND, text).into_response()
}

/// 200 while requests are served or relayed, 503 while the server starts or stops or has no leader. With `?leader`, a
/// follower responds with 503 too.
async fn health(State((stats, _)): State<(Arc<ServerStats>, Role)>, RawQuery(query): RawQuery) -> Response {
    let wants_leader = query.is_some_and(|query| query.split('&').any(|pair| pair.split('=').next() == Some("leader")));
    match stats.core.is_leading().await {
        Ok(_) if stats.cluster.is_forming() => {
            (StatusCode::SERVICE_UNAVAILABLE, "waiting for the other members to join\n").into_response()
        }
        Ok(true) => (StatusCode::OK, "serving\n").into_response(),
        Ok(false) if stats.cluster.is_healthy() => {
            (if wants_leader { StatusCode::SERVICE_UNAVAILABLE } else { StatusCode::OK }, "following\n").into_response()
        }
        Ok(false) if stats.cluster.is_member() => {
            (StatusCode::SERVICE_UNAVAILABLE, "no leader, or too far behind it\n").into_response()
        }
        Ok(false) => (StatusCode::SERVICE_UNAVAILABLE, "starting\n").into_response(),
        Err(_) => (StatusCode::SERVICE_UNAVAILABLE, "stopping\n").into_response(),
    }
}

/// The Prometheus text format, version 0.0.4.
async fn scrape(
    State((stats, role)): State<(Arc<ServerStats>, Role)>,
    Extension(principal): Extension<Principal>,
) -> Response {
    match endpoint::render(&stats, role, &principal).await {
        Some(text) => ([(header::CONTENT_TYPE, "text/plain; version=0.0.4")], text).into_response(),
        None => (StatusCode::SERVICE_UNAVAILABLE, "not serving\n").into_response(),
    }
}
