//! Serialization of the commands and the record for branches of other coordinators.

use bytes::Bytes;
use handfast_protocol::{Outcome, Timestamp, UserId};
use serde::{Deserialize, Serialize};

use super::parts::{WorkRecord, XidRecord};
use super::{Unreadable, read, write};
use crate::ForeignCommand;
use crate::state::{Forced, ForeignRecord};

/// A variant is stored by its index, so new variants go at the end.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum ForeignCommandRecord<'a> {
    Prepare {
        #[serde(borrow)]
        xid: XidRecord<'a>,
        #[serde(borrow)]
        work: WorkRecord<'a>,
        user: u32,
    },
    Force {
        #[serde(borrow)]
        xid: XidRecord<'a>,
        commits: bool,
    },
    Forget {
        #[serde(borrow)]
        xid: XidRecord<'a>,
    },
}

impl<'a> From<&'a ForeignCommand> for ForeignCommandRecord<'a> {
    fn from(command: &'a ForeignCommand) -> ForeignCommandRecord<'a> {
        match command {
            ForeignCommand::Prepare { xid, work, user } => {
                Self::Prepare { xid: xid.into(), work: work.into(), user: user.0 }
            }
            ForeignCommand::Force { xid, outcome } => {
                Self::Force { xid: xid.into(), commits: *outcome == Outcome::Committed }
            }
            ForeignCommand::Forget { xid } => Self::Forget { xid: xid.into() },
        }
    }
}

impl ForeignCommandRecord<'_> {
    pub(super) fn into_command(self, source: &Bytes) -> Result<ForeignCommand, Unreadable> {
        Ok(match self {
            Self::Prepare { xid, work, user } => {
                ForeignCommand::Prepare { xid: xid.into_xid()?, work: work.into_work(source)?, user: UserId(user) }
            }
            Self::Force { xid, commits } => ForeignCommand::Force { xid: xid.into_xid()?, outcome: outcome(commits) },
            Self::Forget { xid } => ForeignCommand::Forget { xid: xid.into_xid()? },
        })
    }
}

fn outcome(commits: bool) -> Outcome {
    if commits { Outcome::Committed } else { Outcome::RolledBack }
}

#[derive(Serialize, Deserialize)]
struct ForeignForm {
    user: Option<u32>,
    /// Whether the operator committed the branch, and when.
    forced: Option<(bool, u64)>,
}

pub(crate) fn encode_foreign(record: &ForeignRecord) -> Bytes {
    let forced = record.forced.map(|forced| (forced.outcome == Outcome::Committed, forced.at.0));
    write(&ForeignForm { user: record.user.map(|user| user.0), forced }, 18)
}

pub(crate) fn decode_foreign(bytes: &[u8]) -> Result<ForeignRecord, Unreadable> {
    let ForeignForm { user, forced } = read(bytes)?;
    let forced = forced.map(|(commits, at)| Forced { outcome: outcome(commits), at: Timestamp(at) });
    Ok(ForeignRecord { user: user.map(UserId), forced })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Command, Work, decode_command, encode_command};

    #[test]
    fn the_stored_forms_stay() {
        let forced = Some(Forced { outcome: Outcome::Committed, at: Timestamp(9) });
        let (record, bytes) = (ForeignRecord { user: Some(UserId(16)), forced }, [1, 1, 16, 1, 1, 9]);
        assert_eq!((&encode_foreign(&record)[..], decode_foreign(&bytes)), (&bytes[..], Ok(record)));

        let xid = || "7:0a:0b".parse().unwrap();
        let commands: [(_, &[u8]); 3] = [
            (
                ForeignCommand::Prepare { xid: xid(), work: Work::default(), user: UserId(16) },
                &[0, 7, 1, 10, 1, 11, 0, 0, 0, 16],
            ),
            (ForeignCommand::Force { xid: xid(), outcome: Outcome::RolledBack }, &[1, 7, 1, 10, 1, 11, 0]),
            (ForeignCommand::Forget { xid: xid() }, &[2, 7, 1, 10, 1, 11]),
        ];
        for (command, form) in commands {
            let (command, mut bytes) = (Command::Foreign(command), Vec::new());
            encode_command(&command, &mut bytes);
            assert_eq!(bytes, [&[1, 22], form].concat());
            assert_eq!(decode_command(&bytes.into()), Ok(command));
        }
    }
}
