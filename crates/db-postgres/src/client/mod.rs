//! The client side: runs a transaction's statements and ends its branch.

mod blocked;
mod branch;
mod connection;
mod end;
mod execution;
mod fault;
mod pipeline;
#[cfg(test)]
mod pipeline_test;
mod pipelined_commits;
mod pool;
mod statement_errors;
mod type_checks;

pub use branch::{PostgresBranch, PostgresStatementError};
pub use connection::PostgresConnection;
pub use fault::{classify, postgres_text};
pub use pipeline::{Pipeline, PipelineClient};
pub use pool::{LentClient, PostgresPool};
