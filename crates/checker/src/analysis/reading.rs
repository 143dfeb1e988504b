//! Builds an [`Analysis`] from the events of a history.

use std::collections::{BTreeMap, BTreeSet};

use super::{Analysis, Moment, OpResult, Receive, Seen, Send, Start, Step, TransactionRecord, Write};
use crate::history::{Event, EventKind, Fact, Finding, History, Op, Outcome};

/// The open request of each process and transaction. The transaction is empty if the request has none yet.
type OpenOps<'h> = BTreeMap<(&'h str, &'h str), (Moment, &'h Op)>;

impl<'h> Analysis<'h> {
    pub fn of(history: &'h History) -> Analysis<'h> {
        let mut analysis = Analysis { events: history.events.len(), ..Analysis::default() };
        let mut invoked = OpenOps::new();
        for (number, event) in history.events.iter().enumerate() {
            analysis.read(Moment { number, at: event.at }, event, &mut invoked);
        }
        let end = Moment { number: history.events.len(), at: u64::MAX };
        for ((process, _), (moment, op)) in invoked {
            analysis.completed(process, (moment, end), op, OpResult::Unknown);
        }
        analysis.mark_visible();
        analysis
    }

    fn read(&mut self, moment: Moment, event: &'h Event, invoked: &mut OpenOps<'h>) {
        let process = event.process.as_str();
        let (op, result) = match &event.what {
            EventKind::Invoke(op) => {
                if matches!(op, Op::Commit { .. } | Op::Rollback { .. }) {
                    self.record(op).ending = Some(moment);
                }
                let transaction = op.transaction().unwrap_or_default();
                if let Some((before, op)) = invoked.insert((process, transaction), (moment, op)) {
                    self.completed(process, (before, moment), op, OpResult::Unknown);
                }
                return;
            }
            EventKind::Ok(op) => (op, OpResult::Ok),
            EventKind::Fail(op) => (op, OpResult::Fail),
            EventKind::Unknown(op) => (op, OpResult::Unknown),
            EventKind::Info(fact) => return self.seen(Seen { moment, process, what: fact }),
            EventKind::Audit(finding) => return self.found(Seen { moment, process, what: finding }),
        };
        if let (Op::Begin { .. }, Some((since, Op::Receive { .. }))) = (op, invoked.get(&(process, ""))) {
            self.record(op).first_receive = Some(*since);
        }
        let since = self.take_invocation(process, op, invoked).unwrap_or(moment);
        self.completed(process, (since, moment), op, result);
    }

    /// The moment at which a completed operation was invoked, if the history has it.
    fn take_invocation(&self, process: &'h str, op: &'h Op, invoked: &mut OpenOps<'h>) -> Option<Moment> {
        let transaction = op.transaction().unwrap_or_default();
        if let Some((since, _)) = invoked.remove(&(process, transaction)) {
            return Some(since);
        }
        // A receive may begin its transaction. The history then records the begin while the receive is still open.
        match (op, invoked.get(&(process, ""))) {
            (Op::Begin { .. }, Some((_, Op::Begin { .. }))) | (Op::Receive { .. }, Some((_, Op::Receive { .. }))) => {
                invoked.remove(&(process, "")).map(|(since, _)| since)
            }
            // The messages of one response share their invocation, and so do the transactions that it begins.
            (Op::Receive { .. }, _) => {
                let record = self.transactions.get(transaction)?;
                record.receives.last().map(|receive| receive.invoked).or(record.first_receive)
            }
            _ => None,
        }
    }

    fn record(&mut self, op: &'h Op) -> &mut TransactionRecord<'h> {
        self.transactions.entry(op.transaction().unwrap_or_default()).or_default()
    }

    fn completed(&mut self, process: &'h str, (since, until): (Moment, Moment), op: &'h Op, result: OpResult) {
        if let Op::Receive { transaction: Some(_), queue, .. } = op {
            self.record(op).receive_queues.push(queue);
        }
        match op {
            Op::Begin { transaction } if result == OpResult::Ok => {
                self.begun.push(Seen { moment: until, process, what: transaction });
                let record = self.record(op);
                record.process = Some(process);
                record.began = Some(until);
            }
            Op::Begin { .. } => {}
            Op::Send { transaction, queue, message } => {
                let transaction = transaction.as_deref();
                let send = Send { moment: since, completed: until, process, transaction, queue, message, result };
                let sends = if transaction.is_some() { &mut self.record(op).sends } else { &mut self.plain_sends };
                sends.push(send);
            }
            Op::Receive { transaction, queue, message: Some(message) } if result == OpResult::Ok => {
                let transaction = transaction.as_deref();
                let receive = Receive { invoked: since, moment: until, transaction, queue, message };
                if transaction.is_some() {
                    self.record(op).receives.push(receive.clone());
                }
                self.receives.push(receive);
            }
            Op::Receive { queue, .. } if result == OpResult::Unknown => {
                let first = self.unrecorded_since.entry(queue).or_insert(since.number);
                *first = since.number.min(*first);
            }
            Op::Receive { .. } => {}
            Op::Write { resource, row, .. } => self.record(op).writes.push(Write { resource, row, result }),
            Op::Commit { .. } => match result {
                OpResult::Ok => self.record(op).reported.push((until, Outcome::Committed)),
                OpResult::Fail => self.record(op).reported.push((until, Outcome::RolledBack)),
                OpResult::Unknown => {}
            },
            Op::Rollback { .. } if result == OpResult::Ok => {
                self.record(op).reported.push((until, Outcome::RolledBack))
            }
            Op::Rollback { .. } => {}
            Op::Start => self.starts.push(Start { process, invoked: since, completed: until, result }),
        }
    }

    fn seen(&mut self, seen: Seen<'h, Fact>) {
        let Seen { moment, process, what } = &seen;
        match what {
            Fact::Run(expectations) => self.expectations = Some(expectations),
            Fact::Unavailable => self.downtime.went_down(process, moment.at),
            Fact::Available => self.downtime.came_back(process, moment.at),
            Fact::State { transaction, state, epoch } => {
                let step = Step { moment: *moment, process, state, epoch: *epoch };
                self.transactions.entry(transaction).or_default().steps.push(step);
            }
            Fact::Forced { transaction, outcome } => {
                self.transactions.entry(transaction).or_default().forced.push((process, *outcome));
            }
            Fact::SkippedPhaseTwo { transaction } => {
                self.transactions.entry(transaction).or_default().skipped_phase_two = true
            }
            Fact::ReportedHeuristic { transaction } => {
                self.transactions.entry(transaction).or_default().reported_heuristic = true;
            }
            Fact::TimedOut { transaction } => self.transactions.entry(transaction).or_default().timed_out = true,
            Fact::Limited { queue } => {
                self.limited.insert(queue);
            }
            Fact::Crashed { .. }
            | Fact::Recovered { .. }
            | Fact::Applied { .. }
            | Fact::SessionLost
            | Fact::Express { .. }
            | Fact::StoppedCleanly
            | Fact::OnceCommitted { .. }
            | Fact::OnceFound { .. }
            | Fact::Replied { .. }
            | Fact::ReplyRefused { .. }
            | Fact::ReplySeen { .. }
            | Fact::Signed { .. }
            | Fact::Admitted { .. }
            | Fact::Permission { .. }
            | Fact::PassedOn { .. }
            | Fact::Subscription { .. }
            | Fact::Drained { .. }
            | Fact::EarlyWork { .. }
            | Fact::EarlyPrepared { .. }
            | Fact::SentAfter { .. }
            | Fact::EarlyForgotten { .. }
            | Fact::Corrupted
            | Fact::Repaired
            | Fact::Leads { .. }
            | Fact::Asked { .. }
            | Fact::Answered { .. }
            | Fact::ExpectedDeadLetter { .. } => {}
        }
        self.facts.push(seen);
    }

    fn found(&mut self, found: Seen<'h, Finding>) {
        match found.what {
            Finding::Queue { queue, messages, .. } => {
                self.hosts.insert(queue, found.process);
                self.left.insert(queue, messages);
            }
            Finding::DeadLetters { dead_letters } => self.dead_letters.extend(dead_letters),
            Finding::Journal { queue, messages } => {
                self.journals.insert(queue, messages);
            }
            Finding::Rows { resource, rows } => {
                self.rows.insert(resource, rows);
            }
            Finding::Outcome { transaction, outcome } => {
                let record = self.transactions.entry(transaction).or_default();
                record.coordinator = Some(found.process);
                record.known = Some(outcome);
            }
            Finding::Branches { .. }
            | Finding::Transactions { .. }
            | Finding::Keys { .. }
            | Finding::Copies { .. }
            | Finding::Counted { .. }
            | Finding::Log { .. }
            | Finding::Upgraded { .. }
            | Finding::Unauthorized { .. }
            | Finding::Change { .. }
            | Finding::Broken { .. } => {}
        }
        self.findings.push(found);
    }

    fn mark_visible(&mut self) {
        let rows = self.rows.values().flat_map(|rows| rows.iter()).map(|row| row.by.as_str());
        let visible: BTreeSet<&str> = self.visible().filter_map(|message| message.by.as_deref()).chain(rows).collect();
        for transaction in visible {
            self.transactions.entry(transaction).or_default().is_visible = true;
        }
    }
}
