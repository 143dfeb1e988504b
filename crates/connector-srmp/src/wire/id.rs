//! The ids of messages and streams, each a GUID and a number.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use uuid::Uuid;

/// The id of a message. It is displayed as in an envelope: `uuid:NUMBER@GUID`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, derive_more::Display)]
#[display("uuid:{ordinal}@{manager}")]
pub struct MsmqId {
    pub manager: Uuid,
    pub ordinal: u64,
}

impl MsmqId {
    /// Stands for a message without an id (3.1.5.1.11).
    pub const NONE: MsmqId = MsmqId { manager: Uuid::nil(), ordinal: 1 };

    /// The correlation id of a message that has none.
    pub const ZERO: MsmqId = MsmqId { manager: Uuid::nil(), ordinal: 0 };

    pub fn parse(text: &str) -> Option<MsmqId> {
        let (ordinal, manager) = text.strip_prefix("uuid:")?.split_once('@')?;
        Some(MsmqId { manager: manager.parse().ok()?, ordinal: ordinal.parse().ok()? })
    }

    /// Reads a correlation id: base64 of the GUID in Windows' byte order and of 32 bits in little endian.
    pub fn from_base64(text: &str) -> Option<MsmqId> {
        let bytes = STANDARD.decode(text).ok()?;
        let (manager, ordinal) = bytes.split_first_chunk()?;
        let ordinal = u32::from_le_bytes(ordinal.try_into().ok()?).into();
        Some(MsmqId { manager: Uuid::from_bytes_le(*manager), ordinal })
    }

    pub fn to_base64(self) -> String {
        STANDARD.encode([&self.manager.to_bytes_le()[..], &self.ordinal.to_le_bytes()[..4]].concat())
    }
}

/// The id of a stream. It is displayed as in an envelope: `uid:GUID\NUMBER`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, derive_more::Display)]
#[display("uid:{manager}\\{number}")]
pub struct StreamId {
    manager: Uuid,
    number: u64,
}

impl StreamId {
    pub fn parse(text: &str) -> Option<StreamId> {
        let (manager, number) = text.strip_prefix("uid:")?.split_once('\\')?;
        Some(StreamId { manager: manager.parse().ok()?, number: number.parse().ok()? })
    }
}
