//! Admits the rows that a trigger sends from a table. A row that equals a sent one waits for a verification, which tells
//! a row that has come back from a new one (O12).

use std::collections::BTreeMap;

use handfast_coordinator::CallId;
use handfast_mutants::{Mutant, is};
use handfast_protocol::{ConnectionId, ResourceName, RowDigest, TABLE_ROW_HEADER, TableRow};
use handfast_queue::leader::NewMessage;
use handfast_queue::state::EarlierRow;
use handfast_store::{Overlay, StoreError};

use super::Leader;
use crate::limits::EQUAL_ROWS_MAX;
use crate::outbox::OutboxRefused;
use crate::step_context::StepContext;

const MAY_BE_NEW: &str = "a row with the same key, label and body was sent by a commit that is lost, and that repair has \
    ended; return this one if it is new, or discard it if the restore has brought it back";

/// One connection of a trigger to its database. The ids are those of the coordinator's last calls before each event.
#[derive(Debug, Clone)]
pub(super) struct TableReader {
    connection: u64,
    first_send: CallId,
    /// When the trigger first offered a row that equals a sent one, by the digest in that one's mark.
    equal_rows: BTreeMap<RowDigest, CallId>,
}

impl Leader {
    /// Replaces the header of each row by the digest that the commit remembers.
    pub(super) fn admit_table_rows(
        &mut self,
        context: StepContext<'_>,
        session: ConnectionId,
        messages: &mut [NewMessage],
    ) -> Result<Result<(), OutboxRefused>, StoreError> {
        let (state, overlay, now) = (context.state, Overlay::new(context.store), self.coordinator.last_call());
        let (mut found, mut awaited) = (None, None);
        for message in messages {
            let headers = message.properties.extension.extract_if(.., |(name, _)| name == TABLE_ROW_HEADER);
            let Some(row) = headers.last().and_then(|(_, value)| TableRow::parse(&value)) else { continue };
            let Some(resource) = state.coordinator.resource(&row.resource) else { continue };
            let new = || TableReader { connection: row.connection, first_send: now, equal_rows: BTreeMap::new() };
            let reader = self.table_readers.entry(session).or_insert_with(new);
            if reader.connection != row.connection {
                *reader = new();
            } else if reader.equal_rows.len() >= EQUAL_ROWS_MAX {
                reader.equal_rows.clear();
            }
            let digest = RowDigest::of(&[resource.id.as_bytes(), message.queue.folded().as_bytes(), &row.digest.0]);
            match state.queue.earlier_row(&overlay, digest)? {
                EarlierRow::Sent(sent) => awaited = awaited.max(Some(*reader.equal_rows.entry(sent).or_insert(now))),
                EarlierRow::Lost(sent) => {
                    // A second restore can bring the row back again.
                    reader.equal_rows.remove(&sent);
                    if state.coordinator.loss(&row.resource).is_none() {
                        message.options.get_or_insert_default().rejected = Some(MAY_BE_NEW.to_owned());
                    }
                }
                EarlierRow::None => {}
            }
            message.properties.extension.push((TABLE_ROW_HEADER.to_owned(), digest.0.to_vec().into()));
            found = Some((row.resource, reader.first_send));
        }
        let Some((resource, first_send)) = found else { return Ok(Ok(())) };
        let awaited = awaited.max(state.queue.rows_forgotten_at(context.store)?.map(|_| first_send));
        if awaited.is_some_and(|call| self.coordinator.verified_at(&state.coordinator, &resource) <= call)
            && !is(Mutant::SendsRowsUnverified)
        {
            self.coordinator.verify_soon(context.now, &resource);
            return Ok(Err(OutboxRefused::Unverified));
        }
        Ok(loss_beyond_table_rows(context, &resource)?.map_or(Ok(()), Err))
    }
}

/// The refusal for the triggers of a database that may have got back rows whose commits are forgotten.
pub(super) fn loss_beyond_table_rows(
    context: StepContext<'_>,
    name: &ResourceName,
) -> Result<Option<OutboxRefused>, StoreError> {
    let coordinator = &context.state.coordinator;
    let Some(loss) = coordinator.loss(name) else { return Ok(None) };
    let is_beyond = coordinator.history(name).is_some_and(|history| !history.can_list(loss))
        || context.state.queue.rows_forgotten_at(context.store)?.is_some_and(|at| loss.commits.from <= at);
    Ok(is_beyond.then(|| OutboxRefused::BeyondTableRows { name: name.clone() }))
}
