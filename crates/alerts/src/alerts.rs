//! Derives the overview's alerts from the server's state. Alerts are ordered by urgency, and each one states the
//! consequence of ignoring it.

use std::collections::BTreeSet;
use std::time::Duration;

use handfast_admin::{
    ConnectionView, DeadLetterGroup, GaugeView, MemberView, MembersView, RemoteQueueView, RemoteView, Stall,
    TransactionView,
};
use handfast_client::{AuditRecord, ResourceView, SubscriptionView};
use handfast_protocol::{QueueName, Timestamp, shell_word, show_byte_count};
use handfast_queue::leader::limits::space_margin;
use handfast_queue::tombstone::held_by_sources;

use super::clock_alerts;
use super::dead_letters::describe_error;
use super::directory::Directory;
use super::directory_alerts;
use super::format::{approximate, counted, grouped, visible};
use super::limits::{HELD_REPORTED_AFTER, STORED_REPORTED_PERCENT};

/// An in-doubt transaction raises an alert after this time. Most resolve on their own sooner.
const IN_DOUBT_FOR: Duration = Duration::from_secs(60);

/// An outbox raises an alert once its oldest row has waited for this long.
const OUTBOX_WAITS_FOR: Duration = Duration::from_secs(30);

/// A dead letter raises an alert for one day.
const DEAD_LETTERED_WITHIN: Duration = Duration::from_secs(24 * 3600);

/// A queue without consumers raises an alert once its oldest message is this old.
const UNREAD_FOR: Duration = Duration::from_secs(600);

/// A consumer raises an alert once it has held a message for this long, and is near its timeout.
pub const LOCKED_FOR: Duration = HELD_REPORTED_AFTER;

/// A refused request raises an alert for this long.
pub const REFUSED_WITHIN: Duration = Duration::from_secs(900);

/// Messages held back by a pause or by a remote's backpressure raise an alert after this time.
const HELD_FOR: Duration = Duration::from_secs(45);

/// A certificate or key raises an alert this long before it expires. Certificates from the built-in CA are renewed
/// earlier.
const EXPIRES_WITHIN: Duration = Duration::from_secs(20 * 24 * 3600);

/// Dead-letter groups that get an alert of their own.
const GROUPS_LISTED: usize = 3;

/// Resources, remotes, full queues or queues without consumers that get an alert of their own.
pub const LISTED_OF_KIND: usize = 5;

/// The part of the server's state that the user may see.
#[derive(Debug, Default)]
pub struct Observed {
    pub now: Timestamp,
    /// In-doubt transactions, including those that another coordinator decides.
    pub in_doubt: Vec<TransactionView>,
    pub resources: Vec<ResourceView>,
    pub remotes: Vec<RemoteView>,
    pub groups: Vec<DeadLetterGroup>,
    /// Queues without consumers, each with its message count and the age of its oldest message.
    pub unread: Vec<(QueueName, u64, Duration)>,
    pub full: Vec<QueueName>,
    pub paused: Vec<QueueName>,
    pub stalls: Vec<Stall>,
    /// The first connections that may hang (see [`LOCKED_FOR`]), and the number of all.
    pub slow_consumers: (Vec<ConnectionView>, u64),
    /// The latest refused requests, the newest first.
    pub refusals: Vec<AuditRecord>,
    pub gauges: Vec<GaugeView>,
    /// One of the suspended subscriptions, if any was found.
    pub suspended: Option<SubscriptionView>,
    /// `None` for a single server.
    pub cluster: Option<MembersView>,
    pub directory: Option<Directory>,
    pub certificate_expiry: Option<Timestamp>,
    pub key_expiry: Option<Timestamp>,
    /// The issuers whose keys cannot be fetched, each with the reason.
    pub issuers: Vec<(String, String)>,
    /// Why this server's summaries are refused. A client sees only the gauge.
    pub report_refusal: Option<String>,
    /// What the user lacks permission to see. The page makes no claims about these.
    pub hidden: Vec<&'static str>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Urgency {
    /// Work is blocked, or soon will be.
    Now,
    Soon,
}

#[derive(Debug, PartialEq, Eq)]
pub struct Alert {
    pub urgency: Urgency,
    pub title: String,
    /// The cause and its consequence.
    pub text: String,
    pub remedy: Remedy,
}

#[derive(Debug, PartialEq, Eq)]
pub enum Remedy {
    /// A link to a console page. `named` is the last part of the URL and must be percent-encoded.
    Page {
        to: &'static str,
        named: String,
        headline: &'static str,
    },
    Command(String),
    /// The buttons on a queue's page or, where there are no links, this subcommand of `handfast queue`.
    Queue {
        name: String,
        command: &'static str,
    },
}

impl Alert {
    pub fn is_urgent(&self) -> bool {
        self.urgency == Urgency::Now
    }
}

pub fn page(to: &'static str, named: impl Into<String>, headline: &'static str) -> Remedy {
    Remedy::Page { to, named: named.into(), headline }
}

pub fn alerts(seen: &Observed) -> Vec<Alert> {
    let mut alerts: Vec<Alert> = standby_wait(&seen.gauges).into_iter().chain(in_doubt(seen)).collect();
    alerts.extend(seen.cluster.iter().flat_map(cluster));
    alerts.extend(clock_alerts::alert(seen));
    alerts.extend(first_of(resources(seen), "resources have a problem", "resources"));
    alerts.extend(first_of(seen.remotes.iter().filter_map(remote), "remotes have a problem", "remotes"));
    let of_directory = seen.directory.iter().flat_map(directory_alerts::all);
    alerts.extend(first_of(of_directory, "problems concern the directory", "topology"));
    alerts.extend(remote_orphans(&seen.gauges));
    alerts.extend(silent_machines(&seen.gauges));
    alerts.extend(urgent_machines(&seen.gauges));
    alerts.extend(refused_summaries(seen));
    let issuers = seen.issuers.iter().map(|(name, problem)| Alert {
        urgency: Urgency::Soon,
        title: format!("The identity provider {name} is unusable"),
        text: format!("{}. Tokens with a new signing key are refused meanwhile.", visible(problem)),
        remedy: Remedy::Command(format!("handfast issuer show {}", shell_word(name))),
    });
    alerts.extend(first_of(issuers, "identity providers are unusable", "users"));
    alerts.extend(disk(&seen.gauges));
    alerts.extend(stored(&seen.gauges));
    alerts.extend(cut_journals(&seen.gauges));
    let full = seen.full.iter().map(|queue| Alert {
        urgency: Urgency::Now,
        title: format!("{queue} is full"),
        text: "Sends are rejected until messages are received or the quota is raised.".to_owned(),
        remedy: page("queue?name=", queue.as_str(), "View queue"),
    });
    alerts.extend(first_of(full, "queues are full", "queues?sort=messages"));
    let paused = seen.paused.iter().map(|queue| Alert {
        urgency: Urgency::Soon,
        title: format!("{queue} is paused"),
        text: "Its messages wait until it is resumed.".to_owned(),
        remedy: Remedy::Queue { name: queue.to_string(), command: "resume" },
    });
    alerts.extend(first_of(paused, "queues are paused", "queues?sort=messages"));
    alerts.extend(suspended(seen));
    alerts.extend(first_of(seen.stalls.iter().map(stalled), "queues are stalled", "queues?sort=messages"));
    alerts.extend(slow_consumers(seen));
    alerts.extend(first_of(refusals(seen), "users were refused", "audit?action=access.refused"));
    alerts.extend(dead_letters(seen));
    let unread = seen.unread.iter().filter(|(_, _, age)| *age >= UNREAD_FOR).map(|(queue, messages, age)| Alert {
        urgency: Urgency::Soon,
        title: format!("{queue} has no consumers"),
        text: format!("{} waiting, the oldest for {}.", counted(*messages, "message", "messages"), approximate(*age)),
        remedy: page("queue?name=", queue.as_str(), "View queue"),
    });
    alerts.extend(first_of(unread, "queues have no consumers", "queues?sort=messages"));
    alerts.extend(expiries(seen));
    alerts.sort_by_key(|alert| alert.urgency);
    alerts
}

/// Keeps the most urgent alerts of one kind, and counts the rest in one alert that leads to their `list`.
fn first_of(alerts: impl Iterator<Item = Alert>, what: &str, list: &'static str) -> Vec<Alert> {
    let mut alerts: Vec<Alert> = alerts.collect();
    if alerts.len() > LISTED_OF_KIND + 1 {
        alerts.sort_by_key(|alert| alert.urgency);
        let rest = alerts.split_off(LISTED_OF_KIND);
        let title = format!("{} more {what}", grouped(rest.len() as u64));
        alerts.push(Alert { urgency: rest[0].urgency, title, text: String::new(), remedy: page(list, "", "View all") });
    }
    alerts
}

pub fn gauge_value(gauges: &[GaugeView], name: &str) -> Option<u64> {
    gauges.iter().find(|gauge| gauge.name == name).map(|gauge| gauge.value)
}

/// The number of subscriptions whose users lack a permission.
pub fn suspended_count(gauges: &[GaugeView]) -> u64 {
    gauge_value(gauges, "subscriptions_suspended").unwrap_or_default()
}

fn suspended(seen: &Observed) -> Option<Alert> {
    let title = match suspended_count(&seen.gauges) {
        0 => return None,
        count => format!("{} suspended", counted(count, "subscription is", "subscriptions are")),
    };
    let (cause, remedy) = match &seen.suspended {
        Some(SubscriptionView { topic, queue, user, .. }) => (
            format!("{queue} gets no copies from {topic}, because {} lacks a permission.", user.as_deref()?),
            page("queue?name=", topic.as_str(), "View topic"),
        ),
        None => (
            "A subscriber gets no copies, because its user lacks a permission.".to_owned(),
            page("queues", "", "View queues"),
        ),
    };
    let text =
        format!("{cause} The copies become dead letters until the permission is granted or the subscription ends.");
    Some(Alert { urgency: Urgency::Now, title, text, remedy })
}

/// Returns the failing messages as a phrase, such as "3 messages", and the advice.
pub fn describe_stall(stall: &Stall) -> (String, &'static str) {
    let kept = "Delivery resumes by itself when the cause is fixed. If the messages are at fault, dead-letter them.";
    match &stall.messages[..] {
        [] => ("its messages".to_owned(), "If the consumer is at fault, pause the queue until it is fixed."),
        [(id, _)] => (format!("message {id}"), kept),
        all => (counted(all.len() as u64, "message", "messages"), kept),
    }
}

fn stalled(stall: &Stall) -> Alert {
    let (queue, (failing, advice)) = (stall.queue.clone(), describe_stall(stall));
    let cause = if stall.error.is_empty() { String::new() } else { format!("Error: {} ", sentence(&stall.error)) };
    Alert {
        urgency: Urgency::Now,
        title: format!("{queue} is stalled"),
        text: format!("{cause}Its consumer cannot get past {failing}. {advice}"),
        remedy: Remedy::Queue { name: queue, command: if stall.messages.is_empty() { "pause" } else { "reject" } },
    }
}

fn slow_consumers(seen: &Observed) -> impl Iterator<Item = Alert> {
    let (views, total) = &seen.slow_consumers;
    let alert = |view: &ConnectionView| {
        let queue = view.queues.iter().find(|queue| queue.held_messages > 0).map_or("a queue", |of| &of.queue);
        let span = approximate(seen.now.since(view.held_since.unwrap_or(seen.now)));
        let who = visible(&format!("{} at {} ({})", view.user, view.address, view.client));
        Alert {
            urgency: Urgency::Soon,
            title: format!("A consumer of {queue} has held a message for {span}"),
            text: format!("{who} may hang. Closing its connection returns the message to the queue."),
            remedy: page("connection?id=", view.id.as_str(), "View consumer"),
        }
    };
    let others = total.saturating_sub(views.len() as u64);
    views.iter().map(alert).chain((others > 0).then(|| Alert {
        urgency: Urgency::Soon,
        title: format!("{} may hang", counted(others, "more consumer", "more consumers")),
        text: String::new(),
        remedy: page("connections?holding=on", "", "View all"),
    }))
}

/// The latest refusal of each user.
fn refusals(seen: &Observed) -> impl Iterator<Item = Alert> {
    let mut users = BTreeSet::new();
    seen.refusals.iter().filter(move |record| users.insert(record.user.clone())).map(|record| Alert {
        urgency: Urgency::Soon,
        title: visible(&format!("{} was refused access to {}", record.user, record.object)),
        text: format!("Cause: {} That was {} ago.", sentence(&record.detail), approximate(seen.now.since(record.at))),
        remedy: page("audit?action=access.refused&user=", record.user.as_str(), "View refusals"),
    })
}

fn in_doubt(seen: &Observed) -> Option<Alert> {
    let long: Vec<&TransactionView> =
        seen.in_doubt.iter().filter(|found| found.age.is_some_and(|age| age >= IN_DOUBT_FOR)).collect();
    let oldest = long.iter().filter_map(|found| found.age).max()?;
    let title = match long.len() {
        1 => format!("A transaction has been in doubt for {}", approximate(oldest)),
        many => format!("{} transactions are in doubt, the oldest for {}", grouped(many as u64), approximate(oldest)),
    };
    let silent = long.iter().flat_map(|found| &found.branches).find(|branch| !branch.error.is_empty());
    let reason = silent.map_or_else(String::new, |branch| format!("{} is not responding. ", branch.resource));
    let text = format!("{reason}No data is lost, but the messages and rows of an in-doubt transaction stay locked.");
    let remedy = match long.as_slice() {
        [only] => page("transaction?id=", only.gtrid.as_str(), "Investigate"),
        _ => page("in-doubt", "", "Investigate"),
    };
    Some(Alert { urgency: Urgency::Now, title, text, remedy })
}

fn standby_wait(gauges: &[GaugeView]) -> Option<Alert> {
    let (title, text) = if gauge_value(gauges, "standby_wait_suspended")? > 0 {
        let text = "The limit of --wait-for-standby has passed. Until a standby has caught up, the loss of this site \
                    would lose commits.";
        ("Commits go on without a standby".to_owned(), text)
    } else {
        let waited = gauge_value(gauges, "standby_wait_seconds").filter(|seconds| *seconds > 0)?;
        let title = format!("Commits have waited for a standby for {}", approximate(Duration::from_secs(waited)));
        (title, "Start or add a standby, or restart the server without --wait-for-standby.")
    };
    Some(Alert { urgency: Urgency::Now, title, text: text.to_owned(), remedy: page("topology", "", "View members") })
}

/// A cluster that would not survive another failure, or else a member that needs attention. Standbys are reported
/// separately, and a single server with standbys needs no redundancy.
fn cluster(view: &MembersView) -> Vec<Alert> {
    let (standbys, others): (Vec<&MemberView>, Vec<&MemberView>) =
        view.members.iter().partition(|member| member.role == "standby");
    let main_site = if view.may_fail == 0 && (others.len() > 1 || standbys.is_empty()) {
        Some(Alert {
            urgency: Urgency::Now,
            title: "The cluster has no redundancy".to_owned(),
            text: format!("{} The next failure can stop the cluster.", sentence(&view.summary)),
            remedy: page("topology", "", "View members"),
        })
    } else {
        others.into_iter().find_map(member)
    };
    main_site.into_iter().chain(standbys.into_iter().filter_map(member)).collect()
}

fn member(view: &MemberView) -> Option<Alert> {
    let (kind, consequence) = match view.role.as_str() {
        "standby" => ("standby", "Work that it lacks would be lost with the main site."),
        _ => ("member", "The cluster continues without it."),
    };
    let (state, text) = match view.state.as_str() {
        "unreachable" => ("is unreachable", consequence.to_owned()),
        "stalled" => ("makes no progress", format!("{} {consequence}", sentence(&view.problems.join("; ")))),
        "ok" if !view.problems.is_empty() => ("has a problem", sentence(&view.problems.join("; "))),
        _ => return None,
    };
    let title = format!("The {kind} {} {state}", visible(&view.name));
    Some(Alert { urgency: Urgency::Soon, title, text, remedy: page("topology", "", "View members") })
}

pub fn has_lost_commits(view: &ResourceView) -> bool {
    view.problem.contains("resource confirm-loss")
}

fn resources(seen: &Observed) -> impl Iterator<Item = Alert> {
    seen.resources
        .iter()
        .flat_map(|view| unusable_at_leader(seen, view).or_else(|| resource(view)).into_iter().chain(outbox(view)))
}

/// An outbox whose oldest row has waited too long, or whose table cannot be read (O6).
fn outbox(view: &ResourceView) -> Option<Alert> {
    let outbox = view.outbox.as_ref().filter(|outbox| outbox.waiting >= OUTBOX_WAITS_FOR)?;
    let name = &view.resource.name;
    let (urgency, text) = match outbox.error.as_str() {
        "" => (Urgency::Soon, "The server is still working through its rows.".to_owned()),
        error => (Urgency::Now, sentence(error)),
    };
    let title = format!("The outbox of {name} has been waiting for {}", approximate(outbox.waiting));
    let missing =
        outbox.error.split_once(" does not exist; create it").and_then(|(start, _)| start.split_once("queue "));
    let remedy = match missing {
        Some((_, queue)) => page("queues?create=", queue, "Create the queue"),
        None => page("resource?name=", name.as_str(), "View resource"),
    };
    Some(Alert { urgency, title, text, remedy })
}

/// A resource that other members can use. The leader says so among its problems, perhaps before a call has timed out.
fn unusable_at_leader(seen: &Observed, view: &ResourceView) -> Option<Alert> {
    let (name, members) = (&view.resource.name, &seen.cluster.as_ref()?.members);
    let is_up = format!("resource {name} is up");
    let advice = members.iter().flat_map(|member| &member.problems).find(|problem| problem.starts_with(&is_up))?;
    let problem = if view.problem.is_empty() { "It gets no response.".to_owned() } else { sentence(&view.problem) };
    Some(Alert {
        urgency: Urgency::Now,
        title: format!("The leader cannot use {name}"),
        text: format!("{problem} The {}", visible(advice)),
        remedy: page("topology", "", "View members"),
    })
}

fn resource(view: &ResourceView) -> Option<Alert> {
    (!view.is_attached || !view.problem.is_empty()).then(|| {
        let name = &view.resource.name;
        let problem =
            if view.problem.is_empty() { "It has not responded yet.".to_owned() } else { sentence(&view.problem) };
        let remedy = page("resource?name=", name.as_str(), "View resource");
        if has_lost_commits(view) {
            return Alert { urgency: Urgency::Now, title: format!("{name} has lost commits"), text: problem, remedy };
        }
        if view.is_attached {
            return Alert { urgency: Urgency::Soon, title: format!("{name} has a problem"), text: problem, remedy };
        }
        let text = format!("{problem} Transactions cannot use it until it is available again.");
        Alert { urgency: Urgency::Now, title: format!("{name} is unavailable"), text, remedy }
    })
}

/// A remote that is stopped or unreachable, or for which messages are held back.
fn remote(view: &RemoteView) -> Option<Alert> {
    let (name, waiting) = (&view.name, view.waiting());
    let backlog = match view.queues.iter().filter_map(|queue| queue.oldest).max() {
        Some(age) => {
            format!("Waiting here: {}, the oldest for {}.", counted(waiting, "message", "messages"), approximate(age))
        }
        None => "No messages are waiting for it.".to_owned(),
    };
    let is_held =
        |queue: &&RemoteQueueView| !queue.reason.is_empty() && queue.oldest.is_some_and(|age| age >= HELD_FOR);
    let (urgency, title, cause) = if view.state == "stopped" {
        (Urgency::Now, format!("Delivery to {name} is stopped"), view.problem.clone())
    } else if !view.problem.is_empty() {
        let urgency = if waiting > 0 { Urgency::Now } else { Urgency::Soon };
        let what =
            if matches!(view.state.as_str(), "connected" | "quiet") { "has a problem" } else { "is unreachable" };
        (urgency, format!("The remote {name} {what}"), view.problem.clone())
    } else {
        let queue = view.queues.iter().find(is_held)?;
        (
            Urgency::Soon,
            format!("Messages for {name} are held back"),
            format!("{}@{name}: {}", queue.name, queue.reason),
        )
    };
    let text = format!("{} {backlog}", sentence(&cause));
    Some(Alert { urgency, title, text, remedy: page("remote?name=", name.as_str(), "View remote") })
}

fn remote_orphans(gauges: &[GaugeView]) -> Option<Alert> {
    let count = gauge_value(gauges, "remote_orphans").filter(|count| *count > 0)?;
    Some(Alert {
        urgency: Urgency::Now,
        title: format!(
            "{} sent by commits that are lost",
            counted(count, "forwarded message was", "forwarded messages were")
        ),
        text:
            "Each holds up its key until the loss is repaired at its source. If one was consumed and is still listed \
               then, undo its work."
                .to_owned(),
        remedy: Remedy::Command(format!("handfast resource orphans {} --no-replay", held_by_sources())),
    })
}

fn silent_machines(gauges: &[GaugeView]) -> Option<Alert> {
    let silent = gauge_value(gauges, "machines_silent").filter(|silent| *silent > 0)?;
    Some(Alert {
        urgency: Urgency::Now,
        title: format!("{} silent", counted(silent, "machine is", "machines are")),
        text: "A machine that has stopped reporting is down or cut off. Administrators see its last summary."
            .to_owned(),
        remedy: page("machines", "", "View machines"),
    })
}

fn urgent_machines(gauges: &[GaugeView]) -> Option<Alert> {
    let urgent = gauge_value(gauges, "machines_urgent").filter(|urgent| *urgent > 0)?;
    Some(Alert {
        urgency: Urgency::Now,
        title: format!("{} an urgent problem", counted(urgent, "machine reports", "machines report")),
        text: "Work is blocked there, or soon will be. Administrators see the cause with: handfast machine reports"
            .to_owned(),
        remedy: page("machines", "", "View machines"),
    })
}

fn refused_summaries(seen: &Observed) -> Option<Alert> {
    let cause = sentence(seen.report_refusal.as_deref().unwrap_or("see the server's log"));
    (gauge_value(&seen.gauges, "report_refused") == Some(1)).then(|| Alert {
        urgency: Urgency::Soon,
        title: "This server's summaries are refused".to_owned(),
        text: format!("The server that --report-to names does not learn of problems here. Cause: {cause}"),
        remedy: page("remotes", "", "View remotes"),
    })
}

fn disk(gauges: &[GaugeView]) -> Option<Alert> {
    let value = |name: &str| gauge_value(gauges, name);
    let (free, reserve) = (value("disk_free_bytes")?, value("disk_reserve_bytes")?);
    let refuses = |messages: &str, mark: u64| {
        let needed = show_byte_count(mark.saturating_add(space_margin(reserve)));
        format!("The server rejects {messages} until more than {needed} are free")
    };
    let (urgency, title, follows) = if value("disk_refuses_messages") == Some(1) {
        (Urgency::Now, "The disk is full", refuses("new messages", reserve))
    } else if value("disk_refuses_remote_messages") == Some(1) {
        (Urgency::Soon, "The disk is nearly full", refuses("new messages for remotes", reserve.saturating_mul(2)))
    } else if free <= reserve.saturating_mul(3) {
        let follows = format!("Below {} the server rejects new messages", show_byte_count(reserve));
        (Urgency::Soon, "The disk is nearly full", follows)
    } else {
        return None;
    };
    let text = format!("{} are free. {follows}; stored messages can still be received.", show_byte_count(free));
    Some(Alert { urgency, title: title.to_owned(), text, remedy: Remedy::Command("handfast status".to_owned()) })
}

fn cut_journals(gauges: &[GaugeView]) -> Option<Alert> {
    gauge_value(gauges, "journals_cut").filter(|count| *count > 0).map(|count| Alert {
        urgency: Urgency::Soon,
        title: format!("A quota cuts the period of {}", counted(count, "journal", "journals")),
        text: "Messages are removed before their period ends, and can no longer be replayed. Raise the queue's \
               journal-quota, or shorten its journal."
            .to_owned(),
        remedy: Remedy::Command("handfast definitions export".to_owned()),
    })
}

fn stored(gauges: &[GaugeView]) -> Option<Alert> {
    gauge_value(gauges, "max_stored_used_percent").filter(|percent| *percent >= STORED_REPORTED_PERCENT).map(
        |percent| Alert {
            urgency: Urgency::Now,
            title: format!("Messages take {percent}% of --max-stored"),
            text: "Sends that do not fit are rejected until messages are received or the limit is raised.".to_owned(),
            remedy: Remedy::Command("handfast queue list".to_owned()),
        },
    )
}

fn dead_letters(seen: &Observed) -> Vec<Alert> {
    let mut recent: Vec<&DeadLetterGroup> =
        seen.groups.iter().filter(|group| seen.now.since(group.last_at) < DEAD_LETTERED_WITHIN).collect();
    recent.sort_by_key(|group| std::cmp::Reverse(group.messages));
    let alert = |group: &&DeadLetterGroup| Alert {
        urgency: Urgency::Soon,
        title: format!(
            "{} from {} {} dead-lettered",
            counted(group.messages, "message", "messages"),
            group.queue,
            were(group.messages)
        ),
        text: format!(
            "{} {} {} ago. You can return or discard {}.",
            describe_error(group),
            if group.messages == 1 { "That was" } else { "The most recent was" },
            approximate(seen.now.since(group.last_at)),
            if group.messages == 1 { "it" } else { "them" },
        ),
        remedy: page("dead-letters?group=", group.group.as_str(), "View dead letters"),
    };
    let mut alerts: Vec<Alert> = recent.iter().take(GROUPS_LISTED).map(alert).collect();
    let others = recent.iter().skip(GROUPS_LISTED);
    let (causes, messages) = others.fold((0, 0), |(causes, messages), group| (causes + 1, messages + group.messages));
    if causes > 0 {
        alerts.push(Alert {
            urgency: Urgency::Soon,
            title: format!(
                "{} with other causes {} dead-lettered",
                counted(messages, "message", "messages"),
                were(messages)
            ),
            text: format!(
                "There {} {}.",
                if causes == 1 { "is" } else { "are" },
                counted(causes, "other cause", "other causes")
            ),
            remedy: page("dead-letters", "", "View all causes"),
        });
    }
    alerts
}

fn were(messages: u64) -> &'static str {
    if messages == 1 { "was" } else { "were" }
}

fn expiries(seen: &Observed) -> impl Iterator<Item = Alert> {
    let renew = Remedy::Command("handfast serve --help".to_owned());
    let certificate = ("The server's certificate", "Remote clients cannot connect once it has expired.", renew);
    let key = (
        "A user's key",
        "Clients that use this key are rejected once it has expired.",
        page("users", "", "View users"),
    );
    let expiries = [(seen.certificate_expiry, certificate), (seen.key_expiry, key)];
    let now = seen.now;
    expiries.into_iter().filter_map(move |(expiries, (thing, follows, remedy))| {
        let left = expiries?.since(now);
        let title = match left {
            Duration::ZERO => format!("{thing} has expired"),
            left if left < EXPIRES_WITHIN => format!("{thing} expires in {}", approximate(left)),
            _ => return None,
        };
        Some(Alert { urgency: Urgency::Soon, title, text: follows.to_owned(), remedy })
    })
}

/// Formats an external error text as a sentence.
pub fn sentence(error: &str) -> String {
    let error = visible(error);
    match error.trim_end().chars().last() {
        None => "No error message.".to_owned(),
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
    fn alerts_are_sorted_by_urgency_and_respect_their_thresholds() {
        let (hour, now) = (Duration::from_secs(3600), Timestamp(1 << 40));
        let queue = |name: &str| QueueName::new(name).unwrap();
        let seen = Observed {
            now,
            unread: vec![(queue("old"), 7, hour), (queue("new"), 7, Duration::from_secs(5))],
            full: vec![queue("orders")],
            gauges: vec![gauge("disk_free_bytes", 2 << 30), gauge("disk_reserve_bytes", 1 << 30)],
            certificate_expiry: Some(now.after(hour * 24 * 30)),
            key_expiry: Some(now.after(hour * 49)),
            ..Observed::default()
        };
        let titles: Vec<String> = alerts(&seen).into_iter().map(|alert| alert.title).collect();
        let expected =
            ["orders is full", "The disk is nearly full", "old has no consumers", "A user's key expires in 2 days"];
        assert_eq!(titles, expected);
        assert_eq!(alerts(&Observed { now, ..Observed::default() }), []);
    }

    #[test]
    fn many_alerts_of_one_kind_are_counted() {
        let full = (0..1_005).map(|number| QueueName::new(format!("queue-{number}")).unwrap()).collect();
        let alerts = alerts(&Observed { full, ..Observed::default() });
        assert_eq!((alerts.len(), alerts[5].title.as_str()), (6, "1,000 more queues are full"));
    }

    #[test]
    fn the_disk_is_full_for_as_long_as_sends_are_refused() {
        let (free, reserve) = (gauge("disk_free_bytes", 350 << 20), gauge("disk_reserve_bytes", 256 << 20));
        let alert = disk(&[free, reserve, gauge("disk_refuses_messages", 1)]).unwrap();
        assert!(alert.is_urgent() && alert.text.contains("until more than 384"), "{alert:?}");
    }
}
