//! The background tasks of a runtime. None of them ends while the server is healthy, so each returns an error.

use std::sync::Arc;

use bytes::Bytes;
use handfast_directory::Order;
use handfast_drivers::{Drivers, Secrets};
use handfast_server::cluster::Profile;
use handfast_server::limits::{BARRIERS_MAX, CALLS_IN_FLIGHT_MAX, PROPOSALS_MAX};
use handfast_server::metrics::stats::ServerStats;
use handfast_server::runtime::clock_watch::watch_clock;
use handfast_server::runtime::core_thread::Effects;
use handfast_server::runtime::health_checks::watch_availability;
use handfast_server::runtime::proposer::{Applied, follow_leadership, pass_barriers, propose};
use handfast_server::runtime::remote_links::{LinkCommand, run_links};
use handfast_server::runtime::resource_calls::{Call, carry_calls};
use handfast_server::storage::disk_space::watch_space;
use handfast_server::storage::flush::flush_when_due;
use handfast_state_machine::EnvelopeTask;
use tokio::runtime::Handle;
use tokio::sync::{Notify, mpsc};
use tokio::task::JoinSet;

use super::serve::ServeError;

/// The receivers of the channels in [`Effects`].
pub(super) struct Wanted {
    proposals: mpsc::Receiver<(u64, Bytes)>,
    calls: mpsc::Receiver<Call>,
    barriers: mpsc::Receiver<u64>,
    link_commands: mpsc::UnboundedReceiver<LinkCommand>,
    machine_orders: mpsc::UnboundedReceiver<Order>,
    envelope_tasks: mpsc::UnboundedReceiver<EnvelopeTask>,
}

pub(super) fn effects() -> (Effects, Wanted) {
    let (proposals, proposed) = mpsc::channel(PROPOSALS_MAX);
    let (calls, called) = mpsc::channel(CALLS_IN_FLIGHT_MAX);
    let (barriers, asked) = mpsc::channel(BARRIERS_MAX);
    let (link_commands, wanted) = mpsc::unbounded_channel();
    let (machine_orders, ordered) = mpsc::unbounded_channel();
    let (envelope_tasks, given) = mpsc::unbounded_channel();
    let effects = Effects { proposals, calls, barriers, link_commands, machine_orders, envelope_tasks };
    let (proposals, calls, barriers) = (proposed, called, asked);
    (
        effects,
        Wanted { proposals, calls, barriers, link_commands: wanted, machine_orders: ordered, envelope_tasks: given },
    )
}

/// Starts the tasks that carry out the core thread's actions, flush the store, and check resources and remotes. `raft`
/// is a member's thread. Returns the means to ask for a flush.
pub(super) fn spawn_effects(
    tasks: &mut JoinSet<ServeError>,
    stats: &ServerStats,
    (drivers, profile): (&Arc<Drivers>, &Profile),
    (applied, raft): (Applied, Option<Handle>),
    Wanted { proposals, calls, barriers, link_commands, machine_orders, envelope_tasks }: Wanted,
) -> Arc<Notify> {
    let ServerStats { core, replica, store, .. } = stats;
    let (flush_wanted, flushed) = (Arc::new(Notify::new()), Arc::new(Notify::new()));
    let (proposing, asked, done) = (replica.clone(), Arc::clone(&flush_wanted), Arc::clone(&flushed));
    let proposer = async move { propose(proposing, proposals, &asked, &done).await };
    // The proposer runs on the replica's thread.
    let proposer = match &raft {
        Some(raft) => raft.spawn(proposer),
        None => core.spawn(proposer),
    };
    tasks.spawn(async {
        match proposer.await {
            Ok(Err(refused)) => ServeError::EntryRefused(refused),
            Ok(Ok(())) | Err(_) => ServeError::Ended("the proposer"),
        }
    });
    let (flushing, marking, store, due) = (core.clone(), replica.clone(), store.clone(), Arc::clone(&flush_wanted));
    tasks.spawn(async move { flush_when_due(flushing, marking, store, applied, &due, &flushed).await.into() });
    tasks.spawn(ended(
        "the health check of resources and remotes",
        watch_availability(core.clone(), Arc::clone(&stats.cluster), Arc::clone(drivers)),
    ));
    tasks.spawn(ended("the caller of resources", carry_calls(core.clone(), Arc::clone(drivers), calls)));
    let (secrets, name) = (Arc::new(Secrets::from_environment()), profile.manager_name.clone());
    tasks.spawn(ended("the forwarder", run_links(core.clone(), secrets, name, link_commands)));
    tasks.spawn(ended("the connections to machines", Arc::clone(&stats.machines).run(machine_orders, envelope_tasks)));
    let barriers = ended("the read barrier", pass_barriers(replica.clone(), core.clone(), barriers));
    tasks.spawn_on(barriers, &raft.unwrap_or_else(Handle::current));
    flush_wanted
}

/// Starts the tasks that report leadership changes, clocks and disk space to the core thread, and that fetch keys.
pub(super) fn spawn_watches(
    tasks: &mut JoinSet<ServeError>,
    stats: &ServerStats,
    profile: &Profile,
    flush: Arc<Notify>,
) {
    let providers = Arc::clone(&stats.authenticator.providers);
    tasks.spawn(ended("the fetching of issuers' keys", providers.keep_current(stats.core.users())));
    let (core, cluster, leadership) = (stats.core.clone(), Arc::clone(&stats.cluster), stats.replica.leadership());
    let identity = (profile.manager_id, profile.incarnation);
    tasks.spawn(async move { ServeError::Stopped(follow_leadership(leadership, core, &cluster, identity).await) });
    let (core, cluster, data) = (stats.core.clone(), Arc::clone(&stats.cluster), profile.data.clone());
    tasks.spawn(ended("the watch of the clock", async move { watch_clock(core, &cluster, data).await }));
    let (core, cluster, path, reserve) =
        (stats.core.clone(), Arc::clone(&stats.cluster), profile.data.clone(), profile.reserve);
    tasks.spawn(ended(
        "the watch of disk space",
        async move { watch_space(core, &cluster, path, reserve, &flush).await },
    ));
}

async fn ended(name: &'static str, task: impl Future) -> ServeError {
    task.await;
    ServeError::Ended(name)
}

/// Runs a task whose end is no error.
pub(super) async fn may_end(task: impl Future<Output = ()>) -> ServeError {
    task.await;
    std::future::pending().await
}
