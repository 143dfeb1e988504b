//! Binds message values to the parameters of a trigger's statement in PostgreSQL.

mod array;
mod binding;
mod literal;
mod queries;
mod query;
mod search;

pub use queries::Queries;
pub use query::Query;
