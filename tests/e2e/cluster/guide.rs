//! Runs the commands of `docs/operations/cluster.md` as written and in order, on hosts with TLS and users.

use std::collections::{BTreeMap, VecDeque};
use std::fs::{self, File};
use std::io::{BufRead, BufReader};
use std::process::{Child, Stdio};

use handfast_test_disks::say;
use rustix::process::{Pid, Signal, kill_process};

use super::ELECTION_TIMEOUT;
use super::hosts::Hosts;
use crate::harness::{Run, Running, until, wait};

const GUIDE: &str = include_str!("../../../docs/operations/cluster.md");

/// An operator who follows the guide. Dropping it kills the servers.
struct Operator {
    /// The `sh` blocks that have not been run yet, without indentation.
    blocks: VecDeque<Vec<&'static str>>,
    /// The `export` lines that a command printed last.
    exports: Vec<String>,
    servers: BTreeMap<String, Child>,
    hosts: Hosts,
}

impl Operator {
    fn new(hosts: Hosts) -> Operator {
        let block = |rest: &'static str| rest.split_once("```").unwrap().0.trim().lines().map(str::trim).collect();
        let blocks = GUIDE.split("```sh\n").skip(1).map(block).collect();
        Operator { blocks, exports: Vec::new(), servers: BTreeMap::new(), hosts }
    }

    /// Runs the next block, which must mention `about`, on the hosts that its comment names. Returns its output.
    #[track_caller]
    fn next(&mut self, about: &str) -> String {
        self.next_typing(about, "")
    }

    #[track_caller]
    fn next_typing(&mut self, about: &str, typed: &str) -> String {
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
        printed.unwrap_or_else(|| panic!("the guide has {line}, but the command printed {:?}", self.exports))
    }

    fn serve(&mut self, host: &str, name: &str, script: &str) {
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

    fn stop(&mut self, name: &str, signal: Signal) {
        let mut server = self.servers.remove(name).unwrap();
        kill_process(Pid::from_child(&server), signal).unwrap();
        wait(&mut server);
    }

    fn run(&self, host: &str, command: &str) -> Run {
        Run::of(&mut self.hosts.shell(host, command))
    }

    /// Waits until the list on this host has these members, and one of them may fail.
    #[track_caller]
    fn wait_for(&self, host: &str, names: [&str; 3]) {
        until(&format!("{names:?} form a cluster"), || {
            let run = self.run(host, "handfast member list");
            let firsts: Vec<&str> = run.text().lines().skip(1).filter_map(|line| line.split(' ').next()).collect();
            firsts == [&names[..], &["One"]].concat()
        });
    }

    fn logs(&self) -> String {
        let log = |host| fs::read_to_string(self.hosts.srv(host).join("log")).unwrap_or_default();
        HOSTS.map(|host| format!("\n--- {host}\n{}", log(host))).concat()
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

const HOSTS: [&str; 5] = ["alpha", "beta", "gamma", "delta", "client"];

#[test]
fn the_commands_of_the_guide_work_as_written() {
    let mut operator = match Hosts::create(&HOSTS) {
        Ok(hosts) => Operator::new(hosts),
        Err(reason) => return say(&format!("skipped: the_commands_of_the_guide_work_as_written: {reason}")),
    };
    on_one_host(&mut operator);

    operator.next("handfast serve");
    operator.next("user add joiner");
    operator.next("--join");
    operator.wait_for("alpha", ["alpha", "beta", "gamma"]);
    let sample = GUIDE.split_once("```text\n").unwrap().1.split_once("```").unwrap().0;
    let start =
        |list: &str| Vec::from_iter(list.lines().map(|line| line.split_whitespace().take(2).collect::<String>()));
    assert_eq!(start(&operator.next("member list")), start(sample));
    operator.next("user add shop");
    assert!(operator.next("handfast send").contains(r#"{"id": 1}"#));
    let as_shop = format!("{}\nhandfast peek orders", operator.exports.join("\n"));
    operator.wait_for("alpha", ["alpha", "beta", "gamma"]);
    operator.next("member lead beta");
    operator.wait_for("alpha", ["alpha", "beta", "gamma"]);
    assert!(operator.next("member compare").contains("All stores are equal"));
    operator.next("handfast backup");
    assert!(operator.hosts.srv("gamma").join("backup-1/identity").exists(), "a follower makes its own backup");

    operator.stop("gamma", Signal::KILL);
    operator.next("user key joiner");
    operator.next("--replace gamma");
    operator.wait_for("alpha", ["alpha", "beta", "delta"]);
    let old = operator.run("gamma", "handfast serve --data /srv/handfast --listen 0.0.0.0:1801");
    assert!(old.code == Some(2) && old.stderr.contains("removed"), "{old:?}");
    operator.next("member remove delta");

    operator.stop("alpha", Signal::KILL);
    operator.stop("beta", Signal::TERM);
    assert!(operator.next("--show").contains("alpha"));
    operator.next_typing("member recover", "beta\n");
    operator.next("handfast serve");
    assert!(operator.run("client", &as_shop).ok().contains(r#"{"id": 1}"#), "the key and the fingerprint still work");
    operator.run("beta", "handfast remote adopt --all").ok();
    assert!(operator.blocks.is_empty(), "{:?} were not run", operator.blocks);
}

fn on_one_host(operator: &mut Operator) {
    let block = operator.blocks.pop_front().unwrap();
    let names = ["a", "b", "c"];
    for (name, command) in names.iter().zip(&block) {
        operator.serve("client", name, &format!("exec {command}"));
    }
    assert_eq!(block[names.len()..], ["handfast member list"]);
    operator.wait_for("client", names);
    names.into_iter().for_each(|name| operator.stop(name, Signal::KILL));
}
