//! Keeps the first storage error with its type. openraft passes on only the text of an error, and the server needs the
//! real cause.

use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use handfast_wal::LogError;

use crate::error::StopReason;

#[derive(Debug, Clone, Default)]
pub(crate) struct FirstFailure {
    cause: Arc<OnceLock<StopReason>>,
    is_stop_requested: Arc<AtomicBool>,
}

impl FirstFailure {
    /// Stores `reason` unless there is an earlier failure, and returns the first. Another thread may see the poisoned
    /// log before the failed call returns, so `Poisoned` is stored as the underlying disk error.
    pub(crate) fn keep(&self, reason: StopReason) -> StopReason {
        let first = match reason {
            StopReason::Log(LogError::Poisoned { cause }) => StopReason::Log(LogError::Disk(cause)),
            reason => reason,
        };
        self.cause.get_or_init(|| first).clone()
    }

    /// Like `keep`, but returns an I/O error, at which openraft stops its core.
    pub(crate) fn record(&self, reason: impl Into<StopReason>) -> io::Error {
        io::Error::other(self.keep(reason.into()))
    }

    pub(crate) fn request_stop(&self) {
        self.is_stop_requested.store(true, Ordering::Release);
    }

    pub(crate) fn is_stop_requested(&self) -> bool {
        self.is_stop_requested.load(Ordering::Acquire)
    }

    pub(crate) fn cause(&self) -> Option<StopReason> {
        self.cause.get().cloned()
    }
}

#[cfg(test)]
mod tests {
    use handfast_wal::disk::{Cause, DiskError, Operation};

    use super::*;

    #[test]
    fn a_poisoned_log_is_reported_with_the_original_error() {
        let cause = DiskError { operation: Operation::Write, file: "1.log".to_owned(), cause: Cause::System(5) };
        let [disk, poisoned] = [LogError::Disk(cause.clone()), LogError::Poisoned { cause }];
        let first = FirstFailure::default();
        first.record(StopReason::Log(poisoned));
        assert_eq!(first.cause().unwrap().to_string(), StopReason::Log(disk).to_string());
    }
}
