//! Mutants: deliberate bugs that each break one rule and that the checker must detect. Those listed here are in the
//! simulated servers, databases and clients. Mutants of the real state machines and log are in `crates/mutants` and
//! need the feature `mutants`.

use handfast_mutants::Mutant as CoreMutant;

use super::keyword::{Keyword, keywords};

keywords! {
    #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
    pub enum Mutant {
        None = "none",
        /// The server applies and answers the log's entries when they are written, before they are synced (G2).
        AnswersBeforeSync = "answers-before-sync",
        /// The log is purged up to the last applied entry, although the store has not flushed it (D1).
        PurgesBeforeFlush = "purges-before-flush",
        /// After a restart the entries above the store's position are not replayed.
        SkipsReplay = "skips-replay",
        /// A delegated transaction is presumed to have rolled back (P11).
        PresumesDelegated = "presumes-delegated",
        /// Recovery takes a missing marker row for a rollback, without writing the opposite row (P12).
        LooksWithoutFence = "looks-without-fence",
        /// Recovery believes a marker row that it sees, without making it durable (P12).
        TrustsVisibleRow = "trusts-visible-row",
        /// The deciding commit is answered before it is flushed (P13).
        DecidesWithoutFlush = "decides-without-flush",
        /// The coordinator believes a client whose wait for a synchronous standby was cancelled (P124).
        IgnoresStandbys = "ignores-standbys",
        /// A client that gets no answer to its commit assumes a rollback (P21).
        TakesUnknownForRolledBack = "takes-unknown-for-rolled-back",
        /// A client that gets no answer to its deciding commit reports that it committed.
        ReportsWhatItHopes = "reports-what-it-hopes",
        /// A client that does not wait for the queues assumes that its deciding commit succeeded, whatever the database
        /// answers.
        GoesOnUndecided = "goes-on-undecided",
        /// A coordinator that attaches to a database rolls back all branches there, without asking its log (P8).
        SweepsEverything = "sweeps-everything",
        /// Phase two is acknowledged without being done.
        AcknowledgesUndone = "acknowledges-undone",
        /// The queue manager votes before its prepare is durable.
        VotesBeforeSync = "votes-before-sync",
        /// The queue manager confirms the rollback of a prepared branch without doing it, and keeps the branch's locks.
        ForgetsToRollBack = "forgets-to-roll-back",
        /// A server takes no request while a database is away.
        WaitsForEverybody = "waits-for-everybody",
        /// A client assumes that its COMMIT or PREPARE succeeded although the answer was ROLLBACK, which is no error
        /// (P6).
        TakesRollbackForCommit = "takes-rollback-for-commit",
        /// A client goes on to commit after a statement of its transaction has failed (P6).
        GoesOnAfterError = "goes-on-after-error",
        /// A client at MariaDB writes its marker row in any transaction that is open, whether or not it is the one that
        /// was begun (P48).
        TrustsAnyTransaction = "trusts-any-transaction",
        /// A client's session at MariaDB can write outside of its transaction as well (P48).
        WritesOutside = "writes-outside",
        /// A client at MariaDB writes its marker row although the server does not flush each commit (P49).
        MarksUnflushed = "marks-unflushed",
        /// A failure to reach the database counts as a failed attempt of the message (P22).
        BlamesForOutages = "blames-for-outages",
        /// After a restart the log's entries are replayed although the store already has them.
        AppliesTwice = "applies-twice",
        /// The leader of a cluster goes on proposing after an entry was refused (P61).
        IgnoresRefusals = "ignores-refusals",
        /// Each member leads with an incarnation of its own (P63).
        OwnIncarnation = "own-incarnation",
        /// The leader begins its epoch at the feature level of its own program (P64).
        OwnLevel = "own-level",
        /// A member that installs a snapshot keeps what its state mirrored of the old store (P67).
        KeepsMirrors = "keeps-mirrors",
        /// Sessions end before their epoch does (P74).
        SessionsEndFirst = "sessions-end-first",
        /// A worker commits at the database as soon as it has requested the delegation (C4).
        CommitsBeforeGo = "commits-before-go",
        /// A worker starts the next transaction of its chain although the last commit is in doubt (C4).
        StartsInDoubt = "starts-in-doubt",
        /// A worker starts the next transaction of its chain although the last one has rolled back (C4).
        SkipsFailure = "skips-failure",
        /// A worker requests a rollback of a commit that is in doubt (P11).
        RollsBackInDoubt = "rolls-back-in-doubt",
        /// Recovery takes the transactions behind the head of a chain for rolled back, without a fence (C6).
        FencesOnlyHead = "fences-only-head",
        /// A mutant of the cores or the log.
        Core(CoreMutant),
    }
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
