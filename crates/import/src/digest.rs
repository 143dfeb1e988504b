//! A running checksum of the records that an import has sent. It detects an attempt to resume with different input
//! under the same producer name.

use handfast_protocol::{MARK_OF_REFUSED, QueueName};

use super::Edition;

/// The digest of a queue's name and of the records that were sent to it, in their order.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Digest {
    checksum: u32,
    edition: Edition,
}

impl Digest {
    /// The digest before the first record to this queue. The case of the queue's name does not matter.
    pub fn of(queue: &QueueName, edition: Edition) -> Digest {
        Digest { checksum: crc32c::crc32c(queue.folded().as_bytes()), edition }
    }

    /// Recovers from a producer's mark the digest of the records that it has sent to this queue. Returns `None` if the
    /// mark does not determine the digest.
    pub fn after(producer_next: u64, mark: u64, queue: &QueueName) -> Option<Digest> {
        match (producer_next, mark) {
            (0, _) => Some(Digest::of(queue, Edition::LATEST)),
            (_, 0 | MARK_OF_REFUSED) => None,
            (_, mark) => Some(Digest { checksum: mark as u32, edition: Edition::of(producer_next, mark) }),
        }
    }

    #[must_use]
    pub fn with(self, body: &[u8]) -> Digest {
        let length = crc32c::crc32c_append(self.checksum, &(body.len() as u64).to_le_bytes());
        Digest { checksum: crc32c::crc32c_append(length, body), ..self }
    }

    /// Adds the order key of the last record. A record without a key leaves the digest as older versions computed it.
    #[must_use]
    pub fn with_key(self, order_key: Option<&str>) -> Digest {
        // No body has this length, so a key cannot be mistaken for a record.
        let tagged = || Digest { checksum: crc32c::crc32c_append(self.checksum, &u64::MAX.to_le_bytes()), ..self };
        order_key.map_or(self, |key| tagged().with(key.as_bytes()))
    }

    /// Encodes the digest as a producer's mark. The result is never 0, which means no mark.
    pub fn mark(self) -> u64 {
        self.edition.mark() | u64::from(self.checksum)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn queue_content_order_and_borders_are_in_it() {
        let of = |queue: &str, bodies: &[&str]| {
            let empty = Digest::of(&QueueName::new(queue).unwrap(), Edition::Second);
            bodies.iter().fold(empty, |digest, body| digest.with(body.as_bytes())).mark()
        };
        let same = of("orders", &["ab", "c"]);
        assert_eq!(of("Orders", &["ab", "c"]), same);
        for other in [
            of("orders2", &["ab", "c"]),
            of("orders", &["c", "ab"]),
            of("orders", &["a", "bc"]),
            of("orders", &["ab"]),
            of("orders", &["ab", "c", ""]),
        ] {
            assert_ne!(other, same);
        }
    }
}
