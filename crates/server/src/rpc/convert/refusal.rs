//! Encodes refusals. Each has a code for applications, and a message that names the object, the cause and the remedy.

use handfast_protocol::Outcome;
use handfast_queue as queue;
use handfast_queue::leader;
use handfast_state_machine::{OutboxRefused, Refusal};
use handfast_wire::v1::refusal::Code;
use handfast_wire::{Malformed, v1};

use super::{access, directory, topics, transactions};

/// Encodes a refusal from the state machine.
pub fn refusal(refusal: &Refusal) -> v1::Reply {
    let expected = match refusal {
        Refusal::Queue(leader::RequestRefused::Refused(queue::Refused::ProducerGap { expected, .. })) => *expected,
        Refusal::Queue(leader::RequestRefused::TrimsJournal { messages, .. }) => *messages,
        Refusal::Change { index, .. } => *index as u64 + 1,
        _ => 0,
    };
    answer(code_of(refusal), refusal.to_string(), expected)
}

fn code_of(refusal: &Refusal) -> Code {
    match refusal {
        Refusal::Change { cause, .. } => code_of(cause),
        Refusal::TooManyChanges | Refusal::Suspended { .. } => Code::Invalid,
        Refusal::Queue(refused) => queue_refusal_code(refused),
        Refusal::Coordinator(refused) => transactions::refusal_code(refused),
        Refusal::Access(refused) => access::refusal_code(refused),
        Refusal::Directory(refused) => directory::refusal_code(refused),
        Refusal::Outbox(refused) => match **refused {
            // A trigger waits, as for a full queue.
            OutboxRefused::Unverified | OutboxRefused::BeyondTableRows { .. } => Code::TooMuch,
            _ => Code::Invalid,
        },
        Refusal::Denied(_) | Refusal::OtherUsers | Refusal::NoUser => Code::AccessDenied,
        Refusal::NotLeader => Code::NotLeader,
        Refusal::OwnCoordinator | Refusal::ReservedXid { .. } => Code::Invalid,
        Refusal::NotAttached => Code::NotLeader,
        Refusal::Unknown => Code::Unknown,
    }
}

/// The reply to a request that cannot be decoded.
pub fn malformed(malformed: &Malformed) -> v1::Reply {
    let code = match malformed {
        Malformed::Selector(_) | Malformed::Filter(handfast_protocol::FilterInvalid::Selector(_)) => {
            Code::SelectorInvalid
        }
        _ => Code::Invalid,
    };
    answer(code, malformed.to_string(), 0)
}

/// Encodes a refusal that the server makes without consulting the state machine.
pub fn refused(code: Code, text: impl std::fmt::Display) -> v1::Reply {
    answer(code, text.to_string(), 0)
}

/// The reply while the server is stopping. The request may have taken effect.
pub fn stopping() -> v1::Reply {
    answer(Code::Stopping, "the server is stopping; try again when it is back".to_owned(), 0)
}

fn answer(code: Code, text: String, expected: u64) -> v1::Reply {
    let refusal = v1::Refusal { code: code.into(), text, expected };
    v1::Reply { answer: Some(v1::reply::Answer::Refusal(refusal)) }
}

fn queue_refusal_code(refused: &leader::RequestRefused) -> Code {
    use leader::RequestRefused;
    match refused {
        RequestRefused::QueueNotFound { .. } | RequestRefused::PartUnused { .. } => Code::QueueNotFound,
        RequestRefused::NoWayBack { .. } => Code::TooMuch,
        RequestRefused::NoRemote { .. } | RequestRefused::NoRemoteOrMachine { .. } => Code::QueueNotFound,
        RequestRefused::SentOn { .. } | RequestRefused::CreatedThere { .. } | RequestRefused::GoesWithRemote { .. } => {
            Code::Invalid
        }
        RequestRefused::SharingViolation { .. } => Code::SharingViolation,
        RequestRefused::TransactionNotActive { .. } => Code::TransactionNotActive,
        RequestRefused::RolledBack { .. } => Code::RolledBack,
        RequestRefused::DuplicateXid { .. } => Code::DuplicateXid,
        RequestRefused::NotEnded { .. } | RequestRefused::NotPrepared { .. } | RequestRefused::AwaitsRelease { .. } => {
            Code::Invalid
        }
        RequestRefused::NullXid | RequestRefused::NeedsForce { .. } | RequestRefused::OnlyRollback { .. } => {
            Code::Invalid
        }
        RequestRefused::BranchNotFound { .. } | RequestRefused::NothingToForget { .. } => Code::NotFound,
        RequestRefused::TooManyAssociations { .. } => Code::TooMuch,
        RequestRefused::Heuristic { outcome: Outcome::Committed, .. } => Code::HeuristicCommit,
        RequestRefused::Heuristic { outcome: Outcome::RolledBack, .. } => Code::HeuristicRollback,
        RequestRefused::BranchLost { .. } => Code::HeuristicRollback,
        RequestRefused::Message(_) | RequestRefused::BodyNotStaged { .. } => Code::Invalid,
        RequestRefused::BodyApart { .. } | RequestRefused::Reason { .. } => Code::Invalid,
        RequestRefused::PreparedAlready { .. } | RequestRefused::ProducerInTransaction { .. } => Code::Invalid,
        RequestRefused::BodyTooLarge { .. }
        | RequestRefused::SendTooLarge { .. }
        | RequestRefused::TransactionTooLarge { .. }
        | RequestRefused::NeverFits { .. }
        | RequestRefused::AboveMaxBody { .. }
        | RequestRefused::TooLargeForMachine { .. }
        | RequestRefused::BundleTooLarge { .. }
        | RequestRefused::TooManyMessages { .. } => Code::TooLarge,
        RequestRefused::QueueFull { .. } | RequestRefused::ServerFull { .. } => Code::QueueFull,
        RequestRefused::QueueClosed { .. } | RequestRefused::BeingCreated { .. } => Code::Closed,
        RequestRefused::BehindRefused | RequestRefused::BehindOthers { .. } => Code::AccessDenied,
        RequestRefused::Unprotected(unprotected) => match **unprotected {
            queue::Unprotected::Plaintext { .. } => Code::BadEncryption,
            _ => Code::BadSignature,
        },
        RequestRefused::DeadLetterQuota
        | RequestRefused::DeadLetterRequirement
        | RequestRefused::ThereAlready { .. }
        | RequestRefused::InvalidDeadLetterQueue { .. }
        | RequestRefused::HasJournal { .. }
        | RequestRefused::TrimsJournal { .. }
        | RequestRefused::ChangedSinceShown { .. }
        | RequestRefused::Unwanted { .. }
        | RequestRefused::TooManyToFilter { .. }
        | RequestRefused::NoReplay
        | RequestRefused::ReplayedAlone
        | RequestRefused::InJournal { .. } => Code::Invalid,
        RequestRefused::NotKeyed { .. } | RequestRefused::NeverKeyed { .. } | RequestRefused::NoConsumers { .. } => {
            Code::Invalid
        }
        RequestRefused::ChoiceInStrictOrder { .. } => Code::SelectorInvalid,
        RequestRefused::TooManySelectors { .. } => Code::TooMuch,
        RequestRefused::NeverPublic { .. }
        | RequestRefused::Transit { .. }
        | RequestRefused::NotTraceable { .. }
        | RequestRefused::NoReportQueue { .. } => Code::Invalid,
        RequestRefused::HeldBy { .. } | RequestRefused::SenderLost { .. } | RequestRefused::BehindKey { .. } => {
            Code::SharingViolation
        }
        RequestRefused::NotAt { .. } | RequestRefused::NotWaiting { .. } | RequestRefused::CancelAtRemote { .. } => {
            Code::NotFound
        }
        RequestRefused::MessageGone { .. } => Code::NotFound,
        RequestRefused::MessageBusy { .. } | RequestRefused::MessageInFlight { .. } => Code::SharingViolation,
        // The code is retryable, so that a worker does not count the refusal against the message that it handles.
        RequestRefused::TimeAhead { .. } => Code::Closed,
        RequestRefused::TooLate | RequestRefused::NeedsLevel { .. } => Code::Invalid,
        RequestRefused::NoAcknowledgmentQueue { .. }
        | RequestRefused::AwaitCombined
        | RequestRefused::OnceToTemporary => Code::Invalid,
        RequestRefused::IdNotReserved { .. } => Code::Invalid,
        RequestRefused::NotForTemporary => Code::Invalid,
        RequestRefused::NotFollowed { .. } => Code::NotFound,
        RequestRefused::ClosedToReceives { .. } => Code::Closed,
        RequestRefused::NotReceived { .. }
        | RequestRefused::MovedAlready { .. }
        | RequestRefused::AlreadyDeadLetter { .. } => Code::Invalid,
        RequestRefused::TooMuchActive { .. }
        | RequestRefused::TooMuchStaged { .. }
        | RequestRefused::TooManyHeld { .. }
        | RequestRefused::TooManyWaiting { .. }
        | RequestRefused::TooManyWaits { .. }
        | RequestRefused::TooManyRemovals { .. }
        | RequestRefused::TooManyTemporary
        | RequestRefused::OrdinalsUsedUp => Code::TooMuch,
        RequestRefused::NoSpace { .. } | RequestRefused::NoSpaceForRemotes { .. } => Code::NoSpace,
        RequestRefused::DeadLetterNotFound { .. } | RequestRefused::GroupNotFound { .. } => Code::NotFound,
        RequestRefused::DeadLetterLocked { .. } => Code::SharingViolation,
        RequestRefused::OriginGone { .. } => Code::QueueNotFound,
        RequestRefused::Refused(refused) => queue_command_refusal_code(refused),
        RequestRefused::Unknown => Code::Unknown,
    }
}

fn queue_command_refusal_code(refused: &queue::Refused) -> Code {
    use queue::Refused;
    match refused {
        Refused::QueueExists { .. } => Code::QueueExists,
        Refused::TooManyQueues { .. } | Refused::TooManyRemotes { .. } => Code::TooMuch,
        Refused::NoRemote { .. } => Code::NotFound,
        Refused::LocalQueue { .. } | Refused::MessagesWait { .. } | Refused::JournalInUse { .. } => Code::Invalid,
        Refused::QueueGone { .. } | Refused::OriginGone { .. } => Code::QueueNotFound,
        Refused::DeadLetterQueue | Refused::OrderInUse { .. } => Code::Invalid,
        Refused::Topic(refused) => topics::refusal_code(refused),
        Refused::QueueInDoubt { .. } | Refused::SendsHeld { .. } => Code::InDoubt,
        Refused::Conflict | Refused::StageGone => Code::RolledBack,
        Refused::UnknownXid { .. } => Code::TransactionNotActive,
        Refused::DuplicateXid { .. } => Code::DuplicateXid,
        Refused::ProducerFenced { .. } => Code::ProducerFenced,
        Refused::ProducerGap { .. } => Code::ProducerGap,
        Refused::ProducerUnknown { .. } | Refused::ProducerForgotten { .. } => Code::ProducerUnknown,
        Refused::ProducerDiverged { .. } => Code::ProducerDiverged,
        Refused::DeadLetterGone { .. } => Code::NotFound,
        Refused::IdUsed { .. } => Code::IdUsed,
        Refused::StageFull { .. } => Code::TooLarge,
    }
}
