//! Sends the input messages as the run releases them. A producer sequence makes each send exactly-once across server
//! crashes (P24).

use handfast_checker::history::{Event, EventKind, Op};
use handfast_client::Handfast;
use tokio::sync::{mpsc, watch};

use crate::error::CrashTestError;
use crate::messages::Outgoing;
use crate::worker_recorder::{history_message, now};

/// The name of the sender in the history.
const SENDER: &str = "sender";

/// Sends the messages, never more than `allowed` so far. Reports each step to `steps` and the number of sent messages to `sent`.
/// Ends when all are sent.
pub async fn send_all(
    handfast: Handfast,
    queue: String,
    outgoing: Vec<Outgoing>,
    mut allowed: watch::Receiver<u64>,
    sent: watch::Sender<u64>,
    steps: mpsc::UnboundedSender<Event>,
) -> Result<(), CrashTestError> {
    // The run reads the steps at its end, even if it fails.
    let record = |what| steps.send(Event { at: now(), process: SENDER.to_owned(), what }).ok();
    let mut producer = handfast.producer(SENDER).await?;
    for (number, outgoing) in (1..).zip(&outgoing) {
        if allowed.wait_for(|allowed| *allowed >= number).await.is_err() {
            break;
        }
        let message = outgoing.message();
        let sent_message = history_message(&message.properties, &message.body);
        let op = Op::Send { transaction: None, queue: queue.clone(), message: sent_message };
        record(EventKind::Invoke(op.clone()));
        producer.send(&queue, message).await?;
        record(EventKind::Ok(op));
        sent.send_replace(number);
    }
    Ok(())
}
