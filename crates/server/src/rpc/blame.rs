//! Decides the blame of a rollback from the database errors that its client reports (P170). This precedes the decoding
//! of the request, so the state machine sees only the result.

use std::sync::Arc;

use handfast_drivers::script::{ScriptFault, Step};
use handfast_drivers::{Database, ErrorClass, ReportedError, databases};
use handfast_protocol::limits::CAUSES_MAX;
use handfast_protocol::marker::COPY_ERROR;
use handfast_protocol::{ConnectionId, GlobalId, Gtrid, QueueName, Resource, ResourceKind, Settings, Xid};
use handfast_queue::leader;
use handfast_state_machine::inspection::{Inspected, Inspection};
use handfast_state_machine::{Request, Response};
use handfast_wire::v1::blame::Kind;
use handfast_wire::v1::database_error::{self, Condition};
use handfast_wire::v1::request::Ask;
use handfast_wire::{rollback_headers, v1};

use super::enum_columns::EnumColumns;
use super::unary::AdminService;
use crate::auth::authenticator::Principal;
use crate::limits::HELD_SEARCHED_MAX;

/// The SQLSTATEs of lost connections, conflicts and timeouts, for an error whose database is not known.
const STANDARD_OUTAGES: [&str; 3] = ["08", "40", "HYT"];

/// A blame that the server has chosen.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Chosen {
    Kind(Kind),
    /// An outage from an error of the schema (P190).
    Schema,
    /// An outage from a conflict with concurrent work (P191).
    Conflict,
}

impl Chosen {
    fn kind(self) -> Kind {
        match self {
            Chosen::Kind(kind) => kind,
            Chosen::Schema | Chosen::Conflict => Kind::Outage,
        }
    }
}

/// What the server makes of a request's causes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Verdict {
    chosen: Chosen,
    is_retryable: bool,
    fault: Option<ScriptFault>,
}

impl Verdict {
    fn new(chosen: Chosen, is_retryable: bool) -> Verdict {
        Verdict { chosen, is_retryable, fault: None }
    }

    fn advice(self) -> &'static str {
        self.fault.map_or("", ScriptFault::advice)
    }

    pub(super) fn add_to(self, outcome: &mut v1::TransactionOutcome) {
        // The coordinator knows of a missing queue or resource (P227).
        if !outcome.delayed {
            outcome.blame = Some(Box::new(v1::Blame { kind: self.chosen.kind().into(), ..v1::Blame::default() }));
            outcome.delayed = self.chosen == Chosen::Schema;
            outcome.conflict = self.chosen == Chosen::Conflict;
        }
        outcome.retryable = self.is_retryable && !outcome.rows_stored;
        outcome.ended_by_program = matches!(self.fault, Some(ScriptFault::OwnCommit | ScriptFault::Ended));
        self.advice().clone_into(&mut outcome.advice);
    }

    /// Replaces the client's blame.
    fn apply(self, blame: &mut v1::Blame) {
        // The coordinator looks for this text (P161), which a client hides with an encrypted message.
        let probe =
            blame.causes.iter().find(|cause| step_of(cause) != Step::Work && cause.message.contains(COPY_ERROR));
        for text in [probe.map_or("", |cause| &cause.message), self.advice()] {
            if !blame.error.contains(text) {
                blame.error = if blame.error.is_empty() { text.to_owned() } else { format!("{}; {text}", blame.error) };
            }
        }
        blame.set_kind(self.chosen.kind());
        blame.causes = match self.chosen {
            Chosen::Kind(_) => Vec::new(),
            Chosen::Schema => rollback_headers::only(Condition::Schema),
            Chosen::Conflict => rollback_headers::only(Condition::Conflict),
        };
    }
}

pub(super) fn has_causes(request: &mut v1::Request) -> bool {
    blame_of(request).is_some_and(|blame| !blame.causes.is_empty())
}

fn blame_of(request: &mut v1::Request) -> Option<&mut v1::Blame> {
    match request.ask.as_mut()? {
        Ask::Rollback(v1::Rollback { blame, .. }) | Ask::BranchRollback(v1::BranchRollback { blame, .. }) => {
            blame.as_mut()
        }
        Ask::ReportOutcome(v1::ReportOutcome { committed: false, blame, .. }) => blame.as_deref_mut(),
        _ => None,
    }
}

fn gtrid_of(request: &v1::Request) -> Option<Gtrid> {
    match request.ask.as_ref()? {
        Ask::Rollback(v1::Rollback { gtrid, .. }) | Ask::ReportOutcome(v1::ReportOutcome { gtrid, .. }) => {
            gtrid.parse().ok().map(|id: GlobalId| id.to_gtrid())
        }
        Ask::BranchRollback(v1::BranchRollback { xid, .. }) => Xid::try_from(xid.clone()?).ok().map(|xid| xid.gtrid),
        _ => None,
    }
}

/// Turns the report of a failed commit into a rollback, if the commit's error proves one (P241).
fn trust_if_certain(request: &mut v1::Request) {
    let Some(Ask::ReportOutcome(v1::ReportOutcome { gtrid, blame: Some(blame), .. })) = &request.ask else { return };
    let failed = blame.causes.iter().find(|cause| step_of(cause) == Step::Commit);
    let answered = failed.filter(|cause| cause.condition == i32::from(Condition::Answered));
    if answered.is_some_and(|cause| named_database(cause).is_some_and(|it| it.proves_rollback(reported(cause)))) {
        let (gtrid, blame) = (gtrid.clone(), Some((**blame).clone()));
        request.ask = Some(Ask::Rollback(v1::Rollback { gtrid, blame, ..v1::Rollback::default() }));
    }
}

impl AdminService {
    /// Replaces the blame of a request on `connection` with the server's.
    pub(super) async fn decide(&self, request: &mut v1::Request, connection: ConnectionId) -> Option<Verdict> {
        trust_if_certain(request);
        let blame = blame_of(request)?;
        let verdict = self.judge(blame).await;
        verdict.apply(blame);
        if verdict.fault == Some(ScriptFault::RowsRemain)
            && let Some(gtrid) = gtrid_of(request)
        {
            self.pause_held_queues(connection, &gtrid).await;
        }
        Some(verdict)
    }

    pub(super) async fn classify(&self, blame: &v1::Blame) -> v1::Reply {
        let mut outcome = v1::TransactionOutcome::default();
        self.judge(blame).await.add_to(&mut outcome);
        v1::Reply { answer: Some(v1::reply::Answer::Outcome(outcome)) }
    }

    async fn judge(&self, blame: &v1::Blame) -> Verdict {
        let mut resources = Vec::new();
        if weighed(blame).any(needs_resource) {
            // A server that cannot list its resources refuses the rollback too.
            resources.extend(self.views().await.into_iter().flatten().map(|view| view.resource));
        }
        for cause in weighed(blame) {
            if class_of(cause, &resources) == Some(ErrorClass::LabelOrValue)
                && let Some(resource) = resource_of(cause, &resources).cloned()
            {
                let (name, drivers) = (resource.name.clone(), Arc::clone(&self.drivers));
                self.enum_columns.refresh(name, async move { drivers.enum_columns(&resource).await }).await;
            }
        }
        choose(blame, &resources, &self.enum_columns)
    }

    /// Keeps further messages from a handler whose rows survive a rollback (P244). The session could as well reject them
    /// all, so this needs no further permission.
    async fn pause_held_queues(&self, connection: ConnectionId, gtrid: &Gtrid) {
        let inspection = Inspection::Activity { connections: vec![connection], first: None };
        let Ok(Inspected::Activity(activities)) = self.inspect(inspection, &Principal::own()).await else { return };
        let queues = activities.into_iter().flat_map(|activity| activity.queues);
        for (name, _) in queues.filter(|(_, consumption)| consumption.held_messages > 0) {
            // The session's other transactions belong to other handlers.
            let held = Inspection::Held { queue: name.clone(), from: (0, 0), limit: HELD_SEARCHED_MAX };
            let Ok(Inspected::Held { page, next }) = self.inspect(held, &Principal::own()).await else { continue };
            if next.is_none() && page.iter().all(|message| message.xid.gtrid != *gtrid) {
                continue;
            }
            let state = if self.pause(name.clone()).await.is_some() { "is paused" } else { "cannot be paused" };
            tracing::error!("queue {name} {state}: {}", ScriptFault::RowsRemain.advice());
        }
    }

    async fn pause(&self, name: QueueName) -> Option<Response> {
        let (own, show) = (Principal::own(), leader::Request::ShowQueue { name: name.clone() });
        let Response::Queue(leader::Response::Queue(view)) = self.step(Request::Queue(show), &own).await.ok()? else {
            return None;
        };
        let changes = Settings::new().closed(view.settings.closed.with_receives_paused(true));
        self.step(Request::Queue(leader::Request::SetQueue { name, changes }), &own).await.ok()
    }
}

fn needs_resource(cause: &v1::DatabaseError) -> bool {
    let is_unnamed = cause.condition() == Condition::Answered && named_database(cause).is_none();
    is_unnamed || class_of(cause, &[]) == Some(ErrorClass::LabelOrValue)
}

/// The causes that can decide a blame. The statements of a rollback may fail without a meaning.
fn weighed(blame: &v1::Blame) -> impl Iterator<Item = &v1::DatabaseError> {
    let has_meaning =
        |cause: &&v1::DatabaseError| step_of(cause) != Step::RollBack || cause.condition() != Condition::Answered;
    blame.causes.iter().filter(has_meaning).take(CAUSES_MAX)
}

fn choose(blame: &v1::Blame, resources: &[Resource], enum_columns: &EnumColumns) -> Verdict {
    let mut faults = blame.causes.iter().filter_map(|cause| script_fault(cause, resources));
    if let Some(fault) = faults
        .clone()
        .find(|fault| *fault == ScriptFault::RowsRemain)
        .or_else(|| faults.find(|fault| *fault == ScriptFault::Ended))
    {
        return Verdict { chosen: Chosen::Kind(Kind::Reject), is_retryable: false, fault: Some(fault) };
    }
    let is_lost = blame.causes.iter().any(|cause| cause.condition() == Condition::Connection);
    let ranked = weighed(blame).filter_map(|cause| {
        if let Some(fault) = script_fault(cause, resources) {
            return Some(rank_fault(fault));
        }
        let class = match (class_of(cause, resources), resource_of(cause, resources)) {
            (Some(ErrorClass::LabelOrValue), Some(resource)) => {
                Some(enum_columns.class_of(&resource.name, &cause.message))
            }
            (Some(ErrorClass::Unlisted), _) if is_lost => return None,
            (class, _) => class,
        };
        let ranked = class.map(|class| rank_class(class, cause, blame.kind()));
        if step_of(cause) == Step::Open {
            // No message causes a failure of the opening SQL.
            let is_retryable = ranked.is_some_and(|(_, verdict)| verdict.is_retryable);
            return Some((0, Verdict::new(Chosen::Kind(Kind::Outage), is_retryable)));
        }
        ranked
    });
    let own = Verdict::new(Chosen::Kind(blame.kind()), blame.kind() == Kind::Outage);
    let verdict = ranked.min_by_key(|(rank, _)| *rank).map_or(own, |(_, verdict)| verdict);
    let is_asked_for = blame.retry_after_ms.is_some() || matches!(blame.kind(), Kind::None | Kind::Reject);
    if is_asked_for { Verdict { chosen: own.chosen, ..verdict } } else { verdict }
}

/// The lowest rank decides, because its class can cause errors of the later ones.
fn rank_class(class: ErrorClass, cause: &v1::DatabaseError, proposed: Kind) -> (u8, Verdict) {
    // A client that omits the text without saying so may have recognized a fault of the schema in it.
    let is_omitted = cause.condition() == Condition::Answered && cause.message.is_empty() && cause.routine.is_empty();
    let [outage, unknown] = [Kind::Outage, Kind::Unknown].map(Chosen::Kind);
    let (rank, chosen, is_retryable) = match class {
        ErrorClass::Schema => (0, Chosen::Schema, false),
        ErrorClass::Storage => (0, outage, true),
        _ if proposed == Kind::Outage && is_omitted && !cause.withheld => (0, outage, true),
        ErrorClass::Value | ErrorClass::LabelOrValue | ErrorClass::Unlisted => {
            (0, if cause.resource.is_empty() { unknown } else { Chosen::Kind(Kind::Message) }, false)
        }
        ErrorClass::Timeout => (1, outage, true),
        ErrorClass::SessionLimit => (2, unknown, true),
        ErrorClass::Environment => (3, outage, true),
        ErrorClass::Conflict => (4, Chosen::Conflict, true),
        ErrorClass::Misuse => (6, unknown, false),
    };
    (rank, Verdict::new(chosen, is_retryable))
}

fn rank_fault(fault: ScriptFault) -> (u8, Verdict) {
    let (rank, kind, is_retryable) = match fault {
        ScriptFault::Ended | ScriptFault::RowsRemain => (0, Kind::Reject, false),
        ScriptFault::OwnCommit | ScriptFault::LateIsolation | ScriptFault::LateLock => (0, Kind::Unknown, false),
        ScriptFault::OtherDatabase
        | ScriptFault::ChangedDatabase
        | ScriptFault::ReadOnly
        | ScriptFault::NotFlushed
        | ScriptFault::OtherRole
        | ScriptFault::NotDetached
        | ScriptFault::AttachedFile
        | ScriptFault::NoPrivilege
        | ScriptFault::NoRollback
        | ScriptFault::InTransaction
        | ScriptFault::NoTransaction => (0, Kind::Outage, false),
        ScriptFault::Copy | ScriptFault::Unmarked => (0, Kind::Outage, true),
        // The lock may as well be another program's, which the adapter's BEGIN or COMMIT has met.
        ScriptFault::OwnLock => (3, Kind::Outage, true),
        // An error of the program's own statements may explain these.
        ScriptFault::RolledBack => (5, Kind::Unknown, true),
        ScriptFault::Aborted | ScriptFault::MadeReadOnly | ScriptFault::StillRunning => (5, Kind::Unknown, false),
    };
    (rank, Verdict { chosen: Chosen::Kind(kind), is_retryable, fault: Some(fault) })
}

fn script_fault(cause: &v1::DatabaseError, resources: &[Resource]) -> Option<ScriptFault> {
    let fault = database_of(cause, resources)?.script_fault(reported(cause), step_of(cause));
    // Outside of the transaction, the connection may be to a standby, or to another file.
    fault.filter(|fault| {
        !matches!(fault, ScriptFault::MadeReadOnly | ScriptFault::OwnLock) || !cause.resource.is_empty()
    })
}

fn class_of(cause: &v1::DatabaseError, resources: &[Resource]) -> Option<ErrorClass> {
    match Condition::try_from(cause.condition).ok()? {
        Condition::Connection => Some(ErrorClass::Environment),
        Condition::Timeout => Some(ErrorClass::Timeout),
        Condition::Conflict => Some(ErrorClass::Conflict),
        Condition::Schema => Some(ErrorClass::Schema),
        Condition::BadValue => Some(ErrorClass::Value),
        Condition::Oversized => Some(ErrorClass::SessionLimit),
        Condition::Answered => match database_of(cause, resources) {
            Some(database) => database.classify(reported(cause), resource_of(cause, resources)),
            None => {
                let is_outage = STANDARD_OUTAGES.iter().any(|class| cause.sqlstate.starts_with(class));
                is_outage.then_some(ErrorClass::Environment)
            }
        },
    }
}

fn reported(cause: &v1::DatabaseError) -> ReportedError<'_> {
    let v1::DatabaseError { sqlstate, number, routine, message, withheld, .. } = cause;
    let number = number.parse().ok().filter(|number| *number != 0);
    ReportedError { sqlstate, number, routine, message, is_withheld: *withheld }
}

fn step_of(cause: &v1::DatabaseError) -> Step {
    match cause.step() {
        database_error::Step::Work => Step::Work,
        database_error::Step::Open => Step::Open,
        database_error::Step::Close => Step::Close,
        database_error::Step::Commit => Step::Commit,
        database_error::Step::RollBack => Step::RollBack,
    }
}

fn resource_of<'r>(cause: &v1::DatabaseError, resources: &'r [Resource]) -> Option<&'r Resource> {
    resources.iter().find(|resource| resource.name.as_str() == cause.resource)
}

fn database_of(cause: &v1::DatabaseError, resources: &[Resource]) -> Option<&'static dyn Database> {
    named_database(cause).or_else(|| databases::of(resource_of(cause, resources)?.kind))
}

/// The database of an error that can be classified without its resource.
fn named_database(cause: &v1::DatabaseError) -> Option<&'static dyn Database> {
    let kinds = ResourceKind::ALL.into_iter().filter(|kind| *kind != ResourceKind::OdbcMarker);
    kinds.filter_map(databases::of).find(|database| database.name() == cause.database)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Reads a condition such as `TIMEOUT`, or `database|code|routine|message`. `STEP: ` may precede either, and a final
    /// `?` withholds the text.
    fn cause(text: &str) -> v1::DatabaseError {
        let stepped =
            text.split_once(": ").and_then(|(step, rest)| Some((database_error::Step::from_str_name(step)?, rest)));
        let (step, text) = stepped.unwrap_or((database_error::Step::Work, text));
        let mut parts = text.trim_end_matches('?').split('|');
        let [database, code, routine, message] = [(); 4].map(|()| parts.next().unwrap_or_default().to_owned());
        let (sqlstate, number) = if code.len() == 5 { (code, String::new()) } else { (String::new(), code) };
        let condition = Condition::from_str_name(text).unwrap_or_default().into();
        let (resource, step, withheld) = ("shop".to_owned(), step.into(), text.ends_with('?'));
        v1::DatabaseError { condition, database, resource, sqlstate, number, routine, message, step, withheld }
    }

    fn blame(kind: Kind, causes: &str) -> v1::Blame {
        v1::Blame { kind: kind.into(), causes: causes.split(" & ").map(cause).collect(), ..v1::Blame::default() }
    }

    fn kind_of(blame: &v1::Blame) -> Kind {
        verdict(blame).chosen.kind()
    }

    fn verdict(blame: &v1::Blame) -> Verdict {
        choose(blame, &[], &EnumColumns::default())
    }

    #[test]
    fn p190_p191_errors_of_the_schema_and_conflicts_differ_from_other_outages() {
        let outage = Chosen::Kind(Kind::Outage);
        for (causes, expected) in [
            ("postgres|42703", Chosen::Schema),
            ("postgres|25P02 & postgres|42501|aclcheck_error", Chosen::Schema),
            ("mysql|1146", Chosen::Schema),
            ("sqlite|1||no such table: booking", Chosen::Schema),
            ("postgres|53100", outage),
            ("postgres|0A000|RevalidateCachedQuery", outage),
            ("mysql|1114", outage),
            ("sqlite|13||database or disk is full", outage),
            ("CONNECTION", outage),
            ("CONFLICT", Chosen::Conflict),
            ("mysql|1020", Chosen::Conflict),
            ("postgres|25P02 & postgres|40001", Chosen::Conflict),
            ("sqlite|1?", Chosen::Schema),
            ("sqlite|2067?", Chosen::Kind(Kind::Message)),
            ("mysql|1265?", Chosen::Schema),
            ("postgres|22P02?", Chosen::Schema),
            ("postgres|22P02|pg_strtoint32?", Chosen::Kind(Kind::Message)),
            ("CONFLICT & TIMEOUT", outage),
            ("CONFLICT & postgres|55P03", outage),
        ] {
            assert_eq!(verdict(&blame(Kind::Unknown, causes)).chosen, expected, "{causes}");
        }
    }

    #[test]
    fn p170_the_causes_decide_the_blame() {
        for (causes, expected) in [
            ("postgres|22P02|enum_in|ungültige Eingabe", Kind::Outage),
            ("postgres|22P02||invalid input value for enum state: \"paid\"", Kind::Outage),
            ("postgres|22P02|pg_strtoint32|invalid input syntax for type integer: \"enum_in\"", Kind::Message),
            ("postgres|42601|scanner_yyerror", Kind::Outage),
            ("postgres|42601|makepol|syntax error in tsquery: \"a b\"", Kind::Message),
            ("postgres|42601||syntax error at or near \"form\"", Kind::Outage),
            ("postgres|42601||syntax error at end of input", Kind::Outage),
            ("postgres|42601|parse_ltree|ltree syntax error at character 4", Kind::Message),
            ("postgres|42601|jsonpath_yyerror|syntax error at or near \"$\" of jsonpath input", Kind::Message),
            ("postgres|2200H", Kind::Outage),
            ("postgres|54000|GetNewTransactionId", Kind::Outage),
            ("postgres|CR001", Kind::Message),
            ("postgres|XX000 & CONNECTION", Kind::Outage),
            ("CONNECTION & postgres|23505", Kind::Message),
            ("postgres|25P02", Kind::Unknown),
            ("postgres|25P02 & postgres|40P01", Kind::Outage),
            ("CONNECTION & postgres|25P03", Kind::Unknown),
            ("mysql|1062", Kind::Message),
            ("mysql|1265", Kind::Message),
            ("mysql|1064||syntax error, unexpected '@', expecting $end", Kind::Message),
            ("mysql|1045", Kind::Outage),
            ("mysql|1305||SAVEPOINT a does not exist & mysql|1213", Kind::Outage),
            ("mysql|2006 & OVERSIZED", Kind::Unknown),
            ("sqlite|2067", Kind::Message),
            ("sqlite|517", Kind::Outage),
            ("sqlite|1||no such table: booking", Kind::Outage),
            ("sqlite|1||near \"form\": syntax error", Kind::Outage),
            ("sqlite|1||fts5: syntax error near \",\"", Kind::Message),
            ("|08001", Kind::Outage),
            ("BAD_VALUE", Kind::Message),
            ("TIMEOUT", Kind::Outage),
        ] {
            for kind in [Kind::Message, Kind::Unknown] {
                assert_eq!(kind_of(&blame(kind, causes)), expected, "{causes}");
            }
        }
    }

    #[test]
    fn p170_the_clients_blame_stands_if_the_causes_say_too_little() {
        for causes in ["postgres|||closed", "mysql|0||closed", "db2|23505||duplicate", "sqlite|1"] {
            assert_eq!(kind_of(&blame(Kind::Outage, causes)), Kind::Outage, "{causes}");
        }
        assert_eq!(kind_of(&blame(Kind::Outage, "sqlite|1||malformed JSON")), Kind::Message);
    }

    #[test]
    fn p170_a_value_that_another_database_refuses_is_no_attempt() {
        let mut blame = blame(Kind::Message, "postgres|23505");
        blame.causes[0].resource.clear();
        assert_eq!(kind_of(&blame), Kind::Unknown);
    }

    #[test]
    fn p170_causes_do_not_change_what_the_program_has_asked_for() {
        let postponed = v1::Blame { retry_after_ms: Some(1), ..blame(Kind::Unknown, "TIMEOUT") };
        for blame in [blame(Kind::None, "TIMEOUT"), blame(Kind::Reject, "TIMEOUT"), postponed] {
            assert_eq!(kind_of(&blame), blame.kind());
        }
    }

    #[test]
    fn p240_an_error_of_the_script_has_the_verdict_of_its_step() {
        for (causes, kind, is_retryable) in [
            ("OPEN: postgres|23502", Kind::Outage, false),
            ("OPEN: postgres|22003", Kind::Outage, false),
            ("OPEN: sqlite|5", Kind::Outage, true),
            ("postgres|42704||handfast_own_commit?", Kind::Unknown, false),
            ("postgres|22P02|pg_strtoint32|handfast_rows_remain", Kind::Message, false),
            ("mysql|1231||handfast_rows_remain", Kind::Message, false),
            ("sqlite|5", Kind::Outage, true),
            ("COMMIT: mysql|1231||handfast_changed_database", Kind::Outage, false),
            ("CLOSE: postgres|42704||handfast_late_lock", Kind::Unknown, false),
            ("CLOSE: postgres|23503", Kind::Message, false),
            ("CLOSE: postgres|23505||handfast_outcome_pkey?", Kind::Outage, true),
            ("CLOSE: postgres|34000||handfast_guard?", Kind::Reject, false),
            ("CLOSE: mysql|1062||Duplicate entry 'lamp' for key 'PRIMARY'", Kind::Message, false),
            ("CLOSE: mysql|1048||Column 'outcome' cannot be null", Kind::Outage, true),
            ("CLOSE: mysql|1305||handfast_begun_?", Kind::Reject, false),
            ("CLOSE: mysql|1305||handfast_xa_?", Kind::Unknown, true),
            ("mysql|1213 & ROLL_BACK: mysql|1399", Kind::Outage, true),
            ("ROLL_BACK: sqlite|1||no transaction is active", Kind::Unknown, false),
            ("CONNECTION & ROLL_BACK: mysql|1231||handfast_rows_remain", Kind::Reject, false),
        ] {
            let verdict = verdict(&blame(Kind::Unknown, causes));
            assert_eq!((verdict.chosen.kind(), verdict.is_retryable), (kind, is_retryable), "{causes}");
        }
        assert_eq!(kind_of(&blame(Kind::None, "CLOSE: sqlite|1||no such savepoint: handfast_begun")), Kind::Reject);
    }

    #[test]
    fn p241_only_an_error_that_proves_a_rollback_spares_the_query_of_the_database() {
        for (causes, is_certain) in [
            ("COMMIT: postgres|40001", true),
            ("COMMIT: sqlite|787", true),
            ("COMMIT: postgres|08P01", false),
            ("COMMIT: postgres|57P01", false),
            ("COMMIT: postgres|34000", false),
            ("COMMIT: mysql|2013", false),
            ("postgres|40001 & COMMIT: CONNECTION", false),
        ] {
            let report =
                v1::ReportOutcome { blame: Some(Box::new(blame(Kind::Unknown, causes))), ..Default::default() };
            let mut request = v1::Request { ask: Some(Ask::ReportOutcome(report)) };
            trust_if_certain(&mut request);
            assert_eq!(matches!(request.ask, Some(Ask::Rollback(_))), is_certain, "{causes}");
        }
    }
}
