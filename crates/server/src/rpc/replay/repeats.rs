//! Finds the work that a replay would repeat at other databases: those that took part in the lost transactions, and have
//! not lost them (P180).

use handfast_coordinator::{self as coordinator, LossView};
use handfast_protocol::GlobalId;
use handfast_wire::v1::refusal::Code;

use super::tally::Tally;
use super::{Refused, Replay};
use crate::rpc::convert;

impl Replay<'_> {
    pub(super) async fn refuse_repeats(&self, view: &LossView, tally: &Tally) -> Result<(), Refused> {
        let repeats = self.repeats(view, tally).await?;
        let restore = (!repeats.is_empty()).then(|| "restore the databases to the same point".to_owned());
        let causes = Vec::from_iter(super::doubts(view, tally).into_iter().chain(repeats).chain(restore));
        if causes.is_empty() {
            return Ok(());
        }
        let text = format!(
            "{}. To accept repeated rows, run: handfast resource replay {} --force",
            causes.join("; "),
            self.name
        );
        Err(Box::new(convert::refused(Code::Invalid, text)))
    }

    /// Returns a warning for each such database.
    pub(super) async fn repeats(&self, view: &LossView, tally: &Tally) -> Result<Vec<String>, Refused> {
        let mut warnings = Vec::new();
        for name in view.sharing.iter().filter(|_| !tally.journaled().is_empty()) {
            match (Replay { name, ..*self }).kept_commits(tally).await? {
                Some(0) => {}
                Some(count) => warnings
                    .push(format!("a replay repeats work at {name}, which still has {count} of the lost commits")),
                None => warnings.push(format!(
                    "a replay may repeat work at {name}, because the server cannot tell whether it still has the lost \
                     commits"
                )),
            }
        }
        Ok(warnings)
    }

    /// Counts the commits with journaled messages that this database has too. Returns `None` if it does not answer, or
    /// its history does not reach back to them.
    async fn kept_commits(&self, tally: &Tally) -> Result<Option<usize>, Refused> {
        let is_replayed = |id: &GlobalId| tally.journaled().contains_key(id);
        let since = tally.journaled().values().min();
        // A branch that is still prepared will commit.
        let mut kept = self.view().await?.unfinished.iter().filter(|id| is_replayed(id)).count();
        let mut before = u64::MAX;
        while before > 0 {
            let list = coordinator::Request::ListCommits { name: self.name.clone(), before };
            let coordinator::Response::Lost(Some(page)) = self.ask(list).await? else {
                return Ok((before == u64::MAX).then_some(kept));
            };
            if Some(&page.to) < since {
                break;
            }
            let shared = page.commits.iter().filter(|commit| is_replayed(&commit.id)).count();
            if shared > 0 {
                let Ok(lost) = self.still_lost(&page).await else { return Ok(None) };
                kept += shared - lost.iter().filter(|commit| is_replayed(&commit.id)).count();
            }
            before = page.commits[0].number;
        }
        Ok(Some(kept))
    }
}
