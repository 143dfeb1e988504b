//! Delivers RPCs between members, with random delay, loss, duplication and reordering.

use super::super::network::{Call, Outgoing, Reply};
use super::{Scheduled, World};

impl World {
    /// Moves the member's outgoing messages into the network, losing some and duplicating others.
    pub(super) fn carry(&mut self, from: usize) {
        let Some(process) = &self.members[from].process else { return };
        let (calls, number) = (process.outbox.take(), process.number);
        let replies = std::mem::take(&mut process.shell.state().replies);
        for Outgoing { to, call, reply_to } in calls {
            self.sequence += 1;
            let id = self.sequence;
            self.callers.insert(id, (from, number, reply_to));
            let to = to as usize - 1;
            for ticks in self.delivery_delays() {
                self.schedule(ticks, Scheduled::Call { from, to, call: call.clone(), id });
            }
        }
        for (id, reply) in replies {
            let Some(&(to, process, _)) = self.callers.get(&id) else { continue };
            for ticks in self.delivery_delays() {
                self.schedule(ticks, Scheduled::Reply { from, to, process, id, reply: reply.clone() });
            }
        }
    }

    /// The travel time of each copy of a message. There is none if the message is lost.
    fn delivery_delays(&mut self) -> Vec<u64> {
        if self.chance(self.plan.lost) {
            self.counts.add("messages lost", 1);
            return Vec::new();
        }
        let doubled = u64::from(self.chance(self.plan.doubled));
        self.counts.add("messages doubled", doubled);
        (0..=doubled).map(|_| self.time(self.plan.delays)).collect()
    }

    fn passes(&self, from: usize, to: usize) -> bool {
        self.cuts.get(&(from, to)).is_none_or(|&until| until <= self.now)
    }

    pub(super) fn deliver_call(&mut self, from: usize, to: usize, call: Call, id: u64) {
        if let Some(process) = self.members[to].process.as_ref().filter(|_| self.passes(from, to)) {
            self.trace.log(self.now, || format!("{} -> {}: {call:?}", from + 1, to + 1));
            // If the process has stopped, the call is lost.
            drop(process.calls.send((id, call)));
        }
    }

    pub(super) fn deliver_reply(&mut self, from: usize, to: usize, process: u64, id: u64, reply: Reply) {
        let is_running = self.members[to].process.as_ref().is_some_and(|now| now.number == process);
        if !is_running || !self.passes(from, to) {
            return;
        }
        if let Some((.., reply_to)) = self.callers.remove(&id) {
            self.trace.log(self.now, || format!("{} -> {}: {reply:?}", from + 1, to + 1));
            // The caller may have given up.
            drop(reply_to.send(reply));
        }
    }
}
