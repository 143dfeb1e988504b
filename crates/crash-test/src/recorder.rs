//! Records the test driver's events and merges them with the workers' history files.

use std::path::Path;

use handfast_checker::history::{Event, EventKind, History};

use crate::error::CrashTestError;
use crate::worker_recorder::now;

/// Records the events of the test driver. Timestamps are host clock readings until [`Self::into_history`] is called.
#[derive(Debug)]
pub struct HistoryRecorder {
    began: u64,
    events: Vec<Event>,
}

impl HistoryRecorder {
    pub fn begin() -> HistoryRecorder {
        HistoryRecorder { began: now(), events: Vec::new() }
    }

    /// Returns the events recorded so far and leaves this recorder empty.
    pub fn take(&mut self) -> HistoryRecorder {
        HistoryRecorder { began: self.began, events: std::mem::take(&mut self.events) }
    }

    pub fn record(&mut self, process: &str, what: EventKind) {
        self.events.push(Event { at: now(), process: process.to_owned(), what });
    }

    pub fn add(&mut self, events: Vec<Event>) {
        self.events.extend(events);
    }

    /// Merges the workers' files from `worker_histories` and sorts all events by time. Timestamps become relative to
    /// the start of the run.
    pub fn into_history(mut self, worker_histories: &Path) -> Result<History, CrashTestError> {
        let entries = std::fs::read_dir(worker_histories).map_err(CrashTestError::file(worker_histories))?;
        for entry in entries {
            let path = entry.map_err(CrashTestError::file(worker_histories))?.path();
            let text = std::fs::read_to_string(&path).map_err(CrashTestError::file(&path))?;
            // A process that is killed in mid-write leaves a partial line. It had not acted on that line yet.
            let whole = text.rfind('\n').map_or("", |end| &text[..end]);
            let worker_history = History::of_text(whole);
            let worker_history =
                worker_history.map_err(|error| CrashTestError::History { path, what: error.to_string() })?;
            self.events.extend(worker_history.events);
        }
        // The findings come last, even if an event has a later time.
        self.events.sort_by_key(|event| (matches!(event.what, EventKind::Audit(_)), event.at));
        for event in &mut self.events {
            event.at = event.at.saturating_sub(self.began);
        }
        Ok(History { events: self.events })
    }
}
