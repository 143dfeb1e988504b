//! P3: a server on a snapshot of another server's disk. A snapshot preserves the inode and creation time by which an
//! ordinary copy is detected.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::{Duration, UNIX_EPOCH};

use handfast_temp_postgres::{Options, PostgresServer};
use handfast_test_disks::{FileSystem, LoopDisk, skipped};
use tempfile::TempDir;

use crate::harness::{Running, Server, copy_of, handfast, until};

/// Enough space for the logs and reserves of two servers.
const DISK_BYTES: u64 = 4 << 30;

/// Copies the data, and leaves marks in it that agree with the copy.
fn with_marks(data: &Path) -> TempDir {
    let directory = copy_of(data);
    write_marks(&directory.path().join("data/identity"));
    directory
}

fn write_marks(identity: &Path) {
    let metadata = fs::metadata(identity).unwrap();
    let born = metadata.created().unwrap().duration_since(UNIX_EPOCH).unwrap().as_nanos();
    let marked = |line: &str| match line.split_once(' ').unwrap().0 {
        "inode" => format!("inode {}\n", metadata.ino()),
        "born" => format!("born {born}\n"),
        _ => format!("{line}\n"),
    };
    let text = fs::read_to_string(identity).unwrap();
    // In place: it stays the same file.
    fs::write(identity, text.lines().map(marked).collect::<String>()).unwrap();
}

/// The directory of a server's data on the snapshot of a disk that is mounted at `disk`, as it would be found after a restart there.
fn on_snapshot(data: &Path, disk: &Path, snapshot: &Path) -> TempDir {
    let directory = tempfile::tempdir_in(snapshot).unwrap();
    fs::rename(snapshot.join(data.strip_prefix(disk).unwrap()), directory.path().join("data")).unwrap();
    directory
}

fn problem(server: &Server) -> String {
    let listed = server.run(&["resource", "list", "--output", "json"]).json();
    assert_eq!(listed[0]["attached"], false, "{listed}");
    listed[0]["problem"].as_str().unwrap().to_owned()
}

#[test]
fn p3_a_server_on_a_snapshot_leaves_the_transactions_of_the_other_alone() {
    a_snapshot_leaves_the_other_alone(tempfile::tempdir().unwrap(), with_marks);
}

#[test]
#[ignore = "nightly: it takes root and btrfs, and the test above plays the same with marks that are written"]
fn nightly_p3_a_server_on_a_real_disk_snapshot_is_fenced_too() {
    let disk = match LoopDisk::with_bytes(FileSystem::Ext4, DISK_BYTES) {
        Ok(disk) => disk,
        Err(reason) => return skipped("a server on a snapshot of a real disk", &reason),
    };
    let mut copy = None;
    a_snapshot_leaves_the_other_alone(tempfile::tempdir_in(disk.mount_point()).unwrap(), |data| {
        let copy = copy.insert(disk.duplicate().unwrap());
        on_snapshot(data, &disk.mount_point(), &copy.mount_point())
    });

    let disk = match LoopDisk::with_bytes(FileSystem::Btrfs, DISK_BYTES) {
        Ok(disk) => disk,
        Err(reason) => return skipped("a server on a snapshot of btrfs", &reason),
    };
    a_snapshot_leaves_the_other_alone(tempfile::tempdir_in(disk.mount_point()).unwrap(), |data| {
        on_snapshot(data, &disk.mount_point(), &disk.snapshot("snapshot").unwrap())
    });
}

/// `snapshot` is made of the data of a server that is down, and gives the directory of the other one.
fn a_snapshot_leaves_the_other_alone(directory: TempDir, snapshot: impl FnOnce(&Path) -> TempDir) {
    let database = PostgresServer::start(Options::default()).unwrap();
    database.psql("create table booking (id int)").unwrap();
    let mut production = Server::start_on(handfast, directory);
    crate::trigger::create_queues(&production, "5");
    let url = database.url();
    production.run(&["resource", "add", "ledger", "--two-phase", "--postgres", &url]).done();
    production.kill();
    let snapshot = snapshot(&production.data());
    production.start_again_to_crash("asking/commit");
    let mut copy = Server::start_on(handfast, snapshot);
    // It has begun more epochs than the other one.
    for _ in 0..2 {
        copy.restart();
    }
    until("the copy knows that it is one", || problem(&copy).contains("handfast resource adopt ledger"));

    production.run_with(&["send", "orders"], br#"{"id": 1}"#).ok();
    crate::trigger::write(&production, &["insert into booking values (:id)"]);
    let trigger = Running::start(&mut production.command(&["trigger", "run", "trigger.toml", "--until-empty"]));
    production.wait_for_crash("asking/commit");
    // Nobody holds the lock now.
    std::thread::sleep(Duration::from_secs(3));
    problem(&copy);
    assert_eq!(database.psql("select count(*) from pg_prepared_xacts").unwrap(), "1");

    production.start_again();
    assert_eq!(trigger.finish().code, Some(0));
    until("the row is there", || database.psql("select count(*) from booking").unwrap() == "1");
}
