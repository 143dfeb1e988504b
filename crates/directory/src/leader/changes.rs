//! Makes the changes that administrators and new machines ask for. They take turns, so each is judged by the state that
//! the one before has left. A change of the topology is one command: the new document, signed.

use std::collections::VecDeque;
use std::sync::Arc;

use handfast_protocol::directory::{DirectoryChange, MachineAddress, MachineName, NetworkName, SiteName};
use handfast_protocol::{RequestId, Timestamp};

use super::{Context, Leader};
use crate::directory::Directory;
use crate::document::{Body, Document, Draft, Owner};
use crate::event::{Action, Candidate, Link, Order, Proof, Ticket};
use crate::frame::Frame;
use crate::limits::{ADOPT_WITHIN, CHANGES_MAX, INVITATION_LIFE, INVITATIONS_MAX, NETWORKS_MAX};
use crate::listing::{Placement, is_address};
use crate::request::{Refused, Request, Response};
use crate::state::{Command, Invited, TokenHash};
use crate::topology::{Machine, Topology, at_most};

const UNCONFIRMED: &str = "No other machine has confirmed this founder's topology. A change before one is connected \
                           may undo the changes since the backup, and bring back removed machines.";

#[derive(Debug, Clone)]
pub(super) enum Change {
    Request(RequestId, Request),
    Admit { link: Link, petition: u64, candidate: Candidate },
    Roam(SiteName),
}

#[derive(Debug, Clone, Default)]
pub(super) struct Changes {
    /// Each with the time of its arrival.
    waiting: VecDeque<(Timestamp, Change)>,
    current: Option<Current>,
}

#[derive(Debug, Clone)]
struct Current {
    asker: Asker,
    response: Response,
    stage: Stage,
}

#[derive(Debug, Clone)]
enum Asker {
    Client(RequestId),
    Applicant { link: Link, petition: u64, machine: MachineName },
    Nobody,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Stage {
    /// The topology is being signed or stored.
    Topology,
    /// Another command is being applied. `is_listed`: it changes this machine's listing.
    Command { is_listed: bool },
    /// The response waits for the publisher's comparison with this number.
    Listing(u64),
}

/// What a change needs.
enum Plan {
    Nothing,
    Command(Command),
    Topology(Topology),
}

impl Changes {
    pub fn push(&mut self, now: Timestamp, change: Change) -> Result<(), Refused> {
        at_most("changes of the directory at a time", self.waiting.len() + 1, CHANGES_MAX)?;
        self.waiting.push_back((now, change));
        Ok(())
    }

    #[inline]
    pub fn is_empty(&self) -> bool {
        self.current.is_none() && self.waiting.is_empty()
    }

    pub fn into_requests(self) -> Vec<(RequestId, bool)> {
        let waiting = self.waiting.into_iter().map(|(_, change)| (change.asker(), false));
        let askers = self.current.map(|current| (current.asker, true)).into_iter().chain(waiting);
        askers.filter_map(|(asker, has_begun)| Some((asker.request()?, has_begun))).collect()
    }
}

impl Change {
    fn asker(&self) -> Asker {
        match self {
            Change::Request(request, _) => Asker::Client(*request),
            Change::Admit { link, petition, candidate } => {
                Asker::Applicant { link: *link, petition: *petition, machine: candidate.machine.clone() }
            }
            Change::Roam(_) => Asker::Nobody,
        }
    }
}

impl Asker {
    fn request(&self) -> Option<RequestId> {
        if let Asker::Client(request) = self { Some(*request) } else { None }
    }

    fn ticket(&self) -> Ticket {
        match self {
            Asker::Applicant { machine, .. } => Ticket::Admission(machine.clone()),
            asker => Ticket::Change(asker.request()),
        }
    }

    fn refuse(&self, refused: Refused, out: &mut Vec<Action>) {
        out.extend(match *self {
            Asker::Client(request) => Some(Action::Response { request, response: Err(refused) }),
            Asker::Applicant { link, petition, .. } => {
                Some(Action::send(link, Frame::Verdict { petition, result: Err(refused.to_string()) }))
            }
            Asker::Nobody => None,
        });
    }

    fn answer(&self, context: Context<'_>, response: Response, out: &mut Vec<Action>) {
        out.extend(match *self {
            Asker::Client(request) => Some(Action::Response { request, response: Ok(response) }),
            Asker::Applicant { link, petition, .. } => context.state.get().map(|directory| {
                Action::send(link, Frame::Verdict { petition, result: Ok(Arc::clone(directory.topology_document())) })
            }),
            Asker::Nobody => None,
        });
    }
}

impl Leader {
    pub(super) fn advance_changes(&mut self, context: Context<'_>, out: &mut Vec<Action>) {
        if let Some(Current { stage: Stage::Listing(number), .. }) = self.changes.current {
            let publishes = context.directory().and_then(|directory| self.check_publishing(context, directory)).is_ok();
            if let Some(current) = self.changes.current.take_if(|_| !publishes || self.publisher.ended >= number) {
                current.asker.answer(context, current.response, out);
            }
        }
        while self.changes.current.is_none()
            && !self.awaits_topology(context)
            && let Some((_, change)) = self.changes.waiting.pop_front()
        {
            let (asker, mut response) = (change.asker(), Response::Done { notes: Vec::new() });
            let stage = match (self.plan(context, change, &mut response), context.state.get()) {
                (Ok(Plan::Command(command)), _) => {
                    let is_listed =
                        matches!(command, Command::Enter { .. } | Command::Adopt { .. } | Command::Place(_));
                    out.push(Action::Propose { command, ticket: asker.ticket() });
                    Stage::Command { is_listed }
                }
                (Ok(Plan::Topology(topology)), Some(directory)) if topology != *directory.topology() => {
                    let number = directory.topology_document().header().number.saturating_add(1);
                    let header = directory.membership().header(Owner::Topology, number, context.date);
                    let draft = Draft { header, body: Body::Topology(topology) };
                    out.push(Action::Order(Order::Sign { epoch: context.epoch, draft }));
                    Stage::Topology
                }
                (Ok(Plan::Nothing | Plan::Topology(_)), _) => {
                    asker.answer(context, response, out);
                    continue;
                }
                (Err(refused), _) => {
                    asker.refuse(refused, out);
                    continue;
                }
            };
            self.changes.current = Some(Current { asker, response, stage });
        }
    }

    /// Whether the next change adopts a restored founder that has not heard from another machine yet. Changes that it
    /// made to its old topology could bring back a machine that was removed after the backup.
    fn awaits_topology(&self, context: Context<'_>) -> bool {
        let Some((arrived, Change::Request(_, Request::Change(DirectoryChange::Adopt)))) = self.changes.waiting.front()
        else {
            return false;
        };
        context.now < arrived.after(ADOPT_WITHIN)
            && context.state.get().is_some_and(|directory| self.may_lack_topology(context, directory))
    }

    fn may_lack_topology(&self, context: Context<'_>, directory: &Directory) -> bool {
        let stored = directory.topology_document().version();
        let mut offered = self.links.values().filter_map(|connection| connection.greeted?.topology).peekable();
        directory.is_founder()
            && directory.is_copy(context.incarnation)
            && directory.topology().machines.len() > 1
            && (offered.peek().is_none() || offered.any(|version| version.is_above(&stored)))
    }

    pub(super) fn topology_signed(&mut self, document: Option<Arc<Document>>, out: &mut Vec<Action>) {
        let Some(current) = self.changes.current.take() else { return };
        match document {
            Some(document) => {
                out.push(Action::Propose { command: Command::Store(document), ticket: current.asker.ticket() });
                self.changes.current = Some(current);
            }
            None => current.asker.refuse(Refused::NoKeys("the founder's keys cannot be used".to_owned()), out),
        }
    }

    /// Returns the owner of the document that the change has stored, if it has stored one.
    pub(super) fn change_applied(
        &mut self,
        context: Context<'_>,
        has_effect: bool,
        out: &mut Vec<Action>,
    ) -> Option<Owner> {
        let current = self.changes.current.take()?;
        let stored = (current.stage == Stage::Topology).then_some(Owner::Topology);
        match current.stage {
            _ if !has_effect => current.asker.refuse(Refused::Overtaken, out),
            Stage::Command { is_listed: true } => {
                self.publisher.invalidate();
                self.changes.current = Some(Current { stage: Stage::Listing(self.publisher.begun + 1), ..current });
            }
            _ => current.asker.answer(context, current.response, out),
        }
        stored
    }

    fn plan(&self, context: Context<'_>, change: Change, response: &mut Response) -> Result<Plan, Refused> {
        match change {
            Change::Request(_, Request::Enter { membership, topology }) => match context.state.get() {
                Some(directory) => Err(Refused::InDirectory(directory.topology().name.clone())),
                None => Ok(Plan::Command(Command::Enter { membership, topology })),
            },
            Change::Request(_, Request::Invite { machine, site, token }) => {
                let invited = Invited { machine, site, ends: context.now.after(INVITATION_LIFE) };
                *response = Response::Invited { ends: invited.ends };
                self.invite(context, token, invited)
            }
            Change::Request(_, Request::Change(change)) => self.plan_change(context, change, response),
            Change::Request(
                _,
                Request::Show | Request::ListMachines { .. } | Request::Find(_) | Request::Route { .. },
            ) => Ok(Plan::Nothing),
            Change::Admit { candidate, .. } => {
                let Some(new) = self.judge(context, &candidate)? else { return Ok(Plan::Nothing) };
                self.edit(context, |topology| topology.add_machine(candidate.machine, new))
            }
            Change::Roam(site) => self.plan_change(context, DirectoryChange::MoveToSite(site), response),
        }
    }

    fn plan_change(
        &self,
        context: Context<'_>,
        change: DirectoryChange,
        response: &mut Response,
    ) -> Result<Plan, Refused> {
        let directory = context.directory()?;
        let (here, topology) = (directory.here(), directory.topology());
        let mut note = |note| *response = Response::Done { notes: vec![note] };
        match change {
            DirectoryChange::Create { .. } => Err(Refused::InDirectory(topology.name.clone())),
            DirectoryChange::Leave => {
                // A founder that can no longer sign is of no use to the others.
                let is_needed = topology.machines.len() > 1 && self.check_publishing(context, directory).is_ok();
                if directory.is_founder() && is_needed {
                    return Err(Refused::FounderStays(here.clone()));
                }
                if !directory.is_founder() && !directory.is_removed() {
                    let founder = &topology.founder;
                    note(format!(
                        "The others list this machine until you run at {founder}: handfast machine remove {here}"
                    ));
                }
                match (context.messages_waiting)() {
                    0 => Ok(Plan::Command(Command::Leave)),
                    waiting => Err(Refused::MessagesWait(waiting)),
                }
            }
            DirectoryChange::Adopt => match self.check_publishing(context, directory) {
                Err(Refused::IsCopy(_)) => {
                    if self.may_lack_topology(context, directory) {
                        note(UNCONFIRMED.to_owned());
                    }
                    Ok(Plan::Command(Command::Adopt { incarnation: context.incarnation }))
                }
                checked => checked.map(|()| Plan::Nothing),
            },
            DirectoryChange::SetAddress(address) => place(context, |placement| set_address(placement, address)),
            DirectoryChange::RemoveAddress(network) => place(context, |placement| remove_address(placement, &network)),
            DirectoryChange::MoveToSite(site) => place(context, |placement| {
                topology.site(&site)?;
                let home = &topology.machine(here)?.site;
                placement.site = Some(site).filter(|site| site != home);
                Ok(())
            }),
            DirectoryChange::CreateSite(site) => self.edit(context, |topology| topology.create_site(site)),
            DirectoryChange::RemoveSite(site) => self.edit(context, |topology| topology.remove_site(&site)),
            DirectoryChange::LinkSites(link) => self.edit(context, |topology| topology.link(&link)),
            DirectoryChange::SetGates(site) => {
                self.edit(context, |topology| topology.set_gates(&site.name, site.gates))
            }
            DirectoryChange::SetMachine(name, change) => {
                self.edit(context, |topology| topology.set_machine(&name, change)).map_err(|refused| match refused {
                    Refused::NoRouter { machine, role } if machine == name => Refused::RouterInUse { machine, role },
                    refused => refused,
                })
            }
            DirectoryChange::RemoveMachine(name) => {
                last_gate_note(topology, &name).into_iter().for_each(note);
                self.edit(context, |topology| topology.remove_machine(&name))
            }
        }
    }

    /// Returns the topology if this server may change it.
    fn own_topology<'a>(&self, context: Context<'a>) -> Result<&'a Topology, Refused> {
        let directory = context.directory()?;
        if !directory.is_founder() {
            return Err(Refused::NotFounder(directory.topology().founder.clone()));
        }
        self.check_publishing(context, directory).map(|()| directory.topology())
    }

    fn edit(
        &self,
        context: Context<'_>,
        edit: impl FnOnce(&mut Topology) -> Result<(), Refused>,
    ) -> Result<Plan, Refused> {
        let mut topology = self.own_topology(context)?.clone();
        edit(&mut topology)?;
        topology.check().map(|()| Plan::Topology(topology))
    }

    fn invite(&self, context: Context<'_>, token: TokenHash, invited: Invited) -> Result<Plan, Refused> {
        let topology = self.own_topology(context)?;
        topology.site(&invited.site)?;
        if invited.machine == topology.founder {
            return Err(Refused::FounderStays(invited.machine));
        }
        if topology.machines.contains_key(&invited.machine) {
            return Err(Refused::NameTaken(invited.machine));
        }
        let valid = context.state.invitations.values().filter(|earlier| context.now < earlier.ends).count();
        at_most("tokens that are not used yet", valid + 1, INVITATIONS_MAX)?;
        Ok(Plan::Command(Command::Invite { token, invited }))
    }

    /// Returns the record of a candidate that may join. It is `None` if the candidate is in the topology already, as it
    /// is when it repeats a join that was interrupted.
    pub(super) fn judge(&self, context: Context<'_>, candidate: &Candidate) -> Result<Option<Machine>, Refused> {
        if self.own_topology(context)?.lists(&candidate.machine, &candidate.key) {
            return Ok(None);
        }
        let site = match &candidate.proof {
            Proof::Token(token) => match context.state.invitations.get(token).filter(|it| context.now < it.ends) {
                Some(invited) if invited.machine == candidate.machine => &invited.site,
                Some(invited) => return Err(Refused::OtherName(invited.machine.clone())),
                None => return Err(Refused::BadToken),
            },
            Proof::None { site, is_local: true } if !(context.has_users)() => site,
            Proof::None { .. } => return Err(Refused::NeedsToken),
        };
        Ok(Some(Machine::new(candidate.manager, candidate.key, site.clone())))
    }
}

fn last_gate_note(topology: &Topology, name: &MachineName) -> Option<String> {
    let (site, _) = topology.sites.iter().find(|(_, site)| site.gates.iter().eq([name]))?;
    Some(format!("The site {site} has no gate now; to set one, run: handfast site gate {site} ROUTER"))
}

fn place(context: Context<'_>, edit: impl FnOnce(&mut Placement) -> Result<(), Refused>) -> Result<Plan, Refused> {
    let mut placement = context.state.placement.clone();
    edit(&mut placement)?;
    match placement.addresses.len() + usize::from(placement.uses_own_url) {
        0 => Err(Refused::LastNetwork),
        networks => at_most("networks of a machine", networks, NETWORKS_MAX),
    }?;
    Ok(Plan::Command(Command::Place(placement)))
}

fn set_address(placement: &mut Placement, MachineAddress { network, url }: MachineAddress) -> Result<(), Refused> {
    if !url.as_deref().is_none_or(is_address) {
        return Err(Refused::BadAddress);
    }
    placement.uses_own_url &= network != NetworkName::default();
    placement.addresses.insert(network, url);
    Ok(())
}

fn remove_address(placement: &mut Placement, network: &NetworkName) -> Result<(), Refused> {
    if placement.uses_own_url && *network == NetworkName::default() {
        placement.uses_own_url = false;
        return Ok(());
    }
    placement.addresses.remove(network).map(drop).ok_or(Refused::NotInNetwork)
}
