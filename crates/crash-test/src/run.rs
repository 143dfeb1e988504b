//! Drives one crash test: sets up the server, kills processes while messages flow, audits the final state and checks
//! the history.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use handfast_checker::history::{Event, EventKind, Expectations, Fact, Finding, History, Op};
use handfast_client::{Handfast, QueueSettings};
use handfast_protocol::{Order, QueueName, ResourceName};
use handfast_trigger::TriggerFile;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinHandle;

use crate::audit;
use crate::database::Database;
use crate::error::CrashTestError;
use crate::keys;
use crate::launcher::Launcher;
use crate::limits::{
    AGAIN_ONE_IN, AGAIN_WITHIN, ATTEMPTS, JOURNAL_AGE, KILL_QUICK_WITHIN, KILL_WITHIN, KILLS_THAT_LEAVE_DOUBT,
    POLL_INTERVAL, SHORT_RETRY, STALL_TIMEOUT, STARTS_WITHIN, WORKS_WITHIN,
};
use crate::messages::{self, Orders, Outgoing, Validity};
use crate::recorder::HistoryRecorder;
use crate::remote::{self, REMOTE, Remote};
use crate::report::Report;
use crate::sender::{Input, send_all};
use crate::settings::{Settings, Work};
use crate::supervisor::{DATABASE, SERVER, Supervisor, TriggerProcess, Victim, Worker};
use crate::worker_recorder::{by_hand, now};

/// The dead-letter reason of a message that the trigger failed to process.
const MAX_ATTEMPTS: &str = "MaxAttempts";

type Sending = JoinHandle<Result<(), CrashTestError>>;

/// The parts of a run that do not change while it lasts.
#[derive(Debug)]
pub struct Run {
    settings: Settings,
    outgoing: Vec<Outgoing>,
    trigger: TriggerFile,
    /// The path of the trigger file.
    trigger_path: PathBuf,
    database: Database,
    /// The transactions that were prepared in the database before the run.
    prepared_before: BTreeSet<String>,
}

/// The progress of a run.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Progress {
    pub sent: u64,
    pub messages: u64,
    pub kills: u32,
}

impl std::fmt::Display for Progress {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} killed, {} of {} messages", self.kills, self.sent, self.messages)
    }
}

impl Run {
    /// Checks the user's settings, and makes the directory and the tables of the run.
    pub async fn prepare(settings: Settings) -> Result<Run, CrashTestError> {
        let directory = std::path::absolute(&settings.directory).map_err(CrashTestError::file(&settings.directory))?;
        let settings = Settings { directory, ..settings };
        let worker_histories = settings.directory.join("witnesses");
        std::fs::create_dir_all(&worker_histories).map_err(CrashTestError::file(&worker_histories))?;
        let name = format!("{:x}", now());
        let database = Database::new(settings.database.clone(), &settings.directory, &name);
        let (trigger_path, outgoing) = match &settings.work {
            Work::BuiltIn => {
                let Settings { kills, batch, keys, seed, .. } = settings;
                (built_in_trigger(&settings, &database)?, Orders { kills, batch, keys, seed }.generate())
            }
            Work::Own { trigger, csv } => {
                let path = std::path::absolute(trigger).map_err(CrashTestError::file(trigger))?;
                (path, messages::of_csv(csv)?)
            }
        };
        let trigger = TriggerFile::read(&trigger_path)?;
        if trigger.queue == QueueName::dead_letter() {
            return Err(CrashTestError::Queue { queue: trigger.queue.to_string() });
        }
        database.create(settings.work == Work::BuiltIn && settings.keys.is_none()).await?;
        if settings.keys.is_some() {
            database.create_keyed_orders().await?;
        }
        let prepared_before = database.prepared().await?.into_iter().collect();
        Ok(Run { settings, outgoing, trigger, trigger_path, database, prepared_before })
    }

    /// Runs the test and checks the history. Calls `progress` after every step.
    pub async fn run(&self, progress: impl Fn(Progress)) -> Result<Report, CrashTestError> {
        let began = Instant::now();
        let mut recorder = HistoryRecorder::begin();
        recorder.record("run", EventKind::Info(Fact::Run(self.expectations())));
        let program = Launcher::new(&self.settings.program, &self.settings.directory);
        recorder.record(SERVER, EventKind::Invoke(Op::Start));
        let mut server = program.serve()?;
        program.ready(&mut server).await?;
        let handfast = Handfast::connect(&program.url()).await?;
        self.set_up(&program, &handfast).await?;
        let remote = match self.trigger.send.as_ref().filter(|_| self.settings.remote) {
            Some(queue) => {
                let Settings { program, directory, .. } = &self.settings;
                Some(Remote::start(program, directory, queue, &handfast).await?)
            }
            None => None,
        };

        let (allow, allowed) = watch::channel(0);
        let (sent_sender, sent) = watch::channel(0);
        // Groups of one and a half batches give the trigger both full and partial ones.
        let group = usize::from(self.batch()) * 3 / 2;
        let input = Input { queue: self.trigger.queue.to_string(), outgoing: self.outgoing.clone(), group };
        let (step_sender, mut steps) = mpsc::unbounded_channel();
        let sending = send_all(handfast.clone(), input, allowed, sent_sender, step_sender);
        let sending = tokio::spawn(sending);
        let process = TriggerProcess {
            file: self.trigger_path.clone(),
            workers: self.settings.workers,
            worker_histories: self.worker_histories(),
            table: self.database.table().to_owned(),
            reject_one_in: self.settings.reject_one_in,
            worker: self.settings.worker.clone().map(|command| Worker {
                command,
                database: self.database.url(),
                orders: self.database.orders().to_owned(),
            }),
        };
        let crash_database = self.settings.crash_database.clone();
        let mut supervisor = Supervisor::start(program, server, remote, recorder, process, crash_database)?;
        let mut kill_phase =
            KillPhase { run: self, supervisor: &mut supervisor, allow, sent, progress: &progress, handfast: &handfast };
        let result = kill_phase.run(sending).await;
        supervisor.recorder.add(std::iter::from_fn(|| steps.try_recv().ok()).collect());
        let history = match result {
            Ok(()) => self.audit(&handfast, &mut supervisor).await?,
            Err(error) if error.is_finding() => self.history_of_failure(&handfast, &mut supervisor, &error).await?,
            Err(error) => return Err(error),
        };
        let kills = supervisor.kills;
        drop(supervisor);
        let report = Report::new(&self.settings, history, kills, began.elapsed());
        if report.is_good() {
            self.database.clear().await?;
        }
        Ok(report)
    }

    /// Builds the history of a run in which a process exited unexpectedly, failed to start or made no progress. The
    /// failure is recorded as a finding, along with whatever can still be audited.
    async fn history_of_failure(
        &self,
        handfast: &Handfast,
        supervisor: &mut Supervisor,
        error: &CrashTestError,
    ) -> Result<History, CrashTestError> {
        let what = error.to_string();
        if supervisor.serves()
            && let Ok(mut history) = self.audit(handfast, supervisor).await
        {
            let at = history.events.last().map_or(0, |event| event.at);
            history.events.push(Event {
                at,
                process: "run".to_owned(),
                what: EventKind::Audit(Finding::Broken { what }),
            });
            return Ok(history);
        }
        supervisor.recorder.record("run", EventKind::Audit(Finding::Broken { what }));
        let mut history = supervisor.take_recorder().into_history(&self.worker_histories())?;
        // Without an audit, the required properties cannot be checked.
        for event in &mut history.events {
            if let EventKind::Info(Fact::Run(expectations)) = &mut event.what {
                expectations.required.clear();
            }
        }
        Ok(history)
    }

    fn worker_histories(&self) -> PathBuf {
        self.settings.directory.join("witnesses")
    }

    async fn set_up(&self, program: &Launcher, handfast: &Handfast) -> Result<(), CrashTestError> {
        // High enough that kills alone never dead-letter a message.
        let max_abandoned = Some(2 * self.settings.kills + 2);
        let max_attempts = (self.settings.work == Work::BuiltIn).then_some(ATTEMPTS);
        let settings = QueueSettings { max_attempts, max_abandoned };
        handfast.create_queue(self.trigger.queue.as_str(), settings).await?;
        if self.settings.batch > 1 || self.settings.keys.is_some() {
            let order = if self.settings.keys.is_some() { Order::Key } else { Order::Queue };
            let retry = SHORT_RETRY.parse().expect("it is a delay");
            handfast
                .set_queue(self.trigger.queue.as_str(), handfast_client::Settings::new().order(order).retry(retry))
                .await?;
        }
        if self.settings.journal {
            let journal = handfast_client::Settings::new().journal(JOURNAL_AGE);
            handfast.set_queue(self.trigger.queue.as_str(), journal).await?;
        }
        let sent_on = self.trigger.send.as_ref().filter(|queue| **queue != self.trigger.queue);
        if let Some(queue) = sent_on.filter(|queue| !remote::is_there(queue)) {
            handfast.create_queue(queue.as_str(), QueueSettings::default()).await?;
        }
        if self.settings.reject_one_in.is_some() {
            handfast.create_queue(by_hand().as_str(), QueueSettings::default()).await?;
        }
        if let Some(resource) = self.resource() {
            let url = self.database.url();
            let mut args = vec!["resource", "add", resource.as_str(), "--database", &url];
            args.extend(self.settings.two_phase.then_some("--two-phase"));
            program.done("setup", &args).await?;
        }
        Ok(())
    }

    fn batch(&self) -> u16 {
        self.trigger.batch.unwrap_or(1)
    }

    fn resource(&self) -> Option<&ResourceName> {
        self.trigger.database.as_ref().map(|database| &database.resource)
    }

    fn queues(&self) -> Vec<QueueName> {
        let queues: BTreeSet<&QueueName> =
            [Some(&self.trigger.queue), self.trigger.send.as_ref()].into_iter().flatten().collect();
        queues.into_iter().cloned().chain(self.settings.reject_one_in.map(|_| by_hand())).collect()
    }

    /// The expectations that the checker gets.
    fn expectations(&self) -> Expectations {
        let names = |queues: &[QueueName]| queues.iter().map(QueueName::to_string).collect();
        // With a second server, half of the kills hit that one.
        let enough = KILLS_THAT_LEAVE_DOUBT * if self.settings.remote { 2 } else { 1 };
        let is_keyed = self.settings.keys.is_some();
        let required =
            ["A1", "A3", "A4", "A6", "A7", "A9", "A13", "A14", "A16"].into_iter().chain(is_keyed.then_some("A41"));
        Expectations {
            plan: format!("crash-test, seed {}", self.settings.seed),
            // A trigger with one worker reads its queue exclusively. A custom worker might not.
            ordered: if self.settings.workers == 1 && self.settings.worker.is_none() && !is_keyed {
                names(&self.queues())
            } else {
                Vec::new()
            },
            keyed: if is_keyed { vec![self.trigger.queue.to_string()] } else { Vec::new() },
            drained: names(std::slice::from_ref(&self.trigger.queue)),
            starts_within: Some(STARTS_WITHIN.as_micros() as u64),
            // A message that is moved to `by-hand` is not journaled, so such a run cannot require a complete journal.
            journaled: if self.settings.journal && self.settings.reject_one_in.is_none() {
                vec![self.trigger.queue.to_string()]
            } else {
                Vec::new()
            },
            must_recover: self.settings.work == Work::BuiltIn && self.settings.kills >= enough,
            required: if self.settings.work == Work::BuiltIn {
                required.map(str::to_owned).collect()
            } else {
                Vec::new()
            },
            ..Expectations::default()
        }
    }

    async fn audit(&self, handfast: &Handfast, supervisor: &mut Supervisor) -> Result<History, CrashTestError> {
        let (there, here): (Vec<QueueName>, Vec<QueueName>) = self.queues().into_iter().partition(remote::is_there);
        let mut found = audit::audit_server(SERVER, handfast, &here).await?;
        if let Some(remote) = supervisor.remote() {
            found.extend(audit::audit_remote(SERVER, &remote.connect().await?, &there).await?);
        }
        if self.settings.journal {
            found.extend(audit::audit_journal(SERVER, handfast, &self.trigger.queue).await?);
        }
        if let Some(resource) = self.resource() {
            let prepared_before = &self.prepared_before;
            found.extend(audit::audit_database(resource.as_str(), &self.database, prepared_before).await?);
        }
        for outgoing in self.outgoing.iter().filter(|outgoing| outgoing.validity != Validity::Valid) {
            let (message, reason) = (outgoing.key.clone(), MAX_ATTEMPTS.to_owned());
            let may = outgoing.validity == Validity::Unknown;
            supervisor.recorder.record("run", EventKind::Info(Fact::ExpectedDeadLetter { message, reason, may }));
        }
        let mut recorder = supervisor.take_recorder();
        if self.settings.work == Work::BuiltIn {
            // Each order leaves its own row and a row of the test in one transaction, so the counts are equal.
            let (orders, rows) = (self.database.orders_written().await?, self.database.rows().await?.len() as u64);
            if orders != rows {
                let what = format!("{orders} orders were written, but the tracking table has {rows} rows");
                recorder.record(DATABASE, EventKind::Audit(Finding::Broken { what }));
            }
        }
        if self.settings.keys.is_some() {
            found.extend(audit::audit_keys(SERVER, handfast, &self.trigger.queue).await?);
            for what in keys::unseen(&self.outgoing, &self.database.orders_not_followed().await?) {
                recorder.record(DATABASE, EventKind::Audit(Finding::Broken { what }));
            }
        }
        recorder.add(found);
        let mut history = recorder.into_history(&self.worker_histories())?;
        audit::query_outcomes(SERVER, handfast, &mut history).await?;
        Ok(history)
    }
}

/// The fault injection phase of a run.
struct KillPhase<'r, P> {
    run: &'r Run,
    supervisor: &'r mut Supervisor,
    allow: watch::Sender<u64>,
    sent: watch::Receiver<u64>,
    progress: &'r P,
    handfast: &'r Handfast,
}

impl<P: Fn(Progress)> KillPhase<'_, P> {
    async fn run(&mut self, sending: Sending) -> Result<(), CrashTestError> {
        let stop = sending.abort_handle();
        let result = async {
            self.kill_all(fastrand::Rng::with_seed(self.run.settings.seed)).await?;
            self.finish(sending).await?;
            audit::settle(self.handfast, &self.run.database, &self.run.prepared_before).await?;
            self.deliver().await
        };
        result.await.inspect_err(|_| stop.abort())
    }

    /// Releases a share of the messages before each kill. Half of the kills happen while the trigger waits for a
    /// commit, the others at a random time.
    async fn kill_all(&mut self, mut random: fastrand::Rng) -> Result<(), CrashTestError> {
        let (kills, messages) = (u64::from(self.run.settings.kills), self.run.outgoing.len() as u64);
        let mut turn = 0;
        while self.supervisor.kills.total() < self.run.settings.kills {
            turn += 1;
            self.allow.send_replace((messages * turn / (kills + 1)).min(messages));
            // Batches and keys finish a share within milliseconds, so the kill is timed from the start of that work.
            let is_quick = self.run.batch() > 1 || self.run.settings.keys.is_some();
            if is_quick {
                self.supervisor.trigger_works(WORKS_WITHIN).await;
            }
            if random.bool() {
                self.supervisor.trigger_commits(KILL_WITHIN).await;
            } else {
                let within = if is_quick { KILL_QUICK_WITHIN } else { KILL_WITHIN };
                tokio::time::sleep(within.mul_f64(random.f64())).await;
            }
            self.supervisor.check()?;
            let victim = self.victim(&mut random);
            let again: Vec<Duration> = std::iter::repeat_with(|| (random.u32(..AGAIN_ONE_IN), random.f64()))
                .take_while(|(one_in, _)| *one_in == 0)
                .map(|(_, part)| AGAIN_WITHIN.mul_f64(part))
                .collect();
            self.supervisor.kill(victim, &again).await?;
            self.report();
        }
        Ok(())
    }

    fn victim(&self, random: &mut fastrand::Rng) -> Victim {
        let Settings { crash_database, remote, .. } = &self.run.settings;
        let victims = [(Victim::Server, 5), (Victim::Trigger, 3), (Victim::Both, 2)].into_iter();
        let victims = victims.chain(crash_database.is_some().then_some((Victim::Database, 3)));
        let victims = victims.chain(remote.then_some((Victim::Remote, 5)));
        let victims: Vec<Victim> = victims.flat_map(|(victim, times)| std::iter::repeat_n(victim, times)).collect();
        victims[random.usize(..victims.len())]
    }

    /// Sends the rest of the messages, and lets the trigger work until the queue is empty.
    async fn finish(&mut self, sending: Sending) -> Result<(), CrashTestError> {
        self.allow.send_replace(self.run.outgoing.len() as u64);
        sending.await.unwrap_or_else(|error| Err(CrashTestError::Process(error.into())))?;
        self.supervisor.finish().await?;
        let (mut left, mut moved_at) = (u64::MAX, Instant::now());
        while !self.supervisor.is_finished()? {
            let now_left =
                self.handfast.queue(self.run.trigger.queue.as_str()).await.map_or(left, |view| view.messages);
            if now_left != left {
                (left, moved_at) = (now_left, Instant::now());
            } else if moved_at.elapsed() > STALL_TIMEOUT {
                let last_words = self.supervisor.program.tail("trigger");
                return Err(CrashTestError::Stuck { waited: STALL_TIMEOUT, last_words });
            }
            self.report();
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }

    /// Waits until everything has arrived at the second server.
    async fn deliver(&self) -> Result<(), CrashTestError> {
        let (mut left, mut moved_at) = (u64::MAX, Instant::now());
        while left > 0 && self.run.settings.remote {
            let now_left = remote::waiting(self.handfast).await?;
            if now_left != left {
                (left, moved_at) = (now_left, Instant::now());
            } else if moved_at.elapsed() > STALL_TIMEOUT {
                return Err(CrashTestError::Undelivered { waited: STALL_TIMEOUT, left });
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }

    fn report(&self) {
        let (sent, messages) = (*self.sent.borrow(), self.run.outgoing.len() as u64);
        (self.progress)(Progress { sent, messages, kills: self.supervisor.kills.total() });
    }
}

/// Writes the trigger file for the generated orders.
fn built_in_trigger(settings: &Settings, database: &Database) -> Result<PathBuf, CrashTestError> {
    let path = settings.directory.join("trigger.toml");
    let (batch, orders) = (settings.batch, database.orders());
    let send_to = if settings.remote { format!("shipments@{REMOTE}") } else { "shipments".to_owned() };
    let mut statements = format!("\"insert into {orders} (id, amount) values (:id, :amount)\"");
    if settings.keys.is_some() {
        statements += &format!(", \"update {orders} set followed = 1 where id = :previous\"");
    }
    let text = format!(
        "queue = \"orders\"\nbatch = {batch}\n\n[database]\nresource = \"ledger\"\nstatements = [{statements}]\n\n\
         [send]\nqueue = \"{send_to}\"\n"
    );
    std::fs::write(&path, text).map_err(CrashTestError::file(&path))?;
    Ok(path)
}
