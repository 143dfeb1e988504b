//! The REST API under `/v1`: queues and transactions over HTTP and JSON, for applications in any language.
//!
//! Each request runs through the client library in a session of the calling user, so it is authorized like any other
//! session. The JSON records are defined in `handfast-json`.

mod accepted;
mod audit;
mod body;
mod caller;
mod causes;
mod clock;
mod connections;
mod content_encoding;
mod dead_letters;
mod definitions;
mod delivery_options;
mod dependents;
mod directory;
mod enlist;
mod events;
mod fixtures;
mod forms;
mod issuers;
mod lease;
mod limits;
mod machines;
mod memory_budget;
mod messages;
mod open_transactions;
mod openapi;
mod operation;
mod order_keys;
mod pages;
mod parameters;
mod party;
mod problem;
mod properties;
mod queue_settings;
mod queues;
mod receive;
mod recover;
mod remotes;
mod reports;
mod requests;
mod resources;
mod rights;
mod search;
mod session_permits;
mod signing_keys;
mod sites;
mod stalls;
mod subscriptions;
mod transaction_table;
mod transactions;
mod unprepared;
mod unread_responses;
mod users;

use std::fmt::Display;
use std::sync::Arc;

use axum::Router;
use axum::http::StatusCode;
use axum::middleware::from_fn_with_state;
use axum::response::{IntoResponse, Response};
use handfast_client::RefusalCode;
use utoipa::OpenApi;
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

pub use caller::Caller;
pub use forms::CrossOriginForm;
pub use problem::Problem;

use self::accepted::AcceptedByRoute;
use self::body::BodyReader;
use self::forms::FormCounter;
use self::limits::PAGES_AT_ONCE_MAX;
use self::memory_budget::MemoryBudget;
use self::transaction_table::TransactionTable;
use self::unread_responses::UnreadResponses;
use handfast_server::rpc::session::Sessions;

/// The prefix of all REST API paths.
pub const ROOT: &str = "/v1";

/// Whether the REST API serves this path.
pub fn has(path: &str) -> bool {
    path.strip_prefix(ROOT).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}

/// Responds to a request that the middleware rejected.
pub fn rejection_response(status: StatusCode, reason: &dyn Display) -> Response {
    Problem::new(status, RefusalCode::AccessDenied, reason.to_string()).into_response()
}

/// The state shared by all request handlers.
#[derive(Debug, Clone)]
pub struct Gateway {
    sessions: Sessions,
    bodies: Arc<BodyReader>,
    responses: Arc<UnreadResponses>,
    /// The pages of messages that are being read.
    pages: Arc<MemoryBudget>,
    transactions: Arc<TransactionTable>,
    forms: Arc<FormCounter>,
    accepted: Arc<AcceptedByRoute>,
    /// The OpenAPI description as JSON.
    description: Arc<str>,
}

/// The routes below [`ROOT`], to be made inside a tokio runtime. `body_bytes_max`: the largest body of a message.
/// A server that `is_for_tests` also has the routes of test fixtures.
pub fn routes(sessions: Sessions, body_bytes_max: usize, is_for_tests: bool) -> Router {
    let mut routes = described_routes();
    if is_for_tests {
        routes =
            routes.routes(routes!(fixtures::reset)).routes(routes!(fixtures::define)).routes(routes!(fixtures::settle));
    }
    let (routes, description) = routes.split_for_parts();
    let description = openapi::to_json(description);
    let (accepted, description) = (Arc::new(AcceptedByRoute::of(&description)), description.to_string().into());
    let bodies = Arc::new(BodyReader::new(body_bytes_max));
    let gateway = Gateway {
        sessions,
        bodies,
        responses: Arc::default(),
        pages: Arc::new(MemoryBudget::new(PAGES_AT_ONCE_MAX)),
        transactions: TransactionTable::watched(),
        forms: Arc::default(),
        accepted,
        description,
    };
    routes
        .fallback(no_such_path)
        .method_not_allowed_fallback(no_such_method)
        .layer(from_fn_with_state(gateway.clone(), unread_responses::count))
        .layer(from_fn_with_state(gateway.clone(), accepted::refuse_others))
        .layer(from_fn_with_state(gateway.clone(), unprepared::check_after_refusal))
        .layer(from_fn_with_state(gateway.clone(), forms::take))
        .with_state(gateway)
}

/// Returns all routes with their OpenAPI descriptions. Each handler declares its own path and method.
fn described_routes() -> OpenApiRouter<Gateway> {
    OpenApiRouter::with_openapi(openapi::OpenApiHead::openapi())
        .routes(routes!(queues::list))
        .routes(routes!(queues::show, queues::create, queues::set, queues::delete))
        .routes(routes!(queues::pause))
        .routes(routes!(queues::resume))
        .routes(routes!(queues::retry))
        .routes(routes!(queues::purge))
        .routes(routes!(queues::move_messages))
        .routes(routes!(connections::held))
        .routes(routes!(search::find))
        .routes(routes!(search::remove))
        .routes(routes!(stalls::list))
        .routes(routes!(stalls::reject))
        .routes(routes!(messages::peek, messages::send))
        .routes(routes!(transactions::cancel))
        .routes(routes!(receive::receive))
        .routes(routes!(recover::recover))
        .routes(routes!(requests::request))
        .routes(routes!(order_keys::list))
        .routes(routes!(signing_keys::recipient))
        .routes(routes!(signing_keys::list))
        .routes(routes!(signing_keys::show))
        .routes(routes!(signing_keys::add))
        .routes(routes!(signing_keys::end))
        .routes(routes!(subscriptions::list))
        .routes(routes!(subscriptions::subscribe))
        .routes(routes!(subscriptions::unsubscribe))
        .routes(routes!(operation::transactions, transactions::begin))
        .routes(routes!(transactions::outcome, transactions::roll_back))
        .routes(routes!(lease::renew))
        .routes(routes!(transactions::send))
        .routes(routes!(requests::reply))
        .routes(routes!(enlist::enlist))
        .routes(routes!(enlist::prepare))
        .routes(routes!(transactions::commit))
        .routes(routes!(dependents::export))
        .routes(routes!(dependents::join))
        .routes(routes!(dependents::finish))
        .routes(routes!(operation::resolve))
        .routes(routes!(dead_letters::list))
        .routes(routes!(dead_letters::groups))
        .routes(routes!(dead_letters::return_letters))
        .routes(routes!(dead_letters::discard))
        .routes(routes!(dead_letters::show, dead_letters::remove))
        .routes(routes!(connections::list))
        .routes(routes!(connections::show, connections::close))
        .routes(routes!(operation::status))
        .routes(routes!(operation::members))
        .routes(routes!(reports::list))
        .routes(routes!(clock::confirm))
        .routes(routes!(clock::repair))
        .routes(routes!(resources::list))
        .routes(routes!(resources::test))
        .routes(routes!(resources::repair))
        .routes(routes!(resources::adopt))
        .routes(routes!(resources::force_adopt))
        .routes(routes!(resources::adopt_if_complete))
        .routes(routes!(resources::confirm_loss))
        .routes(routes!(resources::show_replay, resources::replay, resources::cancel_replay))
        .routes(routes!(resources::force_replay))
        .routes(routes!(resources::orphans, resources::decide_orphans))
        .routes(routes!(remotes::list))
        .routes(routes!(remotes::test))
        .routes(routes!(remotes::pause))
        .routes(routes!(remotes::resume))
        .routes(routes!(remotes::retry))
        .routes(routes!(remotes::adopt))
        .routes(routes!(directory::show, directory::create))
        .routes(routes!(directory::invite))
        .routes(routes!(directory::join))
        .routes(routes!(directory::leave))
        .routes(routes!(directory::adopt))
        .routes(routes!(directory::find_queues))
        .routes(routes!(machines::list))
        .routes(routes!(machines::set, machines::remove))
        .routes(routes!(machines::route))
        .routes(routes!(machines::set_address, machines::remove_address))
        .routes(routes!(machines::move_to_site))
        .routes(routes!(sites::list))
        .routes(routes!(sites::create, sites::remove))
        .routes(routes!(sites::link))
        .routes(routes!(sites::set_gates))
        .routes(routes!(users::list))
        .routes(routes!(users::add, users::remove))
        .routes(routes!(users::add_group))
        .routes(routes!(users::join, users::leave))
        .routes(routes!(users::add_key))
        .routes(routes!(users::drop_key))
        .routes(routes!(issuers::list))
        .routes(routes!(issuers::add, issuers::remove))
        .routes(routes!(issuers::bind, issuers::unbind))
        .routes(routes!(issuers::map, issuers::unmap))
        .routes(routes!(rights::of_manager, rights::change_of_manager))
        .routes(routes!(rights::of_queue, rights::change_of_queue))
        .routes(routes!(audit::list))
        .routes(routes!(definitions::export, definitions::apply))
        .routes(routes!(events::events))
        .routes(routes!(openapi::show))
}

pub async fn no_such_path() -> Problem {
    Problem::new(StatusCode::NOT_FOUND, RefusalCode::NotFound, "no such endpoint; see docs/guides/http.md")
}

async fn no_such_method() -> Problem {
    let text = "method not allowed for this path; the Allow header lists the supported methods";
    Problem::new(StatusCode::METHOD_NOT_ALLOWED, RefusalCode::Invalid, text)
}
