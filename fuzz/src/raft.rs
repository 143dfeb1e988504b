//! Fuzzes the decoders of the Raft requests and replies between members. Whatever decodes must survive a round trip.
//! Requests are not passed to Raft, because real ones come from an authenticated member.

use bytes::Bytes;
use handfast_replica::{reencode_reply, reencode_request};

use crate::again::same;

/// Reads the same bytes as each of them.
pub fn check(bytes: &[u8]) {
    let frame = Bytes::copy_from_slice(bytes);
    for reencode in [reencode_request, reencode_reply] {
        if let Ok(written) = reencode(&frame) {
            same(reencode(&written), &written);
        }
    }
}
