//! Coverage probes: counters for the rare states that runs reach. Tests assert on them, because a run in which nothing
//! interesting happens proves nothing.

use std::collections::BTreeMap;
use std::fmt;
use std::ops::{Index, IndexMut};

use crate::plan::{Keyword, keywords};

keywords! {
    /// Each with its words, in the order of the report.
    #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
    pub enum Probe {
        Runs = "runs",
        Steps = "steps",
        Faults = "strikes",
        /// A server or a coordinator that had ended came back, and recovered what its disk kept.
        ServerRecoveries = "recoveries of servers",
        DatabaseRecoveries = "recoveries of databases",
        EntriesReplayed = "entries replayed",
        /// Transactions that a restarted coordinator found in its log, delegated or decided and not ended.
        InDoubtRecovered = "in doubt, recovered",
        /// Prepared branches of another coordinator that a restarted queue manager found.
        BranchesRecovered = "prepared branches recovered",
        FencedCommitted = "fences: committed",
        FencedRolledBack = "fences: rolled back",
        /// Deciding commits that met the opposite row.
        LateDecisions = "late decisions kept out",
        /// COMMIT PREPARED of a branch that was committed before (P7).
        CommittedBefore = "phase two done before",
        /// Prepared branches that were rolled back.
        PreparedRolledBack = "prepared, rolled back",
        /// Questions that waited for a commit on the same key.
        Blocked = "waited for a commit",
        /// Rows that were visible before they were durable.
        VisibleEarly = "visible before durable",
        /// Power that failed while a row was seen and not durable.
        Unplugged = "power lost under a visible row",
        ReportedCommitted = "told: committed",
        /// Messages that transactions received, whether or not they committed.
        Worked = "messages received",
        ReportedRolledBack = "told: rolled back",
        ReportedUnknown = "told: unknown",
        /// Questions for an outcome, by clients that did not learn it from their commit.
        OutcomesAsked = "outcomes asked for",
        /// Processes that ended by themselves, because their disk failed.
        Poisoned = "disks failed",
        /// Servers that was paused.
        Stalls = "servers stood still",
        MarkersCleared = "marker rows cleared",
        /// PREPAREs beyond `max_prepared_transactions` (P9).
        NoSlot = "no slot to prepare",
        /// Leaderships that ended while their process went on.
        Deposed = "leaderships ended",
        /// Logs that were damaged below what was synced.
        LogsCorrupted = "logs damaged",
        /// Requests that were refused because space ran low (P18).
        NoSpace = "refused for want of space",
        /// Sends that a full queue refused (Q1).
        QueueFull = "refused by a full queue",
        /// Transactions that were rolled back because of their timeout (D6).
        TimedOut = "given up for their timeout",
        /// Votes of a branch that had nothing to commit.
        ReadOnlyVotes = "read-only votes",
        /// Prepared branches that an operator ended at their database.
        Forced = "branches ended by hand",
        /// Transactions whose client was told that they had a heuristic outcome.
        ReportedHeuristic = "told: heuristic",
        /// Bodies that were staged with their work (P26) and read after it was committed.
        BodiesRead = "staged bodies read",
        /// Times that a resource turned away a copy of its coordinator (P3).
        CopiesBarred = "copies kept out",
        /// Sends of a producer that had been done before (P24).
        Repeated = "sends repeated",
        /// Transactions that began with their first message.
        BegunWithMessage = "transactions begun with their first message",
        /// Last resources that joined with the request to commit, and were told to commit.
        JoinedWithCommit = "last resources that joined with the commit",
        /// Last resources that did their work after the coordinator had delegated the decision to them.
        DelegatedBefore = "work done after it was delegated",
        /// Clients that went on after the last resource had committed, without waiting for the queues.
        SkippedPhaseTwo = "told: decided, the queues follow",
        /// Logs that ended in a part of a batch, which was cut.
        TornTails = "torn tails cut",
        /// Changes to a log's next segment: all of them, and those while a branch was prepared.
        Rolled = "segments changed",
        RolledWhilePrepared = "segments changed beside a prepared branch",
        /// Prepared branches that a restart found in the store while their prepare was still in the log.
        StoredAndLogged = "prepared branches in store and log",
        /// Recoveries that were repeated, because the server was hit by a fault before it served.
        RecoveriesAgain = "recoveries struck and made again",
        /// Outcomes that were told because there was no record (presumed abort).
        Presumed = "outcomes presumed",
        /// Votes to commit that arrived after their transaction had been given up. The prepared branch was rolled back.
        LateVotes = "late votes undone",
        /// Commits of branches that had already ended at the queue manager.
        LateCommits = "late commits",
        /// Messages that expired while a prepared branch held them (P17).
        OverdueWhilePrepared = "overdue beside a prepared branch",
        /// Heuristic outcomes that an operator has seen and dismissed.
        HeuristicsForgotten = "heuristic outcomes forgotten",
        /// Purges of a queue while a prepared branch held some of its messages (P17).
        Purged = "purges beside a prepared branch",
        /// Runs in which a server ended with something in doubt. The checker demands that a server recovered it.
        MustRecover = "runs that must recover",
        /// Links that were cut for a while, and the questions and answers that were lost there.
        Cuts = "links cut",
        CallsCutOff = "calls cut off",
        /// Questions that arrived after the longest timeout of a transaction.
        CallsOverdue = "calls later than any transaction",
        /// Changes to a server's clock.
        ClocksSet = "clocks set",
        /// Requests of an impostor who pretended to lead a client's transaction (P11).
        ImpostorRequests = "requests of strangers",
        /// Requests of a user who had lost its permissions (A50).
        UnauthorizedRequests = "requests without a right",
        /// Statements that were cancelled while they ran.
        Cancelled = "statements cancelled",
        /// COMMITs and PREPAREs of a failed block, answered ROLLBACK (P6).
        FailedBlocks = "failed blocks ended",
        /// Commits at MariaDB whose transaction was not there any more, or was another one (P48).
        LostTransactions = "commits of lost transactions",
        /// Commits that MariaDB refused because it did not flush them (P49).
        Unflushed = "commits refused without a flush",
        /// Receives that returned several messages.
        Batches = "batches",
        /// Batches with several messages of one key.
        KeyBatches = "batches within a key",
        /// Messages with a counted failure that a receive of many returned (Q30).
        FailedAlone = "failed messages received alone",
        /// Receives that named a key and got a message.
        ReceivedByKey = "receives by key",
        /// Receives of an exclusive reader that were served before its previous commit was applied (P23).
        ReadAhead = "receives ahead of a commit",
        /// Messages of keyed queues that a restarted server found waiting for a retry (Q17).
        KeysInRetry = "keys recovered in retry",
        /// Keys that a restarted server found held by a transaction whose database had yet to commit (Q27).
        KeysInDoubt = "keys recovered in doubt",
        /// Attempts to change `order` of a queue that had messages (Q19).
        OrderChanges = "changes of order tried",
        /// Elections in a cluster after its first, and those among them of which the old leader did not know.
        Elections = "elections",
        UnnoticedElections = "elections beside a live leader",
        /// Requests that a deposed leader held until it learned of its successor (P73).
        HeldByDeposed = "responses held by a deposed leader",
        /// Messages that a deposed leader handed to transactions after the next epoch had begun.
        StaleReceives = "receives at a deposed leader",
        /// Proposals that a cluster refused (P61).
        RefusedProposals = "proposals refused",
        Snapshots = "snapshots installed",
        /// Members whose disk was lost (A26).
        MembersReplaced = "members replaced",
        /// Members that were restarted with a newer program (P64).
        MembersUpgraded = "members upgraded",
        /// Probes that did not find the server's lock (P161).
        ProbesFailed = "probes failed",
        /// Commits at another instance than the server's (P160), and the alerts about a copy that an operator saw.
        CommitsElsewhere = "commits at a copy",
        CopiesReported = "copies reported",
        /// Transactions that an operator decided by the application's rows (P115, P145).
        DecidedByOperator = "decided by an operator",
        /// Adoptions that were refused because the log may lack commits (P164).
        IncompleteLogs = "incomplete logs",
        Restores = "restores and promotions",
    }
}

/// The number of times that runs reached each state.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Probes(BTreeMap<Probe, u64>);

impl Probes {
    pub fn of_one_run() -> Probes {
        Probes([(Probe::Runs, 1)].into())
    }

    pub fn add(&mut self, other: &Probes) {
        for (probe, count) in &other.0 {
            self[*probe] += count;
        }
    }
}

impl Index<Probe> for Probes {
    type Output = u64;

    fn index(&self, probe: Probe) -> &u64 {
        self.0.get(&probe).unwrap_or(&0)
    }
}

impl IndexMut<Probe> for Probes {
    fn index_mut(&mut self, probe: Probe) -> &mut u64 {
        self.0.entry(probe).or_default()
    }
}

impl fmt::Display for Probes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let shown: Vec<String> = Probe::all().map(|probe| format!("{} {}", probe.keyword(), self[probe])).collect();
        f.write_str(&shown.join(", "))
    }
}
