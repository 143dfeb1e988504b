//! `handfast member`: lists and changes the members of a cluster.

use std::io::Write;
use std::time::{Duration, Instant};

use handfast_admin::MemberView;
use handfast_admin::prelude::*;
use handfast_client::{Handfast, RefusalCode, RequestError};
use handfast_json::{MemberChanged, MemberRecord, MembersCompared};

use super::escape::one_line;
use super::output::{print_done, print_list, print_note, print_one};
use super::{CommandError, Ended, Options, OutputFormat, member_recover};

/// How long a command waits for a change to take effect. It covers several elections with a raised timeout.
const CHANGE_WITHIN: Duration = Duration::from_secs(30);

/// A server that cannot be reached for so long has stopped, and is not just between two epochs.
const GONE_AFTER: Duration = Duration::from_secs(5);

const POLL_PAUSE: Duration = Duration::from_millis(50);

#[derive(Debug, clap::Subcommand)]
#[command(after_help = "\
To add a member, start a server on an empty directory with `handfast serve --join URL`. Listing the members requires \
the GetProperties permission, and the other commands require an administrator.

Examples:
  handfast member list
  handfast member lead beta
  handfast member remove gamma
  handfast member recover --data /var/lib/handfast/data --show")]
pub enum Action {
    /// List the members, and show how many may fail; also works while there is no leader
    List,
    /// Remove a member permanently; fails if the remaining members would have no quorum
    Remove {
        /// Name of the member
        name: String,
    },
    /// Transfer the leadership to a member, and wait until it serves requests
    Lead {
        /// Name of the member
        name: String,
    },
    /// Compare checksums of all members' stores; the exit code is 1 unless all are equal
    Compare,
    /// Turn a stopped member into a single server after the quorum is permanently lost
    Recover(member_recover::Args),
}

impl Action {
    pub async fn run(self, options: &Options) -> Result<Ended, CommandError> {
        match self {
            Action::List => list(options).await?,
            Action::Remove { name } => remove(options, name).await?,
            Action::Lead { name } => lead(options, name).await?,
            Action::Compare => return compare(options).await,
            Action::Recover(args) => args.run(options.output)?,
        }
        Ok(Ended::Done)
    }
}

async fn list(options: &Options) -> Result<(), CommandError> {
    let (records, summary) = match options.connect_to_member().await?.members().await {
        Ok(view) => (view.members.into_iter().map(MemberRecord::from).collect(), view.summary),
        // A server from before clusters does not know the request, and is a single server.
        Err(RequestError::Refused(refused)) if refused.code == RefusalCode::Invalid => {
            let (role, state) = ("leader".to_owned(), "ok".to_owned());
            let record = MemberRecord { role, state, problem: refused.text, ..MemberRecord::default() };
            (vec![record], "None may fail: this is a single server".to_owned())
        }
        Err(error) => return Err(error.into()),
    };
    print_list(options.output, &records, &["name", "address", "role", "state", "behind", "version", "problem"])?;
    if options.output == OutputFormat::Text {
        writeln!(std::io::stdout(), "{}", one_line(&summary))?;
    }
    Ok(())
}

async fn remove(options: &Options, name: String) -> Result<(), CommandError> {
    let handfast = options.connect_as_peer().await?;
    // A learner may have the name of the member that it replaces. Only the learner is then removed.
    let named = |members: &[MemberView]| members.iter().filter(|member| member.name == name).count();
    let before = named(&handfast.members().await?.members).max(1);
    // The response can be lost because the removed member relays it.
    let (notes, lost) = match handfast.remove_member(&name).await {
        Ok(notes) => (notes, None),
        Err(error) if error.may_have_happened() => (Vec::new(), Some(error)),
        Err(error) => return Err(error.into()),
    };
    let is_gone = |members: &[MemberView]| named(members) < before;
    let (action, sentence) = match (wait_until(&handfast, is_gone).await, lost) {
        (Ok(true), _) => ("removed", format!("member {name} removed")),
        (_, Some(lost)) => return Err(lost.into()),
        (Ok(false), None) => return Err(CommandError::StillMember { name, within: CHANGE_WITHIN }),
        // A removed member stops, and this client may know no other one.
        (Err(_), None) => (
            "leaving",
            format!("member {name} is leaving, and this server no longer answers; check the list on another member"),
        ),
    };
    print_done(options.output, &MemberChanged { member: &name, action }, &sentence)?;
    notes.iter().for_each(|note| print_note(&format!("note: {note}")));
    Ok(())
}

async fn lead(options: &Options, name: String) -> Result<(), CommandError> {
    let handfast = options.connect_as_peer().await?;
    match handfast.transfer_leadership(&name).await {
        Err(error) if !error.may_have_happened() => return Err(error.into()),
        Ok(()) | Err(_) => {}
    }
    let is_leader = |member: &MemberView| member.role == "leader" && member.name == name;
    if !wait_until(&handfast, |members| members.iter().any(is_leader)).await? {
        return Err(CommandError::NotLeading { name, within: CHANGE_WITHIN });
    }
    let changed = MemberChanged { member: &name, action: "leads" };
    Ok(print_done(options.output, &changed, &format!("member {name} is the leader"))?)
}

/// Polls the leader's list of members across changes of the leader. Returns `false` after [`CHANGE_WITHIN`].
async fn wait_until(handfast: &Handfast, holds: impl Fn(&[MemberView]) -> bool) -> Result<bool, RequestError> {
    let (began, mut reached) = (Instant::now(), Instant::now());
    while began.elapsed() < CHANGE_WITHIN {
        match handfast.members().await {
            Ok(view) if view.has_leader && holds(&view.members) => return Ok(true),
            Err(error @ RequestError::Unreachable { .. }) if reached.elapsed() > GONE_AFTER => return Err(error),
            Err(RequestError::Unreachable { .. }) => {}
            Err(error) if !error.is_retryable() => return Err(error),
            Ok(_) | Err(_) => reached = Instant::now(),
        }
        tokio::time::sleep(POLL_PAUSE).await;
    }
    Ok(false)
}

async fn compare(options: &Options) -> Result<Ended, CommandError> {
    let compared = MembersCompared::from(options.connect_as_peer().await?.compare_members().await?);
    match options.output {
        OutputFormat::Json => print_one(options.output, &compared)?,
        OutputFormat::Text => {
            print_list(options.output, &compared.members, &["name", "checksum", "problem"])?;
            writeln!(std::io::stdout(), "{}", verdict(&compared))?;
        }
    }
    Ok(if compared.equal { Ended::Done } else { Ended::Unsound })
}

fn verdict(MembersCompared { equal, index, members }: &MembersCompared) -> String {
    let mut checksums = members.iter().map(|member| &member.checksum).filter(|checksum| !checksum.is_empty());
    let first = checksums.next();
    if checksums.any(|checksum| Some(checksum) != first) {
        format!("The stores differ at entry {index}. Replace the member that disagrees with the majority.")
    } else if *equal {
        format!("All stores are equal at entry {index}.")
    } else {
        format!("Not every member has reported a checksum for entry {index}.")
    }
}

#[cfg(test)]
mod tests {
    use handfast_json::ChecksumRecord;

    use super::*;

    #[test]
    fn a_difference_is_reported_even_if_a_member_is_silent() {
        let verdict_of = |checksums: [&str; 3]| {
            let record = |checksum: &str| ChecksumRecord {
                name: String::new(),
                checksum: checksum.to_owned(),
                problem: String::new(),
            };
            verdict(&MembersCompared { equal: false, index: 7, members: checksums.map(record).into() })
        };
        assert!(verdict_of(["", "a", "b"]).starts_with("The stores differ at entry 7."));
        assert!(verdict_of(["a", "", "a"]).starts_with("Not every member"));
    }
}
