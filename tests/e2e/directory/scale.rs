//! Time and memory with the documents of 1,000 machines that have 100 public queues each:
//!
//! ```sh
//! HANDFAST_NIGHTLY=1 cargo test --release --test e2e -- --ignored --nocapture directory::scale
//! ```

use std::time::Instant;

use handfast_test_disks::say;

use super::Machines;
use super::mock::Mock;
use crate::figures::MIB;
use crate::harness::{memory_of, sized, until};

const QUEUES: usize = 100;

#[test]
#[ignore = "nightly: it admits 1,000 machines"]
fn nightly_a_thousand_machines_with_a_hundred_public_queues_each() {
    let (count, mut machines) = (sized(20, 1_000), Machines::found("hub", "plant"));
    for number in 0..count {
        let mock = Mock::new(&format!("shop-{number:04}"));
        let topology = mock.join(&machines["hub"]);
        assert!(mock.connect(&machines["hub"], &topology).offer(&mock.sign(mock.listing(&topology, QUEUES))));
    }
    let began = Instant::now();
    machines.join("late", "plant");
    until("a new machine has all documents", || machines.get("late", "directory")["public_queues"] == count * QUEUES);
    say(&format!("a new machine has the documents of {count} machines after {:.1?}", began.elapsed()));

    // Each search examines all queues. The times include the start of the command.
    for (arguments, queues) in [("no-such-text", 0), ("shop-0009", QUEUES), ("customers-042", count)] {
        let mut times = [(); 20].map(|()| {
            let began = Instant::now();
            let found = machines.run("late", &format!("queue find {arguments}"));
            assert_eq!(found.lines().filter(|line| line.contains('@')).count(), queues);
            began.elapsed()
        });
        times.sort();
        say(&format!(
            "queue find {arguments}: {queues} queues, median {:.0?}, 19 of 20 within {:.0?}",
            times[10], times[18]
        ));
    }
    for name in ["hub", "late"] {
        let (now, most) = memory_of(machines[name].pid());
        say(&format!("{name}: {} MiB, at most {} MiB", now / MIB, most / MIB));
        assert!(most < 300 * MIB);
    }
}
