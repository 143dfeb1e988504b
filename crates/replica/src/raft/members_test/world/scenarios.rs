//! The courses of a run. Each is followed by [`World::finish`], and all but the first begin without any fault.

use std::ops::Range;

use handfast_wal::disk::{Crash, Survival};

use super::super::checker::Violation;
use super::super::{Mutant, TIMEOUT, time_of};
use super::World;
use crate::limits::MEMBER_QUEUED_MAX;

/// A fault of this length lasts until the scenario ends.
const FOREVER: u64 = 1_000 * TIMEOUT;

/// A follower waits for up to two election timeouts before it campaigns. Two more allow for a split vote.
const FAILOVER: u64 = 4 * TIMEOUT;

impl World {
    /// Waits until all members vote. Returns the leader and two followers.
    fn form(&mut self) -> Result<[u64; 3], Violation> {
        self.until(20 * TIMEOUT, "the cluster forms", |world| world.is_complete() && world.leader().is_some())?;
        // A member that has just started does not vote.
        self.pass(TIMEOUT)?;
        let leader = self.leader().ok_or_else(|| Violation("the leader was lost without a fault".to_owned()))?;
        let others = self.others(leader);
        Ok([leader, others[0], others[1]])
    }

    fn until_replaced(&mut self, leader: u64, ticks: u64) -> Result<(), Violation> {
        let serves = |world: &World| world.processes().any(|(id, process)| id != leader && process.serves());
        self.until(ticks, "another member leads", serves)
    }

    fn until_served(&mut self, ticks: u64) -> Result<(), Violation> {
        let enough = self.operations() + 8;
        self.until(ticks, "clients are served", |world| world.operations() >= enough)
    }

    fn check_retained(&mut self, leader: u64, bytes: Range<u64>) -> Result<(), Violation> {
        let unflushed = self.host(leader).member().expect("it runs").replica().unflushed_bytes();
        match self.process(leader).expect("it runs").writer.bytes_since(0) - unflushed {
            kept if bytes.contains(&kept) => Ok(()),
            kept => Err(Violation(format!("the leader keeps {kept} bytes of log below its flush mark"))),
        }
    }
}

pub fn random_faults(world: &mut World) -> Result<(), Violation> {
    while world.now < 40 * TIMEOUT {
        if world.now >= world.plan.faults_from {
            world.inject_faults();
        }
        world.tick()?;
    }
    Ok(())
}

pub fn blackouts(world: &mut World) -> Result<(), Violation> {
    world.plan.flushes = Some(100);
    world.form()?;
    for _ in 0..3 {
        world.blackout();
        world.until_served(20 * TIMEOUT)?;
        // The leader's progress is read at the end of this pause, so the last sync is known to be acknowledged.
        world.is_idle = true;
        world.pass(30)?;
        world.is_idle = false;
    }
    Ok(())
}

pub fn leader_lost(world: &mut World) -> Result<(), Violation> {
    let [leader, ..] = world.form()?;
    world.remove(leader, true);
    world.add_host();
    world.until_replaced(leader, FAILOVER)
}

pub fn tenures_ended(world: &mut World) -> Result<(), Violation> {
    let [leader, ..] = world.form()?;
    (world.plan.delays, world.plan.fillers) = (Some(8), Some(4));
    for _ in 0..4 {
        world.pass(40)?;
        world.host(leader).member().expect("it runs").end_tenure();
    }
    Ok(())
}

pub fn leader_restarted(world: &mut World) -> Result<(), Violation> {
    let [leader, ..] = world.form()?;
    world.crash_for(leader, Crash::ProcessKill, 1);
    world.until_served(FAILOVER + TIMEOUT)
}

pub fn replies_cut(world: &mut World) -> Result<(), Violation> {
    let [leader, first, second] = world.form()?;
    world.cut(first, leader, FOREVER);
    world.cut(second, leader, FOREVER);
    world.until_replaced(leader, TIMEOUT + FAILOVER - TIMEOUT / 2)
}

/// Of five members, one is dead and only one answers the leader. The other two need its vote.
pub fn replies_of_a_minority(world: &mut World) -> Result<(), Violation> {
    world.plan.members = 5;
    let [leader, first, second] = world.form()?;
    let dead = world.others(leader)[2];
    world.crash_for(dead, Crash::ProcessKill, FOREVER);
    world.cut(first, leader, FOREVER);
    world.cut(second, leader, FOREVER);
    world.until_replaced(leader, 2 * TIMEOUT + FAILOVER)
}

pub fn leader_disk_hung(world: &mut World) -> Result<(), Violation> {
    let [leader, ..] = world.form()?;
    world.hang_disk(leader, FOREVER);
    world.until_replaced(leader, 7 * TIMEOUT)?;
    world.until_served(5 * TIMEOUT)
}

/// Each sync of the leader takes an election timeout, so it never stalls for long.
pub fn leader_disk_slow(world: &mut World) -> Result<(), Violation> {
    let [leader, ..] = world.form()?;
    world.plan.fillers = Some(8);
    for _ in 0..7 {
        world.hang_disk(leader, TIMEOUT);
        world.pass(TIMEOUT)?;
    }
    world.until_replaced(leader, 0)
}

/// One follower does not hear the leader and campaigns. The other one restarts, and so forgets that it has heard it.
pub fn follower_restarted(world: &mut World) -> Result<(), Violation> {
    let [leader, restarting, campaigning] = world.form()?;
    world.is_idle = true;
    world.until(TIMEOUT, "the members agree", World::agree)?;
    let terms = world.checker.terms();
    world.cut(leader, campaigning, FOREVER);
    for _ in 0..10 {
        world.pass(TIMEOUT / 2)?;
        world.crash_for(restarting, Crash::ProcessKill, 1);
        world.cut(leader, restarting, TIMEOUT / 2);
        world.pass(TIMEOUT / 2)?;
    }
    if world.checker.terms() > terms { Err(Violation("the leader was deposed".to_owned())) } else { Ok(()) }
}

/// The replies to the leader arrive just when Raft begins to refuse proposals, and before the periodic check sees that.
pub fn replies_late(world: &mut World) -> Result<(), Violation> {
    let [leader, first, second] = world.form()?;
    for late in TIMEOUT - 4..TIMEOUT + 4 {
        world.plan.fillers = Some(1);
        world.pass(5)?;
        world.cut(first, leader, late);
        world.cut(second, leader, late);
        world.plan.fillers = Some(20);
        world.pass(TIMEOUT - 10)?;
        world.plan.fillers = Some(1);
        world.pass(20)?;
        world.plan.fillers = None;
        world.pass(20)?;
    }
    Ok(())
}

pub fn follower_disk_hung(world: &mut World) -> Result<(), Violation> {
    let [_, follower, _] = world.form()?;
    world.plan.fillers = Some(4);
    world.hang_disk(follower, FOREVER);
    world.until_served(2 * TIMEOUT)?;
    world.host(follower).flush();
    world.host(follower).crash(Crash::PowerLoss(Survival::Nothing), 0);
    Ok(())
}

/// More entries are committed, one by one, than openraft's queue of commands holds. Then the leader needs the follower
/// for its quorum. At the end the follower catches up, either after a restart or when its store goes on.
pub fn follower_store_hung(world: &mut World) -> Result<(), Violation> {
    // openraft reads this many entries ahead of its queue.
    const PREFETCHED: u64 = 1024;
    // The entries that the follower misses arrive at once, and must fit in one segment of its log.
    const FILLING: u64 = PREFETCHED + MEMBER_QUEUED_MAX + MEMBER_QUEUED_MAX / 8;
    let [leader, hung, other] = world.form()?;
    world.process(hung).expect("it runs").shell.state().apply_time = time_of(FILLING + 8 * TIMEOUT);
    world.plan.fillers = Some(1);
    let tasks = world.process(hung).expect("it runs").tasks();
    world.pass(FILLING)?;

    world.is_idle = true;
    world.crash_for(other, Crash::ProcessKill, FOREVER);
    for _ in 0..3 {
        world.pass(2 * TIMEOUT)?;
        world.until(0, "the follower answers heartbeats", |world| world.leader() == Some(leader))?;
    }
    if world.process(hung).expect("it runs").tasks() > tasks + 1 {
        return Err(Violation("the follower keeps the links that the leader has given up".to_owned()));
    }
    if world.plan.seed.is_multiple_of(2) {
        world.crash_for(hung, Crash::ProcessKill, 1);
    }
    Ok(())
}

/// openraft's trait forbids the empty result that `LogReader` has for purged entries.
pub fn reads_empty(world: &mut World) -> Result<(), Violation> {
    let [leader, ..] = world.form()?;
    world.plan.fillers = Some(4);
    Mutant::ReadsNothing.during(|| {
        world.pass(TIMEOUT / 4)?;
        let committed = world.checker.committed();
        world.pass(TIMEOUT)?;
        world.until(0, "nothing is replicated", |world| world.checker.committed() == committed)
    })?;
    world.until_served(2 * TIMEOUT)?;
    world.until(0, "the leader stays", |world| world.leader() == Some(leader))
}

/// While the snapshot is sent, the log grows by about twice the amount that is usually kept.
pub fn follower_away(world: &mut World) -> Result<(), Violation> {
    const RETAINED: u64 = 8_000;
    (world.plan.flushes, world.plan.retained_bytes) = (Some(8), RETAINED);
    let [leader, away, _] = world.form()?;
    (world.plan.fillers, world.plan.snapshot_ticks) = (Some(4), 2 * TIMEOUT);
    world.crash_for(away, Crash::ProcessKill, 3 * TIMEOUT);
    world.pass(3 * TIMEOUT)?;
    world.check_retained(leader, RETAINED / 2..RETAINED * 3 / 2)?;
    let has_caught_up = |world: &World| world.hosts[&away].acknowledged + 5 >= world.checker.committed();
    world.until(4 * TIMEOUT, "the member catches up, and never needs a second snapshot", has_caught_up)
}

/// A follower answers every append in time, but is always further behind than the log that is kept. The log grows by
/// about 33 kB during each of its syncs, and the leader gives it up within two of them.
pub fn follower_slow(world: &mut World) -> Result<(), Violation> {
    (world.plan.flushes, world.plan.retained_bytes) = (Some(8), 2_000);
    let [leader, slow, _] = world.form()?;
    world.plan.fillers = Some(2);
    for _ in 0..5 {
        world.hang_disk(slow, 2 * TIMEOUT);
        world.pass(2 * TIMEOUT)?;
        world.check_retained(leader, 0..120_000)?;
    }
    Ok(())
}

pub fn leader_killed_within_change(world: &mut World) -> Result<(), Violation> {
    let [leader, leaving, staying] = world.form()?;
    world.remove(leaving, false);
    world.add_host();
    world.until(10 * TIMEOUT, "the change begins", |world| world.is_joint_at(staying))?;
    world.crash_for(leader, Crash::ProcessKill, FOREVER);
    world.until_replaced(leader, TIMEOUT + FAILOVER)
}

/// Transfers to a member that runs, to one that is dead, and to a dead one while no other member campaigns.
pub fn transfers(world: &mut World) -> Result<(), Violation> {
    let [first, second, dead] = world.form()?;
    world.transfer(first, second);
    world.until(TIMEOUT / 4, "the chosen member leads", |world| world.leader() == Some(second))?;

    world.crash_for(dead, Crash::ProcessKill, FOREVER);
    world.transfer(second, dead);
    world.until_replaced(second, FAILOVER)?;

    world.host(second).member().expect("it runs").set_may_campaign(false);
    world.transfer(first, dead);
    world.until(TIMEOUT, "the tenure ends", |world| world.leader().is_none())?;
    world.until(6 * TIMEOUT + FAILOVER, "the old leader leads again", |world| world.leader() == Some(first))
}
