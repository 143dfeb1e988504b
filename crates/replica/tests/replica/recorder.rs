//! A test state machine that records the applied entries, and can be paused or made to fail.

use std::sync::Arc;

use bytes::Bytes;
use handfast_replica::{Committed, StateMachine, StateMachineError};
use tokio::sync::{Semaphore, watch};

/// The contents of its store: position and effects, which are always written together.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Contents {
    pub position: Option<Bytes>,
    /// Entries with a payload, in the order in which they came.
    pub payloads: Vec<(u64, Bytes)>,
    /// The index of the last entry, with a payload or not.
    pub index: u64,
}

#[derive(Debug, thiserror::Error)]
#[error("the disk of the state machine is gone")]
pub struct DiskGone;

/// The test's end of a [`Recorder`].
#[derive(Debug, Clone)]
pub struct Record {
    contents: watch::Receiver<Contents>,
    /// The highest index that `apply` was called with, even if that call still waits for `permits`.
    highest_index: watch::Receiver<u64>,
    permits: Arc<Semaphore>,
}

impl Record {
    pub fn contents(&self) -> Contents {
        self.contents.borrow().clone()
    }

    pub async fn until_payloads(&mut self, count: usize) -> Contents {
        let all_came = self.until_payloads_or_end(count).await;
        assert!(all_came, "ended before {count} payloads came: {:?}", self.contents().index);
        self.contents()
    }

    /// Waits for `count` payloads. Returns false if the replica dropped the recorder before they came.
    pub async fn until_payloads_or_end(&mut self, count: usize) -> bool {
        let enough = |contents: &Contents| contents.payloads.len() >= count;
        self.contents.wait_for(enough).await.is_ok()
    }

    pub async fn until_apply_called(&mut self, index: u64) {
        self.highest_index.wait_for(|&highest_index| highest_index >= index).await.expect("the recorder lives");
    }

    pub fn resume(&self) {
        self.resume_for(Semaphore::MAX_PERMITS / 2);
    }

    /// Lets this many calls of `apply` pass.
    pub fn resume_for(&self, calls: usize) {
        self.permits.add_permits(calls);
    }
}

pub struct Recorder {
    contents: watch::Sender<Contents>,
    highest_index: watch::Sender<u64>,
    permits: Arc<Semaphore>,
    /// The payload on which it fails.
    poison: Option<Bytes>,
    panics: bool,
}

impl Recorder {
    /// A store that was last flushed when it held `contents`.
    pub fn opened_with(contents: Contents) -> (Recorder, Record) {
        let (recorder, record) = Recorder::paused(contents);
        record.resume();
        (recorder, record)
    }

    /// Applies nothing until it is resumed.
    pub fn paused(contents: Contents) -> (Recorder, Record) {
        let (contents, keep) = watch::channel(contents);
        let (highest_index, request) = watch::channel(0);
        let permits = Arc::new(Semaphore::new(0));
        let record = Record { contents: keep, highest_index: request, permits: permits.clone() };
        (Recorder { contents, highest_index, permits, poison: None, panics: false }, record)
    }

    pub fn failing_on(mut self, payload: &'static [u8]) -> Self {
        self.poison = Some(Bytes::from_static(payload));
        self
    }

    /// Like [`Recorder::failing_on`], but panics.
    pub fn panicking_on(self, payload: &'static [u8]) -> Self {
        let mut recorder = self.failing_on(payload);
        recorder.panics = true;
        recorder
    }
}

impl StateMachine for Recorder {
    async fn position(&mut self) -> Result<Option<Bytes>, StateMachineError> {
        Ok(self.contents.borrow().position.clone())
    }

    async fn apply(&mut self, entries: Vec<Committed>) -> Result<(), StateMachineError> {
        assert!(!entries.is_empty());
        self.highest_index.send_replace(entries[entries.len() - 1].index);
        self.permits.acquire().await.expect("never closed").forget();
        if entries.iter().any(|entry| self.poison.is_some() && entry.payload == self.poison) {
            assert!(!self.panics, "as told by the test");
            return Err(StateMachineError::new(DiskGone));
        }
        self.contents.send_modify(|contents| {
            for Committed { index, position, payload } in entries {
                assert_eq!(index, contents.index + 1, "an entry is missing or came again");
                contents.index = index;
                contents.position = Some(position);
                contents.payloads.extend(payload.map(|payload| (index, payload)));
            }
        });
        Ok(())
    }
}
