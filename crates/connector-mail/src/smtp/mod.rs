//! `[mail]`: sends each message as a mail.

mod compose;
mod connection;
mod hello;
mod refusal;
mod section;

use std::sync::{Mutex, MutexGuard, PoisonError};

use handfast_connector::{Action, Delivery, Endpoint, Field, Outcome, async_trait};
use tokio::time::{Instant, timeout, timeout_at};

pub use section::ActionSection;

use crate::limits::IDLE_ANSWER_WITHIN;
use compose::Template;
use connection::Connection;

/// Keeps the connections that are not in use, of which each worker leaves at most one.
#[derive(Debug)]
pub struct Mailer {
    endpoint: Endpoint,
    hello: String,
    template: Template,
    idle: Mutex<Vec<Connection>>,
}

impl Mailer {
    fn idle(&self) -> MutexGuard<'_, Vec<Connection>> {
        self.idle.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns an idle connection that still answers.
    async fn reusable(&self) -> Option<Connection> {
        let mut connection = self.idle().pop()?;
        matches!(timeout(IDLE_ANSWER_WITHIN, connection.reset()).await, Ok(Ok(()))).then_some(connection)
    }

    async fn deliver(&self, delivery: Delivery<'_>) -> Result<(), Outcome> {
        let (message, limit) = (&delivery.message.message, delivery.timeout);
        let deadline = Instant::now() + limit;
        let mail = self.template.compose(message, delivery.values).map_err(Outcome::Rejected)?;
        let connect = async {
            match self.reusable().await {
                Some(connection) => Ok((connection, true)),
                None => Connection::open(&self.endpoint, &self.hello).await.map(|connection| (connection, false)),
            }
        };
        let silent = |_| Outcome::Wait(format!("no session within {limit:?}"));
        let (mut connection, is_reused) = timeout_at(deadline, connect).await.map_err(silent)??;
        let late = |_| Outcome::Failed(format!("no answer within {limit:?}; the mail may have been sent"));
        match timeout_at(deadline, connection.send(&mail)).await.map_err(late)? {
            result @ (Ok(()) | Err(Outcome::Rejected(_) | Outcome::Refused(_))) => {
                self.idle().push(connection);
                result
            }
            // The token of an old session may have expired, so only a new session can stop the trigger.
            Err(Outcome::Stop(reason)) if is_reused => {
                self.idle().clear();
                Err(Outcome::Wait(reason))
            }
            result => result,
        }
    }
}

#[async_trait]
impl Action for Mailer {
    fn destination(&self) -> String {
        self.endpoint.to_string()
    }

    fn fields(&self) -> &[Field] {
        &self.template.fields
    }

    async fn perform(&self, delivery: Delivery<'_>) -> Outcome {
        self.deliver(delivery).await.err().unwrap_or(Outcome::Done)
    }
}
