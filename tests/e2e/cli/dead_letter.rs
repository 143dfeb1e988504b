//! `handfast dead-letter`.

use serde_json::json;

use crate::harness::{Server, each, plain, until};

fn with_dead_letters() -> Server {
    let server = Server::start();
    for (queue, lines) in [("orders", "1\n2\n"), ("invoices", "3\n")] {
        server.run(&["queue", "create", queue]).ok();
        server.run_with(&["send", queue, "--lines", "--label", queue], lines.as_bytes()).ok();
        server.run(&["queue", "purge", queue, "--to-dead-letter"]).ok();
    }
    server
}

fn ids(server: &Server) -> Vec<String> {
    each(&server.json("dead-letter list"), "id").into_iter().map(str::to_owned).collect()
}

#[test]
fn a_dead_letter_records_its_source_queue_and_reason() {
    let server = with_dead_letters();
    let letter = |body: &str, queue: &str, lookup_id: u64| {
        json!({
            "id": "ID", "label": queue, "body": body, "attempts": 0, "abandoned": 0, "deliveries": 0, "redelivered": false, "priority": 3, "correlation_id": "",
            "response_queue": null, "time_to_be_received_ms": null, "drop_expired": false, "headers": [],
            "lookup_id": lookup_id, "place": format!("3.{lookup_id}"), "sent_at": "TIME", "arrived_at": "TIME", "queue": queue, "reason": "Purged",
            "error": "", "dead_at": "TIME",
        })
    };
    let all = [letter("1", "orders", 0), letter("2", "orders", 1), letter("3", "invoices", 2)];
    assert_eq!(plain(server.run(&["dead-letter", "list", "--output", "json"]).json()), json!(all));
    let of_queue = server.run(&["dead-letter", "list", "--queue", "INVOICES", "--output", "json"]);
    assert_eq!(plain(of_queue.json()), json!([all[2]]));
    let id = &ids(&server)[1];
    assert_eq!(plain(server.run(&["dead-letter", "show", id, "--output", "json"]).json()), all[1]);
    let table = server.run(&["dead-letter", "list", "--queue", "invoices"]);
    let words: Vec<Vec<&str>> = table.ok().lines().map(|line| line.split_whitespace().collect()).collect();
    assert_eq!(words[0], ["ID", "QUEUE", "REASON", "ATTEMPTS", "DEAD", "AT", "LABEL", "ERROR"]);
    assert_eq!(words[1][1..4], ["invoices", "Purged", "0"]);
    assert_eq!(words[1][5..], ["invoices", "-"]);
    assert_eq!(words.len(), 2);
}

#[test]
fn dead_letters_go_back_one_by_one_and_all_together() {
    let server = with_dead_letters();
    let found = ids(&server);
    assert_eq!(
        server.run(&["dead-letter", "return", &found[1], &found[0], &found[1]]).ok(),
        "2 dead letters returned\n"
    );
    assert_eq!(server.bodies("orders"), ["1", "2"]);
    let gone = server.run(&["dead-letter", "return", &found[2], &found[0]]);
    assert_eq!(gone.code, Some(1), "{}", gone.stderr);
    assert!(gone.stderr.contains(&found[0]), "{}", gone.stderr);
    assert_eq!(ids(&server), [found[2].clone()], "all or none");

    server.run(&["queue", "purge", "orders", "--to-dead-letter"]).ok();
    let of_queue = ["dead-letter", "return", "--all", "--queue", "orders", "--to", "invoices", "--output", "json"];
    assert_eq!(server.run(&of_queue).json(), json!({"returned": 2}));
    assert_eq!(server.bodies("invoices"), ["1", "2"]);
    assert_eq!(server.run(&["dead-letter", "return", "--all", "--output", "json"]).json(), json!({"returned": 1}));
    assert_eq!(server.bodies("invoices"), ["3", "1", "2"]);
    assert_eq!(server.run(&["dead-letter", "return", "--all"]).ok(), "0 dead letters returned\n");
}

/// Covers several pages, with matching and non-matching dead letters interleaved.
#[test]
fn return_all_skips_dead_letters_from_other_queues() {
    let server = Server::start().with_queues(&["a", "b"]);
    for _ in 0..3 {
        for queue in ["a", "b"] {
            let lines = format!("{queue}\n").repeat(70);
            server.run_with(&["send", queue, "--lines"], lines.as_bytes()).ok();
            server.run(&["queue", "purge", queue, "--to-dead-letter"]).ok();
        }
    }
    assert_eq!(server.run(&["dead-letter", "return", "--all", "--queue", "a"]).ok(), "210 dead letters returned\n");
    assert_eq!(server.bodies("a"), vec!["a"; 210]);
    assert_eq!(server.bodies("dead-letter"), vec!["b"; 210]);
}

/// The first letter has died twice, and so is the last in the dead-letter queue.
#[test]
fn q72_a_running_consumer_gets_many_returned_letters_in_order() {
    let server = Server::start().with_queues(&["orders"]);
    let lines: String = (0..1_500).map(|number| number.to_string() + "\n").collect();
    for way in ["dead-letter return --all", "dead-letter return --group GROUP", "queue move dead-letter orders"] {
        server.run_with(&["send", "orders", "--lines", "--key", "ann"], lines.as_bytes()).ok();
        server.run_all(&["queue purge orders --to-dead-letter", "queue move dead-letter orders --count 1"]);
        server.run(&["queue", "purge", "orders", "--to-dead-letter"]).ok();
        let groups = server.run(&["dead-letter", "groups", "--output", "json"]).json();
        std::thread::scope(|scope| {
            let consumer = scope.spawn(|| server.run(&["receive", "orders", "--count", "1500", "--wait", "2m"]));
            until("the consumer waits", || server.queue("orders")["waiting_receives"] == 1);
            server.run_all(&[&way.replace("GROUP", groups[0]["group"].as_str().unwrap())]);
            assert!(consumer.join().unwrap().ok() == lines, "{way}");
        });
    }
}

#[test]
fn an_expired_message_is_dead_lettered_or_dropped() {
    let server = Server::start().with_queues(&["orders"]);
    server.run(&["send", "orders", "dropped", "--ttbr", "1ms", "--drop-expired"]).ok();
    server.run(&["send", "orders", "kept", "--ttbr", "1ms"]).ok();
    until("both have left the queue", || server.queue("orders")["messages"] == 0);
    let found = server.run(&["dead-letter", "list", "--output", "json"]).json();
    let of = |letter: &serde_json::Value| (letter["body"].clone(), letter["reason"].clone());
    let letters: Vec<_> = found.as_array().unwrap().iter().map(of).collect();
    assert_eq!(letters, [(json!("kept"), json!("ReceiveTimeout"))]);
}

#[test]
fn unknown_and_malformed_ids_are_reported() {
    let server = with_dead_letters();
    let refused = server.run(&["dead-letter", "show", "order-1"]);
    assert!(refused.refused(1).contains("no dead letter with this ID exists"), "{}", refused.stderr);
    let unknown = "0198c5f2a6b77c10b3f1a2b3c4d5e6f7-1";
    for command in ["show", "return"] {
        let refused = server.run(&["dead-letter", command, unknown]);
        assert!(refused.refused(1).contains(unknown), "{}", refused.stderr);
    }
}

#[test]
fn dead_letters_with_one_cause_go_back_together() {
    let server = with_dead_letters();
    let groups = || server.run(&["dead-letter", "groups", "--output", "json"]).json();
    let found = groups();
    let of = |at: usize, field: &str| found[at][field].clone();
    assert_eq!([of(0, "queue"), of(0, "reason"), of(0, "messages")], [json!("orders"), json!("Purged"), json!(2)]);
    assert_eq!([of(1, "queue"), of(1, "messages")], [json!("invoices"), json!(1)]);
    let table = server.run(&["dead-letter", "groups"]);
    let titles: Vec<&str> = table.ok().lines().next().unwrap().split("  ").filter(|title| !title.is_empty()).collect();
    assert_eq!(titles.len(), 7, "{titles:?}");

    let (orders, invoices) = (of(0, "group"), of(1, "group"));
    let back = server.run(&["dead-letter", "return", "--group", orders.as_str().unwrap()]);
    assert_eq!(back.ok(), "2 dead letters returned\n");
    assert_eq!(server.bodies("orders"), ["1", "2"]);
    let again = server.run(&["dead-letter", "return", "--group", orders.as_str().unwrap()]);
    assert!(again.refused(1).contains("there is no group"), "{}", again.stderr);
    let gone =
        server.run(&["dead-letter", "discard", "--yes", "--group", invoices.as_str().unwrap(), "--output", "json"]);
    assert_eq!((gone.json(), groups()), (json!({"discarded": 1}), json!([])));
    assert_eq!(server.queue("dead-letter")["messages"], 0);
}

#[test]
fn a_queue_has_a_queue_of_its_own_for_dead_letters() {
    let server = with_dead_letters();
    server.run(&["queue", "create", "bad"]).ok();
    let unknown = server.run(&["queue", "set", "orders", "--dead-letter", "worse"]);
    assert!(unknown.refused(1).contains("queue worse does not exist"), "{}", unknown.stderr);
    let own = server.run(&["queue", "set", "orders", "--dead-letter", "Orders"]);
    assert_eq!(own.refused(1), "error: dead letters of queue orders cannot go to Orders: that is the same queue\n");
    let set = server.run(&["queue", "set", "orders", "--dead-letter", "bad"]);
    assert_eq!(set.ok(), "queue orders: dead-letter bad (was dead-letter)\n");
    server.run_with(&["send", "orders", "--lines"], b"4\n5\n").ok();
    server.run(&["queue", "purge", "orders", "--to-dead-letter"]).ok();
    server.run(&["send", "bad", "no letter"]).ok();

    let letters = server.run(&["dead-letter", "list", "--in", "bad", "--output", "json"]).json();
    assert_eq!([&letters[0]["body"], &letters[1]["body"], &letters[2]], [&json!("4"), &json!("5"), &json!(null)]);
    let groups = server.run(&["dead-letter", "groups", "--output", "json"]).json();
    let places: Vec<_> =
        groups.as_array().unwrap().iter().map(|group| (&group["rests_in"], &group["messages"])).collect();
    assert!(places.contains(&(&json!("bad"), &json!(2))) && places.contains(&(&json!("dead-letter"), &json!(2))));

    // A dead letter can be found by its ID alone; `--all` needs the dead-letter queue.
    let id = letters[1]["id"].as_str().unwrap();
    assert_eq!(server.run(&["dead-letter", "show", id, "--output", "json"]).json()["queue"], "orders");
    server.run(&["dead-letter", "return", id]).ok();
    assert_eq!(server.run(&["dead-letter", "return", "--all", "--in", "bad"]).ok(), "1 dead letter returned\n");
    assert_eq!(
        (server.bodies("orders"), server.bodies("bad")),
        (vec!["4".to_owned(), "5".to_owned()], vec!["no letter".to_owned()])
    );
}
