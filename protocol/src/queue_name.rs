//! Queue names, which follow MSMQ's naming rules.

use std::borrow::Cow;
use std::fmt;

use crate::RemoteName;
use crate::limits::QUEUE_NAME_CHARS_MAX;

/// What the name of a transit queue has before the name of its destination.
const TRANSIT: &str = "+transit@";

/// A queue name of 1 to 124 characters, without control characters or any of `\ ; + , "`. Names preserve case but
/// compare case-insensitively.
#[derive(Clone, Debug, Eq)]
pub struct QueueName {
    /// The name in its original case.
    shown: String,
    /// The lowercase form used for comparisons, or `None` if it equals `shown`.
    folded: Option<Box<str>>,
    part: Option<QueuePart>,
}

/// A subqueue that the server maintains for a queue, such as `orders+later`. Users can read a subqueue, but only the
/// server writes to it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum QueuePart {
    /// Scheduled messages that are not yet due.
    Later,
    /// Messages that have been received.
    Journal,
}

impl QueuePart {
    pub const ALL: [QueuePart; 2] = [QueuePart::Later, QueuePart::Journal];

    /// Returns the suffix that is appended to the parent queue's name.
    pub const fn suffix(self) -> &'static str {
        match self {
            QueuePart::Later => "+later",
            QueuePart::Journal => "+journal",
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum QueueNameError {
    #[error("a queue name is 1 to {QUEUE_NAME_CHARS_MAX} characters; {name:?} has {chars}")]
    Length { name: String, chars: usize },
    #[error("queue name {name:?} contains {character:?}; \\ ; + , \" and control characters are not allowed")]
    Character { name: String, character: char },
    #[error("only the server writes into {name}")]
    Part { name: String },
}

impl QueueName {
    pub fn new(name: impl Into<String>) -> Result<QueueName, QueueNameError> {
        let name = name.into();
        let chars = name.chars().count();
        if !(1..=QUEUE_NAME_CHARS_MAX).contains(&chars) {
            return Err(QueueNameError::Length { name, chars });
        }
        if let Some(character) = name.chars().find(|c| c.is_control() || "\\;+,\"".contains(*c)) {
            let is_part = split(&name).is_some_and(|(whole, _)| QueueName::new(whole).is_ok());
            return Err(if is_part || transit_destination(&name).is_some() {
                QueueNameError::Part { name }
            } else {
                QueueNameError::Character { name, character }
            });
        }
        Ok(QueueName { folded: lowercase(&name), shown: name, part: None })
    }

    /// Like [`QueueName::new`], but also accepts subqueue names such as `orders+later`, and transit queues. Use this for
    /// requests that read or remove messages.
    pub fn to_read(name: impl Into<String>) -> Result<QueueName, QueueNameError> {
        let name = name.into();
        match split(&name) {
            Some((whole, part)) => QueueName::new(whole).map(|whole| whole.with(part)),
            None => transit_destination(&name).map_or_else(|| QueueName::new(name), |to| Ok(QueueName::transit(&to))),
        }
    }

    /// Returns `+transit@MACHINE`, the queue in which a router keeps the envelopes for a machine.
    pub fn transit(destination: &RemoteName) -> QueueName {
        QueueName { shown: format!("{TRANSIT}{destination}"), folded: None, part: None }
    }

    /// Returns the machine if this is the name of its transit queue.
    pub fn transit_destination(&self) -> Option<RemoteName> {
        transit_destination(&self.shown)
    }

    /// Returns the name of one of this queue's subqueues.
    #[must_use]
    pub fn with(&self, part: QueuePart) -> QueueName {
        let whole = self.whole();
        let named = |name: &str| format!("{name}{}", part.suffix());
        let folded = whole.folded.as_deref().map(|folded| named(folded).into());
        QueueName { shown: named(&whole.shown), folded, part: Some(part) }
    }

    pub fn part(&self) -> Option<QueuePart> {
        self.part
    }

    /// Returns the parent queue's name for a subqueue, and this name otherwise.
    pub fn whole(&self) -> Cow<'_, QueueName> {
        let Some(part) = self.part else { return Cow::Borrowed(self) };
        let cut = |name| str::strip_suffix(name, part.suffix()).unwrap_or(name);
        let folded = self.folded.as_deref().map(|folded| cut(folded).into());
        Cow::Owned(QueueName { shown: cut(&self.shown).to_owned(), folded, part: None })
    }

    /// Returns the name of the queue manager's shared dead-letter queue.
    pub fn dead_letter() -> QueueName {
        QueueName { shown: "dead-letter".to_owned(), folded: None, part: None }
    }

    /// Whether a purge can dead-letter this queue's messages, instead of deleting them.
    pub fn can_purge_to_dead_letter(&self) -> bool {
        *self != QueueName::dead_letter()
            && self.part != Some(QueuePart::Journal)
            && self.transit_destination().is_none()
    }

    /// Returns the name in its original case.
    pub fn as_str(&self) -> &str {
        &self.shown
    }

    /// Returns the lowercase form, which is used for comparisons and storage keys.
    pub fn folded(&self) -> &str {
        self.folded.as_deref().unwrap_or(&self.shown)
    }
}

/// Returns the lowercase form, or `None` if the name is already lowercase.
fn lowercase(name: &str) -> Option<Box<str>> {
    if name.bytes().all(|byte| byte.is_ascii() && !byte.is_ascii_uppercase()) {
        return None;
    }
    let folded = name.to_lowercase();
    (folded != name).then(|| folded.into())
}

/// Splits a subqueue name into the parent's name and the subqueue.
fn split(name: &str) -> Option<(&str, QueuePart)> {
    QueuePart::ALL.into_iter().find_map(|part| Some((name.strip_suffix(part.suffix())?, part)))
}

fn transit_destination(name: &str) -> Option<RemoteName> {
    RemoteName::new(name.strip_prefix(TRANSIT)?).ok()
}

impl PartialEq for QueueName {
    fn eq(&self, other: &QueueName) -> bool {
        self.folded() == other.folded()
    }
}

impl PartialOrd for QueueName {
    fn partial_cmp(&self, other: &QueueName) -> Option<std::cmp::Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for QueueName {
    fn cmp(&self, other: &QueueName) -> std::cmp::Ordering {
        self.folded().cmp(other.folded())
    }
}

impl std::hash::Hash for QueueName {
    fn hash<H: std::hash::Hasher>(&self, state: &mut H) {
        self.folded().hash(state);
    }
}

/// Writes a name as one word of a POSIX shell, for a command that an error suggests.
pub fn shell_word(name: impl fmt::Display) -> String {
    let name = name.to_string();
    match name.chars().all(|character| character.is_alphanumeric() || "-_.+@/:".contains(character)) {
        true => name,
        false => format!("'{}'", name.replace('\'', r"'\''")),
    }
}

impl fmt::Display for QueueName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.shown)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_shell_reads_a_suggested_name_as_it_is() {
        let words = ["orders+later", "büro@berlin", "R&D orders", "$(id)", "ann's"].map(shell_word);
        assert_eq!(words, ["orders+later", "büro@berlin", "'R&D orders'", "'$(id)'", r"'ann'\''s'"]);
    }

    #[test]
    fn follows_the_character_rules_of_msmq() {
        let longest = "ö".repeat(124);
        for name in ["orders", "Orders 2026/eu", "q.$-_!", longest.as_str()] {
            assert_eq!(QueueName::new(name).unwrap().as_str(), name);
        }
        let too_long = "q".repeat(125);
        let refused = [
            ("", QueueNameError::Length { name: String::new(), chars: 0 }),
            (too_long.as_str(), QueueNameError::Length { name: too_long.clone(), chars: 125 }),
            ("a;b", QueueNameError::Character { name: "a;b".into(), character: ';' }),
            ("a\nb", QueueNameError::Character { name: "a\nb".into(), character: '\n' }),
            ("a\"b", QueueNameError::Character { name: "a\"b".into(), character: '"' }),
        ];
        for (name, error) in refused {
            assert_eq!(QueueName::new(name), Err(error));
        }
    }

    #[test]
    fn a_part_is_read_and_not_written() {
        let (whole, part) = (QueueName::new("Orders").unwrap(), QueueName::to_read("Orders+later").unwrap());
        assert_eq!((part.part(), part.whole().as_ref()), (Some(QueuePart::Later), &whole));
        assert_eq!((&part, part.as_str()), (&whole.with(QueuePart::Later), "Orders+later"));
        assert_eq!(part.with(QueuePart::Journal).as_str(), "Orders+journal");
        assert_eq!(QueueName::to_read("orders").unwrap(), whole);
        assert_eq!(
            QueueName::new("orders+journal").unwrap_err().to_string(),
            "only the server writes into orders+journal"
        );
        for name in ["orders+more", "a+b+later", "+later"] {
            assert!(QueueName::to_read(name).is_err() && QueueName::new(name).is_err(), "{name}");
        }
    }

    #[test]
    fn a_transit_queue_is_read_and_not_written() {
        let transit = QueueName::to_read("+transit@shop-b").unwrap();
        assert_eq!(transit.transit_destination(), RemoteName::new("shop-b").ok());
        assert_eq!((transit.part(), transit.at_remote()), (None, None));
        assert_eq!(QueueName::new("+transit@shop-b"), Err(QueueNameError::Part { name: transit.to_string() }));
        for name in ["+transit@", "+transit@a b", "+transit@c+later", "orders+transit@c"] {
            assert!(QueueName::to_read(name).is_err(), "{name}");
        }
    }

    #[test]
    fn case_is_kept_and_not_compared() {
        let (one, other) = (QueueName::new("Orders").unwrap(), QueueName::new("ORDERS").unwrap());
        assert_eq!(one, other);
        assert_eq!(one.cmp(&other), std::cmp::Ordering::Equal);
        assert_eq!(one.as_str(), "Orders");
    }
}
