//! Types for forwarding messages between queue managers.

use std::fmt;

use uuid::Uuid;

use crate::QueueName;

/// The local name of a remote queue manager: 1 to 48 characters from `a-z 0-9 - _`.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RemoteName(String);

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("the name of a remote is 1 to 48 of the characters a-z 0-9 - _; {0:?} is not valid")]
pub struct RemoteNameError(pub String);

impl RemoteName {
    pub fn new(name: impl Into<String>) -> Result<RemoteName, RemoteNameError> {
        let name = name.into();
        let allowed = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-' || c == '_';
        if !(1..=48).contains(&name.len()) || !name.chars().all(allowed) {
            return Err(RemoteNameError(name));
        }
        Ok(RemoteName(name))
    }

    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for RemoteName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// The position of a forwarded message in its outgoing stream. Each priority has its own stream.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct DeliveryPlace {
    /// The random id of the leadership term that assigned the position.
    pub leadership: Uuid,
    pub sequence: u64,
}

impl QueueName {
    /// Returns `QUEUE@REMOTE`, or `None` if that name would be too long.
    pub fn at(&self, remote: &RemoteName) -> Option<QueueName> {
        QueueName::new(format!("{self}@{remote}")).ok()
    }

    /// Splits a name of the form `QUEUE@REMOTE` at its last `@`.
    pub fn at_remote(&self) -> Option<(QueueName, RemoteName)> {
        let (queue, remote) = self.as_str().rsplit_once('@')?;
        Some((QueueName::new(queue).ok()?, RemoteName::new(remote.to_lowercase()).ok()?))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_at_divides_queue_and_remote() {
        let parts = |name: &str| {
            let (queue, remote) = QueueName::new(name).unwrap().at_remote()?;
            Some((queue.as_str().to_owned(), remote.as_str().to_owned()))
        };
        let some = |queue: &str, remote: &str| Some((queue.to_owned(), remote.to_owned()));
        assert_eq!(parts("Shipments@Berlin"), some("Shipments", "berlin"));
        assert_eq!(parts("orders@plant@berlin"), some("orders@plant", "berlin"));
        for local in ["orders", "@berlin", "orders@", "orders@new york"] {
            assert_eq!(parts(local), None, "{local}");
        }
    }
}
