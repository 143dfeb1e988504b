//! Starts a command so that every process that comes of it can be killed: those of its process group, their
//! descendants, and those that have left both, which an inherited variable identifies.

pub mod table;

use std::collections::BTreeSet;
use std::io;
use std::os::unix::process::CommandExt;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, kill_process, kill_process_group};

use crate::limits::KILLED_WITHIN;

const VARIABLE: &str = "CRASH_TEST_PROCESS";

/// Waits until the test has ended for any reason, which closes the pipe. It then kills each process that has the
/// variable `$1`, and its own process group.
const GUARD_SCRIPT: &str = r#"trap '' HUP INT TERM; read -r _
for file in $(grep -l -z -x -F -e "$1" /proc/[0-9]*/environ); do file=${file#/proc/}; kill -9 "${file%/*}"; done
kill -9 0"#;

/// A shell that ends processes if the test itself is killed. It leads a process group of its own.
#[derive(Debug)]
pub struct Guard {
    shell: Child,
    value: String,
}

impl Guard {
    pub fn start() -> io::Result<Guard> {
        let value = format!("{}-{:x}", std::process::id(), fastrand::u64(..));
        let mut shell = Command::new("/bin/sh");
        shell.args(["-c", GUARD_SCRIPT, "sh", &format!("{VARIABLE}={value}")]).current_dir("/").process_group(0);
        Ok(Guard { shell: shell.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null()).spawn()?, value })
    }

    pub fn protect(&self, command: &mut Command) {
        command.env(VARIABLE, &self.value);
    }
}

impl Drop for Guard {
    fn drop(&mut self) {
        // The shell is killed before its pipe closes, so it does nothing.
        if self.shell.kill().is_ok() {
            drop(self.shell.wait());
        }
    }
}

/// A command with all its processes. Dropping it kills them.
#[derive(Debug)]
pub struct ProcessTree {
    first: Child,
    /// The guard keeps the id of the process group in use, so that no signal reaches another one.
    guard: Guard,
    is_killed: bool,
}

/// Suspends and resumes the processes of a tree, quickly enough to let them run in steps.
#[derive(Debug)]
pub struct Switch {
    guard: Pid,
    /// The groups that the processes have made, and the processes in none of these.
    groups: Vec<Pid>,
    others: Vec<Pid>,
}

impl Switch {
    /// A signal fails only if its receivers have ended.
    fn signal(&self, signal: Signal) {
        self.groups.iter().for_each(|group| _ = kill_process_group(*group, signal));
        self.others.iter().for_each(|process| _ = kill_process(*process, signal));
    }

    pub fn suspend(&self) {
        self.signal(Signal::STOP);
        kill_process(self.guard, Signal::CONT).ok();
    }

    pub fn resume(&self) {
        self.signal(Signal::CONT);
    }
}

fn pid(id: u32) -> Option<Pid> {
    Pid::from_raw(id.cast_signed())
}

impl ProcessTree {
    pub fn spawn(command: &mut Command) -> io::Result<ProcessTree> {
        let guard = Guard::start()?;
        guard.protect(command);
        let first = command.process_group(guard.shell.id().cast_signed()).spawn()?;
        Ok(ProcessTree { first, guard, is_killed: false })
    }

    /// The ids of the processes that have not ended.
    pub fn members(&mut self) -> BTreeSet<u32> {
        let first = matches!(self.first.try_wait(), Ok(None)).then(|| self.first.id());
        let (all, group) = (table::processes(), self.guard.shell.id());
        let variable = format!("{VARIABLE}={}", self.guard.value);
        let is_own = |process: &&table::Process| {
            process.group == group || Some(process.id) == first || table::has_variable(process.id, &variable)
        };
        let mut members: BTreeSet<u32> = all.iter().filter(is_own).map(|process| process.id).collect();
        while let Some(child) = all.iter().find(|each| members.contains(&each.parent) && !members.contains(&each.id)) {
            members.insert(child.id);
        }
        members.remove(&group);
        members
    }

    /// The status of the process that was started, once it has ended.
    pub fn first_status(&mut self) -> io::Result<Option<ExitStatus>> {
        self.first.try_wait()
    }

    /// The status of the command once it has failed, or all its processes have ended. A script may start others in the
    /// background and succeed.
    pub fn exit_status(&mut self) -> io::Result<Option<ExitStatus>> {
        Ok(self.first_status()?.filter(|status| !status.success() || self.members().is_empty()))
    }

    pub fn switch(&mut self) -> Switch {
        let (members, own) = (self.members(), self.guard.shell.id());
        let (mut groups, mut others) = (BTreeSet::from([own]), Vec::new());
        for process in table::processes().iter().filter(|process| members.contains(&process.id)) {
            if process.group == own || members.contains(&process.group) {
                groups.insert(process.group);
            } else {
                others.extend(pid(process.id));
            }
        }
        Switch {
            guard: Pid::from_child(&self.guard.shell),
            groups: groups.into_iter().filter_map(pid).collect(),
            others,
        }
    }

    /// Signals every process, and returns whether there is one.
    pub fn signal(&mut self, signal: Signal) -> bool {
        let members = self.members();
        for process in members.iter().copied().filter_map(pid) {
            // A process that refuses the signal is still a member afterwards.
            kill_process(process, signal).ok();
        }
        !members.is_empty()
    }

    /// Kills every process with SIGKILL, and waits until they are gone.
    pub fn kill(&mut self) -> io::Result<()> {
        if std::mem::replace(&mut self.is_killed, true) {
            return Ok(());
        }
        // No process gets to react to the end of another.
        self.switch().suspend();
        let began = Instant::now();
        while self.signal(Signal::KILL) {
            if began.elapsed() > KILLED_WITHIN {
                return Err(io::Error::other(format!("SIGKILL does not end the processes {:?}", self.members())));
            }
            std::thread::sleep(Duration::from_millis(1));
        }
        // A mount option can hide processes in /proc.
        kill_process_group(Pid::from_child(&self.guard.shell), Signal::KILL).ok();
        self.first.kill()?;
        self.first.wait().map(drop)
    }
}

impl Drop for ProcessTree {
    fn drop(&mut self) {
        if let Err(error) = self.kill() {
            tracing::warn!(%error, "a process of the test is left");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn spawn_three(script: &str) -> (ProcessTree, BTreeSet<u32>) {
        let mut tree = ProcessTree::spawn(Command::new("sh").args(["-c", script])).unwrap();
        loop {
            let members = tree.members();
            let name = |id: &u32| std::fs::read_to_string(format!("/proc/{id}/comm")).unwrap_or_default();
            if members.len() == 3 && members.iter().all(|id| name(id) == "sleep\n") {
                return (tree, members);
            }
        }
    }

    fn has_ended(members: &BTreeSet<u32>) -> bool {
        table::processes().iter().all(|process| !members.contains(&process.id))
    }

    #[test]
    fn a_kill_reaches_processes_that_have_left_the_group_or_the_environment() {
        let (mut tree, members) = spawn_three("(setsid sleep 60 &); env -i setsid sleep 60 & exec sleep 60");
        tree.switch().suspend();
        let began = Instant::now();
        while !members.iter().all(|id| table::is_stopped(*id)) || table::is_stopped(tree.guard.shell.id()) {
            assert!(began.elapsed() < KILLED_WITHIN);
        }
        tree.kill().unwrap();
        assert!(has_ended(&members));
    }

    #[test]
    fn the_guard_kills_when_the_test_is_gone() {
        let (mut tree, members) = spawn_three("(setsid sleep 60 &); env -i sleep 60 & sleep 60 &");
        assert_eq!(tree.exit_status().unwrap(), None);
        tree.guard.shell.wait().unwrap();
        let began = Instant::now();
        while !has_ended(&members) {
            assert!(began.elapsed() < KILLED_WITHIN);
        }
    }
}
