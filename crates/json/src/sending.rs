//! JSON records for the results of sending, importing and cancelling messages.

use handfast_client::{Bytes, Reach};
use serde::Serialize;
use utoipa::ToSchema;

use crate::encoded::Encoded;

/// The result of sending a message.
#[derive(Debug, Serialize, ToSchema)]
pub struct MessageSent<'a> {
    pub queue: &'a str,
    pub sent: u64,
    pub skipped: u64,
    pub ids: Vec<String>,
    /// Present if the sender has waited for the message to reach its queue.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reach: Option<ReachRecord>,
}

/// How far a sent message has come.
#[derive(Debug, Serialize, ToSchema)]
pub struct ReachRecord {
    /// `reached`, `failed`, `pending` or `unknown`.
    state: &'static str,
    /// The class of the failure.
    class: Option<&'static str>,
    /// The remote's explanation of a failure, or the reason why the state is unknown.
    error: Option<String>,
}

impl From<&Reach> for ReachRecord {
    fn from(reach: &Reach) -> ReachRecord {
        let (state, class, error) = match reach {
            Reach::Reached => ("reached", None, None),
            Reach::Pending => ("pending", None, None),
            Reach::Failed { class, text } => ("failed", Some(class.as_str()), Some(text.clone())),
            Reach::Unknown(error) => ("unknown", None, Some(error.to_string())),
            _ => ("unknown", None, None),
        };
        ReachRecord { state, class, error: error.filter(|text| !text.is_empty()) }
    }
}

/// The result of cancelling a scheduled message before its delivery time.
#[derive(Debug, Serialize, ToSchema)]
pub struct MessageCancelled<'a> {
    pub queue: &'a str,
    pub cancelled: u64,
    pub id: String,
}

/// The result of a bulk import.
#[derive(Debug, Serialize)]
pub struct MessagesImported<'a> {
    pub queue: &'a str,
    pub sent: u64,
    /// The number of messages skipped because an earlier run of the same producer had already sent them.
    pub skipped: u64,
}

/// The result of a dry run of a bulk import.
#[derive(Debug, Serialize)]
pub struct ImportPreview<'a> {
    pub queue: &'a str,
    pub messages: u64,
    /// A human-readable description of the detected input format.
    pub recognised: String,
    pub first: Vec<PreviewRecord>,
}

/// A message that the import would send.
#[derive(Debug, Serialize)]
pub struct PreviewRecord {
    line: u64,
    body: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    body_encoding: Option<&'static str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    key: Option<String>,
}

impl PreviewRecord {
    pub fn new(line: u64, body: &Bytes, key: Option<String>) -> PreviewRecord {
        let body = Encoded::new(body);
        PreviewRecord { line, body: body.text, body_encoding: body.encoding, key }
    }

    pub fn body(&self) -> &str {
        &self.body
    }

    pub fn key(&self) -> Option<&str> {
        self.key.as_deref()
    }
}
