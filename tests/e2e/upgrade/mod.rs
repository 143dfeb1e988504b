//! Opens real data directories of earlier releases. Each archive in this directory was written by `write_fixture.py`,
//! and never changes. It has the data of a killed server, its SQLite databases, and what its own program showed.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::ops::ControlFlow;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, UNIX_EPOCH};

use handfast_client::{Handfast, RefusalCode, Xid};
use handfast_store::{Family, Store};
use handfast_store_rocksdb::RocksStore;
use nix::time::ClockId;
use serde_json::Value;
use tempfile::TempDir;

use crate::cluster::Cluster;
use crate::harness::{Program, Run, Server, each, free_address, until};

/// A fixture has the same users, queues and branches under both names: in its store, and only in its log.
const PARTS: [&str; 2] = ["stored", "logged"];

/// The rows of formats.md that no fixture can have, with the reason.
const NEVER_LEFT: [(&str, &str); 1] = [("E0 to EF", "reserved, never written")];

fn unpack(archive: impl AsRef<Path>) -> TempDir {
    let directory = tempfile::tempdir().unwrap();
    Run::of(Command::new("tar").arg("-xzmf").arg(archive.as_ref()).arg("-C").arg(directory.path())).ok();
    directory
}

/// Unpacks each archive into a directory of its own.
fn fixtures() -> Vec<TempDir> {
    let files = fs::read_dir("tests/e2e/upgrade").unwrap().map(|entry| entry.unwrap().path());
    let fixtures: Vec<TempDir> = files.filter(|file| file.extension() == Some("gz".as_ref())).map(unpack).collect();
    assert!(!fixtures.is_empty());
    fixtures
}

/// Gives the identity file its present inode and creation time, so that the directory does not count as a copy (P3).
fn mark_as_original(fixture: &Path) {
    let file = fixture.join("data/identity");
    let (text, metadata) = (fs::read_to_string(&file).unwrap(), fs::metadata(&file).unwrap());
    let born = metadata.created().map_or(0, |born| born.duration_since(UNIX_EPOCH).unwrap().as_nanos());
    fs::write(file, format!("{}inode {}\nborn {born}\n", text.split_once("inode").unwrap().0, metadata.ino())).unwrap();
}

/// Writes a clock file by which the server was killed `downtime` ago. The server takes today's date for a jump of the
/// clock, and ignores it for an hour (P108).
fn set_downtime(fixture: &Path, downtime: Duration) {
    let killed_at: u128 = fs::read_to_string(fixture.join("killed-at")).unwrap().parse().unwrap();
    let boot_id = fs::read_to_string("/proc/sys/kernel/random/boot_id").unwrap();
    let since_boot = Duration::from(ClockId::CLOCK_BOOTTIME.now().unwrap());
    let line = format!("{} 0 {} {}\n", boot_id.trim(), killed_at + downtime.as_millis(), since_boot.as_millis());
    fs::write(fixture.join("data/clock"), line).unwrap();
}

/// Starts a server on each fixture, as after an upgrade in place.
fn upgraded(downtime: Duration) -> impl Iterator<Item = Server> {
    fixtures().into_iter().map(move |fixture| {
        mark_as_original(fixture.path());
        set_downtime(fixture.path(), downtime);
        let program = Program::with(&["--definitions", fixture.path().join("definitions.toml").to_str().unwrap()]);
        Server::launch(program, fixture, &free_address(), None)
    })
}

/// Compares two values, of which the new one may have more fields.
fn assert_includes(new: &Value, old: &Value, path: &str) {
    match (new, old) {
        (Value::Object(new), Value::Object(old)) => {
            for (name, old) in old {
                let path = format!("{path}/{name}");
                assert_includes(new.get(name).unwrap_or_else(|| panic!("{path} is missing")), old, &path);
            }
        }
        (Value::Array(new), Value::Array(old)) if new.len() == old.len() => {
            for (index, (new, old)) in new.iter().zip(old).enumerate() {
                assert_includes(new, old, &format!("{path}/{index}"));
            }
        }
        // Up to level 33, a journal had a quota of 1 GiB by default.
        (Value::Null, old) if path.ends_with("/journal_quota") && *old == 1 << 30 => {}
        _ => assert_eq!(new, old, "{path}"),
    }
}

/// Whether a key fits the first two columns of a row in formats.md.
fn fits(key: &[u8], prefix: &str, rest: &str) -> bool {
    let numbers = rest.split([' ', ',']).filter(|word| word.len() == 2 && word.starts_with('0'));
    let second_bytes: Vec<u8> = numbers.map(|number| u8::from_str_radix(number, 16).unwrap()).collect();
    let fits_rest = match key.get(1) {
        None => rest.is_empty() || rest.starts_with("Nothing"),
        Some(byte) => !rest.is_empty() && (second_bytes.is_empty() || second_bytes.contains(byte)),
    };
    fits_rest && format!("{:02X}", key[0]) == prefix
}

#[test]
fn the_fixtures_have_every_documented_kind_of_record() {
    let mut keys = Vec::new();
    for fixture in fixtures() {
        let store = RocksStore::open_to_read(&fixture.path().join("data/store")).unwrap();
        for family in Family::ALL {
            let mut records = 0;
            let mut visit = |key: &[u8], value: &[u8]| {
                assert!(!String::from_utf8_lossy(value).contains("logged-"), "the store has the log's part");
                keys.extend((family == Family::State).then(|| key.to_vec()));
                records += 1;
                ControlFlow::Continue(())
            };
            store.scan(family, &[], &[], &mut visit).unwrap();
            assert!(records > 0, "{family:?} is empty");
        }
    }

    let page = fs::read_to_string("docs/internals/formats.md").unwrap();
    let lines = page.split_once("| Prefix (hex) |").unwrap().1.lines().skip(2).take_while(|line| !line.is_empty());
    let rows: Vec<Vec<&str>> = lines.map(|line| line.split('|').skip(1).take(2).map(str::trim).collect()).collect();
    for key in &keys {
        assert!(rows.iter().any(|row| fits(key, row[0], row[1])), "formats.md has no row for the key {key:02X?}");
    }
    // Rows that fit the same keys, as those of 3A do, each need a key of another length.
    let mut used = BTreeSet::new();
    let mut has_key = |row: &[&str]| {
        let fitting: Vec<&Vec<u8>> = keys.iter().filter(|key| fits(key, row[0], row[1])).collect();
        fitting.iter().any(|key| used.insert((fitting[0].clone(), key.len())))
    };
    let missing: Vec<String> = rows.iter().filter(|row| !has_key(row)).map(|row| row.join(" ").trim().into()).collect();
    assert_eq!(missing, NEVER_LEFT.map(|(row, _)| row), "extend write_fixture.py, and add the archive that it writes");
}

#[test]
fn the_server_shows_what_the_old_program_showed() {
    for server in upgraded(Duration::ZERO) {
        let shown = fs::read(server.path("shown.json")).unwrap();
        for (line, old) in serde_json::from_slice::<BTreeMap<String, Value>>(&shown).unwrap() {
            // Older programs listed every queue by position.
            assert_includes(&server.json(&line.replace("peek ", "peek --places ")), &old, &line);
        }
        assert_eq!(server.queue("defined")["max_attempts"], 4, "the definitions were applied again");
    }
}

#[test]
fn keys_subscriptions_and_deduplication_still_work() {
    for server in upgraded(Duration::ZERO) {
        for part in PARTS {
            let key = fs::read_to_string(server.path(&format!("{part}.api-key"))).unwrap();
            let send = |queue: &str| Run::of(server.command(&["send", queue, "new"]).env("HANDFAST_KEY", &key));
            send("defined").ok();
            send("answers").refused(1);
            assert_eq!(server.json(&format!("receive {part}-signed --verify"))[0]["signer"], part);

            for region in ["apac", "emea"] {
                server.run_line(&format!("send {part}-prices {region} --header region={region}")).ok();
            }
            // The first copies in both queues share their body.
            let large = "large".repeat(60_000);
            for (queue, count, rest) in [("emea", 2, "emea"), ("all", 3, "apac\nemea")] {
                let received = server.run_line(&format!("receive {part}-{queue} --count {count} --wait 30s"));
                assert_eq!(received.ok().replace(&large, "large"), format!("large\n{rest}\n"));
            }
            assert_eq!(server.run_line(&format!("receive {part}-keyed --count 2")).ok(), "first\nsecond\n");

            let properties = "--ttbr 7d --label first --header region=emea --correlation-id 17";
            let repeated = server.run_line(&format!("send {part}-orders once --once {part} {properties}"));
            let orders = server.json(&format!("peek {part}-orders"));
            assert_eq!(each(&orders, "body"), ["failed", "once", "produced"]);
            assert_eq!(orders[1]["id"], repeated.done().trim());
        }
    }
}

#[test]
fn the_backlog_of_a_default_queue_is_delivered_in_the_order_of_its_keys() {
    let has_backlog = |server: &Server| server.run_line("queue list").ok().contains("stored-default");
    let mut tested = 0;
    for server in upgraded(Duration::ZERO).filter(has_backlog) {
        for part in PARTS {
            server.run_line(&format!("send {part}-default closing --key a --priority 7")).ok();
            let receive = |_| server.run_line(&format!("receive {part}-default --wait 30s")).ok().trim().to_owned();
            let expected = ["urgent", "other", "deposit", "withdrawal", "statement", "closing", "plain"];
            assert_eq!(expected.map(receive), expected);
        }
        tested += 1;
    }
    assert!(tested > 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn branches_and_producers_continue() {
    let hex = |text: &str| text.bytes().map(|byte| format!("{byte:02x}")).collect::<String>();
    for server in upgraded(Duration::ZERO) {
        let key = fs::read_to_string(server.path("admin.api-key")).unwrap();
        let handfast = Handfast::connect_with_key(&server.url(), &key).await.unwrap();
        for part in PARTS {
            let commit = async |name: &str| {
                let xid: Xid = format!("7:{}:{}", hex(part), hex(name)).parse().unwrap();
                handfast.commit_branch(&xid).await.map_err(|error| error.code().unwrap())
            };
            commit("prepared").await.unwrap();
            assert_eq!(server.bodies(&format!("{part}-xa")), ["committed", "forced", "prepared"]);
            assert_eq!(commit("forced").await.err(), Some(RefusalCode::HeuristicCommit));
            // The server was once restored, so it tells a repeated commit from that of a lost branch (P116).
            assert_eq!(commit("committed").await.err(), Some(RefusalCode::TransactionNotActive));
            assert_eq!(commit("lost").await.err(), Some(RefusalCode::HeuristicRollback));
            assert_eq!(handfast.producer(part).await.unwrap().next(), 1);
        }
    }
}

#[test]
fn transactions_and_deliveries_finish() {
    for server in upgraded(Duration::ZERO) {
        // The application has committed at `ledger`, and not at `stock`.
        server.run_all(&["resource add ledger --sqlite ledger.db", "resource add stock --sqlite stock.db"]);
        assert_eq!(server.run_line("receive ledger --wait 30s").ok(), "booked\n");
        assert_eq!(server.run_line("receive stock --wait 30s").ok(), "request\n");

        // The commit that waits for PostgreSQL holds its receipt, and the key of the next payment.
        server.run_line("receive receipts").refused(3);
        server.run_line("receive payments").refused(3);
        let transactions = server.transactions();
        let decided = transactions.as_array().unwrap().iter().find(|one| one["branches"][0]["resource"] == "bank");
        server
            .run(&["transaction", "resolve", decided.unwrap()["gtrid"].as_str().unwrap(), "commit", "--force"])
            .done();
        server.run_all(&["receive receipts --wait 30s", "receive payments --wait 30s"]);

        let berlin = Server::start().with_queues(&["parcels"]);
        server.run_all(&[
            &format!("remote add berlin {}", berlin.url()),
            "remote adopt berlin",
            "remote resume berlin",
        ]);
        assert_eq!(berlin.arrived("parcels", 1)[0]["body"], "waiting");

        // A change of the topology needs the founder's key.
        server.run_all(&["site create france"]);
    }
}

#[test]
fn an_outbox_still_knows_its_sent_rows() {
    for server in upgraded(Duration::ZERO).filter(|server| server.path("stored-outbox.db").exists()) {
        for part in PARTS {
            let name = format!("{part}-outbox");
            let values = format!("(2, '{part}-sent', '{name}', 'row'), (3, 'new', '{name}', 'new')");
            let insert = format!("insert into handfast_outbox (position, id, queue, body) values {values}");
            rusqlite::Connection::open(server.path(&format!("{name}.db"))).unwrap().execute(&insert, []).unwrap();
            server.run_all(&[&format!("resource add {name} --sqlite {name}.db")]);
            assert_eq!(each(&server.arrived(&name, 2).into(), "body"), ["row", "new"]);
            server.run_all(&[&format!("dead-letter show {part}-unfit")]);
        }
    }
}

#[test]
fn data_of_level_31_founds_a_cluster_that_survives_a_restart_of_all_members() {
    let fixture = unpack("tests/e2e/upgrade/level31-548eaa7d.tar.gz");
    let key = fs::read_to_string(fixture.path().join("admin.api-key")).unwrap();
    let mut cluster = Cluster::single_in(fixture, key);
    cluster.grow();
    cluster.members.iter_mut().for_each(Server::kill);
    cluster.members.iter_mut().for_each(Server::start_again);
    cluster.wait_until_one_may_fail();
    for part in PARTS {
        assert_eq!(cluster.run(&["receive", &format!("{part}-keyed"), "--count", "2"]).ok(), "first\nsecond\n");
    }
    cluster.compare();
}

#[test]
fn timers_fire_after_a_month() {
    for server in upgraded(Duration::from_secs(31 * 24 * 3600)) {
        for part in PARTS {
            let orders = format!("{part}-orders");
            assert_eq!(server.arrived(&format!("{part}-failed"), 2)[1]["body"], "once");
            until("the scheduled message is due", || server.bodies(&orders) == ["failed", "produced", "scheduled"]);
            until("the journal is empty", || server.queue(&orders)["journaled"] == 0);
        }
    }
}
