//! Runs a trigger's SQL statements for one message, and classifies their failures (P22).

use std::time::Duration;

use crate::{Database, Parameters, TriggerFileError};
use handfast_client::{Received, Transaction};
use handfast_db::sql::{Dialect, Obstacle, Parameter, Statement, obstacles};
use handfast_db::{Bound, Fault, Stopped, Time, Value};
use handfast_protocol::{ResourceKind, ResourceName};
use tokio::time::{Instant, timeout_at};

use crate::runner::health::Dependency;
use crate::runner::observer::{MarkStatement, Reporter};
use crate::runner::work::FailureKind;

/// The statements of a trigger file, parsed in the dialect of its database.
#[derive(Debug)]
pub struct Statements {
    database: Database,
    dialect: Dialect,
    statements: Vec<Statement>,
    obstacles: Vec<(usize, Obstacle)>,
}

/// The time that the statements of one message may take.
#[derive(Debug, Clone, Copy)]
pub struct Limit {
    span: Duration,
    /// The previous attempt did not finish, so this attempt diagnoses the cause.
    is_careful: bool,
}

impl Limit {
    pub fn new(span: Duration, is_careful: bool) -> Limit {
        Limit { span, is_careful }
    }
}

impl Statements {
    pub fn new(database: Database, dialect: Dialect) -> Result<Statements, TriggerFileError> {
        let statements = database.statements(dialect)?;
        Ok(Statements { obstacles: obstacles(dialect, &statements), statements, database, dialect })
    }

    pub fn resource(&self) -> &ResourceName {
        &self.database.resource
    }

    pub fn is_empty(&self) -> bool {
        self.statements.is_empty()
    }

    pub async fn run(
        &self,
        transaction: &mut Transaction,
        message: &Received,
        limit: Limit,
        reporter: &Reporter,
    ) -> Result<(), FailureKind> {
        let mark = reporter.mark_rows(transaction.id(), message).map(|mark| self.parse(&mark)).transpose()?;
        let needs_body = self.statements.iter().any(|statement| !statement.parameters.is_empty());
        let parameters = if needs_body {
            Some(Parameters::parse(&message.body)?.with_optional(&self.database.optional))
        } else {
            None
        };
        let values = |wanted: &[Parameter]| match &parameters {
            Some(parameters) => parameters.values(wanted),
            None => Ok(Vec::new()),
        };
        // The mark is the first statement, so that its locks show every worker that has begun.
        let mut bound = Vec::with_capacity(self.statements.len() + 1);
        if let Some((statement, values)) = &mark {
            bound.push(Bound { statement, values: values.clone() });
        }
        // All values are looked up before the database gets any statement.
        for statement in &self.statements {
            bound.push(Bound { statement, values: values(&statement.parameters)? });
        }
        let branch = transaction.database(self.resource().as_str()).await?;
        self.check(branch.resource().kind)?;
        // The limit begins here, so it does not include the wait for a connection or for a turn at a SQLite file.
        let time = Time { until: Instant::now() + limit.span, is_careful: limit.is_careful };
        let Ok(done) = timeout_at(time.until, branch.run(&bound, time)).await else {
            let error = format!("the statements did not finish within the trigger's timeout of {:?}", limit.span);
            return Err(FailureKind::Cut { error });
        };
        let marks = usize::from(mark.is_some());
        done.map_err(|stopped| self.failure(stopped, marks))
    }

    /// Rejects a statement that can never succeed on this kind of resource. The kind can change while the trigger runs.
    fn check(&self, kind: ResourceKind) -> Result<(), FailureKind> {
        self.obstacles.iter().try_for_each(|(index, obstacle)| match obstacle {
            Obstacle::NoPrepare(_) if kind.is_last_resource() => Ok(()),
            _ => Err(FailureKind::Fatal(self.database.refused(*index, obstacle.to_string()).into())),
        })
    }

    fn parse(&self, mark: &MarkStatement) -> Result<(Statement, Vec<Value<'static>>), FailureKind> {
        let statement = Statement::parse(self.dialect, &mark.sql);
        let statement = statement.map_err(|error| FailureKind::Message { error: error.to_string() })?;
        Ok((statement, mark.values.iter().map(|value| Value::string(value)).collect()))
    }

    /// `marks` is the number of statements that were put before those of the trigger file.
    fn failure(&self, Stopped { index, fault, error }: Stopped, marks: usize) -> FailureKind {
        match (fault, index.and_then(|index| index.checked_sub(marks))) {
            (Fault::Statement, Some(index)) => FailureKind::Fatal(self.database.refused(index, error).into()),
            (Fault::Cut, _) => FailureKind::Cut { error },
            (Fault::Statement | Fault::Message | Fault::Unlisted, _) => FailureKind::Message { error },
            (_, _) => FailureKind::Unavailable { at: Dependency::Database, what: error },
        }
    }
}
