//! Clusters of real processes on loopback, and their harness.

mod clients;
mod commands;
mod damage;
mod discovery;
mod disks;
mod failover;
mod guide;
pub mod hosts;
mod http;
mod joining;
pub mod operator;
mod relay;
mod second_site;
mod site_loss;
mod standby;
mod standby_wait;

use std::ops::{Index, IndexMut};

use serde_json::Value;
use tempfile::TempDir;

use crate::harness::{Launcher, Program, Run, Server, free_address, handfast, try_http_get, until};

/// Longer than the default, so that a busy host causes no elections.
const ELECTION_TIMEOUT: &str = "1500ms";

/// The members, which are named `a`, `b`, `c` and so on by their position.
#[derive(Debug)]
pub struct Cluster {
    pub members: Vec<Server>,
    launcher: Launcher,
    election_timeout: &'static str,
    /// The administrator's key that commands and joins use, once the cluster has users.
    pub key: Option<String>,
}

pub fn name(member: usize) -> String {
    char::from(b'a' + u8::try_from(member).unwrap()).to_string()
}

impl Cluster {
    /// Three queue managers, of which one may fail.
    pub fn start() -> Cluster {
        Cluster::start_of(handfast)
    }

    pub fn start_of(launcher: Launcher) -> Cluster {
        let mut cluster = Cluster::single(launcher);
        cluster.grow();
        cluster
    }

    /// A single server that others can join.
    pub fn single(launcher: Launcher) -> Cluster {
        Cluster::single_with(launcher, ELECTION_TIMEOUT)
    }

    pub fn single_with(launcher: Launcher, election_timeout: &'static str) -> Cluster {
        let mut cluster = Cluster::empty(launcher, election_timeout);
        cluster.add(&[]);
        cluster
    }

    /// A single server on existing data, whose administrator has this key.
    pub fn single_in(directory: TempDir, key: String) -> Cluster {
        let mut cluster = Cluster { key: Some(key), ..Cluster::empty(handfast, ELECTION_TIMEOUT) };
        cluster.add_in(directory, &[]);
        cluster
    }

    /// Creates the queue `orders`, with the message `first`.
    fn with_an_order(self) -> Cluster {
        self.run(&["queue", "create", "orders"]).done();
        self.run(&["send", "orders", "first"]).done();
        self
    }

    fn empty(launcher: Launcher, election_timeout: &'static str) -> Cluster {
        Cluster { members: Vec::new(), launcher, election_timeout, key: None }
    }

    /// Adds members until there are three, and waits until one may fail.
    pub fn grow(&mut self) {
        while self.members.len() < 3 {
            self.add(&[]);
        }
        self.wait_until_one_may_fail();
    }

    /// The command of a member with this name that joins the present members, if there are any.
    pub fn program(&self, name: &str, flags: &[&str]) -> Program {
        let url = self.url();
        let join = if self.members.is_empty() { &[][..] } else { &["--join", &url] };
        let own = ["--member-name", name, "--election-timeout", self.election_timeout];
        let flags = own.iter().chain(join).chain(flags).map(ToString::to_string).collect();
        let variables = self.key.iter().map(|key| ("HANDFAST_KEY".to_owned(), key.clone())).collect();
        Program { launcher: self.launcher, flags, variables }
    }

    /// Starts the next member, and returns its position when it has been admitted.
    pub fn add(&mut self, flags: &[&str]) -> usize {
        self.add_in(tempfile::tempdir().unwrap(), flags)
    }

    fn add_in(&mut self, directory: TempDir, flags: &[&str]) -> usize {
        let program = self.program(&name(self.members.len()), flags);
        self.members.push(Server::launch(program, directory, &free_address(), None));
        self.members.len() - 1
    }

    /// The list of all addresses.
    pub fn url(&self) -> String {
        format!("http://{}", Vec::from_iter(self.members.iter().map(Server::address)).join(","))
    }

    /// Runs a command with the list of all addresses.
    pub fn run(&self, args: &[&str]) -> Run {
        Run::of(
            self.members[0]
                .command(args)
                .env("HANDFAST_SERVER", self.url())
                .envs(self.key.iter().map(|key| ("HANDFAST_KEY", key))),
        )
    }

    /// Waits for a leader whose epoch runs, and returns its position.
    pub fn leader(&self) -> usize {
        let mut leader = None;
        self.until("a member leads", || {
            leader = (0..self.members.len()).find(|&member| {
                self.get(member, "/health?leader").is_some_and(|answer| answer.starts_with("HTTP/1.1 200"))
            });
            leader.is_some()
        });
        leader.unwrap()
    }

    /// The position of a running member that does not lead.
    pub fn follower(&self) -> usize {
        let leader = self.leader();
        (0..self.members.len()).find(|&member| member != leader && self.is_running(member)).unwrap()
    }

    /// Whether the member's process exists and is not suspended.
    fn is_running(&self, member: usize) -> bool {
        let stat = std::fs::read_to_string(format!("/proc/{}/stat", self[member].pid())).unwrap_or_default();
        stat.rsplit_once(") ").is_some_and(|(_, state)| !state.starts_with(['T', 'Z', 'X']))
    }

    fn get(&self, member: usize, path: &str) -> Option<String> {
        self.is_running(member).then(|| try_http_get(self[member].address(), path).ok()).flatten()
    }

    /// The rows of `handfast member list` at the leader.
    pub fn list(&self) -> Vec<Value> {
        let listed = self[self.leader()].run(&["member", "list", "--output", "json"]);
        serde_json::from_slice(&listed.stdout).unwrap_or_default()
    }

    /// Waits until the leader lists exactly these members, all reachable and caught up.
    pub fn wait_for_members(&self, names: &[&str]) {
        self.until(&format!("the members are {names:?}"), || {
            let rows = self.list();
            rows.iter().all(|row| row["state"] == "ok") && rows.iter().map(|row| &row["name"]).eq(names)
        });
    }

    pub fn wait_until_one_may_fail(&self) {
        self.until("one member may fail", || {
            self[self.leader()].run(&["member", "list"]).text().contains("One may fail.")
        });
    }

    /// Kills the leader, starts it again, and waits until the cluster has recovered.
    pub fn restart_leader(&mut self) {
        let leader = self.leader();
        self[leader].kill();
        self.leader();
        self[leader].start_again();
        self.wait_until_one_may_fail();
    }

    /// Asserts that all members have the same store.
    pub fn compare(&self) {
        self.until("every member reports its checksum", || {
            let compared = self.run(&["member", "compare"]);
            assert!(!compared.text().contains("The stores differ"), "{}", compared.text());
            compared.code == Some(0)
        });
    }

    /// Like [`until`], but prints the members' logs if it times out.
    #[track_caller]
    pub fn until(&self, what: &str, holds: impl FnMut() -> bool) {
        if let Err(panic) = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| until(what, holds))) {
            self.members.iter().for_each(|member| eprintln!("--- {}\n{}", member.address(), member.log()));
            std::panic::resume_unwind(panic);
        }
    }
}

impl Index<usize> for Cluster {
    type Output = Server;

    fn index(&self, member: usize) -> &Server {
        &self.members[member]
    }
}

impl IndexMut<usize> for Cluster {
    fn index_mut(&mut self, member: usize) -> &mut Server {
        &mut self.members[member]
    }
}
