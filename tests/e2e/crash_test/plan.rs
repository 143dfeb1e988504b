//! `handfast crash-test --plan`, with triggers and shell scripts as the application.

use std::fs;
use std::process::{Command, Stdio};

use handfast_test_disks::memory_directory;
use serde_json::{Value, json};
use tempfile::TempDir;

use super::{PROGRAM, crash_test};
use crate::harness::{processes_in, until};

const INPUT: &str = "inputs = [{ queue = 'orders', file = 'orders.csv' }]\n";

const BOOK: &str = "queue = 'orders'\ndatabase.resource = 'shop'\nsend.queue = 'booked'\n\
                    database.statements = ['insert into booking (article) values (:article)']\n";

/// A directory with six orders, the trigger `book.toml`, and this plan.
fn project(plan: &str) -> TempDir {
    let dir = memory_directory();
    let files = [
        ("orders.csv", "article\nlamp\ndesk\nchair\nshelf\nrug\nbed\n"),
        ("book.toml", BOOK),
        ("plan.toml", &format!("settle-time = '300ms'\n{INPUT}{plan}")),
    ];
    files.iter().for_each(|(name, text)| fs::write(dir.path().join(name), text).unwrap());
    dir
}

fn run(dir: &TempDir, kills: &str) -> (Option<i32>, Value) {
    let result = crash_test(dir.path(), &["--plan", "plan.toml", "--kills", kills, "--seed", "1"]);
    assert_eq!(processes_in(dir.path()), 0);
    result
}

#[test]
fn two_programs_behind_scripts_pass_in_order() {
    let dir = project(
        "definitions = 'definitions.toml'
         databases.shop = { engine = 'sqlite', schema = 'schema.sql' }
         programs.book.command = 'handfast trigger run book.toml; echo ended'
         programs.ship.command = 'setsid handfast trigger run ship.toml &'
         results = [
             { query = 'select article from booking order by rowid', ordered = true },
             { queue = 'shipments', ordered = true },
         ]",
    );
    let definitions = "users.till = {}\nqueues.booked.permissions.till = ['WriteMessage']\n\
                       resources.shop = { kind = 'sqlite-marker', address = '/nowhere/shop.db' }";
    fs::write(dir.path().join("definitions.toml"), definitions).unwrap();
    fs::write(dir.path().join("schema.sql"), "create table booking (article text)").unwrap();
    fs::write(dir.path().join("ship.toml"), "queue = 'booked'\nsend.queue = 'shipments'").unwrap();
    let (code, report) = run(&dir, "4");
    assert_eq!((code, &report["verdict"]), (Some(0), &json!("passed")), "{report:#}");
    let rows: Vec<&Value> = report["results"].as_array().unwrap().iter().map(|result| &result["rows"]).collect();
    assert_eq!((rows, report["kills"].as_array().unwrap().len()), (vec![&json!(6), &json!(6), &json!(0)], 4));
    assert!(!dir.path().join("report/run").exists());
    // The first program is suspended for this kill, and the second has to go on.
    let is_stepped =
        |kill: &Value| kill["processes"] == json!(["book"]) && kill["moment"].as_str().unwrap().contains("a commit");
    assert!(report["kills"].as_array().unwrap().iter().any(is_stepped), "{report:#}");
}

#[test]
fn a_receive_that_commits_before_the_work_fails_with_its_row_and_its_kill() {
    let dir = project(
        "stall-timeout = '3s'
         programs.worker.command = 'sh worker.sh'
         results = [{ command = 'cat $TEST_DIR/done' }]",
    );
    let worker = r#"while :; do order=$(handfast receive orders --wait 9s) && echo "$order" >>$TEST_DIR/done; done"#;
    fs::write(dir.path().join("worker.sh"), worker).unwrap();
    let (code, report) = run(&dir, "2");
    assert_eq!(
        (code, &report["verdict"], &report["nearest_kills"][0]),
        (Some(1), &json!("failed"), &json!(1)),
        "{report:#}"
    );
    assert_eq!(report["differences"][0]["missing"], json!({ "count": 1, "rows": [{ "line.article": "\"shelf\"" }] }));
    assert!(!dir.path().join("report/run/1/servers/server/data").exists());
    let text = fs::read_to_string(dir.path().join("report/report.txt")).unwrap();
    assert!(text.contains("during lines 5 to 7 of orders.csv") && text.contains("seed 1"), "{text}");
}

/// The relay sends each row of a table, and deletes it afterwards.
#[test]
#[ignore = "nightly: it needs several runs"]
fn nightly_a_relay_that_sends_outside_of_a_transaction_fails_behind_a_right_program() {
    let dir = project(
        r#"programs.book.command = 'handfast trigger run book.toml'
           programs.relay.command = 'sh relay.sh'
           databases.shop = { engine = 'sqlite', schema = 'schema.sql' }
           results = [{ queue = 'booked' }, { queue = 'shipments' }]"#,
    );
    let relay = r#"sql() { sqlite3 -cmd '.timeout 9000' "$TEST_SHOP_PATH" "$1"; }
        handfast queue create idle; handfast receive idle --wait 1h &
        while :; do
            next=$(sql 'select min(article) from booking')
            if [ -z "$next" ]; then sleep 0.05; continue; fi
            handfast send shipments "$next" && sql "delete from booking where article = '$next'"
        done"#;
    fs::write(dir.path().join("relay.sh"), relay).unwrap();
    fs::write(dir.path().join("schema.sql"), "create table booking (article text)").unwrap();
    let (code, report) = run(&dir, "12");
    assert_eq!((code, &report["differences"][0]["doubled"]["count"]), (Some(1), &json!(1)), "{report:#}");
}

#[test]
fn a_program_that_does_not_start_again_fails() {
    let dir = project(
        "stall-timeout = '4s'
         programs.worker.command = 'mkdir $TEST_DIR/lock && handfast trigger run ship.toml'
         results = [{ queue = 'shipments' }]",
    );
    fs::write(dir.path().join("ship.toml"), "queue = 'orders'\nsend.queue = 'shipments'").unwrap();
    let (code, report) = run(&dir, "1");
    assert_eq!((code, &report["nearest_kills"][0]), (Some(1), &json!(1)), "{report:#}");
    assert!(report["problem"].as_str().unwrap().contains("queue orders still has"), "{report:#}");
    assert!(report["output"][0]["text"].as_str().unwrap().contains("File exists"), "{report:#}");
}

#[test]
fn a_program_that_exits_or_never_connects_is_reported_with_its_output() {
    for (command, problem) in [("exit 3", "worker has ended with exit status: 3"), ("sleep 600", "has not connected")] {
        let program = format!("programs.worker.command = 'echo no configuration; {command}'");
        let dir = project(&format!("connect-timeout = '500ms'\n{program}\nresults = [{{ queue = 'shipments' }}]"));
        let (code, report) = run(&dir, "1");
        assert_eq!((code, &report["output"][0]["text"]), (Some(4), &json!("no configuration")), "{report:#}");
        assert!(report["problem"].as_str().unwrap().contains(problem), "{report:#}");
    }
}

#[test]
fn a_result_that_is_empty_or_varies_is_inconclusive() {
    let plan = |engine: &str, query: &str| {
        let dir = project(&format!(
            "databases.shop = {{ engine = '{engine}', schema = 'schema.sql' }}
             programs.worker.command = 'handfast trigger run book.toml'
             results = [{{ query = '{query}' }}, {{ queue = 'booked' }}]"
        ));
        let table = "create table booking (id serial, article text, at timestamp(6) default current_timestamp)";
        fs::write(dir.path().join("schema.sql"), table).unwrap();
        run(&dir, "2")
    };
    let (code, report) = plan("sqlite", "select * from booking where false");
    assert!(code == Some(4) && report["problem"].as_str().unwrap().contains("is empty"), "{report:#}");
    for engine in ["postgres", "mariadb"].into_iter().take(crate::harness::sized(1, 2)) {
        let (code, report) = plan(engine, "select * from booking");
        assert_eq!((code, &report["unstable"][0]["columns"]), (Some(4), &json!(["at", "id"])), "{report:#}");
    }
}

#[test]
fn a_heartbeat_does_not_hide_a_stall() {
    let dir = project(
        "stall-timeout = '1s'
         programs.worker.command = 'while handfast send beats beat; do handfast receive shipments --wait 300ms; done'
         results = [{ queue = 'beats' }, { queue = 'shipments' }]",
    );
    // The second test replaces the files of the first.
    for (code, report) in [run(&dir, "1"), run(&dir, "1")] {
        assert!(
            code == Some(4) && report["problem"].as_str().unwrap().contains("queue orders still has 6"),
            "{report:#}"
        );
    }
}

#[test]
fn a_mistake_in_a_named_file_or_in_the_setup_is_refused_with_its_line() {
    let table = [
        ("definitions = 'none.toml'", "plan.toml, line 5: none.toml: No such file"),
        ("definitions = 'remote.toml'", "line 5: remote.toml: the remote berlin needs [servers.berlin]"),
        ("databases.shop = { engine = 'sqlite', schema = 'orders.csv' }", "line 5: orders.csv: "),
        ("setup = ['echo $TEST_SHOP_URL']", "TEST_SHOP_URL"),
        ("setup = ['touch own.db; handfast resource add own --sqlite own.db']", "line 5: setup has registered own"),
    ];
    for (line, error) in table {
        let dir = project(&format!("programs.worker.command = 'true'\nresults = [{{ queue = 'shipments' }}]\n{line}"));
        fs::write(dir.path().join("remote.toml"), "remotes.berlin.url = 'http://127.0.0.1:1'").unwrap();
        let ended =
            Command::new(PROGRAM).args(["crash-test", "--plan", "plan.toml"]).current_dir(&dir).output().unwrap();
        let stderr = String::from_utf8_lossy(&ended.stderr);
        assert!(ended.status.code() == Some(2) && stderr.contains(error), "{line}: {stderr}");
    }
}

#[test]
fn no_process_is_left_when_the_test_itself_is_killed() {
    let dir = project(
        "programs.worker.command = '(setsid sleep 600 &); touch started; sleep 600'
         results = [{ queue = 'shipments' }]",
    );
    for (option, value) in [("--plan", "plan.toml"), ("--program", "sh -c 'sleep 600 & touch started; wait'")] {
        let mut command = Command::new(PROGRAM);
        let mut test =
            command.args(["crash-test", option, value]).current_dir(&dir).stderr(Stdio::null()).spawn().unwrap();
        until("the program has started", || fs::remove_file(dir.path().join("started")).is_ok());
        test.kill().and_then(|()| test.wait()).unwrap();
        until("all processes have ended", || processes_in(dir.path()) == 0);
    }
}
