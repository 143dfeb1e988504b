//! The I/O faults and crashes that a test can inject into a simulated disk.

/// A scheduled fault. `nth` counts calls from the moment of scheduling; 0 is the next call.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Fault {
    /// The nth write changes nothing and fails with EIO.
    WriteError { nth: u64 },
    /// The nth write stores only its first `bytes` bytes and fails with EIO.
    ShortWrite { nth: u64, bytes: usize },
    /// The nth sync (of a file or of the directory) fails with EIO and loses the changes that it should have made durable.
    /// Reads still show them, and the next sync succeeds, as on real operating systems.
    SyncError { nth: u64 },
    /// The nth read fails with EIO.
    ReadError { nth: u64 },
    /// After `after` more changes of any kind, every call fails with `Cause::Crashed` until the test calls `crash`.
    Halt { after: u64 },
}

/// A kind of crash.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Crash {
    /// The process is killed. Unsynced data stays in the page cache and is still not durable.
    ProcessKill,
    /// The host loses power. Only synced data is certain to survive.
    PowerLoss(Survival),
}

/// Which unsynced changes survive a power loss. Changes are counted in order across all files and the directory.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Survival {
    Nothing,
    Everything,
    /// The first `changes` changes.
    Prefix {
        changes: usize,
    },
    /// The first `changes` changes, plus the first `bytes` bytes of the next change if that is a write.
    Torn {
        changes: usize,
        bytes: usize,
    },
    /// Each 512-byte sector of a write, each length change and each directory change survives at random, regardless of
    /// order. If a file grew and no write reached the new range, that range holds zeros or stale bytes.
    Sectors {
        seed: u64,
    },
}

/// The unit that a disk writes atomically.
pub(super) const SECTOR_BYTES: u64 = 512;

/// Planned faults, each counting down.
#[derive(Debug, Default, Clone, Hash)]
pub(super) struct Plan {
    faults: Vec<Fault>,
    halted: bool,
}

/// The outcome of a write.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum WriteOutcome {
    Done,
    Failed,
    Short(usize),
}

impl Plan {
    pub(super) fn add(&mut self, fault: Fault) {
        self.faults.push(fault);
    }

    pub(super) fn clear(&mut self) {
        *self = Plan::default();
    }

    pub(super) fn halted(&self) -> bool {
        self.halted
    }

    /// Counts a change. Returns false once the disk has halted.
    pub(super) fn change(&mut self) -> bool {
        for fault in &mut self.faults {
            if let Fault::Halt { after } = fault {
                match after.checked_sub(1) {
                    Some(left) => *after = left,
                    None => self.halted = true,
                }
            }
        }
        !self.halted
    }

    pub(super) fn write(&mut self) -> WriteOutcome {
        let due = self.due(|fault| match fault {
            Fault::WriteError { nth } | Fault::ShortWrite { nth, .. } => Some(nth),
            Fault::SyncError { .. } | Fault::ReadError { .. } | Fault::Halt { .. } => None,
        });
        match due {
            Some(Fault::ShortWrite { bytes, .. }) => WriteOutcome::Short(bytes),
            Some(_) => WriteOutcome::Failed,
            None => WriteOutcome::Done,
        }
    }

    pub(super) fn sync_fails(&mut self) -> bool {
        let due = self.due(|fault| match fault {
            Fault::SyncError { nth } => Some(nth),
            Fault::WriteError { .. } | Fault::ShortWrite { .. } | Fault::ReadError { .. } | Fault::Halt { .. } => None,
        });
        due.is_some()
    }

    pub(super) fn read_fails(&mut self) -> bool {
        let due = self.due(|fault| match fault {
            Fault::ReadError { nth } => Some(nth),
            Fault::WriteError { .. } | Fault::ShortWrite { .. } | Fault::SyncError { .. } | Fault::Halt { .. } => None,
        });
        due.is_some()
    }

    /// Decrements the counters of one kind of fault, and removes and returns the fault that is due.
    fn due(&mut self, counter: impl Fn(&mut Fault) -> Option<&mut u64>) -> Option<Fault> {
        let mut taken = None;
        for (position, fault) in self.faults.iter_mut().enumerate() {
            if let Some(nth) = counter(fault) {
                match nth.checked_sub(1) {
                    Some(left) => *nth = left,
                    None => taken = Some(position),
                }
            }
        }
        taken.map(|position| self.faults.remove(position))
    }
}
