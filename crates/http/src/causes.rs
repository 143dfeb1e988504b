//! The database errors in the body of a rollback, from which the server decides the blame (P170).

use handfast_wire::v1;
use handfast_wire::v1::database_error::{Condition, Step};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// What a database's driver has reported. Omit what the driver does not provide.
#[derive(Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields, default)]
pub struct DatabaseError {
    condition: ErrorCondition,
    /// `postgres`, `mysql` or `sqlite`. Otherwise the server goes by the kind of `resource`.
    database: String,
    /// The transaction's database from which the error may come.
    resource: String,
    sqlstate: String,
    /// The database's own error number, in decimal.
    number: String,
    /// The function inside PostgreSQL that has raised the error.
    routine: String,
    /// The database's primary message, which the server does not store.
    message: String,
    step: ErrorStep,
}

/// Whose statement has failed.
#[derive(Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum ErrorStep {
    /// The program's.
    #[default]
    Work,
    /// The `sql` of the enlist.
    Open,
    /// The `sql` of the prepare.
    Commit,
    /// `undo`.
    RollBack,
}

#[derive(Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum ErrorCondition {
    #[default]
    Answered,
    Connection,
    Timeout,
    BadValue,
    Oversized,
    /// An optimistic lock has failed.
    Conflict,
}

impl DatabaseError {
    pub fn is_of_rollback(&self) -> bool {
        matches!(self.step, ErrorStep::RollBack)
    }
}

impl From<DatabaseError> for v1::DatabaseError {
    fn from(error: DatabaseError) -> v1::DatabaseError {
        let DatabaseError { condition, database, resource, sqlstate, number, routine, message, step } = error;
        let step = match step {
            ErrorStep::Work => Step::Work,
            ErrorStep::Open => Step::Open,
            ErrorStep::Commit => Step::Commit,
            ErrorStep::RollBack => Step::RollBack,
        };
        let condition = match condition {
            ErrorCondition::Answered => Condition::Answered,
            ErrorCondition::Connection => Condition::Connection,
            ErrorCondition::Timeout => Condition::Timeout,
            ErrorCondition::BadValue => Condition::BadValue,
            ErrorCondition::Oversized => Condition::Oversized,
            ErrorCondition::Conflict => Condition::Conflict,
        };
        v1::DatabaseError {
            condition: condition.into(),
            database,
            resource,
            sqlstate,
            number,
            routine,
            message,
            step: step.into(),
            withheld: false,
        }
    }
}
