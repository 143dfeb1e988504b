//! Chooses the faults of a test from its seed: which processes are killed, and at which moment.

use std::collections::BTreeSet;
use std::ops::Range;

use super::limits::ROUND_MESSAGES_MIN;

/// The commands that decide a transaction, or let its database decide.
const DECISIONS: [&str; 3] = ["commit", "decide", "delegate"];
/// The commands whose response tells a client that its transaction has committed.
const OUTCOMES: [&str; 3] = ["commit", "decide", "conclude"];
/// The commands and the requests to resources that are steps of a commit.
const STEPS: [&str; 8] = ["commit", "commit-prepared", "conclude", "decide", "delegate", "fence", "inspect", "prepare"];

#[derive(Debug, Clone, PartialEq)]
pub struct Fault {
    pub victim: Victim,
    pub moment: Moment,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Victim {
    Program(usize),
    /// A crash point does not tell whose transaction has reached it.
    AllPrograms,
    Server(usize),
    Database(usize),
    Everything,
}

#[derive(Debug, Clone, PartialEq)]
pub enum Moment {
    /// When a server reaches a crash point, written as `POINT/KIND`.
    Point { server: usize, name: String },
    /// Right after the next commit of a marker row, which no server takes part in.
    DatabaseCommit,
    /// After the first progress of the round, and this share of the time that the round usually takes.
    Random(f64),
}

/// What can be killed, and the crash points that each server has passed in a run without faults.
#[derive(Debug)]
pub struct Targets {
    pub programs: usize,
    /// Those with a process of their own.
    pub databases: Vec<usize>,
    pub passed: Vec<BTreeSet<String>>,
}

impl Targets {
    fn points<'t>(&'t self, point: &'t str, kinds: &'t [&str]) -> impl Iterator<Item = (usize, Moment)> + 't {
        let passed = self.passed.iter().enumerate().flat_map(|(at, names)| names.iter().map(move |name| (at, name)));
        let is_wanted = move |name: &str| {
            name.split_once('/').is_some_and(|(start, kind)| start.starts_with(point) && kinds.contains(&kind))
        };
        let moment = |server, name: &String| Moment::Point { server, name: name.clone() };
        passed.filter(move |(_, name)| is_wanted(name)).map(move |(server, name)| (server, moment(server, name)))
    }

    /// The faults that show work outside of its transaction. A rollback at the last moment repeats what has come before
    /// the commit, and a kill right after the commit loses what was to follow.
    fn decisive(&self) -> Vec<Fault> {
        let before = self.points("proposing", &DECISIONS).map(|(server, moment)| (Victim::Server(server), moment));
        let mut after: Vec<Moment> = self.points("applied", &OUTCOMES).map(|(_, moment)| moment).collect();
        after.extend(self.points("applied", &["delegate"]).map(|_| Moment::DatabaseCommit));
        let after = after.into_iter().map(|moment| (Victim::AllPrograms, moment));
        before.chain(after).map(|(victim, moment)| Fault { victim, moment }).collect()
    }

    /// One fault for each process, and one for all. Half of them are at a crash point.
    fn general(&self, random: &mut fastrand::Rng) -> Vec<Fault> {
        let mut points: Vec<Moment> = self.points("", &STEPS).map(|(_, moment)| moment).collect();
        // The log does not list its points, because it does not know the kinds of its entries.
        for (server, moment) in self.points("proposing", &STEPS) {
            let Moment::Point { name, .. } = moment else { continue };
            points.push(Moment::Point { server, name: name.replace("proposing", "log-written") });
        }
        let victims = (0..self.programs).map(Victim::Program).chain((0..self.passed.len()).map(Victim::Server));
        let victims = victims.chain(self.databases.iter().copied().map(Victim::Database)).chain([Victim::Everything]);
        let fault = |victim| {
            let point = random.choice(&points).filter(|_| random.bool()).cloned();
            Fault { victim, moment: point.unwrap_or_else(|| Moment::Random(random.f64())) }
        };
        victims.map(fault).collect()
    }

    /// Decisive and general faults in turn, without end.
    pub fn faults(self, seed: u64) -> impl Iterator<Item = Fault> {
        let mut random = fastrand::Rng::with_seed(seed);
        let cycle = move || {
            let (mut decisive, mut general) = (self.decisive(), self.general(&mut random));
            random.shuffle(&mut decisive);
            random.shuffle(&mut general);
            // Even a single kill is to reach the programs.
            let first = decisive.iter().position(|fault| fault.victim == Victim::AllPrograms);
            decisive.rotate_left(first.unwrap_or_default());
            decisive.into_iter().chain(general)
        };
        std::iter::repeat_with(cycle).flatten()
    }
}

/// Divides the messages into a round for each kill, or into fewer if those would be too short.
pub fn rounds(messages: usize, kills: usize) -> Vec<Range<usize>> {
    let count = (messages / ROUND_MESSAGES_MIN).clamp(1, kills.max(1));
    (0..count).map(|round| messages * round / count..messages * (round + 1) / count).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rounds_have_every_message_once() {
        assert_eq!(rounds(10, 20), [0..3, 3..6, 6..10]);
        assert_eq!(rounds(101, 2), [0..50, 50..101]);
        assert_eq!(rounds(1, 20), vec![Range { start: 0, end: 1 }]);
    }

    #[test]
    fn the_decisive_faults_come_first_and_every_process_is_killed() {
        let passed = ["proposing/delegate", "applied/delegate", "applied/conclude", "applied/create-queue"];
        let targets = || Targets { programs: 2, databases: vec![1], passed: vec![passed.map(str::to_owned).into()] };
        let at = |name: &str| Moment::Point { server: 0, name: name.to_owned() };
        for seed in 0..50 {
            let faults: Vec<Fault> = targets().faults(seed).take(8).collect();
            assert_eq!(faults, targets().faults(seed).take(8).collect::<Vec<_>>());
            assert_eq!(faults[0].victim, Victim::AllPrograms);
            let decisive = [
                (Victim::Server(0), at("proposing/delegate")),
                (Victim::AllPrograms, at("applied/conclude")),
                (Victim::AllPrograms, Moment::DatabaseCommit),
            ];
            assert!(decisive.into_iter().all(|(victim, moment)| faults[..3].contains(&Fault { victim, moment })));
            for victim in [Victim::Program(0), Victim::Program(1), Victim::Server(0), Victim::Database(1)] {
                assert!(faults[3..].iter().any(|fault| fault.victim == victim));
            }
            assert!(faults.iter().all(|fault| fault.moment != at("applied/create-queue")));
        }
    }
}
