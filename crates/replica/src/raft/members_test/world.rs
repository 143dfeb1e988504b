//! The main loop of one simulation run, with its three members, network, clients and faults.

mod faults;
mod messages;

use std::collections::BTreeMap;

use handfast_protocol::Timestamp;
use handfast_wal::disk::{Crash, SplitMix64};
use tokio::sync::oneshot;

use super::checker::{Checker, Violation};
use super::clients::{self, Client};
use super::counts::Counts;
use super::member::Member;
use super::network::{Call, Reply};
use super::plan::{Plan, any_power_loss};
use super::shell::Ended;
use super::trace::Trace;
use super::{MEMBERS, Mutant, TICK};
use crate::error::{StartError, StopReason};

/// Ticks with faults.
const FAULT_TICKS: u64 = 20_000;

/// After the last fault the members have this many ticks to agree and to go on.
const RECOVERY: u64 = 6_000;

const CLIENTS: u64 = 4;

/// The maximum downtime of a crashed member, in ticks.
const DOWNTIME_MAX: u64 = 600;

/// A cut of the network lasts at most this many ticks.
const PARTITION_TICKS_MAX: u64 = 1_200;

/// An event that is due at a later tick.
#[derive(Debug)]
enum Scheduled {
    Call { from: usize, to: usize, call: Call, id: u64 },
    Reply { from: usize, to: usize, process: u64, id: u64, reply: Reply },
    Restart { member: usize },
}

pub(super) struct World {
    plan: Plan,
    mutant: Option<Mutant>,
    random: SplitMix64,
    now: u64,
    members: Vec<Member>,
    process_count: u64,
    scheduled: BTreeMap<(u64, u64), Scheduled>,
    sequence: u64,
    /// The calls without a reply yet: the calling member, the number of its life, and the sender for the reply.
    callers: BTreeMap<u64, (usize, u64, oneshot::Sender<Reply>)>,
    /// The directions in which no message passes, and the tick at which each cut ends.
    cuts: BTreeMap<(usize, usize), u64>,
    clients: Vec<Client>,
    checker: Checker,
    /// For each member, the last entry that the checker has seen from its current process.
    last_checked: Vec<u64>,
    /// For each member, the last index of its log when it was last seen.
    last_index: Vec<u64>,
    /// Nothing goes wrong any more.
    calm: bool,
    /// Clients begin nothing new.
    closing: bool,
    pub counts: Counts,
    pub trace: Trace,
}

impl World {
    pub fn new(plan: Plan, mutant: Option<Mutant>, trace: Trace) -> World {
        let random = SplitMix64::new(plan.seed);
        let mut world = World {
            plan,
            mutant,
            random,
            now: 0,
            members: MEMBERS.iter().map(|&id| Member::new(id, mutant)).collect(),
            process_count: 0,
            scheduled: BTreeMap::new(),
            sequence: 0,
            callers: BTreeMap::new(),
            cuts: BTreeMap::new(),
            clients: (1..=CLIENTS).map(Client::new).collect(),
            checker: Checker::default(),
            last_checked: vec![0; MEMBERS.len()],
            last_index: vec![0; MEMBERS.len()],
            calm: false,
            closing: false,
            counts: Counts::default(),
            trace,
        };
        for member in 0..MEMBERS.len() {
            world.schedule(1, Scheduled::Restart { member });
        }
        world
    }

    /// Runs some time with faults and some without, then checks what must hold at the end.
    pub fn run(&mut self) -> Result<(), Violation> {
        while self.now < FAULT_TICKS {
            self.inject_faults();
            self.tick()?;
        }
        self.heal();
        let deadline = self.now + RECOVERY;
        let enough = self.operations() + 10 * CLIENTS;
        while !(self.closing && self.agree()) {
            if self.now > deadline {
                return Err(Violation(format!("the members did not recover: {}", self.progress())));
            }
            self.closing = self.operations() >= enough;
            self.tick()?;
        }
        self.count();
        let processes: Vec<_> = self.members.iter().filter_map(|member| member.process.as_ref()).collect();
        let leader = processes.iter().find(|process| process.shell.state().node.identity().is_some());
        let left = clients::left(&leader.expect("they agree on one").shell)?;
        let states: Vec<_> = processes.iter().map(|process| process.shell.state()).collect();
        let stores: Vec<_> = states.iter().map(|state| state.node.store()).collect();
        self.checker.settled(&stores, &left)
    }

    fn count(&mut self) {
        self.counts.add("terms led", self.checker.terms());
        self.counts.add("entries committed", self.checker.committed());
        self.counts.add("sends acknowledged", self.checker.acknowledged());
        self.counts.add("operations", self.operations());
    }

    fn operations(&self) -> u64 {
        self.clients.iter().map(|client| client.done).sum()
    }

    /// Whether all members run, one leads, all have applied every committed entry, and no client waits.
    fn agree(&self) -> bool {
        let all = |last: u64| last == self.checker.committed();
        let processes = self.members.iter().filter_map(|member| member.process.as_ref());
        let agreeing = processes.filter(|process| all(process.shell.state().last)).count();
        let led = self.members.iter().filter_map(|member| member.process.as_ref());
        let leaders = led.filter(|process| process.shell.state().node.identity().is_some()).count();
        agreeing == MEMBERS.len() && leaders == 1 && self.clients.iter().all(Client::is_idle)
    }

    fn progress(&self) -> String {
        let of = |member: &Member| match &member.process {
            Some(process) => format!("{}: at {}", member.id, process.shell.state().last),
            None => format!("{}: away", member.id),
        };
        let members: Vec<String> = self.members.iter().map(of).collect();
        format!("{} committed, members {members:?}, {} operations", self.checker.committed(), self.operations())
    }

    fn heal(&mut self) {
        self.calm = true;
        self.cuts.clear();
        let seed = self.plan.seed;
        self.plan = Plan { flushes: self.plan.flushes, ..Plan::calm(seed) };
        self.trace.log(self.now, || "nothing goes wrong any more".to_owned());
    }

    fn schedule(&mut self, ticks: u64, scheduled: Scheduled) {
        self.sequence += 1;
        self.scheduled.insert((self.now + ticks, self.sequence), scheduled);
    }

    fn tick(&mut self) -> Result<(), Violation> {
        self.now += 1;
        while let Some(entry) = self.scheduled.first_entry().filter(|entry| entry.key().0 <= self.now) {
            match entry.remove() {
                Scheduled::Restart { member } => self.restart(member)?,
                Scheduled::Call { from, to, call, id } => self.deliver_call(from, to, call, id),
                Scheduled::Reply { from, to, process, id, reply } => self.deliver_reply(from, to, process, id, reply),
            }
        }
        self.clients_act();
        for member in 0..MEMBERS.len() {
            self.run_member(member)?;
        }
        self.flush_stores();
        Ok(())
    }

    fn run_member(&mut self, at: usize) -> Result<(), Violation> {
        let now = Timestamp(self.now * TICK.as_millis() as u64);
        let Some(process) = &mut self.members[at].process else { return Ok(()) };
        process.run(now).map_err(|cause| Violation(format!("member {}: {cause}", at + 1)))?;
        self.collect_events(at)?;
        let Some(process) = &mut self.members[at].process else { return Ok(()) };
        let end = process.writer.last_index();
        self.counts.add("uncommitted ends taken back", u64::from(end < self.last_index[at]));
        self.last_index[at] = end;
        if process.next_commit_at <= self.now {
            let busy = if self.members[at].commit_log() { self.time(self.plan.slow_disks) } else { 1 };
            if let Some(process) = &mut self.members[at].process {
                process.next_commit_at = self.now + busy;
            }
        }
        self.carry(at);
        self.reap(at)
    }

    /// Passes the member's events of this tick to the checker and the clients.
    fn collect_events(&mut self, at: usize) -> Result<(), Violation> {
        let Some(process) = &self.members[at].process else { return Ok(()) };
        let mut state = process.shell.state();
        let (applied, terms) = (std::mem::take(&mut state.applied), std::mem::take(&mut state.terms_led));
        let responses = std::mem::take(&mut state.responses);
        drop(state);
        let shell = process.shell.clone();
        for term in terms {
            self.trace.log(self.now, || format!("member {} leads term {term}", at + 1));
            self.checker.leads(at as u64 + 1, term)?;
        }
        let durable = process.durable;
        for entry in applied {
            self.counts.add("entries applied before the own log was durable", u64::from(entry.index > durable));
            self.trace.log(self.now, || format!("member {} applies {} of term {}", at + 1, entry.index, entry.term));
            self.trace.note(&entry.payload);
            self.checker.applied(at as u64 + 1, self.last_checked[at], &entry)?;
            self.last_checked[at] = entry.index;
        }
        for (request, response) in responses {
            for client in &mut self.clients {
                client.on_response(request, response.clone(), &shell, &mut self.checker)?;
            }
        }
        Ok(())
    }

    fn clients_act(&mut self) {
        self.callers.retain(|_, (.., response)| !response.is_closed());
        for at in 0..self.clients.len() {
            let client = &mut self.clients[at];
            if let Some((member, process)) = client.waits_for() {
                let running = self.members[member].process.as_ref();
                let is_running = running.is_some_and(|running| running.number == process);
                client.give_up(self.now, is_running, running.map(|process| &process.shell), &mut self.checker);
            } else if client.is_idle() && !self.closing && self.random.below(8) == 0 {
                client.begin(&mut self.random);
            }
            let client = &mut self.clients[at];
            match self.members[client.member()].process.as_ref() {
                Some(process) => client.send_next(self.now, process.number, &process.shell),
                None => client.try_next_member(),
            }
        }
    }

    fn flush_stores(&mut self) {
        for member in 0..MEMBERS.len() {
            if self.happens(self.plan.flushes) {
                self.members[member].begin_flush();
            }
        }
        // The last entry that every member has for good, as the leader knows. If more were purged, the leader would have to
        // send it as a snapshot.
        let safe = self.members.iter().map(|member| member.safe).min().unwrap_or(0);
        let processes = self.members.iter().filter_map(|member| member.process.as_ref());
        let replicated_index = processes
            .filter_map(|process| process.shell.replicated_index())
            .max()
            .map_or(0, |(_, everywhere)| everywhere);
        let purgeable = if self.mutant == Some(Mutant::PurgesUnconfirmed) { safe } else { safe.min(replicated_index) };
        for at in 0..MEMBERS.len() {
            if let Some(index) = self.members[at].end_flush(purgeable) {
                self.counts.add("purges", 1);
                self.trace.log(self.now, || format!("member {} has flushed {index}", at + 1));
            }
        }
    }

    /// Removes a process that has ended by itself. Unless its disk has failed, that end is a violation.
    fn reap(&mut self, at: usize) -> Result<(), Violation> {
        let ended = self.members[at].process.as_ref().and_then(|process| process.shell.state().ended.take());
        match ended {
            None => Ok(()),
            Some(
                Ended::Stopped(StopReason::Log(error)) | Ended::Start(StartError::Stopped(StopReason::Log(error))),
            ) if self.members[at].has_planned_fault => {
                self.trace.log(self.now, || format!("member {} has failed: {error}", at + 1));
                self.counts.add("disks failed", 1);
                let crash = if self.random.coin() { Crash::ProcessKill } else { any_power_loss(&mut self.random) };
                self.crash(at, crash);
                Ok(())
            }
            Some(ended) => Err(Violation(format!("member {}: {ended}", at + 1))),
        }
    }
}
