//! The main loop of one simulation run, with its hosts, network and clients.

mod faults;
pub(super) mod scenarios;
mod supervisor;

use std::collections::BTreeMap;

use handfast_wal::disk::{Crash, SplitMix64};

use super::checker::{Checker, Violation};
use super::clients::{self, Client};
use super::counts::Counts;
use super::host::{Host, Process};
use super::network::Network;
use super::plan::{Plan, any_power_loss};
use super::shell::{Ended, Report};
use super::trace::Trace;
use super::{TIMEOUT, time_of};
use crate::{Membership, StartError, StopReason};

/// After the last fault the members have this many ticks to agree and to go on.
const RECOVERY: u64 = 25 * TIMEOUT;

const CLIENTS: u64 = 4;

/// An idle client begins an operation once in this many ticks, on average.
const CLIENT_PAUSE: u64 = 32;

pub(super) struct World {
    plan: Plan,
    random: SplitMix64,
    now: u64,
    /// By member number. A host is dropped when its member has been removed.
    hosts: BTreeMap<u64, Host>,
    last_member: u64,
    last_process: u64,
    /// The first host is still a single server.
    is_single: bool,
    /// The latest membership that is known to be committed.
    membership: Membership,
    network: Network,
    clients: Vec<Client>,
    /// Clients begin nothing new.
    is_idle: bool,
    checker: Checker,
    pub counts: Counts,
    pub trace: Trace,
}

impl World {
    pub fn new(plan: Plan, trace: Trace) -> World {
        let mut world = World {
            random: SplitMix64::new(plan.seed),
            plan,
            now: 0,
            hosts: BTreeMap::new(),
            last_member: 0,
            last_process: 0,
            is_single: true,
            membership: Membership::default(),
            network: Network::default(),
            clients: (1..=CLIENTS).map(Client::new).collect(),
            is_idle: false,
            checker: Checker::default(),
            counts: Counts::default(),
            trace,
        };
        world.add_host();
        world
    }

    /// Ends all faults, waits for the members to recover, and checks what must hold at the end.
    pub fn finish(&mut self) -> Result<(), Violation> {
        self.heal();
        let enough = self.operations() + 2 * CLIENTS;
        self.until(RECOVERY, "the members recover", |world| world.is_complete() && world.operations() >= enough)?;
        self.is_idle = true;
        self.until(RECOVERY, "the members agree", World::agree)?;
        self.counts.add("terms led", self.checker.terms());
        self.counts.add("entries committed", self.checker.committed());
        self.counts.add("sends acknowledged", self.checker.acknowledged());
        self.counts.add("operations", self.operations());
        let stores = self.processes().map(|(id, process)| (id, process.shell.state().node.store().clone()));
        let stores: Vec<_> = stores.collect();
        self.checker.settled(&stores, &clients::left(stores[0].1.clone(), self.checker.committed())?)
    }

    fn pass(&mut self, ticks: u64) -> Result<(), Violation> {
        (0..ticks).try_for_each(|_| self.tick())
    }

    /// Runs until `holds`, which must happen within `ticks`.
    fn until(&mut self, ticks: u64, what: &str, holds: impl Fn(&World) -> bool) -> Result<(), Violation> {
        let deadline = self.now + ticks;
        while !holds(self) {
            if self.now >= deadline {
                return Err(Violation(format!("not within {:?}: {what}; {}", time_of(ticks), self.describe())));
            }
            self.tick()?;
        }
        Ok(())
    }

    fn log(&mut self, line: impl FnOnce() -> String) {
        self.trace.log(self.now, line);
    }

    fn host(&mut self, id: u64) -> &mut Host {
        self.hosts.get_mut(&id).expect("the member has not been removed")
    }

    fn process(&mut self, id: u64) -> Option<&mut Process> {
        self.hosts.get_mut(&id)?.process.as_mut()
    }

    fn processes(&self) -> impl Iterator<Item = (u64, &Process)> {
        self.hosts.iter().filter_map(|(&id, host)| Some((id, host.process.as_ref()?)))
    }

    fn ids(&self) -> Vec<u64> {
        self.hosts.keys().copied().collect()
    }

    /// A member that serves requests.
    fn leader(&self) -> Option<u64> {
        self.processes().find(|(_, process)| process.serves()).map(|(id, _)| id)
    }

    fn operations(&self) -> u64 {
        self.clients.iter().map(|client| client.done).sum()
    }

    /// Whether all members have applied every committed entry, and no client waits.
    fn agree(&self) -> bool {
        let current = self.processes().filter(|(_, process)| process.last_checked == self.checker.committed());
        current.count() == self.hosts.len() && self.leader().is_some() && self.clients.iter().all(Client::is_idle)
    }

    fn describe(&self) -> String {
        let of = |(id, host): (&u64, &Host)| {
            let state = host.member().map(|member| (member.replica().leadership().borrow().clone(), member.progress()));
            format!("\n  member {id}, log {:?}, leaving {}: {state:?}", host.log_seen, host.is_leaving)
        };
        format!("{} entries are committed{}", self.checker.committed(), self.hosts.iter().map(of).collect::<String>())
    }

    fn tick(&mut self) -> Result<(), Violation> {
        self.now += 1;
        let delay_max = self.plan.delays.unwrap_or(1);
        for (to, end) in self.network.carry(self.now, delay_max, &mut self.random, &mut self.trace) {
            // Without a process, the connection is closed.
            self.process(to).map(|process| process.shell.state().accepted.send(end));
        }
        self.clients_act();
        for id in self.ids() {
            if self.host(id).process.is_none() && self.host(id).starts_at.is_some_and(|at| at <= self.now) {
                self.start(id)?;
            }
            self.run_process(id)?;
        }
        self.supervise()
    }

    fn run_process(&mut self, id: u64) -> Result<(), Violation> {
        let (now, committed, snapshot_time) = (self.now, self.checker.committed(), self.plan.snapshot_ticks);
        let fills = self.happens(self.plan.fillers) && !self.is_idle;
        let Some(process) = self.process(id).filter(|process| process.is_paused_until <= now) else { return Ok(()) };
        let mut state = process.shell.state();
        (state.committed_anywhere, state.snapshot_time) = (committed, time_of(snapshot_time));
        if fills {
            state.propose_filler();
        }
        drop(state);
        process.run(now);
        let (log, commits) =
            ((process.writer.first_index(), process.writer.last_index()), process.next_commit_at <= now);
        let before = std::mem::replace(&mut self.host(id).log_seen, log);
        self.counts.add("purges", u64::from(log.0 > before.0));
        self.counts.add("uncommitted ends taken back", u64::from(log.1 < before.1));
        self.collect_reports(id)?;
        if commits && self.host(id).commit_log() {
            let busy = self.time(self.plan.slow_disks);
            self.process(id).expect("it runs").next_commit_at = now + busy;
        }
        if self.happens(self.plan.flushes) {
            self.host(id).flush();
        }
        self.reap(id)
    }

    /// Passes on what the process has done in this tick to the network, the checker and the clients.
    fn collect_reports(&mut self, id: u64) -> Result<(), Violation> {
        let Some(process) = self.hosts.get_mut(&id).and_then(|host| host.process.as_mut()) else { return Ok(()) };
        let mut state = process.shell.state();
        let (reports, responses) = (std::mem::take(&mut state.reports), std::mem::take(&mut state.responses));
        self.network.add(std::mem::take(&mut state.opened));
        drop(state);
        for report in reports {
            match report {
                Report::Leads { term } => {
                    self.trace.log(self.now, || format!("member {id} leads term {term}"));
                    let is_again = self.checker.leads(process.number, term)?;
                    self.counts.add("tenures in a term that had one", u64::from(is_again));
                }
                Report::Proposed { payload, after } => self.checker.proposed(payload, after),
                Report::Applied(entry) => {
                    let (index, term, voters) = (entry.index, entry.term, &entry.voters);
                    self.trace.log(self.now, || format!("member {id} applies {index} of term {term}, {voters:?}"));
                    self.checker.applied(id, std::mem::replace(&mut process.last_checked, index), &entry)?;
                }
                Report::BarrierPassed { committed, applied } if applied < committed => {
                    return Err(Violation(format!("member {id} passed a barrier at {applied} of {committed} (P73)")));
                }
                Report::BarrierPassed { .. } => self.counts.add("barriers passed", 1),
            }
        }
        for (request, response) in responses {
            for client in &mut self.clients {
                client.on_response(request, &response, &process.shell, &mut self.checker)?;
            }
        }
        Ok(())
    }

    fn clients_act(&mut self) {
        for client in &mut self.clients {
            if let Some(number) = client.waits_for() {
                let mut processes = self.hosts.values().filter_map(|host| host.process.as_ref());
                let shell = processes.find(|process| process.number == number).map(|process| &process.shell);
                client.give_up(self.now, shell, &mut self.checker);
            } else if client.is_idle() && !self.is_idle && self.random.below(CLIENT_PAUSE) == 0 {
                client.begin(&mut self.random);
            }
            let host = self.hosts.values().nth(client.turn() % self.hosts.len());
            match host.and_then(|host| host.process.as_ref()) {
                Some(process) => client.send_next(self.now, process.number, &process.shell),
                None => client.try_next_member(),
            }
        }
    }

    /// Removes a process that has ended by itself. Unless it must restart or its disk has failed, that is a violation.
    fn reap(&mut self, id: u64) -> Result<(), Violation> {
        let Some(ended) = self.process(id).and_then(|process| process.shell.state().ended.take()) else {
            return Ok(());
        };
        self.log(|| format!("member {id}: {ended}"));
        match ended {
            Ended::Stopped(reason) if reason.needs_restart() => {
                self.counts.add("snapshots received", u64::from(matches!(reason, StopReason::SnapshotReceived)));
                let downtime = self.time(Some(40));
                self.crash_for(id, Crash::ProcessKill, downtime);
            }
            Ended::Stopped(StopReason::Log(_))
            | Ended::Start(StartError::Stopped(StopReason::Log(_)) | StartError::Log(_))
                if self.host(id).has_planned_fault =>
            {
                self.counts.add("disks failed", 1);
                let crash = if self.random.coin() { Crash::ProcessKill } else { any_power_loss(&mut self.random) };
                self.crash(id, crash);
            }
            ended => return Err(Violation(format!("member {id}: {ended}"))),
        }
        Ok(())
    }
}
