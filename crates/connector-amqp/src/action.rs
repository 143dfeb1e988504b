//! `[amqp]`: sends each message to a broker, and waits for its outcome.

use std::sync::{Mutex, MutexGuard, PoisonError};

use fe2o3_amqp_types::definitions::Role;
use handfast_client::Received;
use handfast_connector::{Action, Delivery, Field, Outcome, async_trait};
use handfast_protocol::MessageId;
use percent_encoding::{NON_ALPHANUMERIC, percent_encode};
use tokio::time::{Instant, timeout_at};

use crate::broker::{Broker, Routing};
use crate::connection::Connection;
use crate::failure::Failure;
use crate::handshake::attach;
use crate::limits::ROUTING_KEY_BYTES_MAX;
use crate::mapping::{routing_key, to_amqp};
use crate::sending::Sending;

#[derive(Debug)]
pub struct AmqpAction {
    broker: Broker,
    /// The connections that no worker uses now. There are never more than workers.
    idle: Mutex<Vec<Publisher>>,
}

#[derive(Debug)]
struct Publisher {
    connection: Connection,
    link: Sending,
    /// The message whose outcome did not arrive in time. The next try waits for it instead of sending the message
    /// again, so that a slow broker does not get a copy for each try.
    awaited: Option<MessageId>,
}

#[async_trait]
impl Action for AmqpAction {
    fn destination(&self) -> String {
        self.broker.to_string()
    }

    fn fields(&self) -> &[Field] {
        match &self.broker.routing {
            Some(Routing::Field(field)) => std::slice::from_ref(field),
            _ => &[],
        }
    }

    async fn perform(&self, delivery: Delivery<'_>) -> Outcome {
        let answer = self.send(delivery).await;
        let is_answered = answer.is_ok();
        match answer.flatten() {
            Ok(()) => Outcome::Done,
            Err(Failure::Unavailable(reason)) if is_answered => Outcome::Deferred(self.broker.loggable(&reason)),
            Err(Failure::Unavailable(reason)) => Outcome::Wait(self.broker.loggable(&reason)),
            Err(Failure::Refused(reason)) => Outcome::Stop(self.broker.loggable(&reason)),
            Err(Failure::Declined(reason)) => Outcome::Failed(self.broker.loggable(&reason)),
            Err(Failure::Impossible(reason)) => Outcome::Rejected(self.broker.loggable(&reason)),
        }
    }
}

impl AmqpAction {
    pub(crate) fn new(broker: Broker) -> AmqpAction {
        AmqpAction { broker, idle: Mutex::default() }
    }

    /// The address with the message's routing key, unless the link has the address.
    fn address_of(&self, delivery: Delivery<'_>) -> Result<Option<String>, Failure> {
        let key = match &self.broker.routing {
            None => return Ok(None),
            Some(Routing::Kept) => routing_key(&delivery.message.properties),
            Some(Routing::Field(_)) => delivery.values.first().map(String::as_bytes),
        };
        match key.unwrap_or_default() {
            [] => Ok(Some(self.broker.address.clone())),
            key if key.len() > ROUTING_KEY_BYTES_MAX => {
                Err(Failure::Impossible(format!("its routing key has more than {ROUTING_KEY_BYTES_MAX} bytes")))
            }
            key => Ok(Some(format!("{}/{}", self.broker.address, percent_encode(key, NON_ALPHANUMERIC)))),
        }
    }

    /// Returns the message's outcome, or fails if the broker gives none.
    async fn send(&self, delivery: Delivery<'_>) -> Result<Result<(), Failure>, Failure> {
        let (message, to, deadline) = (delivery.message, self.address_of(delivery)?, Instant::now() + delivery.timeout);
        let late = |what: &str| Failure::Unavailable(format!("the broker {what} within the trigger's timeout"));
        let mut publisher = match self.take_idle(message.id) {
            Some(publisher) => publisher,
            None => timeout_at(deadline, Publisher::open(&self.broker)).await.map_err(|_| late("did not answer"))??,
        };
        let outcome = timeout_at(deadline, publisher.publish(message, to)).await;
        publisher.awaited = publisher.link.has_begun().then_some(message.id);
        let (outcome, is_usable) = match outcome {
            Ok(outcome) => (Ok(outcome?), publisher.awaited.is_none()),
            Err(_) if publisher.link.has_unsent() => {
                (Err(late("is full or has a resource alarm: it took no message")), true)
            }
            Err(_) => (Err(late("did not confirm the message")), true),
        };
        self.idle().extend(is_usable.then_some(publisher));
        outcome
    }

    /// Prefers the connection that has this message already. Drops one that is of no use, to make room for a new one.
    fn take_idle(&self, message: MessageId) -> Option<Publisher> {
        let mut idle = self.idle();
        let awaiting = |id| idle.iter().position(|publisher| publisher.awaited == id);
        let index = awaiting(Some(message)).or_else(|| awaiting(None)).or_else(|| idle.len().checked_sub(1))?;
        let mut publisher = idle.swap_remove(index);
        let is_usable = publisher.awaited.map_or_else(|| publisher.catch_up().is_ok(), |awaited| awaited == message);
        is_usable.then_some(publisher)
    }

    fn idle(&self) -> MutexGuard<'_, Vec<Publisher>> {
        self.idle.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Publisher {
    async fn open(broker: &Broker) -> Result<Publisher, Failure> {
        let (connection, agreed) = attach(broker, Role::Sender).await?;
        Ok(Publisher { connection, link: Sending::new(&agreed, broker.routing.is_some()), awaited: None })
    }

    /// Reads what arrived while the connection was idle, so that an old error is not blamed on the next message.
    fn catch_up(&mut self) -> Result<(), Failure> {
        while let Some(frame) = self.connection.reader.arrived()? {
            self.link.on_frame(frame.body)?;
        }
        Ok(())
    }

    /// Returns the message's outcome, or fails if the connection is lost.
    async fn publish(&mut self, message: &Received, to: Option<String>) -> Result<Result<(), Failure>, Failure> {
        if self.awaited.is_none() {
            let encoded = to_amqp(message.id, &message.properties, message.order_key.as_deref(), &message.body, to);
            let started =
                encoded.map_err(|error| Failure::Impossible(error.0)).and_then(|bytes| self.link.start(bytes));
            if started.is_err() {
                return Ok(started);
            }
        }
        loop {
            while let Some(frame) = self.link.next_frame()? {
                self.connection.send_frame(frame)?;
            }
            if let Some(outcome) = self.link.on_frame(self.connection.reader.frame().await?.body)? {
                return Ok(outcome);
            }
        }
    }
}
