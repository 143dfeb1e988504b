//! The description of a run, and the expectations of it.

use serde::{Deserialize, Serialize};

#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Terms {
    /// The seed or the plan, with which the run can be repeated.
    pub plan: String,
    /// Queues that one reader at a time has read alone. Messages leave them in the order of the sends, and the reader sends them
    /// on in that order.
    #[serde(default)]
    pub ordered: Vec<String>,
    /// Queues with several senders that one reader at a time has read alone. Messages leave them in the order in which the queue
    /// manager committed them.
    #[serde(default)]
    pub read_alone: Vec<String>,
    /// Queues whose messages were moved to another one and are told as if they were there: their order says nothing.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub moved: Vec<String>,
    /// Queues that had a journal from the begin to the end.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub journaled: Vec<String>,
    /// Queues that must be empty at the end.
    #[serde(default)]
    pub drained: Vec<String>,
    /// Microseconds within which a transaction must end if none of the processes that it touches is away.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub healthy_within: Option<u64>,
    /// Microseconds within which a server must serve after its start.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub starts_within: Option<u64>,
    /// Properties that this run must test: A1, A7 and so on.
    #[serde(default)]
    pub judges: Vec<String>,
    /// At least one server must have found a transaction in doubt in its log.
    #[serde(default)]
    pub must_recover: bool,
}
