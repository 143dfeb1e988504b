//! Checks the health of resources, and logs when a resource or a remote becomes unavailable, a queue stalls, or one of
//! them recovers.
//!
//! The coordinator rarely calls an idle last resource, so its own calls would not reveal an outage. Remotes need no
//! check here, because their sessions have heartbeats. A follower has checks of its own, in `standby`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use handfast_coordinator::{Request as CoordinatorRequest, Resource, ResourceView, Response as CoordinatorResponse};
use handfast_drivers::Drivers;
use handfast_protocol::{Identity, LostCommits, ResourceName, shell_word};
use handfast_queue::leader::{self, Stall};
use handfast_state_machine::{Event, RemoteRequest, RemoteResponse, RemoteView, Request, Response};
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::{Instant, sleep};

use super::core_thread::{Core, Stopped};
use super::queue_warnings::QueueWarnings;
use super::resource_calls::report_replication;
use super::standby::Standby;
use crate::cluster::Cluster;
use crate::limits::{HEALTH_CHECK_EVERY, OUTAGE_LOGGED_EVERY};

/// Runs until the core thread ends.
pub async fn watch_availability(core: Core, cluster: Arc<Cluster>, drivers: Arc<Drivers>) {
    let (mut probes, mut running) = (JoinSet::new(), BTreeMap::<ResourceName, AbortHandle>::new());
    let mut outages = Outages::default();
    let (mut stalled, mut registered) = (BTreeSet::new(), BTreeSet::new());
    let (mut losses, mut warnings) = (Losses::default(), QueueWarnings::default());
    let mut standby = Standby::new(Arc::clone(&cluster), Arc::clone(&drivers));
    loop {
        sleep(HEALTH_CHECK_EVERY).await;
        let Ok(identity) = core.identity().await else { return };
        if cluster.is_member() {
            let Ok(resources) = core.resources().await else { return };
            cluster.set_resources(&resources);
        }
        if identity.is_none() && cluster.is_member() {
            let Ok(problems) = standby.update(&core).await else { return };
            cluster.report_problems(problems.iter().map(|(name, problem)| cannot_use(name, problem)).collect());
            continue;
        }
        standby.stop();
        let (Some(identity), Ok(Some(resources)), Ok(Some(remotes))) =
            (identity, list_resources(&core).await, list_remotes(&core).await)
        else {
            continue;
        };
        let seen: Vec<_> = resources.iter().map(of_resource).chain(remotes.iter().map(of_remote)).collect();
        let unusable = seen.iter().filter_map(|(name, health)| match health {
            Health::Unavailable { problem, .. } => Some(cannot_use(name, problem)),
            Health::Available | Health::Unknown => None,
        });
        cluster.report_problems(unusable.collect());
        let Ok(stalls) = list_stalls(&core).await else { return };
        let recovered =
            std::mem::replace(&mut stalled, stalls.iter().map(|stall| stall.report.queue.clone()).collect());
        let recovered = recovered.difference(&stalled).map(|queue| (format!("queue {queue}"), Health::Available));
        let others = stalls.iter().map(of_stall).chain(recovered).chain(remotes.iter().filter_map(of_subscriptions));
        for line in outages.update(Instant::now(), seen.into_iter().chain(others)) {
            match line {
                LogLine::Outage(text) => tracing::warn!("{text}"),
                LogLine::Return(text) => tracing::info!("{text}"),
            }
        }
        losses.log(&resources);
        warnings.log(&core).await;
        let before =
            std::mem::replace(&mut registered, resources.iter().map(|view| view.resource.name.clone()).collect());
        before.difference(&registered).for_each(|removed| drivers.forget(removed));
        // Each resource has at most one check in progress, so a hanging resource delays no other.
        while probes.try_join_next().is_some() {}
        running.retain(|_, probe| !probe.is_finished());
        for ResourceView { resource, was_attached, .. } in resources {
            let may_be_adopted = was_attached && resource.kind.is_database() && cluster.has_absent_standby();
            running.entry(resource.name.clone()).or_insert_with(|| {
                let (core, cluster, drivers) = (core.clone(), Arc::clone(&cluster), Arc::clone(&drivers));
                probes.spawn(async move {
                    if may_be_adopted {
                        check_ownership(&core, &cluster, &drivers, &resource, identity).await;
                    }
                    probe(core, &cluster, drivers, resource, identity).await;
                })
            });
        }
    }
}

/// Ends the epoch if a promoted standby has adopted the database, or could do so unnoticed (P154).
async fn check_ownership(core: &Core, cluster: &Cluster, drivers: &Drivers, resource: &Resource, identity: Identity) {
    // The first failure may come from one stale connection.
    for _ in 0..2 {
        if drivers.is_still_own(resource, identity).await != Some(false) {
            return;
        }
    }
    if core.identity().await.is_ok_and(|now| now == Some(identity)) {
        let name = &resource.name;
        tracing::warn!("a standby is unreachable and may have adopted resource {name}: attaching the resources again");
        cluster.end_epoch();
    }
}

fn cannot_use(name: &str, problem: &str) -> String {
    format!("cannot use {name}: {problem}")
}

/// `None` while the server does not lead.
pub async fn list_resources(core: &Core) -> Result<Option<Vec<ResourceView>>, Stopped> {
    Ok(match core.send_request(Request::Coordinator(CoordinatorRequest::ListResources)).await? {
        Ok(Response::Coordinator(CoordinatorResponse::Resources(resources))) => Some(resources),
        Ok(_) | Err(_) => None,
    })
}

/// `None` while the server does not lead.
pub async fn list_remotes(core: &Core) -> Result<Option<Vec<RemoteView>>, Stopped> {
    Ok(match core.send_request(Request::Remote(RemoteRequest::List)).await? {
        Ok(Response::Remote(RemoteResponse::Remotes(remotes))) => Some(remotes),
        Ok(_) | Err(_) => None,
    })
}

async fn list_stalls(core: &Core) -> Result<Vec<Stall>, Stopped> {
    Ok(match core.send_request(Request::Queue(leader::Request::ListStalls { queue: None })).await? {
        Ok(Response::Queue(leader::Response::Stalls(stalls))) => stalls,
        Ok(_) | Err(_) => Vec::new(),
    })
}

async fn probe(core: Core, cluster: &Cluster, drivers: Arc<Drivers>, resource: Resource, identity: Identity) {
    let failure = match drivers.probe(&resource, identity).await {
        Some(Ok(())) => None,
        // The failure may come from one stale connection, which is now closed, so try once more.
        Some(Err(_)) => drivers.probe(&resource, identity).await.and_then(Result::err),
        // Without a driver there is no evidence against this leader.
        None => return cluster.record_check(&resource, true),
    };
    cluster.record_check(&resource, failure.is_none());
    report_replication(&core, &drivers, &resource).await;
    core.event(Event::Probed { resource: Box::new(resource), failure }).await.ok();
}

#[derive(Debug)]
enum Health {
    Available,
    /// For example, a remote that is paused or is making its first connection attempt.
    Unknown,
    Unavailable {
        state: &'static str,
        problem: String,
    },
}

fn of_resource(view: &ResourceView) -> (String, Health) {
    let health = match view.attached {
        true => Health::Available,
        false => Health::Unavailable { state: "unavailable", problem: view.problem.clone().unwrap_or_default() },
    };
    (format!("resource {}", view.resource.name), health)
}

fn of_remote(view: &RemoteView) -> (String, Health) {
    let health = match view.line.problem.clone() {
        Some(problem) if view.is_stopped() => Health::Unavailable { state: "stopped", problem },
        Some(problem) => Health::Unavailable { state: "unreachable", problem },
        None if view.is_connected() => Health::Available,
        None => Health::Unknown,
    };
    (format!("remote {}", view.name), health)
}

fn of_subscriptions(view: &RemoteView) -> Option<(String, Health)> {
    let health = Health::Unavailable { state: "unconfirmed", problem: view.warning.clone()? };
    Some((format!("a subscription at remote {}", view.name), health))
}

fn of_stall(Stall { report, .. }: &Stall) -> (String, Health) {
    let leader::StallReport { queue, error, messages, .. } = report;
    let problem = match messages.first() {
        Some((id, _)) => {
            format!(
                "message {id} is not processed: {error:?}; if it is at fault, run: handfast queue reject {}",
                shell_word(queue)
            )
        }
        None => format!(
            "its messages keep failing: {error:?}; to stop that, run: handfast queue pause {}",
            shell_word(queue)
        ),
    };
    (format!("queue {queue}"), Health::Unavailable { state: "stalled", problem })
}

#[derive(Debug, PartialEq, Eq)]
enum LogLine {
    Outage(String),
    Return(String),
}

/// The unconfirmed losses that the log has reported, each with the time of its last line.
#[derive(Debug, Default)]
struct Losses(BTreeMap<ResourceName, (LostCommits, Instant)>);

impl Losses {
    fn log(&mut self, resources: &[ResourceView]) {
        let mut before = std::mem::take(&mut self.0);
        for view in resources {
            let (name, Some(lost), Some(problem)) = (&view.resource.name, view.lost, &view.problem) else { continue };
            let recent = before.remove(name).filter(|(was, at)| *was == lost && at.elapsed() < OUTAGE_LOGGED_EVERY);
            if recent.is_none() {
                tracing::error!("resource {name}: {problem}");
            }
            self.0.insert(name.clone(), recent.unwrap_or((lost, Instant::now())));
        }
    }
}

/// The outages that the log has reported, each with its state and the time of its last line.
#[derive(Debug, Default)]
struct Outages(BTreeMap<String, (&'static str, Instant)>);

impl Outages {
    /// Returns the log lines that are due. A resource or remote that is missing from `seen` was removed, and is
    /// forgotten.
    fn update(&mut self, now: Instant, seen: impl Iterator<Item = (String, Health)>) -> Vec<LogLine> {
        let (mut before, mut lines) = (std::mem::take(&mut self.0), Vec::new());
        for (name, health) in seen {
            let logged = match (health, before.remove(&name)) {
                (Health::Available, Some(_)) => {
                    lines.push(LogLine::Return(format!("{name} is available again")));
                    None
                }
                (Health::Unavailable { state, problem }, logged)
                    if logged.is_none_or(|(was, at)| was != state || now - at >= OUTAGE_LOGGED_EVERY) =>
                {
                    lines.push(LogLine::Outage(format!("{name} is {state}: {problem}")));
                    Some((state, now))
                }
                (_, logged) => logged,
            };
            self.0.extend(logged.map(|logged| (name, logged)));
        }
        lines
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_outage_is_logged_when_it_begins_changes_lasts_and_ends() {
        let (mut outages, start) = (Outages::default(), Instant::now());
        let mut look = |at, health| outages.update(at, [("remote r".to_owned(), health)].into_iter());
        let down = |state| Health::Unavailable { state, problem: "cause".to_owned() };
        let outage = |state| [LogLine::Outage(format!("remote r is {state}: cause"))];
        assert_eq!(look(start, Health::Available), []);
        assert_eq!(look(start, down("unreachable")), outage("unreachable"));
        assert_eq!(look(start, Health::Unknown), []);
        assert_eq!(look(start, down("unreachable")), []);
        assert_eq!(look(start, down("stopped")), outage("stopped"));
        let later = start + OUTAGE_LOGGED_EVERY;
        assert_eq!(look(later, down("stopped")), outage("stopped"));
        assert_eq!(look(later, Health::Available), [LogLine::Return("remote r is available again".to_owned())]);
        assert_eq!(look(later, Health::Available), []);
    }
}
