//! Fuzzes the decoders of log entries and commands. Whatever decodes must survive a round trip. Commands are not
//! applied, because real ones come from the server's own checksummed log.

use bytes::Bytes;
use handfast_access as access;
use handfast_coordinator as coordinator;
use handfast_queue as queue;
use handfast_state_machine::{decode_batch, encode_batch};

use crate::again::same;

/// Reads the same bytes as each of them.
pub fn check(bytes: &[u8]) {
    let bytes = Bytes::copy_from_slice(bytes);
    if let Ok(batch) = decode_batch(&bytes) {
        same(decode_batch(&encode_batch(&batch)), &batch);
    }
    if let Ok(command) = queue::decode_command(&bytes) {
        let mut written = Vec::new();
        queue::encode_command(&command, &mut written);
        same(queue::decode_command(&written.into()), &command);
    }
    if let Ok(command) = access::decode_command(&bytes) {
        let mut written = Vec::new();
        access::encode_command(&command, &mut written);
        same(access::decode_command(&written), &command);
    }
    if let Ok(command) = coordinator::decode_command(&bytes) {
        let mut written = Vec::new();
        coordinator::encode_command(&command, &mut written);
        same(coordinator::decode_command(&written), &command);
    }
}
