//! The commands and records of topics. A topic is a queue that the leader empties by copying each message to the
//! subscribers whose filters match.

use std::collections::{BTreeMap, BTreeSet};

use handfast_mutants::{Mutant, is};
use handfast_protocol::{Filter, FilterInput, Properties, QueueName, Selector, UserId, Xid, shell_word};

use crate::limits::{
    FILTERS_BYTES_MAX, FILTERS_MAX, REMOTE_FILTERS_BYTES_MAX, SUBSCRIPTIONS_MAX, TOPIC_PASSES_MAX,
    TOPIC_SUBSCRIPTIONS_MAX,
};
use crate::remote::Refusal;
use crate::{MessageKey, QueueId, QueueRecord, Refused};

/// Identifies a subscription. If the topic is an outgoing queue, the subscription is this server's record of what it has
/// asked of a remote.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct SubscriptionId {
    pub topic: QueueId,
    pub queue: QueueId,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Subscription {
    pub alternatives: Vec<Alternative>,
    /// The user who last changed the filters, and whose permissions the subscription needs.
    pub user: UserId,
    pub kind: SubscriptionKind,
    pub unconfirmed: Option<Unconfirmed>,
}

/// Marks a subscription that its topic's remote may lack (P42).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Unconfirmed {
    /// The priority level and sequence of the request whose acceptance ends the mark. There is none after a report,
    /// because the remote may have executed an earlier request before it lost the subscription.
    pub request: Option<(u8, u64)>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SubscriptionKind {
    /// A user of this server chose the filters.
    Local,
    /// The filters are those of the subscriber's own subscribers, as they were last sent to the remote.
    OnDemand,
    /// The subscriber's server sent the filters.
    Requested,
}

/// One filter of a subscription.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Alternative {
    pub filter: Filter,
    /// The topic's next sequence of each priority level when the filter was added (Q28).
    pub from: [u64; 8],
}

impl Subscription {
    pub fn filters(&self) -> impl Iterator<Item = &Filter> {
        self.alternatives.iter().map(|alternative| &alternative.filter)
    }

    /// Whether the message at this position of the topic is to be copied.
    pub(crate) fn wants(&self, key: &MessageKey, message: &FilterInput<'_>) -> bool {
        let level = usize::from(key.priority_level);
        let is_newer = |from: &[u64; 8]| key.sequence >= from[level] || is(Mutant::CopiesOlderMessages);
        self.alternatives.iter().any(|Alternative { filter, from }| is_newer(from) && filter.matches(message))
    }

    pub(crate) fn selectors(&self) -> impl Iterator<Item = &Selector> {
        self.filters().flat_map(Filter::selectors)
    }

    /// Roughly the memory that the filters take. Applying a command uses it, so the formula must never change.
    pub fn bytes(&self) -> usize {
        let of_filter = |filter: &Filter| 96 + filter.conditions().map(|text| 32 + text.len()).sum::<usize>();
        self.filters().map(of_filter).sum::<usize>() + self.selectors().map(Selector::bytes).sum::<usize>()
    }
}

/// Marks a message as a copy that a topic has made.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Copied {
    pub topic: QueueName,
    /// The number of topics that the message has passed, on all servers.
    pub passed: u8,
}

/// Marks a message as the request of a subscriber's server to a topic's server.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RequestMark {
    /// At the source, the outgoing queue of the topic. In the command with which the request arrives, that of the
    /// subscriber.
    pub outgoing: QueueId,
    /// In that command, the user whose permission the subscription needs.
    pub user: UserId,
}

/// The correlation id of an *end notice*: a request in the opposite direction, by which a topic's server reports that it
/// has ended a subscription. Its response queue is the topic.
pub(crate) const END_NOTICE: &[u8] = b"subscription ended";

/// Whether a message that is marked as a request is an end notice.
pub fn is_end_notice(request: &Properties) -> bool {
    request.correlation_id == END_NOTICE
}

/// What a forwarded message has to do with topics.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub enum TopicRole {
    #[default]
    None,
    Copy(Box<Copied>),
    /// A copy for a subscription that the destination has suspended (S29).
    WithheldCopy(Box<Copied>),
    /// A request to subscribe. The destination replaces this with one of the following roles.
    Request,
    PermittedRequest(UserId),
    DeniedRequest(Box<Refusal>),
}

impl TopicRole {
    pub fn is_request(&self) -> bool {
        !matches!(self, TopicRole::None | TopicRole::Copy(_) | TopicRole::WithheldCopy(_))
    }
}

impl QueueRecord {
    pub(crate) fn require_topic(&self) -> Result<(), Refused> {
        if self.is_topic() { Ok(()) } else { Err(TopicRefused::NotTopic { name: self.name.clone() }.into()) }
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum TopicCommand {
    /// Adds a filter, and creates the subscription if need be. Without a filter, the subscription is on demand. ->
    /// [`Done::Set`](crate::Done::Set)
    Subscribe { id: SubscriptionId, filter: Option<Filter>, user: UserId },
    /// Like `Subscribe`, but removes the other filters. -> [`Done::Set`](crate::Done::Set)
    Resubscribe { id: SubscriptionId, filter: Filter, user: UserId },
    /// Gives subscriptions exactly these filters, or changes none (Q28). -> [`Done::Set`](crate::Done::Set)
    SetFilters { filters: BTreeMap<SubscriptionId, BTreeSet<Filter>>, user: UserId },
    /// Removes one filter, or the whole subscription. -> [`Done::Set`](crate::Done::Set)
    Unsubscribe { id: SubscriptionId, filter: Option<Filter> },
    /// Removes messages from a topic as if `xid` had received them, and places their copies (Q23). ->
    /// [`Done::Removed`](crate::Done::Removed)
    Distribute { xid: Xid, messages: Vec<Recipients> },
}

/// The subscribers that want one message of a topic. The leader has evaluated their filters and limits (Q1).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Recipients {
    pub message: MessageKey,
    pub accepting: Vec<QueueId>,
    /// The subscribers that are full or closed (Q24).
    pub refusing: Vec<QueueId>,
    /// The subscribers whose subscriptions are suspended (S29).
    pub suspended: Vec<QueueId>,
}

/// The reason why a request or command about a topic was refused.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum TopicRefused {
    #[error("{name} is a topic; subscribe a queue to it: handfast subscribe {} QUEUE", shell_word(name))]
    IsTopic { name: QueueName },
    #[error("{name} is not a topic; a topic is created with: handfast queue create NAME --topic")]
    NotTopic { name: QueueName },
    #[error("whether {name} is a topic was decided when it was created; create a new queue instead")]
    Fixed { name: QueueName },
    #[error("{queue} already sends to {topic}, so this subscription would form a cycle")]
    Cycle { topic: QueueName, queue: QueueName },
    #[error(
        "{queue} cannot both be a subscriber and take only signed messages, because copies are signed for their topic; \
         set --require on the topic instead"
    )]
    Signed { queue: QueueName },
    #[error("{queue} is not subscribed to {topic}")]
    NotSubscribed { topic: QueueName, queue: QueueName },
    #[error("the subscription has no filter {filter}; see: handfast queue subscriptions {}", shell_word(queue))]
    NoFilter { queue: QueueName, filter: Filter },
    #[error("a subscription has at most {FILTERS_MAX} filters; remove one, or use a wider filter")]
    TooManyFilters,
    #[error("a topic has at most {TOPIC_SUBSCRIPTIONS_MAX} subscriptions; subscribe further topics to {topic} instead")]
    TopicFull { topic: QueueName },
    #[error("the LIKE patterns of {topic} would need more than {TOPIC_PASSES_MAX} searches; use further topics")]
    TooManySearches { topic: QueueName },
    #[error(
        "the server has reached its limit of {SUBSCRIPTIONS_MAX} subscriptions or {} MiB of filters",
        FILTERS_BYTES_MAX >> 20
    )]
    ServerFull,
    #[error("the subscriber of a remote's topic must be a queue of this server that is not temporary")]
    RemoteSubscriber,
    #[error("a temporary queue of another server can be neither the topic nor the subscriber")]
    RemoteTemporary,
    #[error("the filters for a remote's topic have at most {} KiB together", REMOTE_FILTERS_BYTES_MAX >> 10)]
    RequestTooLarge,
    #[error("--on-demand needs a topic of a remote, and a local topic as its subscriber")]
    NoDemand,
    #[error("the filters of this subscription follow the subscriptions of {queue}; change those, or unsubscribe first")]
    FollowsDemand { queue: QueueName },
    #[error("the subscription of {queue} to {topic} must be listed once, and with a filter")]
    NotListedOnce { topic: QueueName, queue: QueueName },
}
