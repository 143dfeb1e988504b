//! Injects the faults: crashes and restarts, disk errors, network partitions, and an operator's requests.

use handfast_wal::disk::{Crash, Fault};

use super::super::checker::Violation;
use super::super::plan::{Plan, any_power_loss};
use super::super::shell::Start;
use super::super::{TIMEOUT, time_of};
use super::World;

/// A downtime, a cut or a pause lasts at most this many ticks.
const FAULT_TICKS_MAX: u64 = 5 * TIMEOUT;

impl World {
    pub(super) fn happens(&mut self, every: Option<u64>) -> bool {
        every.is_some_and(|every| self.random.below(every) == 0)
    }

    /// A random time from one tick to `most`.
    pub(super) fn time(&mut self, most: Option<u64>) -> u64 {
        1 + most.map_or(0, |most| self.random.below(most))
    }

    /// Half of all faults are shorter than an election timeout.
    fn fault_ticks(&mut self) -> u64 {
        let most = if self.random.coin() { TIMEOUT } else { FAULT_TICKS_MAX };
        self.time(Some(most))
    }

    fn any_member(&mut self) -> u64 {
        self.ids()[self.random.below(self.hosts.len() as u64) as usize]
    }

    /// A member, if this kind of fault happens in this tick. More than half of the time it is the leader.
    fn victim(&mut self, every: Option<u64>) -> Option<u64> {
        self.happens(every).then(|| self.leader().filter(|_| self.random.coin()).unwrap_or_else(|| self.any_member()))
    }

    /// Makes the faults of this tick.
    pub(super) fn inject_faults(&mut self) {
        self.inject_crashes();
        self.inject_stalls();
        if let Some(alone) = self.victim(self.plan.partitions) {
            let (ticks, is_both_ways) = (self.fault_ticks(), self.random.coin());
            for other in self.others(alone) {
                self.cut(other, alone, ticks);
                self.cut(alone, other, if is_both_ways { ticks } else { 0 });
            }
        }
        if let Some(from) = self.victim(self.plan.cuts) {
            let (to, ticks) = (self.any_member(), self.fault_ticks());
            self.cut(from, to, ticks);
        }
        if self.happens(self.plan.breaks) {
            self.counts.add("connections broken", u64::from(self.network.break_any(&mut self.random)));
        }
        if let Some(from) = self.victim(self.plan.transfers) {
            let to = self.any_member();
            self.transfer(from, to);
        }
        if let Some(member) = self.victim(self.plan.tenures_ended).and_then(|id| self.host(id).member()) {
            member.end_tenure();
        }
        if let Some(id) = self.victim(self.plan.removals).filter(|_| self.is_complete()) {
            let (is_lost, is_replaced) = (self.random.coin(), self.random.coin());
            self.remove(id, is_lost);
            if is_replaced {
                self.add_host();
            }
        }
    }

    fn inject_crashes(&mut self) {
        if let Some(id) = self.victim(self.plan.kills) {
            self.crash(id, Crash::ProcessKill);
        }
        if let Some(id) = self.victim(self.plan.power_losses) {
            let crash = any_power_loss(&mut self.random);
            self.crash(id, crash);
        }
        if self.happens(self.plan.blackouts) {
            self.blackout();
        }
        if self.happens(self.plan.kills_within_changes)
            && let Some(leader) = self.leader().filter(|&leader| self.is_joint_at(leader))
        {
            self.counts.add("crashes within a change", 1);
            self.crash(leader, Crash::ProcessKill);
        }
        if let Some(id) = self.victim(self.plan.disk_errors).filter(|&id| self.process(id).is_some()) {
            let nth = self.random.below(4);
            let fault = if self.random.coin() { Fault::SyncError { nth } } else { Fault::WriteError { nth } };
            self.host(id).inject_fault(fault);
        }
    }

    fn inject_stalls(&mut self) {
        if let Some(id) = self.victim(self.plan.hung_disks) {
            let ticks = 2 * self.fault_ticks();
            self.hang_disk(id, ticks);
        }
        if let Some(id) = self.victim(self.plan.full_disks) {
            self.counts.add("disks full", 1);
            let until = self.now + self.fault_ticks();
            self.log(|| format!("member {id} takes no entries until {until}"));
            self.host(id).is_full_until = until;
        }
        if let Some(id) = self.victim(self.plan.pauses) {
            let until = self.now + self.fault_ticks();
            self.log(|| format!("member {id} is paused until {until}"));
            let is_paused = self.process(id).map(|process| process.is_paused_until = until).is_some();
            self.counts.add("pauses", u64::from(is_paused));
        }
    }

    pub(super) fn heal(&mut self) {
        self.log(|| "nothing goes wrong any more".to_owned());
        let Plan { seed, members, flushes, retained_bytes, .. } = self.plan;
        self.plan = Plan { members, flushes, retained_bytes, ..Plan::calm(seed) };
        self.is_idle = false;
        self.network.heal();
        for host in self.hosts.values_mut() {
            (host.starts_at, host.is_full_until) = (host.starts_at.and(Some(0)), 0);
            if let Some(process) = &mut host.process {
                (process.next_commit_at, process.is_paused_until) = (0, 0);
                process.shell.state().apply_time = time_of(0);
            }
        }
    }

    pub(super) fn others(&self, id: u64) -> Vec<u64> {
        self.hosts.keys().copied().filter(|&other| other != id).collect()
    }

    pub(super) fn cut(&mut self, from: u64, to: u64, ticks: u64) {
        let until = self.now + ticks;
        self.counts.add("directions cut", 1);
        self.log(|| format!("nothing from {from} to {to} until {until}"));
        self.network.cut(from, to, until);
    }

    pub(super) fn hang_disk(&mut self, id: u64, ticks: u64) {
        let until = self.now + ticks;
        self.log(|| format!("the disk of member {id} hangs until {until}"));
        let hangs = self.process(id).map(|process| process.next_commit_at = until).is_some();
        self.counts.add("disks hung", u64::from(hangs));
    }

    /// Asks `from` to transfer its leadership, whatever the state of `to` is.
    pub(super) fn transfer(&mut self, from: u64, to: u64) {
        let Some(member) = self.host(from).member() else { return };
        self.counts.add("transfers", u64::from(from != to && self.leader() == Some(from)));
        self.log(|| format!("member {from} is to transfer the leadership to {to}"));
        self.process(from).expect("it runs").spawn(async move { member.transfer_leadership(to).await });
    }

    pub(super) fn blackout(&mut self) {
        self.counts.add("blackouts", 1);
        for id in self.ids() {
            let crash = any_power_loss(&mut self.random);
            self.crash(id, crash);
        }
    }

    /// Crashes a member, unless it is already away. It comes back after a while.
    pub(super) fn crash(&mut self, id: u64, crash: Crash) {
        if self.process(id).is_some() {
            let downtime = self.fault_ticks();
            self.counts.add("crashes", 1);
            self.counts.add("restarts within an election timeout", u64::from(downtime < TIMEOUT));
            // RocksDB flushes by itself at any time.
            if self.random.coin() {
                self.host(id).flush();
            }
            self.crash_for(id, crash, downtime);
        }
    }

    pub(super) fn crash_for(&mut self, id: u64, crash: Crash, downtime: u64) {
        let (changes, starts_at) = (self.random.below(12), self.now + downtime);
        self.log(|| format!("member {id} is down until {starts_at}: {crash:?}"));
        if crash != Crash::ProcessKill {
            self.network.power_off(id);
        }
        self.host(id).crash(crash, changes);
        self.host(id).starts_at = Some(starts_at);
    }

    pub(super) fn start(&mut self, id: u64) -> Result<(), Violation> {
        let is_cut_off = self.happens(self.plan.cut_starts);
        if is_cut_off {
            self.counts.add("starts cut off", 1);
            let after = self.random.below(40);
            self.host(id).inject_fault(Fault::Halt { after });
        }
        self.network.power_on(id);
        self.last_process += 1;
        let (now, seed, apply_time) = (self.now, self.random.next_u64(), time_of(self.time(self.plan.slow_apply) - 1));
        let start = Start { id, process: self.last_process, is_member: !self.is_single, seed, apply_time };
        match self.host(id).start(start, now) {
            Ok(()) => {
                let process = self.process(id).expect("it has started");
                let (applied, log) =
                    (process.last_checked, (process.writer.first_index(), process.writer.last_index()));
                let before = std::mem::replace(&mut self.host(id).log_seen, log);
                self.counts.add("ends of logs lost", u64::from(log.1 < before.1));
                self.log(|| format!("member {id} starts at {applied}, with the log {log:?}"));
            }
            Err(error) if is_cut_off => {
                self.log(|| format!("member {id} does not get through its start: {error}"));
                let (crash, downtime) = (any_power_loss(&mut self.random), self.fault_ticks());
                self.crash_for(id, crash, downtime);
            }
            Err(error) => return Err(Violation(format!("member {id} does not start: {error}"))),
        }
        Ok(())
    }
}
