//! Sends the input messages as the run releases them. A producer sequence makes each send exactly-once across server
//! crashes (P24).

use handfast_checker::history::{Event, EventKind, Op};
use handfast_client::{Handfast, Message, SendOptions};
use tokio::sync::{mpsc, watch};

use crate::error::CrashTestError;
use crate::messages::Outgoing;
use crate::worker_recorder::{history_message, now};

/// The name of the sender in the history.
const SENDER: &str = "sender";

/// The messages of a run, and their queue.
pub struct Input {
    pub queue: String,
    pub outgoing: Box<dyn Iterator<Item = Outgoing> + Send>,
    /// The most messages of one send. A trigger finds a full batch only if messages arrive faster than it works.
    pub group: usize,
    pub options: SendOptions,
}

/// Sends the messages, never more than `allowed` so far. Reports each step to `steps` and the number of sent messages
/// to `sent`. Ends when all are sent, or all that are allowed when that channel closes.
pub async fn send_all(
    handfast: Handfast,
    Input { queue, outgoing, group, options }: Input,
    mut allowed: watch::Receiver<u64>,
    sent: watch::Sender<u64>,
    steps: mpsc::UnboundedSender<Event>,
) -> Result<(), CrashTestError> {
    // A process of the history runs one operation at a time, so each position in a group has a name of its own.
    let record = |ops: &[Op], kind: fn(Op) -> EventKind| {
        for (position, op) in ops.iter().enumerate() {
            let process = if position == 0 { SENDER.to_owned() } else { format!("{SENDER}.{position}") };
            // The run reads the steps at its end, even if it fails.
            steps.send(Event { at: now(), process, what: kind(op.clone()) }).ok();
        }
    };
    let producer = handfast.producer(SENDER).await?;
    let (mut done, mut outgoing) = (0, outgoing.peekable());
    while outgoing.peek().is_some() {
        let Ok(allowed) = allowed.wait_for(|allowed| *allowed > done as u64).await.map(|allowed| *allowed) else {
            break;
        };
        let next: Vec<Outgoing> = outgoing.by_ref().take(group.min(allowed as usize - done)).collect();
        let messages: Vec<Message> = next.iter().map(Outgoing::message).collect();
        let op = |message: &Message| {
            let message = history_message(&message.properties, &message.body);
            Op::Send { transaction: None, queue: queue.clone(), message }
        };
        let ops: Vec<Op> = messages.iter().map(op).collect();
        let options = options.clone().each_key(next.iter().map(|outgoing| outgoing.order_key.clone()).collect());
        record(&ops, EventKind::Invoke);
        producer.send_as_with(done as u64, 0, &queue, messages, options).await?;
        record(&ops, EventKind::Ok);
        done += next.len();
        sent.send_replace(done as u64);
    }
    Ok(())
}
