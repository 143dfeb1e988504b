//! The type parameters of openraft, and short aliases for the resulting types.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::state_machine_adapter::StateMachineAdapter;

/// The source of openraft's tasks, time and randomness. In tests of several members all of them depend on a seed.
#[cfg(not(test))]
type Runtime = openraft::impls::TokioRuntime;
#[cfg(test)]
type Runtime = super::members_test::SeededRuntime;

openraft::declare_raft_types!(
    /// Standard Raft with one leader per term, so a term identifies a leadership (P2). A proposal has no response type:
    /// its result is produced when it is applied. A node is the member's description, which is opaque to this crate.
    pub(crate) TypeConfig:
        D = Payload,
        R = (),
        NodeId = u64,
        Node = Bytes,
        Term = u64,
        LeaderId = openraft::impls::leader_id_std::LeaderId<u64, u64>,
        AsyncRuntime = Runtime,
);

pub(crate) type Raft = openraft::Raft<TypeConfig, StateMachineAdapter>;
pub(crate) type CommittedLeaderId = openraft::type_config::alias::CommittedLeaderIdOf<TypeConfig>;
pub(crate) type Entry = openraft::type_config::alias::EntryOf<TypeConfig>;
pub(crate) type EntryPayload = openraft::type_config::alias::EntryPayloadOf<TypeConfig>;
pub(crate) type LogId = openraft::type_config::alias::LogIdOf<TypeConfig>;
pub(crate) type Membership = openraft::Membership<u64, Bytes>;
pub(crate) type StoredMembership = openraft::type_config::alias::StoredMembershipOf<TypeConfig>;
pub(crate) type Vote = openraft::type_config::alias::VoteOf<TypeConfig>;

/// A flush mark (P30): the position up to which the store is durable, and the membership there.
pub(crate) type FlushMark = openraft::type_config::alias::SnapshotMetaOf<TypeConfig>;

/// A proposed payload. The serde traits exist only because openraft requires them; the stored form is defined in
/// `codec.rs`. It prints only its size, to keep message contents out of diagnostic logs.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, derive_more::Debug, derive_more::Display)]
#[debug("{self}")]
#[display("{} bytes", _0.len())]
pub(crate) struct Payload(pub Bytes);
