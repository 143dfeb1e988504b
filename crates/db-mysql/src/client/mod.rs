//! A client's part: its work in a transaction, and the commit that decides.

mod auto_increment;
mod blocked;
mod branch;
mod column_types;
mod connection;
mod end;
mod site;

pub use branch::{MysqlBranch, MysqlStatementError};
pub use site::{LentConn, MysqlSite};
