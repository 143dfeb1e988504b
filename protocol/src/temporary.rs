//! The names of temporary queues.

use crate::{QueueName, RemoteName};

const PREFIX: &str = "tmp.";

/// Stands for all temporary queues of a remote. Released clients accept it as a queue name.
const ALL: &str = "tmp.*";

impl QueueName {
    /// The name of a new temporary queue: `tmp.` and 32 hexadecimal digits.
    pub fn temporary(random: u128) -> QueueName {
        QueueName::new(format!("{PREFIX}{random:032x}")).expect("it is short and has no forbidden character")
    }

    /// Whether the name has the form of a temporary queue's. An ordinary queue can have such a name too.
    pub fn looks_temporary(&self) -> bool {
        let digits = self.folded().strip_prefix(PREFIX);
        digits.is_some_and(|digits| digits.len() == 32 && digits.bytes().all(|digit| digit.is_ascii_hexdigit()))
    }

    /// The name of the outgoing queue that all temporary queues of a remote share.
    pub fn all_temporary_at(remote: &RemoteName) -> QueueName {
        QueueName::new(format!("{ALL}@{remote}")).expect("it is short and has no forbidden character")
    }

    /// Whether this is the name under which a destination receives the messages of that outgoing queue.
    pub fn is_all_temporary(&self) -> bool {
        self.folded() == ALL
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_exact_form_looks_temporary() {
        let name = QueueName::temporary(0xab);
        assert!(name.looks_temporary() && QueueName::new(name.as_str().to_uppercase()).unwrap().looks_temporary());
        for other in [format!("{name}0"), format!("{name}@plant"), "tmp.orders".to_owned(), ALL.to_owned()] {
            assert!(!QueueName::new(other).unwrap().looks_temporary());
        }
    }
}
