//! The Handfast wire protocol, shared by clients and servers.
//!
//! [`v1`] contains the protobuf messages and gRPC services generated from the `.proto` files, with conversions to and
//! from the types of `handfast-protocol`. Applications should normally use `handfast-client` instead.

#[allow(missing_debug_implementations, unreachable_pub, clippy::all, clippy::pedantic)]
pub mod v1 {
    tonic::include_proto!("handfast.v1");
}

/// The encoded descriptors of the `.proto` files, which servers publish through gRPC reflection.
pub const DESCRIPTORS: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/descriptors.bin"));

mod audit;
mod clock;
mod codec;
pub mod commit_headers;
mod commits;
mod convert;
mod delimited;
mod delivery_options;
mod directory;
mod entry;
mod http;
pub mod rollback_headers;
mod sent;

/// The highest protocol version that this crate supports. A client sends its version in `Hello`, and the server
/// responds with the lower of the two versions.
pub const VERSION: u32 = 27;

pub use clock::wall_clock;
pub use codec::{SparingCodec, SparingEncoder};
pub use convert::Malformed;
pub use delimited::{Delimited, HEARTBEAT, NO_PAGE_HEADER, SESSION_PATH, SESSION_PROTOCOL, from_no_page, local_name};
pub use delivery_options::{decode_class, decode_options, encode_class, encode_options};
pub use entry::{RENEWS_HEADER, ShownKey, TOKEN_BYTES_MAX, is_key, is_token, key_of};
pub use http::{LIVE_PATH, READY_PATH, TOO_MANY_CONNECTIONS};
