//! A23: transactions move tokens but never create them, like money in a bank test. The tokens left in queues and dead
//! letters equal those sent in minus those consumed, and each database holds the tokens that committed transactions
//! wrote to it. Not checked: the totals between two audits.

use super::Verdict;
use crate::analysis::{Analysis, OpResult, TransactionRecord};
use crate::history::Message;

pub fn check(analysis: &Analysis<'_>, verdict: &mut Verdict) {
    let made = analysis.plain_sends.iter().filter(|send| send.result == OpResult::Ok);
    let made: i128 =
        made.filter(|send| analysis.left.contains_key(send.queue)).map(|send| i128::from(send.message.tokens)).sum();
    if made == 0 {
        return;
    }
    let is_open = analysis.plain_sends.iter().any(|send| send.result == OpResult::Unknown);
    let committed = || analysis.transactions.values().filter(|record| record.is_committed());
    // A transaction without sends ends a chain, so the tokens that it took are gone.
    let spent: i128 = committed().filter(|record| record.sends.is_empty()).map(taken).sum();
    let plainly = analysis.receives.iter().filter(|one| one.transaction.is_none());
    let plainly: i128 = plainly.map(|one| i128::from(one.message.tokens)).sum();
    let tokens = |messages: &[Message]| messages.iter().map(|message| i128::from(message.tokens)).sum::<i128>();
    let left: i128 = analysis.left.values().map(|messages| tokens(messages)).sum();
    let dead_lettered: i128 =
        analysis.dead_letters.iter().map(|dead_letter| i128::from(dead_letter.message.tokens)).sum();
    if !is_open {
        let is_left = left + dead_lettered;
        let should = made - spent - plainly;
        verdict.check(is_left == should, || format!("{is_left} tokens are left in queues, and should be {should}"));
    }
    for resource in analysis.rows.keys() {
        let has: i128 = analysis.rows_of(resource).map(|row| i128::from(row.tokens)).sum();
        let committed = committed().filter(|record| !record.is_forced_at(resource));
        let writes = committed.flat_map(|record| &record.writes).filter(|write| write.resource == *resource);
        let given: i128 = writes.map(|write| i128::from(write.row.tokens)).sum();
        verdict.check(has == given, || format!("{resource} has {has} tokens, and was given {given}"));
    }
}

fn taken(record: &TransactionRecord<'_>) -> i128 {
    record.receives.iter().map(|receive| i128::from(receive.message.tokens)).sum()
}
