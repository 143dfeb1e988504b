//! The coordinator's drivers for PostgreSQL, as a last resource and with PREPARE TRANSACTION (D7).
//!
//! They attach, recover, complete and clean up over the coordinator's own connections, so recovery does not depend on
//! the application (D9).

mod address;
mod branch_status;
mod early;
mod examination;
mod failure;
mod installation;
mod instance_lock;
mod marker;
mod repair;
pub(crate) mod send_locks;
mod session;
mod shared;
mod standbys;
mod tables;
mod two_phase;
mod writable;

pub use address::{AddressRefused, PostgresAddress};
pub use branch_status::{branch_status, prepared_branches};
pub use early::{anchor_sql, join_probe, within_sql};
pub use examination::examine;
pub use failure::postgres_words;
pub use installation::install;
pub use marker::PostgresMarker;
pub use repair::{drop_views, repair};
pub use tables::setup_sql;
pub use two_phase::PostgresTwoPhase;
