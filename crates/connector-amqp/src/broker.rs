//! An address at a broker, with the credentials for it.

use std::fmt;

use handfast_connector::{Endpoint, Field, excerpt, once_id};

#[derive(Debug)]
pub struct Broker {
    pub endpoint: Endpoint,
    pub virtual_host: Option<String>,
    pub address: String,
    /// Set if each message has its own routing key. The address is then that of an exchange of RabbitMQ.
    pub routing: Option<Routing>,
}

/// Where the routing key of a message comes from.
#[derive(Debug)]
pub enum Routing {
    /// The one with which it came from RabbitMQ.
    Kept,
    Field(Field),
}

impl Broker {
    /// The SASL mechanism and its response.
    pub fn login(&self) -> (&'static str, String) {
        match self.endpoint.user().zip(self.endpoint.password()) {
            Some((user, password)) => ("PLAIN", format!("\0{user}\0{}", password.expose())),
            None => ("ANONYMOUS", String::new()),
        }
    }

    /// Makes a reason safe for the log. It may quote the broker, which may quote the password.
    pub fn loggable(&self, reason: &str) -> String {
        let redacted = self.endpoint.password().map(|password| password.redact(reason));
        excerpt(redacted.as_deref().unwrap_or(reason).as_bytes())
    }

    /// The idempotency key of a message. Senders reuse ids and number them from 1, so the id alone would drop others.
    pub fn once_id(&self, message_id: &[u8], content: &[&[u8]]) -> String {
        let (host, port) = (self.endpoint.host().as_bytes(), self.endpoint.port().to_be_bytes());
        let virtual_host = self.virtual_host.as_deref().unwrap_or_default().as_bytes();
        let origin: [&[u8]; 5] = [host, &port, virtual_host, self.address.as_bytes(), message_id];
        once_id("amqp", &[&origin[..], content].concat())
    }
}

impl fmt::Display for Broker {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} at {}", self.address, self.endpoint)?;
        self.virtual_host.as_ref().map_or(Ok(()), |name| write!(f, "/{name}"))
    }
}
