//! Tombstones: the records of messages that depend on a database's commit, and that no queue or journal of this server
//! has any more. They let a report list such a message (Q92), and its remote hold it (P231).

use handfast_protocol::{CoordinatorId, GlobalId, Incarnation, MessageId, ResourceName, RowDigest, Timestamp};
use uuid::Uuid;

use crate::QueueId;
use crate::orphans::{Decision, SenderId, Sent, SentBy};

/// The name under which a remote receives notices. It needs no queue of that name.
pub const NOTICES_QUEUE: &str = "handfast-orphans";

/// The mark of a notice. Its sender is never lost, and no client can set it.
pub const NOTICE_MARK: SentBy = SentBy { sender: SenderId::UNKNOWN, sent: Sent::Unlisted };

/// The coordinators in the ids of [`remote_sender`] are below this, so that their records are adjacent.
pub(crate) const REMOTE_COORDINATORS_END: CoordinatorId = CoordinatorId(Uuid::from_u128(1 << 96));

const NOTICED_ID_BYTES: usize = 16 + 8;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct TombstoneId {
    pub sender: SenderId,
    pub message: MessageId,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Tombstone {
    /// The time at which the message was consumed, or entered its outgoing queue.
    pub at: Timestamp,
    pub queue: QueueId,
    pub sent: Sent,
    pub decision: Option<Decision>,
    /// The last notice to the message's remote. A remote that has had none delivers the message.
    pub notice: Notice,
    /// The number of the batch that has consumed it (Q93).
    pub batch: Option<u64>,
}

/// What a source asks a remote to do with forwarded messages. The numbers are stored and sent.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Notice {
    Release = 0,
    Hold = 1,
    Discard = 2,
}

impl Notice {
    pub(crate) fn from_number(number: u8) -> Option<Notice> {
        [Notice::Release, Notice::Hold, Notice::Discard].into_iter().find(|notice| *notice as u8 == number)
    }

    /// The body of the message that gives this notice.
    pub fn body(self, ids: &[MessageId]) -> Vec<u8> {
        let ids = ids.iter().flat_map(|id| id.manager.into_bytes().into_iter().chain(id.ordinal.to_be_bytes()));
        [self as u8].into_iter().chain(ids).collect()
    }

    /// The inverse of [`Notice::body`].
    pub fn parse(body: &[u8]) -> Option<(Notice, Vec<MessageId>)> {
        let (number, ids) = body.split_first()?;
        let (ids, []) = ids.as_chunks::<NOTICED_ID_BYTES>() else { return None };
        let id = |id: &[u8; NOTICED_ID_BYTES]| {
            Some(MessageId {
                manager: Uuid::from_bytes(*id.first_chunk()?),
                ordinal: u64::from_be_bytes(*id.last_chunk()?),
            })
        };
        Some((Notice::from_number(*number)?, ids.iter().map(id).collect::<Option<_>>()?))
    }
}

/// What a forwarded message has to do with lost commits.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum OrphanRole {
    #[default]
    None,
    /// It depends on a database's commit, so a notice about it can follow.
    Marked,
    /// Its label names the queue of the messages that it is about.
    Notice,
}

/// Stands for the commit that has sent a forwarded message. A source can name only the messages that it has delivered,
/// because its id is part of the digest. The result is stored, so it must not change.
pub fn remote_sender(source: Uuid, id: MessageId) -> GlobalId {
    let digest = u128::from_be_bytes(RowDigest::of(&[source.as_bytes(), id.manager.as_bytes()]).0);
    let coordinator = CoordinatorId(Uuid::from_u128(digest % REMOTE_COORDINATORS_END.0.as_u128()));
    GlobalId { coordinator, incarnation: Incarnation(0), epoch: 0, sequence: id.ordinal }
}

impl SenderId {
    /// Whether it is a [`remote_sender`].
    pub(crate) fn is_remote(self) -> bool {
        self.coordinator < REMOTE_COORDINATORS_END
    }

    /// Stands for all senders of the messages that a branch without other resources has received (Q93).
    pub(crate) fn of_batch(number: u64) -> SenderId {
        SenderId { coordinator: REMOTE_COORDINATORS_END, epoch: 0, sequence: number }
    }

    pub(crate) fn is_batch(self) -> bool {
        self.coordinator == REMOTE_COORDINATORS_END
    }
}

/// The resource that counts as having lost the senders of forwarded messages.
pub fn held_by_sources() -> ResourceName {
    ResourceName::new("handfast-remotes").expect("it is a valid name")
}

/// Likewise, for those that an operator has discarded at their source.
pub fn discarded_by_sources() -> ResourceName {
    ResourceName::new("handfast-discarded").expect("it is a valid name")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn p231_the_forms_of_a_notice_and_of_its_senders_stay() {
        let id = MessageId { manager: Uuid::from_bytes([7; 16]), ordinal: 9 };
        let body = [&[2][..], &[7; 16], &9_u64.to_be_bytes()].concat();
        assert_eq!(Notice::Discard.body(&[id]), body);
        assert_eq!(Notice::parse(&body), Some((Notice::Discard, vec![id])));
        assert_eq!([&[][..], &[3], &body[..24]].map(Notice::parse), [None, None, None]);

        let [one, other] = [1, 2].map(|source| remote_sender(Uuid::from_bytes([source; 16]), id));
        assert_eq!((one.coordinator.0.as_u128(), one.sequence), (0xb206_c156_0a35_3fe7_f06e_4961, 9));
        assert_ne!(one, other);
    }
}
