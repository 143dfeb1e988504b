//! Checks that a script and a trigger file written against commit 61d1deb still work.

use std::path::PathBuf;
use std::process::Command;

use crate::harness::{Run, Server};

fn file(name: &str) -> PathBuf {
    std::path::absolute("tests/compatibility/61d1deb").unwrap().join(name)
}

#[test]
fn a_script_with_curl_works() {
    let server = Server::start();
    let run = Run::of(Command::new(file("curl.sh")).arg(server.url()).current_dir(server.path("")));
    assert_eq!(run.done(), std::fs::read_to_string(file("curl.out")).unwrap());
}

#[test]
fn a_trigger_file_has_its_effect() {
    let server = Server::start();
    let ledger = rusqlite::Connection::open(server.path("ledger.db")).unwrap();
    let tables = "create table booking (id integer, city text, amount text, note text, lines text, is_large integer);
                  create table balance (customer text primary key, amount real);
                  create table stock (article text, pieces integer);
                  insert into stock values ('815', 9), ('0815', 9)";
    ledger.execute_batch(tables).unwrap();
    server.run(&["resource", "add", "ledger", "--sqlite", server.path("ledger.db").to_str().unwrap()]).done();
    server.run(&["queue", "create", "orders", "--max-attempts", "1"]).done();
    server.run(&["queue", "create", "shipments"]).done();
    let orders = r#"{"Order No.": 1, "customer": {"name": "Ann", "city": "Ghent"}, "amount": 12.50, "lines": [1], "article": 815}
        {"Order No.": 2}
        {"order no.": 3, "customer": {"name": "Ann", "city": null}, "amount": 200, "lines": [], "article": "0815", "note": "fast"}"#;
    server.run_with(&["send", "orders", "--lines", "--json"], orders.as_bytes()).done();
    server.run(&["trigger", "run", file("trigger.toml").to_str().unwrap(), "--until-empty"]).done();

    let all = "select group_concat(concat_ws(' ', id, city, amount, note, lines, is_large), '; '),
                      (select concat_ws(' ', customer, amount) from balance), (select group_concat(pieces) from stock) from booking";
    let found: [String; 3] = ledger.query_row(all, [], |row| Ok([row.get(0)?, row.get(1)?, row.get(2)?])).unwrap();
    assert_eq!(found, ["1 Ghent 12.50 [1] 0; 3 200 fast [] 1", "Ann 212.5", "8,8"]);
    assert_eq!([&server.queue("shipments")["messages"], &server.queue("dead-letter")["messages"]], [2, 1]);
}
