//! Swarm testing: generates a random scenario, sizes and fault schedule from each seed, and runs many seeds in
//! parallel.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering};

use handfast_test_checkout::commit;
use handfast_wal::disk::SplitMix64;

use crate::plan::{CommitMode, FailureMode, Incident, InjectedFault, Keyword, Messages, Moment, Mutant, Plan};
use crate::plan::{RandomFaults, Recovery, Scenario, Sizes, Victim};
use crate::probes::Probes;
use crate::reduce::reduce;
use crate::throughput::{ThreadClock, Throughput};
use crate::trial::{Failed, try_plan};
use crate::world::RunResult;

/// The plan of a seed. A third of the runs are short, so that their faults come close together. Each option is absent from a
/// third of the runs.
pub fn plan(seed: u64) -> Plan {
    let mut generator = SplitMix64::new(seed);
    let commit_modes: Vec<CommitMode> =
        CommitMode::all().filter(|commit_mode| *commit_mode != CommitMode::MarkerMysql).collect();
    let commit_mode = match commit_modes[generator.below(commit_modes.len() as u64) as usize] {
        // MariaDB has half of PostgreSQL's seeds. So the seeds of all other ways keep the plans that they had before it joined.
        CommitMode::MarkerPostgres if seed.is_multiple_of(2) => CommitMode::MarkerMysql,
        commit_mode => commit_mode,
    };
    let mut some = |most: u64| if generator.below(3) == 0 { 0 } else { generator.below(most + 1) as u32 };
    let orders = 1 + some(SHORT).max(some(LONG) * (some(1) + 1) / 2);
    let scenario = Scenario {
        commit_mode,
        orders,
        poisons: some(3).min(orders / 3),
        expiring: some(6).min(orders / 3),
        imported: some(u64::from(orders)),
        padding: some(PADDING),
        clients: 1 + some(2),
        onward: some(2),
        sizes: Sizes::drawn(&mut generator),
        mutant: Mutant::None,
        random_faults: Some(RandomFaults::of_seed(generator.next_u64())),
        combined: generator.below(5) as u32,
        invoices: u32::from(generator.below(3) == 0),
        attempts: generator.below(6) as u32,
        settings: u32::from(generator.below(2) == 0),
        moves: u32::from(generator.below(3) == 0),
        dead_letters: u32::from(generator.below(3) == 0),
        journal: generator.below(3) as u32,
        ..Scenario::default()
    };
    Plan::new(with_keys_and_batches(scenario, &mut generator))
}

/// The plan of a seed, with clusters in place of single servers.
pub fn cluster(seed: u64) -> Plan {
    let mut plan = plan(seed);
    plan.scenario.cluster = if seed.is_multiple_of(5) { 2 } else { 1 };
    plan
}

/// Half of these plans have clusters. The seed's lowest bit is not used for that, because it selects the database.
pub fn mixed(seed: u64) -> Plan {
    if seed & 2 == 0 { plan(seed) } else { cluster(seed) }
}

/// Like [`mixed`], with a last resource at which the clients insert their markers first.
pub fn early(seed: u64) -> Plan {
    let (commit_mode, early) = [
        (CommitMode::MarkerPostgres, 2),
        (CommitMode::MarkerMysql, 1),
        (CommitMode::MarkerMysql, 2),
        (CommitMode::MarkerSqlite, 1),
        (CommitMode::MarkerSqlite, 2),
        (CommitMode::StandaloneMarker, 2),
    ][(seed / 4 % 6) as usize];
    let scenario = mixed(seed).scenario;
    Plan::new(Scenario { commit_mode, early, combined: scenario.combined.min(1), ahead: 0, ..scenario })
}

/// A short plan of [`mixed`], [`early`] or [`incidents`] whose clients write send rows.
pub fn savepoints(seed: u64) -> Plan {
    let mut plan = [mixed, early, incidents][(seed % 3) as usize](seed / 3);
    // A commit that an operator decides without its marker row keeps all its sends.
    let is_forced = plan.incidents().next().is_some();
    let scenario = &mut plan.scenario;
    if scenario.commit_mode.database().is_none() {
        scenario.commit_mode = CommitMode::MarkerPostgres;
    }
    scenario.savepoints = if is_forced { 1 } else { 2 };
    scenario.cluster = scenario.cluster.min(1);
    scenario.orders = scenario.orders.min(SAVEPOINT_ORDERS);
    scenario.imported = scenario.imported.min(scenario.orders);
    plan
}

const SAVEPOINT_ORDERS: u32 = 24;

/// A short plan with incidents. Its events are shuffled, and it has only those other faults that the protocol promises to
/// survive together with them: a commit at a copy is believed if the lookup fails, for example (P160).
pub fn incidents(seed: u64) -> Plan {
    use CommitMode::{MarkerMysql, MarkerPostgres, StandaloneMarker, TwoPhase};
    use Incident::{Backup, ClientsMoveFirst, Drop, DropAndReload, Promotion, Restore, SiteAway};
    let mut generator = SplitMix64::new(!seed);
    let mut below = |bound: usize| generator.below(bound as u64) as usize;
    let mut scenario = Scenario {
        commit_mode: [MarkerPostgres, MarkerMysql, TwoPhase][below(3)],
        orders: 4 + below(8) as u32,
        clients: 1 + below(3) as u32,
        combined: below(5) as u32,
        older: below(2) as u32,
        random_faults: Some(RandomFaults { only: Some(BTreeSet::new()), ..RandomFaults::of_seed(seed) }),
        ..Scenario::default()
    };
    if scenario.commit_mode == MarkerMysql && scenario.combined < 2 {
        scenario.early = below(if seed.is_multiple_of(4) { 4 } else { 3 }) as u32;
    }
    let mut victims = vec![Victim::Server, Victim::Client, Victim::Session];
    // A quarter each: a copy of the database, dropped tables, restores, and the loss of a site.
    let incidents = match seed % 4 {
        0 => {
            scenario.cluster = u32::from(below(3) == 0);
            scenario.standby = u32::from(scenario.commit_mode != MarkerMysql && scenario.older == 0 && below(3) == 0);
            let incident =
                [Incident::StagingCopy, ClientsMoveFirst, Incident::ServerMovesFirst, Incident::ReadOnlyMove][below(4)];
            // Only the probe prevents a repeated row if a crash precedes the lookup (P161).
            victims.retain(|_| incident != ClientsMoveFirst || scenario.older == 0);
            vec![incident]
        }
        1 => {
            if scenario.commit_mode == TwoPhase {
                scenario.commit_mode = [StandaloneMarker, CommitMode::MarkerSqlite][below(2)];
            }
            let mut incidents = vec![[Drop, DropAndReload][below(2)]; 1 + below(3)];
            incidents.extend((scenario.commit_mode != StandaloneMarker && below(2) == 0).then_some(Promotion));
            incidents
        }
        2 => (0..6).map(|_| [Backup, Backup, Restore, Restore, Promotion][below(5)]).collect(),
        _ => {
            (scenario.site, scenario.imported) = (1, scenario.orders - 1);
            victims.extend([Victim::Guest; 2]);
            [SiteAway, Promotion][below(2)..].to_vec()
        }
    };
    with_incidents(Plan::new(scenario), &incidents, &victims, below)
}

/// Adds the incidents at random steps. Up to three faults of these victims follow each.
fn with_incidents(
    mut plan: Plan,
    incidents: &[Incident],
    victims: &[Victim],
    mut below: impl FnMut(usize) -> usize,
) -> Plan {
    let mut step = 0;
    for &incident in incidents {
        let others = (0..below(4)).filter_map(|_| victims.get(below(victims.len().max(1))).copied());
        let others: Vec<Victim> = others.collect();
        for victim in [Victim::Incident(incident)].into_iter().chain(others) {
            let distance = [10, 40, 120][below(3)];
            step += below(distance) as u64;
            let mode = [FailureMode::Kill, FailureMode::Nothing, FailureMode::Deposed][below(3)];
            let (messages, back) =
                ([Messages::Arrive, Messages::Lost][below(2)], [Recovery::AtOnce, Recovery::Late][below(2)]);
            plan.faults.push(InjectedFault { moment: Moment::Step(step), victim, mode, messages, back });
        }
    }
    plan
}

/// A quarter of the runs have keys, and a quarter have batches.
fn with_keys_and_batches(mut scenario: Scenario, generator: &mut SplitMix64) -> Scenario {
    let (has_keys, has_batches) = match generator.below(8) {
        0 => (true, true),
        1 => (true, false),
        2 => (false, true),
        _ => (false, false),
    };
    if has_keys {
        scenario.keys = 1 + generator.below(KEYS) as u32;
        scenario.correlated = u32::from(generator.below(3) == 0);
        scenario.by_key = u32::from(generator.coin());
    }
    if has_batches {
        scenario.receives = 2 + generator.below(RECEIVES - 1) as u32;
        // The commit of a batch must fit into a segment of the log.
        scenario.padding /= scenario.receives;
        scenario.sizes.segment = scenario.sizes.segment.max(8_192);
    }
    scenario.ahead = u32::from(scenario.clients == 1 && scenario.combined > 2 && generator.below(3) > 0);
    scenario
}

/// The most keys of a run, and the most messages of a receive.
const KEYS: u64 = 5;
const RECEIVES: u64 = 5;

/// Roughly the largest number of orders in a short run, and in a long one.
const SHORT: u64 = 5;
const LONG: u64 = 125;

/// Bytes. About three orders of this size fill a segment of the log.
const PADDING: u64 = 1_500;

/// A storm: a short run in which servers crash and recover again and again, and little else happens.
pub fn storm(seed: u64) -> Plan {
    let fault_free = plan(seed).scenario;
    let (orders, random_faults) = (1 + seed as u32 % STORM_ORDERS, Some(RandomFaults::storm(seed)));
    let sizes = Sizes { flush_every: fault_free.sizes.flush_every, ..Sizes::default() };
    let Scenario { commit_mode, clients, combined, .. } = fault_free;
    Plan::new(Scenario { commit_mode, clients, combined, orders, random_faults, sizes, ..Scenario::default() })
}

const STORM_ORDERS: u32 = 12;

/// The sums over a set of runs.
#[derive(Debug, Default)]
pub struct Swarm {
    pub probes: Probes,
    pub throughput: Throughput,
}

/// Runs the plans of these seeds, on one thread for each processor. Stops at the first failure, and makes its plan as small as it
/// can.
pub fn run(seeds: Range<u64>, plan: fn(u64) -> Plan) -> Result<Swarm, Box<Failed>> {
    let next = AtomicU64::new(seeds.start);
    commit();
    let threads = std::thread::available_parallelism().map_or(1, usize::from);
    let results: Vec<Result<Swarm, Box<Failed>>> = std::thread::scope(|scope| {
        let work = || run_shared(&next, seeds.end, plan);
        let running: Vec<_> = (0..threads).map(|_| scope.spawn(work)).collect();
        running.into_iter().map(|thread| thread.join().expect("a run that panics is a result")).collect()
    });
    let mut all = Swarm::default();
    for result in results {
        let part = result.map_err(|failed| Box::new(reduce(*failed)))?;
        all.probes.add(&part.probes);
        all.throughput.add(part.throughput);
    }
    Ok(all)
}

fn run_shared(next: &AtomicU64, end: u64, plan: fn(u64) -> Plan) -> Result<Swarm, Box<Failed>> {
    let (clock, mut probes) = (ThreadClock::start(), Probes::default());
    loop {
        let seed = next.fetch_add(1, Ordering::Relaxed);
        if seed >= end {
            return Ok(Swarm { throughput: clock.throughput(&probes), probes });
        }
        match try_plan(&plan(seed)) {
            Ok(ran) => probes.add(&ran.probes),
            Err(failed) => {
                // This stops the other threads.
                next.store(end, Ordering::Relaxed);
                return Err(Box::new(failed));
            }
        }
    }
}

/// Runs the plan of a seed with this mutant.
pub fn try_seed(seed: u64, mutant: Mutant) -> Result<RunResult, Failed> {
    let mut plan = plan(seed);
    plan.scenario.mutant = mutant;
    try_plan(&plan)
}
