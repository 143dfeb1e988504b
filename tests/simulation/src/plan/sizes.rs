//! Buffer, batch and segment sizes of the simulated servers. The guarantees must hold for all of them.

use handfast_queue::leader;
use handfast_state_machine::limits::ENTRIES_IN_FLIGHT_MAX;
use handfast_wal::disk::SplitMix64;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Sizes {
    /// The store is flushed and the log purged each time after this many entries.
    pub flush_every: u64,
    /// Bytes of the log's segments. The default is the smallest possible size, so that even a short run fills a segment.
    pub segment: u64,
    /// Payload bytes of recent entries that a log keeps in memory. The default is less than a segment, so that some entries are
    /// read from the disk.
    pub log_cache: u64,
    /// Bytes of entries that a replay reads at a time. The default is low, so that a replay needs several batches.
    pub replay: u64,
    /// Bytes of commands that share a log entry. With one command more, the default still fits into the smallest segment.
    pub batch: u64,
    /// The largest number of entries that are proposed and not yet applied.
    pub window: u64,
    /// Messages of one queue's ready window.
    pub ready: u64,
    /// Bytes of messages that all ready windows keep.
    pub ready_bytes: u64,
    /// Failed messages that one queue sets aside until their time.
    pub delayed: u64,
    /// Bytes of a branch's work beyond which it is staged (P26).
    pub work: u64,
}

/// A size, its word in a plan, and the values that a swarm draws beside the default.
struct Size {
    name: &'static str,
    of: fn(&mut Sizes) -> &mut u64,
    others: &'static [u64],
}

const ALL: [Size; 10] = [
    Size { name: "flush-every", of: |sizes| &mut sizes.flush_every, others: &[1, 2, 3, 6, 9, 13] },
    Size { name: "segment", of: |sizes| &mut sizes.segment, others: &[8_192, 12_288, 65_536] },
    Size { name: "log-cache", of: |sizes| &mut sizes.log_cache, others: &[0, 300, 100_000] },
    Size { name: "replay", of: |sizes| &mut sizes.replay, others: &[1, 500, 100_000] },
    Size { name: "batch", of: |sizes| &mut sizes.batch, others: &[1, 200] },
    Size { name: "window", of: |sizes| &mut sizes.window, others: &[1, 2, 3] },
    Size { name: "ready", of: |sizes| &mut sizes.ready, others: &[1, 2, 5] },
    Size { name: "ready-bytes", of: |sizes| &mut sizes.ready_bytes, others: &[0, 1_000] },
    Size { name: "delayed", of: |sizes| &mut sizes.delayed, others: &[1, 2] },
    Size { name: "work", of: |sizes| &mut sizes.work, others: &[0, 16, 400] },
];

impl Default for Sizes {
    fn default() -> Sizes {
        let queues = leader::Sizes::default();
        Sizes {
            flush_every: 4,
            segment: 4_096,
            log_cache: 1_024,
            replay: 2_048,
            batch: 600,
            window: ENTRIES_IN_FLIGHT_MAX as u64,
            ready: queues.ready_keys_max as u64,
            ready_bytes: queues.ready_bytes_max as u64,
            delayed: queues.delayed_keys_max as u64,
            work: queues.work_bytes_max as u64,
        }
    }
}

impl Sizes {
    /// Draws random sizes. Each size has its default in a third of the runs.
    pub fn drawn(generator: &mut SplitMix64) -> Sizes {
        Sizes::chosen(|count| {
            let is_default = generator.below(3) == 0;
            if is_default { 0 } else { 1 + generator.below(count as u64 - 1) as usize }
        })
    }

    /// `choose` gets the number of a size's values, and returns the index of one. Index 0 is the default.
    pub fn chosen(mut choose: impl FnMut(usize) -> usize) -> Sizes {
        let mut sizes = Sizes::default();
        for Size { of, others, .. } in &ALL {
            if let Some(other) = choose(1 + others.len()).checked_sub(1) {
                *of(&mut sizes) = others[other];
            }
        }
        sizes
    }

    /// These sizes with one of them set back to its default, once for each that differs.
    pub fn plainer(self) -> impl Iterator<Item = Sizes> {
        let plain = move |Size { of, .. }: &Size| {
            let mut sizes = self;
            *of(&mut sizes) = *of(&mut Sizes::default());
            sizes
        };
        ALL.iter().map(plain).filter(move |sizes| *sizes != self)
    }

    /// Returns false if there is no such size, or if the value is not a number.
    pub(super) fn set(&mut self, name: &str, value: &str) -> bool {
        let size = ALL.iter().find(|size| size.name == name);
        size.zip(value.parse().ok()).map(|(Size { of, .. }, value)| *of(self) = value).is_some()
    }
}

/// Writes the sizes that differ from the default, each after a space.
impl std::fmt::Display for Sizes {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        for Size { name, of, .. } in &ALL {
            let value = *of(&mut self.clone());
            if value != *of(&mut Sizes::default()) {
                write!(f, " {name}={value}")?;
            }
        }
        Ok(())
    }
}
