//! Peeking: reading messages without removing or locking them.

use bytes::Bytes;
use handfast_wire::v1;

use crate::admin::or_older;
use crate::body;
use crate::error::RequestError;
use crate::handfast::Handfast;
use crate::position::QueuePosition;
use crate::session::{Ask, expect_response};
use crate::view::PeekedMessage;

/// The default page size.
const PAGE: u32 = 100;

/// Selects the messages to peek at. The default is the first 100 available messages, without bodies.
#[derive(Debug, Clone)]
pub struct PeekOptions {
    after: Option<QueuePosition>,
    before: Option<QueuePosition>,
    limit: u32,
    body_bytes: u32,
    held: bool,
}

impl Default for PeekOptions {
    fn default() -> PeekOptions {
        PeekOptions { after: None, before: None, limit: PAGE, body_bytes: 0, held: false }
    }
}

impl PeekOptions {
    pub fn new() -> PeekOptions {
        PeekOptions::default()
    }

    /// Starts the page after this position.
    #[must_use]
    pub fn after(self, after: QueuePosition) -> PeekOptions {
        PeekOptions { after: Some(after), before: None, ..self }
    }

    /// Ends the page just before this position.
    #[must_use]
    pub fn before(self, before: QueuePosition) -> PeekOptions {
        PeekOptions { before: Some(before), after: None, ..self }
    }

    #[must_use]
    pub fn limit(self, limit: u32) -> PeekOptions {
        PeekOptions { limit, ..self }
    }

    /// Includes up to this many bytes of each body.
    #[must_use]
    pub fn body_bytes(self, body_bytes: u32) -> PeekOptions {
        PeekOptions { body_bytes, ..self }
    }

    /// Includes messages locked by transactions. [`PeekedMessage::held_by`] identifies the transaction.
    #[must_use]
    pub fn held(self, held: bool) -> PeekOptions {
        PeekOptions { held, ..self }
    }
}

impl Handfast {
    /// Returns one page of a queue's messages, in delivery order.
    pub async fn peek_with(&self, queue: &str, options: PeekOptions) -> Result<Vec<PeekedMessage>, RequestError> {
        let PeekOptions { after, before, limit, body_bytes, held } = options;
        let (queue, after) = (queue.to_owned(), after.map(|place| place.0));
        let answer = match before {
            None => self.session.send_request(Ask::Peek(v1::Peek { queue, after, limit, body_bytes, held })).await?,
            Some(before) => {
                let ask = v1::PeekBack { queue, before: Some(before.0), limit, body_bytes, held };
                let older = "this server is too old to peek backwards; upgrade the server";
                self.session.send_request(Ask::PeekBack(ask)).await.map_err(|error| or_older(error, older))?
            }
        };
        let peeked = expect_response!(self.session, answer, Peeked, "peek")?;
        let messages = peeked.messages.into_iter().map(PeekedMessage::try_from).collect::<Result<Vec<_>, _>>();
        messages.map_err(|malformed| self.session.unreadable(malformed))
    }

    /// Returns one page of a queue's unlocked messages, in delivery order.
    pub async fn peek(
        &self,
        queue: &str,
        after: Option<QueuePosition>,
        limit: u32,
        body_bytes: u32,
    ) -> Result<Vec<PeekedMessage>, RequestError> {
        self.peek_with(queue, PeekOptions { after, limit, body_bytes, ..PeekOptions::default() }).await
    }

    /// Returns up to `limit` unlocked messages immediately before a position, in delivery order.
    pub async fn peek_before(
        &self,
        queue: &str,
        before: QueuePosition,
        limit: u32,
        body_bytes: u32,
    ) -> Result<Vec<PeekedMessage>, RequestError> {
        self.peek_with(queue, PeekOptions::new().before(before).limit(limit).body_bytes(body_bytes)).await
    }

    /// Downloads the complete body of a peeked message if it is stored separately. Otherwise returns the peeked bytes.
    pub async fn peeked_body(&self, peeked: &PeekedMessage) -> Result<Bytes, RequestError> {
        if peeked.apart_body == 0 {
            return Ok(peeked.message.body.clone());
        }
        body::read(&self.session, peeked.apart_body, peeked.body_length).await
    }

    /// Like [`Self::peeked_body`], but downloads only the first 256 KiB chunk, so previewing a large body is cheap.
    pub async fn peeked_body_begin(&self, peeked: &PeekedMessage) -> Result<Bytes, RequestError> {
        if peeked.apart_body == 0 {
            return Ok(peeked.message.body.clone());
        }
        let answer =
            self.session.send_request(Ask::ReadBody(v1::ReadBody { body: peeked.apart_body, part: 0 })).await?;
        expect_response!(self.session, answer, BodyPart, "read body").map(|part| part.bytes)
    }
}
