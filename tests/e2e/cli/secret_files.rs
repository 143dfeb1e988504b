//! Keys that come from files: `HANDFAST_KEY_FILE`, and the key of a remote in `HANDFAST_SECRETS`.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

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
