//! A multiplexed session with a server. One task ([`driver`]) owns the connection and takes commands from a channel, so
//! a request needs neither its own task nor a lock.

mod driver;
mod entry_key;
mod link;
#[cfg(target_os = "linux")]
mod local;
mod renewal;
mod server_address;
mod servers;
mod tls_channel;
mod upgrade;

use std::future::Future;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use handfast_protocol::Blame;
use handfast_wire::{Malformed, VERSION, v1};
use tokio::runtime::Handle;
use tokio::sync::{Semaphore, mpsc, oneshot};

use crate::error::{Cause, ConnectError, RequestError, Unreadable};
use crate::limits::REQUESTS_QUEUED_MAX;
use crate::names::translate_request;
use crate::session::servers::Servers;

pub use entry_key::EntryKey;
pub use link::{SENDING_AS, message_weight};
pub use server_address::{InProcess, ServerFrames};
pub use servers::Route;
pub use v1::reply::Answer;
pub use v1::request::Ask;

/// The wire version of 0.1.4.
const PEER_VERSION_MIN: u32 = 24;

type Reply = oneshot::Sender<Result<Answer, RequestError>>;

/// A command from a caller to the session task.
#[derive(Debug)]
enum Order {
    /// `on`: send it on this connection only, because the request refers to something that an earlier one left there.
    Ask { ask: Ask, on: Option<u64>, reply: Reply },
    /// A fire-and-forget request. It does not trigger a reconnect.
    Tell { ask: Ask },
    /// Asks for the current connection, or for a new one if there is none.
    Connection { reply: oneshot::Sender<Result<Arc<Connection>, RequestError>> },
}

/// The facts about one connection.
#[derive(Debug)]
pub struct Connection {
    /// Counts the connections of this session from 1.
    pub generation: u64,
    /// The random id of the queue manager at the other end, or of the coordinator (P3).
    pub manager_id: Bytes,
    /// The version of the protocol that both ends speak.
    pub version: u32,
    /// The number of members in the server's cluster; 0 for a single server.
    pub members: usize,
    /// One permit for each part of a body that may be unanswered (D11).
    pub staging: Semaphore,
    /// It has no permits, and is closed when the connection is lost.
    pub alive: Semaphore,
}

/// The oldest server with which a session works.
#[derive(Debug, Clone, Copy, Default)]
pub enum Oldest {
    /// One of this client's wire version, because an older one would ignore the fields that it does not know.
    #[default]
    Own,
    /// One from which a rolling upgrade starts. This is for sessions between servers, and for managing members.
    Peer,
}

impl Oldest {
    fn version(self) -> u32 {
        match self {
            Oldest::Own => VERSION,
            Oldest::Peer => PEER_VERSION_MIN,
        }
    }
}

/// The state that the task and its callers share. It needs no lock.
#[derive(Debug, Default)]
struct Shared {
    server: Arc<str>,
    oldest: Oldest,
    /// The generation of the current connection; 0 while there is none.
    generation: AtomicU64,
    /// The number of open exclusive readers. While there are any, the task sends keep-alive frames (P23).
    exclusive_readers: AtomicUsize,
    /// The number of pipelines started: see [`Session::begin_line`].
    lines: AtomicU64,
    /// Whether the URL is a list, or a server has said that it is a member of a cluster.
    is_cluster: AtomicBool,
    express: ExpressConnection,
    /// See [`Session::send_as`].
    sender: OnceLock<String>,
}

impl Shared {
    fn new(server: &str) -> Shared {
        Shared { server: server.into(), ..Shared::default() }
    }

    fn reads_exclusively(&self) -> bool {
        self.exclusive_readers.load(Ordering::Relaxed) > 0
    }
}

#[derive(Debug, Clone)]
pub struct Session {
    orders: mpsc::Sender<Order>,
    shared: Arc<Shared>,
    runtime: Handle,
}

impl Session {
    /// Connects at once, so that a wrong address is reported now. If the connection is lost later, the next request makes a new
    /// one.
    pub async fn connect(
        url: &str,
        key: Option<EntryKey>,
        route: Route,
        oldest: Oldest,
    ) -> Result<Session, ConnectError> {
        let session = Session::start(Servers::of_url(url, key.as_ref(), route)?, url, oldest);
        session.connection().await?;
        if let Some(key) = key.filter(EntryKey::can_rotate) {
            session.runtime.spawn(renewal::run(key, Arc::clone(&session.shared), session.orders.downgrade()));
        }
        Ok(session)
    }

    /// Opens a session with a server in this process. Errors call the server `name`.
    pub async fn in_process(server: Arc<dyn InProcess>, name: &str) -> Result<Session, RequestError> {
        // A member relays the session to its leader, which may not be upgraded yet.
        let session = Session::start(Servers::in_process(server), name, Oldest::Peer);
        session.connection().await?;
        Ok(session)
    }

    fn start(servers: Servers, name: &str, oldest: Oldest) -> Session {
        let shared = Arc::new(Shared { oldest, ..Shared::new(name) });
        let (orders, taken) = mpsc::channel(REQUESTS_QUEUED_MAX);
        let runtime = Handle::current();
        // The task ends when the last sender of orders is dropped.
        runtime.spawn(driver::run(servers, Arc::clone(&shared), taken));
        Session { orders, shared, runtime }
    }

    /// Puts this sender into the hello of all later connections, and repeats the hello of the current one.
    pub async fn send_as(&self, sender: &str) -> Result<(), RequestError> {
        self.shared.sender.get_or_init(|| sender.to_owned());
        self.send_request(Ask::Hello(link::hello(&self.shared))).await.map(drop)
    }

    /// The server's URL, as it was given.
    pub fn server(&self) -> &Arc<str> {
        &self.shared.server
    }

    pub fn is_cluster(&self) -> bool {
        self.shared.is_cluster.load(Ordering::Relaxed)
    }

    pub fn runtime(&self) -> &Handle {
        &self.runtime
    }

    /// Sends a request and waits for the response. Cancellation has an effect only until the request is sent.
    pub async fn send_request(&self, ask: Ask) -> Result<Answer, RequestError> {
        self.start_ask(ask, None).await?.await
    }

    /// Like [`Self::send_request`], but takes the request for lost after `limit`.
    pub async fn send_within(&self, ask: Ask, limit: Duration) -> Result<Answer, RequestError> {
        tokio::time::timeout(limit, self.send_request(ask)).await.map_err(|_| self.timed_out())?
    }

    pub fn timed_out(&self) -> RequestError {
        RequestError::Lost { server: self.server().clone(), cause: Cause::TimedOut }
    }

    /// Asks for the verdict on a blame's causes, without a rollback (P170).
    pub async fn classify(&self, blame: v1::Blame) -> Option<v1::TransactionOutcome> {
        match self.send_request(Ask::Classify(v1::Classify { blame: Some(blame) })).await {
            Ok(Answer::Outcome(verdict)) => Some(verdict),
            Ok(_) | Err(_) => None,
        }
    }

    /// Sends a request whose response is `Done`.
    pub async fn done(&self, ask: Ask) -> Result<(), RequestError> {
        match self.send_request(ask).await? {
            Answer::Done(_) => Ok(()),
            _ => Err(self.unreadable(Unreadable::OtherAnswer { asked: "the request" })),
        }
    }

    /// Extracts the single item of a response.
    pub fn only<T>(&self, found: Vec<T>, field: &'static str) -> Result<T, RequestError> {
        found.into_iter().next().ok_or_else(|| self.unreadable(Malformed::Missing(field)))
    }

    pub fn decoded<W, T: TryFrom<W, Error = Malformed>>(&self, wire: W) -> Result<T, RequestError> {
        T::try_from(wire).map_err(|malformed| self.unreadable(malformed))
    }

    /// Queues a request and returns a future for its response.
    pub async fn start_ask(&self, mut ask: Ask, on: Option<u64>) -> Result<Pending, RequestError> {
        translate_request(&mut ask)?;
        let place = self.place().await?;
        let (reply, answer) = oneshot::channel();
        place.send(Order::Ask { ask, on, reply });
        Ok(Pending { answer, session: self.clone() })
    }

    /// Sends without waiting, for destructors, which cannot wait.
    pub fn tell(&self, ask: Ask) {
        match self.orders.try_send(Order::Tell { ask }) {
            Ok(()) | Err(mpsc::error::TrySendError::Closed(_)) => {}
            Err(mpsc::error::TrySendError::Full(order)) => {
                let orders = self.orders.clone();
                self.runtime.spawn(async move {
                    // If the channel is closed, the session has ended. So has the thing that this request would have ended.
                    drop(orders.send(order).await);
                });
            }
        }
    }

    pub async fn connection(&self) -> Result<Arc<Connection>, RequestError> {
        let place = self.place().await?;
        let (reply, answer) = oneshot::channel();
        place.send(Order::Connection { reply });
        answer.await.unwrap_or_else(|_| Err(self.lost()))
    }

    /// The generation of the current connection; 0 while there is none.
    pub fn generation(&self) -> u64 {
        self.shared.generation.load(Ordering::Acquire)
    }

    /// Allocates an id for a pipeline of sends. After the server refuses one send in a pipeline, it refuses all later
    /// sends (Q5).
    pub fn begin_line(&self) -> u64 {
        self.shared.lines.fetch_add(1, Ordering::Relaxed) + 1
    }

    pub fn express_connection(&self) -> &ExpressConnection {
        &self.shared.express
    }

    pub fn exclusive_reader_opened(&self) {
        self.shared.exclusive_readers.fetch_add(1, Ordering::Relaxed);
    }

    pub fn exclusive_reader_closed(&self) {
        self.shared.exclusive_readers.fetch_sub(1, Ordering::Relaxed);
    }

    /// The error for an answer that does not fit its request.
    pub fn unreadable(&self, what: impl Into<Unreadable>) -> RequestError {
        RequestError::Unreadable { server: Arc::clone(&self.shared.server), what: what.into() }
    }

    /// Reserves a slot in the command channel. Keeping the command out of this future keeps the future small.
    async fn place(&self) -> Result<mpsc::Permit<'_, Order>, RequestError> {
        let ended =
            || RequestError::Unreachable { server: Arc::clone(&self.shared.server), cause: Cause::RuntimeEnded };
        self.orders.reserve().await.map_err(|_| ended())
    }

    fn lost(&self) -> RequestError {
        RequestError::Lost { server: Arc::clone(&self.shared.server), cause: Cause::RuntimeEnded }
    }
}

/// The generation of the connection that carries a session's express sends, or 0.
#[derive(Debug, Default)]
pub struct ExpressConnection(AtomicU64);

impl ExpressConnection {
    pub(crate) async fn choose(&self, session: &Session) -> Result<u64, RequestError> {
        if let chosen @ 1.. = self.0.load(Ordering::SeqCst) {
            return Ok(chosen);
        }
        let current = session.connection().await?.generation;
        Ok(self.0.compare_exchange(0, current, Ordering::SeqCst, Ordering::SeqCst).err().unwrap_or(current))
    }

    pub(crate) fn forget(&self, generation: u64) {
        // A concurrent send may have chosen the next connection already.
        self.0.compare_exchange(generation, 0, Ordering::SeqCst, Ordering::SeqCst).ok();
    }
}

/// A future for a response.
#[derive(Debug)]
#[must_use = "the answer says whether it happened"]
pub struct Pending {
    answer: oneshot::Receiver<Result<Answer, RequestError>>,
    session: Session,
}

impl Future for Pending {
    type Output = Result<Answer, RequestError>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        Pin::new(&mut self.answer).poll(context).map(|answer| {
            // The task ended: its runtime is shutting down.
            answer.unwrap_or_else(|_| Err(self.session.lost()))
        })
    }
}

impl Drop for Pending {
    /// If a response has arrived that the caller will never read, undoes its effect.
    fn drop(&mut self) {
        self.answer.close();
        if let Ok(Ok(answer)) = self.answer.try_recv()
            && let Some(ask) = unheard(&answer)
        {
            self.session.tell(ask);
        }
    }
}

/// Returns the request that ends the transaction or the temporary queue of an unread response, if any.
fn unheard(answer: &Answer) -> Option<Ask> {
    let gtrid = match answer {
        Answer::Received(received) => &received.begun.as_ref()?.gtrid,
        Answer::ReceivedMany(batch) => &batch.begun.as_ref()?.gtrid,
        // The server rolls back its successors with it.
        Answer::ReceivedAhead(all) => &all.transactions.first()?.begun.as_ref()?.gtrid,
        Answer::Begun(begun) => &begun.gtrid,
        Answer::JoinedTransaction(joined) => &joined.gtrid,
        Answer::TemporaryQueue(queue) => return Some(delete_request(&queue.name)),
        _ => return None,
    };
    let (blame, by_dependent) = (Some(Blame::None.into()), matches!(answer, Answer::JoinedTransaction(_)));
    Some(Ask::Rollback(v1::Rollback { gtrid: gtrid.clone(), blame, ahead: false, by_dependent }))
}

pub fn delete_request(name: &str) -> Ask {
    Ask::DeleteQueue(v1::DeleteQueue { name: name.to_owned(), discard: true, journal: false })
}

/// Extracts the expected response variant, or returns an error.
#[doc(hidden)]
#[macro_export]
macro_rules! expect_response {
    ($session:expr, $answer:expr, $kind:ident, $asked:literal) => {
        match $answer {
            $crate::raw::Answer::$kind(answer) => Ok(answer),
            _ => Err($session.unreadable($crate::Unreadable::OtherAnswer { asked: $asked })),
        }
    };
}
pub(crate) use expect_response;
