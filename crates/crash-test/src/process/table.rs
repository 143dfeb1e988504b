//! Reads processes and their sockets from `/proc`. A process may end at any time, so whatever cannot be read is absent.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

#[derive(Debug, PartialEq, Eq)]
pub struct Process {
    pub id: u32,
    pub parent: u32,
    pub group: u32,
    state: char,
}

impl Process {
    /// Parses `id (name) state parent group ...`. The name may contain blanks and parentheses.
    fn parse(stat: &str) -> Option<Process> {
        let (id, rest) = (stat.split_once(' ')?.0, stat.rsplit_once(')')?.1);
        let mut fields = rest.split_whitespace();
        let state = fields.next()?.chars().next()?;
        Some(Process {
            id: id.parse().ok()?,
            state,
            parent: fields.next()?.parse().ok()?,
            group: fields.next()?.parse().ok()?,
        })
    }

    fn read(directory: &Path) -> Option<Process> {
        Process::parse(&String::from_utf8_lossy(&fs::read(directory.join("stat")).ok()?))
    }
}

fn entries(directory: impl AsRef<Path>) -> impl Iterator<Item = PathBuf> {
    fs::read_dir(directory).into_iter().flatten().flatten().map(|entry| entry.path())
}

fn threads(id: u32) -> impl Iterator<Item = Process> {
    entries(format!("/proc/{id}/task")).filter_map(|thread| Process::read(&thread))
}

/// The processes that have a thread which has not ended.
pub fn processes() -> Vec<Process> {
    let is_number = |path: &PathBuf| path.file_name().is_some_and(|name| name.as_encoded_bytes()[0].is_ascii_digit());
    let runs = |thread: &Process| !matches!(thread.state, 'Z' | 'X');
    let all = entries("/proc").filter(is_number).filter_map(|path| Process::read(&path));
    all.filter(|process| runs(process) || threads(process.id).any(|thread| runs(&thread))).collect()
}

/// Whether the process was started with `NAME=VALUE`.
pub fn has_variable(id: u32, variable: &str) -> bool {
    let environment = fs::read(format!("/proc/{id}/environ")).unwrap_or_default();
    environment.split(|byte| *byte == 0).any(|each| each == variable.as_bytes())
}

pub fn is_stopped(id: u32) -> bool {
    Process::read(format!("/proc/{id}").as_ref()).is_some_and(|process| process.state == 'T')
}

/// Whether a thread of the process is runnable or waits for a disk.
pub fn is_busy(id: u32) -> bool {
    threads(id).any(|thread| matches!(thread.state, 'R' | 'D'))
}

/// The TCP ports that some processes use.
#[derive(Debug, Default)]
pub struct Ports {
    pub listening: BTreeSet<u16>,
    pub connected_to: BTreeSet<u16>,
}

pub fn ports_of(ids: &BTreeSet<u32>) -> Ports {
    let files = ids.iter().flat_map(|id| entries(format!("/proc/{id}/fd")));
    let open: BTreeSet<PathBuf> = files.filter_map(|file| fs::read_link(file).ok()).collect();
    let port = |address: &str| u16::from_str_radix(address.rsplit_once(':')?.1, 16).ok();
    let mut ports = Ports::default();
    for table in ["tcp", "tcp6"].map(|name| fs::read_to_string(format!("/proc/net/{name}")).unwrap_or_default()) {
        for fields in table.lines().map(|line| line.split_whitespace().collect::<Vec<_>>()) {
            let [_, local, remote, state, _, _, _, _, _, inode, ..] = fields[..] else { continue };
            match state {
                _ if !open.contains(Path::new(&format!("socket:[{inode}]"))) => {}
                "0A" => ports.listening.extend(port(local)),
                "01" => ports.connected_to.extend(port(remote)),
                _ => {}
            }
        }
    }
    ports
}

#[cfg(test)]
mod tests {
    use std::net::{TcpListener, TcpStream};

    use super::*;

    #[test]
    fn the_fields_are_found_behind_any_name() {
        assert_eq!(Process::parse("12 (a) (b c) S 7 9 9 0"), Some(Process { id: 12, parent: 7, group: 9, state: 'S' }));
    }

    #[test]
    fn the_ports_of_a_process_are_found() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let (port, own) = (listener.local_addr().unwrap().port(), BTreeSet::from([std::process::id()]));
        assert!(ports_of(&own).listening.contains(&port) && !ports_of(&own).connected_to.contains(&port));
        let _stream = TcpStream::connect(("127.0.0.1", port)).unwrap();
        assert!(ports_of(&own).connected_to.contains(&port));
    }
}
