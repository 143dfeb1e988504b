//! Runs random histories with client disconnects, database outages, lost, late or duplicated calls, and crashes that
//! keep any prefix of the pending log. After each step and at the end, a model of the databases checks that every
//! transaction has the same outcome everywhere.
//!
//! The histories check A1 (never both outcomes), A3 and A4 (an outcome reported to a client is final), A12 (no
//! heuristic outcome without a cause), A13 (all in-doubt transactions are resolved once the faults stop), P14 (no
//! marker row is deleted while needed), and that every request gets exactly one response. They do not cover timeouts,
//! the order of phase two, or operator actions.

use crate::world::World;
use proptest::prelude::*;

proptest! {
    #![proptest_config(ProptestConfig { max_shrink_iters: 20_000, ..ProptestConfig::with_cases(400) })]

    #[test]
    fn every_transaction_is_atomic(script in prop::collection::vec(any::<u16>(), 0..900)) {
        let mut world = World::default();
        script.into_iter().for_each(|choice| world.step(choice));
        world.heal();
    }
}

/// Checks that the random histories exercise every interesting event. Otherwise passing them would prove nothing.
#[test]
fn histories_cover_all_events() {
    let mut total = crate::world::Coverage::default();
    for seed in 0..60 {
        let mut world = World::default();
        let mut choice = Choices { state: seed };
        for _ in 0..900 {
            world.step(choice.next());
        }
        world.heal();
        total.add(&world.coverage);
    }
    println!("{total:?}");
    total.check_all_covered();
}

/// A plain generator (SplitMix64): the same histories on every run.
struct Choices {
    state: u64,
}

impl Choices {
    fn next(&mut self) -> u16 {
        self.state = self.state.wrapping_add(0x9E37_79B9_7F4A_7C15);
        let mixed = (self.state ^ (self.state >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
        (mixed ^ (mixed >> 31)) as u16
    }
}
