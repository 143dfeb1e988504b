//! Tells an operator in plain words what to do about a transaction, and what follows from it (G6).

use handfast_protocol::{Heuristic, Outcome, ResourceName};

use crate::limits::SILENCE_MAX;
use crate::{BranchView, TransactionState, TransactionView};

/// The resource that a transaction waits for, and the reason.
#[derive(Debug, Clone, Copy)]
pub(super) enum Waits<'a> {
    /// It may not be used before the operator says so (P3).
    Barred(&'a ResourceName),
    /// The client is committing there, and that decides (P11).
    ForClient(&'a ResourceName),
    /// It is being asked for its row (P12).
    ForRow(&'a ResourceName),
    /// It is being told the outcome.
    ToBeTold(&'a ResourceName),
    ForNothing,
}

/// Names the resource, says why the transaction waits for it, and what to do. Empty while the transaction waits for nobody.
pub(super) fn suggestion(view: &TransactionView, waits: Waits<'_>) -> String {
    let id = view.id;
    let silent = view.branches.iter().find(|branch| branch.error.is_some());
    match (view.state, silent) {
        _ if let Waits::Barred(name) = waits => format!(
            "{name} was last used by another server, or by a later state of this one. If this server is the only one that uses \
             {name}, say: handfast resource adopt {name}; then it is asked by itself. \
             Before that nothing is asked or changed there, and what the transaction received and sent stays locked. If \
             another server uses {name} with a copy of this directory, stop one of the two first."
        ),
        (TransactionState::InDoubt, None) => undecided(waits),
        (TransactionState::InDoubt, Some(branch)) => format!(
            "Bring {name} back ({error}): it is asked again by itself, and what it says decides. Until then what the \
             transaction received and sent stays locked. Only if {name} is gone for good: handfast transaction resolve \
             {id} commit --force, or rollback --force; if the database comes back after all and had decided otherwise, \
             messages and database contradict each other.",
            name = branch.resource,
            error = error(branch),
        ),
        (TransactionState::CannotNotify, Some(branch)) => format!(
            "Bring {name} back ({error}): it is told by itself that the transaction is {outcome}. Until then its rows stay \
             locked. Only if {name} is gone for good: handfast transaction resolve {id} {verb} --force; what the branch \
             did there is unknown from then on.",
            name = branch.resource,
            error = error(branch),
            outcome = view.outcome.map_or_else(|| "undecided".to_owned(), |outcome| outcome.to_string()),
            verb = verb(view.outcome),
        ),
        (TransactionState::Forced, _) => forced(view),
        (TransactionState::Committing | TransactionState::Aborting, _) if let Waits::ToBeTold(name) = waits => format!(
            "Wait: {name} is being told that the transaction is {}.",
            view.outcome.map_or_else(|| "undecided".to_owned(), |outcome| outcome.to_string())
        ),
        (
            TransactionState::Active
            | TransactionState::Preparing
            | TransactionState::Committing
            | TransactionState::Aborting
            | TransactionState::CannotNotify
            | TransactionState::Ended,
            _,
        ) => String::new(),
    }
}

/// The suggestion if nothing has failed so far.
fn undecided(waits: Waits<'_>) -> String {
    match waits {
        Waits::ForClient(name) => format!(
            "Wait: the client is committing at {name}, which decides. If the client is lost or silent for {} s, {name} is asked by \
             itself; nothing is lost meanwhile.",
            SILENCE_MAX.as_secs()
        ),
        Waits::ForRow(name) => {
            format!("Wait: {name} is being asked whether it has committed, and decides; nothing is lost meanwhile.")
        }
        Waits::Barred(_) | Waits::ToBeTold(_) | Waits::ForNothing => {
            "Wait: the outcome is being written down.".to_owned()
        }
    }
}

fn forced(view: &TransactionView) -> String {
    let ended = |branch: &BranchView| Some(format!("{}: {}", branch.resource, branch.heuristic?));
    let branches: Vec<String> = view.branches.iter().filter_map(ended).collect();
    let mut unknown = view.branches.iter().filter(|branch| branch.heuristic == Some(Heuristic::Hazard));
    let back = unknown.next().map_or_else(String::new, |branch| {
        format!(
            " If {name} was away, wait a minute after it is back: the server ends there what is still open.",
            name = branch.resource
        )
    });
    format!(
        "Compare the data by hand: the transaction is {outcome}, but not everywhere ({branches}).{back} When that is put right: \
         handfast transaction resolve {id} forget; only this notice goes away, no data changes.",
        outcome = view.outcome.map_or_else(|| "undecided".to_owned(), |outcome| outcome.to_string()),
        branches = branches.join(", "),
        id = view.id,
    )
}

fn error(branch: &BranchView) -> &str {
    branch.error.as_deref().unwrap_or("it does not answer")
}

fn verb(outcome: Option<Outcome>) -> &'static str {
    match outcome {
        Some(Outcome::Committed) | None => "commit",
        Some(Outcome::RolledBack) => "rollback",
    }
}
