//! Keys that come from files: `HANDFAST_KEY_FILE`, a `key-file`, and those in `HANDFAST_SECRETS`.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use handfast_temp_postgres::{Options, PostgresServer};

use crate::harness::{Program, Run, Running, Server, handfast, until};

fn save(path: &Path, text: &str, mode: u32) {
    let new = path.with_extension("new");
    fs::write(&new, text).unwrap();
    fs::set_permissions(&new, PermissionsExt::from_mode(mode)).unwrap();
    fs::rename(new, path).unwrap();
}

fn key(server: &Server, args: &[&str]) -> String {
    server.run(&[args, &["--output", "json"]].concat()).json()["key"].as_str().unwrap().to_owned()
}

#[test]
fn the_access_key_comes_from_a_file() {
    let server = Server::start();
    let (shop, file) = (key(&server, &["user", "add", "shop"]), server.path("shop.key"));
    let list =
        |key: &str| Run::of(server.command(&["user", "list"]).env("HANDFAST_KEY_FILE", &file).env("HANDFAST_KEY", key));
    assert!(list("").refused(1).contains("shop.key: No such file"));
    for (text, mode, words) in [
        (format!("{shop}\r\n"), 0o444, "shop may not see users"),
        (shop.clone(), 0o666, "shop.key: other users can write to it"),
        (shop[1..].to_owned(), 0o600, "shop.key: it does not hold a key"),
    ] {
        save(&file, &text, mode);
        let refused = list("");
        assert!(refused.refused(1).contains(words) && !refused.stderr.contains(&shop[4..]), "{}", refused.stderr);
    }
    assert!(list(&shop).refused(1).contains("HANDFAST_KEY is set too"));
    let confused = Run::of(server.command(&["user", "list"]).env("HANDFAST_KEY_FILE", &shop));
    assert!(confused.refused(1).contains("not the path of a file") && !confused.stderr.contains(&shop));
}

#[test]
fn a_replaced_secret_file_is_used_by_the_next_connection() {
    let berlin = Server::start().with_queues(&["shipments"]);
    let first = key(&berlin, &["user", "add", "plant", "--administrator"]);
    let secrets = tempfile::tempdir().unwrap();
    let store =
        |key: &str, address: &str| save(&secrets.path().join("berlin"), &format!("http://:{key}@{address}\n"), 0o444);
    store(&first, "other.example:1801");
    let variables = vec![("CREDENTIALS_DIRECTORY".to_owned(), secrets.path().to_str().unwrap().to_owned())];
    let program = Program { launcher: handfast, flags: Vec::new(), variables };
    let plant = Server::launch(program, tempfile::tempdir().unwrap(), "127.0.0.1:0", None);
    plant.run(&["remote", "add", "berlin", &berlin.url()]).done();
    let tested = plant.run(&["remote", "test", "berlin"]);
    let both = format!("it is for http://other.example:1801, and berlin is registered for {}", berlin.url());
    assert!(tested.code == Some(1) && tested.text().contains(&both), "{}", tested.text());

    let arrives = |body: &str| {
        plant.run(&["send", "shipments@berlin", body]).done();
        plant.run(&["remote", "retry", "berlin"]).done();
        until("the message arrives", || berlin.bodies("shipments").contains(&body.to_owned()));
    };
    store(&first, berlin.address());
    arrives("one");
    let id = berlin.run(&["user", "list", "--output", "json"]).json()[0]["keys"][0]["id"].as_str().unwrap().to_owned();
    store(&key(&berlin, &["user", "key", "plant"]), berlin.address());
    berlin.run(&["user", "drop-key", "plant", &id]).done();
    arrives("two");
    assert!(!plant.log().contains(&first));
}

#[test]
fn a_running_trigger_follows_the_rotation_of_its_key() {
    let server = Server::start().with_queues(&["orders", "shipments"]);
    let file = server.path("shop.key");
    save(&file, &key(&server, &["user", "add", "shop", "--administrator"]), 0o600);
    fs::write(server.path("move.toml"), "queue = 'orders'\n[send]\nqueue = 'shipments'\n").unwrap();
    let trigger = Running::start(server.command(&["trigger", "run", "move.toml"]).env("HANDFAST_KEY_FILE", &file));
    server.run_all(&["send orders 1"]);
    server.arrived("shipments", 1);

    let users = server.run_line("user list --output json").json();
    let old = &users.as_array().unwrap().iter().find(|user| user["name"] == "shop").unwrap()["keys"][0]["id"];
    save(&file, &key(&server, &["user", "key", "shop"]), 0o600);
    server.run_all(&[&format!("user drop-key shop {}", old.as_str().unwrap()), "send orders 2"]);
    server.arrived("shipments", 2);
    trigger.kill();
}

#[test]
fn s41_a_new_key_may_reach_the_trigger_before_the_server() {
    let directory = tempfile::tempdir().unwrap();
    let [definitions, of_server, of_trigger] =
        ["all.toml", "server.key", "own.key"].map(|name| directory.path().join(name));
    let [old, new] = ["a", "b"].map(|digit| format!("hfk_{}", digit.repeat(64)));
    let text =
        "[queues.orders]\n[queues.shipments]\n[users.shop]\ngroups = ['administrators']\nkey-file = 'server.key'";
    save(&definitions, text, 0o600);
    save(&of_server, &old, 0o600);
    save(&of_trigger, &old, 0o600);
    let mut server = Server::start_with(&["--definitions", definitions.to_str().unwrap()]);
    fs::write(server.path("move.toml"), "queue = 'orders'\n[send]\nqueue = 'shipments'\n").unwrap();
    let trigger =
        Running::start(server.command(&["trigger", "run", "move.toml"]).env("HANDFAST_KEY_FILE", &of_trigger));
    server.run_all(&["send orders 1"]);
    server.arrived("shipments", 1);

    save(&of_trigger, &new, 0o600);
    server.restart();
    server.run_all(&["send orders 2"]);
    server.arrived("shipments", 2);

    let users = server.run_line("user list --output json").json();
    let id = &users.as_array().unwrap().iter().find(|user| user["name"] == "shop").unwrap()["keys"][0]["id"];
    save(&of_server, &new, 0o600);
    let is_known = || Run::of(server.command(&["queue", "list"]).env("HANDFAST_KEY", &new)).code == Some(0);
    until("the running server has added the new key", is_known);
    server.run_all(&[&format!("user drop-key shop {}", id.as_str().unwrap()), "send orders 3"]);
    server.arrived("shipments", 3);
    trigger.kill();
}

#[test]
fn s42_a_secret_file_changes_the_user_of_a_running_server_and_trigger() {
    let (postgres, secrets) = (PostgresServer::start(Options::default()).unwrap(), tempfile::tempdir().unwrap());
    let sql = |text: &str| postgres.psql(text).unwrap();
    sql("CREATE ROLE blue LOGIN IN ROLE handfast; CREATE ROLE green LOGIN IN ROLE blue");
    sql("CREATE TABLE booking (id int, login text DEFAULT session_user)");
    let store = |user: &str| {
        save(&secrets.path().join("shop"), &postgres.url().replace("handfast@", &format!("{user}:s3cret@")), 0o600);
    };
    let variables = vec![("HANDFAST_SECRETS".to_owned(), secrets.path().to_str().unwrap().to_owned())];
    let server = Server::start_program(Program { launcher: handfast, flags: Vec::new(), variables });
    let add = format!("resource add shop --postgres {}", postgres.url().replace("handfast@", ""));
    let is_refused = |line: &str, words: &str| {
        let run = server.run_line(line);
        assert!(run.code == Some(1) && run.stderr.contains(words), "{run:?}");
    };
    is_refused(&add, "the address of shop has no user");
    store("blue");
    is_refused(&format!("{add} --two-phase"), "a two-phase resource keeps one");
    is_refused(&add.replace("127.0.0.1", "localhost"), "no password was sent");
    server.run_all(&[&add, "queue create orders", r#"send orders {"id":1}"#]);
    let job = "queue = 'orders'\n[database]\nresource = 'shop'\nstatements = ['insert into booking values (:id)']\n";
    fs::write(server.path("book.toml"), job).unwrap();
    let trigger =
        Running::start(server.command(&["trigger", "run", "book.toml"]).env("HANDFAST_SECRETS", secrets.path()));
    let booked = || sql("SELECT string_agg(id || ' ' || login, ', ' ORDER BY id) FROM booking");
    until("the first user books", || booked() == "1 blue");

    store("green");
    sql("ALTER ROLE blue NOLOGIN");
    sql("SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = 'blue'");
    server.run_all(&[r#"send orders {"id":2}"#]);
    until("the second user books", || booked() == "1 blue, 2 green");
    assert!(server.run_line("resource test shop").text().contains("as user green"));
    trigger.kill();
}
