//! JSON records for the directory: machines, sites, public queues and routes.

use handfast_client::directory::{
    DirectoryChange, DirectoryStatus, Invitation, Machine, MachineName, PublicQueue, Route, Site, SiteLink,
};
use handfast_client::{AuditAction, Timestamp};
use serde::Serialize;
use utoipa::ToSchema;

use crate::remote::seconds;

fn texts(names: &[MachineName]) -> Vec<String> {
    names.iter().map(ToString::to_string).collect()
}

#[derive(Debug, Serialize, ToSchema)]
pub struct DirectoryRecord {
    pub name: String,
    pub founder: String,
    /// The name of this machine.
    pub machine: String,
    /// The site in which this machine is now.
    pub site: String,
    pub sites: u64,
    pub machines: u64,
    pub public_queues: u64,
    /// The version of the founder's document, which has the topology. It is the same on machines that are up to date.
    pub topology_version: u64,
    pub topology_age_seconds: f64,
    /// The number of machines whose documents this server has.
    pub documents: u64,
    /// The time since the latest of these documents was published. A machine publishes only when something changes.
    pub newest_document_seconds: Option<f64>,
    pub oldest_document_seconds: Option<f64>,
    /// Why this machine does not publish its document. Empty if it does.
    pub problem: String,
}

impl DirectoryRecord {
    pub fn new(status: DirectoryStatus, machines: &[Machine], now: Timestamp) -> DirectoryRecord {
        let ages = || machines.iter().filter_map(|machine| machine.published_at).map(|at| now.since(at));
        DirectoryRecord {
            name: status.name.to_string(),
            founder: status.founder.to_string(),
            machine: status.machine.to_string(),
            site: status.site.to_string(),
            sites: status.sites.len() as u64,
            machines: status.machines,
            public_queues: status.public_queues,
            topology_version: status.version,
            topology_age_seconds: seconds(now.since(status.published_at)),
            documents: ages().count() as u64,
            newest_document_seconds: ages().min().map(seconds),
            oldest_document_seconds: ages().max().map(seconds),
            problem: status.problem.unwrap_or_default(),
        }
    }
}

#[derive(Debug, Serialize, ToSchema)]
pub struct MachineRecord {
    pub name: String,
    pub manager_id: String,
    /// The site in which the machine is now.
    pub site: String,
    /// The site to which the founder has assigned the machine.
    pub home_site: String,
    pub router: bool,
    pub in_routers: Vec<String>,
    pub out_routers: Vec<String>,
    pub addresses: Vec<MachineAddressRecord>,
    /// The version of the machine's program.
    pub version: String,
    /// The ID of the machine's signing key.
    pub key: String,
    pub public_queues: u64,
    /// When the machine published the document that this server has. `null` if it has none.
    pub published_at: Option<String>,
    /// This server's connection to the machine: `none`, `connecting`, `connected` or `down`.
    pub connection: &'static str,
    /// Whether no route would lead from this server to the machine even if no hop were down.
    pub no_route: bool,
    /// The number of envelopes that wait at this server for the machine.
    pub in_transit: u64,
    pub transit_oldest_seconds: Option<f64>,
}

#[derive(Debug, Serialize, ToSchema)]
pub struct MachineAddressRecord {
    pub network: String,
    /// `null` if the machine only opens connections in this network.
    pub url: Option<String>,
}

impl From<Machine> for MachineRecord {
    fn from(machine: Machine) -> MachineRecord {
        let addresses = machine.addresses.into_iter();
        MachineRecord {
            name: machine.name.to_string(),
            manager_id: machine.manager_id.simple().to_string(),
            site: machine.site.to_string(),
            home_site: machine.home_site.to_string(),
            router: machine.is_router,
            in_routers: texts(&machine.in_routers),
            out_routers: texts(&machine.out_routers),
            addresses: addresses
                .map(|one| MachineAddressRecord { network: one.network.to_string(), url: one.url })
                .collect(),
            version: machine.version,
            key: machine.key,
            public_queues: machine.public_queues,
            published_at: machine.published_at.map(|at| at.to_string()),
            connection: machine.connection.as_str(),
            no_route: machine.has_no_route,
            in_transit: machine.in_transit,
            transit_oldest_seconds: machine.transit_age.map(seconds),
        }
    }
}

#[derive(Debug, Serialize, ToSchema)]
pub struct SiteRecord {
    pub name: String,
    pub gates: Vec<String>,
    pub links: Vec<SiteLinkRecord>,
}

#[derive(Debug, Serialize, ToSchema)]
pub struct SiteLinkRecord {
    /// The site at the other end.
    pub site: String,
    pub cost: u32,
}

impl SiteRecord {
    /// Returns the record of each site. A link appears at both of its ends.
    pub fn all(status: &DirectoryStatus) -> Vec<SiteRecord> {
        let record = |site: &Site| {
            let link = |SiteLink { from, to, cost }: &SiteLink| {
                let other = [(from, to), (to, from)].into_iter().find(|(here, _)| **here == site.name)?.1;
                Some(SiteLinkRecord { site: other.to_string(), cost: *cost })
            };
            let links = status.links.iter().filter_map(link).collect();
            SiteRecord { name: site.name.to_string(), gates: texts(&site.gates), links }
        };
        status.sites.iter().map(record).collect()
    }
}

#[derive(Debug, Serialize, ToSchema)]
pub struct PublicQueueRecord {
    /// `QUEUE@MACHINE`, the name to which messages are sent.
    pub queue: String,
    /// The queue's name on its machine.
    pub name: String,
    pub machine: String,
    pub manager_id: String,
    pub site: String,
    pub label: String,
    pub r#type: String,
    pub base_priority: i16,
    /// The public key for which senders encrypt, as DER in base64.
    pub recipient: Option<String>,
}

impl From<PublicQueue> for PublicQueueRecord {
    fn from(queue: PublicQueue) -> PublicQueueRecord {
        PublicQueueRecord {
            queue: queue.address(),
            name: queue.name.to_string(),
            machine: queue.machine.to_string(),
            manager_id: queue.manager_id.simple().to_string(),
            site: queue.site.to_string(),
            label: queue.label,
            r#type: queue.r#type,
            base_priority: queue.base_priority,
            recipient: queue.recipient.map(|key| key.to_string()),
        }
    }
}

#[derive(Debug, Serialize, ToSchema)]
pub struct RouteRecord {
    /// The machines on the way, beginning with the source. Without a route, it ends where the messages would wait.
    pub machines: Vec<String>,
    /// Whether the last of the machines is the destination.
    pub complete: bool,
    /// The sum of the costs of the site links on the way.
    pub cost: u64,
}

impl From<&Route> for RouteRecord {
    fn from(route: &Route) -> RouteRecord {
        RouteRecord { machines: texts(&route.machines), complete: route.is_complete, cost: route.cost }
    }
}

#[derive(derive_more::Debug, Serialize, ToSchema)]
pub struct InvitationRecord<'a> {
    pub machine: &'a str,
    /// The URL at which to join.
    pub url: &'a str,
    /// The secret that admits the machine. It is never shown again.
    #[debug(skip)]
    pub token: &'a str,
    pub expires_at: String,
}

impl<'a> InvitationRecord<'a> {
    pub fn new(machine: &'a str, invitation: &'a Invitation) -> InvitationRecord<'a> {
        let Invitation { token, url, expires_at } = invitation;
        InvitationRecord { machine, url, token: token.reveal(), expires_at: expires_at.to_string() }
    }
}

#[derive(Debug, Serialize, ToSchema)]
pub struct DirectoryChanged {
    /// The name of the action in the audit log, such as `site.link`.
    pub action: &'static str,
    /// The directory, site, machine or network that the request has named. Empty if it names none.
    pub object: String,
    /// What follows from the change, for the operator.
    pub notes: Vec<String>,
}

impl DirectoryChanged {
    pub fn new(change: &DirectoryChange, notes: Vec<String>) -> DirectoryChanged {
        let (action, object) = match change {
            DirectoryChange::Create { name, .. } => (AuditAction::DirectoryCreate, name.as_str()),
            DirectoryChange::Leave => (AuditAction::DirectoryLeave, ""),
            DirectoryChange::Adopt => (AuditAction::DirectoryAdopt, ""),
            DirectoryChange::SetAddress(address) => (AuditAction::MachineAddress, address.network.as_str()),
            DirectoryChange::RemoveAddress(network) => (AuditAction::MachineAddress, network.as_str()),
            DirectoryChange::MoveToSite(site) => (AuditAction::MachineMove, site.as_str()),
            DirectoryChange::CreateSite(site) => (AuditAction::SiteCreate, site.as_str()),
            DirectoryChange::RemoveSite(site) => (AuditAction::SiteRemove, site.as_str()),
            DirectoryChange::LinkSites(link) => (AuditAction::SiteLink, link.from.as_str()),
            DirectoryChange::SetGates(site) => (AuditAction::SiteGate, site.name.as_str()),
            DirectoryChange::SetMachine(name, _) => (AuditAction::MachineSet, name.as_str()),
            DirectoryChange::RemoveMachine(name) => (AuditAction::MachineRemove, name.as_str()),
        };
        DirectoryChanged { action: action.as_str(), object: object.to_owned(), notes }
    }

    pub fn joined(status: &DirectoryStatus, notes: Vec<String>) -> DirectoryChanged {
        DirectoryChanged { action: AuditAction::DirectoryJoin.as_str(), object: status.name.to_string(), notes }
    }
}
