//! Describes a run and what the checker should expect of it.

use serde::{Deserialize, Serialize};

#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Expectations {
    /// The seed or the plan, with which the run can be repeated.
    pub plan: String,
    /// Queues with an exclusive reader. Messages must be consumed and forwarded in send order.
    #[serde(default)]
    pub ordered: Vec<String>,
    /// Queues with several senders and an exclusive reader. Messages must be consumed in commit order.
    #[serde(default)]
    pub read_alone: Vec<String>,
    /// Queues that keep the order of each key, and no order among different keys.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub keyed: Vec<String>,
    /// Queues whose findings include messages that were moved to another queue. Their order is not checked.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub moved: Vec<String>,
    /// Queues that had a journal for the whole run.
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
    #[serde(default, rename = "judges")]
    pub required: Vec<String>,
    /// At least one server must have found a transaction in doubt in its log.
    #[serde(default)]
    pub must_recover: bool,
}
