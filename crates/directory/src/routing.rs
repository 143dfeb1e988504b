//! Chooses the next hop of an envelope (R1 to R10). The result depends only on the directory, on the machines that the
//! envelope has passed, and on what the deciding machine knows about its own connections.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, BinaryHeap};

use handfast_protocol::directory::{MachineName, Route, SiteName};

use crate::directory::Directory;

#[cfg(test)]
mod tests;

/// An envelope that has made this many hops is dropped, as in MSMQ.
pub const HOPS_MAX: u8 = 15;

/// What the deciding machine knows about its connection to another one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum HopState {
    Unknown,
    Connected,
    /// R7.
    Down,
    /// It has been down long enough for R8.
    LongDown,
}

pub type HopStates<'a> = &'a dyn Fn(&MachineName) -> HopState;

/// An envelope at one machine on its way.
#[derive(Debug, Clone, Copy)]
pub struct Trip<'a> {
    pub source: &'a MachineName,
    pub destination: &'a MachineName,
    pub here: &'a MachineName,
    /// The machines at which it has been, in order. It is empty at the source.
    pub passed: &'a [MachineName],
}

/// A directory, indexed for routing.
#[derive(Debug, Clone)]
pub struct Routing<'a> {
    directory: &'a Directory,
    routers: BTreeMap<&'a SiteName, Machines<'a>>,
}

type Machines<'a> = BTreeSet<&'a MachineName>;

impl<'a> Routing<'a> {
    pub fn new(directory: &'a Directory) -> Routing<'a> {
        let mut routers = BTreeMap::<_, Machines<'_>>::new();
        for (site, router) in directory.routers().filter_map(|router| Some((directory.site_of(router)?, router))) {
            routers.entry(site).or_default().insert(router);
        }
        Routing { directory, routers }
    }

    /// Returns the hops that may come next. If there is none, the envelope waits.
    pub fn next_hops(&self, trip: Trip<'a>, states: HopStates<'_>) -> BTreeSet<&'a MachineName> {
        let hops = Search { routing: self, trip, states }.hops().unwrap_or_default();
        if hops.is_empty() { self.way_back(trip).into_iter().collect() } else { hops }
    }

    /// Returns one of [`Routing::next_hops`], which is the same for all envelopes from one source to one destination.
    pub fn next_hop(&self, trip: Trip<'a>, states: HopStates<'_>) -> Option<&'a MachineName> {
        let hops = self.next_hops(trip, states);
        let names = trip.source.as_str().bytes().chain([0]).chain(trip.destination.as_str().bytes());
        let hash = names.fold(0_u32, |hash, byte| (hash ^ u32::from(byte)).wrapping_mul(0x0100_0193)) >> 8;
        hops.iter().nth((hash as usize).checked_rem(hops.len())?).copied()
    }

    /// Whether an envelope could go on if no machine were down. If not, the topology has changed under it, and it may
    /// pass its routers again (R10).
    pub fn has_way(&self, trip: Trip<'a>) -> bool {
        !self.next_hops(trip, &|_| HopState::Unknown).is_empty()
    }

    /// Follows an envelope from `source`. `states` are those of the directory's own machine, which knows no others.
    pub fn route(&self, source: &MachineName, destination: &MachineName, states: HopStates<'_>) -> Route {
        let (mut machines, mut cost) = (vec![source.clone()], 0);
        while let Some((here, passed)) = machines.split_last().filter(|(here, _)| *here != destination) {
            let states: HopStates<'_> = if here == self.directory.here() { states } else { &|_| HopState::Unknown };
            let hop = self.next_hop(Trip { source, destination, here, passed }, states);
            let Some(hop) = hop.filter(|_| passed.len() < usize::from(HOPS_MAX)).cloned() else { break };
            cost += self.link_cost(here, &hop).map_or(0, u64::from);
            machines.push(hop);
        }
        Route { is_complete: machines.last() == Some(destination), machines, cost }
    }

    /// The routers that cannot call this machine, and may have envelopes for it. It keeps a connection to each.
    pub fn routers_to_call(&self) -> impl Iterator<Item = &'a MachineName> {
        let here = self.directory.here();
        let is_needed = move |router: &&MachineName| {
            !self.can_call(router, here) && self.can_call(here, router) && self.serves(router, here)
        };
        self.routers.values().flatten().copied().filter(move |router| *router != here).filter(is_needed)
    }

    /// R9: the router from which the envelope came, if that one has another way.
    fn way_back(&self, trip: Trip<'a>) -> Option<&'a MachineName> {
        let (previous, earlier) = trip.passed.split_last()?;
        let has_hops_left = trip.passed.len() < usize::from(HOPS_MAX / 2);
        if earlier.is_empty() || earlier.contains(trip.here) || !has_hops_left {
            return None;
        }
        // The routers of the destination's site are where an envelope waits for it (R8).
        if self.directory.site_of(trip.here) == self.directory.site_of(trip.destination) {
            return None;
        }
        let passed = [earlier, std::slice::from_ref(trip.here)].concat();
        let trip = Trip { here: previous, passed: &passed, ..trip };
        let hops = Search { routing: self, trip, states: &|_| HopState::Unknown }.hops();
        hops.is_some_and(|hops| !hops.is_empty()).then_some(previous)
    }

    fn routers_of(&self, site: &SiteName) -> Machines<'a> {
        self.routers.get(site).cloned().unwrap_or_default()
    }

    /// A gate that is away from its site does not count.
    fn gates_of(&self, site: &SiteName) -> Machines<'a> {
        let gates = self.directory.topology().sites.get(site).into_iter().flat_map(|site| &site.gates);
        gates.filter(|gate| self.directory.site_of(gate) == Some(site)).collect()
    }

    /// R6: the routers at which envelopes may enter a site.
    fn entries_of(&self, site: &SiteName) -> Machines<'a> {
        let gates = self.gates_of(site);
        if gates.is_empty() { self.routers_of(site) } else { gates }
    }

    fn link_cost(&self, one: &MachineName, other: &MachineName) -> Option<u32> {
        let site = self.directory.topology().sites.get(self.directory.site_of(one)?)?;
        site.links.get(self.directory.site_of(other)?).copied()
    }

    fn can_call(&self, from: &MachineName, to: &MachineName) -> bool {
        self.directory.addresses(from, to).next().is_some()
    }

    /// Whether a router can be the last hop before a machine.
    fn serves(&self, router: &MachineName, machine: &MachineName) -> bool {
        let (Some(record), Some(site)) = (self.directory.machine(machine), self.directory.site_of(machine)) else {
            return false;
        };
        let is_entry = record.is_router || !self.routers.contains_key(site);
        self.directory.site_of(router) == Some(site) || is_entry && self.link_cost(router, machine).is_some()
    }

    /// Whether `from` can expect calls of a machine that it cannot call. One that no router serves may call anybody.
    fn is_called_by(&self, from: &MachineName, machine: &MachineName) -> bool {
        let mut serving =
            self.routers.values().flatten().filter(|router| **router != machine && self.serves(router, machine));
        serving.clone().next().is_none() || serving.any(|router| *router == from)
    }
}

/// One decision about a next hop.
struct Search<'s, 'a> {
    routing: &'s Routing<'a>,
    trip: Trip<'a>,
    states: HopStates<'s>,
}

impl<'a> Search<'_, 'a> {
    /// `None` if the directory does not know one of the two machines.
    fn hops(&self) -> Option<Machines<'a>> {
        let (directory, Trip { here, destination, passed, .. }) = (self.routing.directory, self.trip);
        let (own, target) = (directory.machine(here)?, directory.machine(destination)?);
        // R2
        if passed.is_empty() && !own.out_routers.is_empty() && directory.is_at_home(here) {
            let routers = self.neighbours(own.out_routers.iter().collect());
            return Some(if routers.contains(destination) { [destination].into() } else { routers });
        }
        // R3: an in-router that is away from its site does not count.
        let in_routers: Machines<'a> = target.in_routers.iter().filter(|router| directory.is_at_home(router)).collect();
        let is_direct = in_routers.is_empty() || in_routers.contains(here) || !directory.is_at_home(destination);
        let goals: Machines<'a> = if is_direct { [destination].into() } else { in_routers };
        let (site, target_site) = (directory.site_of(here)?, directory.site_of(destination)?);
        if site != target_site {
            let hops = self.between_sites((site, target_site), &goals);
            // R8: the hops may be down only for this machine.
            let hopeful = Search { routing: self.routing, trip: self.trip, states: &|_| HopState::Unknown };
            let hands_over = hops.is_empty()
                && !own.is_router
                && self.routing.gates_of(site).is_empty()
                && !hopeful.between_sites((site, target_site), &goals).is_empty();
            return Some(if hands_over { self.within_site(&self.routing.routers_of(site)) } else { hops });
        }
        if !self.routing.routers.contains_key(site) && !self.is_near(here, destination) {
            return Some(self.over_linked_site(site));
        }
        let hops = self.within_site(&goals);
        // R8
        if hops.is_empty() && is_direct && !own.is_router && (self.states)(destination) == HopState::LongDown {
            return Some(self.within_site(&self.routing.routers_of(site)));
        }
        Some(hops)
    }

    /// R6 and R7: tries the links of this site in the order of R5, until a hop over one of them is not down.
    fn between_sites(&self, (site, target_site): (&'a SiteName, &SiteName), goals: &Machines<'a>) -> Machines<'a> {
        let (gates, mut links_down) = (self.routing.gates_of(site), BTreeSet::new());
        while let Some(next) = self.next_site(site, target_site, &links_down) {
            if !gates.is_empty() && !gates.contains(self.trip.here) {
                return self.within_site(&gates);
            }
            let entries = match self.routing.gates_of(next) {
                gates if !gates.is_empty() => vec![gates],
                _ if next == target_site => vec![goals.clone(), self.routing.routers_of(next)],
                _ => vec![self.routing.routers_of(next)],
            };
            let direct = entries.iter().map(|entries| self.neighbours(entries.clone()));
            let over_own_routers = entries.iter().map(|entries| self.within_site(entries));
            if let Some(hops) = direct.chain(over_own_routers).find(|hops| !hops.is_empty()) {
                return hops;
            }
            links_down.insert(next);
        }
        Machines::new()
    }

    /// R5: the site behind `from` on the cheapest way. `links_down` has the neighbours that `from` cannot reach.
    fn next_site(&self, from: &'a SiteName, to: &SiteName, links_down: &BTreeSet<&SiteName>) -> Option<&'a SiteName> {
        let sites = &self.routing.directory.topology().sites;
        // Each way is its cost, its length, its first site and its last.
        let (mut ways, mut done) = (BinaryHeap::from([Reverse((0, 0, None, from))]), BTreeSet::new());
        while let Some(Reverse((cost, length, first, last))) = ways.pop() {
            if last == to {
                return first;
            }
            if !done.insert(last) || last != from && !self.passes_on(last) {
                continue;
            }
            for (next, link_cost) in &sites.get(last)?.links {
                if !done.contains(next) && (last != from || !links_down.contains(next)) {
                    ways.push(Reverse((cost + u64::from(*link_cost), length + 1, first.or(Some(next)), next)));
                }
            }
        }
        None
    }

    /// Whether a way can lead through a site: it needs a router, or a gate, at which the envelope has not been.
    fn passes_on(&self, site: &SiteName) -> bool {
        self.routing.entries_of(site).into_iter().any(|entry| !self.trip.passed.contains(entry))
    }

    /// R4: the routers of a linked site that are neighbours of this machine and of the destination. The link with the
    /// lowest cost comes first.
    fn over_linked_site(&self, site: &SiteName) -> Machines<'a> {
        let links = self.routing.directory.topology().sites.get(site).into_iter().flat_map(|site| &site.links);
        let ways = links.map(|(next, cost)| {
            let mut routers = self.neighbours(self.routing.entries_of(next));
            routers.retain(|router| self.is_near(router, self.trip.destination));
            (cost, routers)
        });
        let cheapest = ways.filter(|(_, routers)| !routers.is_empty()).min_by_key(|(cost, _)| *cost);
        cheapest.map(|(_, routers)| routers).unwrap_or_default()
    }

    /// R4: the first hops of the shortest ways to one of the goals over this site's routers.
    fn within_site(&self, goals: &Machines<'a>) -> Machines<'a> {
        let direct = self.neighbours(goals.clone());
        let Some(site) = self.routing.directory.site_of(self.trip.here).filter(|_| direct.is_empty()) else {
            return direct;
        };
        let mut unvisited = self.routing.routers_of(site);
        unvisited.retain(|router| !goals.contains(router) && self.is_usable(router));
        // The ways of one length, each as its first hop and its last.
        let mut ways: BTreeSet<_> = self.neighbours(unvisited.clone()).into_iter().map(|hop| (hop, hop)).collect();
        while !ways.is_empty() {
            let reaches = |last| goals.iter().any(|goal| self.is_near(last, goal) && self.is_worth_a_detour(goal));
            let hops: Machines<'a> = ways.iter().filter(|(_, last)| reaches(last)).map(|(first, _)| *first).collect();
            if !hops.is_empty() {
                return hops;
            }
            unvisited.retain(|router| ways.iter().all(|(_, last)| last != router));
            let longer = ways.iter().flat_map(|(first, last)| unvisited.iter().map(move |next| (*first, *last, *next)));
            ways = longer
                .filter(|(_, last, next)| self.is_near(last, next))
                .map(|(first, _, next)| (first, next))
                .collect();
        }
        Machines::new()
    }

    fn neighbours(&self, mut machines: Machines<'a>) -> Machines<'a> {
        machines.retain(|machine| self.is_near(self.trip.here, machine) && self.is_usable(machine));
        machines
    }

    /// That a goal is down here says nothing if this machine is not its neighbour: one without an address, which has
    /// called here earlier, may never do so again.
    fn is_worth_a_detour(&self, goal: &MachineName) -> bool {
        let Trip { here, passed, .. } = self.trip;
        self.is_usable(goal) || goal != here && !passed.contains(goal) && !self.is_near(here, goal)
    }

    fn is_usable(&self, machine: &MachineName) -> bool {
        machine != self.trip.here
            && !self.trip.passed.contains(machine)
            && !matches!((self.states)(machine), HopState::Down | HopState::LongDown)
    }

    /// R1: in a network that the two share, one calls the other.
    fn is_near(&self, from: &MachineName, to: &MachineName) -> bool {
        let is_connected = || from == self.trip.here && (self.states)(to) == HopState::Connected;
        self.routing.can_call(from, to)
            || self.routing.can_call(to, from) && (is_connected() || self.routing.is_called_by(from, to))
    }
}
