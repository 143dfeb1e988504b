//! The topologies of the simulation, and how administrators build and change them. Each keeps a route between any two
//! machines as long as `hub` runs.

use std::sync::Arc;

use bytes::Bytes;
use handfast_directory::{
    self as directory, Body, Candidate, Contact, Document, Draft, Machine, Membership, Owner, Petition, Proof,
    TokenHash, Topology,
};
use handfast_protocol::directory::{
    DirectoryChange, DirectoryName, MachineAddress, MachineChange, NetworkName, Site, SiteLink, SiteName,
};
use handfast_protocol::{Incarnation, RequestId, Timestamp};
use handfast_state_machine::Request;
use uuid::Uuid;

use super::servers::Server::{self, Berlin, Hub, Plant, Relay, Spare};
use super::{Machines, keys};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Map {
    /// `plant` and `berlin` are neighbours.
    OneSite,
    /// All routers are in a site between the two.
    Line,
    /// The direct link between two routers has a detour over the third.
    Triangle,
    /// The cheapest way passes all three routers.
    Chain,
    Gates,
    OwnRouters,
    /// Only the routers share a network with `plant`.
    TwoNetworks,
}

impl Map {
    pub const ALL: [Map; 7] =
        [Map::OneSite, Map::Line, Map::Triangle, Map::Chain, Map::Gates, Map::OwnRouters, Map::TwoNetworks];

    /// Each site is a letter. These are in the order of [`Server::MACHINES`].
    fn sites(self) -> &'static str {
        match self {
            Map::OneSite | Map::OwnRouters | Map::TwoNetworks => "aaaaaa",
            Map::Line => "acbbba",
            Map::Triangle => "acbdca",
            Map::Chain => "acbdea",
            Map::Gates => "acacca",
        }
    }

    fn links(self) -> &'static [(char, char, u32)] {
        match self {
            Map::OneSite | Map::OwnRouters | Map::TwoNetworks => &[],
            Map::Line => &[('a', 'b', 1), ('b', 'c', 1)],
            Map::Triangle => &[('a', 'b', 3), ('b', 'c', 1), ('b', 'd', 1), ('c', 'd', 1)],
            Map::Chain => &[('a', 'b', 1), ('b', 'd', 1), ('d', 'e', 1), ('e', 'c', 1), ('b', 'c', 9), ('b', 'e', 9)],
            Map::Gates => &[('a', 'c', 1)],
        }
    }

    pub(super) fn home(self, machine: Server) -> SiteName {
        site(self.sites().as_bytes()[machine as usize].into())
    }
}

fn site(letter: char) -> SiteName {
    SiteName::new(letter).expect("it is a name")
}

pub(super) fn link(from: char, to: char, cost: u32) -> DirectoryChange {
    DirectoryChange::LinkSites(SiteLink { from: site(from), to: site(to), cost })
}

fn gates(name: SiteName, gates: &[Server]) -> DirectoryChange {
    DirectoryChange::SetGates(Site { name, gates: gates.iter().map(|gate| gate.name()).collect() })
}

fn own_routers(machine: Server, routers: &[Server]) -> DirectoryChange {
    let routers = Some(routers.iter().map(|router| router.name()).collect());
    let change = MachineChange { in_routers: routers.clone(), out_routers: routers, ..MachineChange::default() };
    DirectoryChange::SetMachine(machine.name(), change)
}

pub(super) fn routes(machine: Server, is_router: bool) -> DirectoryChange {
    DirectoryChange::SetMachine(machine.name(), MachineChange { router: Some(is_router), ..MachineChange::default() })
}

fn address(network: NetworkName, url: Option<String>) -> DirectoryChange {
    DirectoryChange::SetAddress(MachineAddress { network, url })
}

fn inner_address(machine: Server) -> DirectoryChange {
    address(NetworkName::new("inner").expect("it is a name"), Some(machine.url()))
}

impl Machines {
    pub(super) fn build(&mut self) {
        let map = self.map;
        self.found();
        let mut sites = Vec::from(Server::MACHINES.map(|machine| map.home(machine)));
        sites.sort();
        sites.dedup();
        for site in sites.into_iter().filter(|site| *site != map.home(Hub)) {
            self.administer(Hub, DirectoryChange::CreateSite(site));
        }
        map.links().iter().for_each(|(from, to, cost)| self.administer(Hub, link(*from, *to, *cost)));
        self.make_router(Hub);
        Server::MACHINES.into_iter().filter(|machine| *machine != Hub).for_each(|machine| self.join(machine));
        match map {
            Map::Gates => {
                self.administer(Hub, gates(map.home(Hub), &[Hub]));
                self.administer(Hub, gates(map.home(Relay), &[Relay, Spare]));
            }
            Map::OwnRouters => {
                self.administer(Hub, own_routers(Plant, &[Hub, Relay]));
                self.administer(Hub, own_routers(Berlin, &[Relay, Spare]));
            }
            Map::TwoNetworks => {
                self.administer(Plant, inner_address(Plant));
                self.administer(Plant, DirectoryChange::RemoveAddress(NetworkName::default()));
            }
            Map::OneSite | Map::Line | Map::Triangle | Map::Chain => {}
        }
    }

    /// From now on the machine can only call others.
    pub(super) fn hide(&mut self, machine: Server) {
        let listing = self.directory(machine).and_then(|directory| directory.listing(directory.here()));
        for network in Vec::from_iter(listing.expect("it has published").addresses.keys().cloned()) {
            self.administer(machine, address(network, None));
        }
    }

    /// Asks for a change that may give messages another way. It may be refused.
    pub(super) fn change_routes(&mut self) {
        let (map, is_on) = (self.map, self.ends.draw(2) == 0);
        let (end, router) = (self.pick(&[Plant, Berlin]), self.pick(&Server::ROUTERS));
        let routers = if is_on { vec![router] } else { Vec::new() };
        let (server, change) = match self.ends.draw(5) {
            0 => (Hub, link('a', 'c', u32::from(is_on || map == Map::Gates))),
            1 => (Hub, gates(map.home(router), &routers)),
            2 if map.home(router) == map.home(end) => (Hub, own_routers(end, &routers)),
            3 if router != Hub => (Hub, routes(router, is_on)),
            _ => (end, DirectoryChange::MoveToSite(map.home(if is_on { router } else { end }))),
        };
        if !self.stopped.contains(&server) {
            self.change(server, change);
        }
    }

    pub(super) fn administer(&mut self, server: Server, change: DirectoryChange) {
        let request = self.change(server, change);
        self.complete(server, request);
    }

    /// Runs one server until it has carried out a request.
    pub(super) fn complete(&mut self, server: Server, request: RequestId) {
        for _ in 0..3 {
            while self.serve(server) | self.commit(server) {}
            if let Some(response) = self.member_mut(server).answer(request) {
                return assert!(response.is_ok(), "{server:?} has refused: {response:?}");
            }
            self.ends.now = self.ends.now.after(directory::limits::PUBLISH_EVERY);
        }
        panic!("{server:?} does not answer");
    }

    fn membership(&self, machine: Server) -> Membership {
        Membership {
            directory: Uuid::from_u128(1),
            founder_keys: self.keys(Hub),
            machine: machine.name(),
            keys: self.keys(machine),
            contact: (machine != Hub).then(|| Contact { machine: Hub.name(), url: Hub.url() }),
            incarnation: Incarnation(1),
            adopted_at: Timestamp(0),
        }
    }

    fn found(&mut self) {
        let (id, membership) = (self.member(Hub).id, self.membership(Hub));
        let founder = Machine::new(Uuid::from_u128(id), membership.keys.signing, self.map.home(Hub));
        let topology = Topology::founded(DirectoryName::new("acme").expect("it is a name"), Hub.name(), founder);
        let header = membership.header(Owner::Topology, 1, self.ends.now);
        let topology = keys::sign(id, Draft { header, body: Body::Topology(topology) });
        self.enter(Hub, topology);
    }

    /// Invites a new server, and lets it join at the founder.
    pub(super) fn join(&mut self, machine: Server) {
        let (id, site) = (self.member(machine).id, self.map.home(machine));
        let (key, token) = (self.keys(machine).signing, TokenHash([id as u8; 32]));
        let invite = directory::Request::Invite { machine: machine.name(), site, token };
        let request = self.ask(Hub, Request::Directory(Box::new(invite)));
        self.complete(Hub, request);
        let (link, petition) = (self.network.new_link(), Petition { id: 0, hops: 0, key, sealed: Bytes::new() });
        let (manager, proof) = (Uuid::from_u128(id), Proof::Token(token));
        let candidate = Some(Candidate { machine: machine.name(), manager, key, proof });
        self.report(Hub, directory::Event::Petition { link, petition, candidate });
        while self.serve(Hub) | self.commit(Hub) {}
        let topology = Arc::clone(self.directory(Hub).expect("it has founded one").topology_document());
        self.enter(machine, topology);
        if Server::ROUTERS.contains(&machine) {
            self.make_router(machine);
        }
    }

    fn make_router(&mut self, machine: Server) {
        self.administer(Hub, routes(machine, true));
        if self.map == Map::TwoNetworks {
            self.administer(machine, inner_address(machine));
        }
    }

    fn enter(&mut self, machine: Server, topology: Arc<Document>) {
        let enter = directory::Request::Enter { membership: Box::new(self.membership(machine)), topology };
        let request = self.ask(machine, Request::Directory(Box::new(enter)));
        while self.commit(machine) {}
        self.report_host(machine);
        self.complete(machine, request);
    }
}
