//! The .proto files, the code that is generated from them, and the conversions to and from the types of `handfast-protocol`
//! that clients and servers share.

#[allow(missing_debug_implementations, unreachable_pub, clippy::all, clippy::pedantic)]
pub mod v1 {
    tonic::include_proto!("handfast.v1");
}

/// The compiled .proto files. Servers show them to tools by gRPC reflection.
pub const DESCRIPTORS: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/descriptors.bin"));

mod codec;
mod convert;
mod delimited;
mod entry;
mod sent;

/// The version of the protocol that is spoken here. A client says its own in `Hello`; the server answers with the lower one of both.
pub const VERSION: u32 = 7;

pub use codec::{SparingCodec, SparingEncoder};
pub use convert::Malformed;
pub use delimited::{Delimited, HEARTBEAT, NO_PAGE_HEADER, SESSION_PATH, SESSION_PROTOCOL, from_no_page, local_name};
pub use entry::{ShownKey, is_key, key_of};
