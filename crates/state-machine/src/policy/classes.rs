//! One row for each request, with everything that flow control, routing and a change of leader need to know about it.

use handfast_access as access;
use handfast_coordinator as coordinator;
use handfast_queue::leader;
use handfast_queue::limits::INLINE_BODY_BYTES_MAX;

use self::Bodies::{NoBodies, Shown};
use self::Effect::{Commit, Durable, Express, InTransaction};
use self::Memory::{Free, Holds};
use self::ResponseSize::{Batch, BodyPart, List, Message, Small};
use self::Role::{AnyRole, Queues};
use self::Transport::{AnyCall, Session};
use crate::audit::AuditRequest;
use crate::outbox::OutboxRequest;
use crate::remotes::RemoteRequest;
use crate::request::Request;

/// No column has a default, so a new request has to decide each.
type Row = (Effect, Memory, ResponseSize, Bodies, Transport, Role);

/// What a successful request changes, which decides its response if a cluster's leadership ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Effect {
    /// Nothing that outlasts the epoch or that a repetition would change again.
    None,
    /// It is work in an active transaction, which counts only once its commit has passed through the log.
    InTransaction,
    /// It is an express send, whose acknowledgment promises nothing beyond the epoch (Q21).
    Express,
    /// It may change the replicated state, or end a transaction.
    Durable,
    /// Like `Durable`, for the commit of a transaction or a branch.
    Commit,
}

enum Memory {
    /// The leader keeps state for the request until a later one releases it, so the user's share is checked first.
    Holds,
    Free,
}

/// The flow-control class of a request. The larger its response can be, the fewer such requests a session may have
/// open.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ResponseSize {
    /// The class of all other requests, which are limited only by the size of the window.
    Small,
    /// A request that can wait, and returns at most one message with its inline body.
    Message,
    /// A receive of many messages. It can wait too, so a session that has many open gets smaller batches instead of
    /// backpressure; see [`shrink_batch`].
    Batch,
    /// One part of a large body.
    BodyPart,
    /// A page of messages, or a list of queues, transactions or other objects.
    List,
}

enum Bodies {
    /// The response may contain messages, whose large bodies the session may then read (S10).
    Shown,
    NoBodies,
}

enum Transport {
    /// The request uses state that ends with its session: a transaction, a staged body, an exclusive reader, a
    /// temporary queue, the order of pipelined sends, a capacity reservation or the attachment of a remote.
    Session,
    /// It is also served as a unary call, which has no session.
    AnyCall,
}

enum Role {
    /// Only a queue manager serves the request.
    Queues,
    /// A standalone coordinator serves it too.
    AnyRole,
}

pub(crate) fn effect(request: &Request) -> Effect {
    row(request).0
}

/// Whether a client commits a transaction or a branch. The phase two of another coordinator does not count.
#[inline]
pub fn is_commit(request: &Request) -> bool {
    matches!(row(request), (Commit, ..)) && !matches!(request, Request::Participant(_))
}

/// Whether the request begins a transaction or a branch, which its session then holds.
pub fn begins_transaction(request: &Request) -> bool {
    matches!(row(request), (InTransaction, Holds, _, _, Session, _))
}

pub(crate) fn holds_memory(request: &Request) -> bool {
    matches!(row(request), (_, Holds, ..))
}

#[inline]
pub fn response_size(request: &Request) -> ResponseSize {
    row(request).2
}

pub(crate) fn shows_bodies(request: &Request) -> bool {
    matches!(row(request), (.., Shown, _, _))
}

pub fn requires_session(request: &Request) -> bool {
    matches!(row(request), (.., Session, _))
}

#[inline]
pub fn requires_queue_manager(request: &Request) -> bool {
    matches!(row(request), (.., Queues))
}

/// Whether the request is served while the leader waits for a standby (P158). It shows the server's status, or writes
/// what a join needs: an administrator with a key, and an audit record.
pub fn needs_no_standby(request: &Request) -> bool {
    use access::Request::{Add, AddKey, ListMembers, May};
    use coordinator::Request::{ListAnchors, ListResources, ListTransactions};
    use leader::Request::{FindQueues, ListGroups, ListQueues, ListStalls, ShowQueue};
    let is_listed = matches!(
        request,
        Request::Queue(ListQueues | FindQueues(_) | ShowQueue { .. } | ListStalls { .. } | ListGroups)
            | Request::Coordinator(ListAnchors | ListResources | ListTransactions { .. })
            | Request::Access(Add { .. } | AddKey { .. } | ListMembers | May { .. })
            | Request::Remote(RemoteRequest::List)
            | Request::ListForeign { .. }
            | Request::ListSubscriptions { .. }
            | Request::Inspect(_)
            | Request::Audit(_)
    );
    is_listed || matches!(request, Request::Directory(request) if !request.is_change())
}

/// Limits the response of a batch receive to the class [`ResponseSize::Message`]. Other requests are unchanged.
pub fn shrink_batch(request: &mut Request) {
    if let Request::BeginReceiveMany { batch, .. }
    | Request::BeginAhead { batch, .. }
    | Request::Queue(leader::Request::ReceiveMany { batch, .. }) = request
    {
        batch.bytes_max = batch.bytes_max.min(INLINE_BODY_BYTES_MAX);
    }
}

fn batch_size(batch: &leader::Batch) -> ResponseSize {
    if batch.max > 1 && batch.bytes_max > INLINE_BODY_BYTES_MAX { Batch } else { Message }
}

#[inline]
fn row(request: &Request) -> Row {
    match request {
        Request::Queue(request) | Request::Participant(request) => queue_row(request),
        Request::Coordinator(request) => coordinator_row(request),
        Request::Access(request) => access_row(request),
        Request::Remote(request) => remote_row(request),
        Request::BeginReceive { .. } => (InTransaction, Holds, Message, Shown, Session, Queues),
        Request::BeginReceiveMany { batch, .. } => (InTransaction, Holds, batch_size(batch), Shown, Session, Queues),
        Request::BeginAhead { batch, .. } => {
            let size = if batch.bytes_max > INLINE_BODY_BYTES_MAX { Batch } else { Message };
            (InTransaction, Holds, size, Shown, Session, Queues)
        }
        Request::SendCommit { .. } => (Commit, Free, Small, NoBodies, AnyCall, Queues),
        Request::RollbackAhead { .. } => (Durable, Free, Small, NoBodies, AnyCall, AnyRole),
        Request::ReportAhead { .. } => (Durable, Free, Small, NoBodies, AnyCall, AnyRole),
        Request::Rollback { .. } => (Durable, Free, Small, NoBodies, AnyCall, AnyRole),
        Request::Attach { .. } => (Effect::None, Free, Small, NoBodies, AnyCall, Queues),
        Request::Recover { .. } => (Effect::None, Free, List, NoBodies, AnyCall, Queues),
        // A standalone coordinator has no foreign branches, and returns an empty list.
        Request::ListForeign { .. } => (Effect::None, Free, List, NoBodies, AnyCall, AnyRole),
        Request::ListSubscriptions { .. } => (Effect::None, Free, List, NoBodies, AnyCall, Queues),
        Request::Inspect(_) => (Effect::None, Free, List, NoBodies, AnyCall, Queues),
        Request::RepairClock { .. } => (Durable, Free, Small, NoBodies, AnyCall, AnyRole),
        // The server checks its role for each change.
        Request::Configure { dry_run: true, .. } => (Effect::None, Free, List, NoBodies, AnyCall, AnyRole),
        Request::Configure { .. } => (Durable, Free, List, NoBodies, AnyCall, AnyRole),
        Request::Audit(request) => match **request {
            AuditRequest::Read(_) => (Effect::None, Free, List, NoBodies, AnyCall, AnyRole),
            AuditRequest::Record(_) => (Durable, Free, List, NoBodies, AnyCall, AnyRole),
        },
        Request::Outbox(request) => match **request {
            OutboxRequest::Set { .. } => (Durable, Free, Small, NoBodies, AnyCall, Queues),
            // None of these counts before the commit of a batch has passed through the log.
            OutboxRequest::Connected { .. }
            | OutboxRequest::Admit { .. }
            | OutboxRequest::Delete { .. }
            | OutboxRequest::Report { .. } => (InTransaction, Free, Small, NoBodies, AnyCall, Queues),
        },
        Request::Directory(request) if request.is_change() => (Durable, Free, List, NoBodies, AnyCall, Queues),
        Request::Directory(_) => (Effect::None, Free, List, NoBodies, AnyCall, Queues),
    }
}

#[inline]
fn queue_row(request: &leader::Request) -> Row {
    use leader::Request;
    match request {
        Request::CreateQueue { .. } => (Durable, Free, Small, NoBodies, AnyCall, Queues),
        Request::CreateTemporaryQueue { .. } => (Durable, Free, Small, NoBodies, Session, Queues),
        Request::SetQueue { .. } | Request::SetQueueTrimming { .. } => {
            (Durable, Free, Small, NoBodies, AnyCall, Queues)
        }
        Request::DeleteQueue { .. } => (Durable, Free, Small, NoBodies, AnyCall, Queues),
        Request::Purge { .. } => (Durable, Free, Small, NoBodies, AnyCall, Queues),
        Request::RemoveMessage { .. } => (Durable, Free, Small, NoBodies, AnyCall, Queues),
        Request::Subscription(_) => (Durable, Free, Small, NoBodies, AnyCall, Queues),
        Request::SetFilters(_) => (Durable, Free, Small, NoBodies, AnyCall, Queues),
        Request::ListQueues => (Effect::None, Free, List, NoBodies, AnyCall, Queues),
        Request::FindQueues(_) => (Effect::None, Free, List, NoBodies, AnyCall, Queues),
        Request::ShowQueue { .. } => (Effect::None, Free, Small, NoBodies, AnyCall, Queues),
        Request::ShowRecipient { .. } => (Effect::None, Free, Small, NoBodies, AnyCall, Queues),
        Request::MoveQueue { .. } => (Durable, Free, Small, NoBodies, AnyCall, Queues),

        Request::Send { xid: Some(_), .. } => (InTransaction, Holds, Small, NoBodies, AnyCall, Queues),
        Request::Send { xid: None, .. } => (Durable, Free, Small, NoBodies, AnyCall, Queues),
        Request::SendPipelined { .. } => (Durable, Free, Small, NoBodies, Session, Queues),
        Request::SendOnce { line: 0, .. } => (Durable, Free, Small, NoBodies, AnyCall, Queues),
        Request::SendOnce { line: 1.., .. } => (Durable, Free, Small, NoBodies, Session, Queues),
        Request::SendOnceIn { .. } => (InTransaction, Holds, Small, NoBodies, AnyCall, Queues),
        Request::SendExpress { .. } => (Express, Free, Small, NoBodies, AnyCall, Queues),
        Request::SendReply(_) => (InTransaction, Holds, Small, NoBodies, AnyCall, Queues),
        Request::ReserveCapacity { .. } => (Effect::None, Free, Message, NoBodies, Session, Queues),
        Request::AwaitReached { .. } => (Effect::None, Free, Message, NoBodies, Session, Queues),
        Request::StageBody { .. } => (Effect::None, Holds, Small, NoBodies, Session, Queues),
        Request::ReadStagedBody { .. } => (InTransaction, Free, Small, NoBodies, AnyCall, Queues),
        Request::ShowProducer { .. } => (Effect::None, Free, Small, NoBodies, AnyCall, Queues),

        Request::Receive { xid: Some(_), .. } => (InTransaction, Holds, Message, Shown, AnyCall, Queues),
        Request::Receive { xid: None, .. } => (Durable, Holds, Message, Shown, AnyCall, Queues),
        Request::ReceiveMany { batch, .. } => (InTransaction, Holds, batch_size(batch), Shown, AnyCall, Queues),
        Request::StopWaiting { .. } => (Effect::None, Free, Small, NoBodies, Session, Queues),
        Request::ListKeys { .. } => (Effect::None, Free, List, NoBodies, AnyCall, Queues),
        Request::ReportStall(_) => (Effect::None, Free, List, NoBodies, AnyCall, Queues),
        Request::ListStalls { .. } => (Effect::None, Free, List, NoBodies, AnyCall, Queues),
        Request::Replay(request) => match **request {
            leader::ReplayRequest::Change(_) => (Durable, Free, Small, NoBodies, AnyCall, Queues),
            leader::ReplayRequest::Find { .. }
            | leader::ReplayRequest::FindHeld { .. }
            | leader::ReplayRequest::FindSent { .. }
            | leader::ReplayRequest::FindLost { .. }
            | leader::ReplayRequest::FindGone { .. }
            | leader::ReplayRequest::TakeChanges
            | leader::ReplayRequest::Show => (Effect::None, Free, List, NoBodies, AnyCall, Queues),
        },
        Request::RetryNow { .. } => (Durable, Free, Small, NoBodies, AnyCall, Queues),
        Request::RejectStalled { .. } => (Durable, Free, Small, NoBodies, AnyCall, Queues),
        Request::ReceiveAt { .. } => (InTransaction, Holds, Small, Shown, AnyCall, Queues),
        Request::DiscardSends { .. } => (InTransaction, Free, Small, NoBodies, AnyCall, Queues),
        Request::Cancel { .. } => (InTransaction, Holds, Small, NoBodies, AnyCall, Queues),
        Request::MoveReceived { .. } => (InTransaction, Holds, Small, NoBodies, AnyCall, Queues),
        Request::Peek { .. } => (Effect::None, Free, List, Shown, AnyCall, Queues),
        Request::PeekBack { .. } => (Effect::None, Free, List, Shown, AnyCall, Queues),
        Request::PeekNext { .. } => (Effect::None, Holds, Message, Shown, AnyCall, Queues),
        // Only the leader makes this request, from a `Peek` that it has classified.
        Request::PeekDeadLettersOf { .. } => (Effect::None, Free, Small, NoBodies, AnyCall, Queues),
        // A body never changes, and reading it continues a receive or a peek.
        Request::ReadBody { .. } => (InTransaction, Free, BodyPart, NoBodies, AnyCall, Queues),
        Request::OpenExclusive { .. } => (Effect::None, Free, Small, NoBodies, Session, Queues),
        Request::CloseExclusive { .. } => (Effect::None, Free, Small, NoBodies, Session, Queues),

        Request::Start { .. } => (InTransaction, Holds, Small, NoBodies, Session, Queues),
        Request::Join { .. } => (InTransaction, Free, Small, NoBodies, Session, Queues),
        Request::End { .. } => (InTransaction, Free, Small, NoBodies, AnyCall, Queues),
        Request::Prepare { .. } => (Durable, Free, Small, NoBodies, AnyCall, Queues),
        Request::Commit { .. } | Request::CommitMany { .. } => (Commit, Free, Small, NoBodies, AnyCall, Queues),
        Request::Rollback { .. } => (Durable, Free, Small, NoBodies, AnyCall, Queues),
        Request::Abort { .. } => (Durable, Free, Small, NoBodies, AnyCall, Queues),
        Request::Recover { .. } => (Effect::None, Free, List, NoBodies, AnyCall, Queues),
        Request::Forget { .. } | Request::UndoSends { .. } => (Durable, Free, Small, NoBodies, AnyCall, Queues),
        Request::Resolve { .. } => (Durable, Free, Small, NoBodies, AnyCall, Queues),

        Request::ShowDeadLetter { .. } => (Effect::None, Free, List, Shown, AnyCall, Queues),
        Request::ReturnDeadLetters { .. } => (Durable, Free, Small, NoBodies, AnyCall, Queues),
        Request::ForgetSenders => (Durable, Free, Small, NoBodies, AnyCall, Queues),
        Request::ListGroups => (Effect::None, Free, List, NoBodies, AnyCall, Queues),
        Request::ReturnGroup { .. } => (Durable, Free, Small, NoBodies, AnyCall, Queues),
        Request::DiscardGroup { .. } => (Durable, Free, Small, NoBodies, AnyCall, Queues),
        Request::TakeIn { .. } => (Durable, Free, Small, NoBodies, AnyCall, Queues),
    }
}

#[inline]
fn coordinator_row(request: &coordinator::Request) -> Row {
    use coordinator::Request;
    match request {
        Request::Begin { .. } => (InTransaction, Holds, Small, NoBodies, Session, AnyRole),
        Request::Enlist { .. } => (InTransaction, Free, Small, NoBodies, AnyCall, AnyRole),
        Request::Commit { .. } => (Commit, Free, Small, NoBodies, AnyCall, AnyRole),
        Request::Report { .. } => (Durable, Free, Small, NoBodies, AnyCall, AnyRole),
        Request::Rollback { .. } => (Durable, Free, Small, NoBodies, AnyCall, AnyRole),
        Request::Outcome { .. } => (Effect::None, Free, Small, NoBodies, AnyCall, AnyRole),
        Request::Export { .. } => (InTransaction, Free, Small, NoBodies, Session, AnyRole),
        Request::Join { .. } => (InTransaction, Free, Small, NoBodies, Session, AnyRole),
        Request::CheckMarker { .. } => (InTransaction, Free, Small, NoBodies, Session, AnyRole),
        Request::EnlistEarly { .. } => (InTransaction, Free, Small, NoBodies, Session, AnyRole),
        Request::EnlistAs { .. } => (InTransaction, Free, Small, NoBodies, Session, AnyRole),
        Request::Finish { .. } => (InTransaction, Free, Small, NoBodies, Session, AnyRole),
        Request::AddResource { .. } => (Durable, Free, Small, NoBodies, AnyCall, AnyRole),
        Request::RemoveResource { .. } => (Durable, Free, Small, NoBodies, AnyCall, AnyRole),
        Request::ListAnchors => (Effect::None, Free, List, NoBodies, AnyCall, AnyRole),
        Request::ListResources => (Effect::None, Free, List, NoBodies, AnyCall, AnyRole),
        Request::BeginRepair { .. } => (Durable, Free, Small, NoBodies, AnyCall, AnyRole),
        Request::EndRepair { .. } => (Durable, Free, Small, NoBodies, AnyCall, AnyRole),
        Request::ShowLoss { .. } | Request::ListLost { .. } | Request::ListCommits { .. } => {
            (Effect::None, Free, List, NoBodies, AnyCall, AnyRole)
        }
        Request::ConfirmLoss { .. } | Request::ConfirmReplayed { .. } => {
            (Durable, Free, Small, NoBodies, AnyCall, AnyRole)
        }
        Request::ShowResource { .. } => (Effect::None, Free, List, NoBodies, AnyCall, AnyRole),
        Request::Adopt { .. } => (Durable, Free, Small, NoBodies, AnyCall, AnyRole),
        Request::ListTransactions { .. } => (Effect::None, Free, List, NoBodies, AnyCall, AnyRole),
        Request::ShowTransaction { .. } => (Effect::None, Free, Small, NoBodies, AnyCall, AnyRole),
        Request::Resolve { .. } => (Durable, Free, Small, NoBodies, AnyCall, AnyRole),
        Request::Forget { .. } => (Durable, Free, Small, NoBodies, AnyCall, AnyRole),
    }
}

fn access_row(request: &access::Request) -> Row {
    use access::Request;
    match request {
        Request::Add { .. } => (Durable, Free, Small, NoBodies, AnyCall, AnyRole),
        Request::Remove { .. } => (Durable, Free, Small, NoBodies, AnyCall, AnyRole),
        Request::Join { .. } => (Durable, Free, Small, NoBodies, AnyCall, AnyRole),
        Request::Leave { .. } => (Durable, Free, Small, NoBodies, AnyCall, AnyRole),
        Request::AddKey { .. } => (Durable, Free, Small, NoBodies, AnyCall, AnyRole),
        Request::RemoveKey { .. } => (Durable, Free, Small, NoBodies, AnyCall, AnyRole),
        Request::BindCertificate { .. } => (Durable, Free, Small, NoBodies, AnyCall, AnyRole),
        Request::AddSigningKey { .. } => (Durable, Free, Small, NoBodies, AnyCall, AnyRole),
        Request::DropSigningKey { .. } => (Durable, Free, Small, NoBodies, AnyCall, AnyRole),
        Request::ListSigningKeys { id: Some(_) } => (Effect::None, Free, Small, NoBodies, AnyCall, AnyRole),
        Request::ListSigningKeys { id: None } => (Effect::None, Free, List, NoBodies, AnyCall, AnyRole),
        Request::Grant { .. } => (Durable, Free, Small, NoBodies, AnyCall, AnyRole),
        Request::SetOwner { .. } => (Durable, Free, Small, NoBodies, AnyCall, AnyRole),
        Request::ListMembers => (Effect::None, Free, List, NoBodies, AnyCall, AnyRole),
        Request::ShowRights { .. } => (Effect::None, Free, List, NoBodies, AnyCall, AnyRole),
        Request::Issuer { .. } => (Durable, Free, Small, NoBodies, AnyCall, AnyRole),
        Request::NoteDefinitions { .. } => (Durable, Free, Small, NoBodies, AnyCall, AnyRole),
        Request::May { .. } => (Effect::None, Free, Small, NoBodies, AnyCall, AnyRole),
    }
}

fn remote_row(request: &RemoteRequest) -> Row {
    match request {
        RemoteRequest::Add { .. } => (Durable, Free, Small, NoBodies, AnyCall, Queues),
        RemoteRequest::Remove { .. } => (Durable, Free, Small, NoBodies, AnyCall, Queues),
        RemoteRequest::Pause { .. } => (Durable, Free, Small, NoBodies, AnyCall, Queues),
        RemoteRequest::Retry { .. } => (Effect::None, Free, Small, NoBodies, AnyCall, Queues),
        RemoteRequest::Adopt { .. } => (Durable, Free, Small, NoBodies, AnyCall, Queues),
        RemoteRequest::TakeBack { .. } => (Durable, Free, Small, NoBodies, AnyCall, Queues),
        RemoteRequest::List => (Effect::None, Free, List, NoBodies, AnyCall, Queues),
        RemoteRequest::Attach { .. } => (Effect::None, Free, Small, NoBodies, Session, Queues),
        RemoteRequest::Fetch { .. } => (Effect::None, Free, Batch, NoBodies, Session, Queues),
        RemoteRequest::TakeFetched { .. } => (Durable, Free, Small, NoBodies, Session, Queues),
        RemoteRequest::TakeIn(_) => (Durable, Free, Small, NoBodies, Session, Queues),
        RemoteRequest::CheckDestination { .. } => (Effect::None, Free, Small, NoBodies, AnyCall, Queues),
        RemoteRequest::Probe { .. } => (Effect::None, Free, Small, NoBodies, AnyCall, Queues),
        RemoteRequest::TakeEnvelope { .. } => (Effect::None, Free, Small, NoBodies, AnyCall, Queues),
        RemoteRequest::TestMachine { .. } => (Effect::None, Free, Small, NoBodies, AnyCall, Queues),
    }
}
