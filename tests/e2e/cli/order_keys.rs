//! Order keys: `send --key` and `--key-from`, `receive --key`, and `queue keys`.

use handfast_client::{Blame, Handfast};
use serde_json::{Value, json};

use crate::harness::Server;

fn with_queue() -> Server {
    let server = Server::start();
    server.run(&["queue", "create", "orders", "--retry", "1h", "--journal", "1h"]).ok();
    server
}

/// One field of each record that the command prints.
#[track_caller]
fn column(server: &Server, args: &[&str], field: &str) -> Value {
    let records = server.run(&[args, &["--output", "json"]].concat()).json();
    records.as_array().unwrap().iter().map(|record| record[field].clone()).collect()
}

fn keys(server: &Server, queue: &str) -> Value {
    column(server, &["peek", queue], "key")
}

#[test]
fn a_key_stays_with_its_message() {
    let server = with_queue();
    server.run(&["queue", "create", "plain"]).ok();
    server.run(&["send", "orders", "1", "--key", "Müller"]).ok();
    server.run(&["send", "orders", "2"]).ok();
    server.run(&["send", "orders", r#"{"customer": {"id": 7}}"#, "--key-from", "customer.id"]).ok();
    server.run_with(&["send", "orders", "--lines", "--key", "Müller"], b"4\n").ok();
    let expected = json!(["Müller", null, "7", "Müller"]);

    let received = server.run(&["receive", "orders", "--count", "9", "--output", "json"]);
    assert_eq!(keys(&server, "orders+journal"), expected);
    server.run_with(&["send", "plain", "--messages"], &received.stdout).ok();
    assert_eq!(keys(&server, "plain"), expected);
    server.run(&["queue", "purge", "plain", "--to-dead-letter"]).ok();
    assert_eq!(column(&server, &["dead-letter", "list"], "key"), expected);
    assert!(server.run(&["dead-letter", "list"]).ok().contains("  Müller  "));

    // Dead letters of another queue join the end of their keys.
    server.run(&["send", "orders", "5", "--key", "Müller"]).ok();
    server.run(&["dead-letter", "return", "--all", "--to", "orders"]).ok();
    assert_eq!(server.run(&["receive", "orders", "--key", "Müller", "--count", "9"]).ok(), "5\n1\n4\n");
    assert_eq!(server.run(&["receive", "orders", "--key", "Müller"]).refused(3), "");
    assert_eq!(keys(&server, "orders"), json!([null, "7"]));

    assert!(server.run(&["send", "orders", "6", "--key", ""]).refused(2).contains("1 to 128"));
}

#[test]
fn an_import_takes_its_keys_from_a_column_and_resumes_only_with_the_same_keys() {
    let server = with_queue();
    let send = |flags: &[&str], input: &str| {
        server.run_piped(&[&["send", "orders", "--csv", "--batch", "1"], flags].concat(), input.as_bytes())
    };
    let input = "\u{feff}id;Customer No.\r\n1;0815\r\n2; 7 \r\n3;\r\n";
    let refused = send(&["--key-from", "customer"], input);
    let columns = r#"line 1 has no column "customer"; pass one of these to --key-from: "id", "Customer No.""#;
    assert!(refused.refused(1).contains(columns), "{}", refused.stderr);

    let flags = ["--key-from", "customer no.", "--producer", "may"];
    let refused = send(&flags, input);
    assert!(refused.refused(1).contains("line 4: \"customer no.\" cannot be the key: it is empty"), "{refused:?}");
    assert_eq!(keys(&server, "orders"), json!(["0815", "7"]));

    let corrected = input.replace("3;", "3;7");
    for other in [&["--producer", "may"][..], &["--producer", "may", "--key-from", "id"]] {
        assert!(send(other, &corrected).refused(1).contains("or have other keys"), "{other:?}");
    }
    let preview = send(&["--key-from", "Customer No.", "--dry-run"], &corrected);
    assert!(preview.ok().starts_with("key \"0815\"  {\"id\":1,"), "{preview:?}");
    assert_eq!(send(&flags, &corrected).ok(), "1 message sent; 2 skipped as already sent\n");
    assert_eq!(keys(&server, "orders"), json!(["0815", "7", "7"]));
}

#[tokio::test]
async fn blocked_keys_are_listed_with_their_cause_and_stop_no_other_key() {
    let server = with_queue();
    let input = "k\nfailing\nheld\u{1b}\nfree\nfailing\nheld\u{1b}\n";
    server.run_with(&["send", "orders", "--csv", "--key-from", "k"], input.as_bytes()).ok();
    let handfast = Handfast::connect(&server.url()).await.unwrap();
    let (mut failing, mut holding) = (handfast.begin().await.unwrap(), handfast.begin().await.unwrap());
    failing.receive("orders").await.unwrap();
    holding.receive("orders").await.unwrap();
    failing.rollback(Blame::Message { error: "no such customer".to_owned() }).await.unwrap();

    let all = ["queue", "keys", "orders"];
    assert_eq!(column(&server, &all, "key"), json!(["failing", "held\u{1b}", "free"]));
    assert_eq!(column(&server, &all, "messages"), json!([2, 2, 1]));
    assert_eq!(column(&server, &["queue", "keys", "orders", "--count", "1"], "key"), json!(["failing"]));
    let blocked = ["queue", "keys", "orders", "--blocked"];
    assert_eq!(column(&server, &blocked, "state"), json!(["retry", "held"]));
    assert_eq!(column(&server, &blocked, "transaction"), json!([null, holding.id().to_string()]));
    assert!(column(&server, &blocked, "retry_at")[0].is_string());
    assert!(server.run(&blocked).ok().contains(r"held\u{1b}  "));
    assert_eq!(server.run(&["receive", "orders", "--count", "9"]).ok(), "{\"k\":\"free\"}\n");
}

#[test]
fn a_copy_keeps_the_order_of_a_key_with_mixed_priorities() {
    let server = with_queue();
    let message =
        |body: usize, key, priority: usize| json!({"body": body.to_string(), "key": key, "priority": priority});
    // The gaps and the dense runs of a key both exceed a page, and a step of the search for a predecessor.
    let key = |number: usize| if (number / 150).is_multiple_of(2) || number.is_multiple_of(77) { "ann" } else { "bob" };
    let sent = Value::from_iter((0..600).map(|number| message(number, key(number), number * number % 7)));
    server.run_with(&["send", "orders", "--messages"], sent.to_string().as_bytes()).ok();
    server.run(&["queue", "create", "copy"]).ok();

    let by_position = server.run(&["peek", "orders", "--places", "--output", "json"]).stdout;
    for listing in [by_position, crate::http::request(&server, "GET /v1/queues/orders/messages", "").body.into()] {
        assert!(server.run_with(&["send", "copy", "--messages"], &listing).refused(1).contains("would reorder"));
    }
    let peeked = server.run(&["peek", "orders", "--output", "json"]);
    server.run_with(&["send", "copy", "--messages"], &peeked.stdout).ok();
    assert_eq!(server.run(&["peek", "orders", "--count", "1"]).ok(), "150\n");
    let of_key =
        |bodies: &str, wanted| Vec::from_iter(bodies.lines().flat_map(str::parse).filter(|it| key(*it) == wanted));
    for output in [server.run(&["peek", "orders"]), server.run(&["receive", "copy", "--count", "600"])] {
        for wanted in ["ann", "bob"] {
            assert_eq!(of_key(output.ok(), wanted), Vec::from_iter((0..600).filter(|it| key(*it) == wanted)));
        }
    }
}
