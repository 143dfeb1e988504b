//! Decodes client requests, with one match arm for each request of the wire protocol.

use std::path::PathBuf;

use handfast_coordinator as coordinator;
use handfast_protocol::{QueueName, RemoteName, ResourceName};
use handfast_queue::leader::{self, SubscriptionChange};
use handfast_state_machine::{RemoteRequest, Request};
use handfast_wire::v1::request::Ask;
use handfast_wire::{Malformed, ShownKey, v1};

use super::inspection::ConnectionRequest;
use super::issuers::{self, OidcRequest};
use super::resources::NewResource;
use super::{
    access, audit, branches, dead_letters, deliveries, directory, inspection, queues, receiving, remotes, resources,
    sending, stalls, topics, transactions,
};
use crate::auth::keys::KeyRequest;
use crate::machines::MembershipRequest;
use crate::rpc::replay::{ForeignLoss, OrphanChoice};

/// A decoded request. Most requests go to the state machine, and the server handles the others itself.
#[derive(Debug)]
pub enum Decoded {
    StateMachine(Request),
    Hello(v1::Hello),
    KeepAlive,
    /// The state machine knows the waiting request by another id than its frame has.
    StopWaiting {
        frame: u64,
    },
    ShowServer,
    /// The drivers know which databases allow anchors.
    ListAnchors,
    Classify(Box<v1::Blame>),
    ShowStatus,
    ShowTime,
    ConfirmClock,
    RepairClock,
    /// A driver checks and prepares the resource, and the server then registers it with the coordinator.
    AddResource(Box<NewResource>),
    RepairResource {
        name: ResourceName,
        schema: Option<String>,
    },
    /// The server moves the messages in several steps.
    MoveLost {
        journal: QueueName,
        to: QueueName,
        resource: ResourceName,
        discard_sends: bool,
    },
    ReplayLost {
        name: ResourceName,
        step: v1::replay_lost::Step,
        force: bool,
        orphans: OrphanChoice,
    },
    RepairLoss(Box<ForeignLoss>),
    RemoveResource {
        name: ResourceName,
    },
    ConfirmLoss {
        name: ResourceName,
    },
    TestResource {
        name: ResourceName,
        qualify: bool,
    },
    TestRemote {
        name: RemoteName,
        queue: Option<QueueName>,
    },
    OpenConsole,
    BackUp {
        directory: PathBuf,
    },
    Archive(ArchiveRequest),
    /// The server generates the key, and passes only its hash to the state machine.
    MakeKey(KeyRequest),
    /// It has a user without a key, or several changes. The server checks that the client is not locked out.
    Changes(Request),
    Cluster(ClusterRequest),
    Connections(ConnectionRequest),
    Membership(MembershipRequest),
    Oidc(OidcRequest),
}

/// A step of a backup that the session reads as an archive.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ArchiveRequest {
    Begin { with_ca: bool },
    Read,
}

impl Decoded {
    /// Whether a follower answers this request itself (P76).
    pub fn is_for_member(&self) -> bool {
        matches!(
            self,
            Decoded::Hello(_)
                | Decoded::KeepAlive
                | Decoded::Oidc(OidcRequest::Renew(_))
                | Decoded::ShowServer
                | Decoded::BackUp { .. }
                | Decoded::Archive(_)
                | Decoded::Cluster(ClusterRequest::List)
        )
    }
}

/// A request about the members of the cluster.
#[derive(Debug)]
pub enum ClusterRequest {
    List,
    Remove { name: String },
    Transfer { name: String },
    Compare,
    Join(v1::Join),
}

fn configure(v1::Configure { changes, dry_run, revision }: v1::Configure) -> Result<Decoded, Malformed> {
    let decode = |change: v1::Request| match change.ask {
        Some(Ask::Configure(_)) | None => Err(Malformed::NoChange),
        _ => match request(change)? {
            Decoded::StateMachine(change) | Decoded::Changes(change) if change.is_combinable() => Ok(change),
            // Without a discovery, because a server must be able to start while its provider is down.
            Decoded::Oidc(OidcRequest::Set { name, settings }) => {
                Ok(issuers::issuer_change(name, handfast_access::IssuerChange::Set(*settings)))
            }
            _ => Err(Malformed::NoChange),
        },
    };
    let changes = changes.into_iter().map(decode).collect::<Result<_, _>>()?;
    Ok(Decoded::Changes(Request::Configure { changes, dry_run, revision: (revision != 0).then_some(revision) }))
}

/// Validates and decodes a request from a client.
#[expect(clippy::too_many_lines, reason = "one arm for each request")]
#[deny(clippy::wildcard_enum_match_arm, clippy::match_wildcard_for_single_variants)]
pub fn request(wire: v1::Request) -> Result<Decoded, Malformed> {
    let request = match wire.ask.ok_or(Malformed::Missing("ask"))? {
        Ask::Hello(hello) => return Ok(Decoded::Hello(hello)),
        Ask::KeepAlive(_) => return Ok(Decoded::KeepAlive),
        Ask::ShowServer(_) => return Ok(Decoded::ShowServer),
        Ask::ShowStatus(_) => return Ok(Decoded::ShowStatus),
        Ask::ShowTime(_) => return Ok(Decoded::ShowTime),
        Ask::ConfirmClock(_) => return Ok(Decoded::ConfirmClock),
        Ask::RepairClock(_) => return Ok(Decoded::RepairClock),
        Ask::BeginArchive(wire) => return Ok(Decoded::Archive(ArchiveRequest::Begin { with_ca: wire.with_ca })),
        Ask::ReadArchive(_) => return Ok(Decoded::Archive(ArchiveRequest::Read)),
        Ask::BackUp(wire) => return Ok(Decoded::BackUp { directory: wire.directory.into() }),

        Ask::CreateQueue(wire) => Request::Queue(queues::create(wire)?),
        Ask::SetQueue(wire) => Request::Queue(queues::set(wire)?),
        Ask::CreateTemporaryQueue(wire) => Request::Queue(queues::create_temporary(&wire)?),
        Ask::DeleteQueue(wire) => Request::Queue(queues::delete(wire)?),
        Ask::PurgeQueue(wire) => Request::Queue(queues::purge(wire)?),
        Ask::ListQueues(_) => Request::Queue(leader::Request::ListQueues),
        Ask::RetryNow(wire) => Request::Queue(leader::Request::RetryNow { queue: QueueName::new(wire.queue)? }),
        Ask::ShowQueue(wire) => Request::Queue(leader::Request::ShowQueue { name: QueueName::to_read(wire.name)? }),
        Ask::ShowRecipient(wire) => {
            Request::Queue(leader::Request::ShowRecipient { name: QueueName::new(wire.queue)? })
        }
        Ask::MoveQueue(wire) | Ask::MoveSpan(wire) => Request::Queue(queues::move_messages(wire, false)?),
        Ask::MoveDiscardingSends(wire) => Request::Queue(queues::move_messages(wire, true)?),

        Ask::Send(wire) => Request::Queue(sending::send(wire)?),
        Ask::SendReply(wire) => Request::Queue(sending::reply(wire)?),
        Ask::StageBody(wire) => Request::Queue(sending::stage_body(wire)?),
        Ask::ShowProducer(wire) => Request::Queue(sending::show_producer(wire)?),
        Ask::AskRoom(wire) => Request::Queue(sending::reserve(wire)?),
        Ask::AwaitReached(wire) => Request::Queue(sending::await_reached(&wire)?),
        Ask::DiscardSends(wire) => Request::Queue(sending::discard(wire)?),
        Ask::CancelMessage(wire) => Request::Queue(sending::cancel(wire)?),

        Ask::Receive(wire) => receiving::receive(wire)?,
        Ask::ReceiveMany(wire) => receiving::receive_many(wire)?,
        Ask::StopWaiting(wire) => return Ok(Decoded::StopWaiting { frame: wire.request }),
        Ask::ListKeys(wire) => Request::Queue(receiving::list_keys(wire)?),
        Ask::ReportStall(wire) => Request::Queue(stalls::report(wire)?),
        Ask::ListStalls(wire) => Request::Queue(stalls::list(wire)?),
        Ask::RejectStalled(wire) => Request::Queue(stalls::reject(wire)?),
        Ask::ReceiveAt(wire) => Request::Queue(receiving::receive_at(wire)?),
        Ask::Peek(wire) => Request::Queue(receiving::peek(wire)?),
        Ask::PeekNext(wire) => Request::Queue(receiving::peek_next(wire)?),
        Ask::PeekBack(wire) => Request::Queue(receiving::peek_back(wire)?),
        Ask::ReadBody(wire) => Request::Queue(receiving::read_body(wire)),
        Ask::OpenExclusive(wire) => Request::Queue(receiving::open_exclusive(wire)?),
        Ask::CloseExclusive(wire) => Request::Queue(receiving::close_exclusive(wire)?),
        Ask::MoveMessage(wire) => Request::Queue(receiving::move_received(wire)?),

        Ask::ListConnections(wire) => return inspection::list_connections(wire),
        Ask::CloseConnection(wire) => return inspection::close_connection(&wire),
        Ask::ListHeld(wire) => return inspection::list_held(wire),
        Ask::FindMessages(wire) => inspection::find(wire)?,
        Ask::RemoveMessage(wire) => Request::Queue(inspection::remove(wire)?),
        Ask::PageQueues(wire) => inspection::page_queues(wire)?,

        Ask::Subscribe(wire) => topics::subscribe(wire, SubscriptionChange::Add)?,
        Ask::Configure(wire) => return configure(wire),
        Ask::SetFilters(wire) => topics::set_filters(wire)?,
        Ask::Resubscribe(wire) if wire.on_demand => return Err(Malformed::DemandWithFilter),
        Ask::Resubscribe(wire) => topics::subscribe(wire, SubscriptionChange::Replace)?,
        Ask::Unsubscribe(wire) => topics::unsubscribe(wire)?,
        Ask::ListSubscriptions(wire) => topics::list(wire)?,

        Ask::ShowDeadLetter(wire) => Request::Queue(dead_letters::show(&wire)),
        Ask::ReturnDeadLetters(wire) => Request::Queue(dead_letters::return_to_queue(wire)?),
        Ask::ListDeadLetterGroups(_) => Request::Queue(leader::Request::ListGroups),
        Ask::EndDeadLetterGroup(wire) => Request::Queue(dead_letters::end_group(wire)?),

        Ask::BranchStart(wire) => Request::Queue(branches::start(wire)?),
        Ask::BranchJoin(wire) => Request::Queue(leader::Request::Join { xid: branches::xid(wire.xid)? }),
        Ask::BranchEnd(wire) => Request::Queue(leader::Request::End { xid: branches::xid(wire.xid)? }),
        Ask::BranchPrepare(wire) => Request::Queue(leader::Request::Prepare { xid: branches::xid(wire.xid)? }),
        Ask::BranchCommit(wire) => Request::Queue(branches::commit(wire)?),
        Ask::BranchRollback(wire) => Request::Queue(branches::rollback(wire)?),
        Ask::BranchForget(wire) => Request::Queue(leader::Request::Forget { xid: branches::xid(wire.xid)? }),
        Ask::BranchRecover(wire) => Request::Queue(branches::recover(wire)?),
        Ask::ResolveBranch(wire) => Request::Queue(branches::resolve(wire)?),
        Ask::ListForeignBranches(wire) => branches::list_foreign(wire)?,

        Ask::Begin(wire) => Request::Coordinator(transactions::begin(&wire)?),
        Ask::Enlist(wire) => Request::Coordinator(transactions::enlist(wire)?),
        Ask::Commit(wire) => transactions::commit(wire)?,
        Ask::ReportOutcome(wire) => transactions::report_outcome(&wire)?,
        Ask::CheckMarker(wire) => Request::Coordinator(transactions::check_marker(&wire)?),
        Ask::Rollback(wire) => transactions::rollback(wire)?,
        Ask::AskOutcome(wire) => Request::Coordinator(transactions::outcome(&wire)?),
        Ask::ExportTransaction(wire) => Request::Coordinator(transactions::export(&wire)?),
        Ask::JoinTransaction(wire) => Request::Coordinator(transactions::join(&wire)),
        Ask::FinishDependent(wire) => Request::Coordinator(transactions::finish(wire)?),
        Ask::ListTransactions(wire) => Request::Coordinator(transactions::list(&wire)?),
        Ask::ShowTransaction(wire) => Request::Coordinator(transactions::show(&wire)?),
        Ask::ResolveTransaction(wire) => Request::Coordinator(transactions::resolve(&wire)?),
        Ask::ForgetTransaction(wire) => Request::Coordinator(coordinator::Request::Forget { id: wire.gtrid.parse()? }),

        Ask::AddResource(wire) => return resources::add(wire, None),
        Ask::AddResourceWithOutbox(wire) => return resources::add_with_outbox(wire),
        Ask::RepairResource(wire) => return resources::repair(wire),
        Ask::MoveLost(wire) => return resources::move_lost(wire, false),
        Ask::MoveLostDiscardingSends(wire) => return resources::move_lost(wire, true),
        Ask::TestResource(wire) => return resources::test(wire),
        Ask::RemoveResource(wire) => return Ok(Decoded::RemoveResource { name: ResourceName::new(wire.name)? }),
        Ask::AdoptResource(wire) => Request::Coordinator(resources::adopt(wire, false)?),
        Ask::AdoptIfComplete(wire) => Request::Coordinator(resources::adopt(wire, true)?),
        Ask::ConfirmLoss(wire) => return Ok(Decoded::ConfirmLoss { name: ResourceName::new(wire.name)? }),
        Ask::ReplayLost(wire) => return resources::replay_lost(wire),
        Ask::RepairLoss(wire) => return resources::repair_loss(wire),
        Ask::ShowResource(wire) => Request::Coordinator(resources::show(wire)?),
        Ask::Classify(wire) => return Ok(Decoded::Classify(Box::new(wire.blame.unwrap_or_default()))),
        Ask::ListAnchors(_) => return Ok(Decoded::ListAnchors),
        Ask::ListResources(_) => Request::Coordinator(coordinator::Request::ListResources),

        Ask::AttachSource(wire) => Request::Remote(deliveries::attach(wire)?),
        Ask::Deliver(wire) => Request::Remote(RemoteRequest::TakeIn(deliveries::incoming(wire)?)),
        Ask::Fetch(wire) => Request::Remote(deliveries::fetch(wire)?),
        Ask::AddRemote(wire) => Request::Remote(remotes::add(wire)?),
        Ask::ChangeRemote(wire) => Request::Remote(remotes::change(wire)?),
        Ask::RemoveRemote(wire) => Request::Remote(RemoteRequest::Remove { name: RemoteName::new(wire.name)? }),
        Ask::ListRemotes(_) => Request::Remote(RemoteRequest::List),
        Ask::TestRemote(wire) => return remotes::test(wire),
        Ask::ProbeDelivery(wire) => Request::Remote(remotes::probe(wire)?),

        Ask::ShowDirectory(_) => return Ok(directory::show()),
        Ask::ListMachines(wire) => return directory::list_machines(wire),
        Ask::FindQueues(wire) => return directory::find_queues(wire),
        Ask::FindRoute(wire) => return directory::find_route(wire),
        Ask::ChangeDirectory(wire) => return directory::change(wire),
        Ask::InviteMachine(wire) => return directory::invite(wire),
        Ask::JoinDirectory(wire) => return directory::join(wire),

        Ask::ListMembers(_) => return Ok(Decoded::Cluster(ClusterRequest::List)),
        Ask::RemoveMember(wire) => return Ok(Decoded::Cluster(ClusterRequest::Remove { name: wire.name })),
        Ask::TransferLeadership(wire) => return Ok(Decoded::Cluster(ClusterRequest::Transfer { name: wire.name })),
        Ask::CompareMembers(_) => return Ok(Decoded::Cluster(ClusterRequest::Compare)),
        Ask::Join(wire) => return Ok(Decoded::Cluster(ClusterRequest::Join(wire))),

        Ask::ChangeAccess(wire) => return access::change(wire),
        Ask::ListUsers(_) => Request::Access(handfast_access::Request::ListMembers),
        Ask::ListSigningKeys(wire) => access::list_signing_keys(&wire)?,
        Ask::ShowRights(wire) => access::show_rights(wire)?,
        Ask::ReadAudit(wire) => audit::read(wire)?,
        Ask::RenewToken(wire) => {
            return Ok(Decoded::Oidc(OidcRequest::Renew(ShownKey { name: None, key: wire.token })));
        }
        Ask::ListIssuers(_) => return Ok(Decoded::Oidc(OidcRequest::List)),
        Ask::OpenConsole(_) => return Ok(Decoded::OpenConsole),
    };
    Ok(Decoded::StateMachine(request))
}
