//! Key pairs, and the signing and encryption of messages: ECDSA with P-256 and SHA-256, and HPKE (RFC 9180).
//! `docs/internals/formats.md` has the bytes, which the clients in other languages produce too.
//!
//! A sender applies a [`Protection`]. A receiver calls [`verify`] or [`TrustedKeys::verify`], and then [`decrypt`].

mod encryption;
mod key_files;
mod key_schedule;
mod keys;
mod pem;
mod protection;
mod signature;
mod trusted_keys;

pub use encryption::{BadEncryption, ENCRYPTION_OVERHEAD, decrypt};
pub use key_files::{KeyFileError, create_key_files};
pub use keys::{KeyError, PrivateKey, PublicKey};
pub use protection::Protection;
pub use signature::{BodyDigest, Signed, Signer, digest, verify};
pub use trusted_keys::TrustedKeys;
