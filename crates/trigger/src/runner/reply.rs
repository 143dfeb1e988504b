//! The `[reply]` of a trigger file.

use bytes::Bytes;
use handfast_client::{Message, Protection, Received, SendOptions, Transaction};
use handfast_protocol::exact_byte_count;
use handfast_protocol::limits::BODY_BYTES_MAX;

use crate::runner::failure::FailureKind;

/// Replies if the request has a response queue. `body` is `None` for a result that no message can hold.
pub async fn reply(
    transaction: &mut Transaction,
    protection: &Protection,
    request: &Received,
    body: Option<Bytes>,
) -> Result<(), FailureKind> {
    if request.properties.response_queue.is_none() {
        return Ok(());
    }
    let body = body.ok_or_else(|| {
        let limit = exact_byte_count(BODY_BYTES_MAX as u64);
        FailureKind::Message {
            error: format!("the result exceeds the {limit} of a reply; select fewer rows or columns"),
        }
    })?;
    let (message, options) = (Message::bytes(body), SendOptions::new().protection(protection.clone()));
    transaction.reply_with(request, message.priority(request.properties.priority), options).await?;
    Ok(())
}
