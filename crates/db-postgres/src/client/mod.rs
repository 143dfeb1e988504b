//! A client's part: its work in a transaction, and the commit that decides.

mod blocked;
mod branch;
mod connection;
mod end;
mod fault;
mod mistake;
mod site;

pub use branch::{PostgresBranch, PostgresStatementError};
pub use fault::{blame_of, postgres_text};
pub use site::{LentClient, PostgresSite};
