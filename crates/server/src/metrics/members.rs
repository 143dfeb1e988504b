//! The metrics of a cluster's membership, as the scraped member sees it.

use std::collections::BTreeMap;

use handfast_wire::v1;

use super::exposition::{MetricKind, Page};

/// The name of a series, its help text, and its value.
type Series = (&'static str, &'static str, fn(&v1::Member) -> f64);

const OF_MEMBERS: [Series; 5] = [
    ("handfast_member_reachable", "1 while the member answers", |member| f64::from(member.state != "unreachable")),
    ("handfast_member_behind_entries", "Committed log entries that the member lacks", |member| member.behind as f64),
    ("handfast_member_behind_seconds", "Age of the oldest committed log entry that the member lacks", |member| {
        member.behind_ms as f64 / 1000.0
    }),
    ("handfast_member_standby", "1 if the member is a standby", |member| f64::from(member.role == "standby")),
    ("handfast_member_problems", "Problems that the member reports", |member| member.problems.len() as f64),
];

pub fn write_members(page: &mut Page, cluster: &v1::Members, is_leader: bool) {
    let totals = [
        (
            "handfast_members",
            "Members of the cluster, including learners; 1 for a single server",
            cluster.members.len() as u64,
        ),
        ("handfast_members_may_fail", "Members that can fail before the cluster stops", cluster.may_fail.into()),
        ("handfast_member_has_leader", "1 while this server knows a leader", cluster.has_leader.into()),
        ("handfast_member_is_leader", "1 while this server is the leader", is_leader.into()),
    ];
    for (name, help, value) in totals {
        page.single(MetricKind::Gauge, name, help, value);
    }
    // A series must be unique, and a learner may have the name of the member that it replaces. The learner is shown.
    let mut by_name = BTreeMap::new();
    for member in &cluster.members {
        if member.role == "learner" || !by_name.contains_key(member.name.as_str()) {
            by_name.insert(member.name.as_str(), member);
        }
    }
    for (name, help, value) in OF_MEMBERS {
        page.head(MetricKind::Gauge, name, help);
        for (label, member) in &by_name {
            page.line(name, &[("member", label)], value(member));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_replacement_with_the_same_name_makes_no_second_series() {
        let member = |role: &str, behind_ms| v1::Member {
            name: "b\"".to_owned(),
            role: role.to_owned(),
            behind_ms,
            ..v1::Member::default()
        };
        let cluster =
            v1::Members { members: vec![member("follower", 9), member("learner", 1500)], ..Default::default() };
        let mut page = Page::default();
        write_members(&mut page, &cluster, false);
        let text = page.into_text();
        let behind: Vec<&str> =
            text.lines().filter(|line| line.starts_with("handfast_member_behind_seconds")).collect();
        assert_eq!(behind, [r#"handfast_member_behind_seconds{member="b\""} 1.5"#]);
    }
}
