//! Implements openraft's `RaftLogStorage` on the write-ahead log.
//!
//! An append completes through a callback once it is durable. Saving a vote, truncating and purging wait for their
//! fsync, because openraft relies on them immediately. All of them are records in the same log, so they reach the disk
//! in order.

use std::io;
use std::sync::Arc;
use std::time::Instant;

use bytes::BytesMut;
use handfast_wal::{LogError, LogWriter, Record};
use openraft::storage::{IOFlushed, RaftLogStorage};
use openraft::{LogState, OptionalSend};
use tokio::sync::{oneshot, watch};

use super::failure::FirstFailure;
use super::inline_sync::InlineSyncPolicy;
use super::log_reader::LogReader;
use super::record::{encode_entry, entry_from_log, log_index};
use super::type_config::{Entry, EntryPayload, LogId, TypeConfig, Vote};
use super::unflushed::Unflushed;
use crate::codec::{self, LogIdRecord, PLAIN_HEADER_BYTES_MAX, StateRecord};
use crate::error::{DecodeError, StopReason};

/// Stands for the durable index after a write has failed.
pub(super) const NEVER_SYNCED: u64 = u64::MAX;

pub(crate) struct LogStore {
    log: LogWriter,
    /// The saved vote. Readers see it through their end of the channel.
    vote: watch::Sender<Option<Vote>>,
    committed: Option<LogId>,
    /// `committed` is newer than the log's state record. It is written with the next append, because it is not worth a write
    /// of its own.
    committed_unsaved: bool,
    purged: Option<LogId>,
    /// `None` in a cluster, where Raft's thread must not wait for the disk (P84).
    inline_sync: Option<InlineSyncPolicy>,
    /// The log index up to which entries are durable.
    synced: watch::Sender<u64>,
    failure: FirstFailure,
    unflushed: Arc<Unflushed>,
}

impl LogStore {
    pub(crate) fn open(log: LogWriter, failure: FirstFailure, unflushed: Arc<Unflushed>) -> Result<Self, DecodeError> {
        let state = match log.state() {
            Some(stored) => codec::decode_state(&stored)?,
            None => StateRecord::default(),
        };
        let purged = match log.purged() {
            Some((_, stored)) => Some(LogId::from(codec::decode_log_id(&stored)?)),
            None => None,
        };
        Ok(LogStore {
            synced: watch::Sender::new(log.last_index()),
            log,
            vote: watch::Sender::new(state.vote.map(Vote::from)),
            committed: state.committed.map(LogId::from),
            committed_unsaved: false,
            purged,
            inline_sync: Some(InlineSyncPolicy::default()),
            failure,
            unflushed,
        })
    }

    pub(crate) fn without_inline_sync(self) -> Self {
        LogStore { inline_sync: None, ..self }
    }

    pub(crate) fn synced(&self) -> watch::Receiver<u64> {
        self.synced.subscribe()
    }

    fn state_record(&self, vote: Option<&Vote>) -> Record {
        let state =
            StateRecord { vote: vote.map(Into::into), committed: self.committed.as_ref().map(LogIdRecord::from) };
        Record::State { payload: codec::encode_state(&state) }
    }

    async fn write_durably(&self, record: Record) -> Result<(), io::Error> {
        let (done, durable) = oneshot::channel();
        // The receiver is dropped only together with the Raft core, so a failed send can be ignored.
        self.log.append(vec![record], Box::new(move |result| drop(done.send(result))));
        match durable.await {
            Ok(Ok(())) => Ok(()),
            Ok(Err(error)) => Err(self.failure.record(StopReason::Log(error))),
            Err(_) => Err(self.failure.record(StopReason::Log(LogError::Closed))),
        }
    }

    fn last_log_id(&self) -> Result<Option<LogId>, StopReason> {
        let last = self.log.last_index();
        if self.purged.as_ref().map_or(0, |purged| log_index(purged.index)) == last {
            return Ok(self.purged);
        }
        let read = self.log.read(last..last + 1, 0);
        let read = read.map_err(StopReason::Log)?;
        match read.first() {
            Some((index, stored)) => Ok(Some(entry_from_log(*index, stored)?.log_id)),
            None => Err(StopReason::Hole { index: last }),
        }
    }
}

/// Encodes a batch of entries into slices of one allocation.
fn records(entries: impl IntoIterator<Item = Entry>) -> Vec<Record> {
    let entries: Vec<Entry> = entries.into_iter().collect();
    let payloads = entries.iter().map(|entry| match &entry.payload {
        EntryPayload::Normal(payload) => PLAIN_HEADER_BYTES_MAX + payload.0.len(),
        EntryPayload::Blank | EntryPayload::Membership(_) => PLAIN_HEADER_BYTES_MAX,
    });
    let mut buffer = BytesMut::with_capacity(payloads.sum());
    // Reserve one more slot for a state record that may be written with the entries.
    let mut records = Vec::with_capacity(entries.len() + 1);
    for entry in &entries {
        encode_entry(&mut buffer, entry);
        let payload = buffer.split().freeze();
        records.push(Record::Entry { index: log_index(entry.log_id.index), payload });
    }
    records
}

impl RaftLogStorage<TypeConfig> for LogStore {
    type LogReader = LogReader;

    async fn get_log_state(&mut self) -> Result<LogState<TypeConfig>, io::Error> {
        let last_log_id = self.last_log_id().map_err(|reason| self.failure.record(reason))?;
        Ok(LogState { last_purged_log_id: self.purged, last_log_id })
    }

    async fn get_log_reader(&mut self) -> LogReader {
        LogReader { log: self.log.clone(), vote: self.vote.subscribe(), failure: self.failure.clone() }
    }

    async fn save_vote(&mut self, vote: &Vote) -> Result<(), io::Error> {
        self.write_durably(self.state_record(Some(vote))).await?;
        self.committed_unsaved = false;
        self.vote.send_replace(Some(*vote));
        Ok(())
    }

    async fn save_committed(&mut self, committed: Option<LogId>) -> Result<(), io::Error> {
        self.committed = committed;
        self.committed_unsaved = true;
        Ok(())
    }

    async fn read_committed(&mut self) -> Result<Option<LogId>, io::Error> {
        Ok(self.committed)
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<TypeConfig>) -> Result<(), io::Error>
    where
        I: IntoIterator<Item = Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let mut records = records(entries);
        let last = match records.last() {
            Some(Record::Entry { index, .. }) => Some(*index),
            _ => None,
        };
        if self.committed_unsaved {
            let state = self.state_record(self.vote.borrow().as_ref());
            records.push(state);
            self.committed_unsaved = false;
        }
        let (failure, synced) = (self.failure.clone(), self.synced.clone());
        let done = move |result: Result<(), LogError>| {
            match (&result, last) {
                (Ok(()), Some(last)) => drop(synced.send_replace(last)),
                (Ok(()), None) => {}
                (Err(_), _) => drop(synced.send_replace(NEVER_SYNCED)),
            }
            let result = result.map_err(|error| failure.record(StopReason::Log(error)));
            callback.io_completed(result);
        };
        if let Some(policy) = &mut self.inline_sync
            && policy.should_sync_inline(&records)
        {
            let began = Instant::now();
            self.log.append_inline(records, Box::new(done));
            policy.record_latency(began.elapsed());
        } else {
            self.log.append(records, Box::new(done));
        }
        self.unflushed.refresh();
        Ok(())
    }

    async fn truncate_after(&mut self, last: Option<LogId>) -> Result<(), io::Error> {
        let index = last.map_or(0, |log_id| log_index(log_id.index));
        if index >= self.log.last_index() {
            return Ok(());
        }
        self.write_durably(Record::TruncateAfter { index }).await?;
        self.synced.send_replace(index);
        self.unflushed.refresh();
        Ok(())
    }

    async fn purge(&mut self, upto: LogId) -> Result<(), io::Error> {
        let payload = codec::encode_log_id(&LogIdRecord::from(&upto));
        let index = log_index(upto.index);
        self.write_durably(Record::Purge { index, payload }).await?;
        self.purged = Some(upto);
        self.unflushed.refresh();
        Ok(())
    }
}

#[cfg(test)]
mod suite_test;
