//! Each "Else:" sentence in docs/internals/protocol.md names the failure that a rule prevents. These tests check that
//! every such sentence has a mutant that causes the failure; `mutants.rs` proves that the mutant is detected.

use std::fs;

use handfast_simulation::plan::Mutant;

/// The rule, the fault that it prevents, and the mutants that cause this fault.
const RULES: [(&str, &str, &[&str]); 36] = [
    ("P1", "a late message about an old transaction ends a new one", &["names-again"]),
    (
        "P2",
        "leader 1 proposes a decision and does not learn its fate; leader 2 sweeps the transaction; the decision is proposed \
         again: message consumed, row rolled back",
        &["applies-stale-epochs"],
    ),
    ("P3", "a staging copy rolls back production's branches", &["adopts-unasked"]),
    ("P3", "an old `committed` row decides a new transaction of the same number", &["names-again"]),
    (
        "P4",
        "a clock is set back by an hour, and for that hour nothing expires, times out or is swept",
        &["stands-still"],
    ),
    (
        "P6",
        "a message is consumed, and its row was rolled back without a word",
        &["takes-rollback-for-commit", "goes-on-after-error"],
    ),
    ("P8", "a client stopped for an hour prepares long after the recovery scan, and its locks stay", &["sweeps-once"]),
    ("P8", "so do those of a backend that runs PREPARE when its connection is gone", &["sweeps-once"]),
    ("P10", "the shipment is visible before the order's row", &["shows-held-sends"]),
    (
        "P11",
        "the queue is told \"rolled back\" while the row is committed",
        &["presumes-delegated", "takes-silence-for-rollback"],
    ),
    (
        "P11",
        "somebody else reports a commit: the message is consumed, and its row rolls back",
        &["believes-anybody", "commits-for-anybody"],
    ),
    (
        "P12",
        "a row is seen that a power cut then takes away",
        &["trusts-visible-row", "takes-doubt-for-rollback", "takes-unreachable-for-rollback"],
    ),
    (
        "P13",
        "one of them turns it off inside of COMMIT, the client is told committed, and the power fails",
        &["decides-without-flush"],
    ),
    (
        "P48",
        "a deadlock rolls everything back, the next statement commits by itself, and the marker row says \"committed\" over half \
         of the work",
        &["trusts-any-transaction", "writes-outside"],
    ),
    ("P49", "the power fails, the binary log lacks the transaction, and recovery rolls it back", &["marks-unflushed"]),
    (
        "P100",
        "it rolls back the queues' half of a marker transaction, and the row is written twice",
        &["ends-for-anybody"],
    ),
    (
        "P17",
        "expiry takes a message between PREPARE and the decision: dead letter and row both exist",
        &["expires-held"],
    ),
    (
        "P19",
        "a transaction was answered, and the next one overtakes it: order is inverted, and nobody finds what he was told of",
        &["tells-out-of-order", "answers-before-services"],
    ),
    ("P22", "PostgreSQL is down for five retries and a good order is dead", &["blames-for-outages"]),
    ("P103", "one message that its consumer cannot handle stops the queue for ever", &["ignores-unknown-causes"]),
    ("P24", "another input under the same name passes for sent", &["takes-any-stream"]),
    (
        "Q1",
        "an operator lowers the quota between PREPARE and the decision, and phase two is refused: the row is there, and the \
         shipment is not",
        &["refuses-prepared-when-full"],
    ),
    (
        "Q5",
        "message 5 is refused because the queue is full, a consumer takes a message away, and message 6 stands before 5",
        &["overtakes-refusal"],
    ),
    ("Q9", "a move is killed half way and run again, and half of the orders come twice", &["moves-in-two"]),
    (
        "Q13",
        "a cancel is prepared together with its row \"cancelled\", the message becomes due and is handed out, and then the cancel commits",
        &["delivers-cancelled"],
    ),
    ("Q20", "the queue is full, and the client repeats its send", &["remembers-refusals"]),
    (
        "Q10",
        "somebody deletes the queue that takes the dead letters of the orders, and the next bad order is gone",
        &["drops-without-target"],
    ),
    (
        "P32",
        "its time runs out at the source while it lies in the far side's log, and it is both delivered and dead",
        &["ends-what-is-on-its-way"],
    ),
    (
        "P33",
        "a machine that was set back to a snapshot gives the same numbers to other orders, and these are thrown away as old",
        &["numbers-without-leadership"],
    ),
    (
        "P34",
        "a source is killed and does not know what had left, and a delivered message expires",
        &["leaves-uncleared"],
    ),
    ("P35", "the far side is killed between the two, and the order is there twice", &["arrives-in-two"]),
    (
        "P36",
        "a full queue refuses the first message for now, takes the second one, and throws the first away as old",
        &["takes-gaps", "takes-delivered-for-new"],
    ),
    (
        "P37",
        "the queue was missing, the answer is lost, somebody creates the queue, the repetition is told \"reached\", and the source \
         removes a message that nobody has",
        &["forgets-refusals"],
    ),
    ("P39", "the far queue has room for half of an order, and a reader works with that half", &["splits-bundles"]),
    (
        "S6",
        "a session of yesterday goes on receiving for a user that has left",
        &["judges-at-the-door", "forgets-a-right"],
    ),
    ("S25", "whoever sends first reads and purges what all others send there", &["gives-outgoing-to-sender"]),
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
