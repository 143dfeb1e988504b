//! Mutants: deliberate bugs in the state machines and the log that can be enabled one at a time. The simulation's tests
//! enable each mutant to prove that the checker detects it.
//!
//! Without the feature `mutants`, [`is`] is always false and the compiler removes the mutated code.

macro_rules! mutants {
    ($($(#[doc = $what:literal])+ $name:ident = $word:literal,)+) => {
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
        pub enum Mutant {
            $($(#[doc = $what])+ $name,)+
        }

        impl Mutant {
            /// All mutants, each with its keyword in a simulation plan.
            pub const ALL: &[(&'static str, Mutant)] = &[$(($word, Mutant::$name),)+];
        }
    };
}

mutants! {
    // The log.
    /// Recovery acts on entries that it found above the synced position before it has synced them (P28, crash point 51).
    TrustsTail = "trusts-tail",
    /// The name of a new segment is not made durable.
    SkipsDirectorySync = "skips-directory-sync",
    /// The log ignores a failed sync and believes the next one (D12).
    GoesOnAfterSyncError = "goes-on-after-sync-error",
    /// The log ignores checksums, so a half-written record at its end passes for a whole one (crash point 6).
    TakesTornForWhole = "takes-torn-for-whole",
    /// Damage below the synced position is taken for the end of the log (P28).
    TakesDamageForTheEnd = "takes-damage-for-the-end",

    // The combined state machine.
    /// The store is written in two steps: first an entry's position, then its effects (D1).
    WritesInTwo = "writes-in-two",
    /// After a clock was set back, time stands still until the clock has caught up (P4).
    FreezesClock = "freezes-clock",
    /// The log's time follows the leader's clock, whatever the other voters' clocks show (P107).
    TrustsLeadersClock = "trusts-leaders-clock",
    /// A single server follows a jump of its clock at once (P108).
    FollowsClockJump = "follows-clock-jump",
    /// A restarted server believes its clock, also within one boot (P108).
    ForgetsClockAtRestart = "forgets-clock-at-restart",
    /// After a repair, the clocks are still compared with the log's time instead of its date (P109).
    IgnoresClockRepair = "ignores-clock-repair",
    /// A send for a fixed time is accepted while the log's time is ahead (P110).
    SchedulesByLogAhead = "schedules-by-log-ahead",
    /// Entries that were proposed in an ended epoch take effect (P2).
    AppliesStaleEpochs = "applies-stale-epochs",
    /// Readers are served before the queue leader has processed all results of the same apply (G4).
    ServesBehind = "serves-behind",
    /// Messages sent beside a two-phase branch are visible before that branch has committed (P10).
    ShowsHeldSends = "shows-held-sends",
    /// An audit record is written in an entry after that of its change (S15).
    RecordsAfterChange = "records-after-change",

    /// A user is authorized once when connecting, instead of on every request (S6).
    AuthorizesOnlyAtConnect = "authorizes-only-at-connect",
    /// Receiving does not require the receive permission.
    SkipsPermissionCheck = "skips-permission-check",
    /// A new account becomes the user who has its name (S32).
    IdentifiesByName = "identifies-by-name",
    /// An account that a mapped group has admitted stays admitted without one (S32).
    AdmitsWithoutGroup = "admits-without-group",
    /// An older token replaces the groups of a newer one (S33).
    BelievesOlderTokens = "believes-older-tokens",
    /// A user whom a mapped group has created can get a key (S33).
    GivesKeysToAccounts = "gives-keys-to-accounts",
    /// A key that was removed can be added again (S48).
    TakesRevokedKeys = "takes-revoked-keys",
    /// A file of definitions binds a certificate or a subject that was removed (S49).
    RestoresBindings = "restores-bindings",
    /// A token has all stored groups of its account (S38).
    SharesGroupsAmongTokens = "shares-groups-among-tokens",
    /// A valid signature counts whoever the key belongs to, and also after it was dropped (S22).
    AdmitsAnyKey = "admits-any-key",
    /// A queue that requires signatures takes one that was made for another queue (S18).
    AdmitsOtherQueues = "admits-other-queues",
    /// Any message can be moved into a queue that requires signatures (S22).
    MovesIntoSigned = "moves-into-signed",
    /// A user without a grant may be the first to send to a queue of a remote (S25).
    GivesOutgoingToSender = "gives-outgoing-to-sender",
    /// A message that another user has passed on is authorized for its sender (S26).
    AuthorizesFirstSender = "authorizes-first-sender",
    /// The response queue of a forwarded request is authorized for the user who has forwarded it (S27).
    AuthorizesForwarder = "authorizes-forwarder",
    /// The permission to subscribe to a topic also allows removing its messages (S28).
    LetsSubscribersRemove = "lets-subscribers-remove",
    /// A subscription to the topic of a remote is never suspended (S29).
    KeepsRemoteSubscriptions = "keeps-remote-subscriptions",
    /// The copies for a suspended subscription are dropped (S29).
    DropsWithheldCopies = "drops-withheld-copies",
    /// Dead letters enter the queue that a setting names after its user has lost the permission there (S30).
    KeepsDeadLetterSetting = "keeps-dead-letter-setting",
    /// A foreign transaction manager may end the branches of Handfast's coordinators (P100).
    EndsForAnybody = "ends-for-anybody",

    // The leader of a cluster.
    /// A leader says that it does not know a branch without a read barrier (P73).
    AbsenceUnasked = "absence-unasked",
    /// A leader tells a transaction's outcome without a read barrier (P73).
    OutcomeUnasked = "outcome-unasked",
    /// A leader reports a heuristic outcome before the entry that records it is applied (P80).
    ReportsUnapplied = "reports-unapplied",

    // The coordinator.
    /// Each epoch gives the same transaction names again (P1).
    ReusesTransactionIds = "reuses-transaction-ids",
    /// The coordinator decides before it has all votes.
    DecidesBeforeVotes = "decides-before-votes",
    /// A vote to roll back is taken for one to commit.
    TakesRefusalForVote = "takes-refusal-for-vote",
    /// Any session may commit a transaction, not only the one that began it (P11).
    CommitsForAnybody = "commits-for-anybody",
    /// A transaction commits although a dependent has not finished (P106).
    CommitsUnfinished = "commits-unfinished",
    /// A restored coordinator rolls back the branches of which it has no record (P115).
    PresumesAbortAfterRestore = "presumes-abort-after-restore",
    /// Every id with the number of an earlier epoch is taken for one of this log (P115).
    TrustsEpochNumbers = "trusts-epoch-numbers",
    /// A queue manager confirms the commit of any branch that it does not have (P116).
    ConfirmsUnknownCommits = "confirms-unknown-commits",
    /// A participant's veto does not count against the messages (P117).
    ForgivesVetoes = "forgives-vetoes",
    /// Other queue managers are not told the cause of a rollback (P117).
    WithholdsBlame = "withholds-blame",
    /// A resource cannot get a new address while a transaction waits for it (P118).
    PinsAddresses = "pins-addresses",
    /// A token admits a second dependent (P106).
    ReusesTokens = "reuses-tokens",
    /// A transaction commits although a token that a dependent has exported is unused (P106).
    ForgivesPassedTokens = "forgives-passed-tokens",
    /// The coordinator believes a report from any session (P11).
    BelievesAnybody = "believes-anybody",
    /// The client is told to commit its database before the delegation is durable (P11).
    GoesBeforeDelegated = "goes-before-delegated",
    /// A client that is silent for too long is taken to have rolled back (P11).
    TakesSilenceForRollback = "takes-silence-for-rollback",
    /// A client's report of an uncertain outcome is treated as a rollback (P12).
    TakesDoubtForRollback = "takes-doubt-for-rollback",
    /// A database that does not answer is taken to have rolled back (P12).
    TakesUnreachableForRollback = "takes-unreachable-for-rollback",
    /// A prepare delegates although its early marker is not open (P126).
    PreparesUnchecked = "prepares-unchecked",
    /// A client that has waited for the outcome of a prepared early marker is taken to have rolled back (P127).
    BelievesRollback = "believes-rollback",
    /// A stored early marker concludes without the write that flushes it (P127).
    ConcludesUnflushed = "concludes-unflushed",
    /// The markers of one check conclude in reverse (P127).
    ConcludesOutOfOrder = "concludes-out-of-order",
    /// The messages of a rollback return while their early marker is open (P128).
    ReturnsWhileOpen = "returns-while-open",
    /// The messages of a rollback return although their early marker is stored (P128).
    ReturnsStored = "returns-stored",
    /// The messages of a rollback return without a fence, although the client may still insert the marker (P128).
    ReturnsBeforeInsert = "returns-before-insert",
    /// The locks of an unguarded early marker are not logged (P144).
    ForgetsLocks = "forgets-locks",
    /// An enlist or a receive is answered before these locks are durable (P144).
    RespondsBeforeLocks = "responds-before-locks",
    /// A marker row is deleted while the log still has its transaction's locks (P144).
    ClearsMarkerOfLocks = "clears-marker-of-locks",
    /// The messages of a join that somebody else rolls back return before their owner can reject them (P129).
    ReturnsBeforeOwner = "returns-before-owner",
    /// The message of a timed-out handler returns while that handler may still run (P171).
    ReturnsWhileRunning = "returns-while-running",
    /// Another coordinator's branch returns its messages at a timeout or a disconnect, without that coordinator (P136).
    ReturnsWithoutCoordinator = "returns-without-coordinator",
    /// A coordinator's scan does not renew the holds of its branches (P136).
    ReturnsDespiteScans = "returns-despite-scans",
    /// The messages return although the closing SQL has stored an absence row (P129).
    IgnoresAbsenceRow = "ignores-absence-row",
    /// A prepare is accepted although its anchor is gone (P137).
    IgnoresAnchor = "ignores-anchor",
    /// An exclusive reader receives ahead while other transactions than those of its chain hold messages (C2).
    ReadsPastOtherChain = "reads-past-other-chain",
    /// A chain grows although one of its transactions has rolled back (C1).
    GrowsAfterRollback = "grows-after-rollback",
    /// A transaction of a chain commits or delegates whatever its predecessor has done (C3).
    CommitsOutOfTurn = "commits-out-of-turn",
    /// The commits of a chain conclude as they become known (C5).
    ConcludesChainUnordered = "concludes-chain-unordered",
    /// A new leader does not know the chains of earlier ones (C5).
    ForgetsChains = "forgets-chains",
    /// A commit waits for ever once one of its predecessors has rolled back (C5).
    WaitsForCommits = "waits-for-commits",
    /// The delegated successors of a rollback are rolled back without a fence (C6).
    InfersRollback = "infers-rollback",
    /// A rollback is blamed on the messages behind the head of a chain too (C7).
    BlamesFollowers = "blames-followers",
    /// A transaction stays behind the head of its chain for any time (C8).
    NeverRecalls = "never-recalls",
    /// The sweep also ends branches of transactions that are still in progress (P8, P20).
    SweepsLive = "sweeps-live",
    /// The sweep stops scanning a resource once it has found nothing there (P8).
    SweepsOnce = "sweeps-once",
    /// A branch of an unknown transaction is committed (D4).
    PresumesCommit = "presumes-commit",
    /// A participant that does not answer is taken for one that has voted to commit.
    TakesSilenceForVote = "takes-silence-for-vote",
    /// A new leader forgets heuristic outcomes (XA+ 2.3.3).
    ForgetsHeuristics = "forgets-heuristics",
    /// A branch counts as committed when it is told to commit, not when it confirms.
    ForgetsBeforeAcknowledged = "forgets-before-acknowledged",
    /// The client receives "committed" before the services have applied the commit (P19).
    RespondsBeforeServices = "responds-before-services",
    /// Services are notified of commits out of order (P19).
    NotifiesOutOfOrder = "notifies-out-of-order",
    /// A queue manager is told to commit without a hold, although its coordinator's databases have yet to commit (P200).
    CommitsBesideDatabases = "commits-beside-databases",
    /// A queue manager ignores the hold of a commit (P200).
    IgnoresHold = "ignores-hold",
    /// A queue manager applies the commits of one call in reverse order (P19).
    CommitsBackwards = "commits-backwards",
    /// The coordinator attaches to a resource that is ahead of it or does not know it, without an operator's approval
    /// (P3).
    AdoptsWithoutOperator = "adopts-without-operator",
    /// Marker rows are cleared while they are still needed (P14).
    ClearsMarkersEarly = "clears-markers-early",
    /// A database that has returned to an earlier watermark is not verified again (P111).
    IgnoresEarlierWatermark = "ignores-earlier-watermark",
    /// Marker rows are deleted before they are verified (P112).
    ClearsUnverified = "clears-unverified",
    /// A commit whose branch is prepared again is reported as lost (P113).
    ReportsPreparedAsLost = "reports-prepared-as-lost",
    /// A restored coordinator accepts a watermark beyond its history (P114).
    TrustsLaterWatermark = "trusts-later-watermark",
    /// A verdict is made although another copy of the server has used the database (P164).
    ComparesWithOtherCopy = "compares-with-other-copy",
    /// A verdict ignores a watermark beyond the history (P164).
    IgnoresWatermarkBeyond = "ignores-watermark-beyond",
    /// A verdict ignores the watermark of a history that the log lacks (P164).
    IgnoresUnknownSeries = "ignores-unknown-series",
    /// A verdict ignores the marker rows that the log lacks (P164).
    IgnoresUnknownMarkers = "ignores-unknown-markers",
    /// An adoption attaches before its verdict is logged (P165).
    AttachesBeforeVerdict = "attaches-before-verdict",
    /// An absent marker from before a restore counts as a rollback without a verdict (P165).
    TrustsAbsenceAfterRestore = "trusts-absence-after-restore",
    /// After a verdict, an absent marker counts as a rollback although the tables were dropped (P165).
    TrustsVerdictAfterDrop = "trusts-verdict-after-drop",
    /// An absent marker counts as a rollback although the tables were seen missing (P145).
    TrustsRecreatedTables = "trusts-recreated-tables",
    /// A new epoch does not know that the tables were seen missing (P145).
    ForgetsMissingTables = "forgets-missing-tables",
    /// Commits from before a repair are looked for in the new tables (P146).
    VerifiesDroppedMarkers = "verifies-dropped-markers",
    /// A loss includes the surviving commits between its first and its last (P148).
    ReplaysKeptCommits = "replays-kept-commits",
    /// A commit that an operator has forced without its marker row enters the history (P220).
    VerifiesForcedCommits = "verifies-forced-commits",
    /// A queue without a journal period keeps nothing (Q77).
    KeepsNoDefaultJournal = "keeps-no-default-journal",
    /// A default journal removes messages although their commits are reported as lost (Q77).
    TrimsLostMessages = "trims-lost-messages",
    /// A replay takes the report's word that the database still lacks a commit (P163).
    ReplaysOutdatedReport = "replays-outdated-report",
    /// A session's first commit is accepted although the server's database lacks it (P160).
    AcceptsCommitAtCopy = "accepts-commit-at-copy",
    /// A session's first commit is allowed without a probe for a copy (P161).
    CommitsUnprobed = "commits-unprobed",
    /// A session's first prepare over ODBC takes an unseen marker for open (P161).
    PreparesUnprobed = "prepares-unprobed",
    /// A new epoch does not know that a client has committed at a copy (P160).
    ForgetsCommitAtCopy = "forgets-commit-at-copy",
    /// A session's requests go on while its commit is looked up (P160).
    OvertakesLookup = "overtakes-lookup",
    /// Transactions use a database that is read-only or half restored (P162).
    IgnoresNotWritable = "ignores-not-writable",

    // The queues.
    /// A new leadership rolls back all prepared branches.
    DropsPrepared = "drops-prepared",
    /// Messages expire even while a transaction holds them (P17).
    ExpiresHeld = "expires-held",
    /// Messages are handed out newest first (G4).
    HandsOutNewest = "hands-out-newest",
    /// A returned message is handed out after those that have just arrived (G4).
    RedeliversLast = "redelivers-last",
    /// An exclusive reader gets later messages while a prepared branch holds earlier ones (P23).
    ReadsPastHeld = "reads-past-held",
    /// A failed attempt is not counted (P22).
    CountsNoAttempt = "counts-no-attempt",
    /// A rollback of unknown cause is not counted (P103).
    IgnoresUnknownCauses = "ignores-unknown-causes",
    /// The rollback of a prepared branch is never counted (P103).
    ForgivesPrepared = "forgives-prepared",
    /// A branch survives the loss of a connection if another one is associated with it (P101).
    ForgivesLostAssociation = "forgives-lost-association",
    /// An XA operation is answered while the previous command of its branch is in flight (P102).
    OvertakesCommand = "overtakes-command",
    /// A consumer that vanished is counted as a failed attempt (P22).
    BlamesMessages = "blames-messages",
    /// A branch that rolls back does not release its share of the memory for active branches.
    LeaksMemoryBudget = "leaks-memory-budget",
    /// A branch that has voted read-only is kept.
    KeepsReadOnly = "keeps-read-only",
    /// Waiting readers are not woken when a message becomes available.
    WakesNobody = "wakes-nobody",
    /// A producer's repeated send is stored as a new one (P24).
    TakesRepeatedForNew = "takes-repeated-for-new",
    /// A transaction's messages are stored in reverse order.
    SendsBackwards = "sends-backwards",
    /// A discarded send stays in its transaction if it has been staged (Q60).
    KeepsStagedSends = "keeps-staged-sends",
    /// A send stays although its row is missing (P251).
    KeepsUndoneSends = "keeps-undone-sends",
    /// Send rows count as undone although their marker row is missing too (P251).
    UndoesWithoutMarker = "undoes-without-marker",
    /// A new epoch concludes a transaction without reading its send rows (P251).
    ForgetsSendRows = "forgets-send-rows",
    /// Send rows are deleted before their transaction has ended (P253).
    ClearsSendRowsEarly = "clears-send-rows-early",
    /// Later sends still pass a transaction whose send rows are being read (P254).
    PassesWhileRowsAreRead = "passes-while-rows-are-read",
    /// A transaction sends although a replay has marked its message (Q61).
    SendsInReplay = "sends-in-replay",
    /// A message whose replay discards sends shares its transaction with others (Q61).
    BatchesReplayed = "batches-replayed",
    /// The mark of a replay also discards the sends of another queue's consumer (Q61).
    DiscardsInAnyQueue = "discards-in-any-queue",
    /// A message keeps the mark of a replay when it enters the journal again (Q61).
    JournalsDiscarding = "journals-discarding",
    /// The queues of an ordered replay deliver their messages as usual (Q62).
    ReplaysBehindBacklog = "replays-behind-backlog",
    /// An ordered replay goes on before the databases have committed its previous message (Q62).
    ReplaysPastUncommitted = "replays-past-uncommitted",
    /// A message is delivered although its sender's commit is lost (Q79).
    DeliversOrphans = "delivers-orphans",
    /// The messages of a lost commit stay held after its replay (Q80).
    HoldsAfterReplay = "holds-after-replay",
    /// A replay releases the first sends and discards its own, without comparing them (Q90).
    AssumesSameSends = "assumes-same-sends",
    /// A message that only a replay sends stays behind those that later commits repeat (Q91).
    AppendsBehindRepeats = "appends-behind-repeats",
    /// A message stays an orphan although a later commit has repeated its send with the same idempotency key (Q80).
    ForgetsRepetitions = "forgets-repetitions",
    /// The message of an outbox row stays held although the row has come back (P217).
    HoldsReturnedRows = "holds-returned-rows",
    /// A trigger's row that has come back is sent again (O12).
    ForgetsTableRows = "forgets-table-rows",
    /// A trigger's row that equals a sent one does not wait for a verification (O12).
    SendsRowsUnverified = "sends-rows-unverified",
    /// A replay takes the later messages of an orphan's key (P216).
    ReplaysPastOrphans = "replays-past-orphans",
    /// Different input under the same producer name is treated as a duplicate (P24).
    TakesAnyStream = "takes-any-stream",
    /// A commit goes on although the messages that came with it were refused.
    CommitsUnsent = "commits-unsent",
    /// The coordinator ignores a last resource that joins with the request to commit.
    CommitsUnjoined = "commits-unjoined",
    /// A dead letter stays in its queue as well (G5).
    KeepsDeadLettered = "keeps-dead-lettered",
    /// A message that moves to another queue stays in its old one as well (Q9).
    MovesInTwo = "moves-in-two",
    /// A message becomes due while a prepared transaction cancels it, and is handed out (Q13).
    DeliversCancelled = "delivers-cancelled",
    /// The retry of a refused idempotent send is reported as already sent (Q20).
    RemembersRefusals = "remembers-refusals",
    /// A commit enqueues an idempotent send although another send has taken its key in the meantime (Q50).
    ComparesOnlyAtSend = "compares-only-at-send",
    /// A commit leaves out an idempotent send whose key a different message has taken (Q50).
    DropsDifferentSends = "drops-different-sends",
    /// The idempotency keys of a prepared branch stay in use after its rollback (Q50).
    RemembersRollbacks = "remembers-rollbacks",
    /// A message is in the journal before its receive has committed, and stays there if it is rolled back.
    JournalsAtReceive = "journals-at-receive",
    /// A move of a whole queue takes messages that a transaction holds.
    MovesHeld = "moves-held",
    /// A message is dropped when its dead-letter queue no longer exists (Q10).
    DropsWithoutTarget = "drops-without-target",
    /// A prepared branch that does not fit into its queue's quota any more is rolled back when it is told to commit (Q1).
    RefusesPreparedWhenFull = "refuses-prepared-when-full",
    /// A pipelined send is accepted although an earlier send of the same pipeline was refused (Q5).
    OvertakesRefusal = "overtakes-refusal",
    /// An exclusive reader is served while its previous transaction is prepared but not known to have committed (P23).
    ReadsPastUndecided = "reads-past-undecided",
    /// A message with a counted failure is handed out together with others (Q30).
    BatchesFailed = "batches-failed",
    /// The failure of a batch dead-letters its messages if their queue allows only one failure (Q30).
    DeadLettersBatch = "dead-letters-batch",
    /// Reserved message ids are also assigned to other messages (Q40).
    ReassignsReservedIds = "reassigns-reserved-ids",
    /// A send may carry a message id that is used, or is not reserved for its transaction (Q40).
    AcceptsAnyId = "accepts-any-id",
    /// A message is handed out although another transaction holds an earlier message of its key (Q16).
    PassesLockedKey = "passes-locked-key",
    /// A failed message leaves its key until its retry (Q17).
    PassesRetryingKey = "passes-retrying-key",
    /// A failure counts although the server sees an outage (P131).
    CountsInOutages = "counts-in-outages",
    /// A count makes a dead letter without a probe of the resources (P131).
    DeadLettersUnprobed = "dead-letters-unprobed",
    /// A message that keeps failing with an outage lets no other pass (P132).
    PassesNoOutage = "passes-no-outage",
    /// Such a message lets others pass in strict order too (P132).
    PassesInStrictOrder = "passes-in-strict-order",
    /// A receive passes a message that is locked because its database cannot be reached (Q34).
    PassesInRestart = "passes-in-restart",
    /// Keys have no effect in a queue with the default order (Q70).
    IgnoresKeysByDefault = "ignores-keys-by-default",
    /// The messages of a key are ranked by their sequences, although each priority has its own (Q70).
    RanksByPriority = "ranks-by-priority",
    /// A topic or an outgoing queue passes the messages of a key on by priority (Q70).
    ForwardsKeyByPriority = "forwards-key-by-priority",
    /// A receive takes a message of a key that another transaction holds through a later one (Q16).
    IgnoresKeyLocks = "ignores-key-locks",
    /// A dead letter returns to the end of its queue (Q72).
    ReturnsLetterLast = "returns-letter-last",
    /// A message that holds up others becomes a dead letter although one has since the last commit (Q73).
    UnblocksAgain = "unblocks-again",
    /// Every receive waits for a failed message, instead of one (Q31).
    AllAwaitFailed = "all-await-failed",
    /// A postponed message leaves its position although its queue promises an order (Q38).
    PassesPostponed = "passes-postponed",
    /// The messages of a queue in strict order have no common key (Q33).
    IgnoresStrictOrder = "ignores-strict-order",
    /// A reported outage counts although no other message has succeeded (P133).
    CountsUnseenOutages = "counts-unseen-outages",
    /// A message that blocks its queue is not reported (P134).
    BlocksSilently = "blocks-silently",
    /// Messages that have timed out together return together (P135).
    RedeliversTogether = "redelivers-together",
    /// A receive in order passes a message whose failure is being counted (Q31).
    PassesReturning = "passes-returning",
    /// A long retry delay moves a message behind the others for a receive in order too (Q31).
    SetsAsideInOrder = "sets-aside-in-order",
    /// A selector never tests a message again that was locked when its cursor passed it (Q32).
    SelectsOnce = "selects-once",
    /// A receive with a selector ends without a message although its search has only paused (Q32).
    EndsSearchEarly = "ends-search-early",
    /// A receive in order with a selector passes a match that waits for its retry (Q32).
    SelectsPastDelayed = "selects-past-delayed",
    /// Only the first message of a batch waits for `max-rate` (Q39).
    BatchesPastRate = "batches-past-rate",
    /// No timer serves the receives that wait for `max-rate` (Q39).
    SetsNoRateTimer = "sets-no-rate-timer",
    /// `max-active` counts only the transactions in the leader's memory, so none from before a failover (Q39).
    CountsNoPrepared = "counts-no-prepared",
    /// A receive by key is admitted whatever the queue's limits (Q39).
    KeysPassLimits = "keys-pass-limits",
    /// A receive with a selector is admitted whatever the queue's limits (Q39).
    SelectorsPassLimits = "selectors-pass-limits",
    /// The next message of a key does not move up when the first is dead-lettered (Q18).
    StallsKey = "stalls-key",
    /// The order of a queue changes while the queue has messages (Q19).
    ReordersNonEmpty = "reorders-non-empty",
    /// The next message of a key is handed out before the databases of the previous transaction have committed (Q27).
    ReleasesKeyEarly = "releases-key-early",
    /// An express send is acknowledged although its queue is about to be deleted (Q21).
    ExpressIgnoresDelete = "express-ignores-delete",
    /// An express send is acknowledged although its remote is about to be removed (Q21).
    ExpressIgnoresRemoval = "express-ignores-removal",
    /// A server that is stopping still acknowledges express sends before they are durable (Q21).
    ExpressWhileStopping = "express-while-stopping",

    /// A transaction is rolled back if it replies to a temporary queue that is gone (Q26).
    RefusesLateReplies = "refuses-late-replies",
    /// A message that its sender has rejected is confirmed and dropped (P120).
    DropsRejectedSends = "drops-rejected-sends",
    /// A reply to an ordinary queue that is gone or closed is dropped (Q26).
    DropsUndeliverableReplies = "drops-undeliverable-replies",
    /// A reply is sent although its requester may not send to the response queue (Q29).
    RepliesAnywhere = "replies-anywhere",

    // Topics.
    /// All copies of a message have its id (Q22).
    CopiesKeepId = "copies-keep-id",
    /// The copies of all messages of a transaction are written in one entry (Q23).
    DistributesAllAtOnce = "distributes-all-at-once",
    /// Half of the subscribers get their copy in a later entry (Q23).
    DistributesInTwo = "distributes-in-two",
    /// The copy for a full or closed subscriber is dropped (Q24).
    DropsRefusedCopies = "drops-refused-copies",
    /// Messages are moved to a topic although no subscriber wants them (Q82).
    MovesUnwanted = "moves-unwanted",
    /// A removal also takes the messages that have arrived since it was confirmed (Q83).
    IgnoresExtent = "ignores-extent",
    /// A subscription also gets the messages that were in its topic before it (Q28).
    CopiesOlderMessages = "copies-older-messages",
    /// A filter that moves to another subscription misses the messages that wait in the topic (Q28).
    ReroutesWithoutBacklog = "reroutes-without-backlog",
    /// Adopting a remote does not report the subscriptions to its topics (P42).
    AdoptsWithoutSubscriptions = "adopts-without-subscriptions",
    /// A subscriber's server does not check the positions that a remote has confirmed (P42).
    ChecksNoPositions = "checks-no-positions",
    /// Each change of a `Configure` request gets a log entry of its own (S31).
    ConfiguresInParts = "configures-in-parts",
    /// The changes of a `Configure` request are tried without the commands that precede them in the log (S31).
    ConfiguresOnStaleState = "configures-on-stale-state",
    /// A `Configure` request is accepted although another has followed its revision (S31).
    IgnoresRevision = "ignores-revision",

    // Delivery to other queue managers.
    /// A message may expire or be purged while it is in flight (P32).
    ExpiresInFlight = "expires-in-flight",
    /// Delivery positions omit the leadership, so a source that was restored from a snapshot reuses them (P33).
    NumbersWithoutLeadership = "numbers-without-leadership",
    /// Messages are transmitted before they are durably marked as in flight (P34).
    LeavesUncleared = "leaves-uncleared",
    /// The destination writes the messages in one log entry and its delivery position in the next (P35).
    ArrivesInTwo = "arrives-in-two",
    /// The destination accepts a message although its predecessor is missing (P36).
    TakesGaps = "takes-gaps",
    /// The destination accepts a duplicate delivery (P36).
    TakesDeliveredForNew = "takes-delivered-for-new",
    /// The destination forgets which messages it refused (P37).
    ForgetsRefusals = "forgets-refusals",
    /// Each message of a transaction arrives by itself (P39).
    SplitsBundles = "splits-bundles",
    /// An acknowledgment is written by the command after its event (P45).
    AcknowledgesInTwo = "acknowledges-in-two",
    /// An acknowledgment asks for the same acknowledgments as its message (P45).
    AcknowledgesAcknowledgments = "acknowledges-acknowledgments",
    /// Each message of a bundle expires at its own time to reach the queue (P85).
    ExpiresHalfBundle = "expires-half-bundle",
    /// The destination refuses a late repetition of a bundle that it has accepted (P85).
    RefusesLateRepetition = "refuses-late-repetition",
    /// A source is called by the name that it says, and may fetch that remote's messages (P86).
    TrustsSourceName = "trusts-source-name",
    /// A fetched message may enter any queue (P87).
    FetchesAnywhere = "fetches-anywhere",
    /// A delivery does not wait for a queue of its name that is being created (P38).
    EntersUncheckedQueue = "enters-unchecked-queue",

    // The order of sends.
    /// A send takes its position although an earlier one of its client or key may have committed (P210).
    OvertakesCommitted = "overtakes-committed",
    /// A send passes a transaction that a check has found open, although the check began before the send (P212).
    PassesByEarlierCheck = "passes-by-earlier-check",

    // Outboxes.
    /// A batch of rows begins while its predecessor is in doubt (O1).
    OvertakesBatch = "overtakes-batch",
    /// Rows are sent as whoever has begun their transaction (O3).
    DrainsAsAnyone = "drains-as-anyone",
    /// A user with `SetProperties` may change a resource that has an outbox (O3).
    RedirectsOutbox = "redirects-outbox",
    /// Any sender may set the header with a row's id (O3).
    TrustsRowHeader = "trusts-row-header",
    /// A row that comes back is sent again (O5).
    ForgetsSentRows = "forgets-sent-rows",
    /// The rows of a batch that has rolled back count as sent (O5).
    RemembersUnsentRows = "remembers-unsent-rows",
    /// Rows are sent before the database of a new connection is verified (O5).
    DrainsUnverified = "drains-unverified",
    /// Rows are sent although lost commits reach back beyond the remembered rows (O5).
    DrainsBeyondRows = "drains-beyond-rows",

    // The wait for a standby.
    /// The leader applies an entry that no standby has (P158).
    AppliesBeforeStandby = "applies-before-standby",
    /// The leader acts on a state that is ahead of the standby (P158).
    ActsAheadOfStandby = "acts-ahead-of-standby",
    /// The end of an epoch releases the responses that waited for the standby (P158).
    ReleasesAtEpochEnd = "releases-at-epoch-end",

    // The directory.
    /// A document replaces the stored one although its version is lower (P47).
    TakesOlderDocuments = "takes-older-documents",

    // Delivery over routers.
    /// The source removes its messages when the next hop has their envelope (P46).
    TrustsRouters = "trusts-routers",
    /// Messages are no longer in flight when their stream has to repeat them (P90).
    TakesBackRouted = "takes-back-routed",
    /// An answer counts whoever has signed it (P91).
    TrustsUnsignedAnswers = "trusts-unsigned-answers",
    /// A delivery has the permissions of the machine that handed it over (P91).
    JudgesLastHop = "judges-last-hop",
    /// The destination takes an envelope of an earlier epoch, and one that its stream may have forgotten (P92, P95).
    TakesOldEnvelopes = "takes-old-envelopes",
}

/// Whether this build contains the mutants. The server refuses to be built this way.
pub const BUILT_IN: bool = cfg!(feature = "mutants");

#[cfg(feature = "mutants")]
mod chosen {
    use std::cell::Cell;

    use super::Mutant;

    // Several runs go on at a time, each on its own thread.
    thread_local! {
        static CHOSEN: Cell<Option<Mutant>> = const { Cell::new(None) };
    }

    /// Enables this mutant on the current thread, or disables all mutants with `None`.
    pub fn choose(mutant: Option<Mutant>) {
        CHOSEN.set(mutant);
    }

    pub fn is(mutant: Mutant) -> bool {
        CHOSEN.get() == Some(mutant)
    }
}

#[cfg(feature = "mutants")]
pub use chosen::{choose, is};

/// Whether this mutant is enabled.
#[cfg(not(feature = "mutants"))]
#[must_use]
pub const fn is(_: Mutant) -> bool {
    false
}
