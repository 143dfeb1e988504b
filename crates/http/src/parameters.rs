//! Extractors and parsers for path and query parameters.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::str::FromStr;
use std::time::Duration;

use axum::extract::{FromRequestParts, Path, Query};
use axum::http::request::Parts;
use handfast_admin::TransactionName;
use handfast_client::{queue_name, queue_to_read};
use handfast_protocol::{KeyId, MessageId, QueueName, duration_text, parse_duration};
use serde::de::DeserializeOwned;
use utoipa::IntoParams;
use utoipa::openapi::path::{Parameter, ParameterBuilder, ParameterIn};
use utoipa::openapi::schema::{ObjectBuilder, Type};
use utoipa::openapi::{Required, Schema};

use super::Problem;
use super::party::Party;

pub fn message_id(text: &str) -> Result<MessageId, Problem> {
    MessageId::from_str(text).map_err(malformed)
}

fn malformed(error: impl Display) -> Problem {
    Problem::malformed(error.to_string())
}

/// Defines an extractor for a part of the path, with its name in the pattern, its description, and its parser.
macro_rules! in_path {
    ($($(#[$doc:meta])* $kind:ident($value:ty) = $parse:expr, $name:literal, $what:literal;)+) => {
        $($(#[$doc])*
        #[derive(Debug)]
        pub struct $kind(pub $value);

        impl<S: Send + Sync> FromRequestParts<S> for $kind {
            type Rejection = Problem;

            async fn from_request_parts(parts: &mut Parts, state: &S) -> Result<$kind, Problem> {
                let text = text_in_path(parts, state, $name).await?;
                $parse(&text).map($kind).map_err(malformed)
            }
        }

        impl IntoParams for $kind {
            fn into_params(_: impl Fn() -> Option<ParameterIn>) -> Vec<Parameter> {
                let text = Schema::from(ObjectBuilder::new().schema_type(Type::String));
                let parameter = ParameterBuilder::new().name($name).description(Some($what)).schema(Some(text));
                vec![parameter.parameter_in(ParameterIn::Path).required(Required::True).build()]
            }
        })+
    };
}

in_path! {
    /// A `+` in the name stands for itself.
    QueueInPath(QueueName) = queue_name, "queue", "The name of the queue, percent-encoded";
    /// Like [`QueueInPath`], for requests that only read: also accepts a subqueue such as `orders+later`.
    QueueToRead(QueueName) = queue_to_read, "queue",
        "The name of the queue, or of its subqueue QUEUE+later or QUEUE+journal, percent-encoded";
    TransactionInPath(Party) = Party::from_str, "id", "The ID of the transaction, as in Handfast-Transaction";
    /// Like [`TransactionInPath`], for operators: also accepts the xid of another coordinator's branch.
    NameInPath(TransactionName) = TransactionName::from_str, "id",
        "The ID of the transaction, or the xid of another coordinator's branch, as the list shows it";
    MessageInPath(MessageId) = MessageId::from_str, "id", "The ID of the message";
    KeyInPath(KeyId) = KeyId::from_str, "id", "The ID of the key: 16 hexadecimal digits";
}

// The server validates these.
in_path! {
    ConnectionInPath(String) = String::from_str, "id", "The ID of the connection, as the list shows it";
    DeadLetterInPath(String) = String::from_str, "id", "The ID of the message, or the id of its outbox row";
    ResourceInPath(String) = String::from_str, "resource", "The name of the resource";
    RemoteInPath(String) = String::from_str, "remote", "The name of the remote";
    MachineInPath(String) = String::from_str, "machine", "The name of the machine";
    SiteInPath(String) = String::from_str, "site", "The name of the site";
    OtherSiteInPath(String) = String::from_str, "other", "The name of the site at the other end of the link";
    NetworkInPath(String) = String::from_str, "network", "The name of the network";
    UserInPath(String) = String::from_str, "user", "The name of the user";
    GroupInPath(String) = String::from_str, "group", "The name of the group";
    IssuerInPath(String) = String::from_str, "issuer", "The name of the issuer";
    SubjectInPath(String) = String::from_str, "subject", "The claim `sub` of the account";
    ValueInPath(String) = String::from_str, "value", "A value of the issuer's groups claim";
    ApiKeyInPath(String) = String::from_str, "key", "The ID of the key, as the list of users shows it";
}

/// The part of the path that its pattern calls `name`, decoded.
async fn text_in_path<S: Send + Sync>(parts: &mut Parts, state: &S, name: &str) -> Result<String, Problem> {
    let texts = Path::<BTreeMap<String, String>>::from_request_parts(parts, state).await;
    let Path(mut texts) = texts.map_err(|rejection| Problem::malformed(rejection.body_text()))?;
    texts.remove(name).ok_or_else(|| Problem::malformed(format!("missing path parameter {name}")))
}

/// The query parameters. A route may extract several sets; `accepted` has already rejected unknown names.
#[derive(Debug)]
pub struct Parameters<T>(pub T);

impl<S: Send + Sync, T: DeserializeOwned> FromRequestParts<S> for Parameters<T> {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, state: &S) -> Result<Parameters<T>, Problem> {
        let query = Query::<T>::from_request_parts(parts, state).await;
        let Query(query) = query.map_err(|rejection| Problem::malformed(rejection.body_text()))?;
        Ok(Parameters(query))
    }
}

/// Parses an optional duration parameter of at most `longest`.
pub fn duration(name: &str, text: Option<&str>, longest: Duration) -> Result<Option<Duration>, Problem> {
    let Some(text) = text else { return Ok(None) };
    let duration = parse_duration(text).map_err(|error| Problem::malformed(format!("{name}: {error}")))?;
    if duration > longest {
        let longest = duration_text(longest);
        return Err(Problem::malformed(format!("{name}: at most {longest}, as in {name}={longest}")));
    }
    Ok(Some(duration))
}

/// Parses an optional parameter.
pub fn parsed<T: FromStr<Err: Display>>(name: &str, text: Option<&str>) -> Result<Option<T>, Problem> {
    text.map(str::parse).transpose().map_err(|error| Problem::malformed(format!("{name}: {error}")))
}

/// Parses a boolean parameter, which defaults to `false`.
pub fn flag(name: &str, text: Option<&str>) -> Result<bool, Problem> {
    match text {
        None | Some("false" | "0") => Ok(false),
        Some("true" | "1") => Ok(true),
        Some(other) => Err(Problem::malformed(format!("{name}: {other:?} is not true or false, as in {name}=true"))),
    }
}

pub fn selector(text: Option<&str>) -> Result<Option<handfast_protocol::Selector>, Problem> {
    text.map(str::parse).transpose().map_err(|error| Problem::malformed(format!("selector: {error}")))
}
