//! Statements as users write them: one statement, with named parameters, that neither begins nor ends a transaction.

mod columns;
mod comment;
mod control;
mod obstacle;
mod outline;
mod places;
mod scope;
mod statement;
mod words;

pub use columns::{ColumnSource, ColumnUse, TypeContext};
pub use control::{Dialect, Nature, TransactionControl, check};
pub use obstacle::{Obstacle, obstacles};
pub use places::{ParameterRole, StatementParameter};
pub use statement::{Parameter, Statement, StatementError};
pub use words::Words;
