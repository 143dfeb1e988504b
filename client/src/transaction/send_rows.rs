//! Writes the rows through which a savepoint undoes sends (P250). The application gets its connection only from the
//! transaction, so a row is written when it next asks for that. Sends that follow its last statement cost nothing.

use handfast_db::RollbackCause;
use handfast_db::script::ROW;
use handfast_protocol::ResourceName;
use handfast_wire::v1;

use super::Transaction;
use crate::branch::Branch;
use crate::branch::enlist::EnlistError;
use crate::branch::queue_work::{QueueWork, RowUse};

pub(super) const WRITING: &str = "the write of a send row";

impl Transaction {
    /// Returns the statements that must precede the application's next ones at this database, and counts them as run.
    pub(super) async fn due_rows(
        &mut self,
        name: &ResourceName,
        send: &[String],
    ) -> Result<Vec<String>, RollbackCause> {
        if self.dependent().is_some() || self.commit_request.is_some() || self.is_prepared() {
            return Ok(Vec::new());
        }
        if !self.last_sends.is_empty() {
            self.send_last_now().await?;
        }
        if self.own.send_row == 0 || self.queue_work().any(|work| work.row_use != RowUse::None) {
            self.use_row(self.own.send_row + 1);
            self.each_queue_work(|work| work.row_use = RowUse::None);
        }
        let next = self.own.send_row;
        let written = self.send_rows.entry(name.clone()).or_insert(next..next);
        let numbers = std::mem::replace(&mut written.end, next)..next;
        Ok(numbers.flat_map(|number| send.iter().map(move |sql| sql.replace(ROW, &format!("{number:08x}")))).collect())
    }

    pub(super) async fn write_joined_rows(&mut self, name: &ResourceName) -> Result<(), EnlistError> {
        let Some(Branch::Joined(branch)) = self.branches.get(name) else { return Ok(()) };
        let script = branch.scripted.script.clone();
        let sql = self.due_rows(name, &script.send).await.map_err(EnlistError::RollbackOnly)?;
        let Some(Branch::Joined(branch)) = self.branches.get_mut(name).filter(|_| !sql.is_empty()) else {
            return Ok(());
        };
        self.own.enter(WRITING).map_err(EnlistError::RollbackOnly)?;
        let written = branch.execute_all(&sql, false).await;
        self.own.leave();
        written.map_err(|cause| {
            self.own.fail(RollbackCause::Database { resource: name.clone(), error: cause.to_string() });
            EnlistError::Database { resource: name.clone(), cause }
        })
    }

    /// Gives the next sends a row that the program has written under `within`, or none for 0. Used by the HTTP API.
    #[doc(hidden)]
    pub fn use_written_row(&mut self, number: u32) {
        let Some(within) = &self.within else { return };
        let written = self.send_rows.entry(within.resource.clone()).or_insert(1..1);
        written.end = written.end.max(number + 1);
        self.use_row(number);
    }

    pub(super) fn use_row(&mut self, number: u32) {
        self.each_queue_work(|work| work.send_row = number);
    }

    fn each_queue_work(&mut self, change: impl FnMut(&mut QueueWork)) {
        let others = self.branches.values_mut().filter_map(|branch| match branch {
            Branch::Queues(branch) => Some(&mut branch.work),
            Branch::Database(_) | Branch::Joined(_) | Branch::Participant => None,
        });
        others.chain([&mut self.own]).for_each(change);
    }

    pub(super) fn written_rows(&self) -> Vec<v1::SendRows> {
        let written = self.send_rows.iter().filter(|(_, numbers)| !numbers.is_empty());
        written
            .map(|(name, it)| v1::SendRows { resource: name.to_string(), first: it.start, last: it.end - 1 })
            .collect()
    }
}
