//! The steps of a random history, each selected by a number. At the end all faults are removed, and every transaction
//! must be resolved without an operator.

use super::*;
use handfast_coordinator::{KnownOutcome, Report, RequestRefused, Response, Votes};
use handfast_protocol::{Caller, Outcome};

/// The weight of each kind of step.
const WEIGHTS: [(Choice, u16); 16] = [
    (Choice::Client, 60),
    (Choice::Apply, 30),
    (Choice::Execute, 30),
    (Choice::Hear, 30),
    (Choice::Tick, 7),
    (Choice::Barrier, 6),
    (Choice::Vanish, 2),
    (Choice::Interfere, 4),
    (Choice::LateDeed, 4),
    (Choice::LoseAnswer, 2),
    (Choice::LoseCall, 2),
    (Choice::ExecuteOrphan, 3),
    (Choice::UpOrDown, 2),
    (Choice::HostRefuses, 1),
    (Choice::OtherVote, 1),
    (Choice::Crash, 1),
];

#[derive(Debug, Clone, Copy)]
enum Choice {
    Client,
    Apply,
    Execute,
    Hear,
    Tick,
    Barrier,
    Vanish,
    Interfere,
    LateDeed,
    LoseAnswer,
    LoseCall,
    ExecuteOrphan,
    UpOrDown,
    HostRefuses,
    OtherVote,
    Crash,
}

impl World {
    /// One step. `number` modulo the sum of the weights chooses the kind, and the quotient chooses among the steps of that kind.
    pub fn step(&mut self, number: u16) {
        let sum: u16 = WEIGHTS.iter().map(|(_, weight)| weight).sum();
        let (mut kind, which) = (number % sum, usize::from(number / sum));
        let chosen = WEIGHTS.iter().find(|(_, weight)| {
            let found = kind < *weight;
            kind = kind.wrapping_sub(*weight);
            found
        });
        self.choose(chosen.unwrap().0, which);
        self.check_atomic();
        if number.is_multiple_of(16) {
            self.state.check_invariants(&self.store).unwrap().unwrap();
        }
    }

    fn choose(&mut self, choice: Choice, which: usize) {
        match choice {
            Choice::Client => self.advance(which % self.clients.len(), which / self.clients.len()),
            Choice::Apply if !self.proposals.is_empty() => self.apply_next(),
            Choice::HostRefuses => self.refuse_next(),
            Choice::Execute => {
                if let Some((call, resource, req)) = pick(&mut self.calls, which) {
                    let result = self.execute(&resource.name, &req);
                    self.responses.push((call, result));
                }
            }
            Choice::Hear => {
                if let Some((call, result)) = pick(&mut self.responses, which) {
                    self.event(Event::Called { call, result });
                }
            }
            Choice::LoseAnswer => {
                if let Some((call, resource, req)) = pick(&mut self.calls, which) {
                    self.execute(&resource.name, &req).ok();
                    let result = Err(CallFailed::TimedOut { resource: resource.name });
                    self.responses.push((call, result));
                }
            }
            Choice::LoseCall => {
                if let Some((call, resource, req)) = pick(&mut self.calls, which) {
                    self.orphans.push((resource.name.clone(), req));
                    let result = Err(CallFailed::TimedOut { resource: resource.name });
                    self.responses.push((call, result));
                }
            }
            Choice::ExecuteOrphan => {
                if let Some((name, req)) = pick(&mut self.orphans, which) {
                    self.execute(&name, &req).ok();
                }
            }
            Choice::Barrier => self.pass_barrier(),
            Choice::Tick => self.pass_time([1, 40, 400, 400, 400, 2_000, 2_000, 6_000, 35_000][which % 9]),
            Choice::Vanish => self.vanish(which % self.clients.len()),
            Choice::Interfere => self.interfere(which),
            Choice::LateDeed => self.run_late_statement(which),
            Choice::UpOrDown => {
                let database = self.databases.values_mut().nth(which % 3).unwrap();
                database.up = !database.up;
            }
            Choice::OtherVote => {
                let votes = [PrepareVote::Commit, PrepareVote::Commit, PrepareVote::ReadOnly, PrepareVote::Rollback];
                self.databases.values_mut().for_each(|database| database.next_vote = votes[which % votes.len()]);
            }
            Choice::Crash => self.crash(which % 4),
            Choice::Apply => {}
        }
    }

    fn pass_barrier(&mut self) {
        // All entries committed before the barrier are already applied.
        if let Some(barrier) = self.barriers.pop_front() {
            self.event(Event::BarrierPassed { barrier });
        }
    }

    fn pass_time(&mut self, millis: u64) {
        self.now = self.now.after(Duration::from_millis(millis));
        if self.coordinator.next_tick().is_some_and(|at| at <= self.now) {
            self.event(Event::Tick);
        }
    }

    /// Runs the client's next step, unless it is waiting for a response.
    fn advance(&mut self, index: usize, how: usize) {
        if self.clients[index].waits_for.is_some() {
            return;
        }
        let connection = self.clients[index].connection;
        let req = match self.clients[index].step {
            Step::Begin => {
                self.plan(index, how);
                let timeout = Duration::from_secs([60, 60, 5][how % 3]);
                Request::Begin { timeout }
            }
            Step::Enlist(id) => match self.clients[index].to_enlist.pop() {
                Some(resource) => Request::Enlist { id, resource },
                None => {
                    let giving_up = how % 13 == 7;
                    self.clients[index].step = if giving_up { Step::Rollback(id) } else { Step::Prepare(id) };
                    return;
                }
            },
            Step::Prepare(id) => return self.prepare(index, id),
            Step::Commit(id) => Request::Commit { id, votes: self.votes(index) },
            Step::Go(id) => return self.go(index, id, how),
            Step::ReportCommitted(id) => self.report(id, Report::Committed),
            Step::ReportUncertain(id) => self.report(id, Report::Uncertain),
            Step::Rollback(id) => Request::Rollback { id },
            Step::QueryOutcome(id) => Request::Outcome { id, wait: Duration::from_secs(how as u64 % 3) },
        };
        let for_a_slot = matches!(&req, Request::Enlist { resource, .. } if resource.as_str() == "stock");
        let request = self.send_request(connection, req);
        self.coverage.waited_for_a_slot += u64::from(for_a_slot && self.open.contains(&request));
    }

    fn votes(&self, index: usize) -> Votes {
        let client = &self.clients[index];
        let joining = client.last.as_ref().filter(|_| client.joins_late);
        let joining = joining.map(|name| self.databases[name].resource.clone());
        Votes { prepared: client.prepared.clone(), joining, send_rows: Vec::new() }
    }

    fn report(&mut self, id: GlobalId, report: Report) -> Request {
        self.coverage.reports_after_a_crash += u64::from(id.epoch < self.identity.epoch);
        Request::Report { id, report }
    }

    fn plan(&mut self, index: usize, how: usize) {
        let name = |text: &str| ResourceName::new(text).unwrap();
        let client = &mut self.clients[index];
        client.prepared.clear();
        client.last = (!how.is_multiple_of(3)).then(|| name("ledger"));
        client.to_prepare = if how.is_multiple_of(2) { vec![name("stock")] } else { Vec::new() };
        client.joins_late = how % 7 < 3;
        let last = client.last.iter().filter(|_| !client.joins_late);
        client.to_enlist = last.chain(&client.to_prepare).cloned().collect();
        if how % 5 < 2 {
            client.to_enlist.push(name("mail"));
        }
    }

    fn prepare(&mut self, index: usize, id: GlobalId) {
        let client = &mut self.clients[index];
        client.step = match client.to_prepare.pop() {
            None => Step::Commit(id),
            Some(name) => {
                let xid = id.branch(name.bqual());
                let database = self.databases.get_mut(&name).unwrap();
                if database.prepare(&xid) {
                    client.prepared.push(name);
                    Step::Prepare(id)
                } else {
                    Step::Rollback(id)
                }
            }
        };
    }

    /// Runs the deciding commit. The client may see it succeed or miss the response, or the commit may arrive late. An
    /// existing marker row prevents it.
    fn go(&mut self, index: usize, id: GlobalId, how: usize) {
        let name = self.clients[index].last.clone().unwrap();
        if how % 5 == 4 {
            self.late.push(Late::Commit { id, at: name });
            self.clients[index].step = Step::ReportUncertain(id);
            return;
        }
        let seen = self.databases.get_mut(&name).unwrap().commit_with_row(id);
        self.clients[index].step = match seen {
            Some(Outcome::Committed) if how % 5 < 3 => Step::ReportCommitted(id),
            Some(_) | None => Step::ReportUncertain(id),
        };
    }

    /// The client stops. Its last statement may still take effect at a database, at any time.
    fn vanish(&mut self, index: usize) {
        let fresh = self.new_client();
        let gone = std::mem::replace(&mut self.clients[index], fresh);
        match gone.step {
            Step::Prepare(id) => {
                self.late.extend(gone.to_prepare.into_iter().map(|at| Late::Prepare { id, at }));
            }
            Step::Go(id) => self.late.extend(gone.last.map(|at| Late::Commit { id, at })),
            _ => {}
        }
        self.event(Event::Disconnected { connection: gone.connection });
    }

    /// Sends a commit request or a report from a session that did not start the transaction. This must have no effect
    /// (P11).
    fn interfere(&mut self, which: usize) {
        let index = which % self.clients.len();
        let Some(id) = self.clients[index].step.id() else { return };
        let req = match which / self.clients.len() % 3 {
            0 => Request::Commit { id, votes: self.votes(index) },
            1 => Request::Report { id, report: Report::Committed },
            _ => Request::Report { id, report: Report::Uncertain },
        };
        let delegated = matches!(self.clients[index].step, Step::Go(_));
        self.coverage.other_session_reports += u64::from(delegated && matches!(req, Request::Report { .. }));
        self.send_request(OPERATOR, req);
    }

    fn run_late_statement(&mut self, which: usize) {
        match pick(&mut self.late, which) {
            Some(Late::Prepare { id, at }) => {
                let xid = id.branch(at.bqual());
                let done = self.databases.get_mut(&at).unwrap().prepare(&xid);
                self.coverage.late_prepares += u64::from(done);
                self.prepared_late.extend(done.then_some(xid));
            }
            Some(Late::Commit { id, at }) => {
                let seen = self.databases.get_mut(&at).unwrap().commit_with_row(id);
                self.coverage.late_commits_kept_out += u64::from(seen == Some(Outcome::RolledBack));
            }
            None => {}
        }
    }

    /// Delivers a response to the requesting client, if it is still connected.
    pub(super) fn handle_response(&mut self, request: RequestId, response: &Result<Response, RequestRefused>) {
        if let Ok(Response::Begun { id, .. }) = response {
            self.local.insert(*id, Local::Active);
        }
        let Some(index) = self.clients.iter().position(|client| client.waits_for == Some(request)) else {
            return;
        };
        self.clients[index].waits_for = None;
        let step = self.clients[index].step;
        let next = match (response, step.id()) {
            (Ok(Response::Begun { id, .. }), _) => Step::Enlist(*id),
            (Ok(Response::Enlisted(_)), _) => step,
            (Ok(Response::Go { .. }), Some(id)) => Step::Go(id),
            (Ok(Response::Outcome(known)), Some(id)) => match known {
                KnownOutcome::Committed => self.record_outcome(id, true),
                KnownOutcome::RolledBack(_) => self.record_outcome(id, false),
                KnownOutcome::Undecided(_) => Step::QueryOutcome(id),
                KnownOutcome::Heuristic(heuristic) => panic!("A12: {id} has a {heuristic}"),
                KnownOutcome::Forgotten => panic!("{id} was forgotten too early"),
            },
            (Err(RequestRefused::RolledBack { .. }), Some(id)) => self.record_outcome(id, false),
            (Err(RequestRefused::Unknown), Some(id)) => match step {
                // The client may still commit, or report to the next leadership.
                Step::Go(_) | Step::ReportCommitted(_) | Step::ReportUncertain(_) => step,
                _ => Step::QueryOutcome(id),
            },
            (Err(RequestRefused::NotActive { .. } | RequestRefused::CommitInProgress { .. }), Some(id)) => {
                Step::QueryOutcome(id)
            }
            (Err(RequestRefused::NotAttached { .. }), Some(id)) => Step::Rollback(id),
            (Err(RequestRefused::Unknown), None) => Step::Begin,
            (response, id) => panic!("{id:?} at {step:?} was answered {response:?}"),
        };
        self.clients[index].step = next;
    }

    fn record_outcome(&mut self, id: GlobalId, committed: bool) -> Step {
        let before = self.told.insert(id, committed);
        assert!(before.is_none_or(|before| before == committed), "A3: {id} was told otherwise before");
        if committed {
            self.coverage.committed += 1;
        } else {
            self.coverage.rolled_back += 1;
        }
        Step::Begin
    }

    /// Removes all faults and starts no new transactions. Every in-doubt transaction must then be resolved without an
    /// operator (A13).
    pub fn heal(&mut self) {
        self.databases
            .values_mut()
            .for_each(|database| (database.up, database.next_vote) = (true, PrepareVote::Commit));
        while !self.late.is_empty() {
            self.run_late_statement(0);
        }
        (0..self.clients.len()).for_each(|index| self.vanish(index));
        while !self.late.is_empty() {
            self.run_late_statement(0);
        }
        let orphans = std::mem::take(&mut self.orphans);
        for (name, req) in orphans {
            self.execute(&name, &req).ok();
        }
        let end = self.now.after(Duration::from_secs(120));
        while self.now < end {
            self.settle_down();
            self.pass_time(100);
        }
        self.settle_down();
        self.check_atomic();
        self.check_resolved();
    }

    fn settle_down(&mut self) {
        loop {
            if let Some((call, result)) = self.responses.pop() {
                self.event(Event::Called { call, result });
            } else if !self.proposals.is_empty() {
                self.apply_next();
            } else if let Some((call, resource, req)) = pick(&mut self.calls, 0) {
                let result = self.execute(&resource.name, &req);
                self.event(Event::Called { call, result });
            } else if self.barriers.is_empty() {
                break;
            } else {
                self.pass_barrier();
            }
        }
    }

    fn check_resolved(&mut self) {
        self.state.check_invariants(&self.store).unwrap().unwrap();
        assert_eq!(self.state.transactions().count(), 0, "A13: transactions are left in the log");
        assert!(self.open.is_empty(), "requests without an answer: {:?}", self.open);
        for database in self.databases.values() {
            assert_eq!(database.prepared(), 0, "A13: branches are left at {}", database.resource.name);
        }
        let ids: Vec<GlobalId> = self.local.keys().copied().collect();
        for id in ids {
            assert!(!self.coordinator.is_active(id), "A16: {id} is still active");
            let committed = match self.local[&id] {
                Local::Committed => true,
                Local::RolledBack => false,
                local => panic!("A13: the local branch of {id} is {local:?}"),
            };
            self.check_reported_outcome(id, committed);
        }
    }

    /// Checks that an outcome query returns the true outcome (P20).
    fn check_reported_outcome(&mut self, id: GlobalId, committed: bool) {
        let mut out = Vec::new();
        self.last_request += 1;
        let request = RequestId(self.last_request);
        let req = Request::Outcome { id, wait: Duration::ZERO };
        let event = Event::Request { caller: Caller::administrator(request, OPERATOR), request: req };
        self.coordinator.step(&self.state, &self.store, self.now, event, &mut out).unwrap();
        let [Action::Response { response: Ok(Response::Outcome(known)), .. }] = out.as_slice() else {
            panic!("{id}: {out:?}");
        };
        match known {
            KnownOutcome::Committed => assert!(committed, "{id} was rolled back"),
            KnownOutcome::RolledBack(_) => assert!(!committed, "{id} was committed"),
            known => panic!("{id} is {known:?}"),
        }
    }
}

fn pick<T>(from: &mut Vec<T>, which: usize) -> Option<T> {
    if from.is_empty() { None } else { Some(from.remove(which % from.len())) }
}
