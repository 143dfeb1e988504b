//! Decides whether an append is written and fsynced inline, on the replica's thread, or by the log's writer thread.
//!
//! An inline fsync lowers the latency of a lone append, because it saves two thread wake-ups. It also blocks the thread
//! that serves requests, so it is avoided under load and on a slow disk.

use std::time::Duration;

use handfast_wal::Record;

use crate::limits::{INLINE_BACKOFF_APPENDS, INLINE_BYTES_MAX, INLINE_LATENCY_MAX, INLINE_LATENCY_SAMPLES};

#[derive(Debug, Default)]
pub(super) struct InlineSyncPolicy {
    /// A moving average of recent fsync latencies, in which a single outlier has little weight.
    average_latency: Duration,
    /// The number of appends that still go to the writer thread because the disk was slow.
    backoff_appends: u32,
}

impl InlineSyncPolicy {
    /// Whether to fsync these records inline. A large append never is: it combines many proposals, and more are likely
    /// to follow.
    pub(super) fn should_sync_inline(&mut self, records: &[Record]) -> bool {
        if records.iter().map(|record| record.payload().len()).sum::<usize>() > INLINE_BYTES_MAX {
            return false;
        }
        let is_slow = self.backoff_appends > 0;
        self.backoff_appends = self.backoff_appends.saturating_sub(1);
        !is_slow
    }

    pub(super) fn record_latency(&mut self, time: Duration) {
        self.average_latency = (self.average_latency * (INLINE_LATENCY_SAMPLES - 1) + time) / INLINE_LATENCY_SAMPLES;
        if self.average_latency > INLINE_LATENCY_MAX {
            *self = InlineSyncPolicy { average_latency: Duration::ZERO, backoff_appends: INLINE_BACKOFF_APPENDS };
        }
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;

    fn entry(bytes: usize) -> Vec<Record> {
        vec![Record::Entry { index: 1, payload: Bytes::from(vec![0; bytes]) }]
    }

    #[test]
    fn a_large_append_is_not_synced_inline() {
        let mut inline_sync = InlineSyncPolicy::default();
        assert!(inline_sync.should_sync_inline(&entry(INLINE_BYTES_MAX)));
        assert!(!inline_sync.should_sync_inline(&entry(INLINE_BYTES_MAX + 1)));
    }

    #[test]
    fn a_slow_disk_is_left_to_the_thread_for_a_while() {
        let mut inline_sync = InlineSyncPolicy::default();
        let taken = (0..).take_while(|_| {
            let should_sync_inline = inline_sync.should_sync_inline(&entry(1));
            inline_sync.record_latency(2 * INLINE_LATENCY_MAX);
            should_sync_inline
        });
        assert!((2..=INLINE_LATENCY_SAMPLES as usize).contains(&taken.count()), "it is seen soon, and not at once");
        assert!((1..INLINE_BACKOFF_APPENDS).all(|_| !inline_sync.should_sync_inline(&entry(1))));
        assert!(inline_sync.should_sync_inline(&entry(1)));
    }

    #[test]
    fn an_occasional_slow_sync_is_tolerated() {
        let mut inline_sync = InlineSyncPolicy::default();
        for append in 0..10 * INLINE_LATENCY_SAMPLES {
            assert!(inline_sync.should_sync_inline(&entry(1)), "append {append}");
            inline_sync.record_latency(if append % INLINE_LATENCY_SAMPLES == 0 {
                8 * INLINE_LATENCY_MAX
            } else {
                INLINE_LATENCY_MAX / 10
            });
        }
    }

    #[test]
    fn a_stalled_disk_disables_inline_syncs_immediately() {
        let mut inline_sync = InlineSyncPolicy::default();
        inline_sync.record_latency(2 * INLINE_LATENCY_SAMPLES * INLINE_LATENCY_MAX);
        assert!(!inline_sync.should_sync_inline(&entry(1)));
    }
}
