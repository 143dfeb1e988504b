//! Runs the `sh` blocks of a page of the manual as written and in order, each on the hosts that its first line names.

use std::collections::{BTreeMap, VecDeque};
use std::fs::{self, File};
use std::io::{BufRead, BufReader};
use std::process::{Child, Stdio};

use rustix::process::{Pid, Signal, kill_process};

use super::ELECTION_TIMEOUT;
use super::hosts::Hosts;
use crate::harness::{Run, Running, wait};

/// An operator who follows the guide. Dropping it kills the servers.
pub struct Operator {
    /// The `sh` blocks that have not been run yet, without indentation.
    pub blocks: VecDeque<Vec<&'static str>>,
    /// The `export` lines that a command printed last.
    pub exports: Vec<String>,
    servers: BTreeMap<String, Child>,
    pub hosts: Hosts,
}

impl Operator {
    pub fn new(hosts: Hosts, guide: &'static str) -> Operator {
        let block = |rest: &'static str| rest.split_once("```").unwrap().0.trim().lines().map(str::trim).collect();
        let blocks = guide.split("```sh\n").skip(1).map(block).collect();
        Operator { blocks, exports: Vec::new(), servers: BTreeMap::new(), hosts }
    }

    /// Runs the next block, which must mention `about`, on the hosts that its comment names. Returns its output.
    #[track_caller]
    pub fn next(&mut self, about: &str) -> String {
        self.next_typing(about, "")
    }

    #[track_caller]
    pub fn next_typing(&mut self, about: &str, typed: &str) -> String {
        let block = self.blocks.pop_front().unwrap();
        assert!(block.iter().any(|line| line.contains(about)), "{about} is not in {block:?}");
        let mut output = String::new();
        for host in block[0].strip_prefix("# On ").unwrap().trim_start_matches("a ").split(" and ") {
            let (exports, commands): (Vec<&str>, _) = block[1..].iter().partition(|line| line.starts_with("export "));
            let exports: String = exports.into_iter().map(|line| format!("{}\n", self.pasted(line))).collect();
            for command in commands {
                let script = format!("{exports}exec {command}");
                if command.starts_with("handfast serve ") {
                    self.serve(host, host, &script);
                    continue;
                }
                let mut running = Running::start(&mut self.hosts.shell(host, &script));
                running.feed(typed.as_bytes());
                let run = running.finish();
                assert_eq!(run.code, Some(0), "{command} on {host}: {}{}", run.text(), run.stderr);
                output.push_str(run.text());
            }
        }
        if output.contains("export ") {
            self.exports = output.lines().filter(|line| line.starts_with("export ")).map(str::to_owned).collect();
        }
        output
    }

    /// The printed line that the guide abbreviates with an ellipsis.
    fn pasted(&self, line: &str) -> &str {
        let start = line.split_once("...").unwrap().0;
        let printed = self.exports.iter().find(|printed| printed.starts_with(start));
        printed.unwrap_or_else(|| panic!("the guide has {line}, but the commands printed {:?}", self.exports))
    }

    pub fn serve(&mut self, host: &str, name: &str, script: &str) {
        let log = File::options().create(true).append(true).open(self.hosts.srv(host).join("log")).unwrap();
        let mut command = self.hosts.shell(host, script);
        command.env("HANDFAST_ELECTION_TIMEOUT", ELECTION_TIMEOUT).stdout(Stdio::piped()).stderr(log);
        let server = command.spawn().unwrap();
        assert!(self.servers.insert(name.to_owned(), server).is_none(), "{name} is running");
        let mut line = String::new();
        let stdout = self.servers.get_mut(name).unwrap().stdout.as_mut().unwrap();
        BufReader::new(stdout).read_line(&mut line).unwrap();
        assert!(line.starts_with("listening on "), "{script}: {line}");
    }

    pub fn stop(&mut self, name: &str, signal: Signal) {
        let mut server = self.servers.remove(name).unwrap();
        kill_process(Pid::from_child(&server), signal).unwrap();
        wait(&mut server);
    }

    pub fn run(&self, host: &str, command: &str) -> Run {
        Run::of(&mut self.hosts.shell(host, command))
    }

    fn logs(&self) -> String {
        let log = |host: &str| fs::read_to_string(self.hosts.srv(host).join("log")).unwrap_or_default();
        self.hosts.names.iter().map(|host| format!("\n--- {host}\n{}", log(host))).collect()
    }
}

impl Drop for Operator {
    fn drop(&mut self) {
        for server in self.servers.values_mut() {
            // It may have ended already.
            server.kill().ok();
            server.wait().ok();
        }
        if std::thread::panicking() {
            eprintln!("{}", self.logs());
        }
    }
}
