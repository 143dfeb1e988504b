//! Members on disks of their own, which lose power, hang, slow down or fill up under load.

use std::collections::BTreeSet;
use std::error::Error;
use std::fs::{self, File};
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use handfast_client::{Handfast, Message};
use handfast_test_disks::{FileSystem, LoopDisk, Strace, or_skip, say, skipped};
use rustix::fs::{FallocateFlags, fallocate};
use rustix::process::Signal;
use tokio::runtime::Runtime;
use tokio::task::JoinHandle;

use super::clients::drain;
use super::{Cluster, ELECTION_TIMEOUT};
use crate::harness::{Running, handfast};

const DISK_BYTES: u64 = 2 << 30;

/// The pause of a client after a failure.
const RETRY_AFTER: Duration = Duration::from_millis(20);

/// The fields are dropped in this order.
struct Fixture {
    load: Load,
    cluster: Cluster,
    disks: Vec<LoopDisk>,
}

impl Fixture {
    /// Returns `None` if this host has no loop devices.
    fn start() -> Option<Fixture> {
        let disks: Result<Vec<_>, _> = (0..3).map(|_| LoopDisk::with_bytes(FileSystem::Ext4, DISK_BYTES)).collect();
        let disks = or_skip("a cluster's disks", disks)?;
        let mut cluster = Cluster::empty(handfast, ELECTION_TIMEOUT);
        for disk in &disks {
            // The member's output stays on the host's disk.
            let (directory, data) = (tempfile::tempdir().unwrap(), disk.mount_point().join("data"));
            fs::create_dir(&data).unwrap();
            std::os::unix::fs::symlink(data, directory.path().join("data")).unwrap();
            cluster.add_in(directory, &["--reserve", "256MiB"]);
        }
        cluster.wait_until_one_may_fail();
        cluster.run(&["queue", "create", "orders"]).done();
        cluster.run(&["queue", "create", "shipments"]).done();
        Some(Fixture { load: Load::start(&cluster.url()), cluster, disks })
    }

    /// Waits for more sends and moves than a member with a slow disk could commit before the wait times out.
    fn wait_for_commits(&self) {
        let Shared { sent, moved, .. } = &*self.load.shared;
        let enough = [sent, moved].map(|count| (count, count.load(Ordering::Relaxed) + 200));
        self.cluster.until("commits go on", || enough.iter().all(|(count, n)| count.load(Ordering::Relaxed) >= *n));
    }

    /// Brings about a fault at a follower and then at the leader. Each lasts until the value of `begin` is dropped.
    fn survives<F>(&self, begin: impl Fn(usize) -> F) {
        for (role, choose) in [("follower", Cluster::follower as fn(&Cluster) -> usize), ("leader", Cluster::leader)] {
            self.wait_for_commits();
            let member = choose(&self.cluster);
            let (fault, began) = (begin(member), Instant::now());
            self.cluster.until("the fault is noticed, and another member leads", || {
                self.cluster.leader() != member && self.cluster.list().get(member).is_some_and(|row| row["behind"] != 0)
            });
            self.wait_for_commits();
            say(&format!("commits go on {:.1?} after the fault of the {role}", began.elapsed()));
            drop(fault);
            self.cluster.wait_until_one_may_fail();
        }
    }

    /// Every message that was sent is in one queue once, and no committed move was undone.
    fn audit(self) {
        let Fixture { load: Load { runtime, shared, producers, movers }, cluster, disks: _ } = &mut { self };
        shared.is_stopped.store(true, Ordering::Relaxed);
        let [mut sent, moved] = [producers, movers]
            .map(|tasks| Vec::from_iter(tasks.drain(..).flat_map(|task| runtime.block_on(task).unwrap())));
        cluster.compare();
        let [mut found, shipments] = ["orders", "shipments"].map(|queue| drain(runtime, &cluster.url(), queue));
        let distinct = BTreeSet::from_iter(&moved);
        assert_eq!(distinct.len(), moved.len(), "a message was moved twice");
        assert!(distinct.is_subset(&shipments.iter().collect()), "a committed move was undone");
        found.extend(shipments);
        found.sort();
        sent.sort();
        assert!(found == sent, "{} messages were sent, and {} are found", sent.len(), found.len());
        say(&format!("the audit of {} sends and {} moves is clean", sent.len(), moved.len()));
    }
}

/// Producers that send to `orders`, and transactions that move those messages to `shipments`. Each task returns the
/// bodies whose commit was acknowledged.
struct Load {
    runtime: Runtime,
    shared: Arc<Shared>,
    producers: Vec<JoinHandle<Vec<String>>>,
    movers: Vec<JoinHandle<Vec<String>>>,
}

#[derive(Default)]
struct Shared {
    sent: AtomicU64,
    moved: AtomicU64,
    is_stopped: AtomicBool,
}

impl Load {
    fn start(url: &str) -> Load {
        let (runtime, shared) = (Runtime::new().unwrap(), Arc::<Shared>::default());
        let client = runtime.block_on(Handfast::connect(url)).unwrap();
        let producers = (0..4).map(|number| runtime.spawn(produce(client.clone(), number, Arc::clone(&shared))));
        let movers = (0..4).map(|_| runtime.spawn(move_orders(client.clone(), Arc::clone(&shared))));
        Load { producers: producers.collect(), movers: movers.collect(), runtime, shared }
    }
}

async fn produce(client: Handfast, number: u32, shared: Arc<Shared>) -> Vec<String> {
    let (mut producer, mut sent) = (client.producer(&format!("load-{number}")).await.unwrap(), Vec::new());
    while !shared.is_stopped.load(Ordering::Relaxed) {
        let body = format!("{number}-{}", sent.len());
        while let Err(error) = producer.send("orders", Message::text(&body)).await {
            assert!(error.is_retryable(), "{error}");
            tokio::time::sleep(RETRY_AFTER).await;
        }
        sent.push(body);
        shared.sent.fetch_add(1, Ordering::Relaxed);
    }
    sent
}

async fn move_orders(client: Handfast, shared: Arc<Shared>) -> Vec<String> {
    let mut moved = Vec::new();
    while !shared.is_stopped.load(Ordering::Relaxed) {
        if let Ok(body) = move_order(&client).await {
            moved.push(body);
            shared.moved.fetch_add(1, Ordering::Relaxed);
        } else {
            tokio::time::sleep(RETRY_AFTER).await;
        }
    }
    moved
}

async fn move_order(client: &Handfast) -> Result<String, Box<dyn Error + Send + Sync>> {
    let (mut transaction, order) = client.begin_receive("orders", RETRY_AFTER).await?.ok_or("no order")?;
    transaction.send_with_commit("shipments", Message::text(order.text()?));
    transaction.commit().await.into_result()?;
    Ok(order.text()?.to_owned())
}

#[test]
#[ignore = "nightly: it takes root and a minute"]
fn nightly_a26_nothing_is_lost_when_all_members_lose_power() {
    let Some(mut fixture) = Fixture::start() else { return };
    for _ in 0..10 {
        fixture.wait_for_commits();
        let members = &mut fixture.cluster.members;
        // An fsync that is cut off may report success, which no member must live to see.
        members.iter().for_each(|member| member.signal(Signal::STOP));
        fixture.disks.iter().for_each(LoopDisk::cut);
        members.iter_mut().for_each(|member| member.kill());
        fixture.disks.iter_mut().for_each(LoopDisk::restart);
        members.iter_mut().for_each(|member| member.start_again());
    }
    fixture.wait_for_commits();
    fixture.audit();
}

#[test]
#[ignore = "nightly: it takes root and half a minute"]
fn nightly_p60_commits_go_on_while_a_disk_hangs() {
    let Some(fixture) = Fixture::start() else { return };
    fixture.survives(|member| fixture.disks[member].freeze());
    fixture.audit();
}

#[test]
#[ignore = "nightly: it takes root and half a minute"]
fn nightly_p60_commits_go_on_while_each_fsync_of_a_disk_takes_a_second() {
    if let Err(reason) = Strace::find() {
        return skipped("a slow disk in a cluster", &reason);
    }
    let Some(fixture) = Fixture::start() else { return };
    fixture.survives(|member| {
        let mut strace = Command::new("strace");
        strace.args(["-f", "-qq", "-o", "/dev/null", "-e", "trace=fsync,fdatasync"]);
        strace.args(["-e", "inject=fsync,fdatasync:delay_exit=1s", "-p", &fixture.cluster[member].pid().to_string()]);
        Running::start(&mut strace)
    });
    fixture.audit();
}

#[test]
#[ignore = "nightly: it takes root and half a minute"]
fn nightly_p82_commits_go_on_while_a_disk_is_full() {
    let Some(fixture) = Fixture::start() else { return };
    fixture.survives(|member| -> File {
        let ballast = tempfile::tempfile_in(fixture.disks[member].mount_point()).unwrap();
        assert_eq!(fallocate(&ballast, FallocateFlags::empty(), 0, DISK_BYTES), Err(rustix::io::Errno::NOSPC));
        ballast
    });
    fixture.audit();
}
