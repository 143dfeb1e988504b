//! JSON records for the results of sending, importing and cancelling messages.

use handfast_client::Bytes;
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
