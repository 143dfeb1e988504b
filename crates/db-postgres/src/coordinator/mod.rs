//! The coordinator's drivers for PostgreSQL, as a last resource and with PREPARE TRANSACTION (D7).
//!
//! They attach, recover, complete and clean up over the coordinator's own connections, so recovery does not depend on
//! the application (D9).

mod address;
mod examination;
mod failure;
mod installation;
mod marker;
mod presence;
mod session;
mod shared;
mod sighting;
mod tables;
mod two_phase;

pub use address::{AddressRefused, PostgresAddress};
pub use examination::examine;
pub use failure::postgres_words;
pub use installation::install;
pub use marker::PostgresMarker;
pub use sighting::sight;
pub use two_phase::PostgresTwoPhase;
