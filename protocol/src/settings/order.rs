//! The scope within which a queue keeps its messages in order.

/// The scope within which a queue keeps its messages in order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
#[non_exhaustive]
pub enum Order {
    /// Messages are delivered by priority, and then in commit order. Keys are stored but have no effect.
    #[default]
    Queue,
    /// Only one transaction at a time holds messages of a key, in commit order. Priority has no effect.
    Key,
    /// Like [`Order::Key`], with the correlation id as the key.
    Correlation,
}

impl Order {
    pub(super) const ALL: [Order; 3] = [Order::Queue, Order::Key, Order::Correlation];

    pub fn is_keyed(self) -> bool {
        self != Order::Queue
    }

    pub fn as_str(self) -> &'static str {
        match self {
            Order::Queue => "queue",
            Order::Key => "key",
            Order::Correlation => "correlation",
        }
    }
}
