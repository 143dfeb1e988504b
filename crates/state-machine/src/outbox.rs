//! Outboxes: which table of a resource the server drains, and which of its rows were sent (O5). The loop that drains a
//! table is in `handfast-table`.
//!
//! The sent rows belong to the database's id, and outlive the outbox's registration: an operator may remove a resource,
//! and add it again with the address of a promoted standby.

use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::time::Duration;

use handfast_mutants::{Mutant, is};
use handfast_protocol::{
    GlobalId, Outcome, Resource, ResourceName, RowDigest, Timestamp, UserId, UserName, shell_word,
};
use handfast_queue::limits::ORPHANS_LEVEL;
use handfast_queue::state::State as QueueState;
use handfast_store::{Family, Overlay, Store, StoreError};
use uuid::Uuid;

use crate::codec::outbox as codec;
use crate::codec::{decode_number, encode_number};
use crate::fatal::unreadable;

/// A resource's name follows. The value is its [`Outbox`].
const OUTBOX: [u8; 2] = [0xF8, 0];
/// A database's id follows. The value is its [`SentRows`].
const SENT: [u8; 2] = [0xF8, 1];
/// A database's id and the number of a batch follow. The value has the batch's time and rows.
const BATCH: [u8; 2] = [0xF8, 2];
/// A database's id and a row follow. The value is the number of the last committed batch with that row.
const ROW: [u8; 2] = [0xF8, 3];

/// The server makes these requests itself. All are answered with [`crate::Response::Recorded`], unless they say so.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum OutboxRequest {
    /// Sets the table that the caller has checked in this `resource`. Without a table, the outbox is turned off.
    Set { resource: Resource, table: Option<String>, user: Option<UserName> },
    /// The drain has a new connection, which may lead to a database that has lost commits.
    Connected { name: ResourceName },
    /// Lets the transaction send these rows of `table`. -> [`crate::Response::SentRows`]
    Admit { name: ResourceName, table: String, id: GlobalId, rows: Vec<RowDigest> },
    /// Names the rows that an admitted transaction deletes. They count as sent if it commits.
    Delete { name: ResourceName, id: GlobalId, rows: Vec<RowDigest> },
    /// Tells the leader of the backlog. `waiting` is `None` if there is none.
    Report { name: ResourceName, waiting: Option<Duration>, error: String },
}

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum OutboxRefused {
    #[error(
        "this server has users, so the rows of an outbox are sent as one of them; repeat handfast resource add with \
         --outbox and --outbox-user USER"
    )]
    NeedsUser,
    #[error("there is no user {name}; add one with: handfast user add {}", shell_word(name))]
    UnknownUser { name: UserName },
    #[error("resource {other} is the same database and has an outbox already; turn that off with --no-outbox")]
    SameDatabase { other: ResourceName },
    #[error("the resource or its outbox was changed meanwhile; try again")]
    Changed,
    #[error("transaction {id} with earlier rows has not ended; see: handfast transaction show {id}")]
    Predecessor { id: GlobalId },
    #[error("the server has yet to verify that the database has lost no commits")]
    Unverified,
    #[error(
        "the database has lost commits from before {since}, and the server no longer knows which rows it had sent by \
         then; delete the rows that were sent already from {table}, and then run: handfast resource confirm-loss {name}"
    )]
    BeyondRows { name: ResourceName, table: String, since: Timestamp },
    #[error(
        "the database has lost commits whose rows the server no longer knows; delete the rows that were sent already \
         from the tables of its triggers, and then run: handfast resource confirm-loss {name}"
    )]
    BeyondTableRows { name: ResourceName },
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum OutboxCommand {
    /// It has no effect unless the resource is the database with this id.
    Set { name: ResourceName, database: Uuid, outbox: Option<Outbox> },
    /// Replaces the database's open batch. Once it commits, older batches are forgotten as far as `kept` rows remain.
    Batch { database: Uuid, id: GlobalId, rows: Vec<RowDigest>, kept: u64 },
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Outbox {
    pub table: String,
    /// The local administrator, if it was registered without a user.
    pub user: UserId,
}

/// The committed batches of a database, which are numbered from 0.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct SentRows {
    /// The oldest batch that is remembered.
    pub first: u64,
    /// The number of the open batch, whose rows are stored already.
    pub next: u64,
    /// The number of rows in the batches from `first` up to `next`.
    pub rows: u64,
    /// When the newest of the forgotten batches committed.
    pub forgotten_at: Option<Timestamp>,
    /// The transaction of the latest batch.
    pub last: Option<GlobalId>,
    /// The `kept` of that batch, while it is open.
    pub open: Option<u64>,
}

#[derive(Debug, Clone, Default)]
pub struct Outboxes {
    registered: BTreeMap<ResourceName, Outbox>,
    sent: BTreeMap<Uuid, SentRows>,
}

impl Outboxes {
    pub(crate) fn open(store: &dyn Store) -> Result<Outboxes, StoreError> {
        let mut records = Vec::new();
        store.scan(Family::State, &OUTBOX, &BATCH, &mut |key, value| {
            records.push((key.to_vec(), bytes::Bytes::copy_from_slice(value)));
            ControlFlow::Continue(())
        })?;
        let mut outboxes = Outboxes::default();
        for (key, value) in records {
            let bad = |cause: &dyn std::fmt::Display| unreadable("outbox", &key, cause);
            if let Some(name) = key.strip_prefix(&OUTBOX) {
                let name = ResourceName::new(String::from_utf8_lossy(name)).map_err(|cause| bad(&cause))?;
                outboxes.registered.insert(name, codec::decode_outbox(&value).map_err(|cause| bad(&cause))?);
            } else {
                let database = Uuid::from_slice(&key[SENT.len()..]).map_err(|cause| bad(&cause))?;
                outboxes.sent.insert(database, codec::decode_sent(&value).map_err(|cause| bad(&cause))?);
            }
        }
        Ok(outboxes)
    }

    pub fn get(&self, name: &ResourceName) -> Option<&Outbox> {
        self.registered.get(name)
    }

    pub fn iter(&self) -> impl Iterator<Item = (&ResourceName, &Outbox)> {
        self.registered.iter()
    }

    pub(crate) fn sent(&self, database: Uuid) -> Option<&SentRows> {
        self.sent.get(&database)
    }

    pub(crate) fn was_sent(
        (queues, store): (&QueueState, &dyn Store),
        database: Uuid,
        row: RowDigest,
    ) -> Result<bool, StoreError> {
        let is_known = store.get(Family::State, &row_key(database, row))?.is_some() && !is(Mutant::ForgetsSentRows);
        Ok(is_known && !queues.is_row_discarded(store, row)?)
    }

    pub(crate) fn set(&mut self, overlay: &mut Overlay<'_>, name: ResourceName, outbox: Option<Outbox>) {
        let key = [&OUTBOX, name.as_str().as_bytes()].concat();
        match outbox {
            Some(outbox) => {
                overlay.put(Family::State, key, codec::encode_outbox(&outbox));
                self.registered.insert(name, outbox);
            }
            None if self.registered.remove(&name).is_some() => overlay.delete(Family::State, key),
            None => {}
        }
    }

    pub(crate) fn open_batch(
        &mut self,
        overlay: &mut Overlay<'_>,
        (database, id): (Uuid, GlobalId),
        rows: &[RowDigest],
        kept: u64,
    ) {
        let sent = self.sent.entry(database).or_default();
        (sent.last, sent.open) = (Some(id), Some(kept));
        overlay.put(Family::State, batch_key(database, sent.next), codec::encode_batch(Timestamp::default(), rows));
        sent.save(overlay, database);
    }

    /// Remembers the rows of an open batch in the entry that commits its transaction.
    pub(crate) fn decided(
        &mut self,
        overlay: &mut Overlay<'_>,
        queues: &mut QueueState,
        now: Timestamp,
        id: GlobalId,
        outcome: Outcome,
    ) -> Result<(), StoreError> {
        let Some((&database, sent)) = self.sent.iter_mut().find(|(_, sent)| sent.last == Some(id)) else {
            return Ok(());
        };
        let Some(kept) = sent.open.take() else { return Ok(()) };
        if outcome == Outcome::Committed || is(Mutant::RemembersUnsentRows) {
            let (_, rows) = read_batch(overlay, database, sent.next)?;
            overlay.put(Family::State, batch_key(database, sent.next), codec::encode_batch(now, &rows));
            if queues.level() >= ORPHANS_LEVEL {
                for row in &rows {
                    if overlay.get(Family::State, &row_key(database, *row))?.is_some() {
                        queues.note_returned_row(overlay, *row, id);
                    }
                }
            }
            let number = encode_number(sent.next);
            rows.iter().for_each(|row| overlay.put(Family::State, row_key(database, *row), number.clone()));
            (sent.next, sent.rows) = (sent.next + 1, sent.rows + rows.len() as u64);
            sent.forget_beyond(overlay, database, kept)?;
        }
        sent.save(overlay, database);
        Ok(())
    }
}

impl SentRows {
    fn save(&self, overlay: &mut Overlay<'_>, database: Uuid) {
        overlay.put(Family::State, [&SENT, &database.as_bytes()[..]].concat(), codec::encode_sent(self));
    }

    fn forget_beyond(&mut self, overlay: &mut Overlay<'_>, database: Uuid, kept: u64) -> Result<(), StoreError> {
        while self.rows > kept {
            let (at, rows) = read_batch(overlay, database, self.first)?;
            if self.rows - (rows.len() as u64) < kept {
                break;
            }
            for key in rows.iter().map(|row| row_key(database, *row)) {
                let number = overlay.get(Family::State, &key)?.map(|bytes| decode_number(&bytes)).transpose();
                // A row that came back is in a later batch too.
                if number.map_err(|cause| unreadable("outbox row", &key, &cause))? == Some(self.first) {
                    overlay.delete(Family::State, key);
                }
            }
            overlay.delete(Family::State, batch_key(database, self.first));
            (self.first, self.rows, self.forgotten_at) = (self.first + 1, self.rows - rows.len() as u64, Some(at));
        }
        Ok(())
    }
}

fn read_batch(overlay: &Overlay<'_>, database: Uuid, number: u64) -> Result<(Timestamp, Vec<RowDigest>), StoreError> {
    let key = batch_key(database, number);
    let bytes = overlay.get(Family::State, &key)?.unwrap_or_default();
    codec::decode_batch(&bytes).map_err(|cause| unreadable("outbox batch", &key, &cause))
}

fn batch_key(database: Uuid, number: u64) -> Vec<u8> {
    [&BATCH, &database.as_bytes()[..], &number.to_be_bytes()].concat()
}

fn row_key(database: Uuid, row: RowDigest) -> Vec<u8> {
    [&ROW, &database.as_bytes()[..], &row.0].concat()
}
