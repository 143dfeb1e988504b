//! The rules by which an input is read. They have changed twice. An import that resumes keeps the rules that it began
//! with.

/// Each import says in its producer's mark by which edition it reads ([`super::Digest`]).
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Edition {
    /// CSV by RFC 4180: only commas separate columns, spaces are kept, and a row of empty fields is a message. Lines are
    /// kept as they are, with a byte order mark. If JSON is asked for, each line is a whole value.
    First,
    /// Files as spreadsheets, offices and databases save them.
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
