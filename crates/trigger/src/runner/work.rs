//! The work of a trigger on one message inside a transaction, and the kinds of failure.

use crate::ParameterError;
use handfast_client::{
    EnlistError, Message, ReceiveError, Received, RefusalCode, RequestError, SendError, Transaction,
};
use handfast_protocol::{Properties, QueueName};
use tokio_postgres::error::SqlState;

use crate::runner::condition::TroubleAt;
use crate::runner::error::TriggerError;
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

/// The reason for which a message was not done.
#[derive(Debug)]
pub enum FailureKind {
    /// The message's own fault. It counts as an attempt (P22).
    Message { error: String },
    /// The message can never succeed, so it becomes a dead letter at once.
    Unusable { error: String },
    /// The work was cut off. The first time is no attempt yet, because it may be chance (P22).
    Cut { error: String },
    /// Not the message's fault, and it may work later. It counts as no attempt.
    Away { at: TroubleAt, what: String },
    /// It cannot work until a person changes something.
    Fatal(TriggerError),
}

impl Work {
    /// Does everything for one message but the commit.
    pub async fn carry_out(
        &self,
        transaction: &mut Transaction,
        message: &Received,
        limit: Limit,
        reporter: &Reporter,
    ) -> Result<(), FailureKind> {
        if let Some(database) = &self.database {
            let resource = database.resource();
            reporter.tell(transaction.id(), WorkerStep::Writes { resource, message });
            database.run(transaction, message, limit, reporter).await?;
            reporter.tell(transaction.id(), WorkerStep::Wrote { resource, message });
        }
        let elsewhere = reporter.move_message(message);
        if let Some(queue) = self.send.as_ref().filter(|_| elsewhere.is_none()) {
            let sent_on = reporter.mark_message(transaction.id(), sent_on(message));
            reporter.tell(transaction.id(), WorkerStep::Sends { queue, message: &sent_on });
            transaction.send(queue.as_str(), sent_on.clone()).await?;
            reporter.tell(transaction.id(), WorkerStep::Sent { queue, message: &sent_on });
        }
        if let Some(queue) = elsewhere.as_ref().or(self.move_to.as_ref()) {
            let moved = Message { properties: message.properties.clone(), body: message.body.clone() };
            reporter.tell(transaction.id(), WorkerStep::Sends { queue, message: &moved });
            transaction.move_to(message, queue.as_str()).await?;
            reporter.tell(transaction.id(), WorkerStep::Sent { queue, message: &moved });
        }
        Ok(())
    }
}

/// The message that is sent on. By custom its correlation id is the id of the first message of the chain. It has no
/// time limit, because that of the received message was meant for the queue that it came from.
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
            FailureKind::Away { at: TroubleAt::Server, what: error.to_string() }
        } else {
            FailureKind::Fatal(error.into())
        }
    }
}

impl From<ReceiveError> for FailureKind {
    fn from(error: ReceiveError) -> FailureKind {
        match error {
            ReceiveError::Request(error) => error.into(),
            error => FailureKind::Away { at: TroubleAt::Server, what: error.to_string() },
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
            SendError::RollbackOnly(cause) => FailureKind::Away { at: TroubleAt::Server, what: cause.to_string() },
            error => FailureKind::Message { error: error.to_string() },
        }
    }
}

impl From<EnlistError> for FailureKind {
    fn from(error: EnlistError) -> FailureKind {
        match error {
            EnlistError::Request(error) if error.code() != Some(RefusalCode::Resource) => error.into(),
            // The database accepts the user, but denies access to Handfast's tables.
            error @ EnlistError::Postgres { .. } if lacks_a_right(&error) => FailureKind::Fatal(error.into()),
            error if error.is_retryable() => FailureKind::Away { at: TroubleAt::Database, what: error.to_string() },
            error => FailureKind::Fatal(error.into()),
        }
    }
}

fn lacks_a_right(error: &EnlistError) -> bool {
    matches!(error, EnlistError::Postgres { cause, .. } if cause.code() == Some(&SqlState::INSUFFICIENT_PRIVILEGE))
}
