//! MariaDB statements that exceed the trigger's timeout, either waiting for locks or because they are slow (P22).

use std::time::Duration;

use handfast_client::Blame;
use handfast_temp_mariadb::MariadbServer;
use serde_json::json;

use crate::connectors::support::with_client;
use crate::harness::{Running, Server, until};
use crate::trigger::{dead_letters, with_queues};

const PARTS: u32 = 12;

fn with_totals() -> MariadbServer {
    let database = MariadbServer::start(&[]).unwrap();
    database.sql("create user clerk@'%'; grant all on shop.* to clerk@'%'").unwrap();
    database.sql("create table total (part int primary key, orders int)").unwrap();
    let rows: Vec<String> = (1..=PARTS).map(|part| format!("({part}, 0)")).collect();
    database.sql(&format!("insert into total values {}", rows.join(", "))).unwrap();
    database
}

/// `app` may see the transactions of all users, and `clerk` only his own.
fn users(database: &MariadbServer) -> [String; 2] {
    [database.url(), database.url().replace("app@", "clerk@")]
}

/// Sends orders 1 and 2, and starts a trigger that has two seconds for each.
fn start(url: &str, statement: &str) -> (Server, Running) {
    let server = with_queues("2");
    server.run(&["resource", "add", "ledger", "--database", url]).done();
    let trigger = "queue = \"orders\"\ntimeout = \"2s\"\n[database]\nresource = \"ledger\"\n";
    std::fs::write(server.path("trigger.toml"), format!("{trigger}statements = {}\n", json!([statement]))).unwrap();
    server.run_with(&["send", "orders", "--lines"], b"{\"id\":1}\n{\"id\":2}\n").ok();
    let running = Running::start(&mut server.command(&["trigger", "run", "trigger.toml", "--until-empty"]));
    (server, running)
}

/// Together the waits take longer than the statement may.
#[test]
fn p22_many_short_waits_for_locks_of_mariadb_never_count() {
    let database = with_totals();
    for url in users(&database) {
        database.sql("update total set orders = 0").unwrap();
        std::thread::scope(|scope| {
            for part in 1..=PARTS {
                let seconds = 0.4 * f64::from(part) + 0.5;
                let hold = format!(
                    "begin; update total set orders = 0 where part = {part}; select sleep({seconds}); rollback"
                );
                let database = &database;
                scope.spawn(move || database.sql(&hold).unwrap());
            }
            let (server, trigger) = start(&url, "update total set orders = orders + :id");
            let ended = trigger.end();
            assert_eq!((ended.code, dead_letters(&server).len()), (Some(0), 0), "{url}: {}", ended.stderr);
        });
        assert_eq!(database.sql("select sum(orders) from total").unwrap(), (3 * PARTS).to_string());
    }
}

/// No time limit of the database bounds this wait.
#[test]
fn p22_a_wait_for_a_named_lock_of_mariadb_never_counts() {
    let database = with_totals();
    std::thread::scope(|scope| {
        scope.spawn(|| database.sql("select get_lock('total', 9), sleep(12)").unwrap());
        std::thread::sleep(std::time::Duration::from_millis(300));
        let (server, trigger) = start(&database.url(), "select get_lock('total', 3600), :id");
        let ended = trigger.end();
        assert_eq!((ended.code, dead_letters(&server).len()), (Some(0), 0), "{}", ended.stderr);
    });
}

/// All the time another session waits for a row.
#[test]
fn p22_a_statement_that_is_slow_by_itself_at_mariadb_counts() {
    let database = with_totals();
    let slow = "update total set orders = benchmark(if(:id = 1, 10000000000, 1), sha2(part, 256)) where part = 1";
    let take = "set innodb_lock_wait_timeout = 600; begin; update total set orders = 1 where part = 2; do sleep(90)";
    std::thread::scope(|scope| {
        let others = [(); 2].map(|()| scope.spawn(|| database.sql(take)));
        for url in users(&database) {
            let (server, trigger) = start(&url, slow);
            let ended = trigger.end();
            let dead = dead_letters(&server);
            assert_eq!((ended.code, dead.len()), (Some(0), 1), "{url}: {}", ended.stderr);
            assert!(dead[0][0] == "{\"id\":1}" && dead[0][3].contains("did not finish within"), "{dead:?}");
        }
        assert!(others.iter().all(|other| !other.is_finished()));
        let kills = "select concat('kill ', id, ';') from information_schema.processlist \
                     where info = 'do sleep(90)' or info like 'update%part = 2'";
        database.sql(&database.sql(kills).unwrap()).unwrap();
    });
}

#[test]
fn a_missing_mysql_lock_wait_privilege_is_reported() {
    let (database, is_mysql) = (with_totals(), std::env::var_os("HANDFAST_MYSQL").is_some());
    let told = users(&database).map(|url| {
        let added = Server::start().run(&["resource", "add", "ledger", "--database", &url]);
        assert_eq!(added.code, Some(0), "{}", added.stderr);
        added.stderr.contains("GRANT SELECT ON performance_schema.data_lock_waits")
    });
    assert_eq!(told, [false, is_mysql]);
}

/// The queue would count an outage that repeats while other messages commit (P133).
#[test]
fn p191_a_conflict_of_a_trigger_counts_nothing() {
    let (server, database) = (with_queues("1"), MariadbServer::start(&[]).unwrap());
    let schema = "create table booking (id int);
delimiter //
        create procedure book(n int) if n = 1 and (select count(*) from booking) < 9
        then signal sqlstate 'HY000' set mysql_errno = 1020; else insert into booking values (n); end if//";
    database.sql(schema).unwrap();
    server.run(&["resource", "add", "ledger", "--database", &database.url()]).done();
    server.run_line("queue set orders --order key --max-abandoned 1").done();
    let orders = String::from_iter((1..=10).map(|id| format!("{{\"id\": {id}}}\n")));
    server.run_with(&["send", "orders", "--lines"], orders.as_bytes()).ok();
    super::run(&server, &["call book(:id)"]);
    assert_eq!(
        (database.sql("select count(*) from booking").unwrap().as_str(), dead_letters(&server).len()),
        ("10", 0)
    );
}

#[test]
fn p229_messages_wait_while_a_table_cannot_roll_back() {
    let (mut server, database) = (with_queues("1"), MariadbServer::start(&[]).unwrap());
    database.sql("create table history (id int) engine = MyISAM").unwrap();
    let add = ["resource", "add", "ledger", "--database", &database.url()];
    assert!(server.run(&add).refused(1).contains("`shop`.`history`"));
    database.sql("alter table history engine = InnoDB").unwrap();
    server.run(&add).done();

    database.sql("alter table history engine = MyISAM").unwrap();
    let resource = |server: &Server| server.run_line("resource list --output json").json()[0].take();
    let is_refused = |resource: &serde_json::Value| resource["problem"].to_string().contains("`shop`.`history`");
    until("the health check fails", || is_refused(&resource(&server)));
    server.restart();
    until("the attach is followed by the refusal", || {
        let resource = resource(&server);
        assert_eq!(resource["attached"], false);
        is_refused(&resource)
    });
    server.run(&["send", "orders", "{\"id\": 1}"]).ok();
    with_client(&server, async |handfast| {
        let (mut tx, _) = handfast.begin_receive("orders", Duration::from_secs(30)).await.unwrap().unwrap();
        let error = tx.mysql("ledger").await.unwrap_err();
        assert!(error.to_string().contains("ENGINE = InnoDB"), "{error}");
        tx.abandon_for(&error).await.unwrap();
    });

    database.sql("alter table history comment 'needs no rollback'").unwrap();
    until("the health check passes", || !is_refused(&resource(&server)));
    super::write(&server, &["insert into history values (:id)"]);
    server.run_line("trigger run trigger.toml --until-empty").done();
    assert_eq!((database.sql("select id from history").unwrap().as_str(), dead_letters(&server).len()), ("1", 0));
}

#[test]
fn p244_rows_that_a_rollback_leaves_make_a_dead_letter_and_pause_the_queue() {
    let (server, database) = (with_queues("5"), MariadbServer::start(&[]).unwrap());
    let schema = "create database archive; create table archive.history (id int) engine = MyISAM;
        create table booking (id int check (id > 2));
        create procedure note(id int) insert into archive.history values (id);
        create user clerk; grant all on shop.* to clerk";
    database.sql(schema).unwrap();
    server.run(&["resource", "add", "ledger", "--database", &database.url().replace("app@", "clerk@")]).done();
    for order in ["{\"id\": 1}", "{\"id\": 2}"] {
        server.run(&["send", "orders", order]).ok();
    }
    server.run(&["send", "shipments", "lamp"]).ok();
    with_client(&server, async |handfast| {
        let (mut tx, _) = handfast.begin_receive("orders", Duration::from_secs(30)).await.unwrap().unwrap();
        let _of_another_handler = handfast.begin_receive("shipments", Duration::from_secs(30)).await.unwrap().unwrap();
        tx.mysql("ledger").await.unwrap().exec_drop("call note(1)", ()).await.unwrap();
        assert!(matches!(tx.rollback(Blame::None).await.unwrap(), Blame::Reject { .. }));
    });
    let is_paused =
        |queue| server.run(&["queue", "show", queue, "--output", "json"]).json().to_string().contains("\"receives\"");
    assert!(is_paused("orders") && !is_paused("shipments"));

    server.run_line("queue resume orders").done();
    super::write(&server, &["call note(:id)", "insert into booking values (:id)"]);
    server.run_line("trigger run trigger.toml --until-empty");
    assert!(is_paused("orders"));
    assert_eq!(database.sql("select group_concat(id) from archive.history").unwrap(), "1,2");
    assert_eq!(dead_letters(&server).iter().filter(|[.., error]| error.contains("those rows remain")).count(), 2);
}
