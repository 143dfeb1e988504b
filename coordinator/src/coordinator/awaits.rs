//! What a transaction awaits in the three phases in which its marker row decides. Each phase has its own type, with
//! only the waits that can occur in it.
//!
//! ```text
//! Query::Due <--> Query::Open
//!   |---report---> Lookup --missing--> Move <--> RepeatedLookup
//!   \--> Fence, or a round's fence --no row--> Blame::FromOwner --> Blame::FromAbsenceRow
//!                                         \--> Operator
//! ```

use handfast_protocol::Timestamp;

use super::transaction::Phase;
use crate::Report;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum HoldingAwaits {
    Query(Query),
    /// An operator's decision, because the marker row may have been dropped ([`RowLoss::Drop`]).
    Operator,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum DelegatedAwaits {
    Query(Query),
    Blame(Blame),
    /// The database has committed, and its send rows are being read (P251).
    SendRows,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum InDoubtAwaits {
    Query(Query),
    Blame(Blame),
    SendRows,
    /// The result of the recovery statement (P12), which is queued or in flight.
    Fence,
    /// The result of the lookup that postpones this report (P160).
    Lookup(Report),
    /// The marker row of this report, which a lookup has missed. A new address brings it, or an operator decides.
    Move(Report),
    /// The result of a further lookup of that row.
    RepeatedLookup(Report),
    /// An operator's decision, because the absence of a `committed` row proves nothing.
    Operator(RowLoss),
}

/// The wait for the owner's report or the next query of the marker, which is a round of checks (P127) or a fence.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Query {
    Due,
    /// Each check since this time has found the marker open, so the application has yet to end its transaction.
    Open {
        since: Timestamp,
    },
}

/// The wait for the blame, after a fence has rolled back.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Blame {
    /// The owner may still name it (P127).
    FromOwner,
    /// The absence row is being read (P129).
    FromAbsenceRow,
}

/// How a `committed` marker row may have vanished.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum RowLoss {
    /// An earlier incarnation has deleted it, in a history that a restore has lost (P115).
    Restore,
    /// It was dropped with its table (P145).
    Drop,
}

impl Phase {
    /// The three phases as they begin.
    pub const HOLDING: Phase = Phase::Holding(HoldingAwaits::Query(Query::Due));
    pub const DELEGATED: Phase = Phase::Delegated(DelegatedAwaits::Query(Query::Due));
    pub const IN_DOUBT: Phase = Phase::InDoubt(InDoubtAwaits::Query(Query::Due));

    pub fn is_holding(self) -> bool {
        matches!(self, Phase::Holding(_))
    }

    pub fn is_delegated(self) -> bool {
        matches!(self, Phase::Delegated(_))
    }

    pub fn is_in_doubt(self) -> bool {
        matches!(self, Phase::InDoubt(_))
    }

    /// Turns `Delegated` into `InDoubt` with the same wait. Other phases stay as they are.
    pub fn doubt(&mut self) {
        if let Phase::Delegated(awaits) = *self {
            *self = Phase::InDoubt(match awaits {
                DelegatedAwaits::Query(query) => InDoubtAwaits::Query(query),
                DelegatedAwaits::Blame(blame) => InDoubtAwaits::Blame(blame),
                DelegatedAwaits::SendRows => InDoubtAwaits::SendRows,
            });
        }
    }

    pub fn query(mut self) -> Option<Query> {
        self.query_mut().copied()
    }

    pub fn query_mut(&mut self) -> Option<&mut Query> {
        match self {
            Phase::Holding(HoldingAwaits::Query(query))
            | Phase::Delegated(DelegatedAwaits::Query(query))
            | Phase::InDoubt(InDoubtAwaits::Query(query)) => Some(query),
            _ => None,
        }
    }

    /// Whether the last check has found the marker open.
    pub fn is_open(self) -> bool {
        matches!(self.query(), Some(Query::Open { .. }))
    }

    pub fn awaited_blame(self) -> Option<Blame> {
        match self {
            Phase::Delegated(DelegatedAwaits::Blame(blame)) | Phase::InDoubt(InDoubtAwaits::Blame(blame)) => {
                Some(blame)
            }
            _ => None,
        }
    }

    pub fn await_blame(&mut self, blame: Blame) {
        match self {
            Phase::Delegated(awaits) => *awaits = DelegatedAwaits::Blame(blame),
            Phase::InDoubt(awaits) => *awaits = InDoubtAwaits::Blame(blame),
            _ => unreachable!("only a delegated transaction awaits the blame for its fence"),
        }
    }

    /// Whether a fence has rolled back, and only the blame is missing.
    pub fn is_fenced(self) -> bool {
        self.awaited_blame().is_some()
    }

    /// Whether the owner has committed, but not at the server's database.
    pub fn is_elsewhere(self) -> bool {
        matches!(self, Phase::InDoubt(InDoubtAwaits::Move(_) | InDoubtAwaits::RepeatedLookup(_)))
    }

    pub fn awaits_send_rows(self) -> bool {
        matches!(self, Phase::Delegated(DelegatedAwaits::SendRows) | Phase::InDoubt(InDoubtAwaits::SendRows))
    }

    /// Whether the owner's report waits until a lookup finds its marker row.
    pub fn postpones_report(self) -> bool {
        matches!(self, Phase::InDoubt(InDoubtAwaits::Lookup(_))) || self.is_elsewhere() || self.awaits_send_rows()
    }

    /// The reason for which the transaction awaits an operator.
    pub fn row_loss(self) -> Option<RowLoss> {
        match self {
            Phase::Holding(HoldingAwaits::Operator) => Some(RowLoss::Drop),
            Phase::InDoubt(InDoubtAwaits::Operator(loss)) => Some(loss),
            _ => None,
        }
    }
}
