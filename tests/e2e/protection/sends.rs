//! S22 for each kind of send: only a valid signature by a current key of the sender is admitted.

use handfast_client::{Handfast, Message, PrivateKey, Protection, SendOptions};
use handfast_wire::v1::handfast_client::HandfastClient;
use handfast_wire::v1::{self, reply::Answer, request::Ask};

use super::{UNSIGNED, access_key, assert_refused, key_id, run_as, start_with_orders};
use crate::harness::Server;
use crate::http::request_with;

#[derive(Debug, Clone, Copy)]
enum Way {
    Single,
    /// Behind a good message, which must not arrive alone.
    Batch,
    Transaction,
    WithCommit,
    Pipelined,
    Producer,
    Once,
    Scheduled,
    Express,
    Unary,
    Http,
}

fn signed(key: &PrivateKey, queue: &str, body: &[u8]) -> Message {
    Message::bytes(body.to_vec()).protect(&Protection::new(Some(key.clone()), None), queue, None).unwrap()
}

/// Returns the messages that `shop` may not send to `orders`, each with the words of its refusal, and a good one.
fn messages(server: &Server, body: &[u8]) -> ([(Message, &'static str); 6], Message) {
    let [shop, clerk] = ["shop.key", "clerk.key"].map(|file| PrivateKey::read(server.path(file)).unwrap());
    let good = signed(&shop, "orders", body);
    let changed = [&body[..body.len() - 1], b"?"].concat();
    let bad = [
        (Message::bytes(body.to_vec()), UNSIGNED),
        (Message::bytes(body.to_vec()).header("handfast-signature", "1"), "the header is malformed"),
        (signed(&clerk, "orders", body), "is not a current signing key of shop"),
        (signed(&PrivateKey::generate(), "orders", body), "is not a current signing key of shop"),
        (signed(&shop, "refunds", body), "it was signed for queue refunds, not orders"),
        (Message { body: changed.into(), ..good.clone() }, "the message was changed after it was signed"),
    ];
    (bad, good)
}

async fn send(server: &Server, way: Way, message: Message, good: &Message) -> Result<(), Box<dyn std::error::Error>> {
    let handfast = Handfast::connect_with_key(&server.url(), &access_key(server, "shop")).await?;
    let options = SendOptions::new();
    match way {
        Way::Single => _ = handfast.send("orders", message).await?,
        Way::Batch => _ = handfast.send_batch("orders", vec![good.clone(), message]).await?,
        Way::Transaction => {
            let mut transaction = handfast.begin().await?;
            transaction.send("orders", message).await?;
            transaction.commit().await.into_result()?;
        }
        Way::WithCommit => {
            let mut transaction = handfast.begin().await?;
            transaction.send_with_commit("orders", message);
            transaction.commit().await.into_result()?;
        }
        Way::Pipelined => _ = handfast.sender("orders").send(message).await?.await?,
        Way::Producer => _ = handfast.producer("till").await?.send("orders", message).await?,
        Way::Once => _ = handfast.send_once("orders", message, "order-1").await?,
        Way::Scheduled => {
            handfast.send_with("orders", message, options.after(std::time::Duration::from_millis(1))).await?;
        }
        Way::Express => _ = handfast.send_with("orders", message, options.express()).await?,
        Way::Unary => send_unary(server, message).await?,
        Way::Http => send_over_http(server, &message)?,
    }
    Ok(())
}

async fn send_unary(server: &Server, Message { properties, body }: Message) -> Result<(), String> {
    let (properties, content) = (Some(properties.into()), Some(v1::new_message::Content::Body(body)));
    let messages = vec![v1::NewMessage { queue: "orders".to_owned(), properties, content, ..Default::default() }];
    let mut call =
        tonic::Request::new(v1::Request { ask: Some(Ask::Send(v1::Send { messages, ..Default::default() })) });
    call.metadata_mut().insert("authorization", format!("Bearer {}", access_key(server, "shop")).parse().unwrap());
    let reply = HandfastClient::connect(server.url()).await.unwrap().call(call).await;
    match reply.map_err(|status| status.message().to_owned())?.into_inner().answer {
        Some(Answer::Sent(_)) => Ok(()),
        other => Err(format!("{other:?}")),
    }
}

fn send_over_http(server: &Server, message: &Message) -> Result<(), String> {
    let headers = message.properties.extension.iter();
    let headers =
        headers.map(|(name, value)| format!("handfast-header: {name}={}\r\n", String::from_utf8_lossy(value)));
    let headers: String =
        headers.chain([format!("authorization: Bearer {}\r\n", access_key(server, "shop"))]).collect();
    let response = request_with(server, "POST /v1/queues/orders/messages", &headers, &message.body);
    if response.status == 201 { Ok(()) } else { Err(response.refused(403).1) }
}

async fn check(server: &Server, way: Way, body: &[u8]) {
    let (bad, good) = messages(server, body);
    for (message, words) in bad {
        let error = send(server, way, message, &good).await.expect_err(words).to_string();
        assert!(error.contains(words), "{way:?}: {error}");
    }
    send(server, way, good.clone(), &good).await.unwrap_or_else(|error| panic!("{way:?}: {error}"));
    for _ in 0..if matches!(way, Way::Batch) { 2 } else { 1 } {
        assert!(server.run_line("receive orders --verify --wait 60s").ok().trim_end().as_bytes() == body, "{way:?}");
    }
    let queue = server.queue("orders");
    assert_eq!((&queue["messages"], &queue["scheduled"]), (&0.into(), &0.into()), "{way:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn s22_each_kind_of_send_is_checked() {
    use Way::*;
    let server = start_with_orders();
    for way in [Single, Batch, Transaction, WithCommit, Pipelined, Producer, Once, Scheduled, Express, Unary, Http] {
        check(&server, way, b"order").await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn s22_a_staged_body_is_checked_to_its_last_byte() {
    let server = start_with_orders();
    let part = handfast_queue::limits::BODY_PART_BYTES;
    for (way, bytes) in [(Way::Single, 2 * part), (Way::Transaction, 2 * part + 1), (Way::Http, 2 * part - 1)] {
        check(&server, way, &vec![b'x'; bytes]).await;
    }
}

#[test]
fn s22_a_key_ends_when_it_is_dropped_or_its_user_is_removed() {
    let mut server = start_with_orders();
    let shop = key_id(&server, "shop");
    run_as(&server, "shop", "send orders early --sign shop.key --once first").ok();
    assert_refused(&run_as(&server, "shop", "user signing-key shop payroll.pub"), "SetPermissions");
    assert_refused(&server.run_line("user signing-key clerk shop.pub"), &shop);
    server.run_line("send orders administrator --sign clerk.key").ok();
    server.run_line(&format!("user drop-signing-key shop {shop}")).ok();
    server.run_line("user remove clerk").done();
    server.restart();

    assert_refused(&run_as(&server, "shop", "send orders late --sign shop.key"), "not a current signing key of shop");
    assert_refused(&server.run_line("send orders late --sign clerk.key"), "not a current signing key");
    assert_refused(&server.run_line("user signing-key shop shop.pub"), &shop);
    run_as(&server, "shop", "send orders early --sign shop.key --once first").done();
    let keys = server.run_line("user signing-keys --output json").json();
    assert!(keys[0]["ended_at"].is_string() && keys[1]["ended_at"].is_string(), "{keys}");
    assert_eq!(server.run_line("receive orders --verify --count 5").ok(), "early\nadministrator\n");

    server.run_line("queue create open").ok();
    server.run_line("send open late --sign shop.key").ok();
    assert_refused(&server.run_line("receive open --verify"), "was dropped before the message arrived");
}

#[test]
fn signing_keys_and_recipients_have_routes() {
    let server = start_with_orders();
    let boss = server.run_line("user add boss --administrator --output json").json();
    let ask = |key: &str, line: &str, body: &[u8]| {
        request_with(&server, line, &format!("authorization: Bearer {key}\r\n"), body)
    };
    let (boss, shop) = (boss["key"].as_str().unwrap(), &access_key(&server, "shop"));
    let (pem, id) = (std::fs::read(server.path("payroll.pub")).unwrap(), key_id(&server, "payroll"));
    ask(shop, "POST /v1/users/shop/signing-keys", &pem).refused(403);
    ask(boss, "POST /v1/users/shop/signing-keys", b"a key").refused(400);
    ask(shop, &format!("GET /v1/signing-keys/{id}"), b"").refused(404);
    assert_eq!(ask(boss, "POST /v1/users/shop/signing-keys", &pem).json()["id"], id);
    assert_eq!(ask(shop, &format!("GET /v1/signing-keys/{id}"), b"").json()["user"], "shop");
    ask(shop, "GET /v1/signing-keys", b"").refused(403);
    assert_eq!(ask(boss, &format!("DELETE /v1/users/shop/signing-keys/{id}"), b"").json()["action"], "dropped");
    assert_eq!(ask(boss, "GET /v1/signing-keys", b"").json().as_array().unwrap().len(), 3);

    ask(shop, "GET /v1/queues/orders/recipient", b"").refused(404);
    server.run_line("queue set orders --recipient payroll.pub").ok();
    assert_eq!(ask(shop, "GET /v1/queues/orders/recipient", b"").json()["id"], id);
}
