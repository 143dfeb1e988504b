//! The `[reply]` of a trigger file.

use bytes::Bytes;
use handfast_client::{Message, Received, Transaction};
use handfast_protocol::exact_byte_count;
use handfast_protocol::limits::BODY_BYTES_MAX;

use crate::runner::failure::FailureKind;

/// Replies if the request has a response queue. `body` is `None` for a result that no message can hold.
pub async fn reply(transaction: &mut Transaction, request: &Received, body: Option<Bytes>) -> Result<(), FailureKind> {
    if request.properties.response_queue.is_none() {
        return Ok(());
    }
    let body = body.ok_or_else(|| {
        let limit = exact_byte_count(BODY_BYTES_MAX as u64);
        FailureKind::Message {
            error: format!("the result exceeds the {limit} of a reply; select fewer rows or columns"),
        }
    })?;
    transaction.reply(request, Message::bytes(body).priority(request.properties.priority)).await?;
    Ok(())
}
