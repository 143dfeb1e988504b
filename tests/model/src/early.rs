//! Models of the early marker, which a transaction inserts before its work: the outcome of one transaction whose commit
//! belongs to a framework (P125 to P128), and the order of two successive ones (P127).

pub mod order;
pub mod outcome;

/// What a check finds (P125).
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
enum Found {
    Open,
    Stored,
    Absent,
}

impl Found {
    /// A row that is read counts as stored, also if the marker was open a moment earlier.
    fn new(was_open: bool, is_stored: bool) -> Found {
        match (was_open, is_stored) {
            (_, true) => Found::Stored,
            (true, false) => Found::Open,
            (false, false) => Found::Absent,
        }
    }
}
