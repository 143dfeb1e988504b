//! Tries every single moment at which a member may die, with every way of dying and of coming back. First the scene runs without
//! a strike, which counts its steps and the changes of its disks. Then it runs once for each of these moments and each strike.
//! [`pairs`] tries two strikes in one run.

mod pairs;

use std::collections::BTreeSet;

use crate::database::Manners;
use crate::pace::{Pace, ThreadClock};
use crate::plan::{Back, Ending, Messages, Moment, Plan, Scene, Strike, Victim};
use crate::probes::{Probe, Probes};
use crate::server::ServerId;
use crate::trial::{Failed, try_exposed, try_unless_visited};
use crate::world::{Blow, Noted, Ran, Turn, Visited, World};
pub use pairs::{Pairs, pairs};

/// The sums over a set of runs.
#[derive(Debug, Default)]
pub struct Exhausted {
    pub probes: Probes,
    pub pace: Pace,
    /// Steps of the run without a strike.
    pub steps: u64,
    /// The number of runs that were cut short, because they would have gone on like another run.
    pub alike: u64,
    /// All strikes so far, each with the state of its world. The same strike on the same state is not tried again.
    blows: BTreeSet<Blow>,
    visited: Visited,
    /// The first failure.
    pub failed: Option<Box<Failed>>,
}

impl Exhausted {
    /// Runs the scene without a strike. Then `struck` derives more runs from it, until one fails.
    fn of(scene: &Scene, struck: impl FnOnce(&mut Exhausted, &Plan, &Ran)) -> Exhausted {
        let (plan, clock) = (Plan::new(scene.clone()), ThreadClock::start());
        let calm = match try_exposed(&plan) {
            Ok(calm) => calm,
            Err(failed) => return Exhausted { failed: Some(Box::new(failed)), ..Exhausted::default() },
        };
        let mut exhausted = Exhausted { steps: calm.steps, ..Exhausted::default() };
        struck(&mut exhausted, &plan, &calm);
        exhausted.pace = clock.pace(&exhausted.probes);
        exhausted
    }

    /// Adds the result of a run. Returns `None` if the run failed, so the set can stop.
    fn take(&mut self, tried: Result<Ran, Failed>) -> Option<Ran> {
        match tried {
            Ok(ran) => {
                self.probes.add(&ran.probes);
                Some(ran)
            }
            Err(failed) => {
                self.failed = Some(Box::new(failed));
                None
            }
        }
    }

    /// Continues the world once with each of these strikes. Returns false when a run fails. All runs share the steps before their
    /// strikes, and a run stops when it reaches the state of an earlier one.
    fn take_all(&mut self, mut world: World, strikes: impl Iterator<Item = (u64, Strike)>) -> bool {
        let (mut taken, mut at_risk) = (None, 0);
        { strikes }.all(|(step, strike)| {
            if taken.replace(step) != Some(step) {
                world.go_on_to(step).expect("it has come right without the strike");
                at_risk = world.at_risk();
            }
            let is_first = self.blows.insert(world.blow(at_risk, strike));
            let tried = is_first.then(|| try_unless_visited(&world, strike, &mut self.visited));
            match tried.and_then(Result::transpose) {
                Some(tried) => self.take(tried).is_some(),
                None => {
                    self.probes[Probe::Runs] += 1;
                    self.alike += 1;
                    true
                }
            }
        })
    }
}

/// All single strikes on this scene.
pub fn single(scene: &Scene) -> Exhausted {
    Exhausted::of(scene, |exhausted, plan, calm| {
        exhausted.take_all(World::begin(plan, Noted::Nothing), strikes(scene, calm, None, calm.steps, Turn::Last));
    })
}

/// Every strike on this run up to the step `last`, each with the last step before it. They begin with the run, or `after` the
/// step of an earlier strike.
fn strikes(scene: &Scene, ran: &Ran, after: Option<u64>, last: u64, turn: Turn) -> impl Iterator<Item = (u64, Strike)> {
    let first = after.is_none().then(|| before(scene, ran, 0, turn));
    let steps = after.unwrap_or(0)..last;
    let between = steps.flat_map(move |step| within(ran, step, turn).chain(before(scene, ran, step + 1, turn)));
    // When the last clients leave at the end of the run, a disk may still change.
    let end = (last == ran.steps).then(|| within(ran, last, turn));
    first.into_iter().flatten().chain(between).chain(end.into_iter().flatten())
}

/// The strikes that come down before this step.
fn before(scene: &Scene, ran: &Ran, step: u64, turn: Turn) -> impl Iterator<Item = (u64, Strike)> {
    // If two strikes have the same effect, only one is tried.
    let exposed = &ran.exposed[step as usize];
    let different = kinds(scene).filter(move |kind| exposed.tells_apart(kind, turn));
    different.map(move |kind| (step, Strike { moment: Moment::Step(step), ..kind }))
}

/// The strikes that come down in the middle of this step, before each change of a disk.
fn within(ran: &Ran, step: u64, turn: Turn) -> impl Iterator<Item = (u64, Strike)> {
    let servers = [(ServerId::Queues, Victim::Server), (ServerId::Coordinator, Victim::Coordinator)];
    servers.into_iter().flat_map(move |(id, victim)| {
        let next = ran.exposed.get(step as usize + 1);
        let changes = ran.exposed[step as usize].changes(id)..next.map_or(ran.changes(id), |next| next.changes(id));
        changes.flat_map(move |change| {
            let endings = DISK_ENDINGS.into_iter().filter(move |ending| ran.tells_apart(id, change, *ending, turn));
            at_change(victim, change, endings).map(move |strike| (step, strike))
        })
    })
}

/// The strikes on a server before this change of its disk.
fn at_change(victim: Victim, change: u64, endings: impl IntoIterator<Item = Ending>) -> impl Iterator<Item = Strike> {
    endings.into_iter().map(move |ending| plainly(Moment::Change(change), victim, ending))
}

/// A strike that loses no message, and whose victim is back at once.
fn plainly(moment: Moment, victim: Victim, ending: Ending) -> Strike {
    Strike { moment, victim, ending, messages: Messages::Arrive, back: Back::AtOnce }
}

/// The ways in which a server ends in the middle of a step. Its disk has stood still, and only a crash lets the disk go on.
pub const DISK_ENDINGS: [Ending; 6] =
    [Ending::Kill, Ending::Nothing, Ending::Everything, Ending::Half, Ending::Torn, Ending::Sectors];

/// Every victim of the scene, with every way to strike it. The moment is a placeholder.
fn kinds(scene: &Scene) -> impl Iterator<Item = Strike> {
    let victims = victims(scene);
    victims.into_iter().flat_map(|victim| {
        endings(victim).iter().flat_map(move |ending| {
            manners(victim, *ending).iter().map(move |(messages, back)| Strike {
                moment: Moment::Step(0),
                victim,
                ending: *ending,
                messages: *messages,
                back: *back,
            })
        })
    })
}

/// The possible fates of messages on their way, and the possible times of the victim's return.
fn manners(victim: Victim, ending: Ending) -> &'static [(Messages, Back)] {
    use Back::{AtOnce, Late, Soon};
    use Messages::{Arrive, Lost};
    match (victim, ending) {
        (Victim::Session, _) => {
            &[(Arrive, AtOnce), (Arrive, Soon), (Arrive, Late), (Lost, AtOnce), (Lost, Soon), (Lost, Late)]
        }
        // A paused member loses nothing and comes back late. A server whose disk fails ends by itself and is started again.
        (_, Ending::Pause | Ending::SyncError | Ending::ShortWrite | Ending::WriteError | Ending::DiskFull) => {
            &[(Arrive, Late)]
        }
        (_, Ending::ReadError) => &[(Arrive, AtOnce)],
        (_, Ending::Deposed) => &[(Arrive, AtOnce), (Arrive, Late)],
        _ => &[(Arrive, AtOnce), (Arrive, Late), (Lost, AtOnce), (Lost, Late)],
    }
}

/// The members of the scene that can be struck.
pub fn victims(scene: &Scene) -> Vec<Victim> {
    let mut victims = vec![Victim::Server, Victim::Client, Victim::Session];
    if scene.way.is_standalone() {
        victims.push(Victim::Coordinator);
    }
    if scene.imported > 0 {
        victims.push(Victim::Importer);
    }
    match scene.way.database() {
        None => {}
        Some(kind) if Manners::of(kind).is_embedded => victims.push(Victim::Host),
        Some(_) => victims.push(Victim::Database),
    }
    victims
}

/// The ways in which this victim can end between two steps.
pub fn endings(victim: Victim) -> &'static [Ending] {
    match victim {
        Victim::Server | Victim::Coordinator => &[
            Ending::Kill,
            Ending::Nothing,
            Ending::Everything,
            Ending::Half,
            Ending::Torn,
            Ending::Pause,
            Ending::SyncError,
            Ending::ShortWrite,
            Ending::WriteError,
            Ending::DiskFull,
            Ending::ReadError,
            Ending::Deposed,
        ],
        Victim::Host => &[Ending::Nothing, Ending::Everything, Ending::Half, Ending::Torn],
        Victim::Database => &[Ending::Nothing, Ending::Everything, Ending::Half],
        Victim::Client | Victim::Importer => &[Ending::Kill, Ending::Pause],
        Victim::Session | Victim::Claim | Victim::Doubt | Victim::Guest | Victim::Manager => &[Ending::Kill],
    }
}

#[cfg(test)]
mod tests {
    use std::cell::LazyCell;
    use std::collections::BTreeMap;
    use std::hash::{DefaultHasher, Hash, Hasher};

    use handfast_checker::history::{Event, EventKind, Fact, Terms};

    use super::*;
    use crate::plan::{Sizes, Way, Worded};
    use crate::trial::{try_plan, try_struck};

    #[test]
    fn a_run_that_begins_in_the_middle_is_the_one_that_its_plan_tells_of() {
        for way in Way::all() {
            let scene = Scene { way, orders: 1, ballast: 1_500, ..Scene::default() };
            let calm = Plan::new(scene.clone());
            let first = plainly(Moment::Step(9), Victim::Server, Ending::Kill);
            for (plan, after) in [(calm.clone(), None), (calm.struck(first), Some(9))] {
                let ran = try_exposed(&plan).expect("it comes right");
                let mut world = World::begin(&plan, Noted::Nothing);
                // A prime, so that it has something of every kind.
                for (step, strike) in strikes(&scene, &ran, after, ran.steps, Turn::Last).step_by(17) {
                    world.go_on_to(step).expect("it comes right");
                    assert_eq!(try_struck(&world, strike), try_plan(&plan.struck(strike)), "{}", plan.struck(strike));
                }
            }
        }
    }

    /// The fingerprint of a run's history, without the names of its strikes.
    fn heard(ran: &Ran) -> u64 {
        let mut hasher = DefaultHasher::new();
        for event in &ran.history.events {
            match &event.what {
                EventKind::Info(Fact::Crashed { .. }) => (event.at, &event.process).hash(&mut hasher),
                EventKind::Info(Fact::Run(terms)) => Terms { plan: String::new(), ..terms.clone() }.hash(&mut hasher),
                _ => event.hash(&mut hasher),
            }
        }
        hasher.finish()
    }

    #[test]
    fn a_run_that_ends_where_another_was_would_end_as_one_that_was_judged() {
        let sizes = Sizes { flush_every: 1, ..Sizes::default() };
        let few = Scene { orders: 1, ..Scene::default() };
        let scenes = [few.clone(), Scene { clients: 2, ballast: 1_500, sizes, ..few }];
        for scene in Way::all().flat_map(|way| scenes.clone().map(|scene| Scene { way, ..scene })) {
            let plan = Plan::new(scene.clone()).struck(plainly(Moment::Step(9), Victim::Server, Ending::Kill));
            let ran = try_exposed(&plan).expect("it comes right");
            let (mut world, mut visited) = (World::begin(&plan, Noted::Nothing), Visited::default());
            let (mut ends, mut alike) = (BTreeSet::new(), 0);
            for (step, strike) in strikes(&scene, &ran, Some(9), ran.steps, Turn::Last) {
                world.go_on_to(step).expect("it comes right");
                if let Some(ran) = try_unless_visited(&world, strike, &mut visited).expect("it comes right") {
                    ends.insert(heard(&ran));
                    continue;
                }
                alike += 1;
                // This run must end like one that was judged.
                let end = heard(&world.struck(strike).finish().expect("it comes right"));
                assert!(ends.contains(&end), "{} ends like no other", plan.struck(strike));
            }
            assert!(alike > ends.len() / 2, "{scene}: {alike} were like one of {}", ends.len());
        }
    }

    /// Equal strikes on worlds with the same fingerprint end alike, also with unsynced writes in the log.
    #[test]
    fn a_strike_on_a_world_like_another_ends_as_it_did_there() {
        let sizes = Sizes { flush_every: 1, ..Sizes::default() };
        let mut alike = 0;
        for (way, at) in Way::all().flat_map(|way| [17, 20, 28].map(|at| (way, at))) {
            let scene = Scene { way, orders: 1, clients: 2, sizes, ..Scene::default() };
            let mut ends = BTreeMap::new();
            for ending in [Ending::Kill, Ending::Everything] {
                let plan = Plan::new(scene.clone()).struck(plainly(Moment::Step(at), Victim::Server, ending));
                let ran = try_exposed(&plan).expect("it comes right");
                let mut world = World::begin(&plan, Noted::Nothing);
                for (step, strike) in strikes(&scene, &ran, Some(at), at + 7, Turn::Last) {
                    world.go_on_to(step).expect("it comes right");
                    let end = heard(&world.struck(strike).finish().expect("it comes right"));
                    if let Some(other) = ends.insert(world.blow(world.at_risk(), strike), end) {
                        assert_eq!(end, other, "{} ends otherwise", plan.struck(strike));
                        alike += 1;
                    }
                }
            }
        }
        assert!(alike > 1_000, "{alike} strikes came down on a world like another");
    }

    /// The events of a run, without those that only tell of its strikes.
    fn told(plan: &Plan) -> Vec<Event> {
        let events = try_plan(plan).expect("it comes right").history.events;
        let is_word = |event: &Event| {
            matches!(event.what, EventKind::Info(Fact::Crashed { .. } | Fact::Unavailable | Fact::Run(_)))
        };
        events.into_iter().filter(|event| !is_word(event)).collect()
    }

    /// Counts the strikes that are left out. Each of them must have no effect, or the same effect as one that is kept, also when
    /// the strike `after` follows.
    fn left_out(
        plan: &Plan,
        strikes: impl Iterator<Item = Strike>,
        after: Option<Strike>,
        is_kept: impl Fn(&Strike) -> bool,
    ) -> usize {
        let (kept, out): (Vec<Strike>, Vec<Strike>) = strikes.partition(is_kept);
        let told = |plan: Plan| told(&after.iter().fold(plan, |plan, after| plan.struck(*after)));
        let out = out.into_iter().filter(|strike| strike.back == Back::AtOnce);
        let (told, calm) = (&told, LazyCell::new(|| told(plan.clone())));
        let twins: Vec<_> = kept.iter().map(|twin| (twin, LazyCell::new(move || told(plan.struck(*twin))))).collect();
        out.map(|strike| {
            let alike = twins.iter().filter(|(kept, _)| (kept.victim, kept.back) == (strike.victim, strike.back));
            let run = told(plan.struck(strike));
            let has_twin = *calm == run || alike.map(|(_, told)| told).any(|told| **told == run);
            assert!(has_twin, "{} is like no other, followed by {after:?}", plan.struck(strike));
        })
        .count()
    }

    /// Counts the same for the steps from `first` on: with strikes before every third step, and with strikes at every change of
    /// the server's disk.
    fn left_out_after(plan: &Plan, first: u64, turn: Turn) -> (usize, usize) {
        let (ran, id) = (try_exposed(plan).expect("it comes right"), ServerId::Queues);
        // The second strike comes before the client has heard of the first, while the differences between the first strikes still
        // matter.
        let after = |step: u64| {
            (turn == Turn::BeforeOthers).then(|| plainly(Moment::Step(step + 2), Victim::Server, Ending::Nothing))
        };
        let (mut at_steps, mut at_changes) = (0, 0);
        for (step, exposed) in (first..).zip(ran.exposed[first as usize..].windows(2)) {
            if step % 3 == 0 {
                let strikes = kinds(&plan.scene).map(|kind| Strike { moment: Moment::Step(step), ..kind });
                at_steps += left_out(plan, strikes, after(step), |strike| exposed[0].tells_apart(strike, turn));
            }
            let changes = exposed[0].changes(id)..exposed[1].changes(id);
            let strikes = changes.flat_map(|change| at_change(Victim::Server, change, DISK_ENDINGS));
            at_changes += left_out(plan, strikes, after(step), |strike| {
                let Moment::Change(change) = strike.moment else { unreachable!("that is what they are") };
                ran.tells_apart(id, change, strike.ending, turn)
            });
        }
        (at_steps, at_changes)
    }

    #[test]
    fn what_is_left_out_is_tried_under_another_name() {
        for way in Way::all() {
            let sizes = Sizes { flush_every: 2, ..Sizes::default() };
            let calm = Plan::new(Scene { way, orders: 1, sizes, ..Scene::default() });
            let (mut at_steps, mut at_changes) = left_out_after(&calm, 0, Turn::BeforeOthers);
            for victim in victims(&calm.scene) {
                let struck = calm.struck(plainly(Moment::Step(12), victim, Ending::Nothing));
                let (of_steps, of_changes) = left_out_after(&struck, 13, Turn::Last);
                (at_steps, at_changes) = (at_steps + of_steps, at_changes + of_changes);
            }
            assert!(at_steps > 200 && at_changes > 20, "{way:?}: {at_steps} at steps, {at_changes} at changes");
        }
    }
}
