//! The server as a systemd service: configuration from the environment, and readiness notifications.

use std::os::unix::net::UnixDatagram;
use std::process::Stdio;
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process};

use crate::harness::{Run, handfast, handfast_coordinator, http_get, wait};

const UNIT: &str = include_str!("../../../packaging/debian/handfast.service");
const SETTINGS: &str = include_str!("../../../packaging/debian/handfast.env");

/// The arguments in the unit's line.
fn arguments() -> Vec<&'static str> {
    let line = UNIT.lines().find_map(|line| line.strip_prefix("ExecStart=/usr/bin/handfast ")).unwrap();
    line.split(' ').collect()
}

/// Each setting that the package proposes.
fn settings() -> Vec<(&'static str, &'static str)> {
    let lines = SETTINGS.lines().filter_map(|line| line.strip_prefix("#HANDFAST_").map(|_| &line[1..]));
    lines.map(|line| line.split_once('=').unwrap()).collect()
}

#[test]
fn systemd_learns_that_the_server_is_ready_and_that_it_stops() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("notify");
    let systemd = UnixDatagram::bind(&path).unwrap();
    systemd.set_read_timeout(Some(Duration::from_secs(60))).unwrap();
    let heard = || {
        let mut message = [0; 1024];
        let length = systemd.recv(&mut message).unwrap();
        String::from_utf8(message[..length].to_vec()).unwrap()
    };

    let mut command = handfast(&arguments());
    command.envs(settings()).env("HANDFAST_DATA", directory.path().join("data")).env("HANDFAST_LISTEN", "127.0.0.1:0");
    // There is no cluster to join.
    command.env_remove("HANDFAST_JOIN").env_remove("HANDFAST_REPLACE");
    // Kubernetes' names, an empty one, and one that nobody reads.
    command.env("HANDFAST_PORT", "tcp://10.0.0.7:1801").env("HANDFAST_SERVICE_HOST", "10.0.0.7");
    command.env("HANDFAST_RESERVE", "").env("HANDFAST_COLOUR", "red").env("NOTIFY_SOCKET", &path);
    let mut server = command.stdout(Stdio::null()).stderr(Stdio::piped()).spawn().unwrap();
    let ready = heard();
    let address = ready.strip_prefix("READY=1\nSTATUS=listening on http://").unwrap().trim_end();
    assert!(http_get(address, "/health").ends_with("serving\n"));

    kill_process(Pid::from_child(&server), Signal::TERM).unwrap();
    assert_eq!(heard(), "STOPPING=1\n");
    assert_eq!(wait(&mut server).code(), Some(0));
    let log = std::io::read_to_string(server.stderr.take().unwrap()).unwrap();
    let unknown: Vec<&str> = log.lines().filter(|line| line.contains("unknown environment variable")).collect();
    assert!(
        matches!(unknown[..], [line] if line.ends_with("ignoring unknown environment variable HANDFAST_COLOUR")),
        "{log}"
    );
}

#[test]
fn a_misspelt_setting_stops_the_start() {
    for mut program in [handfast(&["serve"]), handfast_coordinator(&["serve"])] {
        let run = Run::of(program.env("HANDFAST_LISTN", "127.0.0.1:0"));
        assert_eq!(
            run.refused(2),
            "error: unknown environment variable HANDFAST_LISTN; did you mean HANDFAST_LISTEN?\n"
        );
    }
}
