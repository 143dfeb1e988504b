//! The description of all requests (OpenAPI). The requests and answers in JSON describe themselves by their types. This file has the
//! rest: headers, refusals, and messages.

use std::collections::BTreeMap;

use axum::extract::State;
use axum::http::header;
use axum::response::{IntoResponse, Response};
use serde_json::Value;
use utoipa::openapi::path::{Parameter, ParameterBuilder, ParameterIn};
use utoipa::openapi::schema::{ArrayBuilder, KnownFormat, ObjectBuilder, Schema, SchemaFormat, SchemaType, Type};
use utoipa::openapi::security::{HttpAuthScheme, HttpBuilder, SecurityRequirement, SecurityScheme};
use utoipa::openapi::{Components, ContentBuilder, OpenApi as Description, Ref, RefOr, Required, ResponseBuilder};
use utoipa::{IntoParams, IntoResponses, Modify, OpenApi, PartialSchema, ToSchema};

use super::Gateway;
use super::problem::ProblemRecord;

#[derive(Debug, OpenApi)]
#[openapi(
    info(title = "Handfast", description = "Transactional message queues. docs/guides/http.md has examples."),
    servers((url = "/v1")),
    components(schemas(ProblemRecord)),
    modifiers(&Keys)
)]
pub struct OpenApiHead;

/// A key, if the server has users.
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

/// The finished description. It corrects what the types of the routes cannot tell utoipa.
pub fn to_json(description: &Description) -> Value {
    let mut json = serde_json::to_value(description).expect("its keys are texts");
    json["paths"]["/transactions/{id}/commit"]["post"]["requestBody"]["required"] = false.into();
    let parameters = json["paths"]["/transactions/{id}/messages"]["post"]["parameters"].as_array_mut();
    for parameter in parameters.into_iter().flatten().filter(|parameter| parameter["name"] == "queue") {
        parameter["required"] = true.into();
    }
    json
}

/// Describes all requests.
#[utoipa::path(
    get, path = "/openapi.json", tag = "operation", operation_id = "describe",
    responses((status = OK, description = "This description", body = Object), Refusals),
)]
pub async fn show(State(gateway): State<Gateway>) -> Response {
    ([(header::CONTENT_TYPE, "application/json")], gateway.description.as_ref().to_owned()).into_response()
}

/// The refusals that every request may get.
#[derive(Debug)]
pub enum Refusals {}

impl IntoResponses for Refusals {
    fn responses() -> BTreeMap<String, RefOr<utoipa::openapi::Response>> {
        let statuses = [
            ("400", "The request is not understood"),
            ("401", "There is no valid key"),
            ("403", "A right is missing, or another web page asks"),
            ("404", "There is no such thing"),
            ("409", "Its state does not allow the request, such as a transaction that was rolled back"),
            ("413", "The body is too large"),
            ("415", "The body has an encoding that the server cannot read"),
            ("422", "The key of an earlier request came with another message"),
            ("429", "You have taken your share"),
            (
                "503",
                "The server starts, stops or has too much to do, or the queue is full; try again after Retry-After",
            ),
            ("507", "The disk is full"),
        ];
        let content = || ContentBuilder::new().schema(Some(Ref::from_schema_name("ProblemRecord"))).build();
        let response = |text| ResponseBuilder::new().description(text).content("application/problem+json", content());
        statuses.into_iter().map(|(status, text)| (status.to_owned(), response(text).build().into())).collect()
    }
}

/// The headers with the properties of a message.
#[derive(Debug)]
pub enum MessageHeaders {}

impl IntoParams for MessageHeaders {
    fn into_params(_: impl Fn() -> Option<ParameterIn>) -> Vec<Parameter> {
        let headers = [
            ("Handfast-Label", "A text for people"),
            ("Handfast-Priority", "0 (lowest) to 7 (highest); 3 without it"),
            ("Handfast-Ttbr", "The time to be received, such as 5m"),
            ("Handfast-Drop-Expired", "`true`: after that time it is dropped, without a dead letter"),
            ("Handfast-Correlation-Id", "The message that it answers"),
            ("Handfast-Response-Queue", "The queue for answers"),
            ("Handfast-Header", "A header of your own, as NAME=VALUE; may come several times"),
        ];
        headers.into_iter().map(optional_header).collect()
    }
}

/// The headers of a transaction, which a client may hand back as it got them.
#[derive(Debug)]
pub enum TransactionHeaders {}

impl IntoParams for TransactionHeaders {
    fn into_params(_: impl Fn() -> Option<ParameterIn>) -> Vec<Parameter> {
        let headers = [
            ("Handfast-Transaction", "Work in this transaction. If the path names one, it must be the same"),
            (
                "Handfast-Deadline",
                "The deadline of that transaction, as the server has returned it. It cannot be changed",
            ),
        ];
        headers.into_iter().map(optional_header).collect()
    }
}

fn optional_header((name, what): (&str, &str)) -> Parameter {
    let text = Schema::from(ObjectBuilder::new().schema_type(Type::String));
    let parameter = ParameterBuilder::new().name(name).description(Some(what)).schema(Some(text));
    parameter.parameter_in(ParameterIn::Header).required(Required::False).build()
}

/// A body that is one message, byte for byte.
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

/// A message in a body with several, as `receive --output json` writes it.
#[derive(Debug)]
pub enum MessageToSend {}

impl ToSchema for MessageToSend {}

impl PartialSchema for MessageToSend {
    fn schema() -> RefOr<Schema> {
        let field = |kind: SchemaType, what: &str| ObjectBuilder::new().schema_type(kind).description(Some(what));
        let text = |what| field(Type::String.into(), what);
        let or_null = |kind, what| field(SchemaType::from_iter([kind, Type::Null]), what);
        let header = ObjectBuilder::new()
            .property("name", text("The name, which may be repeated"))
            .property("value", text("The text, or base64 of the bytes"))
            .property("value_encoding", text("`base64`, if the value is in base64"))
            .required("name")
            .required("value");
        ObjectBuilder::new()
            .property("body", text("The text, or base64 of the bytes"))
            .property("body_encoding", text("`base64`, if the body is in base64"))
            .property("label", text("A text for people"))
            .property("priority", field(Type::Integer.into(), "0 (lowest) to 7 (highest)"))
            .property("correlation_id", text("The message that it answers"))
            .property("correlation_id_encoding", text("`base64`, if the correlation id is in base64"))
            .property("response_queue", or_null(Type::String, "The queue for answers"))
            .property("time_to_be_received_ms", or_null(Type::Integer, "In milliseconds"))
            .property(
                "drop_expired",
                field(Type::Boolean.into(), "After that time it is dropped, without a dead letter"),
            )
            .property("headers", ArrayBuilder::new().items(header))
            .property("deliver_at", text("Nobody receives it before this time, unless the request has `after` or `at`"))
            .required("body")
            .into()
    }
}
