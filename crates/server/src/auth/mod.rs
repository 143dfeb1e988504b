//! Authentication: keys, client certificates and console sessions.

pub mod authenticator;
pub mod console_sessions;
pub mod keys;
