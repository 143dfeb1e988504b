//! Says why a transaction has not ended, and what ends it rightly.

use handfast_client::{BranchView, ResourceView, TransactionView};
use handfast_drivers::Sighting;
use handfast_protocol::{CallFailed, Outcome};

use super::words::visible;

/// The reason, and the way out.
#[derive(Debug, PartialEq, Eq)]
pub struct Diagnosis {
    pub title: String,
    /// The meaning, and the consequence.
    pub text: String,
    pub way: WayOut,
}

#[derive(Debug, PartialEq, Eq)]
pub enum WayOut {
    /// It ends by itself, or somebody else ends it.
    Wait,
    /// The resource has to come back. Then a question ends the transaction, which the server also asks by itself.
    BringBack { resource: String, address: String, decided: Option<Outcome> },
    /// The operator has to say that no other server uses the resource.
    Adopt { resource: String },
    /// The data has to be compared by hand.
    Forget,
}

impl Diagnosis {
    fn new(title: impl Into<String>, text: impl Into<String>, way: WayOut) -> Diagnosis {
        Diagnosis { title: title.into(), text: text.into(), way }
    }

    pub fn of(view: &TransactionView, resources: &[ResourceView]) -> Diagnosis {
        if view.foreign.is_some() {
            return Diagnosis::new(
                "Another server decides this transaction",
                sentence_of(&view.suggestion),
                WayOut::Wait,
            );
        }
        let of_branch =
            |branch: &BranchView| resources.iter().find(|found| found.resource.name.as_str() == branch.resource);
        // The server names this command if it may not use a resource (P3).
        let is_barred =
            |branch: &&BranchView| of_branch(branch).is_some_and(|found| found.problem.contains("resource adopt"));
        if let Some(BranchView { resource, .. }) = view.branches.iter().find(is_barred) {
            let title = format!("Another server has used {resource}");
            let text = format!(
                "So this server asks and changes nothing there, and this transaction waits. If another server goes on using {resource} \
                 with a copy of this one's data, stop one of the two first."
            );
            return Diagnosis::new(title, text, WayOut::Adopt { resource: resource.clone() });
        }
        let silent = view.branches.iter().find(|branch| !branch.error.is_empty());
        let decided = decided(&view.outcome);
        match (view.state.as_str(), silent) {
            ("in-doubt" | "cannot-notify", Some(branch)) => {
                let resource = branch.resource.clone();
                let text = match decided {
                    None => format!(
                        "The last step of this transaction was a commit in {resource}. Only {resource} knows whether that took effect. \
                         Until it answers, the messages of the transaction stay locked. Nothing is lost."
                    ),
                    Some(outcome) => format!(
                        "The transaction is {outcome}, and {resource} has not heard it. Until then its rows stay locked there. \
                         Nothing is lost."
                    ),
                };
                let address = of_branch(branch).map_or_else(String::new, |found| found.resource.address.clone());
                let title = format!("{resource} does not answer");
                Diagnosis::new(title, text, WayOut::BringBack { resource, address, decided })
            }
            ("forced", _) => {
                let text = "Somebody ended a part of it by hand, or by force. Compare the messages and rows, and put them right.";
                Diagnosis::new("This transaction did not end everywhere as decided", text, WayOut::Forget)
            }
            ("ended", _) => {
                Diagnosis::new(format!("This transaction is {}", view.outcome), "Nothing is left to do.", WayOut::Wait)
            }
            ("active" | "preparing", _) => {
                let text = "Its client is at work. If the client is lost, or its time is up, the server rolls it back by itself.";
                Diagnosis::new("This transaction is at work", text, WayOut::Wait)
            }
            _ => Diagnosis::new("This transaction is about to end", sentence_of(&view.suggestion), WayOut::Wait),
        }
    }
}

fn decided(outcome: &str) -> Option<Outcome> {
    [Outcome::Committed, Outcome::RolledBack].into_iter().find(|known| known.to_string() == outcome)
}

fn sentence_of(suggestion: &str) -> String {
    let text = visible(suggestion);
    if text.is_empty() || text.ends_with('.') { text } else { format!("{text}.") }
}

/// The words of a database about a transaction. The second part is its meaning.
pub fn said(seen: &Result<Sighting, CallFailed>) -> (String, &'static str) {
    match seen {
        Ok(Sighting { marker: Some(Outcome::Committed), .. }) => {
            ("It has committed".to_owned(), "The row of this transaction is there.")
        }
        Ok(Sighting { marker: Some(Outcome::RolledBack), .. }) => {
            ("It has rolled back".to_owned(), "A row says so, and keeps a late commit out.")
        }
        Ok(Sighting { is_prepared: true, .. }) => {
            ("It is prepared".to_owned(), "It waits for the decision, and keeps its locks.")
        }
        Ok(Sighting { .. }) => ("It has not committed".to_owned(), "There is no row of this transaction."),
        Err(failed) => (
            "No answer".to_owned(),
            if matches!(failed, CallFailed::TimedOut { .. }) { "It took too long." } else { "" },
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn view(state: &str, outcome: &str, error: &str) -> TransactionView {
        let branch = BranchView {
            resource: "ledger".to_owned(),
            state: "decides".to_owned(),
            error: error.to_owned(),
            heuristic: None,
        };
        TransactionView {
            gtrid: String::new(),
            state: state.to_owned(),
            outcome: outcome.to_owned(),
            began_at: None,
            age: None,
            branches: vec![branch],
            suggestion: String::new(),
            foreign: None,
            steps: Vec::new(),
        }
    }

    #[test]
    fn each_state_has_its_way_out() {
        let back = |decided| WayOut::BringBack { resource: "ledger".to_owned(), address: String::new(), decided };
        let table = [
            (view("in-doubt", "", "refused"), back(None)),
            (view("cannot-notify", "committed", "refused"), back(Some(Outcome::Committed))),
            (view("in-doubt", "", ""), WayOut::Wait),
            (view("forced", "committed", ""), WayOut::Forget),
            (view("ended", "rolled back", ""), WayOut::Wait),
        ];
        for (view, way) in table {
            assert_eq!(Diagnosis::of(&view, &[]).way, way, "{view:?}");
        }
    }
}
