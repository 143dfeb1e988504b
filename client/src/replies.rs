//! Sends replies.

use handfast_protocol::MessageId;
use handfast_wire::v1;

use crate::admin::or_older;
use crate::error::{RefusalCode, Refused, RequestError};
use crate::handfast::Handfast;
use crate::message::Received;
use crate::send::{Outgoing, SendError};
use crate::session::{Ask, Session, expect_response};

pub(crate) const OLDER_THAN_REPLIES: &str =
    "this server is too old for replies and temporary queues; upgrade the server";

/// The first protocol version with replies and temporary queues.
const REPLIES_SINCE: u32 = 10;

impl Handfast {
    /// Fails if the server is too old for replies. Used by triggers.
    #[doc(hidden)]
    pub async fn check_replies(&self) -> Result<(), RequestError> {
        if self.session.connection().await?.version >= REPLIES_SINCE {
            return Ok(());
        }
        let text = OLDER_THAN_REPLIES.to_owned();
        Err(RequestError::Refused(Refused { code: RefusalCode::Invalid, text, expected: 0 }))
    }
}

/// `reply` has one message.
pub async fn send(
    session: &Session,
    transaction: v1::Transaction,
    request: &Received,
    reply: Outgoing,
) -> Result<Option<MessageId>, SendError> {
    if request.properties.response_queue.is_none() {
        return Ok(None);
    }
    let (mut messages, staged_on) = match reply.whole() {
        Ok(messages) => (messages, None),
        Err(reply) => Box::pin(reply.staged(session)).await?,
    };
    let ask = Ask::SendReply(v1::SendReply {
        transaction: Some(transaction),
        request_id: request.id.to_string(),
        request_key: Some(request.place.0),
        message: messages.pop(),
    });
    let answer = session.start_ask(ask, staged_on).await?.await.map_err(|error| or_older(error, OLDER_THAN_REPLIES))?;
    let ids = expect_response!(session, answer, Sent, "reply")?.message_ids(1);
    Ok(ids.map_err(|malformed| session.unreadable(malformed))?.pop())
}
