//! The decisions of discovery, as pure functions.

use std::collections::BTreeSet;

use handfast_wire::v1::MemberDescription;

use crate::cluster::plan::View;

/// What another listed server has answered.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Found {
    /// It is unreachable, is joining, or has other settings.
    Unknown,
    /// It has no data. The number changes with each start and each attempt to join.
    Empty(u64),
    /// It has the data of the cluster with this id and incarnation.
    Cluster(u128, u64),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Decision {
    Wait,
    /// The others belong to different clusters, and only an operator knows which is meant.
    Conflict,
    Join,
    Found,
}

/// What an empty server does after a round of answers from all others. The answers of one round are not simultaneous.
/// Only if they equal those of the round `before` was there a moment at which all servers were empty (P140).
pub(super) fn decide(is_first: bool, before: &[Found], now: &[Found]) -> Decision {
    let clusters: BTreeSet<_> = now.iter().filter(|found| matches!(found, Found::Cluster(..))).collect();
    match clusters.len() {
        0 if is_first && now == before && !now.contains(&Found::Unknown) => Decision::Found,
        0 => Decision::Wait,
        1 => Decision::Join,
        _ => Decision::Conflict,
    }
}

/// The name of the member that an empty server replaces, which is empty if there is none (P142). The error is the name
/// of a member that has the server's name or address, and still answers.
pub(super) fn replaced(view: &View, new: &MemberDescription) -> Result<String, String> {
    let is_earlier = |old: &MemberDescription| {
        !old.standby && old.fingerprint != new.fingerprint && (old.name == new.name || old.address == new.address)
    };
    let mut name = String::new();
    for (id, old) in view.members.iter().filter(|(_, old)| is_earlier(old)) {
        name.clone_from(&old.name);
        if view.reachable.contains_key(id) {
            return Err(name);
        }
    }
    Ok(name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
    enum Disk {
        Empty(u64),
        /// The cluster has admitted the server, whose response is in flight.
        Joining(u128),
        Member(u128),
    }

    /// Three servers, each with the answers of its last and its current round.
    #[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
    struct World {
        disks: [Disk; 3],
        rounds: [[Vec<Found>; 2]; 3],
        faults: u64,
        clusters: u128,
    }

    type Rule = fn(bool, &[Found], &[Found]) -> Decision;

    impl World {
        fn with(&self, server: usize, disk: Disk) -> World {
            let mut next = self.clone();
            (next.disks[server], next.rounds[server]) = (disk, Default::default());
            next
        }

        /// The worlds after one step of this server. A fault is an erased disk, a restart, or a lost response.
        fn steps(&self, server: usize, rule: Rule, founders: usize) -> Vec<World> {
            let fault = World { faults: self.faults + 1, ..self.with(server, Disk::Empty(self.faults + 1)) };
            let mut steps = Vec::from_iter(Some(fault).filter(|next| next.faults <= 3));
            match self.disks[server] {
                Disk::Member(_) => return steps,
                Disk::Joining(cluster) => return [steps, vec![self.with(server, Disk::Member(cluster))]].concat(),
                Disk::Empty(_) => {}
            }
            for disk in self.disks {
                if let Disk::Member(cluster) = disk {
                    steps.push(self.with(server, Disk::Joining(cluster)));
                }
            }
            if server < founders {
                steps.extend(self.look(server, rule));
            }
            steps
        }

        fn look(&self, server: usize, rule: Rule) -> Vec<World> {
            let [before, now] = &self.rounds[server];
            let in_round = |round: [Vec<Found>; 2]| {
                let mut next = self.clone();
                next.rounds[server] = round;
                next
            };
            if now.len() == 2 && rule(server == 0, before, now) == Decision::Found {
                return vec![World { clusters: self.clusters + 1, ..self.with(server, Disk::Member(self.clusters)) }];
            } else if now.len() == 2 {
                return vec![in_round([now.clone(), Vec::new()])];
            }
            let answer = match self.disks[(server + 1 + now.len()) % 3] {
                Disk::Empty(number) => Found::Empty(number),
                Disk::Joining(_) => Found::Unknown,
                Disk::Member(cluster) => Found::Cluster(cluster, 0),
            };
            [answer, Found::Unknown].map(|found| in_round([before.clone(), [&now[..], &[found]].concat()])).into()
        }

        fn has_two_clusters(&self) -> bool {
            let of = |disk: &Disk| if let Disk::Joining(id) | Disk::Member(id) = disk { Some(*id) } else { None };
            self.disks.iter().filter_map(of).collect::<BTreeSet<_>>().len() > 1
        }
    }

    /// Explores every order of steps. `None` if two clusters can exist, and otherwise whether all can become members.
    fn explore(rule: Rule, founders: usize) -> Option<bool> {
        let mut open = vec![World { disks: [Disk::Empty(0); 3], rounds: Default::default(), faults: 0, clusters: 0 }];
        let mut seen = BTreeSet::new();
        while let Some(world) = open.pop() {
            if world.has_two_clusters() {
                return None;
            }
            let steps = (0..3).flat_map(|server| world.steps(server, rule, founders));
            open.extend(steps.filter(|next| seen.insert(next.clone())));
        }
        Some(seen.iter().any(|world| world.disks == [Disk::Member(0); 3]))
    }

    #[test]
    fn p140_there_is_never_a_second_cluster() {
        assert_eq!(explore(decide, 1), Some(true));
        assert_eq!(decide(false, &[Found::Empty(1)], &[Found::Empty(1)]), Decision::Wait);
        assert_eq!(decide(true, &[], &[Found::Cluster(1, 1), Found::Cluster(1, 2)]), Decision::Conflict);
    }

    #[test]
    fn p140_each_mutant_founds_a_second_cluster() {
        fn answered(round: &[Found]) -> Vec<Found> {
            round.iter().copied().filter(|found| *found != Found::Unknown).collect()
        }
        assert_eq!(explore(|is_first, _, now| decide(is_first, now, now), 1), None, "one round suffices");
        assert_eq!(
            explore(|first, before, now| decide(first, &answered(before), &answered(now)), 1),
            None,
            "a timeout"
        );
        assert_eq!(explore(|_, before, now| decide(true, before, now), 2), None, "any server founds");
    }

    #[test]
    fn p142_only_a_silent_member_is_replaced() {
        let member = |name: &str, address: &str, key: &str| {
            let [name, address, fingerprint] = [name, address, key].map(str::to_owned);
            MemberDescription { name, address, fingerprint, ..MemberDescription::default() }
        };
        let members = [(1, member("a", "a:1", "A")), (2, member("b", "b:1", "B"))];
        let view = View { reachable: [members[0].clone()].into(), members: members.into(), ..View::default() };
        assert_eq!(replaced(&view, &member("a", "x:1", "X")), Err("a".to_owned()));
        assert_eq!(replaced(&view, &member("x", "b:1", "X")), Ok("b".to_owned()));
        assert_eq!(replaced(&view, &member("b", "b:1", "B")), Ok(String::new()));
        assert_eq!(replaced(&view, &member("c", "c:1", "C")), Ok(String::new()));
        let mut with_standby = view;
        with_standby.members.get_mut(&2).unwrap().standby = true;
        assert_eq!(replaced(&with_standby, &member("b", "b:1", "X")), Ok(String::new()), "P153");
    }
}
