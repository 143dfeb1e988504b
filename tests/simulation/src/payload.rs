//! The message bodies of the simulated orders, and the keys by which the checker identifies them.

use handfast_checker::history::{Message, Row};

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

/// The key of an order.
pub fn name(number: u32) -> String {
    format!("order-{number}")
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

/// `by` is the message's label: a shipment names its transaction there.
pub fn message(body: &str, by: &str) -> Message {
    Message {
        key: key(body).to_owned(),
        digest: u64::from(crc32c::crc32c(body.as_bytes())),
        by: (!by.is_empty()).then(|| by.to_owned()),
        order_key: None,
        tokens: tokens(body),
    }
}

pub fn row(row: &OrderRow) -> Row {
    Row { key: key(&row.order).to_owned(), by: row.id.to_string(), tokens: tokens(&row.order) }
}
