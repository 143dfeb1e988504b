//! Sends and moves the messages of a batch, without a round trip for each.

use handfast_client::{Message, Protection, Received, SendOptions, Transaction};
use handfast_db::sql::Parameter;
use handfast_protocol::limits::CHUNK_BYTES_MAX;
use handfast_protocol::{GlobalId, Properties, QueueName, SIGNATURE_HEADER};

use crate::Parameters;
use crate::runner::failure::{Failure, FailureKind};
use crate::runner::limits::{MESSAGE_OVERHEAD_BYTES, SEND_BYTES};
use crate::runner::observer::{Reporter, WorkerStep};
use crate::runner::opening::require_plaintext;
use crate::telemetry::Span;

/// The `[send]` and `[move]` of a trigger file.
#[derive(Debug)]
pub struct Targets {
    pub send: Vec<QueueName>,
    pub send_key: Option<Parameter>,
    pub protection: Protection,
    pub move_to: Option<QueueName>,
}

/// A message with its order key.
type Keyed = (Message, Option<String>);

/// The sends and moves of one batch.
#[derive(Debug)]
pub struct Forwarding<'b> {
    /// The new messages for each queue of `[send]`, and their span.
    sends: Vec<(&'b QueueName, Vec<Keyed>, Option<Span>)>,
    moves: Vec<(&'b Received, QueueName)>,
}

impl Targets {
    pub fn forwarding(&self) -> Forwarding<'_> {
        Forwarding { sends: self.send.iter().map(|queue| (queue, Vec::new(), None)).collect(), moves: Vec::new() }
    }

    /// Adds a message to `forwarding`. `body` is present if there is a `send_key`.
    pub fn add<'b>(
        &self,
        forwarding: &mut Forwarding<'b>,
        (message, body): (&'b Received, Option<&Parameters<'_>>),
        transaction: GlobalId,
        reporter: &Reporter,
    ) -> Result<(), FailureKind> {
        let elsewhere = reporter.move_message(message);
        for (queue, sends, span) in forwarding.sends.iter_mut().filter(|_| elsewhere.is_none()) {
            // A ciphertext belongs to its signer (S23), so it can be sent on only if it has none and gets none.
            if !self.protection.is_none() || message.properties.has_header(SIGNATURE_HEADER) {
                require_plaintext(message)?;
            }
            let key = match self.send_key.as_ref().zip(body) {
                Some((field, body)) => Some(body.order_key(field)?),
                None => message.order_key.clone(),
            };
            let mut sent = reporter.mark_message(transaction, sent_on(message));
            if let Some(spans) = &reporter.spans {
                *span = span.take().or_else(|| spans.send(transaction, queue.as_str()));
                span.iter_mut().for_each(|span| span.add(&mut sent.properties));
            }
            let sent = sent.protect(&self.protection, queue.as_str(), key.as_deref());
            sends.push((sent.map_err(|cause| FailureKind::Unusable { error: cause.to_string() })?, key));
        }
        forwarding.moves.extend(elsewhere.or_else(|| self.move_to.clone()).map(|queue| (message, queue)));
        Ok(())
    }
}

impl Forwarding<'_> {
    /// With `with_commit`, the sends become part of the commit request if they fit into it. Then only the commit tells
    /// whether the server accepts them.
    pub async fn run(
        self,
        transaction: &mut Transaction,
        with_commit: bool,
        reporter: &Reporter,
    ) -> Result<(), Failure> {
        let (id, Forwarding { sends, moves }) = (transaction.id(), self);
        let all = || sends.iter().flat_map(|(_, sends, _)| sends);
        let with_commit = with_commit && fitting(all()) == all().count();
        // After a refusal the trigger repeats the work with separate sends, which tell whose fault it is.
        transaction.count_no_refusals();
        for (queue, mut sends, span) in sends {
            let mut sent = Ok(());
            while sent.is_ok() && !sends.is_empty() {
                let (messages, keys): (Vec<_>, Vec<_>) = sends.drain(..fitting(sends.iter())).unzip();
                let observed = if reporter.observer.is_some() { messages.clone() } else { Vec::new() };
                let steps = reporter.steps(observed.iter().map(|message| steps_of(queue, message)));
                let sending = async {
                    if !with_commit {
                        let options = SendOptions::new().each_key(keys);
                        return transaction.try_send_batch(queue.as_str(), messages, options).await.map(drop);
                    }
                    for (message, key) in messages.into_iter().zip(keys) {
                        match key {
                            Some(key) => transaction.send_keyed_with_commit(queue.as_str(), message, key),
                            None => transaction.send_with_commit(queue.as_str(), message),
                        }
                    }
                    Ok(())
                };
                sent = reporter.around(id, steps, sending).await;
            }
            if let Some(span) = span {
                span.sent(sent.is_ok());
            }
            sent?;
        }
        for moves in moves.chunk_by(|(_, one), (_, other)| one == other) {
            let (queue, messages): (_, Vec<_>) = (&moves[0].1, moves.iter().map(|(message, _)| *message).collect());
            let copy =
                |message: &&Received| Message { properties: message.properties.clone(), body: message.body.clone() };
            let observed: Vec<_> = messages.iter().filter(|_| reporter.observer.is_some()).map(copy).collect();
            let steps = reporter.steps(observed.iter().map(|message| steps_of(queue, message)));
            reporter.around(id, steps, transaction.move_batch(messages, queue.as_str())).await?;
        }
        Ok(())
    }
}

fn steps_of<'s>(queue: &'s QueueName, message: &'s Message) -> [WorkerStep<'s>; 2] {
    [WorkerStep::Sends { queue, message }, WorkerStep::Sent { queue, message }]
}

/// How many of the first messages fit into one request. A body of several chunks does not travel in the request.
fn fitting<'s>(sends: impl Iterator<Item = &'s Keyed>) -> usize {
    let mut bytes = 0;
    let has_room = |(message, _): &&(Message, _)| {
        let has_room = bytes < SEND_BYTES;
        bytes += MESSAGE_OVERHEAD_BYTES + message.body.len().min(CHUNK_BYTES_MAX);
        bytes += usize::try_from(message.properties.size()).unwrap_or(SEND_BYTES);
        has_room
    };
    sends.take_while(has_room).count()
}

/// Builds the message to forward. By convention its correlation id is the id of the first message in the chain. The
/// time limit and the signature are dropped, because they applied to the source queue.
fn sent_on(message: &Received) -> Message {
    let properties = &message.properties;
    let correlation_id = if properties.correlation_id.is_empty() {
        message.id.to_string().into()
    } else {
        properties.correlation_id.clone()
    };
    let mut properties =
        Properties { correlation_id, time_to_be_received: None, drop_expired: false, ..properties.clone() };
    properties.extension.retain(|(name, _)| name != SIGNATURE_HEADER);
    Message { properties, body: message.body.clone() }
}
