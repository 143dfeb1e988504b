//! Each "Else:" sentence in docs/internals/protocol.md names the failure that a rule prevents. These tests check that
//! every such sentence has a mutant that causes the failure; `mutants.rs` proves that the mutant is detected.

use std::fs;

use handfast_simulation::plan::Mutant;

/// The rule, the fault that it prevents, and the mutants that cause this fault.
const RULES: [(&str, &str, &[&str]); 43] = [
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
        "P100",
        "an external transaction manager rolls back the queue work of a marker transaction, and the row is written \
         twice",
        &["ends-for-anybody"],
    ),
    (
        "P17",
        "a message expires between PREPARE and the decision, so both its dead letter and its row exist",
        &["expires-held"],
    ),
    (
        "P19",
        "a later transaction overtakes one that was already reported as committed, so messages are out of order and \
         a client cannot find what it just committed",
        &["notifies-out-of-order", "responds-before-services"],
    ),
    ("P22", "PostgreSQL is down for five retries, and a valid order is dead-lettered", &["blames-for-outages"]),
    ("P103", "one message that its consumer cannot handle blocks the queue forever", &["ignores-unknown-causes"]),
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
    ("Q17", "the second message of a key finds nothing in front of it", &["passes-retrying-key"]),
    ("Q18", "the first message is dead-lettered, and its key stands still forever", &["stalls-key"]),
    ("Q19", "the older messages are in no index, and are never received", &["reorders-non-empty"]),
    (
        "Q27",
        "the first message of a key inserts a row in two phases, and the second message's update finds no row",
        &["releases-key-early"],
    ),
    ("Q30", "one bad message takes 99 good ones to the dead letters", &["batches-failed"]),
    (
        "Q20",
        "a client retries a send that a full queue refused and is told that it was already sent, although no \
         message exists",
        &["remembers-refusals"],
    ),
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
    (
        "P39",
        "the destination queue has capacity for half of an order, and a consumer processes that half",
        &["splits-bundles"],
    ),
    (
        "S6",
        "a session opened yesterday keeps receiving messages for a user who has been removed",
        &["authorizes-only-at-connect", "skips-permission-check"],
    ),
    (
        "S25",
        "the first sender can read and purge everything that other users send to that queue",
        &["gives-outgoing-to-sender"],
    ),
];

/// The text after each `*Else:*`, with its rule.
fn told() -> Vec<(String, String)> {
    let text = fs::read_to_string("../../docs/internals/protocol.md").unwrap();
    let rules = text.split_once("## Rules").unwrap().1;
    let first = |text: &str| text.split(". ").next().unwrap().trim_end_matches('.').to_owned();
    let words = |text: &str| first(&text.split_whitespace().collect::<Vec<_>>().join(" "));
    let mut told = Vec::new();
    for rule in rules.split("\n- **").skip(1) {
        let name = rule.split([' ', '*']).next().unwrap();
        let rule = rule.split("\n\n").next().unwrap();
        told.extend(rule.split("*Else:*").skip(1).map(|text| (name.to_owned(), words(text))));
    }
    told
}

#[test]
fn every_else_of_the_rules_has_a_mutant() {
    let known = RULES.map(|(rule, words, _)| (rule.to_owned(), words.to_owned()));
    assert_eq!(told(), known);
}

#[test]
fn the_named_mutants_exist() {
    for (rule, _, mutants) in RULES {
        let missing: Vec<&&str> = mutants.iter().filter(|name| Mutant::of_name(name).is_none()).collect();
        assert_eq!(missing, Vec::<&&str>::new(), "{rule}");
    }
}
