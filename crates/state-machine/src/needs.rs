//! The right that each request needs. A new request does not compile until its line is here.

use handfast_access as access;
use handfast_coordinator as coordinator;
use handfast_protocol::{CoordinatorId, GlobalId, MessageId, QueueName, Rights, Xid};
use handfast_queue::BodyId;
use handfast_queue::manager::{self, NewMessage, Way};

use crate::remotes::RemoteRequest;
use crate::request::Request;

/// Both have to hold.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Needs<'a> {
    pub right: Right<'a>,
    pub whose: Ownership<'a>,
}

/// The right, with the words for a refusal: "may not ...".
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Right<'a> {
    /// Every user may ask. The answer tells nothing of others, or leaves them out.
    Entry,
    Queue {
        name: &'a QueueName,
        rights: Rights,
        verb: &'static str,
    },
    /// To send to the queue of each message.
    Send(&'a [NewMessage]),
    /// To create a queue, or to change the settings of this one. If they name a queue for its dead letters: to send there, too.
    Settings {
        of: Option<&'a QueueName>,
        letters: Option<QueueName>,
    },
    Manager {
        rights: Rights,
        verb: &'static str,
    },
    Administrators {
        verb: &'static str,
    },
    /// The right on the queue that each dead letter came from (S12).
    DeadLetters {
        ids: &'a [MessageId],
        rights: Rights,
        verb: &'static str,
        to: Option<&'a QueueName>,
    },
    /// To take messages out of one queue, or out of all dead letters, and to send them to another one.
    Move {
        from: Option<&'a QueueName>,
        to: Option<&'a QueueName>,
    },
    /// To cancel a message that waits for its time: the sender may, and everybody who may receive it.
    Cancel {
        queue: &'a QueueName,
        id: MessageId,
    },
    /// The body of a message that this session was shown (S10).
    Body(BodyId),
}

/// The thing that has to be the user's own.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Ownership<'a> {
    Nothing,
    /// The transaction that the user began (S8).
    Transaction(GlobalId),
    /// The branch that the user started: it works there (S8).
    Branch(&'a Xid),
    /// A branch of a coordinator that nobody knows here would never be ended by it. So its user has to lead it (S9).
    Start(&'a Xid),
    /// The end of a branch is up to its coordinator's user, or to the one who started it (S9).
    End {
        xid: &'a Xid,
        rolls_back: bool,
    },
    /// Nobody else speaks for this coordinator (S9).
    Coordinator(CoordinatorId),
}

const ENTRY: Needs<'static> = Needs { right: Right::Entry, whose: Ownership::Nothing };

fn queue<'a>(name: &'a QueueName, rights: Rights, verb: &'static str) -> Needs<'a> {
    Needs { right: Right::Queue { name, rights, verb }, whose: Ownership::Nothing }
}

fn on_manager(rights: Rights, verb: &'static str) -> Needs<'static> {
    Needs { right: Right::Manager { rights, verb }, whose: Ownership::Nothing }
}

fn administrators(verb: &'static str) -> Needs<'static> {
    Needs { right: Right::Administrators { verb }, whose: Ownership::Nothing }
}

fn own(whose: Ownership<'_>) -> Needs<'_> {
    Needs { right: Right::Entry, whose }
}

fn moves<'a>(from: Option<&'a QueueName>, to: Option<&'a QueueName>) -> Needs<'a> {
    Needs { right: Right::Move { from, to }, whose: Ownership::Nothing }
}

fn sets(of: Option<&QueueName>, letters: Option<QueueName>) -> Needs<'_> {
    Needs { right: Right::Settings { of, letters }, whose: Ownership::Nothing }
}

fn branch(xid: Option<&Xid>) -> Ownership<'_> {
    xid.map_or(Ownership::Nothing, Ownership::Branch)
}

pub(crate) fn needs(ask: &Request) -> Needs<'_> {
    match ask {
        Request::Queue(ask) | Request::Participant(ask) => of_queues(ask),
        Request::Coordinator(ask) => of_coordinator(ask),
        Request::Access(ask) => of_access(ask),
        Request::BeginReceive { queue: name, .. } => queue(name, Rights::RECEIVE_MESSAGE, "receive from"),
        Request::SendCommit { id, messages, .. } => {
            Needs { right: Right::Send(messages), whose: Ownership::Transaction(*id) }
        }
        Request::ReportAhead { id } | Request::Rollback { id, .. } => own(Ownership::Transaction(*id)),
        Request::Attach { visitor, .. } => {
            let whose = Ownership::Coordinator(visitor.coordinator);
            Needs { whose, ..on_manager(Rights::COORDINATE, "lead transactions here") }
        }
        Request::Recover { coordinator, .. } => {
            let whose = Ownership::Coordinator(*coordinator);
            Needs { whose, ..on_manager(Rights::COORDINATE, "recover branches") }
        }
        Request::Remote(ask) => of_remotes(ask),
        Request::ListForeign { .. } => on_manager(Rights::GET_PROPERTIES, "see transactions"),
    }
}

/// The right to send to each queue is judged with the messages, because a refusal is a result (P37).
fn of_remotes(ask: &RemoteRequest) -> Needs<'_> {
    match ask {
        RemoteRequest::Attach { visitor, .. } => own(Ownership::Coordinator(visitor.coordinator)),
        RemoteRequest::TakeIn(_) => ENTRY,
        RemoteRequest::List => on_manager(Rights::GET_PROPERTIES, "see remotes"),
        RemoteRequest::Add { .. }
        | RemoteRequest::Remove { .. }
        | RemoteRequest::Pause { .. }
        | RemoteRequest::Retry { .. }
        | RemoteRequest::Adopt { .. }
        | RemoteRequest::TakeBack { .. } => on_manager(Rights::SET_PROPERTIES, "change remotes"),
    }
}

fn of_queues(ask: &manager::Request) -> Needs<'_> {
    use manager::Request;
    match ask {
        Request::CreateQueue { settings, .. } => sets(None, settings.dead_letter_queue()),
        Request::SetQueue { name, changes } => sets(Some(name), changes.dead_letter_queue()),
        Request::DeleteQueue { name, .. } => queue(name, Rights::DELETE_QUEUE, "delete"),
        Request::Purge { name, .. } => queue(name, Rights::RECEIVE_MESSAGE, "purge"),
        Request::MoveQueue { name, to, .. } => moves(Some(name), Some(to)),
        Request::MoveReceived { xid, way: Way::To(name), .. } => {
            Needs { whose: Ownership::Branch(xid), ..queue(name, Rights::WRITE_MESSAGE, "send to") }
        }
        // The user may receive the message for good, so it may also reject it.
        Request::MoveReceived { xid, way: Way::Rejected(_), .. } => own(Ownership::Branch(xid)),
        // The list has only queues that the user may look at.
        Request::ListQueues | Request::FindQueues(_) => ENTRY,
        Request::ShowQueue { name } => queue(name, Rights::GET_QUEUE_PROPERTIES, "look at"),
        Request::SendInLine { messages, .. } | Request::SendOnce { messages, .. } => {
            Needs { right: Right::Send(messages), whose: Ownership::Nothing }
        }
        Request::AskRoom { queue: name, .. } => queue(name, Rights::WRITE_MESSAGE, "send to"),
        Request::Send { xid, messages, .. } => Needs { right: Right::Send(messages), whose: branch(xid.as_ref()) },
        // Staged bodies belong to their connection, and producers' names to their user (S11).
        Request::StageBody { .. } | Request::ShowProducer { .. } => ENTRY,
        Request::Receive { xid, queue: name, .. } => {
            Needs { whose: branch(xid.as_ref()), ..queue(name, Rights::RECEIVE_MESSAGE, "receive from") }
        }
        Request::ReceiveAt { xid, queue: name, .. } => {
            Needs { whose: Ownership::Branch(xid), ..queue(name, Rights::RECEIVE_MESSAGE, "receive from") }
        }
        Request::Cancel { xid, queue, id } => {
            Needs { right: Right::Cancel { queue, id: *id }, whose: Ownership::Branch(xid) }
        }
        Request::PeekBack { queue: name, .. } if *name == QueueName::dead_letter() => {
            on_manager(Rights::PEEK_DEAD_LETTER, "see all dead letters")
        }
        Request::Peek { queue: name, .. } | Request::PeekBack { queue: name, .. } => {
            queue(name, Rights::PEEK_MESSAGE, "peek into")
        }
        // It comes from the machine itself, which has judged it.
        Request::TakeIn { .. } => ENTRY,
        Request::ListGroups => on_manager(Rights::PEEK_DEAD_LETTER, "see all dead letters"),
        Request::ReturnGroup { to, .. } => moves(None, to.as_ref()),
        Request::DiscardGroup { .. } => moves(None, None),
        Request::PeekDeadLettersOf { .. } => on_manager(Rights::PEEK_DEAD_LETTER, "see all dead letters"),
        Request::ReadBody { body, .. } => Needs { right: Right::Body(*body), whose: Ownership::Nothing },
        Request::OpenExclusive { queue: name, .. } | Request::CloseExclusive { queue: name } => {
            queue(name, Rights::RECEIVE_MESSAGE, "read alone from")
        }
        // It takes part in a transaction of another coordinator, and is the user's own from now on.
        Request::Start { xid, .. } => own(Ownership::Start(xid)),
        Request::End { xid } => own(Ownership::Branch(xid)),
        Request::Prepare { xid } | Request::Commit { xid, .. } | Request::Forget { xid } => {
            own(Ownership::End { xid, rolls_back: false })
        }
        Request::Rollback { xid, .. } => own(Ownership::End { xid, rolls_back: true }),
        Request::Recover { .. } => on_manager(Rights::COORDINATE, "recover branches"),
        Request::ShowDeadLetter { id } => {
            let (ids, rights) = (std::slice::from_ref(id), Rights::PEEK_MESSAGE);
            let right = Right::DeadLetters { ids, rights, verb: "see dead letters of", to: None };
            Needs { right, whose: Ownership::Nothing }
        }
        Request::ReturnDeadLetters { ids, to } => {
            let (rights, verb) = (Rights::RECEIVE_MESSAGE, "return dead letters of");
            let right = Right::DeadLetters { ids, rights, verb, to: to.as_ref() };
            Needs { right, whose: Ownership::Nothing }
        }
    }
}

fn of_coordinator(ask: &coordinator::Request) -> Needs<'_> {
    use coordinator::Request;
    match ask {
        Request::Begin { .. } => ENTRY,
        Request::Enlist { id, .. }
        | Request::Commit { id, .. }
        | Request::Report { id, .. }
        | Request::Rollback { id }
        | Request::Outcome { id, .. } => own(Ownership::Transaction(*id)),
        Request::AddResource { .. } | Request::RemoveResource { .. } | Request::Adopt { .. } => {
            on_manager(Rights::SET_PROPERTIES, "change resources")
        }
        Request::ListResources => on_manager(Rights::GET_PROPERTIES, "see resources"),
        Request::ListTransactions { .. } | Request::ShowTransaction { .. } => {
            on_manager(Rights::GET_PROPERTIES, "see transactions")
        }
        Request::Resolve { .. } | Request::Forget { .. } => on_manager(Rights::RESOLVE, "resolve transactions"),
    }
}

/// Rights on the queue manager are the administrators' to give. Otherwise a user who may add users could help itself to any
/// right.
fn of_access(ask: &access::Request) -> Needs<'_> {
    use access::Request;
    match ask {
        Request::Add { .. }
        | Request::Remove { .. }
        | Request::Join { .. }
        | Request::Leave { .. }
        | Request::AddKey { .. }
        | Request::RemoveKey { .. }
        | Request::BindCertificate { .. } => on_manager(Rights::SET_PERMISSIONS, "change users"),
        Request::Grant { on: Some(name), .. } => queue(name, Rights::CHANGE_QUEUE_PERMISSIONS, "change the rights on"),
        Request::Grant { on: None, .. } => administrators("change rights on the queue manager"),
        Request::SetOwner { queue: name, .. } => queue(name, Rights::TAKE_QUEUE_OWNERSHIP, "change the owner of"),
        Request::ListMembers => on_manager(Rights::GET_PERMISSIONS, "see users"),
        Request::ShowRights { on: Some(name) } => queue(name, Rights::GET_QUEUE_PERMISSIONS, "see the rights on"),
        Request::ShowRights { on: None } => on_manager(Rights::GET_PERMISSIONS, "see rights on the queue manager"),
        Request::May { rights: Rights::NONE, verb } => administrators(verb),
        Request::May { rights, verb } => on_manager(*rights, verb),
    }
}
