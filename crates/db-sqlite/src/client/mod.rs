//! A client's part: its work in a transaction, and the commit that decides.

mod branch;
mod connection;
mod fault;
mod mistake;
mod site;
mod thread;

pub use branch::{SqliteBranch, SqliteRow, SqliteStatementError};
pub use fault::blame_of_sqlite;
pub use site::{LentConnection, SqliteSite};
