//! Two workers whose database carries their sends, and a bystander, which all send with one key (P260 to P263). The
//! server may crash twice, and then loses the entries that are not durable. [`Protocol`](crate::Protocol) covers the
//! delegations that the log keeps.

use std::collections::VecDeque;

use stateright::{Model, Property};

pub const NOT_RETURNED: &str = "no message returns whose row is stored";
pub const ONCE: &str = "a concluded commit has exactly one send";
pub const IN_ORDER: &str = "no send passes one that had committed before it was made";
pub const RECOVERED: &str = "a send is placed whose delegation was lost";

const BYSTANDER: usize = 2;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CarriedMutant {
    CarriesUnlogged,
    CarriesBesideKey,
    ForgetsDeliveries,
    PassesCarriedSends,
    DropsCarriedSends,
    AddsCarriedAgain,
}

/// Parties that keep the rules, except for the mutant.
#[derive(Debug, Clone, Copy)]
pub struct Carried {
    pub mutant: Option<CarriedMutant>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
enum Entry {
    Delivery(usize),
    Delegate(usize),
    AddSends(usize),
    Conclude(usize),
    Send,
}

/// The sends of a delegation, or that of the bystander, until they are placed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
struct Pending {
    sender: usize,
    sends: u8,
    is_restored: bool,
    is_committed: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default)]
struct Transaction {
    is_logged: bool,
    has_go: bool,
    has_carried_row: bool,
    /// Whether the marker row says `committed`.
    marker: Option<bool>,
    /// Whether its message was consumed or has returned.
    is_consumed: Option<bool>,
    /// The sends of its conclusion.
    sends: u8,
    is_recovered: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, Default)]
pub struct World {
    transactions: [Transaction; 2],
    /// For each send that was made, the transactions that had committed by then.
    seen: [Option<[bool; 2]>; 3],
    proposed: VecDeque<Entry>,
    pending: Vec<Pending>,
    placed: Vec<usize>,
    crashes: u8,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Step {
    LogDelivery(usize),
    /// A worker requests its commit, or the bystander sends.
    Send(usize),
    Commit(usize),
    /// The server learns the outcome, from a report or a fence.
    Learn(usize),
    Flush,
    Crash,
}

impl World {
    fn pending_of(&mut self, sender: usize) -> Option<&mut Pending> {
        self.pending.iter_mut().find(|it| it.sender == sender)
    }
}

impl Carried {
    fn is(&self, mutant: CarriedMutant) -> bool {
        self.mutant == Some(mutant)
    }

    pub fn has_ended(&self, world: &World) -> bool {
        world.pending.is_empty() && world.transactions.iter().all(|it| it.is_consumed.is_some())
    }

    fn request_commit(&self, world: &mut World, at: usize) {
        let is_logged = world.transactions[at].is_logged || self.is(CarriedMutant::CarriesUnlogged);
        let shares_key = world.proposed.contains(&Entry::Delegate(1 - at)) && world.transactions[1 - at].has_go;
        let carries = is_logged && (!shares_key || self.is(CarriedMutant::CarriesBesideKey));
        (world.transactions[at].has_go, world.transactions[at].has_carried_row) = (carries, carries);
        world.proposed.push_back(Entry::Delegate(at));
    }

    fn apply(&self, world: &mut World, entry: Entry) {
        match entry {
            Entry::Delivery(at) => world.transactions[at].is_logged = true,
            Entry::Delegate(sender) => {
                world.transactions[sender].has_go = true;
                world.pending.push(Pending { sender, sends: 1, is_restored: false, is_committed: false });
            }
            Entry::Send => {
                world.pending.push(Pending { sender: BYSTANDER, sends: 1, is_restored: false, is_committed: true });
            }
            Entry::AddSends(at) => {
                let pending = world.pending_of(at).expect("it is delegated");
                pending.sends += u8::from(pending.sends == 0 || self.is(CarriedMutant::AddsCarriedAgain));
            }
            Entry::Conclude(at) => {
                let is_committed = world.transactions[at].marker == Some(true);
                let pending = world.pending_of(at).expect("it is delegated");
                pending.is_committed = true;
                let Pending { sends, is_restored, .. } = *pending;
                let transaction = &mut world.transactions[at];
                (transaction.is_consumed, transaction.sends) = (Some(is_committed), sends);
                transaction.is_recovered = is_restored;
                world.pending.retain(|it| it.sender != at || is_committed);
            }
        }
        let is_awaited = |it: &Pending| it.is_committed || it.sends > 0 || !self.is(CarriedMutant::PassesCarriedSends);
        while let Some(first) = world.pending.iter().position(is_awaited).filter(|at| world.pending[*at].is_committed) {
            let Pending { sender, sends, .. } = world.pending.remove(first);
            world.placed.extend(std::iter::repeat_n(sender, sends.into()));
        }
    }

    fn crash(&self, world: &mut World) {
        world.crashes += 1;
        world.proposed.clear();
        for sender in 0..2 {
            let Transaction { is_logged, is_consumed, .. } = world.transactions[sender];
            if is_consumed.is_some() || world.pending_of(sender).is_some() {
                continue;
            }
            if is_logged && !self.is(CarriedMutant::ForgetsDeliveries) {
                world.pending.push(Pending { sender, sends: 0, is_restored: true, is_committed: false });
            } else {
                world.transactions[sender].is_consumed = Some(false);
            }
        }
    }

    fn learn(&self, world: &mut World, at: usize) -> Option<()> {
        let is_restored = world.pending_of(at).map(|it| it.is_restored);
        let is_delegated = is_restored.is_some() || world.proposed.contains(&Entry::Delegate(at));
        let transaction = &mut world.transactions[at];
        if !is_delegated || transaction.is_consumed.is_some() || world.proposed.contains(&Entry::Conclude(at)) {
            return None;
        }
        let is_committed = *transaction.marker.get_or_insert(false);
        let reads_row = is_committed && is_restored == Some(true) && !self.is(CarriedMutant::DropsCarriedSends);
        world.proposed.extend((reads_row && transaction.has_carried_row).then_some(Entry::AddSends(at)));
        world.proposed.push_back(Entry::Conclude(at));
        Some(())
    }
}

impl Model for Carried {
    type State = World;
    type Action = Step;

    fn init_states(&self) -> Vec<World> {
        vec![World::default()]
    }

    fn actions(&self, _: &World, steps: &mut Vec<Step>) {
        steps.extend([Step::Send(BYSTANDER), Step::Flush, Step::Crash]);
        steps.extend((0..2).flat_map(|at| [Step::LogDelivery(at), Step::Send(at), Step::Commit(at), Step::Learn(at)]));
    }

    fn next_state(&self, world: &World, step: Step) -> Option<World> {
        let mut next = world.clone();
        let is_working = |at: usize| world.crashes == 0 && world.seen[at].is_none();
        match step {
            Step::LogDelivery(at) if is_working(at) && !world.proposed.contains(&Entry::Delivery(at)) => {
                next.proposed.extend((!world.transactions[at].is_logged).then_some(Entry::Delivery(at)));
            }
            Step::Send(BYSTANDER) if world.seen[BYSTANDER].is_none() => next.proposed.push_back(Entry::Send),
            Step::Send(at) if is_working(at) => self.request_commit(&mut next, at),
            Step::Commit(at) if world.transactions[at].has_go => _ = next.transactions[at].marker.get_or_insert(true),
            Step::Learn(at) => self.learn(&mut next, at)?,
            Step::Flush => {
                let entry = next.proposed.pop_front()?;
                self.apply(&mut next, entry);
            }
            Step::Crash if world.crashes < 2 => self.crash(&mut next),
            _ => return None,
        }
        if let Step::Send(sender) = step {
            next.seen[sender] = Some(world.transactions.map(|it| it.marker == Some(true)));
        }
        Some(next)
    }

    fn properties(&self) -> Vec<Property<Carried>> {
        vec![
            Property::<Carried>::always(NOT_RETURNED, |_, world| {
                world.transactions.iter().all(|it| it.is_consumed != Some(false) || it.marker != Some(true))
            }),
            Property::<Carried>::always(ONCE, |_, world| {
                world.transactions.iter().all(|it| it.is_consumed != Some(true) || it.sends == 1)
            }),
            Property::<Carried>::always(IN_ORDER, |_, world| {
                world.placed.iter().enumerate().all(|(place, sender)| {
                    let seen = world.seen[*sender].expect("it was made");
                    (0..2).all(|other| !seen[other] || world.placed[..place].contains(&other))
                })
            }),
            Property::<Carried>::sometimes(RECOVERED, |_, world| {
                (0..2).any(|at| world.transactions[at].is_recovered && world.placed.contains(&at))
            }),
        ]
    }
}
