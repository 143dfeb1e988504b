//! Directories of real servers on loopback, and their harness. `HANDFAST_NIGHTLY` selects the full sizes.

mod cable;
mod commands;
mod documents;
mod exactly_once;
mod guide;
mod keys;
mod mock;
mod permissions;
pub mod reports;
mod routes;
#[cfg(target_os = "linux")]
mod scale;
mod strangers;

use std::collections::BTreeMap;
use std::ops::{Index, Range};

use handfast_client::{Handfast, Message};
use serde_json::Value;

use self::cable::Cable;
use crate::harness::{Server, until};
use crate::http::request;

/// Every body contains this text, so that a test can look for bodies on a disk.
const SECRET: &str = "the-body-of-a-confidential-order";

/// The messages of one transaction.
const BATCH: usize = 50;

pub fn start(name: &str) -> Server {
    Server::start_with(&["--name", name])
}

fn body(number: usize) -> String {
    format!("{SECRET} {number}")
}

/// Sends the bodies with these numbers to a server or a cluster.
fn send(url: &str, queue: &str, numbers: Range<usize>) {
    tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap().block_on(async {
        let client = Handfast::connect(url).await.unwrap();
        for batch in Vec::from_iter(numbers).chunks(BATCH) {
            client.send_batch(queue, batch.iter().map(|number| Message::text(body(*number))).collect()).await.unwrap();
        }
    });
}

/// The machines of a directory, by their names. If a test fails, their logs are printed.
pub struct Machines {
    founder: String,
    servers: BTreeMap<String, Server>,
}

impl Machines {
    fn found(name: &str, site: &str) -> Machines {
        let machines = Machines { founder: name.into(), servers: BTreeMap::from([(name.into(), start(name))]) };
        machines.at_founder(&[&format!("directory create acme --site {site}")]);
        machines
    }

    /// `a`, `r` and `c` in three sites, of which only that of the router `r` has links. `c` has the queue `orders`.
    pub fn line() -> Machines {
        let mut machines = Machines::found("r", "middle");
        machines.at_founder(&["site create left", "site create right", "machine set r --router"]);
        machines.at_founder(&["site link left middle", "site link middle right"]);
        machines.join("a", "left");
        machines.join("c", "right");
        machines.run("c", "queue create orders");
        machines.settle();
        machines
    }

    /// Figure 1.6 of "Understanding MSMQ": four sites with one router each, of which `a` is the founder. `c` has the
    /// queue `orders`.
    pub fn figure() -> Machines {
        let mut machines = Machines::found("a", "site-a");
        for name in ["b", "c", "d"] {
            machines.at_founder(&[&format!("site create site-{name}")]);
            machines.join(name, &format!("site-{name}"));
        }
        machines.at_founder(&FIGURE_ROUTING);
        machines.run("c", "queue create orders");
        machines.settle();
        machines
    }

    fn join(&mut self, name: &str, site: &str) {
        self.servers.insert(name.into(), start(name));
        self.run(name, &format!("directory join {} --site {site}", self[self.founder.as_str()].url()));
    }

    /// Puts two machines into a network of their own, in which `caller` reaches `callee` through the returned cable.
    /// They share no other network once `caller` has left `default`.
    fn connect(&self, caller: &str, callee: &str) -> Cable {
        let cable = Cable::to(self[callee].address());
        self.run(callee, &format!("machine address {caller}-{callee} {}", cable.url()));
        self.run(caller, &format!("machine address {caller}-{callee} none"));
        cable
    }

    /// Takes a machine out of the network `default`, and ends the connections that it has there.
    fn leave_default(&mut self, name: &str) {
        self.settle();
        self.run(name, "machine address default --remove");
        self.settle();
        self.restart(name);
    }

    /// Runs a command that must succeed, and returns its output.
    #[track_caller]
    pub fn run(&self, name: &str, command: &str) -> String {
        self[name].run_line(command).done().to_owned()
    }

    #[track_caller]
    fn at_founder(&self, commands: &[&str]) {
        for command in commands {
            self.run(&self.founder, command);
        }
    }

    /// Reads a path of the REST API, which is cheaper than a command. It needs a server without users.
    fn get(&self, name: &str, path: &str) -> Value {
        request(&self[name], &format!("GET /v1/{path}"), "").json()
    }

    /// What `name` knows of another machine.
    fn machine(&self, name: &str, other: &str) -> Value {
        let all = self.get(name, "machines");
        all.as_array().unwrap().iter().find(|machine| machine["name"] == other).cloned().unwrap_or_default()
    }

    /// Waits until all machines have the same documents.
    #[track_caller]
    fn settle(&self) {
        let versions = |name: &String| {
            let machines = self.get(name, "machines");
            let mut versions =
                Vec::from_iter(machines.as_array().unwrap().iter().map(|one| one["published_at"].clone()));
            versions.push(self.get(name, "directory")["topology_version"].clone());
            versions
        };
        until("all machines have the same documents", || {
            let at_founder = versions(&self.founder);
            !at_founder.contains(&Value::Null) && self.servers.keys().all(|name| versions(name) == at_founder)
        });
    }

    fn server(&mut self, name: &str) -> &mut Server {
        self.servers.get_mut(name).unwrap()
    }

    fn restart(&mut self, name: &str) {
        self.server(name).restart();
    }

    /// The number of messages or their `bytes` in a queue, which need not exist.
    fn count(&self, name: &str, queue: &str, field: &str) -> usize {
        usize::try_from(self.get(name, &format!("queues/{queue}"))[field].as_u64().unwrap_or_default()).unwrap()
    }

    /// Waits until a router holds envelopes for `c` that are as large as these bodies.
    #[track_caller]
    fn wait_in_transit(&self, router: &str, bodies: usize) {
        until(&format!("{router} holds the envelopes"), || {
            self.count(router, "+transit@c", "bytes") >= bodies * SECRET.len()
        });
    }

    /// Waits until `source` has had every message for `orders@DESTINATION` confirmed, and asserts that the queue has the
    /// first `count` bodies, once and in order.
    #[track_caller]
    fn assert_delivered(&self, source: &str, destination: &str, count: usize) {
        until("the messages arrive", || self.count(destination, "orders", "messages") >= count);
        until("the source is told", || self.count(source, &format!("orders@{destination}"), "messages") == 0);
        assert!(
            self[destination].bodies("orders") == Vec::from_iter((0..count).map(body)),
            "lost, doubled or reordered"
        );
        assert_eq!(self.count(source, "dead-letter", "messages"), 0);
    }

    /// Sends a traced message to a new queue, and waits until the reports show that it has taken this way.
    #[track_caller]
    fn assert_traced(&self, way: &[&str]) {
        let (source, destination, queue) = (way[0], way[way.len() - 1], way.join("-"));
        self.run(destination, &format!("queue create {queue}"));
        self.run(source, &format!("queue create reports-{queue}"));
        let id = self.run(source, &format!("send {queue}@{destination} x --trace-to reports-{queue}"));
        let hop = |hop: &[&str]| [format!("sent from {} to {}", hop[0], hop[1]), format!("received at {}", hop[1])];
        let expected = Vec::from_iter(way.windows(2).flat_map(hop));
        until(&format!("the reports are {expected:?}"), || {
            let reports = self.get(source, &format!("queues/reports-{queue}/messages"));
            let reports = reports.as_array().unwrap();
            assert!(reports.iter().all(|report| report["correlation_id"] == id.trim()), "{reports:?}");
            expected.iter().all(|label| reports.iter().any(|report| report["label"] == *label))
        });
    }
}

/// The founder's commands that give figure 1.6 its routers and links.
const FIGURE_ROUTING: [&str; 8] = [
    "machine set a --router",
    "machine set b --router",
    "machine set c --router",
    "machine set d --router",
    "site link site-a site-b --cost 3",
    "site link site-b site-c",
    "site link site-b site-d",
    "site link site-c site-d",
];

impl Index<&str> for Machines {
    type Output = Server;

    fn index(&self, name: &str) -> &Server {
        &self.servers[name]
    }
}

impl Drop for Machines {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.servers.iter().for_each(|(name, server)| eprintln!("--- {name}\n{}", server.log()));
        }
    }
}
