//! Searching for messages, removing a single one, and those that stall their queues.

use std::time::Duration;

use handfast_admin::MessageSearch;
use handfast_admin::prelude::*;
use handfast_client::{
    Blame, Handfast, Message, PeekOptions, Priority, QueueSettings, ReceiveOptions, RefusalCode, Rights, SendOptions,
};
use serde_json::json;

use super::{code, json, user, with_orders};
use crate::harness::{Server, each, http_get, until};
use crate::http::{receive, request};

const LONG: Duration = Duration::from_secs(600);

/// Gives the queue a journaled message, a dead letter, a scheduled and a ready message. Each has the label `order`.
async fn fill(server: &Server, handfast: &Handfast, queue: &str) {
    handfast.create_queue(queue, QueueSettings::new().set("journal", "1d").unwrap()).await.unwrap();
    // A dead letter belongs to its queue only if it was sent after the millisecond in which that was created.
    tokio::time::sleep(Duration::from_millis(2)).await;
    let order = |state: &str| Message::text(state).label("order").correlation_id(format!("{queue} {state}"));
    handfast.send_batch(queue, ["journaled", "dead", "ready"].map(order).into()).await.unwrap();
    handfast.send_with(queue, order("scheduled"), SendOptions::new().after(LONG)).await.unwrap();
    handfast.receive(queue, LONG).await.unwrap().unwrap();
    let (transaction, _) = handfast.begin_receive(queue, LONG).await.unwrap().unwrap();
    transaction.rollback(Blame::Reject { error: "no".to_owned() }).await.unwrap();
    until("it is dead-lettered", || server.queue(queue)["messages"] == 1);
}

/// Returns the queue and the body of each match, and the number of messages that each request has examined.
async fn find(handfast: &Handfast, mut search: MessageSearch) -> (Vec<String>, Vec<u64>) {
    let (mut found, mut examined) = (Vec::new(), Vec::new());
    loop {
        let page = handfast.find_messages(search.clone()).await.unwrap();
        found.extend(page.messages.iter().map(|it| format!("{}: {}", it.queue, it.peeked.message.text().unwrap())));
        examined.push(page.examined);
        let Some(next) = page.next else { return (found, examined) };
        search = search.after(&next);
    }
}

#[tokio::test]
async fn a_stall_shows_its_error_only_to_those_who_may_peek_and_rejects_no_held_message() {
    let (server, handfast) = with_orders(&["tea"]).await;
    let (transaction, held) = handfast.begin_receive("orders", LONG).await.unwrap().unwrap();
    handfast.report_stall("orders", "no tea", &[(held.id, held.place)], "".into()).await.unwrap();
    let ann = user(&server, &handfast, "ann").await;
    assert_eq!(ann.stalls().await.unwrap(), []);
    for (rights, error) in [(Rights::GET_QUEUE_PROPERTIES, ""), (Rights::PEEK_MESSAGE, "no tea")] {
        handfast.grant(Some("orders"), "ann", rights, Rights::NONE).await.unwrap();
        assert_eq!(ann.stalls().await.unwrap()[0].error, error);
        assert_eq!(code(ann.reject_stalled("orders").await), Some(RefusalCode::AccessDenied));
    }
    assert_eq!(code(handfast.reject_stalled("orders").await), Some(RefusalCode::SharingViolation));
    transaction.commit().await.into_result().unwrap();
    assert_eq!(handfast.stalls().await.unwrap(), []);
}

#[tokio::test]
async fn a_search_finds_messages_wherever_the_user_may_peek() {
    let (server, handfast) = with_orders(&["another"]).await;
    fill(&server, &handfast, "shop").await;
    let all = ["dead-letter: dead", "shop: ready", "shop+journal: journaled", "shop+later: scheduled"];
    assert_eq!(find(&handfast, MessageSearch::label("rde").limit(1)).await.0, all);
    assert_eq!(find(&handfast, MessageSearch::text("order").queue("shop").limit(1)).await.0, all[1..]);
    assert_eq!(find(&handfast, MessageSearch::text("order").queue("shop+later")).await.0, all[3..]);
    assert!(find(&handfast, MessageSearch::correlation_id("shop")).await.0.is_empty(), "only a label matches in part");

    assert_eq!(find(&handfast, MessageSearch::body("d").limit(1)).await.0, all);
    // The number spans two parts of the stored body.
    let large = Message::text(format!(r"{}4711 M\u00fcller K\u00D6LN", "x".repeat((256 << 10) - 2))).label("scan");
    let large = handfast.send("orders", large).await.unwrap().to_string();
    for text in ["x4711", "Müller", "KÖLN"] {
        assert!(server.run(&["find", "--body", text]).ok().contains(&large));
    }
    assert_eq!(each(&request(&server, "GET /v1/messages?body=4711", "").json(), "id"), [&large]);
    assert!(http_get(server.address(), "/search?text=4711&bodies=yes").contains(">scan</a>"));
    assert!(server.run(&["find", "--body", "d", "--count", "1"]).stderr.contains("stopped after 1 message"));

    let (transaction, held) = handfast.begin_receive("shop", LONG).await.unwrap().unwrap();
    let (id, holder) = (held.id.to_string(), transaction.id().to_string());
    for wanted in [&[id.as_str()][..], &["--id", &id], &["shop ready"], &["--correlation-id", "shop ready"]] {
        assert_eq!(each(&json(&server, &[&["find"], wanted].concat()), "held_by"), [&holder], "{wanted:?}");
    }
    assert_eq!(server.run(&["find", "nothing"]).code, Some(3));
    assert!(server.run(&["find", ""]).refused(1).contains("the search text is empty"));
    let first = request(&server, "GET /v1/messages?label=order&limit=3", "");
    let next = first.header("link").unwrap().trim_start_matches('<').split('>').next().unwrap();
    assert_eq!(each(&request(&server, &format!("GET /v1/messages{next}"), "").json(), "queue"), ["shop+later"]);
    for query in ["", "?label=a&id=b", "?id=7", "?text=", "?text=a&after=1.2"] {
        request(&server, &format!("GET /v1/messages{query}"), "").refused(400);
    }
    request(&server, "GET /v1/messages?text=a&queue=none", "").refused(404);

    fill(&server, &handfast, "payroll").await;
    let ann = user(&server, &handfast, "ann").await;
    assert_eq!(find(&ann, MessageSearch::label("order")).await, (vec![], vec![0]));
    handfast.grant(Some("shop"), "ann", Rights::PEEK_MESSAGE, Rights::NONE).await.unwrap();
    let (found, examined) = find(&ann, MessageSearch::label("order")).await;
    assert_eq!((found, examined), ([all[0], all[1], all[3]].map(str::to_owned).into(), vec![3]));
    assert_eq!(find(&ann, MessageSearch::body("d")).await.0, [all[0], all[1], all[3]]);
    let hidden = ann.find_messages(MessageSearch::label("order").queue("payroll")).await;
    assert_eq!(code(hidden), Some(RefusalCode::QueueNotFound));
}

#[tokio::test]
async fn s12_the_journal_of_the_dead_letter_queue_needs_the_permission_for_all_dead_letters() {
    let (server, handfast) = with_orders(&["salary"]).await;
    server.run(&["queue", "set", "dead-letter", "--journal", "1d"]).done();
    server.run(&["queue", "purge", "orders", "--to-dead-letter"]).done();
    handfast.receive("dead-letter", LONG).await.unwrap().unwrap();
    let ann = user(&server, &handfast, "ann").await;
    assert_eq!(find(&ann, MessageSearch::label("salary")).await, (vec![], vec![0]));
    assert_eq!(
        code(ann.peek("dead-letter+journal", PeekOptions::new().limit(1).body_bytes(9)).await),
        Some(RefusalCode::AccessDenied)
    );
    handfast.grant(None, "ann", Rights::PEEK_DEAD_LETTER, Rights::NONE).await.unwrap();
    assert_eq!(find(&ann, MessageSearch::label("salary")).await.0, ["dead-letter+journal: salary"]);
}

#[tokio::test]
async fn one_request_examines_a_bounded_part_of_a_queue() {
    let (_server, handfast) = with_orders(&[]).await;
    // The bodies of a larger batch would be stored separately, and a search does not read those.
    for priority in [Priority::HIGHEST, Priority::default()].repeat(4) {
        let large = Message::bytes(vec![0; 60_000]).priority(priority);
        handfast.send_batch("orders", vec![large; 10]).await.unwrap();
    }
    let last = handfast.send("orders", Message::text("last")).await.unwrap();
    let (found, examined) = find(&handfast, MessageSearch::id(last)).await;
    assert_eq!((found, examined.iter().sum::<u64>()), (vec!["orders: last".to_owned()], 81));
    assert!(examined.iter().all(|count| *count < 40), "{examined:?}");
    handfast.remove_message("orders", last, None).await.unwrap();
    assert_eq!(handfast.queue("orders").await.unwrap().messages, 80);
}

#[tokio::test]
async fn one_message_is_removed_and_no_other() {
    let (mut server, handfast) = with_orders(&["held", "unwanted", "kept"]).await;
    let ids = Vec::from_iter(
        handfast.peek("orders", PeekOptions::new().limit(3)).await.unwrap().iter().map(|it| it.message.id.to_string()),
    );
    let (transaction, _) = handfast.begin_receive("orders", LONG).await.unwrap().unwrap();
    assert!(server.run(&["remove", "orders", &ids[0]]).refused(1).contains("is held by transaction"));
    assert!(server.run(&["remove", "orders", &ids[1], "--place", "3.2"]).refused(1).contains("no longer there"));
    assert_eq!(json(&server, &["remove", "orders", &ids[1]]), json!({"queue": "orders", "id": ids[1], "removed": 1}));
    assert!(server.run(&["remove", "orders", &ids[1]]).refused(1).contains("has no message"));
    assert_eq!(each(&json(&server, &["audit", "--action", "message.remove"]), "detail"), [format!("id: {}", ids[1])]);
    transaction.rollback(Blame::None).await.unwrap();
    let (_, batch) = handfast.begin_receive_with("orders", ReceiveOptions::new().max(9)).await.unwrap().unwrap();
    assert_eq!(Vec::from_iter(batch.iter().map(|it| it.text().unwrap())), ["held", "kept"]);

    fill(&server, &handfast, "shop").await;
    let found = json(&server, &["find", "--label", "order"]);
    let [dead, ready, journaled, scheduled] = each(&found, "id")[..] else { panic!("{found:#}") };
    let remove = |queue: &str, id: &str| request(&server, &format!("POST /v1/queues/{queue}/messages/{id}/remove"), "");
    remove("shop", journaled).refused(404);
    for (queue, id) in [("shop", ready), ("shop", scheduled), ("shop+journal", journaled)] {
        assert_eq!(remove(queue, id).json()["removed"], 1, "{queue}");
    }
    assert_eq!(request(&server, &format!("DELETE /v1/dead-letters/{dead}"), "").json(), json!({"discarded": 1}));
    assert!(server.run(&["dead-letter", "discard", dead]).refused(1).contains("no dead letter"));

    server.restart();
    assert_eq!([json(&server, &["find", "order"]), json(&server, &["dead-letter", "groups"])], [json!([]), json!([])]);
    assert_eq!(server.bodies("orders"), ["held", "kept"]);
}

#[tokio::test]
async fn removing_a_message_that_blocks_its_key_lets_the_next_one_through() {
    let server = Server::start();
    server.run(&["queue", "create", "orders", "--order", "key", "--retry", "1h"]).ok();
    let handfast = Handfast::connect(&server.url()).await.unwrap();
    for body in ["poison", "next"] {
        handfast.send_with("orders", Message::text(body), SendOptions::new().key("ann")).await.unwrap();
    }
    let (transaction, poison) = handfast.begin_receive("orders", LONG).await.unwrap().unwrap();
    transaction.rollback(Blame::Message { error: "no".to_owned() }).await.unwrap();
    until("its key waits for the retry", || json(&server, &["queue", "keys", "orders"])[0]["state"] == "retry");
    let remove = async {
        while handfast.queue("orders").await.unwrap().waiting_receives == 0 {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
        handfast.remove_message("orders", poison.id, None).await.unwrap();
    };
    let (received, ()) = tokio::join!(handfast.receive("orders", Duration::from_secs(60)), remove);
    assert_eq!(received.unwrap().unwrap().text().unwrap(), "next");
}

#[tokio::test]
async fn a_message_that_keeps_returning_is_named_everywhere_until_an_operator_rejects_it() {
    let (server, handfast) = with_orders(&["tea", "milk"]).await;
    let (_, transaction) = receive(&server, "orders");
    let outage = r#"{"blame": "outage", "error": "no kettle"}"#;
    assert_eq!(request(&server, &format!("DELETE /v1/transactions/{transaction}"), outage).status, 200);
    let tea = &request(&server, "GET /v1/queues/orders/messages", "").json()[0];
    assert_eq!([&tea["deliveries"], &tea["redelivered"], &tea["abandoned"]], [&json!(1), &json!(true), &json!(0)]);

    server.run(&["queue", "set", "orders", "--retry", "1ms"]).ok();
    let _reader = handfast.open_exclusive("orders", LONG).await.unwrap();
    for earlier in 1..=100 {
        assert_eq!(handfast.stalls().await.unwrap(), []);
        let (transaction, message) = handfast.begin_receive("orders", LONG).await.unwrap().unwrap();
        assert_eq!((message.text(), message.deliveries()), (Ok("tea"), earlier));
        transaction.rollback_for_outage("no kettle").await.unwrap();
    }
    let words = [tea["id"].as_str().unwrap(), "no kettle", "handfast queue reject orders"];
    let names_it = |text: &str| words.iter().all(|word| text.contains(word));
    assert!(names_it(server.run(&["status"]).ok()));
    for text in [&http_get(server.address(), "/"), server.run(&["queue", "stalls", "--output", "json"]).ok()] {
        assert!(words[..2].iter().all(|word| text.contains(word)), "{text}");
    }
    assert_eq!(request(&server, "GET /v1/status", "").json()["stalls"][0]["ids"][0], tea["id"]);
    assert!(http_get(server.address(), "/metrics").contains("handfast_queue_stalled_messages{queue=\"orders\"} 1"));
    until("the log names it", || names_it(&server.log()));
    server.run(&["queue", "reject", "orders"]).ok();
    assert_eq!((server.bodies("dead-letter"), handfast.stalls().await.unwrap()), (vec!["tea".to_owned()], vec![]));
}
