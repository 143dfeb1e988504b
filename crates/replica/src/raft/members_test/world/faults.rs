//! Injects the random faults: process crashes and restarts, disk errors and network partitions.

use handfast_protocol::Timestamp;
use handfast_wal::disk::{Crash, Fault};

use super::super::checker::Violation;
use super::super::member::Member;
use super::super::plan::any_power_loss;
use super::super::{MEMBERS, TICK};
use super::{DOWNTIME_MAX, PARTITION_TICKS_MAX, Scheduled, World};

impl World {
    pub(super) fn happens(&mut self, every: Option<u64>) -> bool {
        every.is_some_and(|every| self.random.below(every) == 0)
    }

    pub(super) fn chance(&mut self, thousandths: Option<u64>) -> bool {
        thousandths.is_some_and(|chance| self.random.below(1_000) < chance)
    }

    /// A random time from one tick to the most that the plan allows.
    pub(super) fn time(&mut self, most: Option<u64>) -> u64 {
        1 + most.map_or(0, |most| self.random.below(most))
    }

    fn pick_member(&mut self) -> usize {
        let leader = |member: &Member| {
            member.process.as_ref().is_some_and(|process| process.shell.state().node.identity().is_some())
        };
        match self.members.iter().position(leader) {
            Some(leader) if self.random.coin() => leader,
            _ => self.random.below(MEMBERS.len() as u64) as usize,
        }
    }

    /// Makes the faults of this tick.
    pub(super) fn inject_faults(&mut self) {
        if self.happens(self.plan.kills) {
            let member = self.pick_member();
            self.crash(member, Crash::ProcessKill);
        }
        if self.happens(self.plan.power_losses) {
            let (member, crash) = (self.pick_member(), any_power_loss(&mut self.random));
            self.crash(member, crash);
        }
        if self.happens(self.plan.blackouts) {
            self.counts.add("blackouts", 1);
            for member in 0..MEMBERS.len() {
                let crash = any_power_loss(&mut self.random);
                self.crash(member, crash);
            }
        }
        if self.happens(self.plan.disk_errors) {
            let (member, nth) = (self.pick_member(), self.random.below(4));
            let fault = if self.random.coin() { Fault::SyncError { nth } } else { Fault::WriteError { nth } };
            if self.members[member].process.is_some() {
                self.members[member].inject_fault(fault);
            }
        }
        if self.happens(self.plan.partitions) {
            let (alone, until) = (self.pick_member(), self.now + self.random.below(PARTITION_TICKS_MAX));
            for other in (0..MEMBERS.len()).filter(|&other| other != alone) {
                self.cut(alone, other, until);
                self.cut(other, alone, until);
            }
        }
        if self.happens(self.plan.asymmetric_partitions) {
            let (from, until) = (self.pick_member(), self.now + self.random.below(PARTITION_TICKS_MAX));
            let to = (from + 1 + self.random.below(2) as usize) % MEMBERS.len();
            self.cut(from, to, until);
        }
    }

    fn cut(&mut self, from: usize, to: usize, until: u64) {
        self.counts.add("directions cut", 1);
        self.trace.log(self.now, || format!("nothing from {} to {} until {until}", from + 1, to + 1));
        self.cuts.insert((from, to), until);
    }

    /// Crashes a member, unless it is already away. It comes back after a while.
    pub(super) fn crash(&mut self, member: usize, crash: Crash) {
        if self.members[member].process.is_none() {
            return;
        }
        self.counts.add("crashes", 1);
        self.trace.log(self.now, || format!("member {} ends: {crash:?}", member + 1));
        let changes = self.random.below(12);
        self.members[member].crash(crash, changes);
        self.schedule_restart(member);
    }

    fn schedule_restart(&mut self, member: usize) {
        let away = 1 + if self.calm { 0 } else { self.random.below(DOWNTIME_MAX) };
        self.schedule(away, Scheduled::Restart { member });
    }

    pub(super) fn restart(&mut self, member: usize) -> Result<(), Violation> {
        self.process_count += 1;
        let cut = self.chance(self.plan.cut_starts);
        if cut {
            self.counts.add("starts cut off", 1);
            let after = self.random.below(40);
            self.members[member].inject_fault(Fault::Halt { after });
        }
        let (seed, now) = (self.random.next_u64(), Timestamp(self.now * TICK.as_millis() as u64));
        let apply_time = TICK * (self.time(self.plan.slow_apply) as u32 - 1);
        match self.members[member].start(self.process_count, seed, now, apply_time) {
            Ok(()) => {
                let last = self.members[member].process.as_ref().map_or(0, |process| process.shell.state().last);
                self.last_checked[member] = last;
                let end = self.members[member].process.as_ref().map_or(0, |process| process.writer.last_index());
                self.counts.add("ends of logs lost", u64::from(end < self.last_index[member]));
                self.last_index[member] = end;
                self.trace.log(self.now, || format!("member {} starts at {last}", member + 1));
                Ok(())
            }
            Err(error) if cut => {
                self.trace.log(self.now, || format!("member {} does not get through its start: {error}", member + 1));
                let crash = any_power_loss(&mut self.random);
                self.members[member].crash(crash, 0);
                self.schedule_restart(member);
                Ok(())
            }
            Err(error) => Err(Violation(format!("member {} does not start: {error}", member + 1))),
        }
    }
}
