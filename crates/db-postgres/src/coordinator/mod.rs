//! PostgreSQL in both of its parts: as last resource with a marker row, and with PREPARE TRANSACTION (design D7).
//!
//! The application works on its own connection. This module attaches, recovers, finishes and cleans up over connections of the
//! coordinator, so that recovery needs no application (D9).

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
