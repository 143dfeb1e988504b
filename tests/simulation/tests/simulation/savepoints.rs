//! Tests clients that write send rows, and undo sends by a rollback to a savepoint (P250 to P253).

use handfast_simulation::chains::play_with_savepoints;
use handfast_simulation::swarm;

#[test]
fn exactly_the_surviving_sends_arrive() {
    let seeds = crate::seeds("HANDFAST_SAVEPOINTS_SEEDS", 150, 30_000);
    swarm::run(seeds, swarm::savepoints).unwrap_or_else(|failed| panic!("{failed}"));
}

#[test]
fn chains_keep_their_order_while_send_rows_are_read() {
    crate::play_each(crate::seeds("HANDFAST_SAVEPOINTS_SEEDS", 30, 5_000), play_with_savepoints);
}
