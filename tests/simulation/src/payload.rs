//! The message bodies of the simulated orders, and the keys by which the checker identifies them.

use handfast_checker::history::{Message, Row};
use handfast_protocol::Properties;
use handfast_queue::leader::{NewBody, NewMessage, Received};

use crate::database::OrderRow;

/// The body of an order: its key, its worth, whether it can be processed, and some padding. A shipment has the body of
/// its order.
pub fn body(number: u32, is_poison: bool, padding: u32) -> String {
    let temper = if is_poison { POISON } else { "sound" };
    format!("{} {} {temper} {}", name(number), worth(number), "x".repeat(padding as usize))
}

/// The body of the invoice that goes with an order's shipment. Its worth is 0.
pub fn invoice(body: &str) -> String {
    format!("{}/invoice 0", key(body))
}

/// The body of a send that a savepoint undoes.
pub fn undone(body: &str) -> String {
    format!("{}{UNDONE} 0", key(body))
}

pub fn is_undone(new: &NewMessage) -> bool {
    matches!(&new.body, NewBody::Inline(body) if key(&String::from_utf8_lossy(body)).ends_with(UNDONE))
}

const UNDONE: &str = "/undone";

/// The key of an order.
pub fn name(number: u32) -> String {
    format!("order-{number}")
}

/// The order key with this number.
pub fn order_key(number: u32) -> String {
    format!("customer-{number}")
}

/// The order key of an order. Neighbours often share a key, and every seventh order has none.
pub fn order_key_of(order: u32, keys: u32) -> Option<String> {
    (keys > 0 && !order.is_multiple_of(7)).then(|| order_key(order / 2 % keys))
}

/// Whether every attempt to process this order fails.
pub fn is_poison(body: &str) -> bool {
    body.split(' ').nth(2) == Some(POISON)
}

const POISON: &str = "poison";

/// Both numbers are prime, so that two different sets of orders hardly ever have the same sum.
fn worth(number: u32) -> i64 {
    1_000_003 + 7_919 * i64::from(number)
}

pub fn key(body: &str) -> &str {
    body.split(' ').next().unwrap_or_default()
}

fn tokens(body: &str) -> i64 {
    body.split(' ').nth(1).and_then(|tokens| tokens.parse().ok()).unwrap_or_default()
}

pub fn text(received: &Received) -> String {
    String::from_utf8_lossy(&received.message.body).into_owned()
}

pub fn sent(new: &NewMessage) -> Message {
    let NewBody::Inline(body) = &new.body else { panic!("no client sends {:?}", new.body) };
    message(body, &new.properties, new.order_key.as_deref())
}

pub fn received(received: &Received) -> Message {
    message(&received.message.body, &received.message.properties, received.order_key.as_deref())
}

/// A shipment names its transaction in its label.
fn message(body: &[u8], properties: &Properties, order_key: Option<&str>) -> Message {
    let (text, by) = (String::from_utf8_lossy(body), &properties.label);
    let order_key = order_key.map_or(&properties.correlation_id[..], str::as_bytes);
    Message {
        key: key(&text).to_owned(),
        digest: u64::from(crc32c::crc32c(body)),
        by: (!by.is_empty()).then(|| by.clone()),
        order_key: (!order_key.is_empty()).then(|| String::from_utf8_lossy(order_key).into_owned()),
        tokens: tokens(&text),
    }
}

pub fn row(row: &OrderRow) -> Row {
    Row { key: key(&row.order).to_owned(), by: row.id.to_string(), tokens: tokens(&row.order) }
}
