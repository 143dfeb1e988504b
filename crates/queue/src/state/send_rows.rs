//! Leaves out the sends whose rows a rollback to a savepoint has removed (P251). They stay in their branch until its
//! commit, so the quotas and lanes of a prepared branch do not change.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use handfast_mutants::{Mutant, is};
use handfast_protocol::Xid;
use handfast_store::{Overlay, StoreError};

use super::keys::Key;
use super::{State, records};
use crate::codec::{self, BranchRecord};
use crate::{Done, More, OutgoingMessage, SendRow, StageId};

impl OutgoingMessage {
    fn send_row(&self) -> Option<SendRow> {
        self.more.as_ref()?.send_row
    }

    /// Marks the sends that have one of these rows, and returns whether there are any.
    pub(crate) fn undo(sends: &mut [OutgoingMessage], rows: &BTreeSet<u32>) -> bool {
        let marks = sends.iter_mut().filter_map(|send| send.more.as_mut()?.send_row.as_mut());
        let undone = marks.filter(|row| matches!(row, SendRow::Number(number) if rows.contains(&number.get())));
        undone.map(|row| *row = SendRow::Undone).count() > 0
    }
}

impl State {
    pub(super) fn apply_undo_sends(
        &self,
        overlay: &mut Overlay<'_>,
        xid: &Xid,
        mut stage: Option<StageId>,
        rows: &BTreeSet<u32>,
    ) -> Result<Done, StoreError> {
        let key = Key::Branch(xid.clone());
        if let Some(BranchRecord { prepared_at, mut work }) = records::get(overlay, &key, codec::decode_branch)? {
            OutgoingMessage::undo(&mut work.sends, rows);
            records::put(overlay, &key, codec::encode_branch(prepared_at, &work));
            stage = work.stage;
        }
        let Some(stage) = stage else { return Ok(Done::Staged) };
        for (part, mut work) in (0..).zip(self.staging.work(overlay, stage)?) {
            if OutgoingMessage::undo(&mut work.sends, rows) {
                records::put(overlay, &Key::Stage(stage, part), codec::encode_work(&work));
            }
        }
        Ok(Done::Staged)
    }

    /// Removes the undone sends of a committing branch, and the rows of the others. Of the sends that have one
    /// idempotency key and different rows, the first that is not undone stays, with the ids of the first of all (P252).
    pub(super) fn drop_undone(&mut self, overlay: &mut Overlay<'_>, sends: &mut Vec<OutgoingMessage>) {
        if sends.iter().all(|send| send.send_row().is_none()) {
            return;
        }
        let (mut keys, mut previous, mut is_repeated) = (BTreeSet::new(), None, false);
        let mut undone_ids = BTreeMap::<_, VecDeque<_>>::new();
        sends.retain_mut(|send| {
            let is_undone = send.send_row() == Some(SendRow::Undone) && !is(Mutant::KeepsUndoneSends);
            let key = send.more.as_ref().and_then(|more| Some(more.once.as_ref()?.id.clone()));
            let call = Some((key.clone(), send.send_row()));
            if previous != call {
                (previous, is_repeated) = (call, key.clone().is_some_and(|key| !is_undone && !keys.insert(key)));
            }
            let ids = key.map(|key| undone_ids.entry(key).or_default());
            if is_undone || is_repeated {
                ids.into_iter().for_each(|ids| ids.push_back(send.id));
                self.staging.discard(overlay, &send.body);
                return false;
            }
            send.id = ids.and_then(VecDeque::pop_front).unwrap_or(send.id);
            send.more = send.more.take().and_then(|more| More { send_row: None, ..*more }.boxed());
            true
        });
    }
}
