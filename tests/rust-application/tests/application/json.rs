//! serde_json behaves as it does without the client, and the client does not rely on its optional features.

use std::time::Duration;

use handfast_client::{Handfast, Message, QueueSettings};
use handfast_db::sql::Expected;
use handfast_db::{Value, ValueKind};
use serde::Deserialize;

use crate::server::Server;

#[derive(Debug, PartialEq, Deserialize)]
#[serde(tag = "type")]
enum Event {
    Order { amount: f64 },
}

#[tokio::test]
async fn a_tagged_enum_takes_a_decimal() {
    let body = r#"{"type":"Order","amount":9.90}"#;
    assert_eq!(serde_json::from_str::<Event>(body).unwrap(), Event::Order { amount: 9.9 });

    let server = Server::start();
    let handfast = Handfast::connect(&server.plain_url).await.unwrap();
    handfast.create_queue("orders", QueueSettings::default()).await.unwrap();
    handfast.send("orders", Message::text(body)).await.unwrap();
    let received = handfast.receive("orders", Duration::from_secs(30)).await.unwrap().unwrap();
    assert_eq!(received.json::<Event>().unwrap(), Event::Order { amount: 9.9 });
}

#[test]
fn the_keys_of_an_object_are_sorted() {
    assert_eq!(serde_json::json!({"b": 1, "a": 2}).to_string(), r#"{"a":2,"b":1}"#);
}

#[test]
fn an_untyped_text_is_a_number_whatever_its_size() {
    let kind = |text: &str| Value::string(text).untyped(true).as_expected(Expected::Number).kind();
    for text in ["-1.50", "12E3", "1e999", &"9".repeat(400)] {
        assert_eq!(kind(text), ValueKind::Number, "{text}");
    }
    for text in ["", " 1", "1 ", "007", "+1", "1.", "1e", "-", "NaN", "true", "[1]"] {
        assert_eq!(kind(text), ValueKind::String, "{text}");
    }
}
