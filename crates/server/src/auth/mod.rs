//! Authentication with API keys, tokens, client certificates and console sessions. Start at [`authenticator`].
//!
//! Authorization happens later, in the leader, according to [`handfast_state_machine::policy`].

pub mod authenticator;
pub mod console_sessions;
pub mod keys;
pub mod oidc;
pub(crate) mod signatures;
