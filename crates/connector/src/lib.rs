//! The traits that connect a trigger to another system, and the code that their implementations share.
//!
//! ```text
//! action      hands a queue's message to another system
//! source      takes messages from another system, which is then told to drop them
//! run         the server, the stop signal and the counters of a running source
//! guarantee   what a connector promises
//! backoff     the waits while a system is unavailable
//!
//! setting     errors in a section of a trigger file
//! endpoint    the URL, the credentials and the TLS of a connection
//! secret      passwords and tokens
//! ```

mod action;
mod backoff;
mod endpoint;
mod guarantee;
pub mod limits;
mod run;
mod secret;
mod setting;
mod source;

pub use action::{Action, Delivery, Outcome, excerpt};
pub use async_trait::async_trait;
pub use backoff::Backoff;
pub use endpoint::{Endpoint, EndpointKeys, Schemes, Security, Stream};
pub use guarantee::Guarantee;
pub use run::{Run, Tally};
pub use secret::Secret;
pub use setting::{Field, SettingError, parse_duration_up_to, parse_field, parse_interval, read_pem};
pub use source::{Incoming, Original, Source, SourceError, Stopped, TransactionalSource, Verdict, once_id};
pub use toml::Spanned;
