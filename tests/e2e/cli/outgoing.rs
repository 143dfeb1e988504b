//! Permissions on outgoing queues (S25).

use serde_json::{Value, json};

use crate::harness::{Run, Server, free_port};

/// A server with a paused remote `berlin`.
fn with_remote() -> Server {
    let server = Server::start();
    server.run(&["remote", "add", "berlin", &format!("http://127.0.0.1:{}", free_port())]).done();
    server.run(&["remote", "pause", "berlin"]).done();
    server
}

/// Adds a user, and returns a function that runs commands with its key.
fn user<'a>(server: &'a Server, name: &str) -> impl Fn(&[&str]) -> Run + use<'a> {
    let key = server.add_user(&[name]);
    move |args| Run::of(server.command(args).env("HANDFAST_KEY", &key))
}

fn rights(server: &Server) -> Value {
    let lines = server.run(&["queue", "rights", "payroll@berlin", "--output", "json"]).json();
    lines.as_array().unwrap().iter().map(|line| json!([line["name"], line["rights"]])).collect()
}

#[test]
fn only_a_grant_lets_a_user_send_and_nothing_else() {
    let server = with_remote();
    let guest = user(&server, "guest");
    let attempts: [&[&str]; 2] = [
        &["queue", "set", "payroll@berlin", "--ttbr", "1ms"],
        &["queue", "grant", "payroll@berlin", "guest", "FullControl"],
    ];
    attempts.iter().for_each(|args| assert_eq!(guest(args).code, Some(1), "{args:?}"));
    assert_eq!(guest(&["send", "payroll@berlin", "0"]).code, Some(1));
    server.run(&["queue", "grant", "payroll@berlin", "guest", "WriteMessage"]).done();
    guest(&["send", "payroll@berlin", "1"]).done();
    guest(&["send", "payroll@berlin", "2"]).done();
    let later: [&[&str]; 2] = [&["peek", "payroll@berlin"], &["queue", "purge", "payroll@berlin", "--discard"]];
    attempts.iter().chain(&later).for_each(|args| assert_eq!(guest(args).code, Some(1), "{args:?}"));
    assert_eq!(rights(&server), json!([["administrators", ["FullControl"]], ["guest", ["WriteMessage"]]]));
    assert_eq!(server.queue("payroll@berlin")["messages"], 2);
}

#[test]
fn an_outgoing_queue_is_granted_before_its_first_message() {
    let mut server = with_remote();
    assert_eq!(rights(&server), json!([["administrators", ["FullControl"]]]));
    {
        let (office, guest) = (user(&server, "office"), user(&server, "guest"));
        server.run(&["user", "revoke", "office", "CreateQueue"]).done();
        server.run(&["queue", "grant", "payroll@berlin", "office", "WriteMessage"]).done();
        assert_eq!(guest(&["send", "payroll@berlin", "1"]).code, Some(1));
        office(&["send", "payroll@berlin", "2"]).done();
    }
    server.restart();
    assert_eq!(rights(&server), json!([["administrators", ["FullControl"]], ["office", ["WriteMessage"]]]));
}
