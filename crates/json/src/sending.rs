//! The answers to somebody who sends messages.

use handfast_client::Bytes;
use serde::Serialize;
use utoipa::ToSchema;

use crate::encoded::Encoded;

/// A message that was sent.
#[derive(Debug, Serialize, ToSchema)]
pub struct MessageSent<'a> {
    pub queue: &'a str,
    pub sent: u64,
    pub skipped: u64,
    pub ids: Vec<String>,
}

/// A message that was taken back before its time had come.
#[derive(Debug, Serialize, ToSchema)]
pub struct MessageCancelled<'a> {
    pub queue: &'a str,
    pub cancelled: u64,
    pub id: String,
}

/// Many messages that were sent.
#[derive(Debug, Serialize)]
pub struct MessagesImported<'a> {
    pub queue: &'a str,
    pub sent: u64,
    /// Messages that an earlier run of the same producer had sent.
    pub skipped: u64,
}

/// Many messages that would be sent.
#[derive(Debug, Serialize)]
pub struct ImportPreview<'a> {
    pub queue: &'a str,
    pub messages: u64,
    /// The form of the input, for people.
    pub recognised: String,
    pub first: Vec<PreviewRecord>,
}

/// A message that would be sent.
#[derive(Debug, Serialize)]
pub struct PreviewRecord {
    line: u64,
    body: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    body_encoding: Option<&'static str>,
}

impl PreviewRecord {
    pub fn new(line: u64, body: &Bytes) -> PreviewRecord {
        let body = Encoded::new(body);
        PreviewRecord { line, body: body.text, body_encoding: body.encoding }
    }

    pub fn body(&self) -> &str {
        &self.body
    }
}
