//! The orders of a comparison, and how each side processes them.

use std::time::Duration;

use serde::Deserialize;

use crate::limits::{
    BACKLOG_PER_SECOND_MAX, BACKLOG_PER_SECOND_PER_SLOT, CUSTOMERS, PRELOAD_BYTES_MAX, PRELOAD_MESSAGES_MAX,
};
use crate::noise::Noise;

/// The work of one measurement.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Workload {
    /// The most messages of one transaction.
    pub batch: usize,
    pub workers: usize,
    /// The number of customers, if each is an order key of the trigger's queue.
    pub keys: Option<u64>,
    /// How long a third statement sleeps for each message.
    pub sleep: Option<Duration>,
    /// One order in this many has no amount, and the database rejects it.
    pub bad_one_in: Option<u64>,
    /// The least size of a body, in bytes.
    pub size: usize,
    /// The backlog. Its orders have the ids from 0 up.
    pub messages: u64,
    /// The measurement ends after this time, even if orders are left.
    pub span: Duration,
}

/// An order, as a baseline reads it from a body.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
pub struct Order {
    pub id: i64,
    pub customer: String,
    pub amount: serde_json::Number,
}

impl Workload {
    /// A backlog that lasts for most of the span, and takes less time than that to preload.
    pub fn default_messages(&self) -> u64 {
        let slots = (self.batch * self.workers) as u64;
        let per_second = (slots * BACKLOG_PER_SECOND_PER_SLOT).min(BACKLOG_PER_SECOND_MAX);
        (per_second * self.span.as_secs()).min(PRELOAD_MESSAGES_MAX).min(PRELOAD_BYTES_MAX / self.size as u64)
    }

    pub(super) fn is_bad(&self, id: u64) -> bool {
        self.bad_one_in.is_some_and(|one_in| id % one_in == one_in - 1)
    }

    /// The number of orders in the backlog that can be booked.
    pub(super) fn good(&self) -> u64 {
        self.messages - self.bad_one_in.map_or(0, |one_in| self.messages / one_in)
    }

    pub(super) fn customer(&self, id: u64) -> String {
        format!("customer-{}", id % self.keys.unwrap_or(CUSTOMERS))
    }

    pub(super) fn cents(id: u64) -> u64 {
        1 + id * 37 % 100_000
    }

    pub(super) fn order(&self, id: u64) -> Order {
        let amount = amount(id).parse().expect("an amount is a number");
        Order { id: id.cast_signed(), customer: self.customer(id), amount }
    }

    /// The order as JSON. A note fills it up to the size.
    pub(super) fn body(&self, id: u64, noise: &Noise) -> Vec<u8> {
        let amount = if self.is_bad(id) { "null".to_owned() } else { amount(id) };
        let text = format!(r#"{{"id":{id},"customer":"{}","amount":{amount},"note":""#, self.customer(id));
        [text.as_bytes(), &noise.piece(self.size.saturating_sub(text.len() + 2)), b"\"}"].concat()
    }
}

fn amount(id: u64) -> String {
    let cents = Workload::cents(id);
    format!("{}.{:02}", cents / 100, cents % 100)
}

/// Reads the id from the start of a body.
pub fn id_of(body: &[u8]) -> Option<u64> {
    let digits = body.strip_prefix(br#"{"id":"#)?.split(|byte| *byte == b',').next()?;
    std::str::from_utf8(digits).ok()?.parse().ok()
}
