//! `handfast transaction`: inspects transactions and resolves those in doubt.

use handfast_admin::prelude::*;
use handfast_admin::{BranchView, Force, TransactionFilter, TransactionName, TransactionView};
use handfast_client::Handfast;
use handfast_json::{TransactionRecord, TransactionResolved};
use handfast_protocol::Outcome;

use super::output::{print_done, print_list, print_one};
use super::{CommandError, Ended, Options};

#[derive(Debug, clap::Subcommand)]
#[command(after_help = "\
Examples:
  handfast transaction list --in-doubt
  handfast transaction show GTRID
  handfast transaction resolve GTRID commit")]
pub enum Action {
    /// List unfinished transactions
    List {
        /// Only list transactions that are waiting for a resource or an operator, without healthy commits
        /// younger than a second
        #[arg(long)]
        in_doubt: bool,
    },
    /// Show a transaction, the state of each branch, and the suggested action
    Show {
        /// Transaction ID, as shown by `handfast transaction list`
        #[arg(value_name = "GTRID")]
        name: TransactionName,
    },
    /// Resolve a transaction that cannot finish on its own
    ///
    /// If a database determines the outcome, the server queries it first and refuses a decision that contradicts it.
    /// A branch that is prepared for an external transaction manager or another coordinator requires --force.
    /// So does a transaction whose outcome a restored server cannot know.
    /// `forget` removes the record of a heuristic outcome after you have reviewed it.
    Resolve {
        /// Transaction ID, as shown by `handfast transaction list`
        #[arg(value_name = "GTRID")]
        name: TransactionName,
        /// Outcome to apply
        #[arg(value_enum)]
        decision: Decision,
        /// Decide without the resource or the other coordinator, because it is permanently lost; the outcome is
        /// recorded as heuristic
        #[arg(long)]
        force: bool,
    },
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum Decision {
    Commit,
    Rollback,
    Forget,
}

/// `untold` are the branches that have not been notified of the decision.
fn sentence(resolved: &TransactionResolved, untold: &[BranchView]) -> String {
    let TransactionResolved { gtrid, outcome, reason, .. } = resolved;
    if untold.is_empty() {
        let because = if reason.is_empty() { String::new() } else { format!(": {reason}") };
        return format!("transaction {gtrid} is {outcome}{because}");
    }
    let error =
        |branch: &BranchView| if branch.error.is_empty() { String::new() } else { format!(" ({})", branch.error) };
    let names: Vec<String> = untold.iter().map(|branch| format!("{}{}", branch.resource, error(branch))).collect();
    let names = names.join(", ");
    if untold.iter().any(|branch| branch.heuristic.is_some()) {
        return format!(
            "transaction {gtrid} is decided: {outcome}. Abandoned without notification: {names}. Reconcile their \
             data manually; see: handfast transaction show {gtrid}"
        );
    }
    format!(
        "transaction {gtrid} is decided: {outcome}. Not yet notified: {names}. The server keeps retrying; see: \
         handfast transaction show {gtrid}"
    )
}

impl Action {
    pub async fn run(self, options: &Options) -> Result<Ended, CommandError> {
        let (handfast, output) = (options.connect().await?, options.output);
        match self {
            Action::List { in_doubt } => {
                let mut views = all(&handfast, in_doubt).await?;
                views.extend(all_foreign(&handfast, in_doubt).await?);
                views.retain(|view| !(in_doubt && view.is_healthy_commit()));
                let records: Vec<TransactionRecord> = views.into_iter().map(TransactionRecord::from).collect();
                print_list(output, &records, &["gtrid", "state", "outcome", "age_seconds", "suggestion"])?;
            }
            Action::Show { name } => {
                print_one(output, &TransactionRecord::from(handfast.transaction(&name).await?))?;
            }
            Action::Resolve { name, decision, force } => {
                let force = if force { Force::ResourceIsGone } else { Force::No };
                let (resolved, sentence) = resolve(&handfast, &name, decision, force).await?;
                print_done(output, &resolved, &sentence)?;
            }
        }
        Ok(Ended::Done)
    }
}

/// Every page of the list.
async fn all(handfast: &Handfast, in_doubt: bool) -> Result<Vec<TransactionView>, CommandError> {
    let mut found: Vec<TransactionView> = Vec::new();
    let mut after = None;
    loop {
        let page = handfast.transactions(TransactionFilter { in_doubt, after, limit: PAGE }).await?;
        let last = page.last().and_then(|view| view.gtrid.parse().ok());
        let is_last = page.len() < PAGE as usize || last.is_none();
        found.extend(page);
        if is_last {
            return Ok(found);
        }
        after = last;
    }
}

/// The branches of other coordinators' transactions.
async fn all_foreign(handfast: &Handfast, in_doubt: bool) -> Result<Vec<TransactionView>, CommandError> {
    let mut found: Vec<TransactionView> = Vec::new();
    loop {
        let after = found.last().and_then(|view| view.foreign.clone());
        let page = match in_doubt {
            true => handfast.foreign_transactions(after.as_ref(), PAGE).await?,
            false => handfast.foreign_branches(after.as_ref(), PAGE).await?,
        };
        let is_last = page.len() < PAGE as usize;
        found.extend(page);
        if is_last {
            return Ok(found);
        }
    }
}

/// Transactions per page: the server's maximum.
const PAGE: u32 = 1_000;

/// Applies the decision. Returns the JSON record and the text to print.
async fn resolve(
    handfast: &Handfast,
    name: &TransactionName,
    decision: Decision,
    force: Force,
) -> Result<(TransactionResolved, String), CommandError> {
    let outcome = match decision {
        Decision::Commit => Outcome::Committed,
        Decision::Rollback => Outcome::RolledBack,
        Decision::Forget => {
            handfast.forget_transaction(name).await?;
            let resolved = TransactionResolved::forgotten(name);
            let sentence = sentence(&resolved, &[]);
            return Ok((resolved, sentence));
        }
    };
    let resolution = handfast.resolve_transaction(name, outcome, force).await?;
    let resolved = TransactionResolved::new(name, &resolution);
    let sentence = sentence(&resolved, resolution.untold());
    Ok((resolved, sentence))
}
