//! Reads what users write for a trigger: the file, the statements in it, and the values that a message's body gives to
//! them.
//!
//! Nothing is run here. `trigger/runner` runs the statements.

mod encoding;
mod file;
mod limits;
mod parameters;
pub mod runner;

pub use file::{Database, TriggerFile, TriggerFileError};
pub use handfast_protocol::{DurationError, parse_duration};
pub use parameters::{ParameterError, Parameters};
