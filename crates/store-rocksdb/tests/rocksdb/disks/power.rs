//! Simulates power loss on a real file system while a child process writes to the store and flushes it.

use std::thread;
use std::time::Instant;

use fastrand::Rng;
use handfast_store_rocksdb::RocksStore;
use handfast_test_disks::{FileSystem, LoopDisk, say, skipped};

use crate::disks::batches::{Acknowledged, latest, verify};
use crate::disks::kill::start_writer;

/// Power cuts of each file system.
fn cuts() -> u32 {
    if std::env::var_os("HANDFAST_NIGHTLY").is_some() { 50 } else { 15 }
}

#[test]
fn a_power_cut_keeps_what_was_flushed() {
    thread::scope(|scope| {
        for kind in FileSystem::ALL {
            scope.spawn(move || match LoopDisk::new(kind) {
                Ok(disk) => cut_again_and_again(kind, disk),
                Err(reason) => skipped(&format!("a_power_cut_keeps_what_was_flushed on {kind:?}"), &reason),
            });
        }
    });
}

fn cut_again_and_again(kind: FileSystem, mut disk: LoopDisk) {
    let (begun, mut rng) = (Instant::now(), Rng::with_seed(kind as u64));
    let (mut shown, mut lost) = (0, 0);
    let path = disk.mount_point().join("store");
    for cut in 0..cuts() {
        let mut writer = start_writer(&path);
        let wanted = rng.usize(0..8);
        let mut reports: Vec<String> = Vec::new();
        while reports.iter().filter(|report| report.starts_with("flushed")).count() < wanted {
            reports.push(writer.next().expect("the writer goes on until the power does"));
        }
        disk.cut();
        writer.kill();
        // A flush that is reported after the cut proves nothing.
        reports.extend(writer.by_ref().filter(|report| !report.starts_with("flushed")));
        drop(writer);
        disk.restart();
        // Batches that an earlier start has shown are durable, too. The writer may have come further than it could say.
        let acknowledged = Acknowledged { flushed: latest(&reports, "flushed").max(shown), written: u64::MAX };
        let count = verify(&RocksStore::open(&path), acknowledged);
        shown = count.unwrap_or_else(|wrong| panic!("{kind:?}, cut {cut}: {wrong}"));
        lost += u32::from(shown < latest(&reports, "written"));
    }
    let seconds = begun.elapsed().as_secs_f64();
    say(&format!(
        "the store on {kind:?}: {} power cuts in {seconds:.1} s, {lost} of them lost what was not flushed",
        cuts()
    ));
    assert!(lost > 0, "a cut that costs nothing is none");
}
