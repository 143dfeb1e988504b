//! Scheduled messages and idempotent sends.

use std::collections::BTreeSet;
use std::time::{Duration, Instant, SystemTime};

use handfast_protocol::Timestamp;
use serde_json::json;

use crate::harness::{Run, Running, Server};

/// The date that is so many days ahead, as YYYY-MM-DD.
fn day_in(days: u64) -> String {
    let now = SystemTime::UNIX_EPOCH.elapsed().unwrap();
    Timestamp(0).after(now + Duration::from_hours(24 * days)).to_string()[..10].to_owned()
}

#[test]
fn a_message_comes_at_its_time_and_never_before() {
    let server = Server::start().with_queues(&["r"]);
    let begun = Instant::now();
    server.run(&["send", "r", "x", "--after", "2s"]).ok();
    assert_eq!(server.run(&["receive", "r", "--wait", "30s"]).ok(), "x\n");
    assert!(begun.elapsed() >= Duration::from_secs(2), "it came after {:?}", begun.elapsed());
    // A delivery time in the past means immediate delivery.
    server.run(&["send", "r", "y", "--at", "2026-01-01T00:00Z"]).ok();
    assert_eq!(server.run(&["receive", "r"]).ok(), "y\n");
}

#[test]
fn a_message_is_cancelled_until_it_arrives() {
    let server = Server::start().with_queues(&["r"]);
    let day = day_in(9);
    let sent = server.run(&["send", "r", "x", "--at", &format!("{day}T08:00:00+01:00")]);
    let id = sent.ok().trim_end();
    let waiting = server.run(&["peek", "r+later", "--output", "json"]).json();
    assert_eq!((&waiting[0]["id"], &waiting[0]["deliver_at"]), (&json!(id), &json!(format!("{day}T07:00:00.000Z"))));
    assert_eq!(server.run(&["receive", "r"]).code, Some(3));
    assert_eq!(server.run(&["cancel", "r", id]).ok(), format!("message {id} cancelled\n"));
    let too_late = format!(
        "error: {id} is not scheduled in r+later: it has already been delivered, or was never scheduled there\n"
    );
    assert_eq!(server.run(&["cancel", "r", id]).refused(1), too_late);
    assert_eq!(server.run(&["peek", "r+later"]).ok(), "");

    let refused = |args: &[&str]| server.run(args).stderr;
    assert!(refused(&["send", "r", "x", "--after", "500d"]).contains("at most 400 days"));
    assert!(refused(&["send", "r+later", "x"]).contains("only the server writes into r+later"));
    assert!(refused(&["queue", "set", "r", "--retry", "500d"]).contains("at most 400d"));
}

#[test]
fn a_hundred_senders_with_one_id_send_one_message_through_kills() {
    let mut server = Server::start().with_queues(&["r"]);
    let args = ["send", "r", "x", "--once", "a", "--retry-for", "120s"];
    let mut senders = Vec::new();
    for kill in 0..3 {
        senders.extend((0..10).map(|_| Running::start(&mut server.command(&args))));
        if kill < 2 {
            std::thread::sleep(Duration::from_millis(100));
            server.restart();
        }
    }
    let ids: BTreeSet<String> = senders.into_iter().map(|sender| sender.finish().done().to_owned()).collect();
    assert_eq!(ids.len(), 1, "{ids:?}");
    assert_eq!(server.queue("r")["arrived"], 1);
    let again = server.run(&["send", "r", "x", "--once", "a", "--output", "json"]).json();
    let id = ids.first().map(|id| id.trim_end());
    assert_eq!(again, json!({"queue": "r", "sent": 0, "skipped": 1, "ids": [id]}));
    let other = server.run(&["send", "r", "y", "--once", "a"]);
    assert!(other.refused(1).starts_with("error: a was used for another message at 20"), "{}", other.stderr);
}

#[test]
fn an_id_is_refused_for_another_delivery_time_or_queue() {
    let server = Server::start().with_queues(&["r"]);
    server.run(&["queue", "create", "other"]).ok();
    let (first, second) = (format!("{}T08:00Z", day_in(9)), format!("{}T08:00Z", day_in(40)));
    let send = |queue, id, when: &[&str]| server.run(&[&["send", queue, "x", "--once", id], when].concat());
    let id = send("r", "a", &["--at", &first]).done().to_owned();
    assert_eq!(send("r", "a", &["--at", &first]).done(), id);
    for (queue, when) in [("r", &["--at", &second][..]), ("r", &[]), ("other", &["--at", &first])] {
        assert!(send(queue, "a", when).refused(1).contains("another queue, key or delivery time"), "{queue} {when:?}");
    }
    let id = send("r", "b", &["--after", "15m"]).done().to_owned();
    assert_eq!(send("r", "b", &["--after", "15m"]).done(), id);
    send("r", "b", &["--at", &first]).refused(1);
    assert_eq!(server.queue("r")["scheduled"], 2);
}

#[test]
fn scheduled_and_journaled_messages_are_counted_beside_the_others() {
    let server = Server::start().with_queues(&["r"]);
    server.run(&["queue", "set", "r", "--journal", "1d"]).ok();
    server.run_with(&["send", "r", "--lines", "--after", "24h"], b"a\nb\nc\n").done();
    server.run_with(&["send", "r", "--lines"], b"d\ne\nf\n").done();
    server.run(&["receive", "r", "--count", "2"]).done();
    let listed = server.run(&["queue", "list", "--output", "json"]).json();
    for queue in [&server.queue("r"), &listed[1]] {
        assert_eq!([&queue["messages"], &queue["scheduled"], &queue["journaled"]], [1, 3, 2]);
    }
}

#[test]
fn a_move_reports_the_scheduled_messages_that_stay_and_a_purge_needs_one_permission() {
    let server = Server::start().with_queues(&["r"]).with_queues(&["new"]);
    server.run_all(&["send r now", "send r later --after 1h"]);
    let moved = server.run_line("queue move r new");
    assert!(moved.done().contains("1 scheduled message stayed in r+later"), "{}", moved.text());

    let key = server.add_user(&["cleaner"]);
    server.run_all(&["queue grant r cleaner ReceiveMessage"]);
    Run::of(server.command(&["queue", "purge", "r", "--discard"]).env("HANDFAST_KEY", key)).done();
    assert_eq!(server.queue("r")["scheduled"], 0);
}

#[test]
fn a_send_for_now_is_no_retry_of_a_scheduled_one() {
    let server = Server::start().with_queues(&["r"]);
    server.run_all(&["send r x --once a --after 1h", "send r x --once a --after 1h"]);
    server.run_line("send r x --once a").refused(1);
    assert_eq!((&server.queue("r")["messages"], &server.queue("r")["scheduled"]), (&json!(0), &json!(1)));
}
