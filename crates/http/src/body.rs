//! Reads request bodies within size and memory limits.

use std::sync::Arc;

use axum::body::Body;
use axum::extract::{FromRequest, Request};
use axum::http::{HeaderMap, header};
use bytes::{Bytes, BytesMut};
use handfast_protocol::UserId;
use serde::de::DeserializeOwned;
use tokio::time::timeout;
use tokio_stream::StreamExt;

use super::caller::principal_of;
use super::content_encoding::Compression;
use super::limits::{BATCH_BYTES_MAX, BODIES_KIB_MAX, BODY_PAUSE_MAX, SMALL_BODY_BYTES_MAX};
use super::memory_budget::{MemoryBudget, Reservation};
use super::{Gateway, Problem};

/// Reads request bodies, using a memory budget that all requests share.
#[derive(Debug)]
pub struct BodyReader {
    /// In KiB.
    budget: MemoryBudget,
    message_bytes_max: usize,
}

/// The kind of a body, which determines its size limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Content {
    Message,
    Messages,
    Definitions,
    /// Any other body, such as queue settings.
    Json,
}

/// A body that has been read. It holds its memory reservation until it is dropped.
#[derive(Debug)]
pub struct ReservedBody {
    pub bytes: Bytes,
    _reservation: Reservation,
}

/// Whether the body has this media type, whatever its parameters.
pub fn has_content_type(headers: &HeaderMap, kind: &[u8]) -> bool {
    let named = headers.get(header::CONTENT_TYPE).and_then(|named| named.as_bytes().split(|byte| *byte == b';').next());
    named.is_some_and(|named| named.trim_ascii().eq_ignore_ascii_case(kind))
}

impl BodyReader {
    pub fn new(message_bytes_max: usize) -> BodyReader {
        BodyReader { budget: MemoryBudget::new(BODIES_KIB_MAX), message_bytes_max }
    }

    fn bytes_max(&self, content: Content) -> usize {
        match content {
            Content::Message => self.message_bytes_max,
            Content::Messages => BATCH_BYTES_MAX,
            Content::Definitions => handfast_definitions::FILE_BYTES_MAX,
            Content::Json => SMALL_BODY_BYTES_MAX,
        }
    }

    fn too_large(&self, content: Content) -> Problem {
        let limit = self.bytes_max(content);
        Problem::too_large(match content {
            Content::Message => format!(
                "the body exceeds this server's limit of {limit} bytes; raise the limit with: handfast serve \
                 --max-body SIZE"
            ),
            Content::Messages => format!("the messages exceed {limit} bytes in total; send fewer at a time"),
            Content::Definitions | Content::Json => format!("the body exceeds this request's limit of {limit} bytes"),
        })
    }

    /// Reserves memory, then reads and decompresses the body. A body whose `Content-Length` is too large is rejected
    /// without being read.
    pub async fn take(
        &self,
        user: UserId,
        content: Content,
        headers: &HeaderMap,
        body: Body,
    ) -> Result<ReservedBody, Problem> {
        let limit = self.bytes_max(content);
        let length = headers.get(header::CONTENT_LENGTH).and_then(|length| length.to_str().ok()?.parse::<usize>().ok());
        let length = length.unwrap_or(limit);
        if length > limit {
            return Err(self.too_large(content));
        }
        let compression = Compression::of(headers)?;
        let expected = if compression.is_some() { limit } else { length };
        let reservation = self.budget.take(user, expected.div_ceil(1 << 10)).await;
        let mut bytes = self.read(content, body).await?;
        if let Some(compression) = compression.filter(|_| !bytes.is_empty()) {
            bytes = compression.decompress(bytes, limit + 1).await?;
        }
        if bytes.len() > limit {
            return Err(self.too_large(content));
        }
        Ok(ReservedBody { bytes, _reservation: reservation })
    }

    async fn read(&self, content: Content, body: Body) -> Result<Bytes, Problem> {
        let (mut parts, mut bytes) = (body.into_data_stream(), BytesMut::new());
        loop {
            let part = timeout(BODY_PAUSE_MAX, parts.next()).await;
            let part = part.map_err(|_| Problem::malformed("timed out waiting for the rest of the body"))?;
            let Some(part) = part else { return Ok(bytes.freeze()) };
            let part = part.map_err(|error| Problem::malformed(format!("incomplete body: {error}")))?;
            if bytes.len() + part.len() > self.bytes_max(content) {
                return Err(self.too_large(content));
            }
            bytes.extend_from_slice(&part);
        }
    }
}

/// The body of a request, which its handler reads once it has checked the rest.
#[derive(Debug)]
pub struct RequestBody {
    reader: Arc<BodyReader>,
    user: UserId,
    headers: HeaderMap,
    body: Body,
}

impl FromRequest<Gateway> for RequestBody {
    type Rejection = Problem;

    async fn from_request(request: Request, gateway: &Gateway) -> Result<RequestBody, Problem> {
        let (parts, body) = request.into_parts();
        let (reader, user) = (Arc::clone(&gateway.bodies), principal_of(&parts)?.user);
        Ok(RequestBody { reader, user, headers: parts.headers, body })
    }
}

impl RequestBody {
    pub async fn take(self, content: Content) -> Result<ReservedBody, Problem> {
        self.reader.take(self.user, content, &self.headers, self.body).await
    }

    /// Reads a JSON body regardless of its content type, because curl sends a form type by default. An empty body
    /// yields the default value.
    pub async fn json<T: Default + DeserializeOwned>(self, example: &str) -> Result<T, Problem> {
        let taken = self.take(Content::Json).await?;
        if matches!(taken.bytes.trim_ascii(), b"" | b"null") {
            return Ok(T::default());
        }
        let json = taken.bytes.strip_prefix("\u{feff}".as_bytes()).unwrap_or(&taken.bytes);
        serde_json::from_slice(json)
            .map_err(|error| Problem::malformed(format!("invalid body: {error}; expected JSON such as {example}")))
    }
}

#[cfg(test)]
mod tests {
    use std::convert::Infallible;

    use futures_util::FutureExt;

    use super::*;

    #[tokio::test]
    async fn s16_slow_bodies_of_one_user_leave_capacity_for_others() {
        let (bodies, headers) = (BodyReader::new(64 << 20), HeaderMap::new());
        let stalled = || Body::from_stream(tokio_stream::pending::<Result<Bytes, Infallible>>());
        let slow = |user| bodies.take(user, Content::Message, &headers, stalled());
        let mut of_ann: Vec<_> = (0..4).map(|_| Box::pin(slow(UserId(1)))).collect();
        assert!(of_ann.iter_mut().all(|slow| slow.now_or_never().is_none()));
        let quick = bodies.take(UserId(2), Content::Message, &headers, Body::from("1")).now_or_never();
        assert_eq!(quick.expect("other users still have capacity").unwrap().bytes, "1");
    }
}
