//! Processes one message inside its transaction, and classifies failures.

use crate::ParameterError;
use handfast_client::{
    EnlistError, Message, ReceiveError, Received, RefusalCode, RequestError, SendError, Transaction,
};
use handfast_protocol::{Properties, QueueName};
use tokio_postgres::error::SqlState;

use crate::runner::error::TriggerError;
use crate::runner::health::Dependency;
use crate::runner::observer::{Reporter, WorkerStep};
use crate::runner::statements::{Limit, Statements};

/// A trigger file whose statements were parsed for its database.
#[derive(Debug)]
pub struct Work {
    pub queue: QueueName,
    pub database: Option<Statements>,
    pub send: Option<QueueName>,
    pub move_to: Option<QueueName>,
}

/// Why processing a message failed.
#[derive(Debug)]
pub enum FailureKind {
    /// The message's own fault. It counts as an attempt (P22).
    Message { error: String },
    /// The message can never succeed, and is dead-lettered immediately.
    Unusable { error: String },
    /// The work was interrupted. The first interruption may be transient, and does not count as an attempt (P22).
    Cut { error: String },
    /// The server or the database is temporarily unavailable. This does not count as an attempt.
    Unavailable { at: Dependency, what: String },
    /// The trigger cannot continue without operator action.
    Fatal(TriggerError),
}

impl Work {
    /// Performs all the work for one message except the commit.
    pub async fn process(
        &self,
        transaction: &mut Transaction,
        message: &Received,
        limit: Limit,
        reporter: &Reporter,
    ) -> Result<(), FailureKind> {
        if let Some(database) = &self.database {
            let resource = database.resource();
            reporter.report(transaction.id(), WorkerStep::Writes { resource, message });
            database.run(transaction, message, limit, reporter).await?;
            reporter.report(transaction.id(), WorkerStep::Wrote { resource, message });
        }
        let elsewhere = reporter.move_message(message);
        if let Some(queue) = self.send.as_ref().filter(|_| elsewhere.is_none()) {
            let sent_on = reporter.mark_message(transaction.id(), sent_on(message));
            reporter.report(transaction.id(), WorkerStep::Sends { queue, message: &sent_on });
            transaction.send(queue.as_str(), sent_on.clone()).await?;
            reporter.report(transaction.id(), WorkerStep::Sent { queue, message: &sent_on });
        }
        if let Some(queue) = elsewhere.as_ref().or(self.move_to.as_ref()) {
            let moved = Message { properties: message.properties.clone(), body: message.body.clone() };
            reporter.report(transaction.id(), WorkerStep::Sends { queue, message: &moved });
            transaction.move_to(message, queue.as_str()).await?;
            reporter.report(transaction.id(), WorkerStep::Sent { queue, message: &moved });
        }
        Ok(())
    }
}

/// Builds the message to forward. By convention its correlation id is the id of the first message in the chain. The
/// time limit is dropped, because it applied to the source queue.
fn sent_on(message: &Received) -> Message {
    let properties = &message.properties;
    let correlation_id = if properties.correlation_id.is_empty() {
        message.id.to_string().into()
    } else {
        properties.correlation_id.clone()
    };
    let properties =
        Properties { correlation_id, time_to_be_received: None, drop_expired: false, ..properties.clone() };
    Message { properties, body: message.body.clone() }
}

impl From<ParameterError> for FailureKind {
    fn from(error: ParameterError) -> FailureKind {
        let text = error.to_string();
        match error {
            ParameterError::NotJson(_) | ParameterError::Utf16 => FailureKind::Unusable { error: text },
            ParameterError::NotObject { .. } | ParameterError::Missing(_) => FailureKind::Message { error: text },
        }
    }
}

impl From<RequestError> for FailureKind {
    fn from(error: RequestError) -> FailureKind {
        if error.is_retryable() {
            FailureKind::Unavailable { at: Dependency::Server, what: error.to_string() }
        } else {
            FailureKind::Fatal(error.into())
        }
    }
}

impl From<ReceiveError> for FailureKind {
    fn from(error: ReceiveError) -> FailureKind {
        match error {
            ReceiveError::Request(error) => error.into(),
            error => FailureKind::Unavailable { at: Dependency::Server, what: error.to_string() },
        }
    }
}

impl From<SendError> for FailureKind {
    fn from(error: SendError) -> FailureKind {
        match error {
            // The message is larger than the server allows, or has a property that the server refuses.
            SendError::Request(RequestError::Refused(refused))
                if matches!(refused.code, RefusalCode::Invalid | RefusalCode::TooLarge) =>
            {
                FailureKind::Message { error: refused.text }
            }
            SendError::Request(error) => error.into(),
            SendError::RollbackOnly(cause) => {
                FailureKind::Unavailable { at: Dependency::Server, what: cause.to_string() }
            }
            error => FailureKind::Message { error: error.to_string() },
        }
    }
}

impl From<EnlistError> for FailureKind {
    fn from(error: EnlistError) -> FailureKind {
        match error {
            EnlistError::Request(error) if error.code() != Some(RefusalCode::Resource) => error.into(),
            // The database accepts the user, but denies access to Handfast's tables.
            error @ EnlistError::Postgres { .. } if lacks_permission(&error) => FailureKind::Fatal(error.into()),
            error if error.is_retryable() => {
                FailureKind::Unavailable { at: Dependency::Database, what: error.to_string() }
            }
            error => FailureKind::Fatal(error.into()),
        }
    }
}

fn lacks_permission(error: &EnlistError) -> bool {
    matches!(error, EnlistError::Postgres { cause, .. } if cause.code() == Some(&SqlState::INSUFFICIENT_PRIVILEGE))
}
