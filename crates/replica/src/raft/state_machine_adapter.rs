//! Adapts a [`StateMachine`] to openraft's `RaftStateMachine`. It passes on committed entries in bounded batches, each
//! entry with its encoded position.

use std::io;

use bytes::{Bytes, BytesMut};
use futures_util::future::BoxFuture;
use futures_util::{Stream, StreamExt};
use openraft::storage::{ApplyResponder, EntryResponder, RaftStateMachine};
use openraft::{OptionalSend, Snapshot};
use tokio::sync::{Mutex, watch};

use super::failure::FirstFailure;
use super::log_store::NEVER_SYNCED;
use super::record::log_index;
use super::snapshot::{MarkBuilder, MarkSnapshot, NoSnapshotData, SnapshotError};
use super::type_config::{Entry, EntryPayload, FlushMark, LogId, Membership, Payload, StoredMembership, TypeConfig};
use crate::codec::{self, LogIdRecord, MembershipRecord, PositionRecord};
use crate::error::{StateMachineError, StopReason};
use crate::limits::{APPLY_BYTES_MAX, APPLY_ENTRIES_MAX};
use crate::state_machine::{Committed, StateMachine};

/// An object-safe form of [`StateMachine`], so that a replica needs no type parameter. It costs one allocation per
/// batch.
trait Apply: Send {
    fn apply(&mut self, entries: Vec<Committed>) -> BoxFuture<'_, Result<(), StateMachineError>>;
}

impl<S: StateMachine> Apply for S {
    fn apply(&mut self, entries: Vec<Committed>) -> BoxFuture<'_, Result<(), StateMachineError>> {
        Box::pin(StateMachine::apply(self, entries))
    }
}

pub(crate) struct StateMachineAdapter {
    /// openraft requires `Sync` but uses the state machine only through `&mut`, so this mutex is never locked.
    state_machine: Mutex<Box<dyn Apply>>,
    applied: Option<LogId>,
    membership_log_id: Option<LogId>,
    membership: Membership,
    mark: watch::Receiver<Option<FlushMark>>,
    /// The log index up to which this member's own log is durable.
    synced: watch::Receiver<u64>,
    failure: FirstFailure,
    /// Dropped with the adapter, which resolves every [`AdapterDropped`].
    alive: watch::Sender<()>,
}

/// Resolves when the adapter is dropped, after which nothing is applied.
#[derive(Clone)]
pub(crate) struct AdapterDropped {
    alive: watch::Receiver<()>,
}

impl AdapterDropped {
    pub(crate) async fn reached(mut self) {
        while self.alive.changed().await.is_ok() {}
    }
}

impl StateMachineAdapter {
    /// `mark` holds the position of the store when it was opened, which is that of its last flush. The state machine starts
    /// there, and the first snapshot is the same position.
    pub(crate) fn new(
        state_machine: impl StateMachine,
        mark: watch::Receiver<Option<FlushMark>>,
        synced: watch::Receiver<u64>,
        failure: FirstFailure,
    ) -> Self {
        let opened = mark.borrow().clone().unwrap_or_default();
        StateMachineAdapter {
            state_machine: Mutex::new(Box::new(state_machine)),
            applied: opened.last_log_id,
            membership_log_id: *opened.last_membership.log_id(),
            membership: opened.last_membership.membership().clone(),
            mark,
            synced,
            failure,
            alive: watch::Sender::new(()),
        }
    }

    pub(crate) fn end(&self) -> AdapterDropped {
        AdapterDropped { alive: self.alive.subscribe() }
    }

    async fn apply_batch(&mut self, batch: &mut Batch) -> Result<(), io::Error> {
        let Some(last) = batch.entries.last().map(|entry| entry.index) else { return Ok(()) };
        // The other members can commit an entry without this one. If it were applied now, a store flush and a power
        // failure would leave the store ahead of the log (P62).
        #[cfg(test)]
        let last = if super::members_test::Mutant::AppliesBeforeOwnLog.is_on() { 0 } else { last };
        let synced = self.synced.wait_for(|&synced| synced >= last).await.map(|synced| *synced);
        if synced.unwrap_or(NEVER_SYNCED) == NEVER_SYNCED {
            return Err(io::Error::other("the log has stopped before the entries were durable"));
        }
        batch.bytes = 0;
        let entries = std::mem::take(&mut batch.entries);
        let applied = self.state_machine.get_mut().apply(entries).await;
        applied.map_err(|error| self.failure.record(error))?;
        for responder in batch.responders.drain(..) {
            responder.send(());
        }
        Ok(())
    }
}

/// The entries for the next `apply` call. Their positions are slices of one buffer.
struct Batch {
    entries: Vec<Committed>,
    bytes: usize,
    positions: BytesMut,
    /// The responders of changes that were made through openraft itself (membership). A payload has none.
    responders: Vec<ApplyResponder<TypeConfig>>,
    /// The membership is encoded into each position; its log id and the entry's are replaced.
    position: PositionRecord,
}

impl Batch {
    fn new(adapter: &StateMachineAdapter) -> Self {
        Batch {
            entries: Vec::new(),
            bytes: 0,
            positions: BytesMut::new(),
            responders: Vec::new(),
            position: PositionRecord {
                log_id: LogIdRecord { term: 0, index: 0 },
                membership_log_id: adapter.membership_log_id.as_ref().map(LogIdRecord::from),
                membership: MembershipRecord::from(&adapter.membership),
            },
        }
    }

    fn is_full(&self) -> bool {
        self.entries.len() >= APPLY_ENTRIES_MAX || self.bytes >= APPLY_BYTES_MAX
    }

    fn push(&mut self, log_id: &LogId, payload: Option<Bytes>) {
        self.position.log_id = LogIdRecord::from(log_id);
        codec::encode_position(&mut self.positions, &self.position);
        let position = self.positions.split().freeze();
        self.bytes += payload.as_ref().map_or(0, Bytes::len);
        self.entries.push(Committed { index: log_index(log_id.index), position, payload });
    }
}

impl RaftStateMachine<TypeConfig> for StateMachineAdapter {
    type SnapshotData = NoSnapshotData;
    type SnapshotBuilder = MarkBuilder;

    async fn applied_state(&mut self) -> Result<(Option<LogId>, StoredMembership), io::Error> {
        let membership = StoredMembership::new(self.membership_log_id, self.membership.clone());
        Ok((self.applied, membership))
    }

    async fn apply<S>(&mut self, mut entries: S) -> Result<(), io::Error>
    where
        S: Stream<Item = Result<EntryResponder<TypeConfig>, io::Error>> + Unpin + OptionalSend,
    {
        let mut batch = Batch::new(self);
        while let Some(item) = entries.next().await {
            let (Entry { log_id, payload }, responder) = item?;
            let payload = match payload {
                EntryPayload::Blank => None,
                EntryPayload::Normal(Payload(bytes)) => Some(bytes),
                EntryPayload::Membership(membership) => {
                    batch.position.membership = MembershipRecord::from(&membership);
                    batch.position.membership_log_id = Some(LogIdRecord::from(&log_id));
                    self.membership = membership;
                    self.membership_log_id = Some(log_id);
                    None
                }
            };
            batch.push(&log_id, payload);
            self.applied = Some(log_id);
            batch.responders.extend(responder);
            if batch.is_full() {
                self.apply_batch(&mut batch).await?;
            }
        }
        // A follower's entries can be committed on arrival. If its log has rejected them, `entries` has ended early.
        if let Some(cause @ StopReason::Log(_)) = self.failure.cause() {
            return Err(io::Error::other(cause));
        }
        self.apply_batch(&mut batch).await
    }

    async fn try_create_snapshot_builder(&mut self, force: bool) -> Option<MarkBuilder> {
        let mark = self.mark.borrow().clone();
        (mark.is_some() || force).then_some(MarkBuilder { mark })
    }

    async fn get_snapshot_builder(&mut self) -> MarkBuilder {
        MarkBuilder { mark: self.mark.borrow().clone() }
    }

    async fn install_snapshot(&mut self, _meta: &FlushMark, _data: NoSnapshotData) -> Result<(), io::Error> {
        Err(io::Error::other(SnapshotError::InstallUnsupported))
    }

    async fn get_current_snapshot(&mut self) -> Result<Option<MarkSnapshot>, io::Error> {
        let mark = self.mark.borrow().clone();
        Ok(mark.map(|meta| Snapshot { meta, snapshot: NoSnapshotData }))
    }
}

#[cfg(test)]
mod tests {
    use handfast_wal::LogError;

    use super::*;

    struct Unused;

    impl StateMachine for Unused {
        async fn position(&mut self) -> Result<Option<Bytes>, StateMachineError> {
            Ok(None)
        }

        async fn apply(&mut self, entries: Vec<Committed>) -> Result<(), StateMachineError> {
            panic!("{entries:?} are applied")
        }
    }

    #[tokio::test]
    async fn entries_that_the_log_has_rejected_are_not_reported_as_applied() {
        let failure = FirstFailure::default();
        let mut adapter =
            StateMachineAdapter::new(Unused, watch::channel(None).1, watch::channel(0).1, failure.clone());
        failure.keep(StopReason::Log(LogError::Closed));
        assert!(RaftStateMachine::apply(&mut adapter, futures_util::stream::empty()).await.is_err());
    }
}
