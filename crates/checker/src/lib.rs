//! Judges a run by its history. It does not know how a run is made. The simulation, tests of real processes and a user's own
//! crash tests all write the same lines, and the same properties judge them all.
//!
//! - [`history`]: the lines and their content.
//! - [`account`]: the same content, sorted by transaction, queue and database.
//! - [`properties`]: the rules that every run must keep, each in a file of its own. Their numbers are those of
//!   docs/testing.md.
//!
//! ```text
//!  lines -> History -> Account -> properties -> Report
//! ```
//!
//! A property that the history gave nothing to judge does not count as kept. The report says that it was not judged.

#![cfg_attr(not(test), deny(clippy::disallowed_types, clippy::disallowed_methods, clippy::disallowed_macros))]

pub mod account;
pub mod history;
pub mod properties;
mod report;
mod smallest;

pub use properties::judge;
pub use report::{Report, Verdict, Violation};
pub use smallest::smallest;
