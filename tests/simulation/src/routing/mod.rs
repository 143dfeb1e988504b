//! Simulates a directory of six machines, in which `plant` and `berlin` deliver to each other over three routers. The
//! two ends, their applications and their checks are those of [`crate::delivery`].
//!
//! | module | has |
//! |---|---|
//! | `servers`, `network`, `keys` | models of the server: its loop, its connections and its cryptography |
//! | `maps` | the topologies, and changes of routes |
//! | `applications` | users, public queues, and a second source |
//! | `faults`, `routers` | what goes wrong |
//! | `checks` | the properties of a directory |
//! | [`passing_on`] | users who move, copy and answer each other's messages |
//! | [`scenarios`] | sequences that random faults rarely produce, and limits of time |

mod applications;
mod checks;
mod faults;
mod keys;
mod maps;
mod network;
pub mod passing_on;
mod routers;
pub mod scenarios;
mod servers;
mod trace;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use handfast_directory::{Directory, Document};
use handfast_protocol::Rights;
use handfast_state_machine::EnvelopeTask;

use crate::delivery::Violation;
use crate::delivery::checks::hold;
use crate::delivery::ends::Ends;
use crate::member::Member;
use keys::Sealed;
use maps::Map;
use network::Network;
use routers::Kept;
use servers::Server::{self, Berlin, Hub, Plant, Relay, Shop, Spare};
pub use trace::Trace;

/// Steps of a run before its faults stop.
const STEPS: u64 = 500;

/// While no time passes, all servers must come to rest within so many rounds.
const ROUNDS: u64 = 2_000;

/// The longest step of the clock after the faults. It is below the intervals at which connections are asked for.
const PAUSE_MAX: Duration = Duration::from_secs(20);

/// How long documents and messages may take after the faults. A source may have reached its longest interval of
/// repetition, and journals keep a message for a day.
const AGREE_WITHIN: Duration = Duration::from_mins(5);
const ARRIVE_WITHIN: Duration = Duration::from_hours(20);

struct Machines {
    ends: Ends,
    map: Map,
    /// The servers beside the two ends.
    others: BTreeMap<Server, Member>,
    /// The machine that [`Server::Deposed`] has led.
    deposed: Option<Server>,
    stopped: BTreeSet<Server>,
    network: Network,
    tasks: BTreeMap<Server, VecDeque<EnvelopeTask>>,
    sealed: Vec<Sealed>,
    /// The documents that `relay` has had, and the envelopes that any router has.
    documents: Vec<Arc<Document>>,
    kept: Vec<Kept>,
    /// The number of envelopes that routers may still lose, and how often they do.
    losses: u64,
    loses_one_in: u64,
    /// A server that commits nothing for now.
    slow_disk: Option<Server>,
    snapshot: Option<(Server, Member)>,
    plant: PlantSnapshot,
    /// The directory of each machine at the last check.
    seen: BTreeMap<Server, Arc<Directory>>,
    /// The number of orders that `shop` has sent, and of those that `berlin` had when it learned of its removal.
    orders: u64,
    orders_at_removal: Option<u64>,
    trace: Option<Trace>,
}

/// Whether `plant` is set back in a run. Only then does delivery need an operator.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum PlantSnapshot {
    Never,
    Due,
    Restored,
}

/// Plays the run of this seed, and returns the first fault. In every fourth run, both ends and the founder are clusters.
pub fn play(seed: u64, trace: Option<Trace>) -> Result<(), Violation> {
    set_up(seed, seed % 4 == 3, seed % 5 == 4, trace)?.play()
}

/// The same, always with clusters and without a restore of `plant`, and with the combined workload of
/// [`crate::delivery`]. Returns the number of its events.
pub fn play_combined(seed: u64, trace: Option<Trace>) -> Result<usize, Violation> {
    let mut world = set_up(seed, true, false, trace)?;
    world.ends.begin_combined();
    if world.member(Berlin).node.state().access.has_users() {
        world.grant_at_berlin("ledger", Plant, Rights::WRITE_MESSAGE);
        world.grant_at_berlin("booked", Plant, Rights::RECEIVE_MESSAGE);
    }
    world.play().map(|()| world.ends.results())
}

fn set_up(seed: u64, has_clusters: bool, restores_plant: bool, trace: Option<Trace>) -> Result<Machines, Violation> {
    let map = Map::ALL[(seed % Map::ALL.len() as u64) as usize];
    let mut world = Machines::new(seed, map, has_clusters, trace)?;
    if restores_plant {
        world.plant = PlantSnapshot::Due;
    } else {
        world.ends.begin_way_back();
    }
    // With users, a queue that is missing would be one without permission.
    if !seed.is_multiple_of(3) {
        world.ends.create_queue();
        world.protect_berlin();
    }
    for end in [Plant, Berlin] {
        if world.ends.draw(5) == 0 {
            world.hide(end);
        }
    }
    Ok(world)
}

impl Machines {
    /// Returns a directory whose machines all have each other's documents.
    fn new(seed: u64, map: Map, has_clusters: bool, trace: Option<Trace>) -> Result<Machines, Violation> {
        let start = |id, now| if has_clusters { Member::of_cluster(id, now, seed) } else { Member::new(id, now) };
        let ends = Ends::new(seed, start);
        let others = [Relay, Spare, Shop].map(|server| (server, Member::new(server as u128 + 1, ends.now)));
        let mut world = Machines {
            others: others.into_iter().chain([(Hub, start(Hub as u128 + 1, ends.now))]).collect(),
            ends,
            map,
            deposed: None,
            stopped: BTreeSet::new(),
            network: Network::default(),
            tasks: BTreeMap::new(),
            sealed: Vec::new(),
            documents: Vec::new(),
            kept: Vec::new(),
            losses: 0,
            loses_one_in: 1,
            slow_disk: None,
            snapshot: None,
            plant: PlantSnapshot::Never,
            seen: BTreeMap::new(),
            orders: 0,
            orders_at_removal: None,
            trace,
        };
        world.build();
        world.add_user(Plant);
        world.create_queue(Berlin, "orders");
        world.create_queue(Shop, "reports");
        world.wait_for(AGREE_WITHIN, Machines::check_agreement)?;
        Ok(world)
    }

    fn play(&mut self) -> Result<(), Violation> {
        (self.losses, self.loses_one_in) = (self.pick(&[0, 2, 20]), self.pick(&[3, 10]));
        let (fault_one_in, removal) = (self.pick(&[1, 2, 8]), self.ends.draw(3 * STEPS));
        for step in 0..STEPS {
            self.ends.step_combined();
            self.step(fault_one_in);
            if step == removal {
                self.remove_shop();
            }
            self.observe()?;
            self.ends.check_in_flight()?;
            if step.is_multiple_of(16) {
                self.ends.check_no_early_acknowledgment()?;
            }
        }
        self.repair_all();
        self.ends.create_queue();
        self.ends.open_queue();
        self.finish()
    }

    fn step(&mut self, fault_one_in: u64) {
        match self.ends.draw(100) {
            0..=4 => self.ends.send(1),
            5 => self.ends.send(3),
            6 | 7 => self.send_at_shop(),
            8..=10 => self.ends.consume(),
            11 => self.ends.create_queue(),
            12 => self.ends.restrict_queue(),
            13 => self.ends.disturb_way_back(),
            14 => self.publish_queue(),
            15..=20 => self.pass(Duration::from_millis(60)),
            21 | 22 => {
                let seconds = self.pick(&[1, 6, 31, 61]);
                self.pass(Duration::from_secs(seconds));
            }
            23..=26 if self.ends.draw(fault_one_in) == 0 => self.inject_fault(),
            27..=30 => self.repair_one(),
            31..=33 => self.repeat_envelope(),
            34 | 35 => self.forge_envelope(),
            36 => self.forge_document(),
            37 if self.plant == PlantSnapshot::Due => self.set_plant_back(),
            _ => drop(self.round(3)),
        }
    }

    fn pick<T: Copy>(&mut self, among: &[T]) -> T {
        among[self.ends.draw(among.len() as u64) as usize]
    }

    fn pass(&mut self, time: Duration) {
        self.ends.now = self.ends.now.after(time);
    }

    /// Lets each server read, seal, commit and act once. It skips one in `lazy_one_in` of these, or none if that is 0.
    /// Returns whether anything has happened.
    fn round(&mut self, lazy_one_in: u64) -> bool {
        let acts = |world: &mut Machines| lazy_one_in == 0 || world.ends.draw(lazy_one_in) > 0;
        let links = self.network.readable();
        let mut is_busy = !links.is_empty() || self.network.is_dialling();
        for link in links {
            while acts(self) && self.read(link) {}
        }
        while self.network.is_dialling() && acts(self) {
            self.answer_dial();
        }
        for server in self.running() {
            while acts(self) && self.complete_task(server) {
                is_busy = true;
            }
            while acts(self) && self.commit(server) {
                is_busy = true;
            }
            is_busy |= self.serve(server);
        }
        is_busy
    }

    fn observe(&mut self) -> Result<(), Violation> {
        self.ends.note_commits();
        self.note_removal();
        self.check_documents()
    }

    /// Runs without faults until `check` holds, and returns its violation if that takes longer than `limit`.
    fn wait_for(
        &mut self,
        limit: Duration,
        check: impl Fn(&Machines) -> Result<(), Violation>,
    ) -> Result<(), Violation> {
        let (deadline, mut pause) = (self.ends.now.after(limit), Duration::from_millis(50));
        loop {
            let comes_to_rest = (0..ROUNDS).any(|_| !self.round(0));
            self.observe()?;
            hold(comes_to_rest, "A34", || "the servers stay busy while no time passes".to_owned())?;
            let checked = check(self);
            if checked.is_ok() || self.ends.now >= deadline {
                return checked;
            }
            if self.plant == PlantSnapshot::Restored {
                self.ends.adopt_if_stopped();
            }
            self.ends.drain_combined();
            self.pass(pause.min(deadline.since(self.ends.now)));
            pause = PAUSE_MAX.min(pause * 3 / 2);
        }
    }

    /// The faults have stopped, and everything has to arrive.
    fn finish(&mut self) -> Result<(), Violation> {
        self.wait_for(AGREE_WITHIN, Machines::check_agreement)?;
        let settled = self.wait_for(ARRIVE_WITHIN, Machines::check_forwarded);
        self.check_nothing_is_forged()?;
        self.ends.check_no_early_acknowledgment()?;
        settled?;
        self.ends.check_final_state()?;
        self.ends.check_way_back()?;
        self.check_orders()?;
        self.wait_for(AGREE_WITHIN, Machines::check_transit_is_empty)?;
        self.check_servers()
    }
}
