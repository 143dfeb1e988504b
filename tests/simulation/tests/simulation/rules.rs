//! Each "Else:" sentence in docs/internals/protocol names the failure that a rule prevents. These tests check that
//! every such sentence has a mutant that causes the failure; `mutants.rs` proves that the mutant is detected. A rule
//! that lies outside the simulation names the test that provokes its failure instead.

use std::collections::BTreeSet;
use std::fs;

use handfast_simulation::plan::Mutant;

/// The rule, the fault that it prevents, and the mutants that cause this fault, or tests as `FILE::FUNCTION`.
const RULES: &[(&str, &str, &[&str])] = &[
    ("P1", "a delayed message about an old transaction ends a new transaction", &["reuses-transaction-ids"]),
    (
        "P2",
        "one leader proposes a decision without learning the result, the next leader's sweep rolls the transaction \
         back, and the decision is proposed again, so the message is consumed but its row is rolled back",
        &["applies-stale-epochs"],
    ),
    ("P3", "a staging copy rolls back the production server's branches", &["adopts-without-operator"]),
    ("P3", "an old `committed` row decides a new transaction that has the same id", &["reuses-transaction-ids"]),
    (
        "P4",
        "after the clock is set back by an hour, nothing expires, times out or is swept for that hour",
        &["freezes-clock"],
    ),
    ("P107", "a leader's clock that is an hour ahead expires an hour's messages at once", &["trusts-leaders-clock"]),
    (
        "P108",
        "a mistyped date expires messages and delivers scheduled ones early",
        &["follows-clock-jump", "forgets-clock-at-restart"],
    ),
    ("P109", "after a repair, timers do not count the time for which the server was down", &["ignores-clock-repair"]),
    ("P110", "a message for tomorrow is delivered now", &["schedules-by-log-ahead"]),
    (
        "P6",
        "a message is consumed although its row was silently rolled back",
        &["takes-rollback-for-commit", "goes-on-after-error"],
    ),
    (
        "P8",
        "a client that was paused for an hour prepares long after the recovery scan, and its locks are never \
         released",
        &["sweeps-once"],
    ),
    (
        "P8",
        "a database backend finishes PREPARE after its connection has closed, and its locks are never released",
        &["sweeps-once"],
    ),
    ("P10", "the shipment message is visible before the order's row", &["shows-held-sends"]),
    (
        "P11",
        "the queue work is rolled back although the row is committed",
        &["presumes-delegated", "takes-silence-for-rollback"],
    ),
    (
        "P11",
        "another client reports a commit, so the message is consumed while its row rolls back",
        &["believes-anybody", "commits-for-anybody"],
    ),
    (
        "P12",
        "the coordinator acts on a row that is then lost in a power failure",
        &["trusts-visible-row", "takes-doubt-for-rollback", "takes-unreachable-for-rollback"],
    ),
    (
        "P13",
        "a deferred trigger turns the setting off during COMMIT, and a transaction that was reported as committed \
         is lost in a power failure",
        &["decides-without-flush"],
    ),
    ("P124", "a message is consumed, and a failover loses its row", &["ignores-standbys"]),
    (
        "P48",
        "a deadlock rolls back the transaction, the next statement autocommits, and the marker row reports half of \
         the work as committed",
        &["trusts-any-transaction", "writes-outside"],
    ),
    (
        "P49",
        "after a power failure the transaction is missing from the binary log and the database rolls it back, so \
         both the message and its row are lost",
        &["marks-unflushed"],
    ),
    (
        "P125",
        "the marker is open while a ROLLBACK waits behind a lock, and the body's next write commits by itself",
        &["clients/node/test/client.test.ts::past the deadline, a body's message returns only if the body ends in"],
    ),
    ("P126", "after an early COMMIT, half of the work consumes the message", &["prepares-unchecked"]),
    (
        "P127",
        "a client that has given up is believed, the application commits afterwards, and the row is written twice",
        &["believes-rollback"],
    ),
    ("P127", "a message is consumed, and a power failure loses its row", &["concludes-unflushed"]),
    ("P127", "two sends in one database transaction arrive in reverse", &["concludes-out-of-order"]),
    ("P128", "a timeout returns the message, and the application commits afterwards", &["returns-while-open"]),
    ("P128", "the rows are written at each delivery", &["returns-stored"]),
    ("P128", "the message returns, and a slow client inserts the marker and commits", &["returns-before-insert"]),
    (
        "P144",
        "the server restarts, the application swallows the error and commits, and its rows repeat",
        &["forgets-locks"],
    ),
    ("P144", "a crash loses the record of a message whose rows are stored", &["responds-before-locks"]),
    ("P144", "a crash loses the dead letter, and the next leader finds no marker", &["clears-marker-of-locks"]),
    (
        "P129",
        "a refused send hides the absent marker, and the rows repeat",
        &["clients/conformance/cases/within.py::test_a_rollback_in_the_body_dead_letters_despite_a_refused_send"],
    ),
    (
        "P129",
        "the messages return before the owner can reject them",
        &[
            "returns-before-owner",
            "clients/conformance/cases/within.py::test_a_rollback_in_the_body_dead_letters_despite_a_failed_dependent",
        ],
    ),
    ("P129", "the program swallows the error and commits, and its rows repeat", &["ignores-absence-row"]),
    (
        "P157",
        "a transaction that waits for an operator stops the consumer",
        &["clients/conformance/workers/checks.py::goes_on"],
    ),
    (
        "P152",
        "an open connection commits each later statement, the marker is absent, and those rows repeat",
        &["clients/dotnet/tests/Messaging/EnlistTests.cs::RowsAfterATimeoutAreRefusedOrTheirMessageIsDeadLettered"],
    ),
    (
        "P136",
        "the program commits and dies, and the message returns at the other server",
        &["returns-without-coordinator", "returns-despite-scans"],
    ),
    (
        "P137",
        "the marker commits with the connection's next transaction, and a message is sent whose row has rolled back",
        &["ignores-anchor"],
    ),
    (
        "P137",
        "nobody ends that transaction, so it keeps SQLite's write lock, or psycopg commits nothing more",
        &[
            "clients/python/tests/test_anchors.py::test_an_overtaken_call_keeps_no_write_lock_at_sqlite",
            "clients/python/tests/test_anchors.py::test_an_overtaken_call_makes_no_savepoint_of_psycopgs_next_transaction",
        ],
    ),
    (
        "P138",
        "a probe times out at an open marker, the message returns, and the application commits",
        &["returns-while-open"],
    ),
    (
        "P139",
        "a procedure catches a deadlock, and the rest of the work consumes the message",
        &["tests/e2e/odbc/triggers.rs::p139_a_procedure_that_ends_the_transaction_is_noticed"],
    ),
    (
        "P139",
        "a procedure commits, and its rows are written at each delivery",
        &["tests/e2e/odbc/triggers.rs::p139_a_procedure_that_ends_the_transaction_is_noticed"],
    ),
    ("C1", "a message that has returned follows its own successors in the chain", &["grows-after-rollback"]),
    ("C2", "the second message commits before the first", &["reads-past-other-chain", "passes-locked-key"]),
    ("C3", "a commit without a database overtakes the sends of its predecessor", &["commits-out-of-turn"]),
    ("C4", "the second row commits while the first is in doubt or has failed", &["starts-in-doubt", "skips-failure"]),
    ("C4", "a row is stored, and its message returns", &["commits-before-go", "rolls-back-in-doubt"]),
    ("C5", "recovery reorders the sends", &["concludes-chain-unordered", "forgets-chains"]),
    ("C5", "a commit behind a rollback stays in doubt forever", &["waits-for-commits"]),
    ("C5", "a new leader finds no row, and returns a message whose row is stored", &["clears-markers-early"]),
    (
        "C6",
        "a worker that has lost its session commits a row whose message has returned",
        &["infers-rollback", "fences-only-head", "looks-without-fence"],
    ),
    ("C7", "one crash counts against 64 messages", &["blames-followers"]),
    ("C8", "a paused worker keeps 64 messages from the others", &["never-recalls"]),
    (
        "P111",
        "after a failover to an asynchronous standby, orders have neither a row nor a message, and nobody is told",
        &["ignores-earlier-watermark"],
    ),
    ("P112", "a deleted row is reported as a lost commit", &["clears-unverified"]),
    ("P113", "an operator replays an order that the sweep commits too", &["reports-prepared-as-lost"]),
    ("P114", "the first commits of a restored server are never verified", &["trusts-later-watermark"]),
    ("P164", "an earlier restore has lowered the watermark, which hides commits", &["compares-with-other-copy"]),
    ("P164", "deleted marker rows look like none", &["ignores-watermark-beyond", "ignores-unknown-series"]),
    ("P164", "the commits of the last two seconds repeat", &["ignores-unknown-markers"]),
    ("P165", "a crash destroys the evidence, and ordered queues wait for an operator", &["attaches-before-verdict"]),
    (
        "P165",
        "an order whose marker row is gone is booked twice",
        &["trusts-absence-after-restore", "trusts-verdict-after-drop"],
    ),
    ("P148", "a replay repeats the rows of commits that have survived", &["replays-kept-commits"]),
    ("P163", "after a second restore to a later point, a replay repeats rows", &["replays-outdated-report"]),
    ("Q79", "an order is shipped that the database lacks", &["delivers-orphans"]),
    ("Q80", "a repaired order is never shipped", &["holds-after-replay", "forgets-repetitions"]),
    (
        "Q80",
        "the later messages of its key pass it",
        &["tests/e2e/trigger/orphans.rs::q80_a_message_whose_sender_is_lost_again_keeps_its_turn"],
    ),
    ("Q90", "a debit that is now declined keeps its credit", &["assumes-same-sends"]),
    ("Q91", "a credit that is now granted follows the later ones of its account", &["appends-behind-repeats"]),
    ("P216", "a delivered orphan follows the later messages of its key", &["replays-past-orphans"]),
    ("P217", "the message of an order that exists is never delivered", &["holds-returned-rows"]),
    ("P160", "a worker with the address of a staging copy consumes the queue", &["accepts-commit-at-copy"]),
    ("P160", "its next send overtakes those of the transaction", &["overtakes-lookup"]),
    ("P160", "a restart returns the message, and the move repeats its row", &["forgets-commit-at-copy"]),
    (
        "P161",
        "a crash after a commit at the copy returns the message, and the move repeats its row",
        &["commits-unprobed"],
    ),
    ("P161", "the messages return, and the move repeats their rows", &["prepares-unprobed"]),
    (
        "P161",
        "a worker in a staging database consumes the queue",
        &["crates/db-mysql/tests/mariadb/coordinator.rs::p161_only_the_registered_database_and_declared_tenants_pass"],
    ),
    (
        "P223",
        "9.90 is stored as 10",
        &["crates/db-mysql/tests/mariadb/values.rs::p223_no_fraction_is_rounded_and_no_number_is_a_position"],
    ),
    (
        "P229",
        "each attempt repeats the rows",
        &["tests/e2e/trigger/mariadb.rs::p229_messages_wait_while_a_table_cannot_roll_back"],
    ),
    (
        "P241",
        "a pooler loses the response to a commit, and the message returns although its row is stored",
        &["crates/server/src/rpc/blame.rs::p241_only_an_error_that_proves_a_rollback_spares_the_query_of_the_database"],
    ),
    (
        "P242",
        "a helper of the handler commits, and half of the work is stored",
        &["tests/e2e/script.rs::p242_a_join_refuses_a_commit_and_leaves_its_session_as_it_was"],
    ),
    (
        "P243",
        "a frozen client keeps its locks for ever",
        &["tests/e2e/script.rs::p243_the_database_ends_an_idle_join_and_keeps_a_lower_limit"],
    ),
    (
        "P244",
        "each attempt repeats those rows, unnoticed",
        &["tests/e2e/trigger/mariadb.rs::p244_rows_that_a_rollback_leaves_make_a_dead_letter_and_pause_the_queue"],
    ),
    (
        "P246",
        "an order is booked, and never shipped",
        &["client/tests/client/transaction.rs::p246_a_commit_after_a_refused_send_rolls_back"],
    ),
    ("P251", "an article is shipped that was never booked", &["keeps-undone-sends"]),
    ("P251", "a failover loses the commit, and the message is consumed without its sends", &["undoes-without-marker"]),
    ("P251", "a new leader commits the sends that were undone", &["forgets-send-rows"]),
    (
        "P252",
        "a send that repeats an undone one is dropped too",
        &["tests/e2e/savepoints.rs::p252_an_idempotent_send_that_is_undone_can_be_repeated"],
    ),
    ("P253", "a read finds the marker row alone, and drops every send", &["clears-send-rows-early"]),
    ("P254", "the second `within` of a database transaction overtakes the first", &["passes-while-rows-are-read"]),
    (
        "S47",
        "whoever is on the network path reads the rows and the password",
        &[
            "tests/e2e/trigger/database_tls.rs::s47_a_database_without_tls_needs_a_mode_in_its_address",
            "crates/drivers/tests/drivers/postgres_tls.rs::s47_tls_that_is_not_verified_carries_no_password_in_clear_to_another_host",
        ],
    ),
    (
        "P180",
        "the rows there repeat",
        &["tests/e2e/trigger/replay.rs::p180_a_replay_that_repeats_work_at_another_database_needs_force"],
    ),
    ("P162", "a cutover loses the rows that a trigger writes after it", &["ignores-not-writable"]),
    ("P145", "the tables come back without a marker row, and its order is booked twice", &["trusts-recreated-tables"]),
    ("P145", "a restart forgets the drop, and the order is booked twice", &["forgets-missing-tables"]),
    ("P146", "every earlier commit is reported as lost", &["verifies-dropped-markers"]),
    (
        "P147",
        "a running trigger finds no tables, and stops",
        &["tests/e2e/trigger/repair.rs::p147_the_tables_move_under_a_running_trigger"],
    ),
    (
        "P100",
        "an external transaction manager rolls back the queue work of a marker transaction, and the row is written \
         twice",
        &["ends-for-anybody"],
    ),
    ("P101", "one of two processes dies, and half of its work commits", &["forgives-lost-association"]),
    (
        "P102",
        "a rollback during the prepare hears that the branch is not active, the manager is satisfied, and the branch \
         stays prepared",
        &["overtakes-command"],
    ),
    (
        "P106",
        "a call times out and the owner commits half of its work, or a repeated call works twice",
        &["commits-unfinished", "reuses-tokens", "forgives-passed-tokens"],
    ),
    (
        "P115",
        "one queue manager has committed, and the restored coordinator rolls back the other",
        &["presumes-abort-after-restore", "trusts-epoch-numbers"],
    ),
    (
        "P220",
        "its absent row is reported as a loss, and the replay books the order twice",
        &["verifies-forced-commits"],
    ),
    ("P116", "the application is told that a message was moved, and no server has it", &["confirms-unknown-commits"]),
    (
        "P117",
        "an order for an item that is out of stock blocks its consumer forever",
        &["forgives-vetoes", "withholds-blame"],
    ),
    ("P118", "after a failover, transactions wait for an address that never answers again", &["pins-addresses"]),
    (
        "P17",
        "a message expires between PREPARE and the decision, so both its dead letter and its row exist",
        &["expires-held"],
    ),
    (
        "P19",
        "a later transaction overtakes one that was already reported as committed, so messages are out of order and \
         a client cannot find what it just committed",
        &["notifies-out-of-order", "commits-backwards", "responds-before-services"],
    ),
    ("P22", "PostgreSQL is down for five retries, and a valid order is dead-lettered", &["blames-for-outages"]),
    (
        "P103",
        "one message that its consumer cannot handle blocks the queue forever",
        &["ignores-unknown-causes", "forgives-prepared"],
    ),
    ("P131", "a database is down for two hours, and good messages become dead letters", &["counts-in-outages"]),
    ("P131", "the last count falls between two health checks", &["dead-letters-unprobed"]),
    ("P132", "one message that always looks like an outage blocks all consumers", &["passes-no-outage"]),
    ("P132", "an exclusive reader gets the second message before the first", &["passes-in-strict-order"]),
    ("P133", "a host loses its route to the database, and dead-letters the queue", &["counts-unseen-outages"]),
    ("P134", "an ordered queue stands still, and nobody learns why", &["blocks-silently"]),
    ("P190", "the tasks of a deleted tenant hold up all others", &["passes-no-outage"]),
    (
        "P191",
        "a stale entity blocks a listener for ever",
        &["crates/queue/tests/queue/leader/schema.rs::p191_only_a_conflict_counts_after_thirty_seconds"],
    ),
    (
        "P191",
        "the orders that update one counter become dead letters",
        &["crates/queue/tests/queue/leader/schema.rs::p191_the_commits_of_others_do_not_make_a_conflict_count"],
    ),
    ("P135", "a message that blocks an event loop takes its neighbours to the dead letters", &["redelivers-together"]),
    ("P171", "a mailing that outlasts its timeout runs beside its own retry", &["returns-while-running"]),
    (
        "Q64",
        "a job that exits at each error never counts one",
        &["crates/state-machine/tests/machine/abandoned.rs::q64_a_message_counts_from_its_second_drop"],
    ),
    (
        "P181",
        "a deadlock between two databases lasts for ever",
        &[
            "client/tests/client/postgres/joining.rs::p181_a_timeout_ends_the_session_of_a_lent_connection_but_not_after_the_request_to_commit",
        ],
    ),
    (
        "P187",
        "a paid order keeps its timeout",
        &[
            "crates/state-machine/tests/machine/recent_commits.rs::p187_a_cancel_finds_a_message_whose_commit_is_reported_before_or_after_it",
        ],
    ),
    (
        "P187",
        "a handler misses the row of the last one, and inserts it again",
        &[
            "crates/state-machine/tests/machine/recent_commits.rs::p187_an_enlist_and_a_peek_wait_for_phase_two_unless_the_database_fails",
        ],
    ),
    (
        "P200",
        "a consumer finds no row for its message, or the second order misses the row of the first",
        &["ignores-hold", "commits-beside-databases"],
    ),
    (
        "P201",
        "a restored queue manager hides a committed message for ever",
        &[
            "crates/state-machine/tests/machine/held_commits.rs::p201_a_held_branch_is_listed_until_something_releases_it",
        ],
    ),
    (
        "P202",
        "an earlier version shows a message before its row",
        &[
            "crates/drivers/tests/drivers/service.rs::p202_a_service_without_commit_many_gets_single_commits_and_no_hold",
        ],
    ),
    ("P210", "an order is paid before it is created", &["overtakes-committed"]),
    (
        "P212",
        "the application commits and sends during the check, and that send comes first",
        &["passes-by-earlier-check"],
    ),
    (
        "P213",
        "a client that is told `Unknown` sends again, and that send comes first",
        &[
            "crates/state-machine/tests/machine/later_sends.rs::p213_a_session_waits_for_its_own_join_only_after_an_uncertain_report",
        ],
    ),
    (
        "P214",
        "an acknowledged message is nowhere to be seen",
        &["crates/state-machine/tests/machine/later_sends.rs::p214_a_waiting_send_is_counted_reported_and_kept"],
    ),
    (
        "P122",
        "a daily limit dead-letters the whole queue",
        &["crates/trigger/src/runner/breaker_test.rs::p122_an_outage_alerts_backs_off_and_keeps_the_backlog"],
    ),
    (
        "P123",
        "a destination that recovers gets the sixth message before the first",
        &["crates/trigger/src/runner/breaker_test.rs::p123_no_answers_reorder_a_queue_or_stall_it_for_good"],
    ),
    (
        "P149",
        "after `real` becomes `numeric`, 123456.78 is stored as 123457",
        &["tests/e2e/connectors/table/migrations.rs::p149_p150_triggers_outlast_migrations_of_postgres"],
    ),
    (
        "P150",
        "a migration ends the trigger, or a misspelled table keeps a script waiting forever",
        &["tests/e2e/connectors/table/migrations.rs::p149_p150_triggers_outlast_migrations_of_postgres"],
    ),
    ("Q38", "the second message of a key passes the postponed first", &["passes-postponed"]),
    (
        "Q39",
        "one kind of receive exceeds the quota of an API",
        &["batches-past-rate", "keys-pass-limits", "selectors-pass-limits"],
    ),
    ("Q39", "after a failover, a job starts beside one that is in doubt", &["counts-no-prepared"]),
    ("Q34", "a database restarts, and a lone consumer books the fourth order before the third", &["passes-in-restart"]),
    (
        "P23",
        "the reader takes the second message while the first is undecided, the first rolls back, and their rows are \
         written in the wrong order",
        &["reads-past-undecided"],
    ),
    (
        "P24",
        "different input under the same producer name is mistaken for input that was already sent",
        &["takes-any-stream"],
    ),
    (
        "Q88",
        "an import whose last response was lost is sent twice, or a file that is imported again is skipped",
        &["tests/e2e/cli/import.rs::q88_a_file_is_resumed_until_its_import_has_ended"],
    ),
    (
        "Q88",
        "a repeated import omits the rows that were purged",
        &["tests/e2e/cli/import.rs::q88_an_import_does_not_resume_after_a_purge_or_delete"],
    ),
    (
        "Q1",
        "an operator lowers the quota between PREPARE and the decision, phase two is refused, and the row exists \
         without its shipment message",
        &["refuses-prepared-when-full"],
    ),
    (
        "Q5",
        "message 5 is refused because the queue is full, a consumer frees capacity, and message 6 is queued ahead \
         of message 5",
        &["overtakes-refusal"],
    ),
    ("Q9", "a move is killed halfway and run again, and half of the orders are duplicated", &["moves-in-two"]),
    (
        "Q10",
        "an operator deletes the queue that collects dead letters from orders, and the next failing order is lost",
        &["drops-without-target"],
    ),
    ("Q31", "the next receive comes before a timeout is counted, and gets the second message", &["passes-returning"]),
    ("Q31", "a long delay puts the first message last", &["sets-aside-in-order"]),
    ("Q32", "a message that another consumer rolls back is never selected", &["selects-once"]),
    ("Q32", "a consumer that drains its messages stops before the last one", &["ends-search-early"]),
    ("Q32", "a lone consumer gets its second message while the first waits for a retry", &["selects-past-delayed"]),
    (
        "Q13",
        "a cancellation is prepared together with its database row, the message becomes due and is received, and \
         then the cancellation commits",
        &["delivers-cancelled"],
    ),
    (
        "Q16",
        "the first message of a key is handed out and the second moves up, the first rolls back, and the second is \
         committed before it",
        &["passes-locked-key"],
    ),
    ("Q16", "a selector takes the second message of a key, and another consumer the first", &["ignores-key-locks"]),
    ("Q70", "a withdrawal is booked before its deposit", &["ignores-keys-by-default"]),
    ("Q70", "an urgent cancellation overtakes its order", &["ranks-by-priority"]),
    ("Q70", "it does so on the way to its queue", &["forwards-key-by-priority"]),
    (
        "Q71",
        "a new message overtakes an old one of its key",
        &["crates/queue/tests/queue/leader/keyed.rs::a_backlog_from_level_32_keeps_the_order_of_its_keys"],
    ),
    ("Q72", "an old price replaces a newer one that was waiting", &["returns-letter-last"]),
    ("Q73", "another service's outage empties the queue, one message a minute", &["unblocks-again"]),
    (
        "Q74",
        "a worker that prefetches passes the second message of every key",
        &["crates/queue/tests/queue/leader/scenarios.rs::every_scenario_gives_its_trace"],
    ),
    (
        "Q72",
        "a letter that has died twice follows its successors",
        &["tests/e2e/cli/dead_letter.rs::q72_a_running_consumer_gets_many_returned_letters_in_order"],
    ),
    ("Q75", "it ends with a backlog", &["clients/conformance/workers/checks.py::outlasts_retry"]),
    (
        "Q76",
        "a worker that is restarted within its lease passes the message at which it was killed",
        &["tests/e2e/http/leases.rs::q76_a_restarted_consumer_waits_for_the_message_of_its_predecessor"],
    ),
    ("Q31", "a few bad messages stop all workers", &["all-await-failed"]),
    ("Q17", "the second message of a key finds nothing in front of it", &["passes-retrying-key"]),
    ("Q18", "the first message is dead-lettered, and its key stands still forever", &["stalls-key"]),
    ("Q19", "the older messages are in no index, and are never received", &["reorders-non-empty"]),
    (
        "Q27",
        "the first message of a key inserts a row in two phases, and the second message's update finds no row",
        &["releases-key-early"],
    ),
    ("Q30", "one bad message takes 99 good ones to the dead letters", &["batches-failed", "dead-letters-batch"]),
    (
        "Q40",
        "two messages share an id, and one overwrites the body of the other",
        &["reassigns-reserved-ids", "accepts-any-id"],
    ),
    ("Q60", "a large import announces rows that it has rolled back", &["keeps-staged-sends"]),
    ("Q77", "a failover of the database loses orders for good", &["keeps-no-default-journal"]),
    ("Q77", "a loss on Friday cannot be repaired on Monday", &["trims-lost-messages"]),
    ("Q61", "each repaired order is shipped twice", &["sends-in-replay"]),
    ("Q61", "the new orders of its batch are never shipped", &["batches-replayed"]),
    ("Q61", "whoever may move it discards the sends of another consumer", &["discards-in-any-queue"]),
    ("Q61", "a later plain replay sends nothing", &["journals-discarding"]),
    ("Q62", "an invoice of the backlog does not find its order's row", &["replays-behind-backlog"]),
    ("Q62", "with two phases, it misses the row of the previous one", &["replays-past-uncommitted"]),
    ("Q33", "the second message passes the first while that waits for its retry", &["ignores-strict-order"]),
    (
        "Q20",
        "a client retries a send that a full queue refused and is told that it was already sent, although no \
         message exists",
        &["remembers-refusals"],
    ),
    (
        "Q50",
        "a job runs twice, or a committed transaction loses its message",
        &["compares-only-at-send", "drops-different-sends", "remembers-rollbacks"],
    ),
    ("P120", "the source lets its broker delete a message that is stored nowhere", &["drops-rejected-sends"]),
    (
        "Q21",
        "readings 5 and 7 survive, and nobody notices that 6 is gone",
        &["express-ignores-delete", "express-ignores-removal"],
    ),
    ("Q21", "every planned restart loses messages", &["express-while-stopping"]),
    ("Q26", "the caller gives up, and the responder rolls its row back five times", &["refuses-late-replies"]),
    (
        "Q26",
        "somebody deletes the reply queue, and the results of committed work vanish",
        &["drops-undeliverable-replies"],
    ),
    (
        "Q29",
        "a caller names `payments` as its response queue, and the responder writes there for it",
        &["replies-anywhere"],
    ),
    ("Q22", "two copies are dead-lettered, and one hides the other in the index", &["copies-keep-id"]),
    (
        "Q23",
        "a transaction sends 10,000 messages to 1,000 subscribers, and one entry has ten million writes",
        &["distributes-all-at-once"],
    ),
    ("Q23", "a crash serves half of the subscribers", &["distributes-in-two"]),
    ("Q82", "a move reports ten messages as moved, and they are nowhere", &["moves-unwanted"]),
    ("Q83", "an operator confirms the deletion of 3 messages, and 53 are gone", &["ignores-extent"]),
    ("Q24", "a subscriber misses messages, and nobody can tell which", &["drops-refused-copies"]),
    ("Q28", "what a new subscriber gets depends on how far distribution has fallen behind", &["copies-older-messages"]),
    ("Q28", "a message whose filter moves to another subscriber reaches neither", &["reroutes-without-backlog"]),
    (
        "P32",
        "a message expires at the source while it is in the destination's log, and is both delivered and \
         dead-lettered",
        &["expires-in-flight"],
    ),
    (
        "P33",
        "a host restored from a snapshot assigns the same numbers to different orders, and the destination discards \
         them as duplicates",
        &["numbers-without-leadership"],
    ),
    (
        "P34",
        "a killed source does not know which messages it had sent, and a delivered message expires",
        &["leaves-uncleared"],
    ),
    ("P35", "the destination is killed between the two writes, and the order arrives twice", &["arrives-in-two"]),
    (
        "P36",
        "a full queue temporarily refuses the first message, accepts the second, and then discards the first as a \
         duplicate",
        &["takes-gaps", "takes-delivered-for-new"],
    ),
    (
        "P37",
        "the refusal for a missing queue is lost, the queue is created, the retry is confirmed as a duplicate, and \
         the source removes a message that was never delivered",
        &["forgets-refusals"],
    ),
    ("P38", "a delivery that was authorized for a deleted queue enters its successor", &["enters-unchecked-queue"]),
    (
        "P39",
        "the destination queue has capacity for half of an order, and a consumer processes that half",
        &["splits-bundles"],
    ),
    (
        "P42",
        "a restored server makes no copies for a subscriber, and nobody is told",
        &["adopts-without-subscriptions"],
    ),
    ("P42", "an idle subscriber never learns of the loss", &["checks-no-positions"]),
    (
        "P45",
        "a crash comes between a receive and its acknowledgment, and the sender waits forever",
        &["acknowledges-in-two"],
    ),
    ("P45", "two servers acknowledge each other's acknowledgments forever", &["acknowledges-acknowledgments"]),
    ("P85", "the connection returns between two steps of expiry, and half an order arrives", &["expires-half-bundle"]),
    (
        "P85",
        "a response is lost, the repetition is late, and the message is both delivered and dead-lettered",
        &["refuses-late-repetition"],
    ),
    ("P86", "any user attaches as `plant`, and reads plant's responses", &["trusts-source-name"]),
    ("P87", "the operator of a remote can write to every queue of all servers that send to it", &["fetches-anywhere"]),
    (
        "P95",
        "a source that was often restarted crashes during the delivery of its backlog, and all of it arrives twice",
        &["crates/state-machine/tests/machine/remotes.rs::p95_many_leaderships_reach_a_remote_once"],
    ),
    (
        "P95",
        "a router repeats the first envelope in the same epoch, and its messages arrive twice",
        &["crates/state-machine/tests/machine/directory/envelopes.rs::p95_many_leaderships_arrive_once"],
    ),
    ("P47", "a late document brings back a machine that was removed", &["takes-older-documents"]),
    (
        "P97",
        "a removed machine joins again with its old token",
        &["crates/state-machine/tests/machine/directory/joins.rs::p97_a_token_admits_its_name_once"],
    ),
    (
        "P98",
        "a removed machine presents the topology in which it still is",
        &["tests/e2e/directory/strangers.rs::p98_only_the_stored_topology_admits_a_caller"],
    ),
    ("P46", "a router loses its disk, and the order is gone", &["trusts-routers"]),
    (
        "P46",
        "the last envelope is lost at a router, and its messages wait forever",
        &["crates/state-machine/tests/machine/directory/envelopes.rs::p46_what_a_router_has_lost_is_sent_again"],
    ),
    (
        "P90",
        "a message expires at the source while a router has a copy, and is both delivered and dead-lettered",
        &["takes-back-routed"],
    ),
    (
        "P91",
        "a router forges an answer, and the source removes a message that never arrived",
        &["trusts-unsigned-answers"],
    ),
    ("P91", "any machine writes to every queue that is open to its router", &["judges-last-hop"]),
    (
        "P91",
        "the first messages with a new key become dead letters",
        &[
            "crates/state-machine/tests/machine/directory/envelopes.rs::p91_a_message_waits_for_the_document_with_its_signing_key",
        ],
    ),
    (
        "P92",
        "an envelope arrives after its stream has forgotten its leadership, and the order arrives twice",
        &["takes-old-envelopes"],
    ),
    (
        "P92",
        "any user stops the machine's deliveries",
        &[
            "crates/state-machine/tests/machine/directory/envelopes.rs::p92_a_user_cannot_attach_in_the_place_of_a_machine",
        ],
    ),
    (
        "P93",
        "one envelope overtakes another, and delivery waits for an operator",
        &["tests/simulation/tests/simulation/routing.rs::p93_a_gap_is_a_loss_only_below_the_confirmed_place"],
    ),
    (
        "P94",
        "the answer with a refusal is lost, the next answer confirms the refused message too, and it is neither \
         delivered nor dead-lettered",
        &["crates/state-machine/tests/machine/directory/envelopes.rs::p94_a_lost_refusal_is_not_confirmed"],
    ),
    (
        "P60",
        "the leader's heartbeats arrive and the answers do not, so nobody is elected and nothing commits",
        &["crates/replica/src/raft/members_test/mod.rs::p60_a_leader_that_hears_no_replies_is_replaced"],
    ),
    (
        "P61",
        "Raft refuses entry 7, hears a quorum again and takes entry 8, which is applied without its predecessor",
        &["ignores-refusals", "crates/replica/src/raft/members_test/mod.rs::p61_a_refusal_ends_the_tenure"],
    ),
    (
        "P62",
        "the two others commit an entry, the store flushes by itself, the power fails, and the member cannot start \
         because its log is behind its store",
        &["crates/replica/src/raft/members_test/mod.rs::p62_a_store_is_never_ahead_of_its_log"],
    ),
    (
        "P63",
        "a new leader attaches with an incarnation of its own, and every database and remote waits for an operator",
        &["own-incarnation"],
    ),
    (
        "P64",
        "the first upgraded member leads, and the others stop because the data is from a newer version",
        &["own-level"],
    ),
    (
        "P66",
        "the log has moved on when a snapshot arrives, and the next snapshot begins, forever",
        &["crates/replica/src/raft/members_test/mod.rs::p66_p67_one_snapshot_brings_back_a_member_that_was_away"],
    ),
    (
        "P66",
        "a member stays away or is too slow, and the log fills the disk",
        &[
            "crates/replica/src/raft/members_test/mod.rs::p66_p67_one_snapshot_brings_back_a_member_that_was_away",
            "crates/replica/src/raft/members_test/mod.rs::p66_a_slow_member_does_not_make_the_log_grow",
        ],
    ),
    (
        "P67",
        "a crash comes between the new store and the purge of the log, and the next start refuses both",
        &[
            "crates/replica/src/raft/members_test/mod.rs::p66_p67_one_snapshot_brings_back_a_member_that_was_away",
            "tests/e2e/cluster/joining.rs::p67_a_join_is_completed_after_a_crash_at_any_step",
        ],
    ),
    ("P67", "the member applies entries to the new store with the counters of the old one", &["keeps-mirrors"]),
    (
        "P68",
        "a wiped member comes back as number 1, replays the membership in which it was alone, and elects itself",
        &["tests/e2e/cluster/damage.rs::p68_a_replaced_member_is_told_so_when_it_returns"],
    ),
    (
        "P69",
        "the leader dies between the two entries of a change, and the cluster needs two quorums forever",
        &["crates/replica/src/raft/members_test/mod.rs::p69_a_new_leader_completes_a_change"],
    ),
    (
        "P70",
        "last night's disk image is restored, and that member and one that missed an entry elect a leader without \
         the entry",
        &["tests/e2e/cluster/damage.rs::p70_a_member_that_was_set_back_stops"],
    ),
    (
        "P71",
        "a cloned machine casts a second vote under its original's number",
        &["tests/e2e/cluster/damage.rs::p71_neither_a_copy_nor_a_clone_of_a_member_takes_part"],
    ),
    (
        "P140",
        "its disk is erased while another is away or joining, and there are two clusters",
        &["crates/server/src/cluster/discovery/rules.rs::p140_each_mutant_founds_a_second_cluster"],
    ),
    (
        "P140",
        "it acknowledges a message, loses its disk, finds the others empty, and founds again",
        &["tests/e2e/cluster/discovery.rs::p140_a_founder_serves_no_client_before_all_have_joined"],
    ),
    (
        "P141",
        "a stranger passes a proof on, or sends it back",
        &["crates/server/src/cluster/discovery/handshake.rs::p141_a_proof_is_of_no_use_in_another_role_or_connection"],
    ),
    (
        "P153",
        "a voter is removed, and commits wait for another site",
        &["crates/server/src/cluster/plan.rs::p153_a_standby_never_gets_a_vote"],
    ),
    (
        "P154",
        "a site that was only cut off comes back after the promotion, and books its messages again",
        &[
            "tests/e2e/cluster/second_site.rs::p154_a_distant_standby_never_votes_and_its_promotion_locks_out_the_old_site",
        ],
    ),
    (
        "P155",
        "a server starts on a part of its store",
        &["tests/e2e/cli/archive.rs::p155_an_archive_is_restored_whole_or_not_at_all"],
    ),
    (
        "P143",
        "a backup is restored beside its running cluster, and both deliver the same message",
        &["tests/e2e/cluster/discovery.rs::p143_a_backup_beside_its_running_cluster_serves_no_client"],
    ),
    (
        "P73",
        "a coordinator prepares a branch at the new leader and tells the old one to commit, which takes the unknown \
         branch for committed",
        &["absence-unasked"],
    ),
    (
        "P73",
        "a client asks the old leader for an outcome, and hears that a committed transaction never began",
        &["outcome-unasked"],
    ),
    (
        "P74",
        "the leader takes its clients for vanished (P22), and good messages become dead letters",
        &["sessions-end-first"],
    ),
    (
        "P78",
        "the leader checks certificates against a wrong date",
        &[
            "crates/server/src/cluster/report.rs::p78_a_clock_is_wrong_only_against_a_quorum_that_agrees",
            "crates/server/src/cluster/plan.rs::p78_p82_an_unfit_leader_transfers_only_to_a_fit_voter",
        ],
    ),
    (
        "P80",
        "the second leader to commit a branch finds neither the branch nor its marker row, and reports a hazard \
         that never was",
        &["reports-unapplied"],
    ),
    (
        "P81",
        "the new leader takes its predecessor for a copy, and everything in doubt stays locked",
        &["crates/drivers/tests/drivers/members.rs::p81_each_member_has_its_own_lock_in_postgres"],
    ),
    (
        "P81",
        "work stands still although two members reach the database",
        &["crates/server/src/cluster/reach/simulation.rs::p81_a_leader_without_its_database_hands_over"],
    ),
    (
        "P81",
        "members that can log in but fail as leaders pass the leadership around forever",
        &["crates/server/src/cluster/reach/simulation.rs::p81_the_leadership_does_not_flap"],
    ),
    (
        "S6",
        "a session opened yesterday keeps receiving messages for a user who has been removed",
        &["authorizes-only-at-connect", "skips-permission-check"],
    ),
    (
        "S3",
        "every account on the host is an administrator",
        &["tests/e2e/cli/network.rs::s3_another_unix_user_needs_a_key_on_loopback"],
    ),
    ("S25", "any user writes to the remote with this server's key", &["gives-outgoing-to-sender"]),
    (
        "S26",
        "an intern moves the cashier's note to a queue that only the cashier may write to",
        &["authorizes-first-sender"],
    ),
    ("S27", "a caller names `payouts`, and the first trigger of a chain permits the reply", &["authorizes-forwarder"]),
    ("S28", "one subscriber purges the messages that all others wait for", &["lets-subscribers-remove"]),
    ("S29", "a user goes on reading a remote's topic after the revocation", &["keeps-remote-subscriptions"]),
    ("S29", "an administrator leaves, and committed messages vanish", &["drops-withheld-copies"]),
    (
        "S29",
        "its user unsubscribes, and gets the remote's backlog",
        &["tests/e2e/passing_on.rs::s29_the_end_of_a_suspended_subscription_releases_and_drops_no_copy"],
    ),
    (
        "S30",
        "a user whose permission was revoked still writes there, by rejecting messages",
        &["keeps-dead-letter-setting"],
    ),
    ("S31", "a crash leaves a topic without its old subscriber and its new one", &["configures-in-parts"]),
    ("S31", "a change fails by itself, or meets another queue that has taken its id", &["configures-on-stale-state"]),
    ("S31", "two files each move a filter, and both subscribers get its messages", &["ignores-revision"]),
    ("S32", "somebody picks a colleague's name at the provider, and gets that user", &["identifies-by-name"]),
    ("S32", "a former operator keeps the permissions of `everyone`", &["admits-without-group"]),
    ("S33", "an older token restores a group that was taken away", &["believes-older-tokens"]),
    ("S33", "the key outlives the account", &["gives-keys-to-accounts"]),
    ("S48", "a new comment in the definitions admits a stolen key again", &["takes-revoked-keys"]),
    ("S49", "a removed user returns with a certificate that works", &["restores-bindings"]),
    (
        "S38",
        "a token that may only send purges the queue, after another has made the account an administrator",
        &["shares-groups-among-tokens"],
    ),
    (
        "S34",
        "a token that was given to another application opens the queues",
        &["tests/e2e/oidc/tokens.rs::s34_only_a_current_access_token_for_this_server_is_accepted"],
    ),
    (
        "S35",
        "an outage of the provider stops every client",
        &["tests/e2e/oidc/tokens.rs::s35_keys_follow_a_rotation_and_outlast_an_outage"],
    ),
    (
        "S36",
        "an outage of the provider turns good messages into dead letters",
        &["tests/e2e/oidc/sessions.rs::s36_a_session_lasts_as_long_as_it_is_renewed"],
    ),
    (
        "S37",
        "a link logs its reader in to somebody else's account",
        &["tests/oidc/test_providers.py::test_a_login_ends_only_in_its_own_browser"],
    ),
    (
        "S45",
        "whoever registers a client with a colleague's subject as its ID gets that user",
        &[
            "tests/e2e/oidc/providers.rs::s45_a_client_and_a_person_never_share_an_account_or_a_name",
            "tests/e2e/oidc/providers.rs::s45_bare_client_ids_last_until_they_are_turned_off_and_their_sessions_end_then",
        ],
    ),
    (
        "S46",
        "a substituted access token gives a login another person's groups",
        &["tests/e2e/oidc/logins.rs::s46_a_login_takes_claims_only_from_sources_with_its_subject"],
    ),
    ("P158", "a row commits that the promoted standby books again", &["applies-before-standby"]),
    ("P158", "a new leader acts on entries that the standby lacks", &["acts-ahead-of-standby"]),
    ("P158", "a send is acknowledged that no standby has", &["releases-at-epoch-end"]),
    (
        "P158",
        "a broken link stops production",
        &["tests/e2e/cluster/standby_wait.rs::p158_after_the_limit_commits_go_on_until_the_standby_has_caught_up"],
    ),
    (
        "P159",
        "a planned switch loses what the standby was behind",
        &["tests/e2e/cluster/standby_wait.rs::p159_a_clean_stop_waits_for_the_standby_without_the_flag"],
    ),
    (
        "P227",
        "a worker that is deployed before its queue dead-letters the backlog",
        &["crates/state-machine/tests/machine/abandoned.rs::p227_a_missing_queue_or_resource_makes_messages_wait"],
    ),
    (
        "P228",
        "a participant's outage dead-letters the messages that need it",
        &["tests/e2e/coordinator/outcomes.rs::p228_an_outage_that_the_coordinator_sees_counts_at_no_queue_manager"],
    ),
    (
        "Q84",
        "after each restart, a good message waits for a try of all broken ones",
        &["crates/queue/tests/queue/leader/schema.rs::q84_waits_survive_a_restart"],
    ),
    ("O1", "rows overtake each other", &["overtakes-batch"]),
    ("O3", "an INSERT opens every queue", &["drains-as-anyone"]),
    ("O3", "a user with `SetProperties` names a database of their own", &["redirects-outbox"]),
    ("O3", "a sender passes its message off as a row", &["trusts-row-header"]),
    (
        "O4",
        "a first deploy dead-letters what precedes its queues",
        &["tests/e2e/outbox/rows.rs::o4_rows_wait_for_their_queue_in_order"],
    ),
    ("O5", "a failover repeats messages, or a rollback loses them", &["forgets-sent-rows", "remembers-unsent-rows"]),
    ("O5", "old rows are sent before their loss is noticed", &["drains-unverified"]),
    ("O5", "a restore from an old backup repeats its rows", &["drains-beyond-rows"]),
    ("O8", "two servers split the rows of one key", &["tests/e2e/outbox/owner.rs::o8_a_table_has_one_owner"]),
    (
        "O9",
        "one uncommitted UPDATE stops all queues, or rows pass it",
        &["tests/e2e/outbox/rows.rs::o9_a_locked_row_holds_up_only_the_later_rows_of_its_key"],
    ),
    (
        "O10",
        "a committed row is deleted unsent",
        &["tests/e2e/outbox/rows.rs::o10_a_position_that_sqlite_repeats_loses_no_row"],
    ),
    (
        "O11",
        "a batch overtakes one whose trigger has crashed before its report",
        &["tests/e2e/connectors/table/kills.rs::o11_a_batch_does_not_overtake_that_of_another_trigger"],
    ),
    ("O12", "a failover repeats the messages of a trigger's last rows", &["forgets-table-rows"]),
    ("O12", "the rows are sent again before their loss is noticed", &["sends-rows-unverified"]),
    (
        "P231",
        "another server ships an order that the database lacks",
        &["tests/e2e/trigger/gone_orphans.rs::p231_a_remote_holds_forwarded_orphans_until_their_source_decides"],
    ),
    ("S15", "a crash keeps the change and loses the record", &["records-after-change"]),
    ("S18", "a signed order is sent again to another queue", &["admits-other-queues"]),
    ("S22", "a stolen access key is enough to forge orders", &["admits-any-key"]),
    ("S22", "the thief sends to another queue, and moves the message", &["moves-into-signed"]),
    (
        "S24",
        "a dead letter's error quotes the salary",
        &["tests/e2e/trigger/protection.rs::s24_no_plaintext_reaches_the_server_when_a_statement_fails"],
    ),
];

/// The sentence after each `*Else:*` of a page, with its rule. A rule is a list item with all of its indented lines.
fn failures(page: &str) -> Vec<(String, String)> {
    let first = |text: &str| text.split(". ").next().unwrap().trim_end_matches('.').to_owned();
    let words = |text: &str| first(&text.split_whitespace().collect::<Vec<_>>().join(" "));
    let mut failures = Vec::new();
    for item in page.split("\n- **").skip(1) {
        let name = item.split([' ', '*']).next().unwrap();
        let end = item.match_indices("\n\n").find(|&(at, _)| !item[at + 2..].starts_with(' '));
        let rule = end.map_or(item, |(at, _)| &item[..at]);
        failures.extend(rule.split("*Else:*").skip(1).map(|text| (name.to_owned(), words(text))));
    }
    failures
}

#[test]
fn every_else_of_the_rules_has_a_mutant_or_a_test() {
    let files = fs::read_dir("../../docs/internals/protocol").unwrap();
    let pages = files.map(|file| fs::read_to_string(file.unwrap().path()).unwrap());
    let documented: BTreeSet<_> = pages.flat_map(|page| failures(&page)).collect();
    let known: BTreeSet<_> = RULES.iter().map(|&(rule, words, _)| (rule.to_owned(), words.to_owned())).collect();
    let unmatched: Vec<_> = documented.symmetric_difference(&known).collect();
    assert!(unmatched.is_empty(), "only in the pages, or only in RULES: {unmatched:#?}");
}

fn exists(name: &str) -> bool {
    let Some((file, test)) = name.split_once("::") else { return Mutant::of_name(name).is_some() };
    let declaration = match file.rsplit('.').next() {
        Some("cs") => format!(" {test}("),
        Some("py") => format!("def {test}("),
        Some("ts") => format!("test(\"{test}"),
        _ => format!("fn {test}("),
    };
    fs::read_to_string(format!("../../{file}")).is_ok_and(|text| text.contains(&declaration))
}

#[test]
fn the_named_mutants_and_tests_exist() {
    for (rule, _, names) in RULES {
        let missing: Vec<&&str> = names.iter().filter(|name| !exists(name)).collect();
        assert_eq!(missing, Vec::<&&str>::new(), "{rule}");
    }
}
