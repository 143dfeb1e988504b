//! `handfast crash-test` and `handfast demo`: crash tests with real processes.
//!
//! A server and a trigger process messages and write to a database while they are killed with SIGKILL. Every process
//! records its operations, and the checker verifies the combined history.
//!
//! - [`Settings`]: the workload, the database and the number of kills.
//! - [`Run`]: one run. `supervisor` starts and kills the processes, `sender` sends the messages, and [`audit`] reads
//!   the final state. With [`ClusterSettings`], `cluster` injects faults at the leader and `pace` releases the messages.
//! - [`Report`]: the result as text, JSON or HTML.
//! - [`plan`]: a test of an application that records nothing, which compares its results with and without kills.
//! - [`demo`]: a simpler run that compares the final state with the input file.
//!
//! To check the history of your own processes, use [`worker_recorder`], [`HistoryRecorder`], [`Database`], [`audit`]
//! and the [`checker`].
//!
//! ```text
//!  sender, supervisor -------------------.
//!  trigger -> WorkerRecorder -> files ---+-> History -> checker -> Report
//!  audit --------------------------------'
//! ```
//!
//! These tests do not cover power loss: written data survives SIGKILL whether or not it was fsynced.

mod acknowledgments;
pub mod audit;
mod cluster;
mod database;
pub mod demo;
mod error;
mod keys;
mod launcher;
pub mod limits;
mod messages;
mod pace;
pub mod plan;
mod process;
mod recorder;
mod remote;
mod report;
mod run;
mod sender;
mod settings;
mod supervisor;
mod way_back;
pub mod worker_recorder;

pub use database::Database;
pub use error::CrashTestError;
pub use handfast_checker as checker;
pub use launcher::{Launcher, is_free};
pub use recorder::HistoryRecorder;
pub use report::Report;
pub use run::{Progress, Run};
pub use settings::{ClusterSettings, Fault, Settings, Work, draw_seed};
