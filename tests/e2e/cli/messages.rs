//! `handfast send`, `receive` and `peek`.

use handfast_client::Handfast;
use serde_json::json;

use crate::harness::{Run, Running, Server, handfast, http_get, plain, until};

#[test]
fn a_message_comes_back_as_it_was_sent() {
    let server = Server::start().with_queues(&["orders"]);
    let args = [
        "send",
        "orders",
        "{\"id\": 1.10}",
        "--label",
        "new",
        "--priority",
        "5",
        "--ttbr",
        "1h",
        "--drop-expired",
        "--correlation-id",
        "abc",
        "--response-queue",
        "answers",
        "--header",
        "tenant=a=b",
        "--header",
        "tenant=c",
        "--json",
    ];
    let id = server.run(&args).ok().trim_end().to_owned();
    let received = server.run(&["receive", "orders", "--output", "json"]);
    let found = received.json();
    assert_eq!(found[0]["id"], id.as_str());
    let expected = json!([{
        "id": "ID", "label": "new", "body": "{\"id\": 1.10}", "attempts": 0, "abandoned": 0, "deliveries": 0, "redelivered": false, "priority": 5,
        "correlation_id": "abc", "response_queue": "answers", "time_to_be_received_ms": 3_600_000, "drop_expired": true,
        "headers": [{"name": "tenant", "value": "a=b"}, {"name": "tenant", "value": "c"}], "lookup_id": 0, "place": "5.0",
        "sent_at": "TIME", "arrived_at": "TIME",
    }]);
    assert_eq!((plain(found), received.code), (expected, Some(0)));
    assert_eq!(server.queue("orders")["messages"], 0);
}

#[test]
fn bodies_come_from_standard_input_whole_and_as_lines() {
    let server = Server::start().with_queues(&["orders"]);
    server.run_with(&["send", "orders"], b"two\nlines\n").ok();
    let sent = server.run_with(&["send", "orders", "--lines", "--output", "json"], b"a\r\n\n b \nlast");
    assert_eq!(sent.json(), json!({"queue": "orders", "sent": 4, "skipped": 0}));
    assert_eq!(server.bodies("orders"), ["two\nlines\n", "a", "", " b ", "last"]);
    assert_eq!(server.run(&["receive", "orders", "--count", "9"]).ok(), "two\nlines\n\na\n\n b \nlast\n");
}

#[test]
fn binary_bodies_are_base64_in_json_and_raw_otherwise() {
    let server = Server::start().with_queues(&["orders"]);
    let body = b"\xff\x00\n\xfe";
    server.run_with(&["send", "orders"], body).ok();
    let found = server.run(&["peek", "orders", "--output", "json"]).json();
    assert_eq!((&found[0]["body"], &found[0]["body_encoding"]), (&json!("/wAK/g=="), &json!("base64")));
    assert_eq!(server.run(&["receive", "orders"]).stdout, body);
}

#[test]
fn a_large_body_travels_in_parts() {
    let server = Server::start().with_queues(&["orders"]);
    let body: Vec<u8> = (0..1_500_000_u32).map(|at| b"0123456789abcde\n"[(at as usize * 7) % 16]).collect();
    server.run_with(&["send", "orders"], &body).ok();
    assert_eq!(server.bodies("orders")[0].as_bytes(), body);
    let received = server.run(&["receive", "orders"]);
    assert_eq!((received.code, &received.stdout[..body.len()]), (Some(0), body.as_slice()));
}

#[test]
fn receive_exit_code_shows_whether_there_was_a_message() {
    let server = Server::start().with_queues(&["orders"]);
    assert_eq!(server.run(&["receive", "orders"]).refused(3), "");
    let none = server.run(&["receive", "orders", "--wait", "20ms", "--output", "json"]);
    assert_eq!((none.code, none.text()), (Some(3), "[]\n"));
    assert_eq!(server.run(&["peek", "orders", "--output", "json"]).ok(), "[]\n");
    server.run_with(&["send", "orders", "--lines"], b"1\n2\n3\n").ok();
    assert_eq!(server.run(&["peek", "orders", "--count", "2"]).ok(), "1\n2\n");
    assert_eq!(server.run(&["receive", "orders", "--count", "2"]).ok(), "1\n2\n");
    assert_eq!(server.run(&["receive", "orders", "--count", "2"]).ok(), "3\n");
}

#[test]
fn receive_waits_for_what_is_sent_meanwhile() {
    let server = Server::start().with_queues(&["orders"]);
    let waiting = Running::start(&mut server.command(&["receive", "orders", "--wait", "1m"]));
    until("somebody waits", || server.queue("orders")["waiting_receives"] == 1);
    server.run(&["send", "orders", "at last"]).ok();
    assert_eq!(waiting.finish().ok(), "at last\n");
}

#[test]
fn a_waiting_peek_sees_a_message_that_a_waiting_receive_takes() {
    let server = Server::start().with_queues(&["orders"]);
    assert_eq!(server.run(&["peek", "orders", "--wait", "10ms"]).code, Some(3));
    assert_eq!(server.run(&["peek", "orders", "--wait", "1s", "--before", "3.1", "--count", "1"]).code, Some(2));
    let waiting =
        ["receive", "peek"].map(|verb| Running::start(&mut server.command(&[verb, "orders", "--wait", "1m"])));
    until("both wait", || http_get(server.address(), "/metrics").contains("\nhandfast_waiting_receives 2\n"));
    server.run(&["send", "orders", "at last"]).ok();
    for running in waiting {
        assert_eq!(running.finish().ok(), "at last\n");
    }
}

/// More than one transaction's worth.
#[test]
fn many_messages_keep_their_order_over_pages_and_transactions() {
    let server = Server::start().with_queues(&["orders"]);
    let lines: String = (0..250).map(|line| format!("{line}\n")).collect();
    server.run_with(&["send", "orders", "--lines", "--batch", "7"], lines.as_bytes()).ok();
    assert_eq!(server.run(&["peek", "orders"]).ok(), lines);
    assert_eq!(server.run(&["receive", "orders", "--count", "250"]).ok(), lines);
    assert_eq!(server.run(&["receive", "orders"]).code, Some(3));
}

#[test]
fn a_pipe_takes_only_the_messages_that_its_reader_has_read() {
    let server = Server::start().with_queues(&["orders"]);
    server.run_with(&["send", "orders", "--lines"], b"1\n2\n3\n4\n5\n").ok();
    let read_by = |reader: &str| {
        let script = format!("{} receive orders --count 5 | {reader}", env!("CARGO_BIN_EXE_handfast"));
        let mut shell = std::process::Command::new("sh");
        Run::of(shell.args(["-c", &script]).env("HANDFAST_SERVER", server.url())).ok().to_owned()
    };
    assert_eq!(read_by("sleep 1"), "");
    assert_eq!(read_by("head -n 2"), "1\n2\n");
    assert_eq!(server.bodies("orders"), ["3", "4", "5"]);
    let file = std::fs::File::create(server.path("received")).unwrap();
    assert!(server.command(&["receive", "orders", "--count", "5"]).stdout(file).status().unwrap().success());
    assert_eq!(std::fs::read_to_string(server.path("received")).unwrap(), "3\n4\n5\n");
    assert!(server.bodies("orders").is_empty());
}

/// `receive` commits only after flushing its output, so a message that could not be printed stays in the queue.
#[test]
fn a_reader_that_has_gone_leaves_the_message_in_its_queue() {
    let server = Server::start().with_queues(&["orders"]);
    let mut waiting = Running::start(&mut server.command(&["receive", "orders", "--wait", "1m"]));
    until("somebody waits", || server.queue("orders")["waiting_receives"] == 1);
    waiting.close_stdout();
    server.run(&["send", "orders", "unread"]).ok();
    let run = waiting.finish();
    assert_eq!((run.code, run.stderr.as_str()), (Some(0), ""));
    let found = server.run(&["receive", "orders", "--output", "json"]).json();
    assert_eq!((&found[0]["body"], &found[0]["attempts"]), (&json!("unread"), &json!(0)));
}

#[test]
fn a_receiver_that_is_killed_leaves_the_message_in_its_queue() {
    let server = Server::start().with_queues(&["orders"]);
    let waiting = Running::start(&mut server.command(&["receive", "orders", "--wait", "1m"]));
    until("somebody waits", || server.queue("orders")["waiting_receives"] == 1);
    waiting.kill();
    until("nobody waits", || server.queue("orders")["waiting_receives"] == 0);
    server.run(&["send", "orders", "kept"]).ok();
    assert_eq!(server.run(&["receive", "orders", "--wait", "5s"]).ok(), "kept\n");
}

#[test]
fn invalid_messages_are_refused_and_nothing_is_sent() {
    let server = Server::start().with_queues(&["orders"]);
    let long = "x".repeat(250);
    let refused = server.run(&["send", "orders", "x", "--label", &long]);
    assert!(refused.refused(1).contains("the label has 250 characters; at most 249 are allowed"), "{}", refused.stderr);
    let refused = server.run(&["send", "orders", "{", "--json"]);
    assert!(refused.refused(1).starts_with("error: line 1 is not JSON: EOF"), "{}", refused.stderr);
    let refused = server.run(&["send", "dead-letter", "x"]);
    assert_eq!(refused.code, Some(1), "{}", refused.stderr);
    assert_eq!(server.queue("orders")["messages"], 0);
}

#[test]
fn bodies_have_a_limit_that_the_operator_sets() {
    let larger = Server::start_with(&["--max-body", "5MiB"]).with_queues(&["orders"]);
    let (body, too_large) = (vec![b'x'; 5 << 20], vec![b'x'; (5 << 20) + 1]);
    larger.run_with(&["send", "orders"], &body).ok();
    let refused = larger.run_with(&["send", "orders"], &too_large);
    assert!(refused.refused(1).contains("at most 5242880; raise the limit with: handfast serve --max-body"));

    let server = Server::start().with_queues(&["orders"]);
    let refused = server.run_with(&["send", "orders"], &body);
    assert!(refused.refused(1).contains("at most 4194304"), "{}", refused.stderr);
    assert_eq!(server.queue("orders")["messages"], 0);
    let wrong = Run::of(&mut handfast(&["serve", "--max-body", "65MiB"]));
    assert!(wrong.refused(2).contains("at most 64MiB"), "{}", wrong.stderr);
}

/// P18: receiving frees disk space while sends are rejected, without a restart.
#[test]
fn p18_receiving_frees_space_on_a_full_disk() {
    const BODIES: u64 = 24;
    let server = Server::start().with_queues(&["orders"]);
    for seed in 0..BODIES {
        let mut generator = fastrand::Rng::with_seed(seed);
        let body: Vec<u8> = std::iter::repeat_with(|| generator.u8(..)).take(1 << 20).collect();
        server.run_with(&["send", "orders"], &body).ok();
    }
    let server = server.restart_with(&["--reserve", "8000000GiB"]);
    let bytes = || -> u64 {
        let files = std::fs::read_dir(server.data().join("store")).unwrap();
        // A file that a compaction has just removed takes nothing.
        files.map(|file| file.unwrap().metadata().map_or(0, |metadata| metadata.len())).sum()
    };
    assert!(bytes() > 8 << 20, "{}", bytes());
    server.run_with(&["receive", "orders", "--count", "1000"], b"");
    assert_eq!(server.queue("orders")["messages"], 0);
    until("the store has given the space back", || bytes() < 4 << 20);
}

/// P18: with a full disk, sends fail with a specific error and stored messages can still be received.
#[test]
fn p18_a_full_disk_rejects_sends_but_allows_receives() {
    let server = Server::start().with_queues(&["orders"]);
    server.run(&["send", "orders", "first"]).ok();
    let server = server.restart_with(&["--reserve", "8000000GiB"]);
    until("the disk is found full", || server.run(&["send", "orders", "more"]).code == Some(1));
    let refused = server.run(&["send", "orders", "more"]);
    assert!(
        refused.stderr.contains("no disk space left for new messages; receives and commits still work"),
        "{}",
        refused.stderr
    );
    let remedy = "It reserves 8192000000 MiB: free some disk space, or restart it with a smaller reserve: handfast serve --reserve SIZE. \
                  Sends resume with more than 8192000256 MiB free";
    assert!(refused.stderr.contains(remedy), "{}", refused.stderr);
    assert!(server.run(&["receive", "orders"]).ok().starts_with("first\n"));
}

#[test]
fn peek_pages_from_a_position_in_both_directions() {
    let server = Server::start().with_queues(&["orders"]);
    server.run(&["send", "orders", "urgent", "--priority", "7"]).ok();
    let lines: String = (0..250).map(|line| format!("{line}\n")).collect();
    server.run_with(&["send", "orders", "--lines"], lines.as_bytes()).ok();
    // Leaves gaps at the head of the queue.
    server.run(&["receive", "orders", "--count", "101"]).ok();
    assert_eq!(server.run(&["peek", "orders", "--count", "2", "--places"]).ok(), "3.100  100\n3.101  101\n");
    assert_eq!(server.run(&["peek", "orders", "--after", "3.117", "--count", "2"]).ok(), "118\n119\n");
    assert_eq!(server.run(&["peek", "orders", "--before", "3.117", "--count", "3"]).ok(), "114\n115\n116\n");
    assert_eq!(server.run(&["peek", "orders", "--before", "3.102", "--count", "5"]).ok(), "100\n101\n");
    server.run(&["send", "orders", "urgent", "--priority", "7"]).ok();
    assert_eq!(server.run(&["peek", "orders", "--before", "3.101", "--count", "5"]).ok(), "urgent\n100\n");
    let long = server.run(&["peek", "orders", "--before", "2.0", "--count", "149"]);
    assert_eq!(long.ok().lines().collect::<Vec<_>>()[..2], ["101", "102"]);
    assert_eq!(server.run(&["peek", "orders", "--before", "7.0", "--count", "5"]).ok(), "");
    let wrong = server.run(&["peek", "orders", "--after", "17"]);
    assert!(wrong.refused(2).contains("is not a queue position such as 3.17"), "{}", wrong.stderr);
}

#[test]
fn a_message_is_received_by_position() {
    let server = Server::start().with_queues(&["orders"]);
    server.run_with(&["send", "orders", "--lines"], b"1\n2\n3\n").ok();
    assert_eq!(server.run(&["receive", "orders", "--at", "3.1"]).ok(), "2\n");
    let gone = server.run(&["receive", "orders", "--at", "3.1"]);
    assert!(gone.refused(1).contains("queue orders has no message at 3.1"), "{}", gone.stderr);
    assert_eq!(server.run(&["receive", "orders", "--count", "5"]).ok(), "1\n3\n");
}

#[tokio::test]
async fn peek_can_show_locked_messages() {
    let server = Server::start().with_queues(&["orders"]);
    server.run_with(&["send", "orders", "--lines"], b"1\n2\n").ok();
    let handfast = Handfast::connect(&server.url()).await.unwrap();
    let mut transaction = handfast.begin().await.unwrap();
    transaction.receive("orders").await.unwrap();
    let name = transaction.id().to_string();
    assert_eq!(server.run(&["peek", "orders"]).ok(), "2\n");
    assert_eq!(server.run(&["peek", "orders", "--held"]).ok(), format!("held by {name}  1\n2\n"));
    let found = server.run(&["peek", "orders", "--held", "--before", "3.1", "--count", "5", "--output", "json"]).json();
    assert_eq!((&found[0]["held_by"], &found[1]), (&json!(name), &json!(null)));
}

#[test]
fn messages_are_moved_by_arrival_time() {
    let server = Server::start().with_queues(&["orders"]);
    server.run(&["queue", "create", "again"]).ok();
    server.run_with(&["send", "orders", "--lines"], b"1\n2\n").ok();
    let found = server.run(&["peek", "orders", "--output", "json"]).json();
    let came = found[0]["arrived_at"].as_str().unwrap();
    let moves = |from: &str, to: &str| server.run(&["queue", "move", "orders", "again", "--from", from, "--to", to]);
    assert_eq!(moves("2020-01-01T00:00Z", came).ok(), "0 messages moved from queue orders to again\n");
    assert_eq!(moves(came, "2099-01-01T00:00Z").ok(), "2 messages moved from queue orders to again\n");
    assert_eq!(server.bodies("again"), ["1", "2"]);
    assert!(moves("yesterday", came).refused(2).contains("is not a time such as 2026-12-23T08:00Z"));
}
