//! Judges what needs somebody now. The most urgent comes first, and each need says what follows if nobody acts.

use std::time::Duration;

use handfast_client::{DeadLetterGroup, GaugeView, RemoteQueueView, RemoteView, ResourceView, TransactionView};
use handfast_protocol::{QueueName, Timestamp, show_byte_count};
use handfast_queue::manager::limits::space_margin;

use super::words::{counted, grouped, rough, visible};

/// A transaction in doubt is news after this time. Most of them end by themselves before.
const IN_DOUBT_FOR: Duration = Duration::from_secs(60);

/// A dead letter is news for a day.
const DIED_WITHIN: Duration = Duration::from_secs(24 * 3600);

/// A queue without a reader is news when its oldest message has waited so long.
const UNREAD_FOR: Duration = Duration::from_secs(600);

/// Messages that a pause or a remote's backpressure holds back are news after this time.
const HELD_FOR: Duration = Duration::from_secs(45);

/// A certificate or a key is news so long before its end. The server renews a certificate of its own earlier.
const ENDS_WITHIN: Duration = Duration::from_secs(20 * 24 * 3600);

/// Causes of dead letters that are told one by one.
const GROUPS_TOLD: usize = 3;

/// The things that a visitor may know.
#[derive(Debug, Default)]
pub struct Observed {
    pub now: Timestamp,
    /// In doubt, also those that another coordinator decides.
    pub in_doubt: Vec<TransactionView>,
    pub resources: Vec<ResourceView>,
    pub remotes: Vec<RemoteView>,
    pub groups: Vec<DeadLetterGroup>,
    /// Queues from which nobody receives, with the age of the oldest message.
    pub unread: Vec<(QueueName, u64, Duration)>,
    pub full: Vec<QueueName>,
    pub gauges: Vec<GaugeView>,
    pub certificate_ends: Option<Timestamp>,
    pub key_ends: Option<Timestamp>,
    /// The things that the visitor lacks the permission to see. The page claims nothing about them.
    pub hidden: Vec<&'static str>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Urgency {
    /// Something stands still, or soon will.
    Now,
    Soon,
}

#[derive(Debug, PartialEq, Eq)]
pub struct Need {
    pub urgency: Urgency,
    pub title: String,
    /// The reason, and what follows.
    pub text: String,
    pub cure: Cure,
}

#[derive(Debug, PartialEq, Eq)]
pub enum Cure {
    /// A page of the console. `named` is the last part of its address, which has to be encoded.
    Page {
        to: &'static str,
        named: String,
        says: &'static str,
    },
    Command(String),
}

impl Need {
    pub fn is_urgent(&self) -> bool {
        self.urgency == Urgency::Now
    }
}

fn page(to: &'static str, named: impl Into<String>, says: &'static str) -> Cure {
    Cure::Page { to, named: named.into(), says }
}

pub fn needs(seen: &Observed) -> Vec<Need> {
    let mut needs: Vec<Need> = in_doubt(seen).into_iter().collect();
    needs.extend(resources(seen));
    needs.extend(seen.remotes.iter().filter_map(remote));
    needs.extend(disk(&seen.gauges));
    needs.extend(seen.full.iter().map(|queue| Need {
        urgency: Urgency::Now,
        title: format!("{queue} is full"),
        text: "Its senders are refused until somebody receives, or until you raise its quota.".to_owned(),
        cure: page("/queue?name=", queue.as_str(), "See the queue"),
    }));
    needs.extend(dead_letters(seen));
    needs.extend(seen.unread.iter().filter(|(_, _, age)| *age >= UNREAD_FOR).map(|(queue, messages, age)| Need {
        urgency: Urgency::Soon,
        title: format!("Nobody reads {queue}"),
        text: format!("{} wait there, the oldest for {}.", counted(*messages, "message", "messages"), rough(*age)),
        cure: page("/queue?name=", queue.as_str(), "See the queue"),
    }));
    needs.extend(ends(seen));
    needs.sort_by_key(|need| need.urgency);
    needs
}

fn in_doubt(seen: &Observed) -> Option<Need> {
    let long: Vec<&TransactionView> =
        seen.in_doubt.iter().filter(|found| found.age.is_some_and(|age| age >= IN_DOUBT_FOR)).collect();
    let oldest = long.iter().filter_map(|found| found.age).max()?;
    let title = match long.len() {
        1 => format!("A transaction has been in doubt for {}", rough(oldest)),
        many => format!("{} transactions are in doubt, the oldest for {}", grouped(many as u64), rough(oldest)),
    };
    let silent = long.iter().flat_map(|found| &found.branches).find(|branch| !branch.error.is_empty());
    let reason = silent.map_or_else(String::new, |branch| format!("{} does not answer. ", branch.resource));
    let text = format!("{reason}Nothing is lost, but the messages and rows of such a transaction stay locked.");
    let cure = match long.as_slice() {
        [only] if only.foreign.is_none() => page("/transaction?id=", only.gtrid.as_str(), "See why, and what to do"),
        _ => page("/in-doubt", "", "See why, and what to do"),
    };
    Some(Need { urgency: Urgency::Now, title, text, cure })
}

fn resources(seen: &Observed) -> impl Iterator<Item = Need> {
    seen.resources.iter().filter(|view| !view.is_attached || !view.problem.is_empty()).map(|view| {
        let name = &view.resource.name;
        let problem =
            if view.problem.is_empty() { "It has not answered yet.".to_owned() } else { sentence(&view.problem) };
        let cure = Cure::Command(format!("handfast resource test {name}"));
        if view.is_attached {
            return Need { urgency: Urgency::Soon, title: format!("{name} has a problem"), text: problem, cure };
        }
        let text = format!("{problem} Until it is back, no transaction can use it.");
        Need { urgency: Urgency::Now, title: format!("{name} cannot be used"), text, cure }
    })
}

/// A remote that is stopped or unreachable, or for which messages are held back.
fn remote(view: &RemoteView) -> Option<Need> {
    let (name, waiting) = (&view.name, view.waiting());
    let backlog = match view.queues.iter().filter_map(|queue| queue.oldest).max() {
        Some(age) => {
            format!("Waiting here: {}, the oldest for {}.", counted(waiting, "message", "messages"), rough(age))
        }
        None => "No message waits for it now.".to_owned(),
    };
    let is_held =
        |queue: &&RemoteQueueView| !queue.reason.is_empty() && queue.oldest.is_some_and(|age| age >= HELD_FOR);
    let (urgency, title, cause) = if view.state == "stopped" {
        (Urgency::Now, format!("Delivery to {name} is stopped"), view.problem.clone())
    } else if !view.problem.is_empty() {
        let urgency = if waiting > 0 { Urgency::Now } else { Urgency::Soon };
        (urgency, format!("The remote {name} is unreachable"), view.problem.clone())
    } else {
        let queue = view.queues.iter().find(is_held)?;
        (
            Urgency::Soon,
            format!("Messages for {name} are held back"),
            format!("{}@{name}: {}", queue.name, queue.reason),
        )
    };
    let text = format!("{} {backlog}", sentence(&cause));
    Some(Need { urgency, title, text, cure: Cure::Command(format!("handfast remote show {name}")) })
}

fn disk(gauges: &[GaugeView]) -> Option<Need> {
    let value = |name: &str| gauges.iter().find(|gauge| gauge.name == name).map(|gauge| gauge.value);
    let (free, reserve) = (value("disk_free_bytes")?, value("disk_reserve_bytes")?);
    let refuses = |messages: &str, mark: u64| {
        let needed = show_byte_count(mark.saturating_add(space_margin(reserve)));
        format!("The server refuses {messages} until more than {needed} are free")
    };
    let (urgency, title, follows) = if value("disk_refuses_messages") == Some(1) {
        (Urgency::Now, "The disk is full", refuses("new messages", reserve))
    } else if value("disk_refuses_remote_messages") == Some(1) {
        (Urgency::Soon, "The disk is nearly full", refuses("new messages for remotes", reserve.saturating_mul(2)))
    } else if free <= reserve.saturating_mul(3) {
        let follows = format!("Below {} the server takes no new messages", show_byte_count(reserve));
        (Urgency::Soon, "The disk is nearly full", follows)
    } else {
        return None;
    };
    let text = format!("{} are free. {follows}; those that it has can still be received.", show_byte_count(free));
    Some(Need { urgency, title: title.to_owned(), text, cure: Cure::Command("handfast status".to_owned()) })
}

fn dead_letters(seen: &Observed) -> Vec<Need> {
    let mut recent: Vec<&DeadLetterGroup> =
        seen.groups.iter().filter(|group| seen.now.since(group.last_at) < DIED_WITHIN).collect();
    recent.sort_by_key(|group| std::cmp::Reverse(group.messages));
    let need = |group: &&DeadLetterGroup| Need {
        urgency: Urgency::Soon,
        title: format!("{} of {} died", counted(group.messages, "message", "messages"), group.queue),
        text: format!(
            "{} {} {} ago. You can send {} back, or destroy {}.",
            sentence(&group.error),
            if group.messages == 1 { "That was" } else { "The last one died" },
            rough(seen.now.since(group.last_at)),
            if group.messages == 1 { "it" } else { "them" },
            if group.messages == 1 { "it" } else { "them" },
        ),
        cure: page("/dead-letters/group?id=", group.group.as_str(), "See them"),
    };
    let mut needs: Vec<Need> = recent.iter().take(GROUPS_TOLD).map(need).collect();
    let others = recent.iter().skip(GROUPS_TOLD);
    let (causes, messages) = others.fold((0, 0), |(causes, messages), group| (causes + 1, messages + group.messages));
    if causes > 0 {
        needs.push(Need {
            urgency: Urgency::Soon,
            title: format!("{} more died", counted(messages, "message", "messages")),
            text: format!("There are {}.", counted(causes, "other cause", "other causes")),
            cure: page("/dead-letters", "", "See all causes"),
        });
    }
    needs
}

fn ends(seen: &Observed) -> impl Iterator<Item = Need> {
    let certificate =
        ("The server's certificate", "Afterwards no client can connect from another machine.", "handfast serve --help");
    let key = ("The key of a user", "Afterwards the programs with this key are refused.", "handfast user list");
    let ends = [(seen.certificate_ends, certificate), (seen.key_ends, key)];
    let now = seen.now;
    ends.into_iter().filter_map(move |(ends, (thing, follows, command))| {
        let left = ends?.since(now);
        let title = match left {
            Duration::ZERO => format!("{thing} has ended"),
            left if left < ENDS_WITHIN => format!("{thing} ends in {}", rough(left)),
            _ => return None,
        };
        Some(Need { urgency: Urgency::Soon, title, text: follows.to_owned(), cure: Cure::Command(command.to_owned()) })
    })
}

/// An error text of somebody else as a sentence of its own.
pub fn sentence(error: &str) -> String {
    let error = visible(error);
    match error.trim_end().chars().last() {
        None => "There is no error text.".to_owned(),
        Some('.' | '!' | '?') => error,
        Some(_) => format!("{error}."),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn gauge(name: &str, value: u64) -> GaugeView {
        GaugeView { name: name.to_owned(), what: String::new(), value, limit: None }
    }

    #[test]
    fn the_urgent_comes_first_and_news_of_yesterday_are_none() {
        let (hour, now) = (Duration::from_secs(3600), Timestamp(1 << 40));
        let queue = |name: &str| QueueName::new(name).unwrap();
        let seen = Observed {
            now,
            unread: vec![(queue("old"), 7, hour), (queue("new"), 7, Duration::from_secs(5))],
            full: vec![queue("orders")],
            gauges: vec![gauge("disk_free_bytes", 2 << 30), gauge("disk_reserve_bytes", 1 << 30)],
            certificate_ends: Some(now.after(hour * 24 * 30)),
            key_ends: Some(now.after(hour * 49)),
            ..Observed::default()
        };
        let titles: Vec<String> = needs(&seen).into_iter().map(|need| need.title).collect();
        let expected =
            ["orders is full", "The disk is nearly full", "Nobody reads old", "The key of a user ends in 2 days"];
        assert_eq!(titles, expected);
        assert_eq!(needs(&Observed { now, ..Observed::default() }), []);
    }

    #[test]
    fn the_disk_is_full_for_as_long_as_sends_are_refused() {
        let (free, reserve) = (gauge("disk_free_bytes", 350 << 20), gauge("disk_reserve_bytes", 256 << 20));
        let need = disk(&[free, reserve, gauge("disk_refuses_messages", 1)]).unwrap();
        assert!(need.is_urgent() && need.text.contains("until more than 384"), "{need:?}");
    }
}
