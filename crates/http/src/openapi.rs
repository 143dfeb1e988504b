//! The OpenAPI description. JSON bodies are described by their types; this module adds authentication, headers, error
//! responses and message bodies.

use std::collections::BTreeMap;

use axum::extract::State;
use axum::http::header;
use axum::response::{IntoResponse, Response};
use serde_json::{Value, json};
use utoipa::openapi::path::{Parameter, ParameterBuilder, ParameterIn, PathItem};
use utoipa::openapi::schema::{ArrayBuilder, KnownFormat, ObjectBuilder, Schema, SchemaFormat, SchemaType, Type};
use utoipa::openapi::security::{HttpAuthScheme, HttpBuilder, SecurityRequirement, SecurityScheme};
use utoipa::openapi::{Components, ContentBuilder, OpenApi as Description, Ref, RefOr, Required, ResponseBuilder};
use utoipa::{IntoParams, Modify, OpenApi, PartialSchema, ToSchema};

use super::Gateway;
use super::problem::ProblemRecord;

#[derive(Debug, OpenApi)]
#[openapi(
    info(title = "Handfast", description = "REST API for transactional message queues. See docs/guides/http.md for examples."),
    servers((url = "/v1")),
    components(schemas(ProblemRecord)),
    modifiers(&Keys)
)]
pub struct OpenApiHead;

/// Adds the authentication schemes, which apply once the server has users.
struct Keys;

impl Modify for Keys {
    fn modify(&self, description: &mut Description) {
        let scheme = |scheme| SecurityScheme::Http(HttpBuilder::new().scheme(scheme).build());
        let components = description.components.get_or_insert_with(Components::default);
        components.add_security_scheme("key", scheme(HttpAuthScheme::Bearer));
        components.add_security_scheme("userAndKey", scheme(HttpAuthScheme::Basic));
        let each = ["key", "userAndKey"].map(|name| SecurityRequirement::new::<_, [&str; 0], &str>(name, []));
        description.security = Some([SecurityRequirement::default()].into_iter().chain(each).collect());
    }
}

/// The finished description, with the responses that routes share. It also corrects what the types cannot tell utoipa.
pub fn to_json(mut description: Description) -> Value {
    let errors = error_responses();
    for PathItem { get, put, post, delete, patch, .. } in description.paths.paths.values_mut() {
        for operation in [get, put, post, delete, patch].into_iter().flatten() {
            operation.responses.responses.extend(errors.clone());
        }
    }
    let mut json = serde_json::to_value(description).expect("all map keys are strings");
    let paths = json["paths"].as_object_mut().into_iter().flat_map(|paths| paths.values_mut());
    for get in paths.filter_map(|path| path.get_mut("get")).filter(|get| is_paged(get)) {
        get["responses"]["200"]["headers"]["Link"] =
            json!({"schema": {"type": "string"}, "description": "The URL of the next page, if there may be one"});
    }
    json["paths"]["/transactions/{id}/commit"]["post"]["requestBody"]["required"] = false.into();
    let parameters = json["paths"]["/transactions/{id}/messages"]["post"]["parameters"].as_array_mut();
    for parameter in parameters.into_iter().flatten().filter(|parameter| parameter["name"] == "queue") {
        parameter["required"] = true.into();
    }
    json
}

fn is_paged(operation: &Value) -> bool {
    operation["parameters"].as_array().into_iter().flatten().any(|parameter| parameter["name"] == "after")
}

/// Returns the OpenAPI description of this API.
#[utoipa::path(
    get, path = "/openapi.json", tag = "operation", operation_id = "describe",
    responses((status = OK, description = "The OpenAPI description", body = Object)),
)]
pub async fn show(State(gateway): State<Gateway>) -> Response {
    ([(header::CONTENT_TYPE, "application/json")], gateway.description.as_ref().to_owned()).into_response()
}

/// The error responses that any request may return.
fn error_responses() -> BTreeMap<String, RefOr<utoipa::openapi::Response>> {
    let statuses = [
        ("400", "The request is malformed"),
        ("401", "The credentials are missing or invalid"),
        ("403", "Permission denied, or the request is cross-origin"),
        ("404", "The object does not exist"),
        ("409", "The request conflicts with the current state, such as a transaction that was rolled back"),
        ("413", "The body is too large"),
        ("415", "The body's format or encoding is not supported"),
        ("422", "The idempotency key was already used with a different message"),
        ("429", "A per-user or per-address limit was exceeded"),
        ("503", "The server is starting, stopping or overloaded, or the queue is full; retry after Retry-After"),
        ("507", "The disk is full"),
    ];
    let content = || ContentBuilder::new().schema(Some(Ref::from_schema_name("ProblemRecord"))).build();
    let response = |text| ResponseBuilder::new().description(text).content("application/problem+json", content());
    statuses.into_iter().map(|(status, text)| (status.to_owned(), response(text).build().into())).collect()
}

/// The headers with the properties of a message.
#[derive(Debug)]
pub enum MessageHeaders {}

impl IntoParams for MessageHeaders {
    fn into_params(_: impl Fn() -> Option<ParameterIn>) -> Vec<Parameter> {
        let headers = [
            ("Handfast-Label", "A human-readable label"),
            ("Handfast-Priority", "Priority from 0 (lowest) to 7 (highest); defaults to 3"),
            ("Handfast-Ttbr", "Time to be received, such as 5m; the message expires after this time"),
            ("Handfast-Drop-Expired", "If `true`, an expired message is discarded instead of dead-lettered"),
            ("Handfast-Correlation-Id", "Correlation ID, by convention the ID of the message being replied to"),
            ("Handfast-Response-Queue", "The queue for responses"),
            ("Handfast-Order-Key", "The order key, 1 to 128 bytes; the messages of one key are processed in order"),
            ("Handfast-Acknowledge", "Events to acknowledge: all, or a list of reach, receive and failures"),
            ("Handfast-Acknowledge-To", "The queue that receives the acknowledgments"),
            ("Handfast-Acknowledge-Body", "If `true`, the acknowledgment of a failure has the message's body"),
            ("Handfast-Ttrq", "Time to reach the queue of a remote, such as 1h"),
            ("Handfast-Journal", "If `true`, a message for a remote is journaled here once it has arrived"),
            ("Handfast-Dead-Letter-At-Source", "If `true`, a message that is dead-lettered at a remote returns here"),
            ("Handfast-Trace-To", "The queue to which each machine of the directory on the way reports the message"),
            ("Handfast-Header", "A custom header as NAME=VALUE; can be repeated"),
        ];
        headers.into_iter().map(optional_header).collect()
    }
}

/// The transaction headers, which a client may echo back unchanged.
#[derive(Debug)]
pub enum TransactionHeaders {}

impl IntoParams for TransactionHeaders {
    fn into_params(_: impl Fn() -> Option<ParameterIn>) -> Vec<Parameter> {
        let headers = [
            ("Handfast-Transaction", "The transaction to run in. Must match the transaction in the path, if any"),
            ("Handfast-Deadline", "The transaction's deadline, as returned by the server. It cannot be changed"),
        ];
        headers.into_iter().map(optional_header).collect()
    }
}

fn optional_header((name, what): (&str, &str)) -> Parameter {
    let text = Schema::from(ObjectBuilder::new().schema_type(Type::String));
    let parameter = ParameterBuilder::new().name(name).description(Some(what)).schema(Some(text));
    parameter.parameter_in(ParameterIn::Header).required(Required::False).build()
}

/// The raw bytes of a single message.
#[derive(Debug)]
pub enum RawBody {}

impl ToSchema for RawBody {}

impl PartialSchema for RawBody {
    fn schema() -> RefOr<Schema> {
        ObjectBuilder::new()
            .schema_type(Type::String)
            .format(Some(SchemaFormat::KnownFormat(KnownFormat::Binary)))
            .into()
    }
}

/// A message in a batch, in the format of `handfast receive --output json`.
#[derive(Debug)]
pub enum MessageToSend {}

impl ToSchema for MessageToSend {}

impl PartialSchema for MessageToSend {
    fn schema() -> RefOr<Schema> {
        let field = |kind: SchemaType, what: &str| ObjectBuilder::new().schema_type(kind).description(Some(what));
        let text = |what| field(Type::String.into(), what);
        let or_null = |kind, what| field(SchemaType::from_iter([kind, Type::Null]), what);
        let header = ObjectBuilder::new()
            .property("name", text("The header name; names need not be unique"))
            .property("value", text("The value, as text or base64"))
            .property("value_encoding", text("`base64` if the value is base64-encoded"))
            .required("name")
            .required("value");
        ObjectBuilder::new()
            .property("body", text("The body, as text or base64"))
            .property("body_encoding", text("`base64` if the body is base64-encoded"))
            .property("label", text("A human-readable label"))
            .property("priority", field(Type::Integer.into(), "0 (lowest) to 7 (highest)"))
            .property("correlation_id", text("Correlation ID, by convention the ID of the message being replied to"))
            .property("correlation_id_encoding", text("`base64` if the correlation ID is base64-encoded"))
            .property("response_queue", or_null(Type::String, "The queue for responses"))
            .property("time_to_be_received_ms", or_null(Type::Integer, "Time to be received, in milliseconds"))
            .property(
                "drop_expired",
                field(Type::Boolean.into(), "Discard the message when it expires instead of dead-lettering it"),
            )
            .property("headers", ArrayBuilder::new().items(header))
            .property("deliver_at", text("Scheduled delivery time; overridden by the `after` and `at` parameters"))
            .property("key", or_null(Type::String, "The order key, 1 to 128 bytes"))
            .property("acknowledge", or_null(Type::String, "Events to acknowledge, such as `reach,failures` or `all`"))
            .property("acknowledge_to", or_null(Type::String, "The queue that receives the acknowledgments"))
            .property("acknowledge_body", or_null(Type::Boolean, "Include the body in the acknowledgment of a failure"))
            .property(
                "time_to_reach_queue_ms",
                or_null(Type::Integer, "Time to reach a remote's queue, in milliseconds"),
            )
            .property("journal", or_null(Type::Boolean, "Journal a message for a remote here once it has arrived"))
            .property("dead_letter_at_source", or_null(Type::Boolean, "Return a remote's dead letter to this server"))
            .property("trace_to", or_null(Type::String, "The queue to which each machine on the way reports it"))
            .required("body")
            .into()
    }
}
