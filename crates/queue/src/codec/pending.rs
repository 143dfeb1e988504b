//! Serialization of the commands and the record for pending sends.

use bytes::Bytes;
use handfast_protocol::Timestamp;
use serde::{Deserialize, Serialize};

use super::parts::XidRecord;
use super::{CommandUnreadable, Unreadable, append, read, write};
use crate::pending::{Lane, Pending, PendingPhase};
use crate::{ClientId, Load, PendingCommand, QueueId, Sender};

/// A variant is stored by its index, so new variants go at the end.
#[derive(Serialize, Deserialize)]
enum CommandForm<'a> {
    From {
        client: u64,
        session: u64,
        reports: bool,
    },
    Doubt {
        #[serde(borrow)]
        xid: XidRecord<'a>,
    },
    Pass {
        #[serde(borrow)]
        xids: Vec<XidRecord<'a>>,
        below: u64,
    },
}

/// Appends the serialized form of `command`.
pub fn encode_pending_command(command: &PendingCommand, into: &mut Vec<u8>) {
    let form = match command {
        PendingCommand::From { sender, reports } => {
            CommandForm::From { client: sender.client.0, session: sender.session, reports: *reports }
        }
        PendingCommand::Doubt { xid } => CommandForm::Doubt { xid: xid.into() },
        PendingCommand::Pass { xids, below } => {
            CommandForm::Pass { xids: xids.iter().map(Into::into).collect(), below: *below }
        }
    };
    append(&form, into);
}

pub fn decode_pending_command(bytes: &[u8]) -> Result<PendingCommand, CommandUnreadable> {
    Ok(match read(bytes)? {
        CommandForm::From { client, session, reports } => {
            PendingCommand::From { sender: Sender { client: ClientId(client), session }, reports }
        }
        CommandForm::Doubt { xid } => PendingCommand::Doubt { xid: xid.into_xid()? },
        CommandForm::Pass { xids, below } => {
            PendingCommand::Pass { xids: xids.into_iter().map(XidRecord::into_xid).collect::<Result<_, _>>()?, below }
        }
    })
}

#[derive(Serialize, Deserialize)]
struct PendingForm<'a> {
    client: u64,
    session: u64,
    lanes: Vec<(u32, u64)>,
    #[serde(borrow)]
    xid: Option<XidRecord<'a>>,
    phase: PhaseForm,
}

#[derive(Serialize, Deserialize)]
enum PhaseForm {
    Prepared {
        reports: bool,
        passed_below: u64,
    },
    Placed,
    /// Each load is a queue, its messages and their bytes.
    Waiting {
        since: u64,
        is_of_branch: bool,
        loads: Vec<(u32, u64, u64)>,
    },
}

pub(crate) fn encode_pending(Pending { sender, lanes, xid, phase }: &Pending) -> Bytes {
    let phase = match phase {
        &PendingPhase::Prepared { reports, passed_below } => PhaseForm::Prepared { reports, passed_below },
        PendingPhase::Placed => PhaseForm::Placed,
        PendingPhase::Waiting { since, is_of_branch, loads } => {
            let loads = loads.iter().map(|(queue, load)| (queue.0, load.messages, load.bytes)).collect();
            PhaseForm::Waiting { since: since.0, is_of_branch: *is_of_branch, loads }
        }
    };
    let (lanes, xid) = (lanes.iter().map(|lane| (lane.queue.0, lane.id)).collect(), xid.as_ref().map(Into::into));
    write(&PendingForm { client: sender.client.0, session: sender.session, lanes, xid, phase }, 128)
}

pub(crate) fn decode_pending(bytes: &[u8]) -> Result<Pending, Unreadable> {
    let PendingForm { client, session, lanes, xid, phase } = read(bytes)?;
    let phase = match phase {
        PhaseForm::Prepared { reports, passed_below } => PendingPhase::Prepared { reports, passed_below },
        PhaseForm::Placed => PendingPhase::Placed,
        PhaseForm::Waiting { since, is_of_branch, loads } => {
            let load = |(queue, messages, bytes)| (QueueId(queue), Load { messages, bytes });
            PendingPhase::Waiting {
                since: Timestamp(since),
                is_of_branch,
                loads: loads.into_iter().map(load).collect(),
            }
        }
    };
    Ok(Pending {
        sender: Sender { client: ClientId(client), session },
        lanes: lanes.into_iter().map(|(queue, id)| Lane { queue: QueueId(queue), id }).collect(),
        xid: xid.map(XidRecord::into_xid).transpose()?,
        phase,
    })
}

pub(crate) fn encode_next_pending(number: u64) -> Bytes {
    write(&number, 10)
}

pub(crate) fn decode_next_pending(bytes: &[u8]) -> Result<u64, Unreadable> {
    read(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_stored_forms_stay() {
        let (sender, xid) = (Sender { client: ClientId(3), session: 4 }, || "7:0a:0b".parse().unwrap());
        let commands: [(_, &[u8]); 3] = [
            (PendingCommand::From { sender, reports: true }, &[1, 0, 3, 4, 1]),
            (PendingCommand::Doubt { xid: xid() }, &[1, 1, 7, 1, 10, 1, 11]),
            (PendingCommand::Pass { xids: vec![xid()], below: 9 }, &[1, 2, 1, 7, 1, 10, 1, 11, 9]),
        ];
        for (command, form) in commands {
            let mut bytes = Vec::new();
            encode_pending_command(&command, &mut bytes);
            assert_eq!((&bytes[..], decode_pending_command(form)), (form, Ok(command)));
        }

        let loads = vec![(QueueId(2), Load::of(5))];
        let phases: [(_, &[u8]); 3] = [
            (PendingPhase::Prepared { reports: true, passed_below: 9 }, &[0, 1, 9]),
            (PendingPhase::Placed, &[1]),
            (PendingPhase::Waiting { since: Timestamp(8), is_of_branch: true, loads }, &[2, 8, 1, 1, 2, 1, 5]),
        ];
        for (phase, form) in phases {
            let lanes = vec![Lane::of_client(QueueId(2), sender.client)];
            let pending = Pending { sender, lanes, xid: Some(xid()), phase };
            let bytes = [&[1, 3, 4, 1, 2, 3, 1, 7, 1, 10, 1, 11], form].concat();
            assert_eq!((&encode_pending(&pending)[..], decode_pending(&bytes)), (&bytes[..], Ok(pending)));
        }
        // The test vector of FIPS 180-2.
        assert_eq!([ClientId::of("abc").0, Lane::of_key(QueueId(2), b"abc").id], [0xba7816bf_8f01cfea; 2]);
    }
}
