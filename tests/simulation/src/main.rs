//! A command-line tool that runs simulation plans.
//!
//! - `handfast-simulation PLAN` runs a plan, such as `local orders=2 17:server:kill:arrive:at-once`, and prints each
//!   step.
//! - `handfast-simulation history PLAN` runs a plan and prints its history as JSON lines.
//! - `handfast-simulation reduce PLAN` shrinks a failing plan.
//! - `handfast-simulation soak FIRST COUNT` runs COUNT seeds starting at FIRST, half of them with clusters, and reports
//!   progress and crash recoveries per second.
//! - `handfast-simulation storm FIRST COUNT` does the same with crash storms, `incidents` with copies, dropped
//!   tables and restores, and `savepoints` with send rows.
//!
//! The exit code is 1 if a run fails, and 2 if the arguments are invalid.

use std::ops::Range;
use std::process::ExitCode;

use handfast_checker::check_history;
use handfast_simulation::plan::Plan;
use handfast_simulation::probes::Probes;
use handfast_simulation::reduce::reduce;
use handfast_simulation::throughput::Throughput;
use handfast_simulation::trial::try_plan;
use handfast_simulation::world::Tracing;
use handfast_simulation::{swarm, trial};

/// Seeds between two reports of progress.
const SEEDS_A_ROUND: u64 = 5_000;

fn main() -> ExitCode {
    let words: Vec<String> = std::env::args().skip(1).collect();
    let words: Vec<&str> = words.iter().map(String::as_str).collect();
    let done = match words.as_slice() {
        ["soak", first, count] => seeds(first, count).map(|seeds| soak(seeds, swarm::mixed)),
        ["storm", first, count] => seeds(first, count).map(|seeds| soak(seeds, swarm::storm)),
        ["incidents", first, count] => seeds(first, count).map(|seeds| soak(seeds, swarm::incidents)),
        ["savepoints", first, count] => seeds(first, count).map(|seeds| soak(seeds, swarm::savepoints)),
        ["reduce", plan @ ..] => read(plan).map(|plan| reduced(&plan)),
        ["history", plan @ ..] => read(plan).map(|plan| print_run(&plan, Tracing::Nothing)),
        plan => read(plan).map(|plan| print_run(&plan, Tracing::Steps)),
    };
    done.unwrap_or(ExitCode::from(2))
}

fn read(words: &[&str]) -> Option<Plan> {
    Plan::of_text(&words.join(" ")).inspect_err(|error| eprintln!("{error}")).ok()
}

fn seeds(first: &str, count: &str) -> Option<Range<u64>> {
    let range = first
        .parse()
        .ok()
        .zip(count.parse().ok())
        .and_then(|(first, count): (u64, u64)| first.checked_add(count).map(|end| first..end));
    if range.is_none() {
        eprintln!("a soak or a storm needs its first seed and how many there are: soak 0 1000000");
    }
    range
}

fn soak(seeds: Range<u64>, plan: fn(u64) -> Plan) -> ExitCode {
    let (mut throughput, mut probes) = (Throughput::default(), Probes::default());
    let mut first = seeds.start;
    while first < seeds.end {
        let end = seeds.end.min(first + SEEDS_A_ROUND);
        match swarm::run(first..end, plan) {
            Ok(round) => {
                probes.add(&round.probes);
                throughput.add(round.throughput);
            }
            Err(failed) => {
                println!("{failed}");
                return ExitCode::FAILURE;
            }
        }
        first = end;
        eprintln!("up to seed {end}: {throughput}");
    }
    println!("{probes}");
    ExitCode::SUCCESS
}

fn reduced(plan: &Plan) -> ExitCode {
    match try_plan(plan) {
        Ok(_) => println!("nothing is wrong with it"),
        Err(failed) => println!("{}", reduce(failed)),
    }
    ExitCode::SUCCESS
}

fn print_run(plan: &Plan, tracing: Tracing) -> ExitCode {
    match trial::run(plan, tracing) {
        Err((stuck, trace)) => {
            print!("{trace}");
            println!("{plan}\n{stuck}");
            ExitCode::FAILURE
        }
        Ok(ran) if tracing == Tracing::Nothing => {
            print!("{}", ran.history.to_text());
            ExitCode::SUCCESS
        }
        Ok(ran) => {
            print!("{}", ran.trace);
            println!("{plan}\n{}", ran.probes);
            let report = check_history(&ran.history);
            for verdict in &report.verdicts {
                let (id, name, checked, wrong) = (verdict.id, verdict.name, verdict.checks, verdict.wrong.len());
                println!("{id:4} {name:12} {checked} judged, {wrong} wrong");
            }
            let violations = trial::violations(plan, &report).inspect(|violation| println!("{violation}"));
            if violations.count() == 0 { ExitCode::SUCCESS } else { ExitCode::FAILURE }
        }
    }
}
