//! Describes the changes of the directory for the audit log. No record holds a token or its hash.

#![deny(clippy::wildcard_enum_match_arm, clippy::match_wildcard_for_single_variants)]

use handfast_directory::Request;
use handfast_protocol::AuditAction;
use handfast_protocol::directory::{DirectoryChange, MachineAddress, MachineChange, SiteLink};

use super::Change;
use super::describe::{changed, joined, listed, part};
use crate::step_context::StepContext;

pub(super) fn describe(context: StepContext<'_>, request: &Request) -> Option<Change> {
    match request {
        Request::Enter { membership, topology } => {
            let topology = topology.topology()?;
            let action =
                if membership.contact.is_some() { AuditAction::DirectoryJoin } else { AuditAction::DirectoryCreate };
            let site = topology.machines.get(&membership.machine).map(|machine| &machine.site);
            Some(Change::new(
                action,
                &topology.name,
                joined([part("machine", Some(&membership.machine)), part("site", site)]),
            ))
        }
        Request::Invite { machine, site, .. } => {
            Some(Change::new(AuditAction::DirectoryInvite, machine, format!("site: {site}")))
        }
        Request::Change(change) => of_change(context, change),
        Request::Show | Request::ListMachines { .. } | Request::Find(_) | Request::Route { .. } => None,
    }
}

fn of_change(context: StepContext<'_>, change: &DirectoryChange) -> Option<Change> {
    let directory = context.state.directory.get()?;
    let (here, topology) = (directory.here(), directory.topology());
    Some(match change {
        DirectoryChange::Create { .. } => return None,
        DirectoryChange::Leave => Change::new(AuditAction::DirectoryLeave, &topology.name, ""),
        DirectoryChange::Adopt => Change::new(AuditAction::DirectoryAdopt, &topology.name, ""),
        DirectoryChange::SetAddress(MachineAddress { network, url }) => {
            Change::new(AuditAction::MachineAddress, here, format!("{network}: {}", url.as_deref().unwrap_or("none")))
        }
        DirectoryChange::RemoveAddress(network) => {
            Change::new(AuditAction::MachineAddress, here, format!("{network}: removed"))
        }
        DirectoryChange::MoveToSite(site) => Change::new(
            AuditAction::MachineMove,
            here,
            changed("site", &listed(directory.site_of(here)), site.as_str()),
        ),
        DirectoryChange::CreateSite(site) => Change::new(AuditAction::SiteCreate, site, ""),
        DirectoryChange::RemoveSite(site) => Change::new(AuditAction::SiteRemove, site, ""),
        DirectoryChange::LinkSites(SiteLink { from, to, cost }) => {
            let before = listed(topology.sites.get(from).and_then(|site| site.links.get(to)));
            let cost = changed("cost", &before, &listed((*cost > 0).then_some(cost)));
            Change::new(AuditAction::SiteLink, from, format!("to: {to}; {cost}"))
        }
        DirectoryChange::SetGates(site) => {
            let before = listed(topology.sites.get(&site.name).into_iter().flat_map(|site| &site.gates));
            Change::new(AuditAction::SiteGate, &site.name, changed("gates", &before, &listed(&site.gates)))
        }
        DirectoryChange::SetMachine(name, MachineChange { site, router, in_routers, out_routers }) => {
            let before = directory.machine(name)?;
            let parts = [
                site.as_ref().map(|site| changed("site", before.site.as_str(), site.as_str())),
                router.map(|router| format!("router: {} -> {router}", before.is_router)),
                in_routers.as_ref().map(|names| changed("in-routers", &listed(&before.in_routers), &listed(names))),
                out_routers.as_ref().map(|names| changed("out-routers", &listed(&before.out_routers), &listed(names))),
            ];
            Change::new(AuditAction::MachineSet, name, joined(parts))
        }
        DirectoryChange::RemoveMachine(name) => {
            Change::new(AuditAction::MachineRemove, name, format!("key: {}", directory.machine(name)?.signing_key.id()))
        }
    })
}
