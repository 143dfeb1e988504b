//! Runs a trigger's SQL statements for the messages of a batch, and classifies their failures (P22).

use std::sync::Arc;
use std::time::Duration;

use handfast_client::{Protection, Received, Transaction};
use handfast_db::sql::{Dialect, MessagePart, Obstacle, Parameter, Statement, obstacles};
use handfast_db::{Bound, Fault, JsonRows, Stopped, Time, Value, Wanted, code_only};
use handfast_protocol::limits::BODY_BYTES_MAX;
use handfast_protocol::{GlobalId, ResourceKind, ResourceName};
use tokio::time::{Instant, timeout_at};

use crate::field_types::FieldTypes;
use crate::message_parts::value_of;
use crate::runner::error::TriggerError;
use crate::runner::failure::{Failure, FailureKind};
use crate::runner::health::Dependency;
use crate::runner::limits::{BATCH_WITHIN, DELEGATED_WITHIN};
use crate::runner::observer::Reporter;
use crate::runner::opening::require_plaintext;
use crate::runner::reply::reply;
use crate::runner::work::{Plan, Progress};
use crate::{Database, Parameters, TriggerFileError};

/// The statements of a trigger file, parsed in the dialect of its database.
#[derive(Debug)]
pub struct Statements {
    database: Database,
    dialect: Dialect,
    statements: Vec<Statement>,
    obstacles: Vec<(usize, Obstacle)>,
    /// The values are decrypted, so only the codes of errors are reported (S24).
    pub hides_errors: bool,
}

/// The observer's statement for one message, with its values.
#[derive(Debug)]
pub struct Mark {
    statement: Arc<Statement>,
    values: Vec<Value<'static>>,
}

/// The time that the statements of a transaction may take. If those of a batch finish within the trigger's timeout, so
/// have those of each message.
#[derive(Debug, Clone, Copy)]
pub struct Limit {
    span: Duration,
    plan: Plan,
}

impl Limit {
    pub fn new(plan: Plan, messages: usize, is_delegated: bool) -> Limit {
        let most = match messages {
            1 if is_delegated => DELEGATED_WITHIN,
            1 => plan.timeout,
            _ => BATCH_WITHIN,
        };
        Limit { span: plan.timeout.min(most), plan }
    }

    fn exceeded(self) -> FailureKind {
        if self.span < self.plan.timeout {
            tracing::warn!("the statements took more than {:?}; running them again without counting", self.span);
            return FailureKind::Shortcut;
        }
        let error = format!("the statements did not finish within the trigger's timeout of {:?}", self.span);
        FailureKind::Cut { error }
    }
}

impl Statements {
    pub fn new(mut database: Database, dialect: Dialect) -> Result<Statements, TriggerFileError> {
        let statements = database.statements(dialect)?;
        for statement in &statements {
            for (place, inner) in
                statement.places.iter().filter_map(|place| Some((place, place.context.list.as_ref()?)))
            {
                if let Parameter { path, part: None } = &statement.parameters[place.parameter] {
                    database.types.entry(path.iter().chain(inner)).is_read_as_list = true;
                }
            }
        }
        Ok(Statements {
            obstacles: obstacles(dialect, &statements),
            statements,
            database,
            dialect,
            hides_errors: false,
        })
    }

    pub fn resource(&self) -> &ResourceName {
        &self.database.resource
    }

    /// The types that the file declares, and the lists that its statements read.
    pub fn types(&self) -> &FieldTypes {
        &self.database.types
    }

    pub fn is_odbc(&self) -> bool {
        self.dialect == Dialect::Odbc
    }

    pub fn is_empty(&self) -> bool {
        self.statements.is_empty()
    }

    /// The parameters that are fields of the body.
    pub fn parameters(&self) -> impl Iterator<Item = &Parameter> {
        self.statements.iter().flat_map(|statement| &statement.parameters).filter(|parameter| parameter.part.is_none())
    }

    /// The number of statements and values that each message is bound to.
    pub fn size(&self) -> usize {
        self.statements.iter().map(|statement| 1 + statement.parameters.len()).sum()
    }

    /// Asks the observer for the mark of each message.
    pub fn marks(&self, id: GlobalId, batch: &[Received], reporter: &Reporter) -> Result<Vec<Option<Mark>>, Failure> {
        let mut parsed: Option<(String, Arc<Statement>)> = None;
        let mark = |(index, message)| {
            let Some(mark) = reporter.mark_rows(id, message) else { return Ok(None) };
            let statement = match parsed.take().filter(|(sql, _)| *sql == mark.sql) {
                Some((_, statement)) => statement,
                None => Statement::parse(self.dialect, &mark.sql)
                    .map_err(|error| FailureKind::Message { error: error.to_string() }.at(index))?
                    .into(),
            };
            parsed = Some((mark.sql, Arc::clone(&statement)));
            Ok(Some(Mark { statement, values: mark.values.iter().map(|value| Value::string(value)).collect() }))
        };
        batch.iter().enumerate().map(mark).collect()
    }

    /// Appends the statements of one message to `bound`. `body` is present if there are [`Self::parameters`].
    pub fn bind<'b>(
        &'b self,
        (message, body): (&'b Received, Option<Parameters<'b>>),
        mark: Option<&'b Mark>,
        bound: &mut Vec<Bound<'b>>,
    ) -> Result<(), FailureKind> {
        let body = body.unwrap_or_else(Parameters::none);
        let body =
            body.with_optional(&self.database.optional).with_format(self.database.format).with_types(self.types());
        let value = |parameter: &Parameter| -> Result<Value<'b>, FailureKind> {
            let Some(part) = &parameter.part else { return Ok(body.for_statement(parameter)?) };
            if matches!(part, MessagePart::Body | MessagePart::Bytes) {
                require_plaintext(message)?;
            }
            Ok(value_of(part, message)?)
        };
        // The mark is the first statement, so that its locks show every worker that has begun.
        bound.extend(mark.map(|mark| Bound { statement: &mark.statement, values: mark.values.clone() }));
        for statement in &self.statements {
            bound.push(Bound { statement, values: statement.parameters.iter().map(value).collect::<Result<_, _>>()? });
        }
        Ok(())
    }

    pub async fn join(&self, transaction: &mut Transaction) -> Result<(), Failure> {
        Ok(self.check(transaction.database(self.resource().as_str()).await?.resource().kind)?)
    }

    /// Runs what [`Self::bind`] has collected, after [`Self::join`]. `marks` has an entry for each message. If the work
    /// `is_last`, the database may commit with it.
    pub async fn run(
        &self,
        transaction: &mut Transaction,
        (batch, bound, marks): (&[Received], &[Bound<'_>], &[Option<Mark>]),
        (limit, is_last): (Limit, bool),
        progress: &mut Option<Progress>,
    ) -> Result<(), Failure> {
        // The limit begins here, so it does not include the wait for a connection or for a turn at a SQLite file.
        let (began, is_batch, name) = (Instant::now(), marks.len() > 1, self.resource().as_str());
        let time = Time { until: began + limit.span, is_careful: limit.plan.is_careful };
        let done = if is_last {
            timeout_at(time.until, transaction.run_last(bound, is_batch, time)).await
        } else {
            let branch = transaction.database(name).await?;
            timeout_at(time.until, if is_batch { branch.run_batch(bound, time) } else { branch.run(bound, time) }).await
        };
        let (messages, done) = match done {
            Ok(Ok(())) => (marks.len(), Ok(())),
            Ok(Err(stopped)) => return Err(self.failure(stopped, batch, marks)),
            Err(_) => {
                let message =
                    self.locate(transaction.database(name).await?.finished(), marks).map(|(message, _)| message);
                // The time may have gone into the commit, which has a limit of its own when it is a separate step.
                let kind = if is_last { FailureKind::Shortcut } else { limit.exceeded() };
                (message.unwrap_or(marks.len()), Err(Failure { kind, message }))
            }
        };
        *progress = Some(Progress { messages, elapsed: began.elapsed() });
        done
    }

    /// Like [`Self::run`], but replies to each message with the rows of its last statement. Each reply is sent before the
    /// next message's statements run, so only one result is in memory.
    pub async fn run_and_reply(
        &self,
        transaction: &mut Transaction,
        (batch, bound, marks): (&[Received], &[Bound<'_>], &[Option<Mark>]),
        (wanted, protection, reporter): (Wanted, &Protection, &Reporter),
        limit: Limit,
        progress: &mut Option<Progress>,
    ) -> Result<(), Failure> {
        let (began, mut first) = (Instant::now(), 0);
        let time = Time { until: began + limit.span, is_careful: limit.plan.is_careful };
        for (index, (request, mark)) in batch.iter().zip(marks).enumerate() {
            let own = &bound[first..][..usize::from(mark.is_some()) + self.statements.len()];
            let mut rows = JsonRows::new(wanted, BODY_BYTES_MAX);
            let branch = transaction.database(self.resource().as_str()).await?;
            let Ok(done) = timeout_at(time.until, branch.run_for_rows(own, time, &mut rows)).await else {
                *progress = Some(Progress { messages: index, elapsed: began.elapsed() });
                return Err(limit.exceeded().at(index));
            };
            let in_batch = |stopped: Stopped| Stopped { index: stopped.index.map(|index| first + index), ..stopped };
            done.map_err(|stopped| self.failure(in_batch(stopped), batch, marks))?;
            reply(transaction, (protection, reporter), request, rows.into_json().map(Into::into))
                .await
                .map_err(|kind| kind.at(index))?;
            first += own.len();
        }
        *progress = Some(Progress { messages: batch.len(), elapsed: began.elapsed() });
        Ok(())
    }

    /// Rejects a statement that can never succeed on this kind of resource. The kind can change while the trigger runs.
    pub fn check(&self, kind: ResourceKind) -> Result<(), FailureKind> {
        self.obstacles.iter().try_for_each(|(index, obstacle)| match obstacle {
            Obstacle::NoPrepare(_) if kind.is_last_resource() => Ok(()),
            _ => Err(FailureKind::Fatal(self.database.refused(*index, obstacle.to_string()).into())),
        })
    }

    /// Returns the message that the bound statement at `index` belongs to, and its index in the trigger file unless it
    /// is a mark.
    fn locate(&self, mut index: usize, marks: &[Option<Mark>]) -> Option<(usize, Option<usize>)> {
        for (message, mark) in marks.iter().enumerate() {
            let marks = usize::from(mark.is_some());
            match index.checked_sub(marks + self.statements.len()) {
                Some(beyond) => index = beyond,
                None => return Some((message, index.checked_sub(marks))),
            }
        }
        None
    }

    fn failure(&self, stopped: Stopped, batch: &[Received], marks: &[Option<Mark>]) -> Failure {
        let Stopped { index, fault, mut error, has_ended, is_conflict } = stopped;
        let (message, statement) = index.and_then(|index| self.locate(index, marks)).unzip();
        // An error of the statement itself has nothing of the message, and the operator needs its text.
        if self.hides_errors && (fault != Fault::Statement || statement.flatten().is_none()) {
            error = code_only(&error);
        }
        if let Some(last) = message.filter(|_| has_ended && batch.len() > 1) {
            let ids: Vec<String> = batch[..=last].iter().map(|message| message.id.to_string()).collect();
            error += "; the rows of these messages may be committed: ";
            error += &ids.join(", ");
        }
        let kind = match (fault, statement.flatten()) {
            (Fault::Statement, Some(index)) if has_ended => {
                FailureKind::Fatal(self.database.refused(index, error).into())
            }
            (Fault::Statement, Some(index)) => {
                FailureKind::Fatal(TriggerError::Schema(self.database.refused(index, error)))
            }
            _ if is_conflict => FailureKind::Conflict { error },
            (Fault::Ambiguous, _) => FailureKind::Ambiguous { error },
            (Fault::Cut, _) => FailureKind::Cut { error },
            (Fault::Statement | Fault::Message | Fault::Unlisted, _) => FailureKind::Message { error },
            (_, _) => FailureKind::Unavailable { at: Dependency::Database, what: error },
        };
        // If the work of the earlier messages was committed, they must not be tried again.
        Failure { kind, message: message.filter(|_| !has_ended) }
    }
}
