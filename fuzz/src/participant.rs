//! Fuzzes the answers of a participant, using the input as their body.

use handfast_drivers::participant::answers::Answer;

pub fn check(bytes: &[u8]) {
    let answer = Answer { status: 200, body: bytes.to_vec() };
    let meanings = [answer.vote().is_some(), answer.branches().is_some(), answer.stored().is_some()];
    assert!(meanings.iter().filter(|has| **has).count() <= 1, "an answer has two meanings");
    if let Some(Some(stored)) = answer.stored() {
        let again = Answer { status: 200, body: stored.to_string().into_bytes() };
        assert_eq!(again.stored(), Some(Some(stored)));
    }
    let shown = answer.to_string();
    assert!(shown.len() < 1_000 && !shown.contains(char::is_control), "an error is not one short line");
    let failed = Answer { status: 500, ..answer };
    assert!(failed.vote().is_none() && failed.branches().is_none() && failed.stored().is_none());
}
