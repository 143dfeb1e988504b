//! Seeds for `raft`: each request and reply between members. They are spelled out, because members of different
//! versions must agree on these bytes (P31).

use bytes::Bytes;
use handfast_replica::{reencode_reply, reencode_request};

use super::{Seed, seed};

/// Term 3, for member 2, granted by a quorum.
const VOTE: &[u8] = &[3, 2, 1];
const NO_LOG_ID: &[u8] = &[0];
/// Term 2, index 6.
const LOG_ID: &[u8] = &[1, 2, 6];

/// Each message begins with the format's version and its variant.
pub fn seeds() -> Vec<Seed> {
    let requests = [
        ("heartbeat", [&[1, 0], VOTE, NO_LOG_ID, NO_LOG_ID].concat()),
        ("append", [&[1, 0], VOTE, LOG_ID, LOG_ID, &entries()].concat()),
        ("pre_vote", [&[1, 1], VOTE, LOG_ID, &[1, 0]].concat()),
        ("vote_after_transfer", [&[1, 1], VOTE, LOG_ID, &[0, 1]].concat()),
        ("transfer", [&[1, 2], VOTE, &[5], LOG_ID].concat()),
    ];
    let replies = [
        ("done", vec![1, 0]),
        ("conflict", vec![1, 1]),
        ("higher_vote", [&[1, 2], VOTE].concat()),
        ("voted", [&[1, 3], VOTE, LOG_ID, &[1]].concat()),
        ("unavailable", vec![1, 4]),
    ];
    for (name, frame) in &requests {
        assert_eq!(reencode_request(&Bytes::from(frame.clone())).unwrap(), frame[..], "{name}");
    }
    for (name, frame) in &replies {
        assert_eq!(reencode_reply(&Bytes::from(frame.clone())).unwrap(), frame[..], "{name}");
    }
    requests.into_iter().chain(replies).map(|(name, frame)| seed("raft", name, frame)).collect()
}

/// The entries 7 to 10 of term 3: a blank one, a payload, a sole voter, and a change to three voters with descriptions.
fn entries() -> Vec<u8> {
    let entries: [&[u8]; 4] = [
        &[1, 0, 3, 7],
        &[1, 1, 3, 8, b'h', b'i'],
        &[1, 2, 1, 1, 2, 1, 2, 3, 9],
        &[2, 2, 2, 1, 2, 3, 2, 4, 5, 3, 2, 4, 5, 3, 10, 3, 1, b'a', 1, b'b', 1, b'c'],
    ];
    entries.iter().flat_map(|entry| [&u32::try_from(entry.len()).unwrap().to_le_bytes(), *entry].concat()).collect()
}
