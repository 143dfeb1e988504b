//! Backs up a server and its database while the trigger is stopped, then restores both.

use rustix::process::Signal;
use serde_json::json;

use handfast_test_disks::copy_directory;

use crate::cli::terminal::at_terminal;
use crate::harness::{Running, Server, handfast, http_get, until};
use crate::http::request;
use crate::trigger::sqlite::with_ledger;
use crate::trigger::{problem, run, summary, write};

const ORDERS: u32 = 200;
const STATEMENTS: [&str; 1] = ["insert into booking (id) values (:id)"];

fn booked(ledger: &rusqlite::Connection) -> u32 {
    ledger.query_row("select count(*) from booking", [], |row| row.get(0)).unwrap()
}

#[test]
fn a_joint_backup_restores_consistently() {
    let (server, ledger) = with_ledger("5", "create table booking (position integer primary key, id integer)");
    let orders: Vec<String> = (0..ORDERS).map(|id| format!("{{\"id\":{id}}}")).collect();
    server.run_with(&["send", "orders", "--lines"], orders.join("\n").as_bytes()).ok();
    write(&server, &STATEMENTS);
    let trigger = Running::start(&mut server.command(&["trigger", "run", "trigger.toml"]));
    until("some are booked", || booked(&ledger) > 20);
    trigger.signal(Signal::TERM);
    assert_eq!(trigger.finish().code, Some(0));
    let then = booked(&ledger);
    assert!(then < ORDERS, "the trigger was too fast");
    server.run(&["backup", "b"]).ok();
    ledger.execute("vacuum into ?1", [server.path("copy.db").to_str().unwrap()]).unwrap();
    // Both go on, and all of that is lost.
    run(&server, &STATEMENTS);
    assert_eq!(booked(&ledger), ORDERS);

    drop(ledger);
    let before = server.into_directory();
    let restore = |verdict: &str| {
        let directory = tempfile::tempdir().unwrap();
        copy_directory(&before.path().join("b"), &directory.path().join("data")).unwrap();
        let restored = Server::start_on(handfast, directory);
        until(verdict, || problem(&restored).contains(verdict));
        restored
    };
    refuses_an_incomplete_log(&restore("commits that this server lacks"), ORDERS - then);

    for of_old_file in ["ledger.db-wal", "ledger.db-shm"] {
        std::fs::remove_file(before.path().join(of_old_file)).ok();
    }
    std::fs::rename(before.path().join("copy.db"), before.path().join("ledger.db")).unwrap();
    let restored = restore("ledger has no commit that this server lacks");
    assert!(!problem(&restored).contains("can repeat"));
    // A script may repeat the command.
    for _ in 0..2 {
        assert!(restored.run(&["resource", "adopt", "ledger", "--if-complete"]).ok().contains("no commit"));
    }
    assert_eq!(run(&restored, &STATEMENTS), summary(u64::from(ORDERS - then), 0, 0));

    let ledger = rusqlite::Connection::open(before.path().join("ledger.db")).unwrap();
    let mut statement = ledger.prepare("select id from booking order by position").unwrap();
    let ids: Vec<u32> = statement.query_map([], |row| row.get(0)).unwrap().map(Result::unwrap).collect();
    assert_eq!(ids, (0..ORDERS).collect::<Vec<u32>>());
    assert_eq!(restored.queue("orders")["messages"], 0);
    assert_eq!(restored.bodies("shipments"), orders);
    assert_eq!(restored.run(&["transaction", "list", "--output", "json"]).json(), json!([]));
}

fn refuses_an_incomplete_log(restored: &Server, missing: u32) {
    restored.run(&["send", "orders", "new"]).ok();
    let refused = restored.run(&["resource", "adopt", "ledger", "--if-complete"]);
    assert!(refused.code == Some(1) && refused.stderr.contains(&format!("at least {missing} commits")), "{refused:?}");
    let warning = format!("up to {missing} in orders. ");
    assert!(http_get(restored.address(), "/resource?name=ledger").contains(&warning));
    let declined = at_terminal(restored, "resource adopt ledger", "\n");
    assert!(declined.code == Some(1) && declined.text().contains(&warning), "{}", declined.text());
    let in_script = restored.run(&["resource", "adopt", "ledger"]);
    assert!(in_script.code == Some(1) && in_script.stderr.contains("pass --force"), "{in_script:?}");
    assert!(request(restored, "POST /v1/resources/ledger/adopt", "").refused(400).1.contains("force-adopt"));

    let problem = problem(restored);
    let suggested: Vec<&str> = problem.split('`').nth(1).unwrap().split(' ').skip(1).collect();
    restored.run(&["queue", "create", "orders-held"]).ok();
    restored.run(&suggested).ok();
    assert_eq!(restored.bodies("orders"), ["new"]);
    let adopted = restored.run(&["resource", "adopt", "ledger"]);
    assert!(adopted.code == Some(0) && !adopted.stderr.contains("can repeat"), "{adopted:?}");
    assert_eq!(restored.run(&["resource", "adopt", "ledger", "--if-complete"]).code, Some(1));
}
