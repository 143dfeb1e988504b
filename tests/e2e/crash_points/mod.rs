//! Runs the crash point tables of `docs/internals/crash-points.md` with real processes and databases. A process crashes
//! between two steps of a commit and restarts, and every participant must reach the expected outcome.
//!
//! `HANDFAST_ROWS=13,M16` runs only the rows that cover these numbers.

mod client;
mod damage;
mod meanwhile;
mod row;
mod table;
mod trial;
mod world;

use std::collections::BTreeSet;
use std::panic::AssertUnwindSafe;
use std::sync::Mutex;
use std::thread;
use std::time::Instant;

use handfast_crash_points::CrashPoint;
use handfast_temp_postgres::{Options, PostgresServer};
use handfast_test_disks::{FileSystem, LoopDisk, Strace, skipped};

use crate::crash_points::row::Meanwhile;
use crate::crash_points::table::{ELSEWHERE, SIMULATED, TABLE};
use crate::crash_points::trial::try_row;

/// Rows spend most of their time waiting, so several run concurrently.
const AT_A_TIME: usize = 9;

#[test]
fn every_crash_has_the_expected_outcome() {
    let (began, shared) = (Instant::now(), PostgresServer::start(Options::default()).unwrap());
    let wanted = std::env::var("HANDFAST_ROWS").ok();
    let is_wanted = |row: &row::Row| {
        wanted.as_ref().is_none_or(|wanted| wanted.split(',').any(|number| row.numbers().any(|other| other == number)))
    };
    let (strace, disk) = (Strace::find().err(), LoopDisk::new(FileSystem::Ext4).err());
    let can_be = |row: &row::Row| {
        let lacks_strace = strace.as_ref().filter(|_| row.meanwhile == Some(Meanwhile::SyncFails));
        let lacks = lacks_strace.or(disk.as_ref().filter(|_| row.loses_power()));
        lacks.inspect(|reason| skipped(&row.to_string(), reason)).is_none()
    };
    let mut rows: Vec<_> = TABLE.iter().enumerate().filter(|(_, row)| is_wanted(row) && can_be(row)).collect();
    // Start the slowest rows first.
    rows.sort_by_key(|(_, row)| !row.waits_for_client_timeout());
    let count = rows.len();
    let rows = Mutex::new(rows.into_iter());
    let wrong = Mutex::new(Vec::new());
    thread::scope(|scope| {
        for _ in 0..AT_A_TIME {
            scope.spawn(|| {
                while let Some((number, row)) = { rows.lock().unwrap().next() } {
                    let since = Instant::now();
                    match std::panic::catch_unwind(AssertUnwindSafe(|| try_row(number, row, &shared))) {
                        Ok(found) => println!("{row}: {found:?}, {:.1} s", since.elapsed().as_secs_f64()),
                        Err(panic) => wrong.lock().unwrap().push((row.to_string(), panic.downcast::<String>().ok())),
                    }
                }
            });
        }
    });
    println!("{count} rows in {:.0} s", began.elapsed().as_secs_f64());
    assert!(wrong.lock().unwrap().is_empty(), "{:#?}", wrong.lock().unwrap());
}

#[test]
fn every_crash_point_is_in_the_table() {
    // These points are not part of a commit. `tests/e2e/cli/backup.rs` and `tests/e2e/cluster/joining.rs` cover them.
    let others = ["backup-copied", "membership-changed", "snapshot-file", "store-received", "store-removed"];
    let met: BTreeSet<&str> = TABLE.iter().flat_map(row::Row::points).chain(others).collect();
    let missing: Vec<&str> =
        CrashPoint::ALL.iter().map(|point| point.name()).filter(|name| !met.contains(name)).collect();
    assert!(missing.is_empty(), "{missing:?}");
}

/// Crash points of a commit in two phases, and of one by marker.
const NUMBERS: (u32, u32) = (52, 17);

#[test]
fn every_numbered_crash_point_is_tested_or_listed_as_simulated() {
    let elsewhere = ELSEWHERE.iter().map(|(number, ..)| *number);
    let others = elsewhere.chain(SIMULATED.iter().map(|(number, _)| *number));
    let shown: BTreeSet<&str> = TABLE.iter().flat_map(row::Row::numbers).chain(others).collect();
    let (two_phase, marker) = NUMBERS;
    let all = (1..=two_phase).map(|number| number.to_string()).chain((1..=marker).map(|number| format!("M{number}")));
    let all: BTreeSet<String> = all.collect();
    assert_eq!(shown, all.iter().map(String::as_str).collect::<BTreeSet<&str>>());
    for (number, file, test) in ELSEWHERE {
        let text = std::fs::read_to_string(file).unwrap();
        assert!(text.contains(&format!("fn {test}()")), "{number}: {file} has no test {test}");
    }
}
