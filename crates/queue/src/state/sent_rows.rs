//! Remembers the rows that triggers have sent from their tables, so that one which comes back after a loss is not sent
//! twice (O12).

use handfast_mutants::{Mutant, is};
use handfast_protocol::{OUTBOX_ROW_HEADER, RowDigest, TABLE_ROW_HEADER, Timestamp};
use handfast_store::{Overlay, Store, StoreError};

use super::keys::Key;
use super::orphans::OwnCommit;
use super::repeats::read_send;
use super::{State, records};
use crate::limits::SENT_ROWS_LEVEL;
use crate::orphans::{SendId, SendState, Sent, SentBy};
use crate::{OutgoingMessage, QueueId, codec};

/// What the server knows about a row with the same digest. The variants have the digest in the mark of its message.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum EarlierRow {
    /// None was sent, or its message was discarded as an orphan.
    None,
    /// The commit that has sent it is not known to be lost. If it is not, this is a new row with the same key and content.
    Sent(RowDigest),
    /// That commit is lost, so this may be the same row.
    Lost(RowDigest),
}

fn read(overlay: &Overlay<'_>, key: &Key) -> Result<Option<(u64, SentBy)>, StoreError> {
    records::get(overlay, key, |bytes| codec::decode_sent_row(bytes))
}

impl State {
    pub fn earlier_row(&self, overlay: &Overlay<'_>, row: RowDigest) -> Result<EarlierRow, StoreError> {
        let known = read(overlay, &Key::SentRow(row))?.filter(|_| !is(Mutant::ForgetsTableRows));
        let Some((_, mark @ SentBy { sent: Sent::Row(sent), .. })) = known else {
            return Ok(EarlierRow::None);
        };
        Ok(match self.lost_sender(overlay, Some(mark), None)? {
            None => EarlierRow::Sent(sent),
            Some(_) if read_send(overlay, SendId::Row(sent))?.state == SendState::Discarded => EarlierRow::None,
            Some(_) => EarlierRow::Lost(sent),
        })
    }

    /// A time after which all sent rows are remembered, once there have been too many.
    pub fn rows_forgotten_at(&self, store: &dyn Store) -> Result<Option<Timestamp>, StoreError> {
        Ok(self.sent_rows.oldest(&Overlay::new(store))?.map(|slot| slot.at))
    }

    /// Takes the rows that have come back out of `sends`, and remembers the others.
    pub(super) fn deduplicate_rows(
        &mut self,
        overlay: &mut Overlay<'_>,
        now: Timestamp,
        commit: Option<&OwnCommit<'_>>,
        sends: &mut Vec<OutgoingMessage>,
    ) -> Result<(), StoreError> {
        if self.level < SENT_ROWS_LEVEL || !sends.iter().any(|send| send.properties.has_header(TABLE_ROW_HEADER)) {
            return Ok(());
        }
        for mut send in std::mem::take(sends) {
            let headers = send.properties.extension.extract_if(.., |(name, _)| name == TABLE_ROW_HEADER);
            let row = headers.last().and_then(|(_, digest)| Some(RowDigest(digest[..].try_into().ok()?)));
            if let Some((row, commit)) = row.zip(commit) {
                if let EarlierRow::Lost(sent) = self.earlier_row(overlay, row)?
                    && send.queue != QueueId::DEAD_LETTER
                {
                    self.staging.discard(overlay, &send.body);
                    self.note_repeated_send(overlay, SendId::Row(sent), commit)?;
                    continue;
                }
                // Equal rows get different marks, so that one which comes back releases only one message.
                let sent = RowDigest((u128::from_be_bytes(row.0) ^ u128::from(send.id.ordinal)).to_be_bytes());
                send.properties.extension.push((OUTBOX_ROW_HEADER.to_owned(), sent.0.to_vec().into()));
                self.remember_row(overlay, now, row, SentBy { sender: commit.id.into(), sent: Sent::Row(sent) })?;
            }
            sends.push(send);
        }
        Ok(())
    }

    fn remember_row(
        &mut self,
        overlay: &mut Overlay<'_>,
        now: Timestamp,
        row: RowDigest,
        mark: SentBy,
    ) -> Result<(), StoreError> {
        records::put(overlay, &Key::SentRow(row), codec::encode_sent_row(self.sent_rows.next, mark));
        // An equal row may have replaced the record of the oldest slot.
        if let Some((number, oldest)) = self.sent_rows.push(overlay, now, &Key::SentRow(row))?
            && read(overlay, &oldest)?.is_some_and(|(latest, _)| latest == number)
        {
            records::delete(overlay, &oldest);
        }
        Ok(())
    }
}
