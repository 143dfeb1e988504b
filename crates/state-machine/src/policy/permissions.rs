//! What a user other than an administrator needs to make each request.

use handfast_access as access;
use handfast_coordinator as coordinator;
use handfast_protocol::{
    BranchCommit, CoordinatorId, GlobalId, MessageId, QueueName, QueuePart, Rights, Settings, Xid,
};
use handfast_queue::BodyId;
use handfast_queue::leader::{self, MessageSearch, MoveTarget, NewMessage, SubscriptionRequest};

use crate::audit::AuditRequest;
use crate::inspection::Inspection;
use crate::remotes::RemoteRequest;
use crate::request::Request;

/// What a user needs to make a request. Both conditions must hold.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Requirements<'a> {
    pub permission: Permission<'a>,
    pub ownership: Ownership<'a>,
}

/// A required permission. `verb` completes the refusal text "USER may not ...".
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Permission<'a> {
    /// Any authenticated user. The response reveals nothing about other users' objects, or is filtered.
    Authenticated,
    Queue {
        name: &'a QueueName,
        rights: Rights,
        verb: &'static str,
    },
    /// Permission to remove messages without receiving them from the queue itself (S28).
    Remove {
        name: &'a QueueName,
        verb: &'static str,
    },
    /// Permission to send to the queue of each message, and to the queue for its acknowledgments.
    Send(&'a [NewMessage]),
    /// Permission to send to the queue, to peek into it, or to see its settings.
    Recipient(&'a QueueName),
    /// Permission to create a queue (`of` is `None`) or to change its settings. If the settings name a dead-letter
    /// queue, the user also needs permission to send to that queue.
    Settings {
        of: Option<&'a QueueName>,
        /// What the user needs on `of`.
        rights: Rights,
        letters: Option<QueueName>,
    },
    Manager {
        rights: Rights,
        verb: &'static str,
    },
    Administrators {
        verb: &'static str,
    },
    /// A permission on the queue from which each dead letter came (S12).
    DeadLetters {
        ids: &'a [MessageId],
        rights: Rights,
        verb: &'static str,
        to: Option<&'a QueueName>,
    },
    /// Permission to remove messages from a queue (`None`: from all dead letters) and to send them to the target queue.
    Move {
        from: Option<&'a QueueName>,
        to: Option<&'a QueueName>,
    },
    /// Permission to cancel a scheduled message. Its sender has it, and so does every user who may receive from the
    /// queue.
    Cancel {
        queue: &'a QueueName,
        id: MessageId,
    },
    /// Permissions on the topic and the subscriber, which also depend on whose subscription it is.
    Subscription(&'a SubscriptionRequest),
    /// The permissions to add a filter to each of them.
    Subscriptions(&'a [leader::SubscriptionFilters]),
    /// The body must belong to a message that this session has received or peeked (S10).
    Body(BodyId),
}

/// The object that must belong to the requesting user.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Ownership<'a> {
    Nothing,
    /// A transaction that the user began, or in which the connection is a dependent (S8).
    Transaction(GlobalId),
    /// A branch that the user started (S8).
    Branch(&'a Xid),
    /// Starting a branch. If its coordinator has never attached here, that coordinator will never complete the branch,
    /// so the user needs permission to coordinate (S9).
    Start(&'a Xid),
    /// Completing a branch is reserved for the coordinator's user, or for the user who started the branch (S9).
    End {
        xid: &'a Xid,
        rolls_back: bool,
    },
    /// Like `End`, for each of these commits.
    EndAll(&'a [BranchCommit]),
    /// The coordinator must not be bound to another user (S9).
    Coordinator(CoordinatorId),
}

const ANY_USER: Requirements<'static> =
    Requirements { permission: Permission::Authenticated, ownership: Ownership::Nothing };

fn queue<'a>(name: &'a QueueName, rights: Rights, verb: &'static str) -> Requirements<'a> {
    // Receives from a topic are refused, but not those from its scheduled messages.
    if rights == Rights::RECEIVE_MESSAGE && name.part() == Some(QueuePart::Later) {
        return removes(name, verb);
    }
    Requirements { permission: Permission::Queue { name, rights, verb }, ownership: Ownership::Nothing }
}

fn removes<'a>(name: &'a QueueName, verb: &'static str) -> Requirements<'a> {
    Requirements { permission: Permission::Remove { name, verb }, ownership: Ownership::Nothing }
}

fn on_manager(rights: Rights, verb: &'static str) -> Requirements<'static> {
    Requirements { permission: Permission::Manager { rights, verb }, ownership: Ownership::Nothing }
}

fn administrators(verb: &'static str) -> Requirements<'static> {
    Requirements { permission: Permission::Administrators { verb }, ownership: Ownership::Nothing }
}

fn own(ownership: Ownership<'_>) -> Requirements<'_> {
    Requirements { permission: Permission::Authenticated, ownership }
}

fn moves<'a>(from: Option<&'a QueueName>, to: Option<&'a QueueName>) -> Requirements<'a> {
    Requirements { permission: Permission::Move { from, to }, ownership: Ownership::Nothing }
}

fn sets<'a>(of: Option<&'a QueueName>, changes: &Settings) -> Requirements<'a> {
    let needs = |name| if name == "audit" { Rights::CHANGE_QUEUE_PERMISSIONS } else { Rights::SET_QUEUE_PROPERTIES };
    let rights = changes.changes().map(|(row, _)| needs(row.name)).reduce(|all, one| all | one);
    let (rights, letters) = (rights.unwrap_or(Rights::SET_QUEUE_PROPERTIES), changes.dead_letter_queue());
    Requirements { permission: Permission::Settings { of, rights, letters }, ownership: Ownership::Nothing }
}

fn branch(xid: Option<&Xid>) -> Ownership<'_> {
    xid.map_or(Ownership::Nothing, Ownership::Branch)
}

pub(crate) fn required_permissions(request: &Request) -> Requirements<'_> {
    match request {
        Request::Queue(request) | Request::Participant(request) => queue_permissions(request),
        Request::Coordinator(request) => coordinator_permissions(request),
        Request::Access(request) => access_permissions(request),
        Request::BeginReceive { queue: name, .. }
        | Request::BeginReceiveMany { queue: name, .. }
        | Request::BeginAhead { queue: name, .. } => queue(name, Rights::RECEIVE_MESSAGE, "receive from"),
        Request::SendCommit { id, messages, .. } => {
            Requirements { permission: Permission::Send(messages), ownership: Ownership::Transaction(*id) }
        }
        Request::ReportAhead { id } | Request::Rollback { id, .. } | Request::RollbackAhead { id, .. } => {
            own(Ownership::Transaction(*id))
        }
        Request::Attach { coordinator_identity, .. } => {
            let ownership = Ownership::Coordinator(coordinator_identity.coordinator);
            Requirements { ownership, ..on_manager(Rights::COORDINATE, "lead transactions here") }
        }
        Request::Recover { coordinator, .. } => {
            let ownership = Ownership::Coordinator(*coordinator);
            Requirements { ownership, ..on_manager(Rights::COORDINATE, "recover branches") }
        }
        Request::Remote(request) => remote_permissions(request),
        Request::Directory(request) if request.is_change() => administrators("change the directory"),
        Request::Directory(_) => ANY_USER,
        // Each change is authorized by itself.
        Request::Configure { .. } => ANY_USER,
        Request::Outbox(_) => administrators("set an outbox"),
        Request::RepairClock { .. } => administrators("repair the time"),
        Request::Audit(request) => match **request {
            AuditRequest::Read(_) => on_manager(Rights::GET_PERMISSIONS, "read the audit log"),
            // Only the server makes this request, for a user whom it has authorized.
            AuditRequest::Record(_) => ANY_USER,
        },
        Request::ListSubscriptions { queue: name, .. } => queue(name, Rights::GET_QUEUE_PROPERTIES, "look at"),
        Request::ListForeign { .. } => on_manager(Rights::GET_PROPERTIES, "see transactions"),
        Request::Inspect(inspection) => inspection_permissions(inspection),
    }
}

fn inspection_permissions(inspection: &Inspection) -> Requirements<'_> {
    match inspection {
        Inspection::Activity { .. } | Inspection::Consumers { .. } | Inspection::LongestHold => {
            on_manager(Rights::GET_PROPERTIES, "see connections")
        }
        Inspection::Held { queue: name, .. } if *name == QueueName::dead_letter() => {
            on_manager(Rights::PEEK_DEAD_LETTER, "see all dead letters")
        }
        Inspection::Held { queue: name, .. } | Inspection::Messages(MessageSearch { queue: Some(name), .. }) => {
            queue(name, Rights::PEEK_MESSAGE, "peek into")
        }
        // The results are filtered to what the user may see.
        Inspection::Messages(MessageSearch { queue: None, .. }) | Inspection::Queues { .. } => ANY_USER,
    }
}

/// Permission to send is checked during the delivery, because a refusal is part of the delivery's result (P37).
fn remote_permissions(request: &RemoteRequest) -> Requirements<'_> {
    match request {
        RemoteRequest::Attach { coordinator_identity, .. } | RemoteRequest::Probe { coordinator_identity, .. } => {
            own(Ownership::Coordinator(coordinator_identity.coordinator))
        }
        RemoteRequest::TakeIn(_) | RemoteRequest::Fetch { .. } => ANY_USER,
        RemoteRequest::TakeFetched { .. } | RemoteRequest::TakeEnvelope { .. } => {
            administrators("deliver for a remote")
        }
        // Otherwise a user could give any user's permissions to a server of its choice.
        RemoteRequest::Add { user: Some(_), .. } => administrators("let a remote act as a user"),
        RemoteRequest::List => on_manager(Rights::GET_PROPERTIES, "see remotes"),
        RemoteRequest::CheckDestination { .. } | RemoteRequest::TestMachine { .. } => {
            on_manager(Rights::SET_PROPERTIES, "test remotes")
        }
        RemoteRequest::Add { .. }
        | RemoteRequest::Remove { .. }
        | RemoteRequest::Pause { .. }
        | RemoteRequest::Retry { .. }
        | RemoteRequest::Adopt { .. }
        | RemoteRequest::TakeBack { .. } => on_manager(Rights::SET_PROPERTIES, "change remotes"),
    }
}

#[expect(clippy::too_many_lines)]
fn queue_permissions(request: &leader::Request) -> Requirements<'_> {
    use leader::Request;
    match request {
        Request::CreateQueue { settings, .. } => sets(None, &settings.differences()),
        Request::SetQueue { name, changes } | Request::SetQueueTrimming { name, changes } => sets(Some(name), changes),
        Request::CreateTemporaryQueue { .. } => ANY_USER,
        Request::DeleteQueue { name, .. } => queue(name, Rights::DELETE_QUEUE, "delete"),
        Request::Purge { name, .. } => removes(name, "purge"),
        Request::RemoveMessage { place: Some((name, _)), .. } => removes(name, "remove messages of"),
        Request::RemoveMessage { id, place: None } => {
            let (ids, rights) = (std::slice::from_ref(id), Rights::RECEIVE_MESSAGE);
            let permission = Permission::DeadLetters { ids, rights, verb: "remove dead letters of", to: None };
            Requirements { permission, ownership: Ownership::Nothing }
        }
        Request::Subscription(request) => {
            Requirements { permission: Permission::Subscription(request), ownership: Ownership::Nothing }
        }
        Request::SetFilters(all) => {
            Requirements { permission: Permission::Subscriptions(all), ownership: Ownership::Nothing }
        }
        Request::Replay(_) => administrators("replay lost commits"),
        Request::MoveQueue { discard_sends: true, .. } => administrators("discard the sends of a replay"),
        Request::MoveQueue { name, to, .. } => moves(Some(name), Some(to)),
        Request::MoveReceived { xid, way: MoveTarget::To(name), .. } => {
            Requirements { ownership: Ownership::Branch(xid), ..queue(name, Rights::WRITE_MESSAGE, "send to") }
        }
        // A user who may consume the message may also reject it.
        Request::MoveReceived { xid, way: MoveTarget::Rejected(_), .. } => own(Ownership::Branch(xid)),
        // The list is filtered to the queues that the user may see.
        Request::ListQueues | Request::FindQueues(_) => ANY_USER,
        Request::ShowQueue { name } => queue(name, Rights::GET_QUEUE_PROPERTIES, "look at"),
        Request::ShowRecipient { name } => {
            Requirements { permission: Permission::Recipient(name), ownership: Ownership::Nothing }
        }
        Request::SendPipelined { messages, .. }
        | Request::SendOnce { messages, .. }
        | Request::SendExpress { messages } => {
            Requirements { permission: Permission::Send(messages), ownership: Ownership::Nothing }
        }
        Request::ReserveCapacity { queue: name, .. } => queue(name, Rights::WRITE_MESSAGE, "send to"),
        Request::Send { xid, messages, .. } => {
            Requirements { permission: Permission::Send(messages), ownership: branch(xid.as_ref()) }
        }
        Request::SendOnceIn { xid, messages, .. } => {
            Requirements { permission: Permission::Send(messages), ownership: Ownership::Branch(xid) }
        }
        // The message names no queue yet. The queue leader checks the requester's permission on it (Q29).
        Request::SendReply(reply) => Requirements {
            permission: Permission::Send(std::slice::from_ref(&reply.message)),
            ownership: Ownership::Branch(&reply.xid),
        },
        // Staged bodies and waits are scoped to their connection, and producer names to their user (S11).
        Request::StageBody { .. }
        | Request::ReadStagedBody { .. }
        | Request::StopWaiting { .. }
        | Request::ShowProducer { .. } => ANY_USER,
        Request::Receive { xid, queue: name, .. } => {
            Requirements { ownership: branch(xid.as_ref()), ..queue(name, Rights::RECEIVE_MESSAGE, "receive from") }
        }
        Request::ReceiveAt { xid, queue: name, .. } | Request::ReceiveMany { xid, queue: name, .. } => {
            Requirements { ownership: Ownership::Branch(xid), ..queue(name, Rights::RECEIVE_MESSAGE, "receive from") }
        }
        Request::DiscardSends { xid, .. } => own(Ownership::Branch(xid)),
        Request::Cancel { xid, queue, id } => {
            Requirements { permission: Permission::Cancel { queue, id: *id }, ownership: Ownership::Branch(xid) }
        }
        Request::PeekBack { queue: name, .. } | Request::PeekNext { queue: name, .. }
            if *name == QueueName::dead_letter() =>
        {
            on_manager(Rights::PEEK_DEAD_LETTER, "see all dead letters")
        }
        // Keys are part of the messages' content.
        Request::Peek { queue: name, .. }
        | Request::PeekBack { queue: name, .. }
        | Request::PeekNext { queue: name, .. }
        | Request::ListKeys { queue: name, .. } => queue(name, Rights::PEEK_MESSAGE, "peek into"),
        // The queue leader answers only for messages of the same connection.
        Request::AwaitReached { .. } => ANY_USER,
        // Only the leader itself makes this request, after authorizing the delivery.
        Request::TakeIn { .. } => ANY_USER,
        Request::ReportStall(report) => queue(&report.queue, Rights::RECEIVE_MESSAGE, "receive from"),
        Request::RetryNow { queue: name } => queue(name, Rights::RECEIVE_MESSAGE, "retry messages of"),
        Request::RejectStalled { queue: name, .. } => queue(name, Rights::RECEIVE_MESSAGE, "reject messages of"),
        Request::ListStalls { queue: Some(name) } => queue(name, Rights::PEEK_MESSAGE, "peek into"),
        // The list is filtered to what the user may see.
        Request::ListStalls { queue: None } => ANY_USER,
        Request::ForgetSenders => administrators("reset the server"),
        Request::ListGroups => on_manager(Rights::PEEK_DEAD_LETTER, "see all dead letters"),
        Request::ReturnGroup { to, .. } => moves(None, to.as_ref()),
        Request::DiscardGroup { .. } => moves(None, None),
        Request::PeekDeadLettersOf { .. } => on_manager(Rights::PEEK_DEAD_LETTER, "see all dead letters"),
        Request::ReadBody { body, .. } => {
            Requirements { permission: Permission::Body(*body), ownership: Ownership::Nothing }
        }
        Request::OpenExclusive { queue: name, .. } | Request::CloseExclusive { queue: name } => {
            queue(name, Rights::RECEIVE_MESSAGE, "read alone from")
        }
        // The branch joins another coordinator's transaction, and belongs to this user from now on.
        Request::Start { xid, .. } => own(Ownership::Start(xid)),
        Request::Join { xid } | Request::End { xid } => own(Ownership::Branch(xid)),
        Request::Resolve { .. } => on_manager(Rights::RESOLVE, "resolve transactions"),
        Request::Prepare { xid }
        | Request::Abort { xid, .. }
        | Request::Commit { xid, .. }
        | Request::UndoSends { xid, .. }
        | Request::Forget { xid } => own(Ownership::End { xid, rolls_back: false }),
        Request::CommitMany { commits } => own(Ownership::EndAll(commits)),
        Request::Rollback { xid, .. } => own(Ownership::End { xid, rolls_back: true }),
        Request::Recover { .. } => on_manager(Rights::COORDINATE, "recover branches"),
        Request::ShowDeadLetter { id } => {
            let (ids, rights) = (std::slice::from_ref(id), Rights::PEEK_MESSAGE);
            let permission = Permission::DeadLetters { ids, rights, verb: "see dead letters of", to: None };
            Requirements { permission, ownership: Ownership::Nothing }
        }
        Request::ReturnDeadLetters { ids, to } => {
            let (rights, verb) = (Rights::RECEIVE_MESSAGE, "return dead letters of");
            let permission = Permission::DeadLetters { ids, rights, verb, to: to.as_ref() };
            Requirements { permission, ownership: Ownership::Nothing }
        }
    }
}

fn coordinator_permissions(request: &coordinator::Request) -> Requirements<'_> {
    use coordinator::Request;
    match request {
        Request::Begin { .. } => ANY_USER,
        // The token is the permission, and the coordinator knows the connection that has used it (P106).
        Request::Join { .. }
        | Request::EnlistAs { .. }
        | Request::EnlistEarly { dependent: 1.., .. }
        | Request::Finish { .. } => ANY_USER,
        Request::Export { token } => own(Ownership::Transaction(token.id)),
        Request::Enlist { id, .. }
        | Request::EnlistEarly { id, dependent: 0, .. }
        | Request::CheckMarker { id, .. }
        | Request::Commit { id, .. }
        | Request::Report { id, .. }
        | Request::Rollback { id }
        | Request::Outcome { id, .. } => own(Ownership::Transaction(*id)),
        Request::AddResource { .. }
        | Request::RemoveResource { .. }
        | Request::Adopt { .. }
        | Request::BeginRepair { .. }
        | Request::EndRepair { .. }
        | Request::ConfirmLoss { .. } => on_manager(Rights::SET_PROPERTIES, "change resources"),
        Request::ShowLoss { .. } | Request::ListCommits { .. } | Request::ConfirmReplayed { .. } => {
            administrators("replay lost commits")
        }
        // Enlisting the resource tells every user as much.
        Request::ShowResource { .. } => ANY_USER,
        // A client learns the ids and schemas of the resources, but neither their names nor their addresses.
        Request::ListAnchors => ANY_USER,
        Request::ListResources | Request::ListLost { .. } => on_manager(Rights::GET_PROPERTIES, "see resources"),
        Request::ListTransactions { .. } | Request::ShowTransaction { .. } => {
            on_manager(Rights::GET_PROPERTIES, "see transactions")
        }
        Request::Resolve { .. } | Request::Forget { .. } => on_manager(Rights::RESOLVE, "resolve transactions"),
    }
}

/// Only administrators grant permissions on the queue manager. Otherwise a user who may add users could obtain any
/// permission.
fn access_permissions(request: &access::Request) -> Requirements<'_> {
    use access::Request;
    match request {
        Request::Add { .. }
        | Request::Remove { .. }
        | Request::Join { .. }
        | Request::Leave { .. }
        | Request::AddKey { .. }
        | Request::RemoveKey { .. }
        | Request::AddSigningKey { .. }
        | Request::DropSigningKey { .. }
        | Request::BindCertificate { .. } => on_manager(Rights::SET_PERMISSIONS, "change users"),
        Request::Grant { on: Some(name), .. } => queue(name, Rights::CHANGE_QUEUE_PERMISSIONS, "change the rights on"),
        Request::Grant { on: None, .. } => administrators("change rights on the queue manager"),
        Request::SetOwner { queue: name, .. } => queue(name, Rights::TAKE_QUEUE_OWNERSHIP, "change the owner of"),
        // A receiver learns the id from a message, and needs the key to verify it.
        Request::ListSigningKeys { id: Some(_) } => ANY_USER,
        Request::ListMembers | Request::ListSigningKeys { id: None } => {
            on_manager(Rights::GET_PERMISSIONS, "see users")
        }
        Request::ShowRights { on: Some(name) } => queue(name, Rights::GET_QUEUE_PERMISSIONS, "see the rights on"),
        Request::ShowRights { on: None } => on_manager(Rights::GET_PERMISSIONS, "see rights on the queue manager"),
        Request::Issuer { .. } => administrators("change issuers"),
        Request::NoteDefinitions { .. } => administrators("record applied definitions"),
        Request::May { rights: Rights::NONE, verb } => administrators(verb),
        Request::May { rights, verb } => on_manager(*rights, verb),
    }
}
