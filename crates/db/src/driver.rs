//! The coordinator's side of a resource: one question, one answer.

use std::error::Error;

use async_trait::async_trait;
use handfast_protocol::limits::ERROR_TEXT_BYTES_MAX;
use handfast_protocol::{Ask, CallFailed, Resource, Told};
use uuid::Uuid;

/// One resource, as the coordinator talks to it. It keeps connections and nothing else: it decides nothing, remembers no
/// transaction, and may be dropped at any moment.
#[async_trait]
pub trait Driver: Send + Sync {
    /// Puts one question. It ends within [`crate::limits::CALL_TIMEOUT`]. After a failure, or when the future is dropped, the question
    /// may or may not have had its effect, and may be put again.
    async fn call(&self, ask: Ask) -> Result<Told, CallFailed>;
}

/// The kinds of failure that the core tells apart when a question got no answer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Class {
    Unreachable,
    TimedOut,
    /// Another database stands at the address, or an empty one.
    Other {
        found: Option<Uuid>,
    },
    Refused,
}

/// A driver's own error. Its text holds no secret.
pub trait Unanswered: Error + Sized {
    fn class(&self) -> Class;

    /// Whether the connection is lost. The idle connections to the same server are then closed as well.
    fn is_loss_of_connection(&self) -> bool {
        matches!(self.class(), Class::Unreachable | Class::Other { .. })
    }

    /// The failure of a call to this resource.
    fn at(self, resource: &Resource) -> CallFailed {
        let name = resource.name.clone();
        match self.class() {
            Class::Other { found } => CallFailed::WrongResource { resource: name, expected: resource.id, found },
            Class::TimedOut => CallFailed::TimedOut { resource: name },
            Class::Unreachable => CallFailed::Unreachable { resource: name, cause: cut(self.to_string()) },
            Class::Refused => CallFailed::Refused { resource: name, cause: cut(self.to_string()) },
        }
    }
}

fn cut(mut text: String) -> String {
    text.truncate(text.floor_char_boundary(ERROR_TEXT_BYTES_MAX));
    text
}
