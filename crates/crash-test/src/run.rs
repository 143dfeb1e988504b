//! Drives one crash test: sets up the server, kills processes while messages flow, audits the final state and checks
//! the history.

mod kill_phase;

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::Instant;

use handfast_checker::history::{Event, EventKind, Expectations, Fact, Finding, History, Op};
use handfast_client::{Handfast, QueueSettings};
use handfast_protocol::{QueueName, ResourceName};
use handfast_trigger::TriggerFile;
use tokio::sync::{mpsc, watch};

use self::kill_phase::KillPhase;
use crate::acknowledgments;
use crate::audit;
use crate::cluster::Cluster;
use crate::database::Database;
use crate::error::CrashTestError;
use crate::keys;
use crate::launcher::Launcher;
use crate::limits::{
    ATTEMPTS, AUDIT_REPEATED_FOR, JOURNAL_AGE, KILLS_THAT_LEAVE_DOUBT, MEMBERS_POLL_INTERVAL, SHORT_RETRY,
    STARTS_WITHIN,
};
use crate::messages::{self, Orders, Outgoing, Validity};
use crate::recorder::HistoryRecorder;
use crate::remote::{self, REMOTE, Remote};
use crate::report::Report;
use crate::sender::{Input, send_all};
use crate::settings::{Settings, Work};
use crate::supervisor::{DATABASE, SERVER, Servers, Supervisor, TriggerProcess, Worker};
use crate::way_back::WayBack;
use crate::worker_recorder::{by_hand, now};

/// The dead-letter reason of a message that the trigger failed to process.
const MAX_ATTEMPTS: &str = "MaxAttempts";

/// The parts of a run that do not change while it lasts.
#[derive(Debug)]
pub struct Run {
    settings: Settings,
    outgoing: Vec<Outgoing>,
    /// Replaces `outgoing` in a cluster, where orders are sent for as long as the faults take.
    stream: Option<Orders>,
    trigger: TriggerFile,
    /// The path of the trigger file.
    trigger_path: PathBuf,
    database: Database,
    /// The transactions that were prepared in the database before the run.
    prepared_before: BTreeSet<String>,
}

/// The progress of a run.
#[derive(Debug, Clone, Copy, PartialEq, Eq, derive_more::Display)]
#[display("{kills} killed, {sent} of {messages} messages")]
pub struct Progress {
    pub sent: u64,
    pub messages: u64,
    pub kills: u32,
}

impl Run {
    /// Checks the user's settings, and makes the directory and the tables of the run.
    pub async fn prepare(settings: Settings) -> Result<Run, CrashTestError> {
        let directory = std::path::absolute(&settings.directory).map_err(CrashTestError::file(&settings.directory))?;
        let settings = Settings { directory, ..settings };
        let worker_histories = settings.directory.join("witnesses");
        std::fs::create_dir_all(&worker_histories).map_err(CrashTestError::file(&worker_histories))?;
        let name = format!("{:x}", now());
        let mut database = Database::new(settings.database.clone(), &settings.directory, &name);
        database.dialect.clone_from(&settings.dialect);
        let Settings { kills, batch, keys, seed, .. } = settings;
        let orders = Orders { kills, batch, keys, seed };
        let stream = (settings.cluster.is_some() && settings.work == Work::BuiltIn).then_some(orders);
        let (trigger_path, outgoing) = match &settings.work {
            Work::BuiltIn if stream.is_some() => (built_in_trigger(&settings, &database)?, Vec::new()),
            Work::BuiltIn => (built_in_trigger(&settings, &database)?, orders.generate()),
            Work::Own { trigger, csv } => {
                let path = std::path::absolute(trigger).map_err(CrashTestError::file(trigger))?;
                (path, messages::of_csv(csv)?)
            }
        };
        let trigger = TriggerFile::read(&trigger_path)?;
        if let Some(list) =
            trigger.actions.send.as_ref().map(|send| &send.queues).filter(|list| list.queues().len() > 1)
        {
            return Err(CrashTestError::List { queues: list.to_string() });
        }
        if !trigger.rules.is_empty() || trigger.actions.outside.is_some() {
            return Err(CrashTestError::Connector);
        }
        if trigger.queue == QueueName::dead_letter() {
            return Err(CrashTestError::Queue { queue: trigger.queue.to_string() });
        }
        database.create(settings.work == Work::BuiltIn && settings.keys.is_none()).await?;
        if settings.keys.is_some() {
            database.create_keyed_orders().await?;
        }
        let prepared_before = database.prepared().await?.into_iter().collect();
        Ok(Run { settings, outgoing, stream, trigger, trigger_path, database, prepared_before })
    }

    /// Runs the test and checks the history. Calls `progress` after every step.
    pub async fn run(&self, progress: impl Fn(Progress)) -> Result<Report, CrashTestError> {
        let began = Instant::now();
        let mut recorder = HistoryRecorder::begin();
        recorder.record("run", EventKind::Info(Fact::Run(self.expectations())));
        recorder.record(SERVER, EventKind::Invoke(Op::Start));
        let (program, mut servers) = self.start_server().await?;
        recorder.record(SERVER, EventKind::Ok(Op::Start));
        let handfast = Handfast::connect(&program.url()).await?;
        self.set_up(&program, &handfast).await?;
        let remote =
            match self.trigger.actions.send.as_ref().map(|send| send.queues.first()).filter(|_| self.settings.remote) {
                Some(queue) => {
                    let Settings { program, directory, .. } = &self.settings;
                    Some(Remote::start(program, directory, queue, &handfast).await?)
                }
                None => None,
            };
        if let Servers::Cluster(cluster) = &mut servers {
            cluster.grow().await?;
        }
        // The first join has closed all sessions.
        let handfast = self.repeated(async || Ok(Handfast::connect(&program.url()).await?)).await?;

        let (allow, allowed) = watch::channel(0);
        let (sent_sender, sent) = watch::channel(0);
        // Groups of one and a half batches give the trigger both full and partial ones.
        let group = usize::from(self.batch()) * 3 / 2;
        let options = acknowledgments::send_options(self.settings.acknowledge);
        let input = Input { queue: self.trigger.queue.to_string(), outgoing: self.messages(), group, options };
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
        let way_back = match self.settings.acknowledge.zip(remote.as_ref()) {
            Some((events, remote)) => Some(WayBack::start(&handfast, remote, events, sent.clone()).await?),
            None => None,
        };
        let crash_database = self.settings.crash_database.clone();
        let mut supervisor = Supervisor::start(program, servers, remote, recorder, process, crash_database)?;
        let kill_phase = KillPhase {
            run: self,
            supervisor: &mut supervisor,
            sent: sent.clone(),
            progress: &progress,
            handfast: &handfast,
        };
        let mut early = None;
        let watch = async {
            if self.settings.acknowledge.is_some() {
                early = Some(acknowledgments::watch(&handfast, &self.database).await);
            }
            std::future::pending().await
        };
        let result = tokio::select! {
            result = kill_phase.run(allow, sending) => result,
            never = watch => never,
        };
        let mut broken = Vec::from_iter(early);
        if let Some(mut way_back) = way_back.filter(|_| result.is_ok()) {
            let sent = way_back.finish().await?;
            broken.extend(self.repeated(async || way_back.audit(sent).await).await?);
        }
        for what in broken {
            supervisor.recorder.record(SERVER, EventKind::Audit(Finding::Broken { what }));
        }
        supervisor.recorder.add(std::iter::from_fn(|| steps.try_recv().ok()).collect());
        let sent = *sent.borrow() as usize;
        let history = match result {
            Ok(()) => self.audit(&handfast, &mut supervisor, sent).await?,
            Err(error) if error.is_finding() => {
                self.history_of_failure(&handfast, &mut supervisor, sent, &error).await?
            }
            Err(error) => return Err(error),
        };
        let (kills, faults) = (supervisor.kills, supervisor.fault_counts());
        drop(supervisor);
        let report = Report::new(&self.settings, history, kills, faults, began.elapsed());
        if report.is_good() {
            self.database.clear().await?;
        }
        Ok(report)
    }

    /// Starts the server, or the first member. The launcher is that of its clients.
    async fn start_server(&self) -> Result<(Launcher, Servers), CrashTestError> {
        let Settings { program, directory, cluster, .. } = &self.settings;
        let variables = self.database.variables();
        let launcher = Launcher::new(program, directory).passing(&variables);
        if let Some(settings) = cluster {
            let cluster = Cluster::start(program, directory, *settings, &variables).await?;
            return Ok((launcher.client_of(cluster.url()), Servers::Cluster(cluster)));
        }
        let mut server = launcher.serve()?;
        launcher.ready(&mut server).await?;
        Ok((launcher, Servers::Single(server)))
    }

    fn messages(&self) -> Box<dyn Iterator<Item = Outgoing> + Send> {
        match self.stream {
            Some(orders) => Box::new(orders.endless()),
            None => Box::new(self.outgoing.clone().into_iter()),
        }
    }

    /// Runs `requests`. In a cluster, they are repeated if one of them fails.
    async fn repeated<T>(
        &self,
        mut requests: impl AsyncFnMut() -> Result<T, CrashTestError>,
    ) -> Result<T, CrashTestError> {
        let mut failed_at = None;
        loop {
            match requests().await {
                Err(CrashTestError::Request(_) | CrashTestError::Connect(_))
                    if self.settings.cluster.is_some()
                        && failed_at.get_or_insert_with(Instant::now).elapsed() < AUDIT_REPEATED_FOR =>
                {
                    tokio::time::sleep(MEMBERS_POLL_INTERVAL).await;
                }
                result => return result,
            }
        }
    }

    /// Builds the history of a run in which a process exited unexpectedly, failed to start or made no progress. The
    /// failure is recorded as a finding, along with whatever can still be audited.
    async fn history_of_failure(
        &self,
        handfast: &Handfast,
        supervisor: &mut Supervisor,
        sent: usize,
        error: &CrashTestError,
    ) -> Result<History, CrashTestError> {
        let what = error.to_string();
        if supervisor.can_be_audited()
            && let Ok(mut history) = self.audit(handfast, supervisor, sent).await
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
        let mut settings = QueueSettings::new().max_abandoned(2 * self.settings.kills + 2);
        if self.settings.work == Work::BuiltIn {
            settings = settings.max_attempts(ATTEMPTS);
        }
        handfast.create_queue(self.trigger.queue.as_str(), settings).await?;
        if self.settings.batch > 1 || self.settings.keys.is_some() || self.stream.is_some() {
            let retry = QueueSettings::new().retry(SHORT_RETRY.parse().expect("it is a delay"));
            handfast.set_queue(self.trigger.queue.as_str(), retry).await?;
        }
        if self.settings.journal {
            let journal = QueueSettings::new().journal(JOURNAL_AGE);
            handfast.set_queue(self.trigger.queue.as_str(), journal).await?;
        }
        let sent_on = self
            .trigger
            .actions
            .send
            .as_ref()
            .map(|send| send.queues.first())
            .filter(|queue| **queue != self.trigger.queue);
        if let Some(queue) = sent_on.filter(|queue| !remote::is_there(queue)) {
            handfast.create_queue(queue.as_str(), QueueSettings::default()).await?;
        }
        if self.settings.acknowledge.is_some() {
            handfast.create_queue(acknowledgments::QUEUE, QueueSettings::default()).await?;
        }
        if self.settings.reject_one_in.is_some() {
            handfast.create_queue(by_hand().as_str(), QueueSettings::default()).await?;
        }
        if let Some(resource) = self.resource() {
            let path = self.settings.directory.join("dialect.toml");
            let (url, file) = (self.database.url(), path.display().to_string());
            let mut args = vec!["resource", "add", resource.as_str(), "--database", &url];
            args.extend(self.settings.two_phase.then_some("--two-phase"));
            if let Some(text) = &self.settings.dialect {
                std::fs::write(&path, text).map_err(CrashTestError::file(&path))?;
                args.extend(["--dialect-file", file.as_str()]);
            }
            program.done("setup", &args).await?;
        }
        Ok(())
    }

    fn batch(&self) -> u16 {
        self.trigger.batch.unwrap_or(1)
    }

    fn resource(&self) -> Option<&ResourceName> {
        self.trigger.actions.database.as_ref().map(|database| &database.resource)
    }

    fn queues(&self) -> Vec<QueueName> {
        let queues: BTreeSet<&QueueName> =
            [Some(&self.trigger.queue), self.trigger.actions.send.as_ref().map(|send| send.queues.first())]
                .into_iter()
                .flatten()
                .collect();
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
            ordered: if self.settings.workers == 1 && !is_keyed { names(&self.queues()) } else { Vec::new() },
            keyed: if is_keyed { vec![self.trigger.queue.to_string()] } else { Vec::new() },
            drained: names(std::slice::from_ref(&self.trigger.queue)),
            starts_within: Some(STARTS_WITHIN.as_micros() as u64),
            // A message that is moved to `by-hand` is not journaled, so such a run cannot require a complete journal.
            journaled: if self.settings.journal && self.settings.reject_one_in.is_none() {
                vec![self.trigger.queue.to_string()]
            } else {
                Vec::new()
            },
            // A new leader takes over from its store, and recovers nothing from its log.
            must_recover: self.settings.work == Work::BuiltIn
                && self.settings.cluster.is_none()
                && self.settings.kills >= enough,
            required: if self.settings.work == Work::BuiltIn {
                required.map(str::to_owned).collect()
            } else {
                Vec::new()
            },
            ..Expectations::default()
        }
    }

    /// Reads the final state of the servers.
    async fn audit_servers(&self, handfast: &Handfast, remote: Option<&Remote>) -> Result<Vec<Event>, CrashTestError> {
        let (there, here): (Vec<QueueName>, Vec<QueueName>) = self.queues().into_iter().partition(remote::is_there);
        let mut found = audit::audit_server(SERVER, handfast, &here).await?;
        if let Some(remote) = remote {
            found.extend(audit::audit_remote(SERVER, &remote.connect().await?, &there).await?);
        }
        if self.settings.journal {
            found.extend(audit::audit_journal(SERVER, handfast, &self.trigger.queue).await?);
        }
        if self.settings.keys.is_some() {
            found.extend(audit::audit_keys(SERVER, handfast, &self.trigger.queue).await?);
        }
        if self.settings.cluster.is_some() {
            found.extend(audit::audit_cluster(SERVER, handfast).await?);
        }
        Ok(found)
    }

    /// Audits the final state after `sent` messages, and returns the whole history.
    async fn audit(
        &self,
        handfast: &Handfast,
        supervisor: &mut Supervisor,
        sent: usize,
    ) -> Result<History, CrashTestError> {
        let mut found = self.repeated(async || self.audit_servers(handfast, supervisor.remote()).await).await?;
        let outgoing: Vec<Outgoing> = self.messages().take(sent.max(self.outgoing.len())).collect();
        if let Some(resource) = self.resource() {
            let prepared_before = &self.prepared_before;
            found.extend(audit::audit_database(resource.as_str(), &self.database, prepared_before).await?);
        }
        for outgoing in outgoing.iter().filter(|outgoing| outgoing.validity != Validity::Valid) {
            let (message, reason) = (outgoing.key.clone(), MAX_ATTEMPTS.to_owned());
            let may = outgoing.validity == Validity::Unknown;
            supervisor.recorder.record("run", EventKind::Info(Fact::ExpectedDeadLetter { message, reason, may }));
        }
        let mut recorder = supervisor.take_recorder();
        if self.settings.work == Work::BuiltIn {
            let (tracked, written) = (self.database.rows().await?, self.database.orders_written().await?);
            if let Some(what) = messages::wrong_rows(&tracked, &written) {
                recorder.record(DATABASE, EventKind::Audit(Finding::Broken { what }));
            }
        }
        if self.settings.keys.is_some() {
            for what in keys::unseen(&outgoing, &self.database.orders_not_followed().await?) {
                recorder.record(DATABASE, EventKind::Audit(Finding::Broken { what }));
            }
        }
        if let Some(events) = self.settings.acknowledge {
            let moved_to = self.settings.reject_one_in.map(|_| by_hand());
            let audit = async || acknowledgments::audit(handfast, events, sent, moved_to.as_ref()).await;
            for what in self.repeated(audit).await? {
                recorder.record(SERVER, EventKind::Audit(Finding::Broken { what }));
            }
        }
        recorder.add(found);
        let mut history = recorder.into_history(&self.worker_histories())?;
        self.repeated(async || audit::query_outcomes(SERVER, handfast, &mut history).await).await?;
        Ok(history)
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
