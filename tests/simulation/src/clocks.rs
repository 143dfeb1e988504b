//! Simulates one wrong clock at a single server or in a cluster, with restarts, elections and reboots. Some runs begin
//! with a log that is a year ahead, which an operator repairs. Every timer must end at its real time (A54).

use std::collections::BTreeSet;
use std::time::Duration;

use handfast_protocol::{ConnectionId, Properties, QueueName, SettingsInForce, Timestamp};
use handfast_queue::leader::{self, Deliver, NewMessage};
use handfast_state_machine::limits::CLOCK_JUMP_HELD_FOR;
use handfast_state_machine::{ClockReference, ClockStatus, Event, Reading, Request, Timekeeper};
use handfast_test_requests::new_message;
use handfast_wal::disk::SplitMix64;

use crate::delivery::Violation;
use crate::member::Member;

const STEPS: u64 = 120;
const START: Timestamp = Timestamp(1_700_000_000_000);
const YEAR: Duration = Duration::from_hours(365 * 24);
const QUEUE: &str = "orders";

/// A message that enters or leaves the queue at a real time. Its label is its position.
struct Timer {
    ends: Timestamp,
    expires: bool,
    /// While the log is ahead, a restart loses the time since the last entry.
    may_be_late: bool,
}

struct WrongClock {
    host: usize,
    error_ms: i64,
    since: Timestamp,
}

struct Clocks {
    server: Member,
    hosts: Vec<Timekeeper>,
    leader: usize,
    /// A follower that hears nobody, and that nobody hears.
    isolated: Option<usize>,
    wrong: Option<WrongClock>,
    real: Timestamp,
    booted: Timestamp,
    is_ahead: bool,
    timers: Vec<Timer>,
    random: SplitMix64,
}

/// Plays the run of this seed, and returns the first fault.
pub fn play(seed: u64) -> Result<(), Violation> {
    let mut world = Clocks::new(seed);
    (0..STEPS).try_for_each(|_| world.step()).map_err(|fact| Violation { property: "A54", fact })
}

fn queue() -> QueueName {
    QueueName::new(QUEUE).expect("it is a name")
}

impl Clocks {
    fn new(seed: u64) -> Clocks {
        let (is_cluster, is_ahead) = (seed.is_multiple_of(2), seed.is_multiple_of(3));
        let first = if is_ahead { START.after(YEAR) } else { START };
        let mut world = Clocks {
            server: if is_cluster { Member::of_cluster(1, first, seed) } else { Member::new(1, first) },
            hosts: vec![Timekeeper::default(); if is_cluster { 3 } else { 1 }],
            leader: 0,
            isolated: None,
            wrong: None,
            real: START,
            booted: START,
            is_ahead,
            timers: Vec::new(),
            random: SplitMix64::new(seed),
        };
        let settings = SettingsInForce::default().into();
        assert!(world.succeeds(Request::Queue(leader::Request::CreateQueue { name: queue(), settings })));
        world
    }

    fn one_of<T: Copy>(&mut self, choices: &[T]) -> T {
        choices[self.random.below(choices.len() as u64) as usize]
    }

    fn reading(&self, host: usize) -> Reading {
        let error = self.wrong.as_ref().filter(|wrong| wrong.host == host).map_or(0, |wrong| wrong.error_ms);
        Reading { wall: Timestamp(self.real.0.saturating_add_signed(error)), boot: self.real.since(self.booted) }
    }

    /// Lets every host compare its clock, and returns the leader's time.
    fn now(&mut self) -> Timestamp {
        let voters = self.hosts.len();
        let read = |host| {
            let (own, is_isolated) = (self.reading(host), |host| Some(host) == self.isolated);
            let heard = (0..voters).filter(|other| is_isolated(*other) == is_isolated(host));
            let reference = match voters {
                1 => ClockReference::Boot,
                _ => ClockReference::of_voters(voters, heard.map(|other| self.reading(other).wall).collect(), own.boot),
            };
            self.hosts[host].compare_with(reference);
            self.hosts[host].read(own, self.server.node.state())
        };
        Vec::from_iter((0..voters).map(read))[self.leader]
    }

    fn status(&self) -> ClockStatus {
        self.hosts[self.leader].status(self.reading(self.leader), self.server.node.state())
    }

    fn succeeds(&mut self, request: Request) -> bool {
        let now = self.now();
        self.server.node.set_time_ahead(self.status().ahead);
        self.server.call(now, ConnectionId(1), request).is_some_and(|answer| answer.is_ok())
    }

    fn step(&mut self) -> Result<(), String> {
        let host = self.random.below(self.hosts.len() as u64) as usize;
        match self.random.below(14) {
            0..=2 => self.send()?,
            3 | 4 => {
                let error_ms = self.one_of(&[30_000, 1_800_000, 172_800_000]) * self.one_of(&[1, -1]);
                let since = self.wrong.as_ref().map_or(self.real, |wrong| wrong.since);
                self.wrong = Some(WrongClock { host, error_ms, since });
            }
            5 => self.wrong = None,
            6 => self.isolated = Some(host).filter(|host| *host != self.leader),
            7 => {
                self.hosts[host] = Timekeeper::resume(self.hosts[host].save(self.reading(host)));
                self.elect(host);
            }
            // After a reboot, a single server has nothing to compare its clock with.
            8 if self.server.is_cluster() || self.wrong.is_none() => {
                self.pass();
                self.hosts.fill(Timekeeper::default());
                (self.booted, self.isolated) = (self.real, None);
                self.elect(host);
            }
            9 if self.is_ahead && self.wrong.is_none() => {
                let ClockStatus { ahead, offset, .. } = self.status();
                assert!(self.succeeds(Request::RepairClock { ahead, offset }));
                self.is_ahead = false;
            }
            _ => self.pass(),
        }
        self.check()
    }

    /// An operator corrects a single server's clock before the server follows it.
    fn pass(&mut self) {
        let seconds = self.one_of(&[2, 60, 1_000, 20_000]);
        self.real = self.real.after(Duration::from_secs(seconds));
        self.wrong.take_if(|wrong| self.hosts.len() == 1 && self.real.since(wrong.since) >= CLOCK_JUMP_HELD_FOR);
    }

    fn elect(&mut self, host: usize) {
        (self.leader, self.isolated) = (host, self.isolated.filter(|isolated| *isolated != host));
        self.timers.iter_mut().for_each(|timer| timer.may_be_late |= self.is_ahead);
        self.now();
        let reading = self.reading(host);
        let now = self.hosts[host].lead(reading, self.server.node.state());
        self.server.crash(now, 0, self.random.below(20) as usize);
    }

    fn send(&mut self) -> Result<(), String> {
        // Time passes in even seconds, so no check falls on the end of a timer.
        let delay = Duration::from_secs(self.one_of(&[11, 3_601, 43_201]));
        let ends = self.real.after(delay);
        let deliver = self.one_of(&[None, Some(Deliver::After(delay)), Some(Deliver::At(ends))]);
        let (label, time_to_be_received) = (self.timers.len().to_string(), deliver.is_none().then_some(delay));
        let message = NewMessage {
            properties: Properties { label, time_to_be_received, ..Properties::default() },
            deliver,
            ..new_message(queue(), "")
        };
        if self.succeeds(Request::Queue(leader::Request::Send { xid: None, producer: None, messages: vec![message] })) {
            self.timers.push(Timer { ends, expires: deliver.is_none(), may_be_late: false });
        } else if deliver != Some(Deliver::At(ends)) || self.status().ahead.is_zero() {
            return Err(format!("a send with {deliver:?} was refused"));
        }
        Ok(())
    }

    fn check(&mut self) -> Result<(), String> {
        let now = self.now();
        while self.server.node.next_tick().is_some_and(|due| due <= now) {
            self.server.step(now, Event::Tick);
            while self.server.commit(now) {}
        }
        let queued = BTreeSet::from_iter(self.server.messages(QUEUE).into_iter().map(|found| found.properties.label));
        for (number, timer) in self.timers.iter().enumerate() {
            let has_ended = queued.contains(&number.to_string()) != timer.expires;
            if has_ended && self.real < timer.ends {
                return Err(format!("timer {number} has ended {:?} early", timer.ends.since(self.real)));
            }
            if !has_ended && self.real > timer.ends && !timer.may_be_late {
                return Err(format!("timer {number} is {:?} late", self.real.since(timer.ends)));
            }
        }
        Ok(())
    }
}
