//! The scope within which a queue keeps its messages in order.

/// The scope within which a queue keeps its messages in order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
#[non_exhaustive]
pub enum Order {
    /// Like [`Order::Key`], and a lone consumer also waits for a failed message without a key.
    #[default]
    Queue,
    /// Only one transaction at a time holds messages of a key, in commit order. Priorities apply between keys. A failed
    /// message holds up only its key.
    Key,
    /// Like [`Order::Key`], with the correlation id as the key of a message that has one.
    Correlation,
    /// Like [`Order::Key`], with one key for all messages: no message passes another, whatever its consumers do.
    Strict,
}

impl Order {
    pub(super) const ALL: [Order; 4] = [Order::Queue, Order::Key, Order::Correlation, Order::Strict];

    pub fn is_keyed(self) -> bool {
        self != Order::Queue
    }

    pub fn as_str(self) -> &'static str {
        match self {
            Order::Queue => "queue",
            Order::Key => "key",
            Order::Correlation => "correlation",
            Order::Strict => "strict",
        }
    }
}
