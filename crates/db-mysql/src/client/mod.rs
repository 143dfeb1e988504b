//! The client side: runs a transaction's statements and ends its branch.

mod auto_increment;
mod blocked;
mod branch;
mod column_types;
mod connection;
mod end;
mod pipeline;
mod pipelined_commits;
mod pool;
mod prepare;

pub use branch::{MysqlBranch, MysqlStatementError};
pub use connection::MysqlConnection;
pub use pool::{LentConn, MysqlPool};
