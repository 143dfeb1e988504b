//! Measures the simulator's crash recoveries per second, which limit how many recoveries the tests can cover.
//!
//! To measure by hand, run `cargo run --profile ci -p handfast-simulation -- storm 0 5000` on an idle host.

use std::time::{Duration, Instant};

use handfast_simulation::swarm;

/// The least number of sets, and the number of storms in each.
const SETS: u64 = 15;
const STORMS: u64 = 100;

/// The crash-recoveries a second that one processor must reach in the best set (docs/internals/testing.md).
const EACH_SECOND: f64 = 5_000.0;

/// How long the test keeps repeating the measurement. Other load on the host can take a third of a CPU for a minute.
const PATIENCE: Duration = Duration::from_secs(180);

#[test]
#[ignore = "nightly: it measures speed, and the rest of it is in the swarm"]
fn nightly_storms_come_right_and_soon() {
    let (began, mut best) = (Instant::now(), 0.0_f64);
    for set in 0.. {
        let seeds = set * STORMS..(set + 1) * STORMS;
        let storms = swarm::run(seeds, swarm::storm).unwrap_or_else(|failed| panic!("{failed}"));
        println!("{}", storms.throughput);
        assert!(storms.throughput.recoveries > 20 * STORMS, "these are no storms: {}", storms.throughput);
        best = best.max(storms.throughput.each_second());
        if set + 1 >= SETS && (best >= EACH_SECOND || began.elapsed() > PATIENCE) {
            break;
        }
    }
    assert!(best >= EACH_SECOND, "a run has become slow: {best:.0} a second at best");
}
