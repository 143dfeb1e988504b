//! The application's handle to a server. It begins transactions, and it can send and receive without one.

use std::sync::Arc;
use std::time::{Duration, Instant};

use handfast_protocol::{GlobalId, MessageId, ProducerName};

use crate::error::{Cause, ConnectError, RefusalCode, Refused, RequestError};
use crate::exclusive::ExclusiveReader;
use crate::limits::{RECONNECT_PAUSE_MIN, TRANSACTION_TIMEOUT_DEFAULT};
use crate::message::{Message, Received};
use crate::outcome::{CommitOutcome, InDoubt, KnownOutcome};
use crate::pool::Pool;
use crate::producer::{Producer, ProducerError};
use crate::send::{self, Envelope, Outgoing, SendError};
use crate::sender::Sender;
use crate::session::{EntryKey, InProcess, Session};
use crate::transaction::Transaction;

/// A client of one server. Clones share its connections to databases and its session, which carries many requests and
/// transactions at once. It survives a restart of the server: the next request connects again.
///
/// Any thread and any tokio runtime may use it while the runtime in which it connected is running. Like tokio itself, it does not
/// survive a `fork` without an `exec`.
#[derive(Debug, Clone)]
pub struct Handfast {
    pub(crate) session: Session,
    pool: Arc<Pool>,
}

impl Handfast {
    /// Connects to the server at `url`, such as `http://127.0.0.1:1801`. Call it inside a tokio runtime: the session runs there
    /// from then on.
    ///
    /// A server on another machine has an `https` URL. Behind its `#` may stand the fingerprint of the server's authority; then
    /// no other server is believed. If the server has users, this program enters with the key in the variable `HANDFAST_KEY`.
    pub async fn connect(url: &str) -> Result<Handfast, ConnectError> {
        let key = EntryKey::from_environment().map_err(|_| ConnectError::Key)?;
        Ok(Handfast { session: Session::connect(url, key).await?, pool: Arc::default() })
    }

    /// The same with a key that is not in the environment.
    pub async fn connect_with_key(url: &str, key: &str) -> Result<Handfast, ConnectError> {
        let key = EntryKey::new(key).ok_or(ConnectError::Key)?;
        Ok(Handfast { session: Session::connect(url, Some(key)).await?, pool: Arc::default() })
    }

    /// Connects to a server in this process, without a network. Errors call the server `name`.
    pub async fn in_process(server: Arc<dyn InProcess>, name: &str) -> Result<Handfast, RequestError> {
        Ok(Handfast { session: Session::in_process(server, name).await?, pool: Arc::default() })
    }

    /// Begins a transaction that may last 60 s.
    pub async fn begin(&self) -> Result<Transaction, RequestError> {
        self.begin_within(TRANSACTION_TIMEOUT_DEFAULT).await
    }

    /// Begins a transaction. The server rolls it back after `timeout`, unless you have asked for its commit by then (D6).
    pub async fn begin_within(&self, timeout: Duration) -> Result<Transaction, RequestError> {
        Transaction::begin(self.session.clone(), Arc::clone(&self.pool), timeout).await
    }

    /// Begins a transaction and receives the next message of `queue`, in one round trip instead of two. The transaction may last
    /// 60 s, counted from the message. If no message comes within `wait`, there is no transaction.
    ///
    /// If you drop the future while it waits, the server goes on waiting. A message that still comes within `wait` goes back to
    /// its place in the queue.
    pub async fn begin_receive(
        &self,
        queue: &str,
        wait: Duration,
    ) -> Result<Option<(Transaction, Received)>, RequestError> {
        Transaction::begin_receive(self.session.clone(), Arc::clone(&self.pool), queue, wait).await
    }

    /// Sends one message in a transaction of its own. The message is durable when this returns.
    ///
    /// If you drop the future, or the error says [`SendError::may_have_happened`], the message may have been sent. Use
    /// [`Handfast::send_once`] where you need to know: its repetition sends nothing twice, and returns the first id.
    pub async fn send(&self, queue: &str, message: Message) -> Result<MessageId, SendError> {
        let messages = Outgoing::of(std::iter::once((queue, message)))?;
        let sent = send::send(&self.session, Envelope::default(), messages).await?;
        send::single(&self.session, &sent.ids)
    }

    /// Sends all of `messages` or none, in a transaction of their own.
    pub async fn send_batch(&self, queue: &str, messages: Vec<Message>) -> Result<Vec<MessageId>, SendError> {
        let messages = Outgoing::of(messages.into_iter().map(|message| (queue, message)))?;
        Ok(send::send(&self.session, Envelope::default(), messages).await?.ids)
    }

    /// Sends to `queue` without waiting for each answer: see [`Sender`].
    pub fn sender(&self, queue: &str) -> Sender {
        Sender::start(self.session.clone(), queue)
    }

    /// Receives one message in a transaction of its own, which commits before this returns.
    ///
    /// If you drop the future during that commit, or its outcome cannot be learned, this client and its clones keep the message,
    /// and their next `receive` from `queue` returns it if it was committed. It is lost if the process ends first. If you must not
    /// lose it, begin a transaction and commit it when the work is done.
    pub async fn receive(&self, queue: &str, wait: Duration) -> Result<Option<Received>, RequestError> {
        let begun = Instant::now();
        while let Some(claim) = self.pool.unclaimed.next(queue) {
            match self.outcome(claim.transaction).await {
                Ok(KnownOutcome::RolledBack { .. }) => drop(claim.settle()),
                Ok(KnownOutcome::Undecided { .. }) if begun.elapsed() >= wait => return Ok(None),
                Ok(KnownOutcome::Undecided { .. }) => tokio::time::sleep(RECONNECT_PAUSE_MIN).await,
                Err(error) if error.is_retryable() => return Err(error),
                // If nobody can tell any more, the message is rather handed out twice than lost.
                Ok(_) | Err(_) => return Ok(claim.settle()),
            }
        }
        let Some((transaction, received)) = self.begin_receive(queue, wait).await? else { return Ok(None) };
        let claim = self.pool.unclaimed.claim(queue, transaction.id(), received);
        match transaction.commit().await {
            CommitOutcome::Committed => Ok(claim.settle()),
            CommitOutcome::RolledBack { why } => {
                claim.settle();
                let text = why.to_string();
                Err(RequestError::Refused(Refused { code: RefusalCode::RolledBack, text, expected: 0 }))
            }
            CommitOutcome::Heuristic { .. } | CommitOutcome::Unknown(_) => {
                Err(RequestError::Lost { server: Arc::clone(self.session.server()), cause: Cause::Ended })
            }
        }
    }

    /// Opens a producer, whose sends are accepted once, however often it has to repeat them (P24). It goes on where the last
    /// producer of this name stopped.
    pub async fn producer(&self, name: &str) -> Result<Producer, ProducerError> {
        Producer::resume(self.session.clone(), ProducerName::new(name)?).await
    }

    /// Becomes the exclusive reader of `queue`: while the reader is open, only this client's transactions receive from that queue
    /// (P23). If another client has an exclusive reader open, this waits up to `wait` for it to close.
    pub async fn open_exclusive(&self, queue: &str, wait: Duration) -> Result<ExclusiveReader, RequestError> {
        ExclusiveReader::open(self.session.clone(), queue, wait).await
    }

    /// Asks how a transaction ended. Waits up to five seconds if it is not decided yet.
    pub async fn outcome(&self, id: GlobalId) -> Result<KnownOutcome, RequestError> {
        InDoubt::new(self.session.clone(), id).ask_again().await
    }
}
