//! This server as a machine of a directory: its keys, and its connections to other machines. `handfast-directory`
//! decides whom to call, what to send and whom to believe. This module carries out its orders, off the core thread.
//!
//! | topic | start at |
//! |---|---|
//! | the keys, and how the members of a cluster get them | `keys` |
//! | opening and accepting a connection | `handshake` |
//! | an open connection | `link`, `frames` |
//! | sealing and opening envelopes | `envelopes` |
//! | `directory create`, `invite` and `join` | `membership`, `token` |

mod envelopes;
mod frames;
mod handshake;
mod join_relay;
pub(crate) mod key_file;
mod keys;
mod link;
mod membership;
mod token;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, Mutex};

use handfast_directory::{Directory, Event, Host, Link, Order};
use handfast_protocol::directory::MachineName;
use handfast_state_machine as state_machine;
use tokio::runtime::Handle;
use tokio::sync::{Semaphore, mpsc, watch};
use tokio::time::sleep;

pub use keys::MachineKeys;
pub(crate) use keys::is_machine_hello;
use link::Outlet;
pub use membership::MembershipRequest;

use crate::cluster::{Cluster, Profile};
use crate::limits::{MACHINE_CHECK_EVERY, TOPOLOGIES_PRESENTED_MAX};
use crate::rpc::unary::address_list;
use crate::runtime::core_thread::{Core, Stopped};

#[derive(derive_more::Debug)]
#[debug("Machines(..)")]
pub struct Machines {
    core: Core,
    cluster: Arc<Cluster>,
    profile: Arc<Profile>,
    directory: watch::Receiver<Option<Arc<Directory>>>,
    /// The listener may run on the core thread, and hands connections over to this runtime.
    runtime: Handle,
    keys: Mutex<Option<Arc<MachineKeys>>>,
    links: Mutex<BTreeMap<Link, Outlet>>,
    next_link: AtomicU64,
    /// The machines whose last call has failed, so that the log has one line for each outage.
    unreached: Mutex<BTreeSet<MachineName>>,
    presentations: Semaphore,
    /// Held while the server creates or joins a directory.
    entering: tokio::sync::Mutex<()>,
}

impl Machines {
    /// Must be called inside the runtime that is to serve the connections.
    pub fn new(core: Core, cluster: Arc<Cluster>, profile: Arc<Profile>) -> Machines {
        Machines {
            directory: core.directory(),
            core,
            cluster,
            profile,
            runtime: Handle::current(),
            keys: Mutex::default(),
            links: Mutex::default(),
            next_link: AtomicU64::new(1),
            unreached: Mutex::default(),
            presentations: Semaphore::new(TOPOLOGIES_PRESENTED_MAX),
            entering: tokio::sync::Mutex::new(()),
        }
    }

    pub fn directory(&self) -> Option<Arc<Directory>> {
        self.directory.borrow().clone()
    }

    pub(crate) fn is_in_directory(&self) -> bool {
        self.directory.borrow().is_some()
    }

    /// Runs until the core thread ends. Without a directory it only waits.
    pub async fn run(
        self: Arc<Self>,
        orders: mpsc::UnboundedReceiver<Order>,
        tasks: mpsc::UnboundedReceiver<state_machine::EnvelopeTask>,
    ) {
        tokio::select! {
            () = self.seal_and_open(tasks) => {}
            () = self.carry_out(orders) => {}
            _ = self.report_host() => {}
        }
    }

    async fn carry_out(self: &Arc<Self>, mut orders: mpsc::UnboundedReceiver<Order>) {
        while let Some(order) = orders.recv().await {
            match order {
                Order::Sign { epoch, draft } => {
                    let owner = draft.header.owner.clone();
                    let keys = self.keys().filter(|keys| keys.public().signing == draft.header.signer);
                    self.report(Event::Signed { epoch, owner, document: keys.map(|keys| keys.sign(draft)) }).await;
                }
                Order::Dial { machine, key, addresses } => self.spawn(Arc::clone(self).dial(machine, key, addresses)),
                Order::Send { link, frame } => self.send(link, frame),
                Order::Close { link } => self.close(link),
            }
        }
    }

    /// Gets the keys, also at a follower, and tells each epoch what only the server knows.
    async fn report_host(&self) -> Result<(), Stopped> {
        let (mut directories, mut epochs, mut told) = (self.core.directory(), self.core.epochs(), None);
        loop {
            let directory = directories.wait_for(Option::is_some).await.map_err(|_| Stopped)?.clone();
            let Some(directory) = directory else { continue };
            let here = directory.here();
            if let Some(name) = self.profile.manager_name.as_ref().filter(|name| told.is_none() && *name != here) {
                tracing::warn!(
                    "this server is named {name}, but stays the machine {here} in its directory; start it with --name \
                     {here}, or let it leave and join again"
                );
            }
            let key_problem = self.load_keys(directory.membership().keys).await.err();
            let version = env!("CARGO_PKG_VERSION").to_owned();
            let host = Host { url: self.url(), is_loopback_only: self.is_loopback_only(), version, key_problem };
            let news = Some((*epochs.borrow_and_update(), host.clone()));
            if told != news {
                if let Some(problem) = &host.key_problem {
                    tracing::warn!("{problem}");
                }
                self.report(Event::Host(host)).await;
                told = news;
            }
            tokio::select! {
                changed = epochs.changed() => changed.map_err(|_| Stopped)?,
                () = sleep(MACHINE_CHECK_EVERY) => {}
            }
        }
    }

    /// The URL of this server, or the list of its cluster's members.
    fn url(&self) -> String {
        address_list(&self.profile.description.url, &self.cluster.urls().0)
    }

    async fn report(&self, event: Event) {
        self.core.event(state_machine::Event::Machine(Box::new(event))).await.ok();
    }

    /// Runs a task until the current epoch ends. Only a leader has connections to other machines.
    fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        let mut epochs = self.core.epochs();
        if epochs.borrow().is_none() {
            return;
        }
        self.runtime.spawn(async move {
            tokio::select! {
                biased;
                _ = epochs.changed() => {}
                () = task => {}
            }
        });
    }
}
