//! Versions of the parsing rules. A resumed import keeps the version that it started with, so that it produces the same
//! records.

/// A version of the parsing rules. Each import stores it in its producer's mark ([`super::Digest`]).
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Edition {
    /// CSV by RFC 4180: only commas separate columns, spaces are kept, and a row of empty fields is a message. Lines are
    /// kept as they are, with a byte order mark. If JSON is asked for, each line is a whole value.
    First,
    /// Also accepts the formats that spreadsheets, office software and databases export.
    Second,
    /// Also refuses binary formats, numbers whose point may group digits, and unknown members of whole messages.
    Third,
}

impl Edition {
    /// The edition of new imports.
    pub const LATEST: Edition = Edition::Third;

    /// The edition that a producer's import began with, by the next sequence and the mark that the server keeps.
    pub fn of(producer_next: u64, mark: u64) -> Edition {
        if producer_next == 0 {
            return Edition::LATEST;
        }
        let is_named = |edition: &Edition| edition.mark() >> 32 == mark >> 32;
        [Edition::Second, Edition::Third].into_iter().find(is_named).unwrap_or(Edition::First)
    }

    /// The upper half of a mark.
    pub(super) fn mark(self) -> u64 {
        match self {
            Edition::First => 1 << 32,
            Edition::Second => 2 << 32,
            Edition::Third => 3 << 32,
        }
    }
}
