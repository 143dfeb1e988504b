//! Mutants: deliberate bugs that each break one rule and that the checker must detect. Those listed here are in the
//! simulated servers, databases and clients. Mutants of the real state machines and log are in `crates/mutants` and
//! need the feature `mutants`.

use handfast_mutants::Mutant as CoreMutant;

use super::keyword::{Keyword, KeywordEntry};

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Mutant {
    None,
    /// The server applies and answers the log's entries when they are written, before they are synced (G2).
    AnswersBeforeSync,
    /// The log is purged up to the last applied entry, although the store has not flushed it (D1).
    PurgesBeforeFlush,
    /// After a restart the entries above the store's position are not replayed.
    SkipsReplay,
    /// A delegated transaction is presumed to have rolled back (P11).
    PresumesDelegated,
    /// Recovery takes a missing marker row for a rollback, without writing the opposite row (P12).
    LooksWithoutFence,
    /// Recovery believes a marker row that it sees, without making it durable (P12).
    TrustsVisibleRow,
    /// The deciding commit is answered before it is flushed (P13).
    DecidesWithoutFlush,
    /// The coordinator believes a client whose wait for a synchronous standby was cancelled (P124).
    IgnoresStandbys,
    /// A client that gets no answer to its commit assumes a rollback (P21).
    TakesUnknownForRolledBack,
    /// A client that gets no answer to its deciding commit reports that it committed.
    ReportsWhatItHopes,
    /// A client that does not wait for the queues assumes that its deciding commit succeeded, whatever the database answers.
    GoesOnUndecided,
    /// A coordinator that attaches to a database rolls back all branches there, without asking its log (P8).
    SweepsEverything,
    /// Phase two is acknowledged without being done.
    AcknowledgesUndone,
    /// The queue manager votes before its prepare is durable.
    VotesBeforeSync,
    /// The queue manager confirms the rollback of a prepared branch without doing it, and keeps the branch's locks.
    ForgetsToRollBack,
    /// A server takes no request while a database is away.
    WaitsForEverybody,
    /// A client assumes that its COMMIT or PREPARE succeeded although the answer was ROLLBACK, which is no error (P6).
    TakesRollbackForCommit,
    /// A client goes on to commit after a statement of its transaction has failed (P6).
    GoesOnAfterError,
    /// A client at MariaDB writes its marker row in any transaction that is open, whether or not it is the one that was begun
    /// (P48).
    TrustsAnyTransaction,
    /// A client's session at MariaDB can write outside of its transaction as well (P48).
    WritesOutside,
    /// A client at MariaDB writes its marker row although the server does not flush each commit (P49).
    MarksUnflushed,
    /// A failure to reach the database counts as a failed attempt of the message (P22).
    BlamesForOutages,
    /// After a restart the log's entries are replayed although the store already has them.
    AppliesTwice,
    /// The leader of a cluster goes on proposing after an entry was refused (P61).
    IgnoresRefusals,
    /// Each member leads with an incarnation of its own (P63).
    OwnIncarnation,
    /// The leader begins its epoch at the feature level of its own program (P64).
    OwnLevel,
    /// A member that installs a snapshot keeps what its state mirrored of the old store (P67).
    KeepsMirrors,
    /// Sessions end before their epoch does (P74).
    SessionsEndFirst,
    /// A worker commits at the database as soon as it has requested the delegation (C4).
    CommitsBeforeGo,
    /// A worker starts the next transaction of its chain although the last commit is in doubt (C4).
    StartsInDoubt,
    /// A worker starts the next transaction of its chain although the last one has rolled back (C4).
    SkipsFailure,
    /// A worker requests a rollback of a commit that is in doubt (P11).
    RollsBackInDoubt,
    /// Recovery takes the transactions behind the head of a chain for rolled back, without a fence (C6).
    FencesOnlyHead,
    /// A mutant of the cores or the log.
    Core(CoreMutant),
}

impl Mutant {
    /// All mutants of both kinds, without `None`.
    pub fn every() -> impl Iterator<Item = Mutant> {
        let shell = Mutant::all().filter(|mutant| *mutant != Mutant::None);
        shell.chain(CoreMutant::ALL.iter().map(|(_, mutant)| Mutant::Core(*mutant)))
    }

    pub fn name(self) -> &'static str {
        match self {
            Mutant::Core(core) => {
                let named = CoreMutant::ALL.iter().find(|(_, mutant)| *mutant == core);
                named.map(|(keyword, _)| *keyword).expect("every mutant has its word in the table")
            }
            shell => shell.keyword(),
        }
    }

    pub fn of_name(name: &str) -> Option<Mutant> {
        let core = CoreMutant::ALL.iter().find(|(keyword, _)| *keyword == name);
        Mutant::from_keyword(name).or(core.map(|(_, mutant)| Mutant::Core(*mutant)))
    }
}

impl Keyword for Mutant {
    const KEYWORDS: &'static [KeywordEntry<Mutant>] = &[
        ("none", Mutant::None),
        ("answers-before-sync", Mutant::AnswersBeforeSync),
        ("purges-before-flush", Mutant::PurgesBeforeFlush),
        ("skips-replay", Mutant::SkipsReplay),
        ("presumes-delegated", Mutant::PresumesDelegated),
        ("looks-without-fence", Mutant::LooksWithoutFence),
        ("trusts-visible-row", Mutant::TrustsVisibleRow),
        ("decides-without-flush", Mutant::DecidesWithoutFlush),
        ("ignores-standbys", Mutant::IgnoresStandbys),
        ("takes-unknown-for-rolled-back", Mutant::TakesUnknownForRolledBack),
        ("reports-what-it-hopes", Mutant::ReportsWhatItHopes),
        ("goes-on-undecided", Mutant::GoesOnUndecided),
        ("sweeps-everything", Mutant::SweepsEverything),
        ("acknowledges-undone", Mutant::AcknowledgesUndone),
        ("votes-before-sync", Mutant::VotesBeforeSync),
        ("forgets-to-roll-back", Mutant::ForgetsToRollBack),
        ("waits-for-everybody", Mutant::WaitsForEverybody),
        ("takes-rollback-for-commit", Mutant::TakesRollbackForCommit),
        ("goes-on-after-error", Mutant::GoesOnAfterError),
        ("trusts-any-transaction", Mutant::TrustsAnyTransaction),
        ("writes-outside", Mutant::WritesOutside),
        ("marks-unflushed", Mutant::MarksUnflushed),
        ("blames-for-outages", Mutant::BlamesForOutages),
        ("applies-twice", Mutant::AppliesTwice),
        ("ignores-refusals", Mutant::IgnoresRefusals),
        ("own-incarnation", Mutant::OwnIncarnation),
        ("own-level", Mutant::OwnLevel),
        ("keeps-mirrors", Mutant::KeepsMirrors),
        ("sessions-end-first", Mutant::SessionsEndFirst),
        ("commits-before-go", Mutant::CommitsBeforeGo),
        ("starts-in-doubt", Mutant::StartsInDoubt),
        ("skips-failure", Mutant::SkipsFailure),
        ("rolls-back-in-doubt", Mutant::RollsBackInDoubt),
        ("fences-only-head", Mutant::FencesOnlyHead),
    ];
}
