//! `handfast member recover`: turns a stopped member into a single server after its cluster has lost the quorum (P83).

use std::path::PathBuf;

use handfast_json::MemberRecovered;
use handfast_server::cluster::recover::{inspect, recover};

use super::output::{print_done, print_note};
use super::{CommandError, OutputFormat, terminal};

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Stop the member first, and run the command as the user who owns the directory. Anything that the other members \
acknowledged without this one is lost, and they must never start again. If several members survive, recover the one \
with the highest term, and then the highest entry.")]
pub struct Args {
    /// Data directory of the member
    #[arg(long, env = "HANDFAST_DATA", value_name = "DIR")]
    data: PathBuf,
    /// Do not ask for confirmation
    #[arg(long)]
    yes: bool,
    /// Only show where the member's log ends
    #[arg(long, conflicts_with = "yes")]
    show: bool,
}

impl Args {
    pub fn run(self, output: OutputFormat) -> Result<(), CommandError> {
        let survivor = inspect(&self.data)?;
        let record = MemberRecovered {
            member: survivor.name.clone(),
            others: survivor.others.clone(),
            term: survivor.term,
            index: survivor.index,
            ends_at: survivor.time.map(|time| time.to_string()),
            recovered: !self.show,
        };
        if self.show {
            return Ok(print_done(output, &record, &describe(&record))?);
        }
        let name = &record.member;
        if !self.yes {
            print_note(&describe(&record));
            print_note(&format!(
                "Anything that other members acknowledged without {name} is lost. They must never start again."
            ));
            let typed =
                terminal::ask("Type the name of this member to continue alone:").map_err(CommandError::Input)?;
            if typed.trim().is_empty() || typed.trim() != name {
                return Err(CommandError::NotRecovered { name: record.member });
            }
        }
        recover(survivor)?;
        let sentence = format!(
            "{name} is now a single server. Start it without --join and --standby, then run `handfast resource adopt \
             NAME` for each resource, and `handfast remote adopt --all`."
        );
        Ok(print_done(output, &record, &sentence)?)
    }
}

fn describe(MemberRecovered { member, others, term, index, ends_at, .. }: &MemberRecovered) -> String {
    let others = match others.as_slice() {
        [] => "It has no other members.".to_owned(),
        [other] => format!("The other member was {other}."),
        [first @ .., last] => format!("The other members were {} and {last}.", first.join(", ")),
    };
    let time = ends_at.as_ref().map(|time| format!("{time}, ")).unwrap_or_default();
    format!("The log of {member} ends at {time}entry {index}, term {term}. {others}")
}
