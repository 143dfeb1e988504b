//! A private PostgreSQL server for tests and comparisons. It uses the system's binaries, a temporary directory and a free port on
//! loopback. It starts in about a second, and a test may kill it at any moment. Never use it for data that you want to keep.
//!
//! ```no_run
//! use handfast_private_postgres::{Options, PostgresServer};
//!
//! let mut server = PostgresServer::start(Options::default())?;
//! let url = server.url(); // connect, work
//! server.kill(); // every process of it, as `kill -9` does
//! server.restart()?; // the same directory and the same port: it recovers from its log
//! # Ok::<(), handfast_private_postgres::PostgresError>(())
//! ```
//!
//! PostgreSQL refuses to run as root. If you are root, the server runs as the user `postgres`, or as `nobody` if there is no such
//! user.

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
