//! The trigger action `[amqp]` and the source `[from.amqp]`, which send to and receive from AMQP 1.0 brokers.
//!
//! Each connection has one session with one link. The frames' types come from `fe2o3-amqp-types`. The client of
//! `fe2o3-amqp` is not used, because it buffers as many messages as it has credit, cannot reject a message that is too
//! large, does not report the end of a drain, and decodes nested values without a limit.
//!
//! ```text
//! section, broker       the keys in the file, and the broker that they name
//! action, source        what the trigger calls
//! handshake, connection the login, and the socket with its heartbeats
//! sending, receiving    the state of a link, without I/O
//! mapping               AMQP messages as Handfast messages, and back
//! legacy                fetches a message that RabbitMQ can deliver only with AMQP 0-9-1
//! frame, encoding       bytes
//! ```

mod action;
mod broker;
mod connection;
mod encoding;
mod failure;
mod frame;
mod handshake;
mod legacy;
mod limits;
mod mapping;
mod receiving;
mod section;
mod sending;
mod source;

pub use action::AmqpAction;
pub use encoding::Malformed;
pub use frame::{Frame, Layer};
pub use legacy::{has_decimal_header, legacy_identity};
pub use mapping::{Inbound, from_amqp, identity, to_amqp};
pub use section::Section;
pub use source::AmqpSource;
