//! What each request changes, which decides its response if a cluster's leadership ends.

use handfast_access as access;
use handfast_coordinator as coordinator;
use handfast_queue::leader;

use crate::audit::AuditRequest;
use crate::remotes::RemoteRequest;
use crate::request::Request;

/// What a successful request changes.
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
}

pub(crate) fn effect(request: &Request) -> Effect {
    match request {
        Request::Queue(request) | Request::Participant(request) => queue_effect(request),
        Request::Coordinator(request) => match request {
            coordinator::Request::Begin { .. }
            | coordinator::Request::Enlist { .. }
            | coordinator::Request::Export { .. }
            | coordinator::Request::Join { .. }
            | coordinator::Request::EnlistAs { .. }
            | coordinator::Request::Finish { .. } => Effect::InTransaction,
            coordinator::Request::Outcome { .. }
            | coordinator::Request::ListResources
            | coordinator::Request::ShowResource { .. }
            | coordinator::Request::ListTransactions { .. }
            | coordinator::Request::ShowTransaction { .. } => Effect::None,
            coordinator::Request::Commit { .. }
            | coordinator::Request::Report { .. }
            | coordinator::Request::Rollback { .. }
            | coordinator::Request::AddResource { .. }
            | coordinator::Request::RemoveResource { .. }
            | coordinator::Request::ConfirmLoss { .. }
            | coordinator::Request::Adopt { .. }
            | coordinator::Request::Resolve { .. }
            | coordinator::Request::Forget { .. } => Effect::Durable,
        },
        Request::Access(request) => match request {
            access::Request::ListMembers
            | access::Request::ListSigningKeys { .. }
            | access::Request::ShowRights { .. }
            | access::Request::May { .. } => Effect::None,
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
            | access::Request::SetOwner { .. } => Effect::Durable,
        },
        Request::Remote(request) => match request {
            RemoteRequest::List
            | RemoteRequest::Attach { .. }
            | RemoteRequest::Retry { .. }
            | RemoteRequest::CheckDestination { .. }
            | RemoteRequest::Fetch { .. }
            | RemoteRequest::TestMachine { .. }
            | RemoteRequest::TakeEnvelope { .. }
            | RemoteRequest::Probe { .. } => Effect::None,
            RemoteRequest::TakeIn(_)
            | RemoteRequest::TakeFetched { .. }
            | RemoteRequest::Add { .. }
            | RemoteRequest::Remove { .. }
            | RemoteRequest::Pause { .. }
            | RemoteRequest::Adopt { .. }
            | RemoteRequest::TakeBack { .. } => Effect::Durable,
        },
        Request::Directory(request) if request.is_change() => Effect::Durable,
        Request::Directory(_) => Effect::None,
        Request::RepairClock { .. } => Effect::Durable,
        Request::Audit(request) => match **request {
            AuditRequest::Read(_) => Effect::None,
            AuditRequest::Record(_) => Effect::Durable,
        },
        Request::BeginReceive { .. } | Request::BeginReceiveMany { .. } => Effect::InTransaction,
        Request::Attach { .. }
        | Request::Recover { .. }
        | Request::ListForeign { .. }
        | Request::Inspect(_)
        | Request::ListSubscriptions { .. } => Effect::None,
        Request::SendCommit { .. } | Request::ReportAhead { .. } | Request::Rollback { .. } => Effect::Durable,
    }
}

fn queue_effect(request: &leader::Request) -> Effect {
    use leader::Request;
    match request {
        Request::Start { .. }
        | Request::Join { .. }
        | Request::End { .. }
        | Request::Send { xid: Some(_), .. } | Request::SendReply(_)
        | Request::Receive { xid: Some(_), .. }
        | Request::ReceiveMany { .. }
        | Request::ReceiveAt { .. }
        | Request::Cancel { .. }
        | Request::MoveReceived { .. }
        | Request::ReadStagedBody { .. }
        // A body never changes, and reading it continues a receive or a peek.
        | Request::ReadBody { .. } => Effect::InTransaction,
        Request::SendExpress { .. } => Effect::Express,
        Request::ListQueues
        | Request::FindQueues(_)
        | Request::ShowQueue { .. }
        | Request::ShowRecipient { .. }
        | Request::ReserveCapacity { .. }
        | Request::AwaitReached { .. }
        | Request::StageBody { .. }
        | Request::ShowProducer { .. }
        | Request::Peek { .. }
        | Request::PeekBack { .. }
        | Request::PeekNext { .. }
        | Request::PeekDeadLettersOf { .. }
        | Request::ListKeys { .. }
        | Request::ReportStall(_)
        | Request::ListStalls { .. }
        | Request::ListGroups
        | Request::ShowDeadLetter { .. }
        | Request::OpenExclusive { .. }
        | Request::CloseExclusive { .. }
        | Request::StopWaiting { .. }
        | Request::Recover { .. } => Effect::None,
        Request::CreateQueue { .. }
        | Request::CreateTemporaryQueue { .. } | Request::SetQueue { .. }
        | Request::DeleteQueue { .. }
        | Request::Purge { .. }
        | Request::RemoveMessage { .. }
        | Request::RejectStalled { .. }
        | Request::Subscription(_)
        | Request::MoveQueue { .. }
        | Request::Send { xid: None, .. }
        | Request::SendPipelined { .. }
        | Request::SendOnce { .. }
        | Request::Receive { xid: None, .. }
        | Request::TakeIn { .. }
        | Request::ReturnDeadLetters { .. }
        | Request::ReturnGroup { .. }
        | Request::DiscardGroup { .. }
        | Request::Prepare { .. }
        | Request::Commit { .. }
        | Request::Forget { .. }
        | Request::Abort { .. }
        | Request::Resolve { .. }
        | Request::Rollback { .. } => Effect::Durable,
    }
}
