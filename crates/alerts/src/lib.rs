//! The alerts that the console and `handfast status` show. They are derived from what a client sees, so this crate does
//! not need the server.

mod alerts;
mod clock_alerts;
pub mod dead_letters;
mod directory;
pub mod directory_alerts;
pub mod format;
pub mod limits;
mod problems;
pub mod reports;

pub use alerts::{
    Alert, LISTED_OF_KIND, LOCKED_FOR, Observed, REFUSED_WITHIN, Remedy, Urgency, alerts, describe_stall,
    has_lost_commits, sentence, suspended_count,
};
pub use directory::Directory;
pub use problems::{LATEST_QUEUE, Problems, in_doubt};
