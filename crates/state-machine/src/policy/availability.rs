//! Where each request is served: only in a session, or only by a queue manager.

use handfast_coordinator as coordinator;
use handfast_queue::leader;

use crate::remotes::RemoteRequest;
use crate::request::Request;

/// Whether the request uses state that ends with its session: a transaction, a staged body, an exclusive reader, a
/// temporary queue, the order of pipelined sends, a capacity reservation or the attachment of a remote. A unary call has
/// no session.
#[expect(clippy::too_many_lines, reason = "one flat match over all requests")]
pub fn requires_session(request: &Request) -> bool {
    match request {
        Request::Queue(request) => match request {
            leader::Request::Start { .. }
            | leader::Request::Join { .. }
            | leader::Request::StopWaiting { .. }
            | leader::Request::StageBody { .. }
            | leader::Request::SendPipelined { .. }
            | leader::Request::SendOnce { line: 1.., .. }
            | leader::Request::ReserveCapacity { .. }
            | leader::Request::AwaitReached { .. }
            | leader::Request::OpenExclusive { .. }
            | leader::Request::CreateTemporaryQueue { .. }
            | leader::Request::CloseExclusive { .. } => true,
            leader::Request::CreateQueue { .. }
            | leader::Request::SetQueue { .. }
            | leader::Request::DeleteQueue { .. }
            | leader::Request::Purge { .. }
            | leader::Request::RemoveMessage { .. }
            | leader::Request::RejectStalled { .. }
            | leader::Request::Subscription(_)
            | leader::Request::MoveQueue { .. }
            | leader::Request::MoveReceived { .. }
            | leader::Request::ListQueues
            | leader::Request::FindQueues(_)
            | leader::Request::ShowQueue { .. }
            | leader::Request::ShowRecipient { .. }
            | leader::Request::ReadStagedBody { .. }
            | leader::Request::SendOnce { line: 0, .. }
            | leader::Request::SendExpress { .. }
            | leader::Request::Send { .. }
            | leader::Request::ShowProducer { .. }
            | leader::Request::SendReply(_)
            | leader::Request::Receive { .. }
            | leader::Request::ReceiveMany { .. }
            | leader::Request::ReceiveAt { .. }
            | leader::Request::Cancel { .. }
            | leader::Request::Peek { .. }
            | leader::Request::PeekNext { .. }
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
            coordinator::Request::Begin { .. }
            | coordinator::Request::Export { .. }
            | coordinator::Request::Join { .. }
            | coordinator::Request::EnlistAs { .. }
            | coordinator::Request::Finish { .. } => true,
            coordinator::Request::Enlist { .. }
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
        Request::Remote(request) => match request {
            RemoteRequest::Attach { .. }
            | RemoteRequest::TakeIn(_)
            | RemoteRequest::Fetch { .. }
            | RemoteRequest::TakeFetched { .. } => true,
            RemoteRequest::List
            | RemoteRequest::Add { .. }
            | RemoteRequest::Remove { .. }
            | RemoteRequest::Pause { .. }
            | RemoteRequest::Retry { .. }
            | RemoteRequest::Adopt { .. }
            | RemoteRequest::TakeBack { .. }
            | RemoteRequest::CheckDestination { .. }
            | RemoteRequest::TestMachine { .. }
            | RemoteRequest::TakeEnvelope { .. }
            | RemoteRequest::Probe { .. } => false,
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
        | Request::ListSubscriptions { .. }
        | Request::Inspect(_)
        | Request::Directory(_)
        | Request::ListForeign { .. } => false,
    }
}

/// Whether only a queue manager serves the request. A standalone coordinator has no foreign branches, but it serves
/// [`Request::ListForeign`] and returns an empty list.
#[inline]
pub fn requires_queue_manager(request: &Request) -> bool {
    match request {
        Request::Queue(_)
        | Request::Participant(_)
        | Request::BeginReceive { .. }
        | Request::BeginReceiveMany { .. }
        | Request::SendCommit { .. }
        | Request::Attach { .. }
        | Request::Remote(_)
        | Request::ListSubscriptions { .. }
        | Request::Inspect(_)
        | Request::Directory(_)
        | Request::Recover { .. } => true,
        Request::Coordinator(_)
        | Request::Audit(_)
        | Request::RepairClock { .. }
        | Request::Access(_)
        | Request::ReportAhead { .. }
        | Request::Rollback { .. }
        | Request::ListForeign { .. } => false,
    }
}
