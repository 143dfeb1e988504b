//! Commands, and the JSON form of messages.

use std::fmt::Display;
use std::str::FromStr;
use std::time::Duration;

use base64::prelude::{BASE64_STANDARD, Engine};
use handfast_client::{
    DeliveryOptions, Message, Priority, PrivateKey, Protection, PublicKey, QueueName, Received, SendOptions, Timestamp,
    WhenFull,
};
use serde::Deserialize;
use serde_json::{Value, json};

use crate::failure::Failure;

/// The fields of all commands.
#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Command {
    pub id: u64,
    pub op: String,
    pub on: String,
    pub name: String,
    pub elsewhere: bool,
    pub command: u64,
    pub url: Option<String>,
    pub queue: String,
    pub server: Option<String>,
    messages: Vec<NewMessage>,
    pub message: String,
    after_ms: Option<u64>,
    at_ms: Option<u64>,
    wait_ms: u64,
    pub once: Option<String>,
    express: bool,
    acknowledge: Vec<String>,
    acknowledge_to: Option<String>,
    time_to_reach_queue_ms: Option<u64>,
    journal: bool,
    dead_letter_at_source: bool,
    pub wait_reached_ms: Option<u64>,
    pub reply_to: Option<String>,
    pub topic: String,
    r#where: Vec<String>,
    pub with_commit: bool,
    pub max: Option<usize>,
    pub key: Option<String>,
    pub place: Option<String>,
    pub after: Option<String>,
    pub before: Option<String>,
    pub held: bool,
    pub timeout_ms: Option<u64>,
    pub transaction: String,
    pub token: String,
    pub blame: Option<String>,
    pub text: String,
    pub producer: String,
    pub take_over: bool,
    pub max_attempts: Option<u32>,
    pub xid: (u32, String, String),
    pub resource: String,
    pub connection: String,
    pub execute: Option<String>,
    /// The Rust drivers never begin a transaction by themselves.
    #[serde(rename = "autocommit")]
    _autocommit: bool,
    pub sql: String,
    pub value: Option<String>,
    sign: Option<String>,
    encrypt_to: Option<String>,
    pub encrypt: bool,
    pub trust: Option<String>,
    pub signed_for: Option<String>,
    pub keys: Vec<String>,
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct NewMessage {
    body: String,
    label: String,
    correlation_id: String,
    response_queue: Option<String>,
    priority: Option<u8>,
    time_to_be_received_ms: Option<u64>,
    drop_expired: bool,
    headers: Vec<(String, String)>,
    key: Option<String>,
}

impl Command {
    pub fn wait(&self) -> Duration {
        Duration::from_millis(self.wait_ms)
    }

    pub fn messages(&self) -> Result<Vec<Message>, Failure> {
        self.messages.iter().map(NewMessage::message).collect()
    }

    pub fn protection(&self) -> Result<Protection, Failure> {
        let sign = self.sign.as_ref().map(PrivateKey::read).transpose().map_err(Failure::invalid)?;
        Ok(Protection::new(sign, self.encrypt_to.as_ref().map(PublicKey::read).transpose().map_err(Failure::invalid)?))
    }

    /// The messages for a call that takes no options.
    pub fn protected_messages(&self) -> Result<Vec<Message>, Failure> {
        let protection = self.protection()?;
        let protect = |given: &NewMessage| {
            given.message()?.protect(&protection, &self.queue, given.key.as_deref()).map_err(Failure::invalid)
        };
        self.messages.iter().map(protect).collect()
    }

    pub fn only_message(&self) -> Result<Message, Failure> {
        self.messages()?.pop().ok_or_else(|| Failure::driver("the command has no message"))
    }

    pub fn conditions(&self) -> Vec<&str> {
        self.r#where.iter().map(String::as_str).collect()
    }

    pub fn keys(&self) -> Vec<Option<String>> {
        self.messages.iter().map(|message| message.key.clone()).collect()
    }

    fn delivery(&self) -> Result<DeliveryOptions, Failure> {
        let mut delivery = DeliveryOptions::default();
        if !self.acknowledge.is_empty() {
            delivery.acknowledge = parse(&self.acknowledge.join(","))?;
        }
        delivery.acknowledge_to =
            self.acknowledge_to.as_deref().map(handfast_client::queue_name).transpose().map_err(Failure::invalid)?;
        delivery.time_to_reach_queue = self.time_to_reach_queue_ms.map(Duration::from_millis);
        (delivery.journal, delivery.dead_letter_at_source) = (self.journal, self.dead_letter_at_source);
        Ok(delivery)
    }

    pub fn send_options(&self) -> Result<SendOptions, Failure> {
        let mut options =
            SendOptions::new().each_key(self.keys()).delivery(self.delivery()?).protection(self.protection()?);
        if let Some(span) = self.after_ms {
            options = options.after(Duration::from_millis(span));
        }
        if let Some(time) = self.at_ms {
            options = options.at(Timestamp(time));
        }
        if let Some(id) = &self.once {
            options = options.once(id);
        }
        if self.express {
            options = options.express();
        }
        Ok(if self.wait_ms > 0 { options.when_full(WhenFull::Wait(self.wait())) } else { options })
    }

    pub fn unsupported(&self) -> Failure {
        Failure::driver(format!("{} is not supported on {}", self.op, self.on))
    }
}

impl NewMessage {
    fn message(&self) -> Result<Message, Failure> {
        let bytes = |text| BASE64_STANDARD.decode(text).map_err(Failure::driver);
        let mut message = Message::bytes(bytes(&self.body)?).label(&self.label);
        message = message.correlation_id(bytes(&self.correlation_id)?);
        if let Some(queue) = &self.response_queue {
            message = message.response_queue(handfast_client::queue_name(queue).map_err(Failure::invalid)?);
        }
        if let Some(priority) = self.priority {
            message = message.priority(Priority::new(priority).ok_or_else(|| Failure::invalid("no such priority"))?);
        }
        if let Some(span) = self.time_to_be_received_ms {
            message = message.time_to_be_received(Duration::from_millis(span));
        }
        for (name, value) in &self.headers {
            message = message.header(name, bytes(value)?);
        }
        Ok(if self.drop_expired { message.drop_expired() } else { message })
    }
}

pub fn parse<T: FromStr<Err: Display>>(text: &str) -> Result<T, Failure> {
    text.parse().map_err(Failure::invalid)
}

pub fn describe(received: &Received) -> Value {
    crate::lock(&crate::protection::RECEIVED).insert(received.id.to_string(), received.clone());
    let properties = &received.properties;
    let headers = properties.extension.iter().map(|(name, value)| (name, BASE64_STANDARD.encode(value)));
    let dead_letter = received.dead_letter.as_ref().map(
        |letter| json!({ "queue": letter.queue.as_str(), "reason": letter.reason.to_string(), "error": letter.error }),
    );
    json!({
        "id": received.id.to_string(),
        "body": BASE64_STANDARD.encode(&received.body),
        "label": properties.label,
        "correlation_id": BASE64_STANDARD.encode(&properties.correlation_id),
        "response_queue": properties.response_queue.as_ref().map(QueueName::as_str),
        "priority": properties.priority.get(),
        "headers": headers.collect::<Vec<_>>(),
        "key": received.order_key,
        "encrypted_for": received.encrypted_for().map(|key| key.to_string()),
        "attempts": received.attempts,
        "abandoned": received.abandoned,
        "deliveries": received.deliveries(),
        "redelivered": received.redelivered(),
        "place": received.place.to_string(),
        "deliver_at_ms": received.deliver_at.map(|time| time.0),
        "dead_letter": dead_letter,
        "acknowledgment_class": received.acknowledgment_class.map(|class| class.to_string()),
        "class_number": received.acknowledgment_class.map(|class| class.number()),
        "topic": received.topic.as_ref().map(ToString::to_string),
    })
}
