//! Lightweight analysis of user SQL. Finds named parameters and the columns they refer to, and rejects text that is not
//! a single statement or that would end the transaction.

mod columns;
mod comment;
mod control;
mod expected;
mod obstacle;
mod outline;
mod places;
mod scope;
mod statement;
mod words;

pub use columns::{ColumnSource, ColumnUse, TypeContext};
pub use control::{Dialect, Nature, TransactionControl, check};
pub use expected::Expected;
pub use obstacle::{Obstacle, obstacles};
pub use places::{ParameterRole, StatementParameter};
pub use statement::{MessagePart, Parameter, Statement, StatementError};
pub use words::Words;
