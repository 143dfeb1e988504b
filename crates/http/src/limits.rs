//! The bounds of the gateway, each with its reason.

use std::time::Duration;

/// Bodies of requests in memory, in KiB: four of the largest messages at a time. One user takes at most half of it (S16). Further
/// requests wait for room before their bodies are read.
pub const BODIES_KIB_MAX: usize = 256 << 10;

/// A request with several messages. Their bodies may be written in base64, which takes a third more.
pub const BATCH_BYTES_MAX: usize = 16 << 20;

/// A request without a message, such as the settings of a queue.
pub const SMALL_BODY_BYTES_MAX: usize = 256 << 10;

/// The longest pause within a body. A client that stalls must not keep the room of others.
pub const BODY_PAUSE_MAX: Duration = Duration::from_secs(10);

/// Queues or messages of one page, and their number if the request names none.
pub const PAGE_MAX: u32 = 1_000;
pub const PAGE_DEFAULT: u32 = 100;

/// A page of messages ends when their bodies reach this. One body may be larger.
pub const PAGE_BYTES_AIM: usize = 4 << 20;

/// Messages that one request passes, wanted or not. With a filter, a page may have few of them.
pub const PASSED_MAX: usize = 10_000;

/// Forms of other web pages that one address may send in a second.
pub const FORMS_A_SECOND_MAX: u32 = 10;

/// Addresses whose forms are counted at a time.
pub const FORM_ADDRESSES_MAX: usize = 10_000;

/// Pause between two looks of a stream of events, and the part of the time that they may take: with very many queues, they come less
/// often.
pub const EVENTS_EVERY: Duration = Duration::from_secs(1);
pub const EVENTS_SHARE: u32 = 50;

/// Transactions that are open over HTTP, waiting receives and streams of events included. Each has a session of its own, which takes about 100 KiB.
pub const TRANSACTIONS_MAX: usize = 1_000;

/// One user takes at most half of them (S16).
pub const TRANSACTIONS_OF_USER_MAX: usize = TRANSACTIONS_MAX / 2;

/// Transactions of which the server can say when their time was up.
pub const TIMED_OUT_REMEMBERED: usize = 10_000;

/// Pause between two checks whether the time of a transaction is up. Until then its session stays open.
pub const TIMED_OUT_LOOK: Duration = Duration::from_secs(1);

/// The longest wait of a receive. Proxies give up soon after.
pub const WAIT_MAX: Duration = Duration::from_secs(60);

/// The longest time of a transaction, as the coordinator allows.
pub const TRANSACTION_TIMEOUT_MAX: Duration = handfast_coordinator::limits::TIMEOUT_MAX;

/// Messages of one request that are read. A send outside a transaction takes fewer.
pub const RECORDS_MAX: usize = 50_000;
