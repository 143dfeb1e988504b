//! Crash tests of real processes: a server and a trigger work on messages and a database while they are killed with SIGKILL. Then
//! the checker judges the history that all processes have written.
//!
//! - [`Settings`]: the work, the database and the number of kills.
//! - [`Run`]: a run, from an empty directory to the findings at the end. `stage` runs the processes, `sender` sends the messages,
//!   `database` is the one that the trigger writes to, and `audit` looks at the end.
//! - [`witness`]: the history that a worker writes in its own process.
//! - [`Report`]: the result, as text, JSON or a web page.
//!
//! If you run processes of your own, you can have them judged in the same way, with [`witness`], [`Chronicle`], [`Database`],
//! [`audit`] and the [`checker`].
//!
//! ```text
//!  sender, stage ----------------.
//!  trigger -> witness -> files ---+-> History -> checker -> Report
//!  audit ------------------------'
//! ```
//!
//! These tests do not cover power cuts. After SIGKILL everything that was written is still there, synced or not.

pub mod audit;
mod chronicle;
mod database;
pub mod demo;
mod error;
pub mod limits;
mod messages;
mod program;
mod remote;
mod report;
mod run;
mod sender;
mod settings;
mod stage;
pub mod witness;

pub use chronicle::Chronicle;
pub use database::Database;
pub use error::CrashTestError;
pub use handfast_checker as checker;
pub use program::{Program, is_free};
pub use report::Report;
pub use run::{Progress, Run};
pub use settings::{Settings, Work, draw_seed};
