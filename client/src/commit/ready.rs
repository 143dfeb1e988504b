//! The first step of a commit: prepares or ends each branch of the transaction.

use futures_util::future::join_all;
use handfast_db::{BranchFailure, Finished, LastResource};

use super::Ending;
use crate::branch::Branch;
use crate::branch::enlist::{EnlistError, not_enlisted};

/// A branch that can commit.
enum Ready {
    Database(Finished),
    /// A branch at another queue manager or at a participant. The coordinator prepares it.
    Ended(Branch),
}

impl Ending {
    /// Makes all branches ready at the same time. Returns the names of the prepared ones, and the last resource if there is one.
    pub(crate) async fn make_ready(&mut self) -> Result<(Vec<String>, Option<Box<dyn LastResource>>), BranchFailure> {
        let branches = std::mem::take(&mut self.branches);
        // Another queue manager can only record the blame before it prepares, so failures must be found now (P22).
        let is_early = branches.iter().any(|(_, branch)| matches!(branch, Branch::Queues(_)));
        let results = branches.into_iter().map(async |(name, branch)| (name, self.ready(branch, is_early).await));
        let results = join_all(results).await;
        let (mut prepared, mut last, mut failed) = (Vec::new(), None, None);
        for (name, result) in results {
            match result {
                // Kept, because it can still be rolled back.
                Ok(Ready::Ended(branch)) => self.branches.push((name, branch)),
                Ok(Ready::Database(Finished::Prepared)) => prepared.push(name.as_str().to_owned()),
                // The coordinator allows only one.
                Ok(Ready::Database(Finished::Last(branch))) => last = Some(branch),
                Err(failure) => failed = failed.or(Some(failure)),
            }
        }
        match failed {
            None => Ok((prepared, last)),
            Some(failure) => {
                // The coordinator rolls back the prepared branches, by name.
                roll_back_last(last).await;
                Err(failure)
            }
        }
    }

    /// `is_early`: a failure must be found now, and not at the commit.
    async fn ready(&self, branch: Branch, is_early: bool) -> Result<Ready, BranchFailure> {
        match branch {
            // If it cannot be ended, the coordinator rolls it back, if it still exists.
            Branch::Queues(branch) => branch.end().await.map(|branch| Ready::Ended(Branch::Queues(Box::new(branch)))),
            Branch::Participant => Ok(Ready::Ended(branch)),
            Branch::Joined(joined) if joined.scripted.is_followed => Ok(Ready::Ended(Branch::Joined(joined))),
            Branch::Joined(joined) => joined.finish().await.map(Ready::Database),
            Branch::Database(mut branch) => {
                // Without any statement so far, nobody knows yet whether the work there could begin.
                if let Err(error) = branch.begun().await {
                    let error = EnlistError::at(branch.resource(), error);
                    return Err(BranchFailure::blameless(not_enlisted(&branch.resource().name, &error)));
                }
                branch.finish(self.id, is_early).await.map(Ready::Database)
            }
        }
    }
}

pub async fn roll_back_last(last: Option<Box<dyn LastResource>>) {
    if let Some(last) = last {
        last.roll_back().await;
    }
}
