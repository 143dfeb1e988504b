//! Backups as archives: `handfast backup -`, `backup --archive` and `handfast restore`.

use std::fs;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::process::Command;

use handfast_server::net::builtin_ca::BuiltInCa;
use rustix::process::Signal;

use crate::harness::{Run, Running, Server, file_names, handfast, http_get, mode, until};

fn reports_a_backup(server: &Server) -> bool {
    http_get(server.address(), "/metrics").contains("\nhandfast_last_backup_timestamp_seconds ")
}

#[test]
fn p155_an_archive_is_restored_whole_or_not_at_all() {
    let server = Server::start().with_queues(&["orders"]);
    server.run_all(&["send orders one", "send orders two"]);
    let archive = server.run_line("backup -").stdout;
    let directory = tempfile::tempdir().unwrap();
    let data = directory.path().join("data");
    let restore = ["restore", "--data", data.to_str().unwrap()];

    let mut damaged = archive.clone();
    damaged[600] ^= 1;
    for (input, error) in [
        (&archive[..600], "truncated"),
        (&damaged[..], "checksums"),
        (&b"text"[..], "not a Handfast backup"),
        (&[][..], "the input is empty"),
    ] {
        assert!(server.run_with(&restore, input).refused(1).contains(error), "{error}");
        assert!(!data.exists());
    }
    fs::create_dir(&data).unwrap();
    let before = mode(&data);
    server.run_with(&restore, &damaged).refused(1);
    fs::write(data.join("name"), "mine").unwrap();
    assert!(server.run_with(&restore, &archive).refused(1).contains("is not empty"));
    assert_eq!((mode(&data), file_names(&data)), (before, vec!["name".to_owned()]));
    fs::remove_file(data.join("name")).unwrap();

    let mut killed = Running::start(&mut server.command(&restore));
    killed.feed(&archive[..archive.len() - 1]);
    until("the store is unpacked", || data.join("store/CURRENT").exists());
    assert!(server.run_with(&restore, &archive).refused(1).contains("in use"));
    killed.kill();
    let served = Run::of(handfast(&["serve", "--listen", "127.0.0.1:0", "--data"]).arg(&data));
    assert!(served.refused(1).contains("run handfast restore again"));

    server.run_with(&restore, &archive).done();
    assert!(server.run_with(&restore, &archive).refused(1).contains("is not empty"));
    let restored = Server::start_on(handfast, directory);
    assert_eq!(restored.bodies("orders"), ["one", "two"]);
    assert!(restored.log().contains("a new incarnation begins"));
}

#[test]
fn an_archive_that_tar_has_packed_again_is_restored() {
    let server = Server::start().with_queues(&["orders"]);
    server.run_all(&["send orders one", "backup --archive first.tar"]);
    fs::create_dir(server.path("unpacked")).unwrap();
    let tar = |line: &str| {
        Run::of(Command::new("tar").args(line.split(' ')).current_dir(server.path("."))).ok();
    };
    tar("-xf first.tar -C unpacked");
    for packing in ["--sort=name -C unpacked .", "--format=pax unpacked"] {
        tar(&format!("-cf again.tar {packing}"));
        let directory = tempfile::tempdir().unwrap();
        server.run_all(&[&format!("restore --data {}/data --archive again.tar", directory.path().display())]);
        assert_eq!(Server::start_on(handfast, directory).bodies("orders"), ["one"], "{packing}");
    }
    assert!(server.run_line("restore --data new --archive .").refused(2).contains("are: again.tar, first.tar"));
}

#[test]
fn an_interrupted_stream_leaves_nothing_behind() {
    let mut server = Server::start().with_queues(&["orders"]);
    // Together these are more than all buffers hold.
    let mut body = vec![0; 4 << 20];
    fastrand::fill(&mut body);
    for _ in 0..2 {
        server.run_with(&["send", "orders"], &body).ok();
    }
    let scratch = server.data().join("backup.sending");
    let unread = |server: &Server| {
        let backup = Running::start(&mut server.command(&["backup", "-"]));
        until("the backup waits for its reader", || scratch.join("identity").exists());
        backup
    };
    let mut backup = unread(&server);
    server.run_line("send orders meanwhile").ok();
    backup.close_stdout();
    assert!(backup.end().refused(1).contains("cannot write to standard output"));
    until("the server has cleaned up", || !scratch.exists());

    for signal in [Signal::TERM, Signal::KILL] {
        let backup = unread(&server);
        server.stop(signal);
        server.start_again();
        let cut = backup.end();
        assert!(cut.code == Some(1) && !scratch.exists() && !reports_a_backup(&server), "{}", cut.stderr);
        server.run_with(&["restore", "--data", "restored"], &cut.stdout).refused(1);
    }
    server.run_all(&["backup --archive whole.tar", "restore --data restored --archive whole.tar"]);
    assert!(!scratch.exists() && reports_a_backup(&server.restart_with(&[])));
}

#[test]
fn a_directory_keeps_the_newest_archives() {
    let server = Server::start().with_queues(&["orders"]);
    let mut body = vec![0; 2 << 20];
    fastrand::fill(&mut body);
    server.run_with(&["send", "orders"], &body).ok();
    let job = "backup --archive backups --keep 2 --output json";
    assert!(server.run_line(job).refused(2).contains("existing directory"));
    let backups = server.path("backups");
    fs::create_dir(&backups).unwrap();
    for name in ["20010101T000000.000Z.tar", "20020101T000000.000Z.tar", "20030101T000000.000Z.tar.partial", "mine.tar"]
    {
        fs::write(backups.join(format!("handfast-{name}")), "").unwrap();
    }
    let record = server.run_line(job).json();
    let new = Path::new(record["archive"].as_str().unwrap());
    let name = new.file_name().unwrap().to_str().unwrap();
    assert_eq!(file_names(&backups), ["handfast-20020101T000000.000Z.tar", name, "handfast-mine.tar"]);
    assert_eq!((mode(new), record["bytes"].as_u64()), (0o600, Some(new.metadata().unwrap().len())));
    assert!(Run::of(Command::new("tar").arg("-tf").arg(new)).ok().ends_with("\nchecksums\nidentity\n"));
    assert!(server.run_line("backup --archive backups/handfast-mine.tar").refused(1).contains("exists already"));

    // A backup of a damaged store replaces no archive.
    let (store, before) = (server.data().join("store"), file_names(&backups));
    let tables = file_names(&store).into_iter().filter(|name| name.ends_with(".sst"));
    let table = tables.max_by_key(|name| store.join(name).metadata().map_or(0, |file| file.len())).unwrap();
    fs::File::options().write(true).open(store.join(&table)).unwrap().write_all_at(b"damage", 500_000).unwrap();
    for line in [job, "backup -", "backup copy"] {
        let run = server.run_line(line);
        assert!(run.refused(1).contains("is damaged") && run.stderr.contains(&table), "{run:?}");
    }
    assert_eq!(file_names(&backups), before);
    assert!(!server.path("copy").exists() && !server.data().join("backup.sending").exists());
}

#[test]
fn s44_the_ca_needs_an_administrator_and_the_setting_and_is_audited() {
    let server = Server::start();
    assert!(server.run_line("backup - --with-ca").refused(1).contains("--allow-ca-export"));
    let server = server.restart_with(&["--allow-ca-export"]);
    assert!(server.run_line("backup - --with-ca").refused(1).contains("no built-in CA"));
    server.run_line("backup directory --with-ca").refused(2);
    BuiltInCa::open(&server.data()).unwrap();
    server.run_all(&["backup --archive with.tar --with-ca", "restore --data with --archive with.tar"]);
    server.run_all(&["backup --archive without.tar", "restore --data without --archive without.tar"]);
    let key = |directory: &str| fs::read(server.path(directory).join("tls/authority.pem")).ok();
    assert_eq!([key("with"), key("without")], [key("data"), None]);
    assert_eq!(server.run_line("audit").ok().matches("archive-with-ca").count(), 1);

    let user = server.add_user(&["shop"]);
    let refused = Run::of(server.command(&["backup", "-"]).env("HANDFAST_KEY", user));
    assert!(refused.refused(1).contains("may not back up"), "{refused:?}");
}
