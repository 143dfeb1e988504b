//! A transaction's branches: its work at databases, other queue managers and participants.

pub(crate) mod enlist;
pub(crate) mod joined;
pub(crate) mod queue_work;
pub(crate) mod queues;
pub(crate) mod script;

use futures_util::future::join_all;
use handfast_db::{BranchFailure, DatabaseBranch};
use handfast_protocol::{ResourceKind, ResourceName};
use handfast_wire::v1;

use crate::branch::joined::JoinedBranch;
use crate::branch::queues::QueuesBranch;

#[derive(Debug)]
pub(crate) enum Branch {
    Database(Box<dyn DatabaseBranch>),
    /// A database, on a connection of the application's pool.
    Joined(Box<JoinedBranch>),
    /// Another queue manager.
    Queues(Box<QueuesBranch>),
    /// A service that the application calls itself, and that the coordinator prepares and ends.
    Participant,
}

impl Branch {
    pub fn kind(&self) -> ResourceKind {
        match self {
            Branch::Database(branch) => branch.resource().kind,
            Branch::Joined(branch) => branch.scripted.resource.kind,
            Branch::Queues(_) => ResourceKind::Service,
            Branch::Participant => ResourceKind::Participant,
        }
    }

    pub fn failure(&self) -> Option<BranchFailure> {
        match self {
            Branch::Database(branch) => branch.failure(),
            Branch::Queues(branch) => branch.failure(),
            Branch::Joined(branch) => branch.failure(),
            Branch::Participant => None,
        }
    }
}

/// Rolls back the databases first.
pub(crate) async fn roll_back_branches(mut branches: Vec<(ResourceName, Branch)>, blame: v1::Blame) {
    roll_back_databases(&mut branches).await;
    let blame = &blame;
    join_all(branches.into_iter().map(|(_, branch)| async move {
        if let Branch::Queues(branch) = branch {
            branch.roll_back(blame.clone()).await;
        }
    }))
    .await;
}

/// Rolls back the database branches. Branches at other queue managers stay in the list until the blame is known.
pub(crate) async fn roll_back_databases(branches: &mut Vec<(ResourceName, Branch)>) {
    let is_queues = |(_, branch): &(ResourceName, Branch)| matches!(branch, Branch::Queues(_));
    let (queues, databases) = std::mem::take(branches).into_iter().partition(is_queues);
    *branches = queues;
    join_all(databases.into_iter().map(|(_, branch)| async move {
        match branch {
            Branch::Database(branch) => branch.roll_back().await,
            Branch::Joined(branch) => branch.roll_back().await,
            Branch::Queues(_) | Branch::Participant => {}
        }
    }))
    .await;
}
