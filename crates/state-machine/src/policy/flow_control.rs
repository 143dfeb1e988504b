//! What each request takes of the leader's memory, and of its session's flow-control window.

use handfast_access as access;
use handfast_coordinator as coordinator;
use handfast_queue::leader;
use handfast_queue::limits::INLINE_BODY_BYTES_MAX;

use crate::remotes::RemoteRequest;
use crate::request::Request;

/// Whether the leader keeps state in memory for this request until a later request releases it.
pub(crate) fn holds_memory(request: &Request) -> bool {
    match request {
        Request::Queue(request) => match request {
            leader::Request::Receive { .. }
            | leader::Request::ReceiveMany { .. }
            | leader::Request::ReceiveAt { .. }
            | leader::Request::Cancel { .. }
            | leader::Request::MoveReceived { .. }
            | leader::Request::PeekNext { .. }
            | leader::Request::Start { .. }
            | leader::Request::SendReply(_)
            | leader::Request::StageBody { .. } => true,
            leader::Request::Send { xid, .. } => xid.is_some(),
            leader::Request::CreateQueue { .. }
            | leader::Request::CreateTemporaryQueue { .. }
            | leader::Request::SetQueue { .. }
            | leader::Request::DeleteQueue { .. }
            | leader::Request::Purge { .. }
            | leader::Request::RemoveMessage { .. }
            | leader::Request::RejectStalled { .. }
            | leader::Request::Subscription(_)
            | leader::Request::MoveQueue { .. }
            | leader::Request::ListQueues
            | leader::Request::FindQueues(_)
            | leader::Request::ShowQueue { .. }
            | leader::Request::ShowRecipient { .. }
            | leader::Request::ReadStagedBody { .. }
            | leader::Request::SendPipelined { .. }
            | leader::Request::SendOnce { .. }
            | leader::Request::SendExpress { .. }
            | leader::Request::AwaitReached { .. }
            | leader::Request::ReserveCapacity { .. }
            | leader::Request::ShowProducer { .. }
            | leader::Request::Peek { .. }
            | leader::Request::PeekBack { .. }
            | leader::Request::TakeIn { .. }
            | leader::Request::ListKeys { .. }
            | leader::Request::ReportStall(_)
            | leader::Request::ListStalls { .. }
            | leader::Request::ListGroups
            | leader::Request::ReturnGroup { .. }
            | leader::Request::DiscardGroup { .. }
            | leader::Request::PeekDeadLettersOf { .. }
            | leader::Request::ReadBody { .. }
            | leader::Request::OpenExclusive { .. }
            | leader::Request::CloseExclusive { .. }
            | leader::Request::Join { .. }
            | leader::Request::StopWaiting { .. }
            | leader::Request::Resolve { .. }
            | leader::Request::End { .. }
            | leader::Request::Prepare { .. }
            | leader::Request::Commit { .. }
            | leader::Request::Forget { .. }
            | leader::Request::Abort { .. }
            | leader::Request::Rollback { .. }
            | leader::Request::Recover { .. }
            | leader::Request::ShowDeadLetter { .. }
            | leader::Request::ReturnDeadLetters { .. } => false,
        },
        Request::Coordinator(request) => match request {
            coordinator::Request::Begin { .. } => true,
            coordinator::Request::Export { .. }
            | coordinator::Request::Join { .. }
            | coordinator::Request::EnlistAs { .. }
            | coordinator::Request::Finish { .. }
            | coordinator::Request::Enlist { .. }
            | coordinator::Request::Commit { .. }
            | coordinator::Request::Report { .. }
            | coordinator::Request::Rollback { .. }
            | coordinator::Request::Outcome { .. }
            | coordinator::Request::AddResource { .. }
            | coordinator::Request::RemoveResource { .. }
            | coordinator::Request::ConfirmLoss { .. }
            | coordinator::Request::Adopt { .. }
            | coordinator::Request::ListResources
            | coordinator::Request::ShowResource { .. }
            | coordinator::Request::ListTransactions { .. }
            | coordinator::Request::ShowTransaction { .. }
            | coordinator::Request::Resolve { .. }
            | coordinator::Request::Forget { .. } => false,
        },
        Request::BeginReceive { .. } | Request::BeginReceiveMany { .. } => true,
        Request::Participant(_)
        | Request::Audit(_)
        | Request::RepairClock { .. }
        | Request::Access(_)
        | Request::SendCommit { .. }
        | Request::ReportAhead { .. }
        | Request::Rollback { .. }
        | Request::Attach { .. }
        | Request::Recover { .. }
        | Request::ListForeign { .. }
        | Request::ListSubscriptions { .. }
        | Request::Inspect(_)
        | Request::Directory(_)
        | Request::Remote(_) => false,
    }
}

/// The flow-control class of a request. The larger its response can be, the fewer such requests a session may have open.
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

fn batch_size(batch: &leader::Batch) -> ResponseSize {
    if batch.max > 1 && batch.bytes_max > INLINE_BODY_BYTES_MAX { ResponseSize::Batch } else { ResponseSize::Message }
}

/// Limits the response of a batch receive to the class [`ResponseSize::Message`]. Other requests are unchanged.
pub fn shrink_batch(request: &mut Request) {
    if let Request::BeginReceiveMany { batch, .. } | Request::Queue(leader::Request::ReceiveMany { batch, .. }) =
        request
    {
        batch.bytes_max = batch.bytes_max.min(INLINE_BODY_BYTES_MAX);
    }
}

/// Returns the flow-control class of a request.
#[inline]
#[expect(clippy::too_many_lines, reason = "one flat match over all requests")]
pub fn response_size(request: &Request) -> ResponseSize {
    match request {
        Request::Queue(request) => match request {
            leader::Request::Receive { .. }
            | leader::Request::PeekNext { .. }
            | leader::Request::AwaitReached { .. }
            | leader::Request::ReserveCapacity { .. } => ResponseSize::Message,
            leader::Request::ReceiveMany { batch, .. } => batch_size(batch),
            leader::Request::ReadBody { .. } => ResponseSize::BodyPart,
            leader::Request::Peek { .. }
            | leader::Request::PeekBack { .. }
            | leader::Request::ShowDeadLetter { .. }
            | leader::Request::ListKeys { .. }
            | leader::Request::ReportStall(_)
            | leader::Request::ListStalls { .. }
            | leader::Request::ListGroups
            | leader::Request::ListQueues
            | leader::Request::FindQueues(_)
            | leader::Request::Recover { .. } => ResponseSize::List,
            leader::Request::CreateQueue { .. }
            | leader::Request::SetQueue { .. }
            | leader::Request::DeleteQueue { .. }
            | leader::Request::Purge { .. }
            | leader::Request::RemoveMessage { .. }
            | leader::Request::RejectStalled { .. }
            | leader::Request::Subscription(_)
            | leader::Request::MoveQueue { .. }
            | leader::Request::MoveReceived { .. }
            | leader::Request::ShowQueue { .. }
            | leader::Request::ShowRecipient { .. }
            | leader::Request::ReadStagedBody { .. }
            | leader::Request::SendPipelined { .. }
            | leader::Request::SendOnce { .. }
            | leader::Request::SendExpress { .. }
            | leader::Request::Send { .. }
            | leader::Request::StageBody { .. }
            | leader::Request::ShowProducer { .. }
            | leader::Request::ReceiveAt { .. }
            | leader::Request::Cancel { .. }
            | leader::Request::TakeIn { .. }
            | leader::Request::ReturnGroup { .. }
            | leader::Request::DiscardGroup { .. }
            | leader::Request::PeekDeadLettersOf { .. }
            | leader::Request::OpenExclusive { .. }
            | leader::Request::CloseExclusive { .. }
            | leader::Request::Start { .. }
            | leader::Request::Join { .. }
            | leader::Request::StopWaiting { .. }
            | leader::Request::Resolve { .. }
            | leader::Request::End { .. }
            | leader::Request::Prepare { .. }
            | leader::Request::Commit { .. }
            | leader::Request::Forget { .. }
            | leader::Request::Abort { .. }
            | leader::Request::Rollback { .. }
            | leader::Request::CreateTemporaryQueue { .. }
            | leader::Request::SendReply(_)
            | leader::Request::ReturnDeadLetters { .. } => ResponseSize::Small,
        },
        Request::Coordinator(request) => match request {
            coordinator::Request::ListTransactions { .. }
            | coordinator::Request::ShowResource { .. }
            | coordinator::Request::ListResources => ResponseSize::List,
            coordinator::Request::Begin { .. }
            | coordinator::Request::Export { .. }
            | coordinator::Request::Join { .. }
            | coordinator::Request::EnlistAs { .. }
            | coordinator::Request::Finish { .. }
            | coordinator::Request::Enlist { .. }
            | coordinator::Request::Commit { .. }
            | coordinator::Request::Report { .. }
            | coordinator::Request::Rollback { .. }
            | coordinator::Request::Outcome { .. }
            | coordinator::Request::AddResource { .. }
            | coordinator::Request::RemoveResource { .. }
            | coordinator::Request::ConfirmLoss { .. }
            | coordinator::Request::Adopt { .. }
            | coordinator::Request::ShowTransaction { .. }
            | coordinator::Request::Resolve { .. }
            | coordinator::Request::Forget { .. } => ResponseSize::Small,
        },
        Request::Access(request) => match request {
            access::Request::ListSigningKeys { id: Some(_) } => ResponseSize::Small,
            access::Request::ListMembers
            | access::Request::ListSigningKeys { id: None }
            | access::Request::ShowRights { .. } => ResponseSize::List,
            access::Request::Add { .. }
            | access::Request::Remove { .. }
            | access::Request::Join { .. }
            | access::Request::Leave { .. }
            | access::Request::AddKey { .. }
            | access::Request::RemoveKey { .. }
            | access::Request::AddSigningKey { .. }
            | access::Request::DropSigningKey { .. }
            | access::Request::BindCertificate { .. }
            | access::Request::Grant { .. }
            | access::Request::SetOwner { .. }
            | access::Request::May { .. } => ResponseSize::Small,
        },
        Request::Remote(request) => match request {
            RemoteRequest::List => ResponseSize::List,
            RemoteRequest::Fetch { .. } => ResponseSize::Batch,
            RemoteRequest::Attach { .. }
            | RemoteRequest::TakeIn(_)
            | RemoteRequest::TakeFetched { .. }
            | RemoteRequest::Add { .. }
            | RemoteRequest::Remove { .. }
            | RemoteRequest::Pause { .. }
            | RemoteRequest::Retry { .. }
            | RemoteRequest::Adopt { .. }
            | RemoteRequest::TakeBack { .. }
            | RemoteRequest::CheckDestination { .. }
            | RemoteRequest::TestMachine { .. }
            | RemoteRequest::TakeEnvelope { .. }
            | RemoteRequest::Probe { .. } => ResponseSize::Small,
        },
        Request::RepairClock { .. } => ResponseSize::Small,
        Request::Audit(_) | Request::Directory(_) => ResponseSize::List,
        Request::BeginReceive { .. } => ResponseSize::Message,
        Request::BeginReceiveMany { batch, .. } => batch_size(batch),
        Request::Recover { .. }
        | Request::ListForeign { .. }
        | Request::ListSubscriptions { .. }
        | Request::Inspect(_) => ResponseSize::List,
        Request::Participant(_)
        | Request::SendCommit { .. }
        | Request::ReportAhead { .. }
        | Request::Rollback { .. }
        | Request::Attach { .. } => ResponseSize::Small,
    }
}
