//! Fills in the server's script (P240), and collects the errors of its statements for the server to judge (P170).

use std::error::Error;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use handfast_db::fill;
use handfast_db::script::ScriptFault;
use handfast_drivers::databases;
use handfast_protocol::{GlobalId, Resource};
use handfast_wire::v1;
use handfast_wire::v1::database_error::{Condition, Step};

use crate::branch::joined::Isolation;
use crate::transaction::causes::{causes, is_timeout, reported_text};

/// Returns the script for one transaction.
pub(crate) fn filled(script: &v1::Script, id: GlobalId, left: Duration, isolation: Option<Isolation>) -> v1::Script {
    let level = isolation.map(|isolation| match isolation {
        Isolation::ReadCommitted => "READ COMMITTED",
        Isolation::RepeatableRead => "REPEATABLE READ",
        Isolation::Serializable => "SERIALIZABLE",
    });
    let (gtrid, left) = (id.to_gtrid().to_string(), left.as_millis().to_string());
    let values = [("gtrid", gtrid.as_str()), ("ms", &left), ("level", level.unwrap_or_default())];
    let mut script = script.clone();
    let v1::Script { begin, open, mark, send, close, commit, undo, roll_back, .. } = &mut script;
    // A library that has begun its transaction can no longer choose the level at MySQL.
    if begin.is_empty() {
        begin.extend(open.extract_if(.., |sql| sql.contains("{level}")).chain(["BEGIN".to_owned()]));
    }
    for list in [begin, open, mark, send, close, commit, undo, roll_back] {
        list.retain(|sql| level.is_some() || !sql.contains("{level}"));
        list.iter_mut().for_each(|sql| *sql = fill(sql, &values));
    }
    script
}

/// The errors of the script's statements in one transaction, which its branches share with its end.
#[derive(Debug, Clone, Default)]
pub(crate) struct ScriptErrors(Arc<Mutex<Vec<v1::DatabaseError>>>);

impl ScriptErrors {
    fn all(&self) -> MutexGuard<'_, Vec<v1::DatabaseError>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn note(&self, resource: &Resource, step: Step, error: &(dyn Error + 'static)) {
        let cause = causes(error).next().unwrap_or_else(|| v1::DatabaseError {
            condition: if is_timeout(error) { Condition::Timeout } else { Condition::Answered }.into(),
            database: databases::of(resource.kind).map_or("", |database| database.name()).to_owned(),
            message: error.to_string(),
            ..v1::DatabaseError::default()
        });
        self.all().push(v1::DatabaseError { resource: resource.name.to_string(), step: step.into(), ..cause });
    }

    /// Reports what the script's `undo` would have, for a connection of the client's own (P244).
    pub fn note_incomplete_rollback(&self) {
        let (database, message) = ("mysql".to_owned(), ScriptFault::RowsRemain.word().to_owned());
        self.all().push(v1::DatabaseError { database, message, step: Step::RollBack.into(), ..Default::default() });
    }

    /// Whether a statement has failed before the rollback.
    pub fn has_failure(&self) -> bool {
        self.all().iter().any(|cause| cause.step() != Step::RollBack)
    }

    /// Puts the errors before the blame's own causes, which may repeat them as the program's.
    pub fn add_to(&self, mut blame: v1::Blame, hides_errors: bool) -> v1::Blame {
        let noted = Vec::from_iter(self.all().iter().cloned().map(|cause| {
            let may_quote = cause.step() == Step::Close;
            reported_text(cause, hides_errors && may_quote)
        }));
        blame.causes.splice(..0, noted);
        blame
    }
}
