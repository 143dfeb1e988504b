//! `handfast serve` and `handfast-coordinator serve`: the shell around the machine.
//!
//! ```text
//!  sessions, unary calls --> core thread (owns the Node and its store) --> proposer --> replica --> log thread
//!        ^                      |      ^                                                 |
//!        +------ answers -------+      +------------- committed entries <----------------+
//!                               +--> calls (drivers) --> answers back as events
//! ```
//!
//! The core thread is the only owner of state. Everything else holds channels to it; no lock is held over an await.

mod accounts;
mod answers;
mod authority;
mod availability;
mod backup;
mod backup_directory;
mod builder;
mod calls;
mod certificates;
mod commands;
mod connections;
mod convert;
mod core_thread;
mod data_directory;
mod descriptors;
mod door;
mod entry;
mod exposition;
mod flush;
mod front;
mod gateway;
mod grpc_tools;
mod handshakes;
mod histogram;
mod host_names;
mod http;
mod identity;
mod keys;
mod limits;
mod local_listener;
mod log_throttle;
mod metrics;
mod pem_files;
mod proposer;
mod remote_address;
mod remotes;
mod resource_manager;
mod role;
mod serve;
mod session;
mod sign_ins;
mod space;
mod strangers;
mod tls_error;
mod unary;
mod unread_body;
mod upgrade;
mod wall_clock;

pub use builder::ServerBuilder;
pub use data_directory::{DataDirectory, DirectoryError};
pub(crate) use door::TOO_MANY_CONNECTIONS;
pub(crate) use entry::{Arrival, Door, Entered};
pub(crate) use gateway::{Caller, Problem};
pub use host_names::{HostName, NotAHostName, PublicAddress};
pub use identity::Identity;
pub use limits::RESERVE_BYTES_MIN;
pub(crate) use remote_address::check_remote_address;
pub use role::Role;
pub use serve::{ServeError, ServeOptions, Server};
pub(crate) use session::Sessions;
pub use tls_error::TlsError;
pub use wall_clock::wall_clock;
