//! The way in which messages are sent. Their content is a [`Message`](crate::Message).

use std::time::Duration;

use handfast_protocol::{MessageId, Timestamp};
use handfast_wire::v1;
use handfast_wire::v1::new_message::Deliver;
use tokio::time::{Instant, sleep};

use crate::error::{RefusalCode, Refused, RequestError};
use crate::handfast::Handfast;
use crate::limits::PRODUCER_PAUSE_MIN;
use crate::message::Message;
use crate::outcome::NotCommitted;
use crate::queue_work::QueueWork;
use crate::receive::millis;
use crate::send::{self, Envelope, Outgoing, Schedule, SendError, Sent};
use crate::session::{Ask, Session, expect_answer};

/// The way in which messages are sent: see [`Handfast::send_with`].
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct SendOptions {
    when_full: WhenFull,
    deliver: Schedule,
    /// Empty: none.
    once: String,
}

/// The fate of a send to a queue that has no room for it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
#[non_exhaustive]
pub enum WhenFull {
    /// The send fails at once, with [`RefusalCode::QueueFull`].
    #[default]
    Refuse,
    /// The send waits for room, for at most so long.
    Wait(Duration),
}

pub(crate) const OLDER_THAN_TIMES: &str =
    "this server is older than times of delivery and sends with an id; start a newer version";

/// The first version of the protocol that knows them. An older server would ignore them without a word.
const TIMES_SINCE: u32 = 6;

impl SendOptions {
    pub fn new() -> SendOptions {
        SendOptions::default()
    }

    #[must_use]
    pub fn when_full(self, when_full: WhenFull) -> SendOptions {
        SendOptions { when_full, ..self }
    }

    /// Nobody can receive the message before so much time has passed, by the server's clock. Until then it waits in the part `+later`
    /// of its queue, and [`Handfast::cancel`] takes it back. It can wait 400 days at most.
    #[must_use]
    pub fn after(self, span: Duration) -> SendOptions {
        SendOptions { deliver: Schedule::All(Deliver::DeliverAfterMs(millis(span))), ..self }
    }

    /// The same with a point in time.
    #[must_use]
    pub fn at(self, time: Timestamp) -> SendOptions {
        SendOptions { deliver: Schedule::All(Deliver::DeliverAtMs(time.0)), ..self }
    }

    /// A point in time for each message of a batch, in their order, such as the `deliver_at` of received messages. A message without one
    /// is delivered at once.
    #[must_use]
    pub fn each_at(self, times: &[Option<Timestamp>]) -> SendOptions {
        let deliver = if times.iter().any(Option::is_some) { Schedule::Each(times.to_vec()) } else { Schedule::Now };
        SendOptions { deliver, ..self }
    }

    /// Sends once under an id of your own, however often you repeat it. A repetition gets the first ids, and [`Sent::repeated`] says so.
    /// Other messages, another queue or another [`Self::at`] under the same id are refused with [`RefusalCode::IdUsed`]. The server remembers an id for 24 hours, and a
    /// million of them at most. In a transaction there is no such id.
    #[must_use]
    pub fn once(self, id: impl Into<String>) -> SendOptions {
        SendOptions { once: id.into(), ..self }
    }
}

impl Handfast {
    /// [`Handfast::send`] with options.
    pub async fn send_with(&self, queue: &str, message: Message, options: SendOptions) -> Result<MessageId, SendError> {
        let ids = self.send_batch_with(queue, vec![message], options).await?;
        send::single(&self.session, &ids)
    }

    /// [`Handfast::send_batch`] with options.
    pub async fn send_batch_with(
        &self,
        queue: &str,
        messages: Vec<Message>,
        options: SendOptions,
    ) -> Result<Vec<MessageId>, SendError> {
        Ok(self.send_all(queue, messages, options).await?.ids)
    }

    /// Sends a message once under an id of your own: see [`SendOptions::once`].
    pub async fn send_once(&self, queue: &str, message: Message, id: &str) -> Result<Sent, SendError> {
        self.send_all(queue, vec![message], SendOptions::new().once(id)).await
    }

    /// [`Handfast::send_batch_with`], which also says whether the messages were there already.
    pub async fn send_all(&self, queue: &str, messages: Vec<Message>, options: SendOptions) -> Result<Sent, SendError> {
        options.judge(&self.session).await?;
        let send = || async {
            let copies = Outgoing::of(messages.iter().map(|message| (queue, message.clone())))?;
            let envelope = Envelope { once: options.once.clone(), ..Envelope::default() };
            send::send(&self.session, envelope, copies.deliver(&options.deliver)).await
        };
        options.send(&self.session, queue, &messages, send).await
    }

    /// Takes a message back that waits for its time, in a transaction of its own. The error says if it has arrived.
    pub async fn cancel(&self, queue: &str, id: MessageId) -> Result<(), SendError> {
        let mut transaction = self.begin().await?;
        transaction.cancel(queue, id).await?;
        transaction.commit().await.into_result().map_err(|error| not_cancelled(&error).into())
    }

    /// Waits until the queue has room for the messages, for at most so long. The server then keeps the room for a second, for a
    /// send over this `Handfast`. So a transaction can wait before its send.
    pub async fn wait_for_room(&self, queue: &str, messages: &[Message], wait: Duration) -> Result<(), RequestError> {
        wait_for_room(&self.session, queue, messages, wait).await
    }
}

fn not_cancelled(error: &NotCommitted) -> RequestError {
    let is_rolled_back = matches!(error, NotCommitted::RolledBack { .. });
    let code = if is_rolled_back { RefusalCode::RolledBack } else { RefusalCode::Unknown };
    RequestError::Refused(Refused { code, text: error.to_string(), expected: 0 })
}

impl SendOptions {
    /// Fails if the server would ignore an option.
    pub(crate) async fn judge(&self, session: &Session) -> Result<(), RequestError> {
        let is_plain = self.deliver == Schedule::Now && self.once.is_empty();
        if is_plain || session.connection().await?.version >= TIMES_SINCE {
            return Ok(());
        }
        Err(RequestError::Refused(Refused {
            code: RefusalCode::Invalid,
            text: OLDER_THAN_TIMES.to_owned(),
            expected: 0,
        }))
    }

    /// The time of the messages. Fails if there is an id too: `who` sends once without one.
    pub(crate) async fn without_id(&self, who: &str, session: &Session) -> Result<&Schedule, RequestError> {
        self.judge(session).await?;
        if self.once.is_empty() {
            return Ok(&self.deliver);
        }
        let text = format!("{who} sends once by itself; send without an id");
        Err(RequestError::Refused(Refused { code: RefusalCode::Invalid, text, expected: 0 }))
    }

    /// Messages for a transaction, which has no id of its own for them.
    pub(crate) async fn in_transaction(
        &self,
        work: &QueueWork,
        queue: &str,
        messages: Vec<Message>,
    ) -> Result<Outgoing, SendError> {
        let deliver = self.without_id("a transaction", &work.session).await?;
        if let WhenFull::Wait(wait) = self.when_full {
            wait_for_room(&work.session, queue, &messages, wait.min(work.patience())).await?;
        }
        Ok(Outgoing::of(messages.into_iter().map(|message| (queue, message)))?.deliver(deliver))
    }

    /// Calls `send`, which sends the messages: once, or until there is room for them. A send that was refused has had no effect, so
    /// it may be repeated even if the server goes away while this waits.
    pub(crate) async fn send<T, F>(
        &self,
        session: &Session,
        queue: &str,
        messages: &[Message],
        send: impl Fn() -> F,
    ) -> Result<T, SendError>
    where
        F: Future<Output = Result<T, SendError>>,
    {
        let WhenFull::Wait(wait) = self.when_full else { return send().await };
        let begun = Instant::now();
        loop {
            match send().await {
                Err(SendError::Request(error)) if error.code() == Some(RefusalCode::QueueFull) => {
                    match wait_for_room(session, queue, messages, wait.saturating_sub(begun.elapsed())).await {
                        Err(error) if error.is_indefinite() => sleep(PRODUCER_PAUSE_MIN).await,
                        waited => waited?,
                    }
                }
                sent => return sent,
            }
        }
    }
}

/// The request holds no body, so those who wait take no room from others (Q4).
async fn wait_for_room(
    session: &Session,
    queue: &str,
    messages: &[Message],
    wait: Duration,
) -> Result<(), RequestError> {
    let bytes = messages.iter().map(|message| message.properties.size() + message.body.len() as u64).sum();
    let messages = messages.len() as u64;
    let ask = v1::AskRoom { queue: queue.to_owned(), messages, bytes, wait_ms: millis(wait) };
    let answer = session.ask(Ask::AskRoom(ask)).await?;
    expect_answer!(session, answer, Done, "ask for room").map(drop)
}
