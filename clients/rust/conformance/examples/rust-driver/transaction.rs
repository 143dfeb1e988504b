//! The commands on a transaction.

use std::time::Duration;

use handfast_client::{Blame, Handfast, InDoubt, NotCommitted, ReceiveOptions, Received, Transaction};
use serde_json::json;

use crate::client::{outcome, sent};
use crate::command::{Command, describe, parse};
use crate::database::Executor;
use crate::failure::{Answer, Failure};

/// Calls a method that a transaction and its branch at another server both have.
macro_rules! at_server {
    ($transaction:expr, $command:expr, $($call:tt)*) => {
        match &$command.server {
            Some(server) => $transaction.queues(server).await?.$($call)*.await?,
            None => $transaction.$($call)*.await?,
        }
    };
}

/// A transaction that begins with its first call, so that a first receive uses `begin_receive_with` as workers do.
pub struct Work {
    /// Present until the transaction has begun or ended.
    client: Option<Handfast>,
    timeout: Duration,
    transaction: Option<Transaction>,
    received: Vec<Received>,
    in_doubt: Option<InDoubt>,
    /// Present between `enter` and `leave`.
    executor: Option<Executor>,
    /// The client's `within` has begun the transaction, and `leave` drops it.
    ends_with_body: bool,
}

impl Work {
    pub fn new(client: Handfast, command: &Command) -> Work {
        let timeout = Duration::from_millis(command.timeout_ms.unwrap_or(60_000));
        Work {
            client: Some(client),
            timeout,
            transaction: None,
            received: Vec::new(),
            in_doubt: None,
            executor: None,
            ends_with_body: false,
        }
    }

    pub fn joined(transaction: Transaction) -> Work {
        let timeout = Duration::ZERO;
        Work {
            client: None,
            timeout,
            transaction: Some(transaction),
            received: Vec::new(),
            in_doubt: None,
            executor: None,
            ends_with_body: false,
        }
    }

    pub async fn within(client: &Handfast, command: &Command, mut executor: Executor) -> Result<Work, Failure> {
        let mut transaction = client.begin().await?;
        transaction.open_within(&command.resource, &mut executor, |it, sql| Box::pin(it.execute(sql))).await?;
        let mut work = Work { executor: Some(executor), ends_with_body: true, ..Work::joined(transaction) };
        work.write_rows().await.map(|()| work)
    }

    pub async fn enter(&mut self, command: &Command, mut executor: Executor) -> Answer {
        self.begun().await?.open_within(&command.resource, &mut executor, |it, sql| Box::pin(it.execute(sql))).await?;
        self.executor = Some(executor);
        self.write_rows().await.map(|()| json!({}))
    }

    /// The suite runs its statements without `WithinScope::db`, which does this.
    async fn write_rows(&mut self) -> Result<(), Failure> {
        let (Some(transaction), Some(executor)) = (&mut self.transaction, &mut self.executor) else { return Ok(()) };
        Ok(transaction.write_within_rows(executor, |it, sql| Box::pin(it.execute(sql))).await?)
    }

    /// Ends the body or the transaction, with the error of an earlier command if the command names one.
    pub async fn end_with(&mut self, command: &Command, earlier: Option<Failure>) -> Answer {
        if command.op == "leave" {
            return self.leave(command, earlier).await;
        }
        match (self.end()?, earlier.and_then(|failure| failure.thrown)) {
            (Some(transaction), Some(error)) => transaction.abandon_for(error.as_ref()).await?,
            (Some(transaction), None) => transaction.abandon(&command.text).await?,
            (None, _) => {}
        }
        Ok(json!({}))
    }

    async fn leave(&mut self, command: &Command, earlier: Option<Failure>) -> Answer {
        let mut executor = self.executor.take().ok_or_else(|| command.unsupported())?;
        let result = match command.text.as_str() {
            "" => self
                .begun()
                .await?
                .prepare(&mut executor, |it, sql| Box::pin(it.execute(sql)))
                .await
                .map_err(Failure::from),
            text => Err(earlier.unwrap_or_else(|| Failure::new("application", text, false))),
        };
        if self.ends_with_body {
            self.transaction = None;
        }
        result.map(|()| json!({}))
    }

    pub async fn begun(&mut self) -> Result<&mut Transaction, Failure> {
        if let Some(client) = &self.client {
            self.transaction = Some(client.begin_within(self.timeout).await?);
            self.client = None;
        }
        self.transaction.as_mut().ok_or_else(has_ended)
    }

    /// Returns `None` for a transaction that never began.
    fn end(&mut self) -> Result<Option<Transaction>, Failure> {
        match self.client.take() {
            Some(_) => Ok(None),
            None => self.transaction.take().map(Some).ok_or_else(has_ended),
        }
    }

    pub async fn call(&mut self, command: &Command) -> Answer {
        let (queue, text) = (&command.queue, &command.text);
        match command.op.as_str() {
            "send" => return self.send(command).await,
            "receive" => {
                let received = self.receive(command).await?;
                let answer = json!({ "messages": received.iter().map(describe).collect::<Vec<_>>() });
                self.received.extend(received);
                return Ok(answer);
            }
            "enlist" => return Ok(json!({ "branch": self.begun().await?.enlist(&command.resource).await? })),
            "export" => return Ok(json!({ "token": self.begun().await?.export().await? })),
            "finish" => self.end()?.ok_or_else(has_ended)?.finish().await?,
            "commit" => return self.commit().await,
            "ask_again" => {
                let in_doubt = self.in_doubt.as_ref().ok_or_else(|| command.unsupported())?;
                return Ok(outcome(&in_doubt.ask_again().await?));
            }
            "cancel" => at_server!(self.begun().await?, command, cancel(queue, parse(&command.message)?)),
            "move" => {
                let message = self.message(command)?;
                at_server!(self.begun().await?, command, move_to(&message, queue));
            }
            "reply" => {
                let request = self.message(command)?;
                at_server!(
                    self.begun().await?,
                    command,
                    reply_with(&request, command.only_message()?, command.send_options()?)
                );
                self.write_rows().await?;
            }
            "reject" => {
                let message = self.message(command)?;
                at_server!(self.begun().await?, command, reject(&message, text));
            }
            "rollback" => {
                let blame = match command.blame.as_deref() {
                    Some("message") => Blame::Message { error: text.clone() },
                    Some("reject") => Blame::Reject { error: text.clone() },
                    _ => Blame::None,
                };
                if let Some(transaction) = self.end()? {
                    transaction.rollback(blame).await?;
                }
            }
            _ => return Err(command.unsupported()),
        }
        Ok(json!({}))
    }

    fn message(&self, command: &Command) -> Result<Received, Failure> {
        let found = self.received.iter().find(|message| message.id.to_string() == command.message);
        found.cloned().ok_or_else(|| Failure::driver("the transaction has not received this message"))
    }

    async fn send(&mut self, command: &Command) -> Answer {
        let (queue, mut messages, options) = (&command.queue, command.messages()?, command.send_options()?);
        let transaction = self.begun().await?;
        let mut ids = Vec::new();
        if command.with_commit {
            for (message, key) in command.protected_messages()?.into_iter().zip(command.keys()) {
                match key {
                    Some(key) => transaction.send_keyed_with_commit(queue, message, key),
                    None => transaction.send_with_commit(queue, message),
                }
            }
            // A row would send them before the commit.
            return Ok(sent(&ids, false));
        }
        if messages.len() == 1 {
            ids.push(at_server!(transaction, command, send_with(queue, messages.remove(0), options)));
        } else if let Some(server) = &command.server {
            ids = transaction.queues(server).await?.send_batch(queue, command.protected_messages()?).await?;
        } else {
            ids = transaction.send_batch_with(queue, messages, options).await?;
        }
        self.write_rows().await.map(|()| sent(&ids, false))
    }

    async fn receive(&mut self, command: &Command) -> Result<Vec<Received>, Failure> {
        let queue = &command.queue;
        if let Some(place) = &command.place {
            return Ok(vec![at_server!(self.begun().await?, command, receive_at(queue, parse(place)?))]);
        }
        let mut options = ReceiveOptions::new().max(command.max.unwrap_or(1)).wait(command.wait());
        if let Some(key) = &command.key {
            options = options.key(key);
        }
        if let (Some(client), None) = (&self.client, &command.server) {
            let begun = client.begin_receive_with(queue, options.timeout(self.timeout)).await?;
            let Some((transaction, received)) = begun else { return Ok(Vec::new()) };
            (self.client, self.transaction) = (None, Some(transaction));
            return Ok(received);
        }
        let transaction = self.begun().await?;
        if command.max.is_none() && command.key.is_none() {
            return Ok(Vec::from_iter(at_server!(transaction, command, receive_within(queue, command.wait()))));
        }
        Ok(at_server!(transaction, command, receive_with(queue, options)))
    }

    async fn commit(&mut self) -> Answer {
        let Some(transaction) = self.end()? else { return Ok(json!({ "transaction": null })) };
        let id = transaction.id().to_string();
        let Err(error) = transaction.commit().await.into_result() else { return Ok(json!({ "transaction": id })) };
        let failure = Failure::from(&error);
        if let NotCommitted::Unknown { transaction } = error {
            self.in_doubt = Some(transaction);
        }
        Err(failure)
    }
}

/// The compiler rejects such a call, because ending a transaction consumes it.
fn has_ended() -> Failure {
    Failure::invalid("the transaction has ended")
}
