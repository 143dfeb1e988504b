//! Admits the rows that a trigger sends from a table. A row that equals a sent one waits for a verification, which tells
//! a row that has come back from a new one (O12).

use handfast_coordinator::CallId;
use handfast_mutants::{Mutant, is};
use handfast_protocol::{ConnectionId, ResourceName, RowDigest, TABLE_ROW_HEADER, TableRow};
use handfast_queue::leader::NewMessage;
use handfast_queue::state::EarlierRow;
use handfast_store::{Overlay, StoreError};

use super::Leader;
use crate::outbox::OutboxRefused;
use crate::step_context::StepContext;

const MAY_BE_NEW: &str = "a row with the same key, label and body was sent by a commit that is lost, and that repair has \
    ended; return this one if it is new, or discard it if the restore has brought it back";

/// One connection of a trigger to its database. The ids are those of the coordinator's last calls before each event.
#[derive(Debug, Clone)]
pub(super) struct TableReader {
    connection: u64,
    first_send: CallId,
    /// Once a verification has followed, equal rows are taken for normal in this table, and wait no more.
    first_equal_row: Option<CallId>,
}

impl Leader {
    /// Replaces the header of each row by the digest that the commit remembers.
    pub(super) fn admit_table_rows(
        &mut self,
        context: StepContext<'_>,
        session: ConnectionId,
        messages: &mut [NewMessage],
    ) -> Result<Result<(), OutboxRefused>, StoreError> {
        let (state, overlay, mut found) = (context.state, Overlay::new(context.store), None);
        let mut has_equal = false;
        for message in messages {
            let headers = message.properties.extension.extract_if(.., |(name, _)| name == TABLE_ROW_HEADER);
            let Some(row) = headers.last().and_then(|(_, value)| TableRow::parse(&value)) else { continue };
            let Some(resource) = state.coordinator.resource(&row.resource) else { continue };
            let digest = RowDigest::of(&[resource.id.as_bytes(), message.queue.folded().as_bytes(), &row.digest.0]);
            match state.queue.earlier_row(&overlay, digest)? {
                EarlierRow::Sent => has_equal = true,
                EarlierRow::Lost(_) if state.coordinator.loss(&row.resource).is_none() => {
                    message.options.get_or_insert_default().rejected = Some(MAY_BE_NEW.to_owned());
                }
                EarlierRow::Lost(_) | EarlierRow::None => {}
            }
            message.properties.extension.push((TABLE_ROW_HEADER.to_owned(), digest.0.to_vec().into()));
            found = Some(row);
        }
        let Some(TableRow { resource, connection, .. }) = found else { return Ok(Ok(())) };
        let now = self.coordinator.last_call();
        let new = TableReader { connection, first_send: now, first_equal_row: None };
        let reader = self.table_readers.entry(session).or_insert_with(|| new.clone());
        if reader.connection != connection {
            *reader = new;
        }
        let awaited = match has_equal {
            true => Some(*reader.first_equal_row.get_or_insert(now)),
            false => state.queue.rows_forgotten_at(context.store)?.map(|_| reader.first_send),
        };
        if awaited.is_some_and(|call| self.coordinator.verified_at(&state.coordinator, &resource) <= call)
            && !is(Mutant::SendsRowsUnverified)
        {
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
