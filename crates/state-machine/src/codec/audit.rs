//! The stored forms of the audit log: its command, its records and their positions.

use core::net::IpAddr;

use bytes::Bytes;
use handfast_protocol::Timestamp;
use serde::{Deserialize, Serialize};

use super::{BatchUnreadable, VERSION, put, take, versioned};
use crate::audit::log::{Positions, Stored};
use crate::audit::{AuditCommand, AuditEntry};

#[derive(Serialize, Deserialize)]
struct EntryV1 {
    user: String,
    address: AddressV1,
    action: String,
    object: String,
    detail: String,
    queues: Vec<String>,
}

#[derive(Serialize, Deserialize)]
enum AddressV1 {
    None,
    V4([u8; 4]),
    V6([u8; 16]),
}

#[derive(Serialize, Deserialize)]
enum CommandV1 {
    Change(EntryV1),
    Action(EntryV1),
    Refusal { entry: EntryV1, count: u64 },
    Repeat { position: u64, count: u64 },
}

#[derive(Serialize, Deserialize)]
struct RecordV1 {
    id: u64,
    at: u64,
    count: u64,
    entry: EntryV1,
}

impl From<AuditEntry> for EntryV1 {
    fn from(AuditEntry { user, address, action, object, detail, queues }: AuditEntry) -> EntryV1 {
        let address = match address {
            None => AddressV1::None,
            Some(IpAddr::V4(address)) => AddressV1::V4(address.octets()),
            Some(IpAddr::V6(address)) => AddressV1::V6(address.octets()),
        };
        EntryV1 { user, address, action, object, detail, queues }
    }
}

impl From<EntryV1> for AuditEntry {
    fn from(EntryV1 { user, address, action, object, detail, queues }: EntryV1) -> AuditEntry {
        let address = match address {
            AddressV1::None => None,
            AddressV1::V4(octets) => Some(octets.into()),
            AddressV1::V6(octets) => Some(octets.into()),
        };
        AuditEntry { user, address, action, object, detail, queues }
    }
}

pub(super) fn encode_command(command: &AuditCommand, bytes: &mut Vec<u8>) {
    let stored = match command.clone() {
        AuditCommand::Change(entry) => CommandV1::Change(entry.into()),
        AuditCommand::Action(entry) => CommandV1::Action(entry.into()),
        AuditCommand::Refusal { entry, count } => CommandV1::Refusal { entry: entry.into(), count },
        AuditCommand::Repeat { position, count } => CommandV1::Repeat { position, count },
    };
    put(bytes, &stored);
}

pub(super) fn decode_command(bytes: &Bytes) -> Result<AuditCommand, BatchUnreadable> {
    Ok(match take::<CommandV1>(bytes)?.0 {
        CommandV1::Change(entry) => AuditCommand::Change(entry.into()),
        CommandV1::Action(entry) => AuditCommand::Action(entry.into()),
        CommandV1::Refusal { entry, count } => AuditCommand::Refusal { entry: entry.into(), count },
        CommandV1::Repeat { position, count } => AuditCommand::Repeat { position, count },
    })
}

pub(crate) fn encode_record(Stored { id, at, count, entry }: &Stored) -> Bytes {
    let mut bytes = vec![VERSION];
    put(&mut bytes, &RecordV1 { id: *id, at: at.0, count: *count, entry: entry.clone().into() });
    bytes.into()
}

pub(crate) fn decode_record(bytes: &Bytes) -> Result<Stored, BatchUnreadable> {
    let (RecordV1 { id, at, count, entry }, _) = take(&versioned(bytes)?)?;
    Ok(Stored { id, at: Timestamp(at), count, entry: entry.into() })
}

pub(crate) fn encode_positions(positions: &Positions) -> Bytes {
    let mut bytes = vec![VERSION];
    put(&mut bytes, &positions.clone().map(|used| (used.start, used.end)));
    bytes.into()
}

pub(crate) fn decode_positions(bytes: &Bytes) -> Result<Positions, BatchUnreadable> {
    let (positions, _) = take::<[(u64, u64); 2]>(&versioned(bytes)?)?;
    Ok(positions.map(|(start, end)| start..end))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_stored_forms_stay() {
        let [user, action, object, detail, queue] = ["u", "a", "o", "d", "q"].map(str::to_owned);
        let address = Some([10, 0, 0, 5].into());
        let entry = AuditEntry { user, address, action, object, detail, queues: vec![queue] };
        let of_entry = [1, b'u', 1, 10, 0, 0, 5, 1, b'a', 1, b'o', 1, b'd', 1, 1, b'q'];

        let stored = Stored { id: 7, at: Timestamp(8), count: 9, entry: entry.clone() };
        assert_eq!(encode_record(&stored), [&[1, 7, 8, 9][..], &of_entry].concat());
        assert_eq!(decode_record(&encode_record(&stored)), Ok(stored));
        assert_eq!(encode_positions(&[2..3, 4..5]), [1, 2, 3, 4, 5][..]);

        let commands = [
            (AuditCommand::Change(entry.clone()), [&[0][..], &of_entry].concat()),
            (AuditCommand::Action(entry.clone()), [&[1][..], &of_entry].concat()),
            (AuditCommand::Refusal { entry, count: 9 }, [&[2][..], &of_entry, &[9]].concat()),
            (AuditCommand::Repeat { position: 8, count: 9 }, vec![3, 8, 9]),
        ];
        for (command, expected) in commands {
            let mut bytes = Vec::new();
            encode_command(&command, &mut bytes);
            assert_eq!(bytes, expected);
            assert_eq!(decode_command(&bytes.into()), Ok(command));
        }
    }
}
