//! Checks that this version reads the data of earlier versions (A19). `tests/simulation/upgrades` has a fixture for
//! each feature level and commit mode; those of level 1 are named 0.1.0. A fixture holds the logs and stores of servers
//! killed in mid-run, and the expected audit results, also for truncated logs.
//!
//! `UPDATE=1` writes the fixtures of the current level only. Do this before the level's first release.

use std::fmt::Write as _;
use std::fs;
use std::path::{Path, PathBuf};

use handfast_checker::check_history;
use handfast_checker::history::{EventKind, Finding, History};
use handfast_simulation::fixture::{ServerFixture, UpgradeFixture};
use handfast_simulation::plan::{CommitMode, Keyword, Plan};
use handfast_simulation::world::World;
use handfast_state_machine::limits::FEATURE_LEVEL;
use handfast_store::Family;

/// The scenario in which servers of this version are killed, after a user has come and lost its permissions, and the
/// number of steps before that. At that step a key waits for a retry, and in two phases one waits for the database.
const LEFT: &str = "orders=30 keys=4 receives=2 clients=3 poisons=1 expiring=2 imported=3 onward=1 ballast=300 \
                    flush-every=12 settings=1 journal=1 60:guest:kill:arrive:at-once";
const STEPS: u64 = 302;

/// A log is cut after every multiple of this many bytes. The number is prime, so that the cuts hit all parts of records.
const CUT_EVERY: usize = 29;

const ROWS: &str = "store";
const FOUND: &str = "found.jsonl";
const CUTS: &str = "cuts";

fn upgrades() -> PathBuf {
    PathBuf::from("upgrades")
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

fn of_hex(text: &str) -> Vec<u8> {
    (0..text.len()).step_by(2).map(|at| u8::from_str_radix(&text[at..at + 2], 16).unwrap()).collect()
}

fn digest(text: &str) -> u64 {
    u64::from(crc32c::crc32c(text.as_bytes()))
}

/// Writes one line for each row of the store, with its family, key and value.
fn write(directory: &Path, fixture: &ServerFixture) {
    fs::create_dir_all(directory).unwrap();
    for (name, content) in &fixture.files {
        fs::write(directory.join(name), content).unwrap();
    }
    let rows = fixture.rows.iter();
    let rows = rows.map(|(family, key, value)| format!("{} {} {}\n", *family as u8, hex(key), hex(value)));
    fs::write(directory.join(ROWS), rows.collect::<String>()).unwrap();
}

fn read(directory: &Path) -> ServerFixture {
    let mut fixture = ServerFixture::default();
    for entry in fs::read_dir(directory).unwrap() {
        let name = entry.unwrap().file_name().into_string().unwrap();
        if name != ROWS {
            fixture.files.insert(name.clone(), fs::read(directory.join(name)).unwrap());
        }
    }
    for line in fs::read_to_string(directory.join(ROWS)).unwrap().lines() {
        let [family, key, value] = line.splitn(3, ' ').collect::<Vec<&str>>().try_into().unwrap();
        let family = Family::ALL[family.parse::<usize>().unwrap()];
        fixture.rows.push((family, of_hex(key).into(), of_hex(value).into()));
    }
    fixture
}

fn update() {
    for commit_mode in CommitMode::all() {
        let plan = Plan::of_text(&format!("{} {LEFT}", commit_mode.keyword())).unwrap();
        let directory = upgrades().join(format!("level{FEATURE_LEVEL}-{}", commit_mode.keyword()));
        fs::remove_dir_all(&directory).ok();
        let fixtures = World::fixture_after(&plan, STEPS).unwrap();
        fixtures.iter().for_each(|(server, fixture)| write(&directory.join(server), fixture));
        fs::write(directory.join(FOUND), World::audit_fixture(&fixtures, commit_mode).unwrap().to_text()).unwrap();
        fs::write(directory.join(CUTS), cuts(&fixtures, commit_mode)).unwrap();
    }
}

/// Cuts the end of each server's log at different bytes, and audits the rest. Returns a line for each server and byte at which
/// the findings change.
fn cuts(fixtures: &UpgradeFixture, commit_mode: CommitMode) -> String {
    let mut told = String::new();
    for (server, fixture) in fixtures {
        let (newest, whole) = fixture.files.iter().rfind(|(name, _)| name.ends_with(".log")).unwrap();
        let mut before = String::new();
        for at in (0..whole.len()).step_by(CUT_EVERY) {
            let mut cut = fixtures.clone();
            cut.get_mut(server).unwrap().files.get_mut(newest).unwrap()[at..].fill(0);
            let found = match World::audit_fixture(&cut, commit_mode) {
                Ok(found) => format!("{:08x}", digest(&found.to_text())),
                Err(_) => "refused".to_owned(),
            };
            if found != before {
                writeln!(told, "{server} {at} {found}").unwrap();
                before = found;
            }
        }
    }
    told
}

#[test]
fn upgrade_fixtures_are_read_unchanged() {
    if std::env::var_os("UPDATE").is_some() {
        update();
    }
    let mut history = History::default();
    let mut differing = Vec::new();
    for entry in fs::read_dir(upgrades()).unwrap() {
        let (directory, from) = entry.map(|entry| (entry.path(), entry.file_name().into_string().unwrap())).unwrap();
        let commit_mode = CommitMode::from_keyword(from.split_once('-').unwrap().1).unwrap();
        let servers = fs::read_dir(&directory).unwrap().map(|entry| entry.unwrap().path()).filter(|path| path.is_dir());
        let named = |path: PathBuf| (path.file_name().unwrap().to_str().unwrap().to_owned(), read(&path));
        let fixtures: UpgradeFixture = servers.map(named).collect();
        let found =
            World::audit_fixture(&fixtures, commit_mode).unwrap_or_else(|stuck| panic!("{from}: {stuck}")).to_text();
        for (name, found) in [(FOUND, found), (CUTS, cuts(&fixtures, commit_mode))] {
            let written = fs::read_to_string(directory.join(name)).unwrap();
            let (from, digest, written) = (format!("{from}/{name}"), digest(&found), digest(&written));
            if digest != written {
                differing.push(format!("{from} is now:\n{found}"));
            }
            history.push(0, "queues", EventKind::Audit(Finding::Upgraded { from, digest, written }));
        }
    }
    let report = check_history(&history);
    let verdict = report.verdicts.iter().find(|verdict| verdict.id == "A19").unwrap();
    assert!(verdict.wrong.is_empty(), "{}", differing.join("\n"));
    assert_eq!(verdict.checks, history.events.len() as u64);
    assert!(verdict.checks >= 2 * CommitMode::all().count() as u64, "{} files are there", verdict.checks);
}
