//! Bulk moves of messages between queues.

use async_trait::async_trait;
use handfast_client::raw::{Ask, Session};
use handfast_client::{Handfast, RequestError, expect_response};
use handfast_protocol::Timestamp;
use handfast_wire::v1;

use crate::Client;

/// The result of moving messages between queues.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct QueueMoved {
    pub moved: u64,
    /// The number of messages that were not moved, usually because a transaction has locked them.
    pub held: u64,
    /// The number of messages that stay in `QUEUE+later`, because they are scheduled or wait for a retry.
    pub scheduled: u64,
}

/// Selects the messages to move. The default selects all messages.
#[derive(Debug, Clone, Copy, Default)]
#[must_use]
pub struct MoveOptions<'a> {
    count: Option<u64>,
    since: Option<Timestamp>,
    before: Option<Timestamp>,
    within: Option<&'a str>,
    discard_sends: bool,
}

impl<'a> MoveOptions<'a> {
    pub fn new() -> MoveOptions<'a> {
        MoveOptions::default()
    }

    /// Moves only the first `count` messages.
    pub fn count(self, count: u64) -> MoveOptions<'a> {
        MoveOptions { count: Some(count), ..self }
    }

    /// Moves only messages that arrived at or after `since`.
    pub fn since(self, since: Timestamp) -> MoveOptions<'a> {
        MoveOptions { since: Some(since), ..self }
    }

    /// Moves only messages that arrived before `before`.
    pub fn before(self, before: Timestamp) -> MoveOptions<'a> {
        MoveOptions { before: Some(before), ..self }
    }

    /// Leaves the messages that have arrived since the queue had this [`extent`](handfast_client::QueueView::extent).
    pub fn within(self, extent: &'a str) -> MoveOptions<'a> {
        MoveOptions { within: Some(extent), ..self }
    }

    /// For an administrator's replay from a journal: a transaction that receives one of the messages commits without
    /// its sends, and receives no other message.
    pub fn discard_sends(self, discard_sends: bool) -> MoveOptions<'a> {
        MoveOptions { discard_sends, ..self }
    }
}

#[async_trait]
pub trait MoveRequests: Client {
    /// Moves the messages currently in `queue` to the end of `to`, skipping locked messages. After a failure, each
    /// message is in exactly one of the two queues, and the call can be repeated.
    async fn move_queue(&self, queue: &str, to: &str, options: MoveOptions<'_>) -> Result<QueueMoved, RequestError> {
        let MoveOptions { count, since, before, within, discard_sends } = options;
        let within = within.map(str::to_owned);
        let (since_ms, before_ms) = (since.map(|time| time.0), before.map(|time| time.0));
        let moves = v1::MoveQueue { name: queue.to_owned(), to: to.to_owned(), count, since_ms, before_ms, within };
        match (since, before) {
            _ if discard_sends => request_move(self.session(), Ask::MoveDiscardingSends(moves)).await,
            (None, None) => request_move(self.session(), Ask::MoveQueue(moves)).await,
            (Some(_), _) | (_, Some(_)) => request_move(self.session(), Ask::MoveSpan(moves)).await,
        }
    }

    /// Moves those messages of `journal`, such as `orders+journal`, whose commits the database `resource` has lost. The
    /// call can be repeated until the loss is confirmed. See [`MoveOptions::discard_sends`].
    async fn move_lost(
        &self,
        journal: &str,
        to: &str,
        resource: &str,
        discard_sends: bool,
    ) -> Result<QueueMoved, RequestError> {
        let moves = v1::MoveLost { journal: journal.to_owned(), to: to.to_owned(), resource: resource.to_owned() };
        request_move(
            self.session(),
            if discard_sends { Ask::MoveLostDiscardingSends(moves) } else { Ask::MoveLost(moves) },
        )
        .await
    }
}

impl MoveRequests for Handfast {}

async fn request_move(session: &Session, ask: Ask) -> Result<QueueMoved, RequestError> {
    let answer = session.send_request(ask).await?;
    let v1::Moved { moved, held, scheduled } = expect_response!(session, answer, Moved, "move queue")?;
    Ok(QueueMoved { moved, held, scheduled })
}
