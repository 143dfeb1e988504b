//! The `Handfast` gRPC service, with sessions and unary calls, and the administrative requests that the server handles
//! outside the state machine.

use std::sync::Arc;
use std::time::{Instant, UNIX_EPOCH};

use futures_util::FutureExt;
use handfast_access::{Kind, On, Request as Access};
use handfast_coordinator::{
    CallFailed, Identity, Request as CoordinatorRequest, Resource, ResourceView, Response as CoordinatorResponse,
};
use handfast_directory as directory;
use handfast_drivers::{BranchStatus, Drivers, Finding, Target};
use handfast_protocol::{Gauge, GlobalId, ResourceName, Rights, RightsOn, Timestamp, UserId};
use handfast_state_machine::{AWAITS_DEFINITIONS, Refusal, RemoteRequest, Request, Response, policy};
use handfast_wire::v1;
use handfast_wire::v1::refusal::Code;
use tonic::{Status, Streaming};

use super::convert::{self, ClusterRequest, Decoded};
use super::enum_columns::EnumColumns;
use super::registry::Transport;
use super::replay::Replay;
use super::responses::ResponseStream;
use super::session::{SessionIdentity, SessionKind, Sessions};
use crate::auth::authenticator::{Principal, principal};
use crate::auth::keys::{self, KeyOwner, KeyRequest};
use crate::auth::signatures::{has_signatures, verify_signatures};
use crate::cluster::relay::Relayed;
use crate::limits::{ATTACH_POLL, ATTACH_WITHIN};
use crate::metrics::stats::ServerStats;
use crate::runtime::clock_watch;
use crate::runtime::core_thread::{Core, UNARY};
use crate::runtime::remote_examination::{NotExamined, examine_remote};
use crate::runtime::role::Role;

const LIST_MEMBERS: (Rights, &str) = (Rights::GET_PROPERTIES, "list the members");

fn adds_user(request: &Request) -> bool {
    match request {
        Request::Configure { changes, dry_run, .. } => !dry_run && changes.iter().any(adds_user),
        request => matches!(request, Request::Access(Access::Add { kind: Kind::User, .. } | Access::Issuer { .. })),
    }
}

/// Handles the requests that need I/O or randomness and so cannot run in the state machine: registering and testing
/// resources, testing remotes, generating keys, console logins, backups and the server's status.
#[derive(Debug)]
pub struct AdminService {
    pub(super) core: Core,
    pub(super) drivers: Arc<Drivers>,
    pub(super) enum_columns: EnumColumns,
    pub(super) role: Role,
    /// The databases of a server for tests are disposable, so it adds no TLS mode, and replaces them unasked.
    pub(crate) is_for_tests: bool,
    pub stats: Arc<ServerStats>,
    pub identity: SessionIdentity,
    /// Changes in one step copy the state, so they take turns, and other requests are served between them.
    changing: tokio::sync::Mutex<()>,
    /// The messages of a replay are added by one request at a time, so that they stay in order.
    pub(super) replaying: tokio::sync::Mutex<()>,
    pub(crate) outbox_changed: tokio::sync::Notify,
}

impl AdminService {
    pub fn new(
        stats: Arc<ServerStats>,
        drivers: Arc<Drivers>,
        identity: SessionIdentity,
        role: Role,
        is_for_tests: bool,
    ) -> AdminService {
        let (enum_columns, changing, replaying, outbox_changed) = Default::default();
        AdminService {
            core: stats.core.clone(),
            drivers,
            enum_columns,
            role,
            is_for_tests,
            stats,
            identity,
            changing,
            replaying,
            outbox_changed,
        }
    }

    /// Decodes a request. Refuses it if it is malformed, or if this server does not serve it.
    pub fn decode(&self, request: v1::Request) -> Result<Decoded, Box<v1::Reply>> {
        let asked = convert::request(request).map_err(|malformed| Box::new(convert::malformed(&malformed)))?;
        match &asked {
            Decoded::StateMachine(Request::Remote(RemoteRequest::Attach { .. } | RemoteRequest::Probe { .. }))
                if *self.core.awaits_definitions.borrow() =>
            {
                Err(Box::new(convert::refused(Code::TooMuch, AWAITS_DEFINITIONS)))
            }
            Decoded::StateMachine(request) => match self.role.refusal(request) {
                Some(refusal) => Err(Box::new(refusal)),
                None => Ok(asked),
            },
            Decoded::Changes(Request::Configure { changes, .. }) => {
                match changes.iter().find_map(|change| self.role.refusal(change)) {
                    Some(refusal) => Err(Box::new(refusal)),
                    None => Ok(asked),
                }
            }
            Decoded::Membership(_) => {
                match self.role.refusal(&Request::Directory(Box::new(directory::Request::Show))) {
                    Some(refusal) => Err(Box::new(refusal)),
                    None => Ok(asked),
                }
            }
            Decoded::Hello(_)
            | Decoded::KeepAlive
            | Decoded::StopWaiting { .. }
            | Decoded::ShowServer
            | Decoded::ListAnchors
            | Decoded::Classify(_)
            | Decoded::ShowStatus
            | Decoded::ShowTime
            | Decoded::ConfirmClock
            | Decoded::RepairClock
            | Decoded::AddResource(_)
            | Decoded::RepairResource { .. }
            | Decoded::MoveLost { .. }
            | Decoded::ReplayLost { .. }
            | Decoded::RepairLoss(_)
            | Decoded::ConfirmLoss { .. }
            | Decoded::RemoveResource { .. }
            | Decoded::TestResource { .. }
            | Decoded::TestRemote { .. }
            | Decoded::BackUp { .. }
            | Decoded::Archive(_)
            | Decoded::OpenConsole
            | Decoded::Cluster(_)
            | Decoded::Connections(_)
            | Decoded::Oidc(_)
            | Decoded::Changes(_)
            | Decoded::MakeKey(_) => Ok(asked),
        }
    }

    /// Handles a request that does not go to the state machine. The leader authorizes it first, like any other request
    /// (S6), so that it cannot overtake a revocation.
    pub async fn answer(&self, asked: Decoded, principal: &Principal) -> v1::Reply {
        let replay = |name| Replay { service: self, name, principal };
        let needed = match &asked {
            Decoded::Connections(request) => return self.answer_connections(request.clone(), principal).await,
            Decoded::Oidc(request) => return Box::pin(self.answer_oidc(request.clone(), principal)).await,
            // Its SQL runs with the password of the server, and in the transactions of all applications.
            Decoded::AddResource(new) if new.dialect.is_some() => (Rights::NONE, "give a dialect file"),
            Decoded::AddResource(new) if new.outbox.is_some() => (Rights::NONE, "set an outbox"),
            Decoded::AddResource(_) | Decoded::RepairResource { .. } | Decoded::TestResource { .. } => {
                (Rights::SET_PROPERTIES, "change or test resources")
            }
            Decoded::TestRemote { .. } => (Rights::SET_PROPERTIES, "test remotes"),
            Decoded::ShowStatus => (Rights::GET_PROPERTIES, "see the status"),
            Decoded::ShowTime => return self.time(),
            Decoded::Classify(blame) => return self.classify(blame).await,
            Decoded::ListAnchors => return self.list_anchors().await,
            Decoded::ConfirmClock | Decoded::RepairClock => (Rights::NONE, "confirm or repair the time"),
            Decoded::BackUp { directory } => return self.back_up(directory.clone(), principal).await,
            Decoded::Cluster(ClusterRequest::List) => match self.authorize_here(principal, LIST_MEMBERS) {
                Ok(()) => return self.stats.cluster.answer(ClusterRequest::List, principal).await,
                Err(refused) => return *refused,
            },
            Decoded::Membership(_) => (Rights::NONE, "change the directory"),
            Decoded::Cluster(_) => (Rights::NONE, "change or compare the members"),
            // The login link carries only this user's own permissions.
            Decoded::OpenConsole => return self.open_console(principal),
            // The leader authorizes each step.
            Decoded::MoveLost { journal, to, resource, discard_sends } => {
                let moved = replay(resource).move_lost((journal, to), *discard_sends).await;
                return moved.unwrap_or_else(|refused| *refused);
            }
            Decoded::ReplayLost { name, step, force, orphans } => {
                return Box::pin(replay(name).answer(*step, *force, orphans)).await.unwrap_or_else(|refused| *refused);
            }
            Decoded::RepairLoss(loss) => {
                return Box::pin(loss.answer(self, principal)).await.unwrap_or_else(|refused| *refused);
            }
            Decoded::RemoveResource { name } => {
                return Box::pin(replay(name).remove_resource()).await.unwrap_or_else(|refused| *refused);
            }
            Decoded::ConfirmLoss { name } => {
                return Box::pin(replay(name).confirm_loss()).await.unwrap_or_else(|refused| *refused);
            }
            // The leader authorizes the resulting change.
            Decoded::MakeKey(wanted) => return self.make_key(wanted.clone(), principal).await,
            Decoded::Changes(request) => return self.change(request.clone(), principal).await,
            Decoded::StateMachine(_)
            | Decoded::Archive(_)
            | Decoded::Hello(_)
            | Decoded::KeepAlive
            | Decoded::StopWaiting { .. }
            | Decoded::ShowServer => {
                return convert::refused(Code::NotHere, "this request needs a session");
            }
        };
        if let Err(refused) = self.authorize(principal, needed).await {
            return *refused;
        }
        match asked {
            Decoded::AddResource(new) => Box::pin(self.add(*new, principal)).await.unwrap_or_else(|refused| *refused),
            Decoded::RepairResource { name, schema } => {
                self.repair(&name, schema.as_deref(), principal).await.unwrap_or_else(|refused| *refused)
            }
            Decoded::TestResource { name, qualify } => self.test(&name, qualify).await,
            Decoded::TestRemote { name, queue } => {
                match examine_remote(&self.core, principal, &name, queue.as_ref()).await {
                    Ok(findings) => reply_with(findings),
                    Err(NotExamined::Refused(refusal)) => convert::refusal(&refusal),
                    Err(NotExamined::Stopped) => convert::stopping(),
                }
            }
            Decoded::Cluster(request) => self.stats.cluster.answer(request, principal).await,
            Decoded::Membership(request) => self.stats.machines.change_membership(request, principal).await,
            Decoded::ConfirmClock => self.confirm_clock(principal).await.unwrap_or_else(|why| convert::refusal(&why)),
            Decoded::RepairClock => self.repair_clock(principal).await.unwrap_or_else(|why| convert::refusal(&why)),
            _ => self.status().await,
        }
    }

    /// Makes changes that may turn authentication on.
    pub(super) async fn change(&self, request: Request, principal: &Principal) -> v1::Reply {
        if adds_user(&request) && !principal.is_own() && !self.stats.authenticator.has_users() {
            let text = "the first user or issuer turns authentication on, and without a key this client would be locked \
                        out; run: handfast user add NAME --administrator, and use that user's key";
            return convert::refused(Code::Invalid, text);
        }
        let _turn = self.changing.lock().await;
        self.send_request(request, principal).await
    }

    pub(super) async fn authorize(
        &self,
        principal: &Principal,
        (rights, verb): (Rights, &'static str),
    ) -> Result<(), Box<v1::Reply>> {
        if principal.user == UserId::ADMINISTRATOR {
            return Ok(());
        }
        match self.core.send_request_as(principal, Request::Access(Access::May { rights, verb }), None).await {
            Ok(Ok(_)) => Ok(()),
            Ok(Err(refusal)) => Err(Box::new(convert::refusal(&refusal))),
            Err(_) => Err(Box::new(convert::stopping())),
        }
    }

    /// Authorizes by this member's own copy of the users, which also works without a leader (P76).
    pub(super) fn authorize_here(
        &self,
        principal: &Principal,
        (rights, verb): (Rights, &'static str),
    ) -> Result<(), Box<v1::Reply>> {
        if !self.stats.cluster.has_state() && !principal.is_own() {
            return Err(Box::new(convert::refused(
                Code::NotLeader,
                "this member has not received its data yet; ask another",
            )));
        }
        let users = Arc::clone(&self.core.users().borrow());
        let has_rights = rights != Rights::NONE && principal.rights(&users, On::MANAGER).include(rights);
        let is_permitted = principal.is_administrator(&users) || has_rights;
        if is_permitted && self.stats.authenticator.clone().revoked(principal.clone()).now_or_never().is_none() {
            return Ok(());
        }
        let needed = if rights == Rights::NONE {
            "an administrator".to_owned()
        } else {
            format!("the permission {}", rights.to_names(RightsOn::QueueManager).join(", "))
        };
        let text = format!("user {} may not {verb}: that needs {needed}", users.name_of(principal.user));
        Err(Box::new(convert::refused(Code::AccessDenied, text)))
    }

    async fn make_key(&self, KeyRequest { whose, label, lives }: KeyRequest, principal: &Principal) -> v1::Reply {
        let key = match keys::draw() {
            Ok(key) => key,
            Err(error) => return convert::refused(Code::NotHere, format!("cannot generate random numbers: {error}")),
        };
        let stored = keys::stored(&key, label, lives.map(|lives| self.core.clock.now().after(lives)));
        let req = match whose {
            KeyOwner::New { name, groups } => Access::Add { name, kind: Kind::User, groups, key: Some(stored) },
            KeyOwner::Known(user) => Access::AddKey { user, key: stored },
        };
        let is_first = !self.stats.authenticator.has_users();
        let reply = self.send_request(Request::Access(req), principal).await;
        if !matches!(reply.answer, Some(v1::reply::Answer::Done(_))) {
            return reply;
        }
        let SessionIdentity { url, address, .. } = &self.identity;
        let server = address_list(url, &self.stats.cluster.urls().0);
        let closes =
            format!("{address} now requires a key. The handfast command needs none when the server's OS user runs it.");
        let notes = if is_first && address.ip().is_loopback() { vec![closes] } else { Vec::new() };
        v1::Reply { answer: Some(v1::reply::Answer::KeyMade(v1::KeyMade { key, server, notes })) }
    }

    fn open_console(&self, principal: &Principal) -> v1::Reply {
        // The CA fingerprint is for Handfast clients. A browser would treat it as a page anchor.
        let url = self.identity.url.split('#').next().unwrap_or_default();
        match self.stats.authenticator.console_sessions.link(principal.clone()) {
            Ok(link) => {
                let url = format!("{url}/sign-in?link={link}");
                v1::Reply { answer: Some(v1::reply::Answer::ConsoleOpened(v1::ConsoleOpened { url })) }
            }
            Err(error) => convert::refused(Code::NotHere, format!("cannot generate random numbers: {error}")),
        }
    }

    /// Queries a resource for the current status of a transaction's branch. Returns `None` if the resource is not a
    /// database. The caller already knows the resource and the transaction, so no further authorization is needed.
    pub async fn branch_status(&self, resource: &Resource, id: GlobalId) -> Option<Result<BranchStatus, CallFailed>> {
        self.drivers.branch_status(resource, id).await
    }

    async fn status(&self) -> v1::Reply {
        let Some(gauges) = self.stats.gauges().await else { return convert::stopping() };
        let gauge = |Gauge { name, what, value, limit }: Gauge| v1::Gauge {
            name: name.to_owned(),
            what: what.to_owned(),
            value,
            limit,
        };
        let gauges = gauges.into_iter().map(gauge).collect();
        let started_at = Timestamp::default().after(self.stats.started.duration_since(UNIX_EPOCH).unwrap_or_default());
        let status = v1::Status {
            gauges,
            name: self.stats.cluster.name(),
            version: env!("CARGO_PKG_VERSION").to_owned(),
            started_at_ms: started_at.0,
            uptime_ms: self.core.clock.now().0.saturating_sub(started_at.0),
            clock_problem: clock_watch::problem(self.core.clock.status()).unwrap_or_default(),
        };
        v1::Reply { answer: Some(v1::reply::Answer::Status(status)) }
    }

    #[expect(clippy::result_large_err, reason = "the error is the reply")]
    pub(super) async fn coordinator_identity(&self) -> Result<Identity, v1::Reply> {
        match self.core.identity().await {
            Ok(Some(identity)) => Ok(identity),
            Ok(None) => Err(convert::refusal(&Refusal::NotLeader)),
            Err(_) => Err(convert::stopping()),
        }
    }

    /// How far back a replay of the database's lost commits reaches.
    async fn replay_reach(&self, name: &ResourceName) -> Vec<Finding> {
        let show = Request::Coordinator(CoordinatorRequest::ShowLoss { name: name.clone() });
        let Ok(Response::Coordinator(CoordinatorResponse::Loss(view))) = self.step(show, &Principal::own()).await
        else {
            return Vec::new();
        };
        view.reach.into_iter().map(|it| Finding { ok: true, what: it.what, remedy: it.remedy }).collect()
    }

    async fn test(&self, name: &ResourceName, qualify: bool) -> v1::Reply {
        let mut view = match self.view(name).await {
            Ok(Some(view)) => view,
            Ok(None) => {
                let text = format!("resource {name} is not registered; see: handfast resource list");
                return convert::refused(Code::NotFound, text);
            }
            Err(reply) => return reply,
        };
        let mut findings = self.drivers.test(Target::Registered(&view.resource)).await;
        if qualify && findings.iter().all(|finding| finding.ok) {
            findings.extend(self.drivers.qualify(&view.resource).await);
        }
        // The coordinator may still be attaching a database that has just returned.
        if findings.iter().all(|finding| finding.ok) {
            view = self.wait_until_attached(view).await;
            match self.coordinator_identity().await {
                Ok(own) => findings.extend(self.drivers.branches_of_others(&view.resource, own.coordinator).await),
                Err(reply) => return reply,
            }
            match Box::pin(self.test_outbox(&view)).await {
                Ok(finding) => findings.extend(finding),
                Err(reply) => return *reply,
            }
        }
        if view.resource.kind.is_database() {
            findings.extend(self.replay_reach(name).await);
        }
        if let Some(problem) = view.problem {
            findings.push(Finding { ok: false, what: problem, remedy: None });
        }
        reply_with(findings)
    }

    /// Returns the resource's latest view, which is not attached if that takes longer than [`ATTACH_WITHIN`].
    pub(super) async fn wait_until_attached(&self, mut view: ResourceView) -> ResourceView {
        let deadline = Instant::now() + ATTACH_WITHIN;
        while !view.attached && Instant::now() < deadline {
            tokio::time::sleep(ATTACH_POLL).await;
            let Ok(Some(current)) = self.view(&view.resource.name).await else { break };
            view = current;
        }
        view
    }

    /// Every user may ask. The response has the SQL that `within` gives every user, but no name or address.
    async fn list_anchors(&self) -> v1::Reply {
        match self.core.send_request(Request::Coordinator(CoordinatorRequest::ListAnchors)).await {
            Ok(Ok(mut response)) => {
                if let Response::Coordinator(CoordinatorResponse::Anchors(resources)) = &mut response {
                    resources.retain(|resource| self.drivers.allows_anchors(resource));
                }
                convert::reply(response)
            }
            Ok(Err(refusal)) => convert::refusal(&refusal),
            Err(_) => convert::stopping(),
        }
    }

    #[expect(clippy::result_large_err, reason = "the error is the reply")]
    pub(super) async fn view(&self, name: &ResourceName) -> Result<Option<ResourceView>, v1::Reply> {
        Ok(self.views().await?.into_iter().find(|view| view.resource.name == *name))
    }

    #[expect(clippy::result_large_err, reason = "the error is the reply")]
    pub(super) async fn views(&self) -> Result<Vec<ResourceView>, v1::Reply> {
        match self.core.send_request(Request::Coordinator(CoordinatorRequest::ListResources)).await {
            Ok(Ok(Response::Coordinator(CoordinatorResponse::Resources(views)))) => Ok(views),
            Ok(Ok(_)) => Ok(Vec::new()),
            Ok(Err(refusal)) => Err(convert::refusal(&refusal)),
            Err(_) => Err(convert::stopping()),
        }
    }

    /// Makes one of the requests that a client's request consists of, as that client's user.
    pub(super) async fn step(&self, request: Request, principal: &Principal) -> Result<Response, Box<v1::Reply>> {
        match self.core.send_request_as(principal, request, None).await {
            Ok(response) => response.map_err(|refusal| Box::new(convert::refusal(&refusal))),
            Err(_) => Err(Box::new(convert::stopping())),
        }
    }

    /// Makes a request outside any session.
    pub async fn send_request(&self, mut request: Request, principal: &Principal) -> v1::Reply {
        let Ok(messages) = self.stats.hold_messages(&mut request).await else { return convert::stopping() };
        if has_signatures(&mut request) {
            verify_signatures(&self.core, (UNARY, principal.user), &mut request).await;
        }
        match self.core.send_request_as(principal, request, messages).await {
            Ok(Ok(response)) => convert::reply(response),
            Ok(Err(refusal)) => convert::refusal(&refusal),
            Err(_) => convert::stopping(),
        }
    }
}

fn reply_with(findings: Vec<Finding>) -> v1::Reply {
    let finding = |Finding { ok, what, remedy }| v1::Finding { ok, what, remedy: remedy.unwrap_or_default() };
    let findings = findings.into_iter().map(finding).collect();
    v1::Reply { answer: Some(v1::reply::Answer::Findings(v1::Findings { findings })) }
}

/// Combines the members' URLs into one list, with the scheme and the fingerprint of this server's own URL.
pub(crate) fn address_list(own: &str, members: &[String]) -> String {
    let (own, pin) = own.split_at(own.find('#').unwrap_or(own.len()));
    let scheme = own.split_inclusive("://").next().unwrap_or_default();
    let addresses: Vec<&str> = members.iter().filter_map(|url| url.strip_prefix(scheme)).collect();
    if addresses.is_empty() { format!("{own}{pin}") } else { format!("{scheme}{}{pin}", addresses.join(",")) }
}

/// The service `Handfast`.
#[derive(Debug)]
pub struct Service {
    pub sessions: Sessions,
}

#[tonic::async_trait]
impl v1::handfast_server::Handfast for Service {
    type SessionStream = ResponseStream;

    async fn session(
        &self,
        request: tonic::Request<Streaming<v1::ClientFrames>>,
    ) -> Result<tonic::Response<Self::SessionStream>, Status> {
        let principal = principal(&request)?;
        let kind = request.extensions().get::<Relayed>().cloned().map_or(SessionKind::Direct, SessionKind::Relayed);
        Ok(tonic::Response::new(self.sessions.open_as(kind, Transport::Grpc, request.into_inner(), principal)))
    }

    async fn call(&self, request: tonic::Request<v1::Request>) -> Result<tonic::Response<v1::Reply>, Status> {
        let resources = Arc::clone(&self.sessions.resources);
        let principal = principal(&request)?;
        let mut request = request.into_inner();
        if super::blame::has_causes(&mut request) {
            resources.decide(&mut request, UNARY).await;
        }
        let reply = match resources.decode(request) {
            Ok(Decoded::ShowServer) => resources.identity.server(principal.peer, String::new()),
            Ok(Decoded::StateMachine(request)) if policy::requires_session(&request) => {
                convert::refused(Code::NotHere, "this request requires a session")
            }
            Ok(Decoded::StateMachine(request)) => resources.send_request(request, &principal).await,
            Ok(asked) => resources.answer(asked, &principal).await,
            Err(refused) => *refused,
        };
        Ok(tonic::Response::new(reply))
    }
}
