//! Requests from the wire.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use handfast_coordinator::{self as coordinator, Remembered, Votes};
use handfast_protocol::limits::{CHUNK_BYTES_MAX, ERROR_TEXT_BYTES_MAX};
use handfast_protocol::{
    GlobalId, MessageId, MessageInvalid, Outcome, ProducerName, ProducerSequence, Properties, QueueName, ResourceKind,
    ResourceName, Timestamp, Xid,
};
use handfast_queue::manager::{self, Deliver, NewBody, NewMessage, Way};
use handfast_queue::{Blame, BodyId, GroupId, Load, MessageKey, QueueId, SettingsInForce};
use handfast_state_machine::{Request, local_branch};
use handfast_wire::{Malformed, v1};

use super::{access, remote};
use crate::auth::keys::KeyWanted;

/// The request in a frame.
#[derive(Debug)]
pub enum Asked {
    Machine(Request),
    Hello(v1::Hello),
    KeepAlive,
    ShowServer,
    ShowStatus,
    /// The shell lets a driver check and prepare the resource, and then registers it at the coordinator.
    AddResource {
        name: ResourceName,
        kind: ResourceKind,
        address: String,
        foreign_keys: bool,
    },
    TestResource {
        name: ResourceName,
    },
    OpenConsole,
    BackUp {
        directory: PathBuf,
    },
    /// The shell draws the key, and tells the machine its hash.
    MakeKey(KeyWanted),
}

/// The most that one peek may ask for.
const PEEK_MAX: usize = 1000;

/// The most transactions in one page.
const PAGE_MAX: usize = 1000;

/// A frame as the machine understands it.
pub fn request(wire: v1::Request) -> Result<Asked, Malformed> {
    use v1::request::Ask;
    let ask = wire.ask.ok_or(Malformed::Missing("ask"))?;
    let asked = match ask {
        Ask::Hello(hello) => return Ok(Asked::Hello(hello)),
        Ask::KeepAlive(_) => return Ok(Asked::KeepAlive),
        Ask::ShowServer(_) => return Ok(Asked::ShowServer),
        Ask::ShowStatus(_) => return Ok(Asked::ShowStatus),
        Ask::AddResource(add) => {
            let (name, kind) = (ResourceName::new(add.name)?, add.kind.parse()?);
            return Ok(Asked::AddResource { name, kind, address: add.address, foreign_keys: add.foreign_keys });
        }
        Ask::TestResource(test) => return Ok(Asked::TestResource { name: ResourceName::new(test.name)? }),
        Ask::OpenConsole(v1::OpenConsole {}) => return Ok(Asked::OpenConsole),
        Ask::BackUp(back_up) => return Ok(Asked::BackUp { directory: back_up.directory.into() }),
        Ask::ChangeAccess(change) => return access::change(change),
        Ask::ListUsers(_) => Request::Access(handfast_access::Request::ListMembers),
        Ask::ShowRights(show) => access::show_rights(show)?,
        Ask::ReportOutcome(v1::ReportOutcome { gtrid, committed: true, ahead: true }) => {
            Request::ReportAhead { id: gtrid.parse()? }
        }
        Ask::Rollback(rollback) => {
            Request::Rollback { id: rollback.gtrid.parse()?, blame: rollback.blame.and_then(blame) }
        }
        Ask::Receive(v1::Receive { transaction: None, begin: Some(begin), queue, wait_ms }) => Request::BeginReceive {
            timeout: Duration::from_millis(begin.timeout_ms),
            queue: QueueName::to_read(queue)?,
            wait: Duration::from_millis(wait_ms),
        },
        Ask::Receive(v1::Receive { begin: Some(_), .. }) => return Err(Malformed::BeginInTransaction),
        Ask::Commit(commit) if !commit.messages.is_empty() => Request::SendCommit {
            id: commit.gtrid.parse()?,
            votes: votes(commit.prepared, commit.joining)?,
            messages: new_messages(commit.messages)?,
        },
        Ask::ListForeignBranches(list) => Request::ListForeign {
            after: list.after.map(Xid::try_from).transpose()?,
            limit: (list.limit as usize).min(PAGE_MAX),
        },
        ask => match queue_request(ask)? {
            Ok(request) => Request::Queue(request),
            Err(ask) => match remote::request(ask)? {
                Ok(request) => request,
                Err(ask) => Request::Coordinator(coordinator_request(ask)?),
            },
        },
    };
    Ok(Asked::Machine(asked))
}

/// A request for the queues, or the frame back if it is for the coordinator.
fn queue_request(ask: v1::request::Ask) -> Result<Result<manager::Request, v1::request::Ask>, Malformed> {
    use manager::Request;
    use v1::request::Ask;
    Ok(Ok(match ask {
        Ask::CreateQueue(create) => {
            Request::CreateQueue { name: QueueName::new(create.name)?, settings: Arc::new(settings(create.settings)) }
        }
        Ask::SetQueue(set) => set_queue(set)?,
        Ask::AskRoom(ask) => Request::AskRoom {
            queue: QueueName::new(ask.queue)?,
            load: Load { messages: ask.messages, bytes: ask.bytes },
            wait: Duration::from_millis(ask.wait_ms),
        },
        Ask::DeleteQueue(delete) => Request::DeleteQueue {
            name: QueueName::new(delete.name)?,
            discard: delete.discard,
            journal: delete.journal,
        },
        Ask::PurgeQueue(purge) => {
            Request::Purge { name: QueueName::to_read(purge.name)?, to_dead_letter: purge.to_dead_letter }
        }
        Ask::ListQueues(_) => Request::ListQueues,
        Ask::ShowQueue(show) => Request::ShowQueue { name: QueueName::to_read(show.name)? },
        Ask::Send(send) => self::send(send)?,
        Ask::StageBody(stage) => {
            Request::StageBody { body: (stage.body != 0).then_some(BodyId(stage.body)), bytes: chunk(stage.bytes)? }
        }
        Ask::ShowProducer(show) => Request::ShowProducer { producer: ProducerName::new(show.producer)? },
        Ask::Receive(receive) => Request::Receive {
            xid: transaction(receive.transaction)?,
            queue: QueueName::to_read(receive.queue)?,
            wait: Duration::from_millis(receive.wait_ms),
        },
        Ask::Peek(peek) => Request::Peek {
            queue: QueueName::to_read(peek.queue)?,
            after: peek.after.map(message_key),
            limit: (peek.limit as usize).min(PEEK_MAX),
            body_bytes: (peek.body_bytes as usize).min(CHUNK_BYTES_MAX),
            held: peek.held,
        },
        Ask::ReadBody(read) => Request::ReadBody { body: BodyId(read.body), part: read.part },
        Ask::OpenExclusive(open) => {
            Request::OpenExclusive { queue: QueueName::new(open.queue)?, wait: Duration::from_millis(open.wait_ms) }
        }
        Ask::CloseExclusive(close) => Request::CloseExclusive { queue: QueueName::new(close.queue)? },
        Ask::BranchStart(start) => {
            Request::Start { xid: xid(start.xid)?, timeout: Duration::from_millis(start.timeout_ms) }
        }
        Ask::BranchEnd(end) => Request::End { xid: xid(end.xid)? },
        Ask::BranchPrepare(prepare) => Request::Prepare { xid: xid(prepare.xid)? },
        Ask::BranchCommit(commit) => Request::Commit { xid: xid(commit.xid)?, one_phase: commit.one_phase },
        Ask::BranchRollback(rollback) => {
            Request::Rollback { xid: xid(rollback.xid)?, blame: rollback.blame.and_then(blame) }
        }
        Ask::BranchRecover(recover) => Request::Recover {
            after: recover.after.map(Xid::try_from).transpose()?,
            limit: (recover.limit as usize).min(PAGE_MAX),
        },
        Ask::BranchForget(forget) => Request::Forget { xid: xid(forget.xid)? },
        Ask::ShowDeadLetter(show) => Request::ShowDeadLetter { id: show.id.parse()? },
        Ask::ReturnDeadLetters(back) => Request::ReturnDeadLetters {
            ids: back.ids.iter().map(|id| id.parse::<MessageId>()).collect::<Result<_, _>>()?,
            to: back.to.map(QueueName::new).transpose()?,
        },
        other => return by_place_or_group(other),
    }))
}

/// Moves of messages, looks at places, and groups of dead letters.
fn by_place_or_group(ask: v1::request::Ask) -> Result<Result<manager::Request, v1::request::Ask>, Malformed> {
    use manager::Request;
    use v1::request::Ask;
    Ok(Ok(match ask {
        Ask::PeekBack(peek) => {
            let MessageKey { band, sequence, .. } = message_key(peek.before.ok_or(Malformed::Missing("before"))?);
            let (limit, body_bytes) = (peek.limit as usize, peek.body_bytes as usize);
            Request::PeekBack {
                queue: QueueName::to_read(peek.queue)?,
                before: (band, sequence),
                limit: limit.min(PEEK_MAX),
                body_bytes: body_bytes.min(CHUNK_BYTES_MAX),
                held: peek.held,
            }
        }
        Ask::ReceiveAt(receive) => {
            let MessageKey { band, sequence, .. } = message_key(receive.place.ok_or(Malformed::Missing("place"))?);
            let xid = transaction(receive.transaction)?.ok_or(Malformed::Missing("transaction"))?;
            Request::ReceiveAt { xid, queue: QueueName::to_read(receive.queue)?, place: (band, sequence) }
        }
        Ask::CancelMessage(cancel) => Request::Cancel {
            xid: transaction(cancel.transaction)?.ok_or(Malformed::Missing("transaction"))?,
            queue: QueueName::new(cancel.queue)?,
            id: cancel.id.parse::<MessageId>()?,
        },
        Ask::MoveMessage(to) => move_received(to)?,
        Ask::MoveQueue(moves) | Ask::MoveSpan(moves) => Request::MoveQueue {
            name: QueueName::to_read(moves.name)?,
            to: QueueName::new(moves.to)?,
            count: moves.count,
            since: moves.since_ms.map(Timestamp),
            before: moves.before_ms.map(Timestamp),
        },
        Ask::ListDeadLetterGroups(_) => Request::ListGroups,
        Ask::EndDeadLetterGroup(end) => {
            let group = GroupId::of_text(&end.group).ok_or(Malformed::Group(end.group))?;
            match end.discard {
                true => Request::DiscardGroup { group },
                false => Request::ReturnGroup { group, to: end.to.map(QueueName::new).transpose()? },
            }
        }
        other => return Ok(Err(other)),
    }))
}

fn set_queue(set: v1::SetQueue) -> Result<manager::Request, Malformed> {
    let (name, changes) = (QueueName::new(set.name)?, v1::Setting::read(&set.settings)?);
    if !set.create {
        return Ok(manager::Request::SetQueue { name, changes });
    }
    let default = SettingsInForce::default();
    let settings = Arc::new(default.changed(&changes.completed(&default))?);
    Ok(manager::Request::CreateQueue { name, settings })
}

fn move_received(wire: v1::MoveMessage) -> Result<manager::Request, Malformed> {
    use v1::move_message::To;
    let xid = transaction(wire.transaction)?.ok_or(Malformed::Missing("transaction"))?;
    let (id, from) = (wire.id.parse::<MessageId>()?, message_key(wire.key.ok_or(Malformed::Missing("key"))?));
    let way = match wire.to.ok_or(Malformed::Missing("to"))? {
        To::Queue(queue) => Way::To(QueueName::new(queue)?),
        To::Rejected(mut error) => {
            error.truncate(error.floor_char_boundary(ERROR_TEXT_BYTES_MAX));
            Way::Rejected(error)
        }
    };
    Ok(manager::Request::MoveReceived { xid, id, from, way })
}

fn send(send: v1::Send) -> Result<manager::Request, Malformed> {
    let v1::Send { transaction: by, producer, messages, line, once } = send;
    let messages = new_messages(messages)?;
    if !once.is_empty() {
        if by.is_some() || producer.is_some() {
            return Err(Malformed::OnceInTransaction);
        }
        let id = ProducerName::new(once).map_err(|invalid| Malformed::Once(invalid.0))?;
        return Ok(manager::Request::SendOnce { id, messages });
    }
    if by.is_none() && producer.is_none() && line > 0 {
        return Ok(manager::Request::SendInLine { line, messages });
    }
    let producer = producer.map(ProducerSequence::try_from).transpose()?;
    Ok(manager::Request::Send { xid: transaction(by)?, producer, messages })
}

fn coordinator_request(ask: v1::request::Ask) -> Result<coordinator::Request, Malformed> {
    use coordinator::Request;
    use v1::request::Ask;
    let resource = ResourceName::new;
    Ok(match ask {
        Ask::Begin(begin) => Request::Begin { timeout: Duration::from_millis(begin.timeout_ms) },
        Ask::Enlist(enlist) => Request::Enlist { id: enlist.gtrid.parse()?, resource: resource(enlist.resource)? },
        Ask::Commit(commit) => {
            Request::Commit { id: commit.gtrid.parse()?, votes: votes(commit.prepared, commit.joining)? }
        }
        Ask::ReportOutcome(report) => Request::Report {
            id: report.gtrid.parse()?,
            report: if report.committed { coordinator::Report::Committed } else { coordinator::Report::Uncertain },
        },
        Ask::AskOutcome(ask) => Request::Outcome { id: ask.gtrid.parse()?, wait: Duration::from_millis(ask.wait_ms) },
        Ask::RemoveResource(remove) => Request::RemoveResource { name: resource(remove.name)? },
        Ask::ListResources(_) => Request::ListResources,
        Ask::AdoptResource(adopt) => Request::Adopt { name: resource(adopt.name)? },
        Ask::ListTransactions(list) => Request::ListTransactions {
            in_doubt: list.in_doubt,
            after: if list.after.is_empty() { None } else { Some(list.after.parse::<GlobalId>()?) },
            // 0 stands for as many as possible.
            limit: if list.limit == 0 { PAGE_MAX } else { (list.limit as usize).min(PAGE_MAX) },
        },
        Ask::ShowTransaction(show) => Request::ShowTransaction { id: show.gtrid.parse()? },
        Ask::ResolveTransaction(resolve) => Request::Resolve {
            id: resolve.gtrid.parse()?,
            outcome: if resolve.commit { Outcome::Committed } else { Outcome::RolledBack },
            force: resolve.force,
        },
        Ask::ForgetTransaction(forget) => Request::Forget { id: forget.gtrid.parse()? },
        _ => return Err(Malformed::Missing("a request that this server knows")),
    })
}

/// The branch of a transaction: the local branch, if this server's own coordinator leads it, otherwise the given xid.
fn transaction(wire: Option<v1::Transaction>) -> Result<Option<Xid>, Malformed> {
    use v1::transaction::Name;
    match wire.and_then(|transaction| transaction.name) {
        None => Ok(None),
        Some(Name::Gtrid(gtrid)) => Ok(Some(local_branch(gtrid.parse()?))),
        Some(Name::Xid(xid)) => Ok(Some(xid.try_into()?)),
    }
}

fn xid(wire: Option<v1::Xid>) -> Result<Xid, Malformed> {
    wire.ok_or(Malformed::Missing("xid"))?.try_into()
}

fn settings(wire: Option<v1::QueueSettings>) -> SettingsInForce {
    let (default, wire) = (SettingsInForce::default(), wire.unwrap_or_default());
    let max_attempts = wire.max_attempts.unwrap_or(default.max_attempts);
    SettingsInForce::allowing(max_attempts, wire.max_abandoned.unwrap_or(default.max_abandoned))
}

fn votes(prepared: Vec<String>, joining: Option<v1::Resource>) -> Result<Votes, Malformed> {
    let prepared = prepared.into_iter().map(ResourceName::new).collect::<Result<_, _>>()?;
    Ok(Votes { prepared, joining: joining.map(remembered).transpose()? })
}

fn remembered(wire: v1::Resource) -> Result<Remembered, Malformed> {
    let knows_settings = wire.foreign_keys.is_some();
    Ok(Remembered { resource: wire.try_into()?, knows_settings })
}

fn new_messages(wire: Vec<v1::NewMessage>) -> Result<Vec<NewMessage>, Malformed> {
    wire.into_iter().map(new_message).collect()
}

fn new_message(mut wire: v1::NewMessage) -> Result<NewMessage, Malformed> {
    use v1::new_message::Deliver as When;
    let queue = QueueName::new(std::mem::take(&mut wire.queue))?;
    let deliver = wire.deliver.take().map(|when| match when {
        When::DeliverAfterMs(millis) => Deliver::After(Duration::from_millis(millis)),
        When::DeliverAtMs(millis) => Deliver::At(Timestamp(millis)),
    });
    let (properties, body) = content_of(wire)?;
    Ok(NewMessage { queue, properties, body, deliver })
}

/// All but its queue and its time of delivery.
pub fn content_of(wire: v1::NewMessage) -> Result<(Properties, NewBody), Malformed> {
    use v1::new_message::Content;
    let body = match wire.content {
        None => NewBody::Inline(Bytes::new()),
        Some(Content::Body(bytes)) => NewBody::Inline(chunk(bytes)?),
        Some(Content::StagedBody(body)) => NewBody::Staged(BodyId(body)),
    };
    let properties = Properties::try_from(wire.properties.unwrap_or_default())?;
    Ok((properties, body))
}

/// Larger bodies come in parts (D11).
fn chunk(bytes: Bytes) -> Result<Bytes, Malformed> {
    if bytes.len() > CHUNK_BYTES_MAX {
        return Err(MessageInvalid::BodyTooLong { bytes: bytes.len() }.into());
    }
    Ok(bytes)
}

fn message_key(wire: v1::MessageKey) -> MessageKey {
    let band = u8::try_from(wire.band).unwrap_or(u8::MAX);
    MessageKey { queue: QueueId(wire.queue), band, sequence: wire.sequence }
}

fn blame(wire: v1::Blame) -> Option<Blame> {
    use v1::blame::Kind;
    match wire.kind() {
        Kind::None => None,
        Kind::Message => Some(Blame::Message { error: wire.error }),
        Kind::Reject => Some(Blame::Reject { error: wire.error }),
        Kind::Unknown => Some(Blame::Unknown { error: wire.error }),
    }
}
