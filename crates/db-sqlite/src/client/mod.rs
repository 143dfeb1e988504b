//! The client side: runs a transaction's statements and ends its branch.

mod branch;
mod connection;
mod fault;
mod pool;
mod rows;
mod statement_errors;
mod thread;

pub use branch::{SqliteBranch, SqliteRow, SqliteStatementError};
pub use connection::SqliteConnection;
pub use fault::classify;
pub use pool::{LentConnection, SqlitePool};
pub use thread::Source;
