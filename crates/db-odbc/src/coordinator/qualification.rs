//! Runs the statements of applications and of recovery against a user's database, and checks that they exclude each other
//! as the protocol assumes. Its rows have keys that no transaction can have, and are deleted afterwards.

use std::sync::Arc;
use std::time::Duration;

use handfast_db::{Fault, Finding, WithinSql};
use handfast_protocol::marker::Anchor;
use handfast_protocol::{GlobalId, MarkerState, Outcome};
use tokio::time::{Instant, sleep, timeout};
use uuid::Uuid;

use super::attachment::try_lock;
use super::driver::inspect;
use super::markers::{self, fence};
use super::probes::probe;
use crate::codec::Isolation;
use crate::connection::{Connection, Source};
use crate::failure::Failure;
use crate::limits::{MUST_WAIT_FOR, PROMPT_WITHIN, RACES, RACES_WITHIN};
use crate::session::{Session, Sessions};
use crate::sql::{BEGUN, Scratch, Sql};

const REMEDY: &str = "if the error is about a lock or a duplicate key, list its number in a dialect file; Handfast \
    needs one writable database, and transactional tables with the primary keys of: handfast resource sql";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Step {
    Outcomes = 1,
    RecoveryFirst,
    RecoveryWaits,
    HiddenRollback,
    Crash,
    Races,
    Traps,
    Concurrency,
}

impl Step {
    /// The first four run at each isolation level, and so does the last.
    const ALL: [Step; 8] = [
        Step::Outcomes,
        Step::RecoveryFirst,
        Step::RecoveryWaits,
        Step::HiddenRollback,
        Step::Crash,
        Step::Races,
        Step::Traps,
        Step::Concurrency,
    ];

    fn claim(self) -> &'static str {
        match self {
            Step::Outcomes => "recovery finds a commit and a rollback",
            Step::RecoveryFirst => "no transaction commits after its recovery",
            Step::RecoveryWaits => "recovery waits for an open transaction, and a check does not",
            Step::HiddenRollback => "a rollback before the prepare is noticed",
            Step::Crash => "the transaction of a killed process rolls back",
            Step::Races => "a transaction and its recovery agree in a race",
            Step::Traps => "an early commit, another database, a nested transaction and a second lock are noticed",
            Step::Concurrency => "two transactions do not wait for each other",
        }
    }
}

/// Stops at the first step that fails.
pub async fn run(sessions: &Arc<Sessions>) -> Vec<Finding> {
    let mut findings = Vec::new();
    let mut trial = match Trial::new(sessions).await {
        Ok(trial) => trial,
        Err(failure) => return vec![Finding::bad(format!("the qualification cannot connect: {failure}"), REMEDY)],
    };
    for step in Step::ALL {
        let what = format!("step {} of the qualification: {}", step as u8, step.claim());
        findings.push(match trial.at_each_level(step).await {
            Ok(()) => Finding::good(what),
            Err(why) if step == Step::Concurrency => {
                Finding::noted(format!("{what}, except {why}"), "use another isolation level with several workers")
            }
            Err(why) => Finding::bad(format!("{what}; this failed {why}"), REMEDY),
        });
        if findings.iter().any(|finding| !finding.ok) {
            break;
        }
    }
    if !sessions.sql.setup.sees_open {
        let what = "no query shows an open marker row in this database";
        findings.push(Finding::noted(what, "within works, but Ambient.Enlist of .NET is refused"));
    }
    trial.clean_up().await;
    findings
}

/// The part of the qualification that each attach repeats, because the tables may have been altered.
pub async fn repeat_first_steps(sessions: &Arc<Sessions>) -> Result<(), Failure> {
    let mut trial = Trial::new(sessions).await?;
    let steps = async {
        trial.connect_application(Isolation::ReadCommitted).await?;
        trial.outcomes().await?;
        trial.recovery_first().await
    };
    let result = steps.await;
    trial.clean_up().await;
    result.map_err(|failure| match failure {
        Failure::Unfit(why) => Failure::Unfit(format!("the database no longer passes the qualification: {why}")),
        failure => failure,
    })
}

/// Whether the dialect's query sees a marker for just as long as it is open, at each isolation level.
pub async fn sees_open(sessions: &Arc<Sessions>) -> Result<bool, Failure> {
    if sessions.sql.dialect.open.is_empty() {
        return Ok(false);
    }
    let (mut trial, mut reader) = (Trial::new(sessions).await?, sessions.open(Isolation::ReadUncommitted).await?);
    let tested = async {
        for level in trial.levels() {
            trial.connect_application(level).await?;
            let id = trial.open().await?;
            require(promptly(markers::open(&mut reader, &[id])).await?.contains(&id), "it is not seen")?;
            trial.application().roll_back().await?;
            require(markers::open(&mut reader, &[id]).await?.is_empty(), "it stays")?;
        }
        Ok::<_, Failure>(())
    };
    let result = tested.await;
    trial.clean_up().await;
    match result {
        Err(failure) if failure.is_refusal() || matches!(failure, Failure::Unfit(_)) => Ok(false),
        result => result.map(|()| true),
    }
}

fn require(holds: bool, otherwise: &str) -> Result<(), Failure> {
    if holds { Ok(()) } else { Err(Failure::Unfit(otherwise.to_owned())) }
}

async fn promptly<T>(statement: impl Future<Output = Result<T, Failure>>) -> Result<T, Failure> {
    let waited = |_| Failure::Unfit("a statement waited for the lock of another transaction's marker row".to_owned());
    timeout(PROMPT_WITHIN, statement).await.map_err(waited)?
}

/// Whether the database refuses one of the statements.
async fn refuses(connection: &mut Connection, statements: &[String]) -> Result<bool, Failure> {
    match connection.run_all(statements).await {
        Err(failure) if failure.is_refusal() => Ok(true),
        result => result.map(|()| false),
    }
}

/// A connection like an application's, which has none of the dialect's settings.
async fn connect(source: &Source, level: Isolation) -> Result<Connection, Failure> {
    let mut connection = source.connect().await?;
    if connection.product.isolation_levels.contains(&level) {
        connection.set_isolation(level).await?;
    }
    connection.set_autocommit(false).await.map(|()| connection)
}

struct Trial<'a> {
    sessions: &'a Arc<Sessions>,
    recovery: Session,
    application: Option<Connection>,
    /// The keys of all rows that may have been written.
    ids: Vec<GlobalId>,
}

impl<'a> Trial<'a> {
    async fn new(sessions: &'a Arc<Sessions>) -> Result<Trial<'a>, Failure> {
        Ok(Trial {
            sessions,
            recovery: sessions.open(Isolation::ReadCommitted).await?,
            application: None,
            ids: Vec::new(),
        })
    }

    fn levels(&self) -> Vec<Isolation> {
        let known = &self.recovery.connection.product.isolation_levels;
        Isolation::ALL.into_iter().filter(|level| *level == Isolation::ReadCommitted || known.contains(level)).collect()
    }

    async fn connect_application(&mut self, level: Isolation) -> Result<(), Failure> {
        self.application = Some(connect(&self.sessions.source, level).await?);
        Ok(())
    }

    fn application(&mut self) -> &mut Connection {
        self.application.as_mut().expect("each step connects first")
    }

    /// The error names the level and the cause.
    async fn at_each_level(&mut self, step: Step) -> Result<(), String> {
        let count = if matches!(step, Step::Crash | Step::Races | Step::Traps) { 1 } else { usize::MAX };
        for level in self.levels().into_iter().take(count) {
            let mut taken = self.take(step, level).await;
            // Oracle can refuse a SERIALIZABLE insert without any conflict, when a block of the index splits.
            if taken.as_ref().is_err_and(|it| it.is_refusal() && it.fault(&self.sessions.sql.dialect) == Fault::World) {
                taken = self.take(step, level).await;
            }
            taken.map_err(|failure| format!("at the isolation level {level}: {failure}"))?;
        }
        Ok(())
    }

    async fn take(&mut self, step: Step, level: Isolation) -> Result<(), Failure> {
        self.connect_application(level).await?;
        match step {
            Step::Outcomes => self.outcomes().await,
            Step::RecoveryFirst => self.recovery_first().await,
            Step::RecoveryWaits => self.recovery_waits(level).await,
            Step::HiddenRollback => self.hidden_rollback().await,
            Step::Crash => self.crash().await,
            Step::Races => self.races().await,
            Step::Traps => self.traps().await,
            Step::Concurrency => self.concurrency(level).await,
        }
    }

    fn next(&mut self) -> (GlobalId, WithinSql) {
        let id = Scratch::Qualification.new_row();
        self.ids.push(id);
        (id, self.sessions.sql.within(id, None))
    }

    /// Leaves the application's transaction with a marker, as after the closing SQL.
    async fn open(&mut self) -> Result<GlobalId, Failure> {
        let (id, WithinSql { opening, closing, probe, .. }) = self.next();
        self.application().run_all(&[opening, vec![probe], closing].concat()).await.map(|()| id)
    }

    async fn end(&mut self, outcome: Outcome) -> Result<(), Failure> {
        end(self.application(), outcome).await
    }

    async fn expect_state(&mut self, id: GlobalId, expected: MarkerState) -> Result<(), Failure> {
        let mut found = promptly(inspect(self.sessions, &mut self.recovery, &[id], None)).await?[0];
        if expected == MarkerState::Absent && !self.sessions.sql.setup.sees_open && probe(self.sessions, id).await? {
            found = MarkerState::Absent;
        }
        require(found == expected, &format!("a marker row that is {expected:?} was found {found:?}").to_lowercase())
    }

    async fn expect_outcome(&mut self, id: GlobalId, expected: Outcome) -> Result<(), Failure> {
        expect(fence(&mut self.recovery, &[id]).await?[0], expected)
    }

    async fn outcomes(&mut self) -> Result<(), Failure> {
        for (outcome, state) in [(Outcome::Committed, MarkerState::Stored), (Outcome::RolledBack, MarkerState::Absent)]
        {
            let id = self.open().await?;
            self.expect_state(id, MarkerState::Open).await?;
            self.end(outcome).await?;
            self.expect_state(id, state).await?;
            self.expect_outcome(id, outcome).await?;
        }
        Ok(())
    }

    async fn recovery_first(&mut self) -> Result<(), Failure> {
        let (id, sql) = self.next();
        self.expect_outcome(id, Outcome::RolledBack).await?;
        let is_refused = refuses(self.application(), &sql.opening).await?;
        self.end(Outcome::RolledBack).await?;
        require(is_refused, "a second row with the same key was not refused")
    }

    async fn recovery_waits(&mut self, level: Isolation) -> Result<(), Failure> {
        if level == Isolation::ReadCommitted && !self.sessions.sql.setup.sees_open {
            let id = self.open().await?;
            let sessions = self.sessions;
            let commit = async {
                sleep(MUST_WAIT_FOR).await;
                self.end(Outcome::Committed).await
            };
            let (is_absent, ()) = tokio::try_join!(probe(sessions, id), commit)?;
            require(!is_absent, "an open marker row was found absent")?;
        }
        for outcome in [Outcome::Committed, Outcome::RolledBack] {
            let ids = [self.open().await?];
            let mut fenced = std::pin::pin!(fence(&mut self.recovery, &ids));
            if let Ok(early) = timeout(MUST_WAIT_FOR, &mut fenced).await {
                return early.and(require(false, "recovery answered while the transaction was open"));
            }
            let application = self.application.as_mut().expect("each step connects first");
            let (found, ()) = tokio::try_join!(fenced, end(application, outcome))?;
            expect(found[0], outcome)?;
        }
        Ok(())
    }

    /// Also tests an anchor, which must not let a marker commit with the next transaction (P137).
    async fn hidden_rollback(&mut self) -> Result<(), Failure> {
        let (sql, (id, within)) = (Arc::clone(&self.sessions.sql), self.next());
        self.application().run_all(&within.opening).await?;
        self.end(Outcome::RolledBack).await?;
        self.expect_state(id, MarkerState::Absent).await?;
        let anchor = Anchor { slot: 1, token: Uuid::now_v7().as_u128() };
        let (anchored, set) =
            (sql.within(id, Some(anchor)), sql.anchor().set.replace("{token}", &format!("{:032x}", anchor.token)));
        self.application().run_all(&[vec![set], anchored.opening.clone(), anchored.closing.clone()].concat()).await?;
        self.expect_state(Anchor::row(anchor.token), MarkerState::Open).await?;
        self.end(Outcome::RolledBack).await?;
        if !sql.setup.sees_open {
            self.application().run_all(&anchored.opening).await?;
            let is_refused = refuses(self.application(), &anchored.closing).await?;
            self.end(Outcome::RolledBack).await?;
            require(is_refused, "the closing SQL succeeded without a marker row")?;
        }
        Ok(())
    }

    async fn crash(&mut self) -> Result<(), Failure> {
        self.application = Some(connect(&self.sessions.source.apart(), Isolation::ReadCommitted).await?);
        let id = self.open().await?;
        self.application.take().into_iter().for_each(Connection::kill);
        self.expect_outcome(id, Outcome::RolledBack).await
    }

    async fn races(&mut self) -> Result<(), Failure> {
        let until = Instant::now() + RACES_WITHIN;
        for race in (0..RACES).take_while(|_| Instant::now() < until) {
            let (id, sql) = self.next();
            let application = self.application.as_mut().expect("each step connects first");
            let work = async {
                // Recovery reads before it inserts, so it needs a start to win.
                sleep(Duration::from_micros(500) * (race % 4) as u32).await;
                let is_refused = refuses(application, &[sql.opening, sql.closing].concat()).await?;
                let outcome = if is_refused { Outcome::RolledBack } else { Outcome::Committed };
                end(application, outcome).await.map(|()| outcome)
            };
            let ids = [id];
            let (found, outcome) = tokio::try_join!(fence(&mut self.recovery, &ids), work)?;
            expect(found[0], outcome)?;
        }
        Ok(())
    }

    async fn traps(&mut self) -> Result<(), Failure> {
        let (sql, (id, within)) = (Arc::clone(&self.sessions.sql), self.next());
        self.application().run_all(&within.opening).await?;
        // A dialect's opening SQL may make the database refuse this commit.
        let state = if self.end(Outcome::Committed).await.is_ok() { MarkerState::Stored } else { MarkerState::Absent };
        self.end(Outcome::RolledBack).await?;
        self.expect_state(id, state).await?;

        let other = Sql { resource_id: Uuid::nil(), ..Sql::clone(&sql) }.within(self.next().0, None);
        let is_refused = refuses(self.application(), &other.opening).await?;
        self.end(Outcome::RolledBack).await?;
        require(is_refused, "the marker row of another database was not refused")?;

        let mut trigger = self.sessions.open(Isolation::ReadCommitted).await?;
        if !sql.dialect.lock.is_empty() {
            let name = format!("handfast-{}", Uuid::now_v7().simple());
            let mut taken = try_lock(&mut trigger, &name).await? && try_lock(&mut trigger, &name).await?;
            taken &= !promptly(try_lock(&mut self.recovery, &name)).await?;
            require(taken, "the dialect's lock does not belong to exactly one connection")?;
        }
        trigger.connection.set_autocommit(false).await?;
        let (begun, id) = (self.next().0, self.next().0);
        trigger.connection.run_all(&[sql.insert(begun, BEGUN), sql.mark(begun, id)]).await?;
        require(trigger.read(&[begun, id]).await?.into_keys().eq([id]), "a row did not take its new key")?;
        trigger.guard(&sql.dialect.commit_guard).await?;
        if !sql.dialect.nested_begin.is_empty() {
            trigger.run(&sql.dialect.nested_begin).await?;
            require(
                !trigger.column(&sql.dialect.commit_guard).await?.is_empty(),
                "the guard missed a nested transaction",
            )?;
        }
        trigger.connection.roll_back().await
    }

    /// Both connections are in a process that is killed afterwards, which ends a wait with every driver.
    async fn concurrency(&mut self, level: Isolation) -> Result<(), Failure> {
        let source = self.sessions.source.apart();
        let (mut first, mut second) = (connect(&source, level).await?, connect(&source, level).await?);
        let ((_, one), (_, other)) = (self.next(), self.next());
        let interleaved = async {
            first.run_all(&one.opening).await?;
            second.run_all(&other.opening).await?;
            first.run_all(&one.closing).await?;
            second.run_all(&other.closing).await?;
            second.commit().await?;
            first.commit().await
        };
        let result = promptly(interleaved).await;
        first.kill();
        result
    }

    /// Rows that stay after a failure are harmless.
    async fn clean_up(mut self) {
        self.application = None;
        if let Ok(mut session) = self.sessions.take(Isolation::ReadCommitted, true).await {
            session.delete(&self.ids).await.ok();
        }
    }
}

async fn end(connection: &mut Connection, outcome: Outcome) -> Result<(), Failure> {
    match outcome {
        Outcome::Committed => connection.commit().await,
        Outcome::RolledBack => connection.roll_back().await,
    }
}

fn expect(found: Outcome, expected: Outcome) -> Result<(), Failure> {
    let [found, expected] =
        [found, expected].map(|it| if it == Outcome::Committed { "a commit" } else { "a rollback" });
    require(found == expected, &format!("recovery found {found} after {expected}"))
}
