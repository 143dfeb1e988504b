//! The values of a message in a trigger's statement, as PostgreSQL takes them.

mod array;
mod binding;
mod literal;
mod queries;
mod query;
mod search;

pub use queries::Queries;
pub use query::Query;
