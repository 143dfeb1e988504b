//! The part of a report that describes the failovers of a cluster.

use serde::Serialize;

use super::timeline::Interval;
use crate::cluster::FaultCounts;
use crate::settings::ClusterSettings;

#[derive(Debug, Clone, Serialize)]
pub struct ClusterReport {
    #[serde(flatten)]
    pub settings: ClusterSettings,
    #[serde(flatten)]
    pub counts: FaultCounts,
    /// `None` with the user's own messages, which are not sent as a steady stream.
    pub gaps_ms: Option<Gaps>,
}

/// For each fault, the longest time between two commits of the application until the cluster was healthy again.
#[derive(Debug, Clone, PartialEq, Serialize, derive_more::Display)]
#[display("{median:.0} ms median, {p95:.0} ms p95, {longest:.0} ms max, {} samples", each.len())]
pub struct Gaps {
    pub median: f64,
    pub p95: f64,
    pub longest: f64,
    /// In the order of the faults.
    pub each: Vec<f64>,
}

impl Gaps {
    /// `commits` are ascending times.
    pub fn of(faults: &[Interval], commits: &[u64]) -> Option<Gaps> {
        let gap = |fault: &Interval| {
            let before = commits.partition_point(|at| *at <= fault.from).saturating_sub(1);
            let gaps = commits[before..].windows(2).map(|pair| Interval { from: pair[0], to: pair[1] });
            gaps.take_while(|gap| gap.from < fault.to).map(|gap| gap.milliseconds()).reduce(f64::max)
        };
        let each: Vec<f64> = faults.iter().filter_map(gap).collect();
        let mut sorted = each.clone();
        sorted.sort_by(f64::total_cmp);
        let longest = *sorted.last()?;
        let percentile = |percent: usize| sorted[(sorted.len() * percent).div_ceil(100) - 1];
        Some(Gaps { median: percentile(50), p95: percentile(95), longest, each })
    }
}

impl std::fmt::Display for ClusterReport {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let ClusterSettings { members, fault, .. } = self.settings;
        let FaultCounts { faults, failovers, reads_checked } = self.counts;
        write!(f, "{members} members, {faults} faults ({fault}), {failovers} failovers")?;
        if reads_checked > 0 {
            write!(f, ", {reads_checked} reads at the old leader")?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_gap_of_a_fault_is_the_longest_that_overlaps_it() {
        let fault = |from: u64, to: u64| Interval { from: from * 1_000, to: to * 1_000 };
        // The commit at 101 was under way when the first fault began. The pause from 1,020 lies between the faults.
        let commits = [90, 101, 1_001, 1_020, 9_000, 9_010, 9_510].map(|at| at * 1_000);
        let gaps = Gaps::of(&[fault(100, 1_010), fault(9_005, 9_100)], &commits);
        assert_eq!(gaps, Some(Gaps { median: 500.0, p95: 900.0, longest: 900.0, each: vec![900.0, 500.0] }));
        assert_eq!(Gaps::of(&[fault(1, 2)], &[]), None);
    }
}
