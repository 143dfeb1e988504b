//! A throwaway PostgreSQL server for tests, benchmarks and the demo. It uses the installed binaries, a temporary
//! directory and a free loopback port. It starts in about a second and can be killed at any moment. Never use it for
//! data that you want to keep.
//!
//! ```no_run
//! use handfast_temp_postgres::{Options, PostgresServer};
//!
//! let mut server = PostgresServer::start(Options::default())?;
//! let url = server.url(); // connect and run queries
//! server.kill(); // SIGKILL to all its processes
//! server.restart()?; // same directory and port; runs crash recovery
//! # Ok::<(), handfast_temp_postgres::PostgresError>(())
//! ```
//!
//! PostgreSQL refuses to run as root. Under root, the server runs as the user `postgres`, or as `nobody` if there is no
//! such user.

mod account;
mod binaries;
mod cluster;
mod error;
mod limits;
mod orphan_guard;
mod postmaster;
mod server;

pub use account::Account;
pub use cluster::{copy, run};
pub use error::PostgresError;
pub use orphan_guard::OrphanGuard;
pub use server::{Options, PostgresServer, free_port};
