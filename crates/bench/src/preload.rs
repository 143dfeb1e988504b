//! Fills a queue with the messages that a run will receive.

use std::ops::Range;

use futures_util::{StreamExt, TryStreamExt, stream};
use handfast_client::SendError;

use crate::display::Display;
use crate::limits::{BATCH_BYTES_MAX, BATCH_MESSAGES};

/// Calls `send` for ranges of the numbers below `wanted`, `in_flight` ranges at a time. A range is one transaction of
/// messages of `size` bytes.
pub async fn preload<F: Future<Output = Result<(), SendError>>>(
    wanted: u64,
    size: usize,
    in_flight: usize,
    display: &Display,
    send: impl Fn(Range<u64>) -> F,
) -> Result<(), SendError> {
    let batch = (BATCH_BYTES_MAX / size.max(1)).clamp(1, BATCH_MESSAGES);
    let sends = stream::iter((0..wanted).step_by(batch)).map(|first| {
        display.show(|| format!("{first} of {wanted} messages preloaded"));
        send(first..wanted.min(first + batch as u64))
    });
    sends.buffer_unordered(in_flight).try_collect().await
}
