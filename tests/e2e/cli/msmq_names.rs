//! MSMQ's path names and format names in commands and over HTTP, and the server's own names.

use serde_json::json;

use crate::harness::Server;
use crate::http::request;

fn start_central() -> Server {
    Server::start_with(&["--name", "central", "--host-name", "mq.example.org"])
}

#[test]
fn commands_take_path_names_and_lists_and_show_handfasts_names() {
    let server = Server::start();
    server.run(&["queue", "create", r".\private$\failed"]).ok();
    server.run(&["queue", "create", r".\private$\orders", "--journal", "1h", "--dead-letter", r".\failed"]).ok();
    server.run(&["queue", "create", "FormatName:DIRECT=HTTP://localhost/msmq/audit"]).ok();
    assert_eq!(server.queue("orders")["dead_letter"], "failed");

    let both = r"FormatName:DIRECT=OS:.\private$\orders,audit";
    let sent = server.run(&["send", both, "one", "--response-queue", r".\audit", "--output", "json"]).json();
    assert_eq!((&sent["queue"], &sent["sent"]), (&json!("orders,audit"), &json!(1)));
    server.run_with(&["send", both, "--lines"], b"two\nthree\n").ok();
    assert!(server.run(&["send", "orders,none", "never"]).refused(1).contains("queue none does not exist"));
    for queue in [r".\orders", "audit"] {
        assert_eq!(server.bodies(queue), ["one", "two", "three"]);
    }
    assert_eq!(server.run(&["receive", r"DIRECT=TCP:127.0.0.1\private$\orders"]).ok(), "one\n");
    assert_eq!(server.bodies(r".\private$\orders\Journal$"), ["one"]);
    assert_eq!(server.queue(r".\XactDeadletter$")["name"], "dead-letter");

    assert_eq!(request(&server, "POST /v1/queues/.%5Cprivate$%5Cfailed/messages", "web").status, 201);
    assert_eq!(server.bodies("failed"), ["web"]);
    assert!(request(&server, "POST /v1/queues/orders,audit/messages", "never").refused(400).1.contains("one queue"));

    server.run(&["queue", "create", r".\private$\orders;poison"]).ok();
    server.run(&["queue", "move", "orders", "orders;Poison", "--count", "1"]).done();
    assert_eq!(request(&server, "POST /v1/queues/orders%3Bpoison/messages", "web").status, 201);
    assert_eq!(server.bodies("orders~poison"), ["two", "web"]);
    assert_eq!(server.bodies("orders"), ["three"]);

    let refused: [(&[&str], i32, &str); 9] = [
        (&["send", "FormatName:DL=0", "x"], 2, "Active Directory"),
        (&["send", "Label:orders", "x"], 1, "Active Directory"),
        (&["send", "orders,", "x"], 2, "element 2: it is empty"),
        (&["send", r"paris\private$\orders", "x"], 1, "handfast remote add paris URL"),
        (&["send", ".private$orders", "x"], 1, "single quotes"),
        (&["send", "orders,audit", "x", "--producer", "p"], 1, "takes one queue"),
        (&["queue", "show", ".private$orders"], 1, "single quotes"),
        (&["receive", "orders,audit"], 2, "takes one queue"),
        (&["peek", "orders;DEADXACT"], 2, "a subqueue's name"),
    ];
    for (args, code, expected) in refused {
        let run = server.run(args);
        assert!(run.code == Some(code) && run.stderr.contains(expected), "{args:?}: {:?} {}", run.code, run.stderr);
    }
}

#[test]
fn the_servers_own_name_means_a_local_queue_unless_a_remote_has_it() {
    let server = start_central();
    server.run(&["queue", "create", r"CENTRAL\private$\orders", "--journal", "1h"]).ok();
    server.run(&["send", r"mq.example.org\orders", "one", "--response-queue", "orders@central"]).ok();
    assert_eq!(server.run(&["peek", "orders", "--output", "json"]).json()[0]["response_queue"], "orders");
    assert_eq!(server.run(&["receive", r"central\private$\orders"]).ok(), "one\n");
    assert_eq!(server.bodies(r"central\private$\orders;JOURNAL"), ["one"]);

    server.run(&["queue", "create", "audit", "--dead-letter", r"central\private$\orders"]).ok();
    server.run(&["queue", "create", "returns"]).ok();
    server.run(&["queue", "set", "returns", "--dead-letter", r"central\private$\orders"]).done();
    for queue in ["audit", "returns"] {
        assert_eq!(server.queue(queue)["dead_letter"], "orders");
    }

    // Without an address, the remote's messages stay in their outgoing queue.
    server.run(&["remote", "add", "mq-example-org"]).done();
    server.run(&["send", r"mq.example.org\orders", "two"]).done();
    assert_eq!((server.bodies("orders").len(), server.bodies("orders@mq-example-org").len()), (0, 1));
}

#[test]
fn a_queue_that_has_the_name_comes_before_the_servers_own_name() {
    let mut server = Server::start().with_queues(&["orders"]);
    server.run(&["queue", "create", "orders@central"]).ok();
    server.kill();
    server.program.flags = vec!["--name".to_owned(), "central".to_owned()];
    server.start_again();
    server.run(&["send", r"central\private$\orders", "one"]).ok();
    assert_eq!((server.bodies("orders").len(), server.bodies("orders@central").len()), (0, 1));
}

#[test]
fn the_servers_own_name_needs_the_permissions_of_the_local_queue() {
    let server = start_central();
    server.run(&["queue", "create", "orders"]).ok();
    let key = format!("Authorization: Bearer {}\r\n", server.add_user(&["shop"]));
    let send = || crate::http::request_with(&server, "POST /v1/queues/orders@central/messages", &key, b"one").status;
    assert_eq!(send(), 404);
    server.run(&["queue", "grant", r"central\orders", "shop", "WriteMessage"]).done();
    assert_eq!((send(), server.bodies("orders")), (201, vec!["one".to_owned()]));
}
