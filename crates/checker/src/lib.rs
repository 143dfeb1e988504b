//! Checks the history of a test run against Handfast's guarantees, in the style of Jepsen. The simulation, the process
//! tests and users' own crash tests all write the same history format and are checked by the same properties.
//!
//! - [`history`]: the events and their JSON lines format.
//! - [`analysis`]: the same events, indexed by transaction, queue and database.
//! - [`properties`]: the properties that every run must satisfy, one per file, numbered as in
//!   docs/internals/testing.md.
//!
//! ```text
//!  JSON lines -> History -> Analysis -> properties -> Report
//! ```
//!
//! A property that the history never exercised does not count as satisfied: the report shows zero checks for it.

#![cfg_attr(not(test), deny(clippy::disallowed_types, clippy::disallowed_methods, clippy::disallowed_macros))]

pub mod analysis;
pub mod history;
pub mod properties;
mod report;
mod smallest;

pub use properties::check_history;
pub use report::{Report, Verdict, Violation};
pub use smallest::smallest;
