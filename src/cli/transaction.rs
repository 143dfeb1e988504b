//! `handfast transaction`: inspects transactions and resolves those in doubt.

use std::fmt;
use std::str::FromStr;

use handfast_client::{BranchView, Force, Handfast, TransactionFilter, TransactionView};
use handfast_json::{TransactionRecord, TransactionResolved};
use handfast_protocol::{GlobalId, Outcome, Xid};

use super::output::{print_done, print_list, print_one};
use super::{CommandError, Ended, Options};

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  handfast transaction list --in-doubt
  handfast transaction show GTRID
  handfast transaction resolve GTRID commit")]
pub struct Args {
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, clap::Subcommand)]
enum Action {
    /// List unfinished transactions
    List {
        /// Only list transactions that are waiting for a resource or an operator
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
    /// `forget` removes the record of a heuristic outcome after you have reviewed it.
    Resolve {
        /// Transaction ID, as shown by `handfast transaction list`
        #[arg(value_name = "GTRID")]
        name: TransactionName,
        /// Outcome to apply
        #[arg(value_enum)]
        decision: Decision,
        /// Do not query the resource, because it is permanently lost; the outcome is recorded as heuristic
        #[arg(long)]
        force: bool,
    },
}

/// The name of a transaction, as `list` shows it.
#[derive(Debug, Clone, PartialEq, Eq)]
enum TransactionName {
    /// A transaction of a Handfast coordinator: this server's, or another one.
    Handfast(GlobalId),
    /// A transaction of any other coordinator, with a branch here.
    Foreign(Xid),
}

impl FromStr for TransactionName {
    type Err = String;

    fn from_str(text: &str) -> Result<TransactionName, String> {
        match (text.parse(), text.parse()) {
            (Ok(id), _) => Ok(TransactionName::Handfast(id)),
            // A Handfast transaction may also be written as a whole xid.
            (Err(_), Ok(xid)) => Ok(match GlobalId::try_from(&xid) {
                Ok(id) => TransactionName::Handfast(id),
                Err(_) => TransactionName::Foreign(xid),
            }),
            (Err(error), Err(_)) => Err(error.to_string()),
        }
    }
}

impl fmt::Display for TransactionName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            TransactionName::Handfast(id) => id.fmt(f),
            TransactionName::Foreign(xid) => xid.fmt(f),
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
enum Decision {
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

impl Args {
    pub async fn run(self, options: &Options) -> Result<Ended, CommandError> {
        let (handfast, output) = (options.connect().await?, options.output);
        match self.action {
            Action::List { in_doubt } => {
                let mut views = all(&handfast, in_doubt).await?;
                views.extend(all_foreign(&handfast).await?);
                let records: Vec<TransactionRecord> = views.into_iter().map(TransactionRecord::from).collect();
                print_list(output, &records, &["gtrid", "state", "outcome", "age_seconds", "suggestion"])?;
            }
            Action::Show { name } => {
                print_one(output, &TransactionRecord::from(find(&handfast, &name).await?))?;
            }
            Action::Resolve { name, decision, force } => {
                let force = if force { Force::ResourceIsGone } else { Force::No };
                let TransactionName::Handfast(gtrid) = name else {
                    find(&handfast, &name).await?;
                    return Err(CommandError::ForeignTransaction { name: name.to_string() });
                };
                let (resolved, sentence) = match resolve(&handfast, gtrid, decision, force).await {
                    Err(_) if foreign(&handfast, &name).await?.is_some() => {
                        return Err(CommandError::OtherCoordinators { gtrid });
                    }
                    resolved => resolved?,
                };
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

/// The branches of other coordinators' transactions that are in doubt here.
async fn all_foreign(handfast: &Handfast) -> Result<Vec<TransactionView>, CommandError> {
    let mut found: Vec<TransactionView> = Vec::new();
    loop {
        let after = found.last().and_then(|view| view.foreign.clone());
        let page = handfast.foreign_transactions(after.as_ref(), PAGE).await?;
        let is_last = page.len() < PAGE as usize;
        found.extend(page);
        if is_last {
            return Ok(found);
        }
    }
}

async fn foreign(handfast: &Handfast, name: &TransactionName) -> Result<Option<TransactionView>, CommandError> {
    let name = name.to_string();
    Ok(all_foreign(handfast).await?.into_iter().find(|view| view.gtrid == name))
}

/// Finds a transaction of this server's coordinator, or a branch of another one's.
async fn find(handfast: &Handfast, name: &TransactionName) -> Result<TransactionView, CommandError> {
    let unknown = match name {
        TransactionName::Handfast(gtrid) => match handfast.transaction(*gtrid).await {
            Ok(view) => return Ok(view),
            Err(error) => error.into(),
        },
        TransactionName::Foreign(xid) => CommandError::UnknownXid { xid: xid.clone() },
    };
    foreign(handfast, name).await?.ok_or(unknown)
}

/// Transactions per page: the server's maximum.
const PAGE: u32 = 1_000;

/// Applies the decision. Returns the JSON record and the text to print.
async fn resolve(
    handfast: &Handfast,
    id: GlobalId,
    decision: Decision,
    force: Force,
) -> Result<(TransactionResolved, String), CommandError> {
    let outcome = match decision {
        Decision::Commit => Outcome::Committed,
        Decision::Rollback => Outcome::RolledBack,
        Decision::Forget => {
            handfast.forget_transaction(id).await?;
            let resolved = TransactionResolved::forgotten(id);
            let sentence = sentence(&resolved, &[]);
            return Ok((resolved, sentence));
        }
    };
    let resolution = handfast.resolve(id, outcome, force).await?;
    let resolved = TransactionResolved::new(id, &resolution);
    let sentence = sentence(&resolved, resolution.untold());
    Ok((resolved, sentence))
}
