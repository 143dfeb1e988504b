//! Server startup and shutdown, startup errors, and robustness against bad clients.

use std::io::Write;
use std::net::SocketAddr;
use std::process::Stdio;
use std::time::Duration;

use handfast_wire::v1;
use handfast_wire::v1::request::Ask;
use rustix::process::Signal;

use crate::harness::session::{self, Session};
use crate::harness::{Run, Server, free_port, handfast, http_get, mode, ready_line, until, wait};

#[test]
fn the_server_prints_one_ready_line_and_stops_gracefully() {
    for signal in [Signal::TERM, Signal::INT] {
        let mut server = Server::start().with_queues(&["orders"]);
        server.run(&["send", "orders", "kept"]).ok();
        let (status, printed) = server.stop(signal);
        assert_eq!((status.code(), printed.as_str()), (Some(0), ""), "{}", server.log());
        server.start_again();
        assert_eq!(server.bodies("orders"), ["kept"]);
    }
}

#[test]
fn acknowledged_messages_survive_sigkill() {
    let mut server = Server::start().with_queues(&["orders"]);
    for body in ["1", "2", "3"] {
        server.run(&["send", "orders", body]).ok();
    }
    assert_eq!(server.run(&["receive", "orders"]).ok(), "1\n");
    server.restart();
    assert_eq!(server.bodies("orders"), ["2", "3"]);
}

#[test]
fn the_directory_is_private_and_one_process_has_it() {
    let server = Server::start();
    assert_eq!(mode(&server.data()), 0o700);
    let data = server.data();
    let data = data.to_str().unwrap();
    let second = Run::of(&mut handfast(&["serve", "--listen", "127.0.0.1:0", "--data", data]));
    let expected = format!("error: {data} is in use by another process; stop that one, or choose another --data\n");
    assert_eq!(second.refused(1), expected);
}

#[test]
fn a_port_that_is_taken_is_named() {
    let taken = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    cannot_listen(taken.local_addr().unwrap(), "");
}

/// Otherwise clients on the same host would speak to the process that holds the name.
#[cfg(target_os = "linux")]
#[test]
fn a_port_whose_local_name_is_taken_is_as_good_as_taken() {
    use std::os::linux::net::SocketAddrExt;
    use std::os::unix::net::{SocketAddr as LocalAddr, UnixListener};
    let address = SocketAddr::from(([127, 0, 0, 1], free_port()));
    let name = handfast_wire::local_name(address);
    let _taken = UnixListener::bind_addr(&LocalAddr::from_abstract_name(&name[1..]).unwrap()).unwrap();
    cannot_listen(address, &format!("its local socket @{}: ", &name[1..]));
}

fn cannot_listen(address: SocketAddr, what: &str) {
    let directory = tempfile::tempdir().unwrap();
    let refused = Run::of(handfast(&["serve", "--listen", &address.to_string(), "--data"]).arg(directory.path()));
    let refusal = refused.refused(1);
    let taken = std::io::Error::from(rustix::io::Errno::ADDRINUSE);
    assert_eq!(refusal, format!("error: cannot listen on {address}: {what}{taken}; choose another --listen\n"));
}

#[test]
fn a_socket_that_cannot_be_made_is_named() {
    let directory = tempfile::tempdir().unwrap();
    let (data, socket) = (directory.path().join("data"), directory.path().join("none/socket"));
    let mut serve = handfast(&["serve", "--listen", "127.0.0.1:0", "--data"]);
    let run = Run::of(serve.arg(data).arg("--socket").arg(&socket));
    let missing = std::io::Error::from(rustix::io::Errno::NOENT);
    let output =
        format!("error: the local socket {} cannot be made: {missing}; choose another --socket\n", socket.display());
    assert_eq!(run.refused(1), output);
}

#[test]
fn the_default_data_directory_follows_xdg() {
    let home = tempfile::tempdir().unwrap();
    for (variable, place) in [("XDG_DATA_HOME", "handfast"), ("HOME", ".local/share/handfast")] {
        let mut command = handfast(&["serve", "--listen", "127.0.0.1:0", "--log-format", "json"]);
        command.env_remove("XDG_DATA_HOME").env(variable, home.path());
        let mut process = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
        assert!(ready_line(&mut process).is_some());
        rustix::process::kill_process(rustix::process::Pid::from_child(&process), Signal::TERM).unwrap();
        assert_eq!(wait(&mut process).code(), Some(0));
        assert!(home.path().join(place).join("identity").exists(), "{place}");
        let log = std::io::read_to_string(process.stderr.take().unwrap()).unwrap();
        for line in log.lines() {
            assert!(serde_json::from_str::<serde_json::Value>(line).is_ok(), "{line}");
        }
    }
    let nowhere = Run::of(handfast(&["serve"]).env_remove("XDG_DATA_HOME").env_remove("HOME"));
    let expected =
        "error: no default data directory: neither XDG_DATA_HOME nor HOME is set; specify one with --data DIR\n";
    assert_eq!(nowhere.refused(1), expected);
}

#[test]
fn health_and_metrics_are_on_the_same_port() {
    let server = Server::start();
    let health = http_get(server.address(), "/health");
    assert!(health.starts_with("HTTP/1.1 200 OK\r\n") && health.ends_with("\r\n\r\nserving\n"), "{health}");
    let metrics = http_get(server.address(), "/metrics");
    assert!(metrics.starts_with("HTTP/1.1 200 OK\r\n") && metrics.contains("\n# TYPE handfast_"), "{metrics}");
    let session = http_get(server.address(), "/session");
    assert!(session.starts_with("HTTP/1.1 426 ") && session.contains("\r\nupgrade: handfast\r\n"), "{session}");
    let nothing = http_get(server.address(), "/nothing");
    assert!(nothing.starts_with("HTTP/1.1 404") && nothing.contains("the console is at /"), "{nothing}");
}

/// The value and the limit of a gauge in the status.
fn figure(server: &Server, name: &str) -> (u64, Option<u64>) {
    let status = server.run(&["--output", "json", "status"]).json();
    let found = status["gauges"].as_array().unwrap().iter().find(|gauge| gauge["name"] == name);
    let found = found.unwrap_or_else(|| panic!("no {name} in {status:#}"));
    (found["value"].as_u64().unwrap(), found["limit"].as_u64())
}

/// Batches of small messages are few commands and little log, but take long to replay.
#[test]
#[ignore = "nightly: it sends a large backlog"]
fn nightly_the_store_is_flushed_after_many_small_messages() {
    let server = Server::start().with_queues(&["orders"]);
    let send = |lines: usize| {
        server.run_with(&["send", "orders", "--lines"], "x\n".repeat(lines).as_bytes()).ok();
    };
    let unflushed = || figure(&server, "log_unflushed_bytes").0;
    send(10_000);
    let of_ten_thousand = unflushed();
    send(130_000);
    until("the store is flushed", || unflushed() < 10 * of_ten_thousand);
}

/// The status shows how much of each limit is in use, and what the last start recovered. The command and the page share one list.
#[test]
fn g7_status_reports_usage_and_limits() {
    let mut server = Server::start();
    server.run(&["queue", "create", "orders"]).ok();
    assert_eq!(figure(&server, "waiting_receives"), (0, Some(65_536)));
    assert_eq!(figure(&server, "recovered_log_entries"), (0, None));
    let mut waiting = server.command(&["receive", "orders", "--wait", "1m"]).stdout(Stdio::null()).spawn().unwrap();
    until("the receive waits", || figure(&server, "waiting_receives").0 == 1);
    until("there are its session, and the one that asks", || figure(&server, "sessions").0 == 2);
    assert_eq!(figure(&server, "active_bytes").0, 512 + 256, "a branch and its receive");
    assert_eq!(figure(&server, "branches_active"), (1, Some(131_072)));
    waiting.kill().unwrap();
    waiting.wait().unwrap();
    until("nobody waits", || figure(&server, "active_bytes").0 == 0);

    server.run_with(&["send", "orders", "--lines"], "x\n".repeat(1_000).as_bytes()).ok();
    let (taken, limit) = figure(&server, "log_unflushed_bytes");
    assert!(taken > 1_000 && limit.is_some_and(|limit| taken < limit), "{taken} {limit:?}");
    for name in ["log_memory_bytes", "log_disk_bytes", "store_disk_bytes", "store_memtable_bytes"] {
        let (taken, limit) = figure(&server, name);
        assert!(taken > 1_000 && limit.is_some_and(|limit| taken <= limit), "{name}: {taken} of {limit:?}");
    }
    server.run(&["receive", "orders"]).ok();
    assert_eq!(figure(&server, "ready_windows"), (1, Some(256)));
    for name in ["ready_bytes", "transactions_open", "staged_bodies", "store_cache_bytes"] {
        let (taken, limit) = figure(&server, name);
        assert!(limit.is_some_and(|limit| taken <= limit), "{name}: {taken} of {limit:?}");
    }
    for name in ["memory_bytes", "disk_free_bytes"] {
        assert!(figure(&server, name).0 > 1_000, "{name}");
    }
    server.restart();
    assert!(figure(&server, "recovered_log_entries").0 > 0);
    let metrics = http_get(server.address(), "/metrics");
    assert!(metrics.contains("\nhandfast_waiting_receives 0\n"), "{metrics}");
    assert!(metrics.contains("\nhandfast_waiting_receives_limit 65536\n"), "{metrics}");
    let status = server.run(&["status"]);
    let table = status.ok();
    assert!(
        table.starts_with("status ") && table.contains("\n\nFIGURE") && table.contains("\nwaiting receives"),
        "{table}"
    );
}

#[test]
fn garbage_on_the_port_does_not_affect_the_server() {
    let server = Server::start().with_queues(&["orders"]);
    // A length that never ends, a message that is too long, one that never comes whole, and one that makes no sense.
    let in_sessions = [&[0xff; 10][..], &[0xff, 0xff, 0xff, 0x7f], &[0xff, 0xff, 0x3f, 1], &[1, 7]];
    let in_sessions = in_sessions.map(|garbage| [session::UPGRADE, garbage].concat());
    let in_http =
        [&b"\0\xff\xfe\r\n\r\n"[..], b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\xff\xff\xff\xff\xff", &[b'x'; 100_000]];
    for garbage in in_http.into_iter().chain(in_sessions.iter().map(Vec::as_slice)) {
        let mut stream = std::net::TcpStream::connect(server.address()).unwrap();
        // The server may hang up before it has read all of it.
        stream.write_all(garbage).ok();
    }
    server.run(&["send", "orders", "after"]).ok();
    assert_eq!(server.bodies("orders"), ["after"]);
}

/// The path of a client's own socket may fill its field, without a zero at the end.
#[cfg(target_os = "linux")]
#[test]
fn a_client_socket_path_of_maximum_length_is_handled() {
    const CONNECT: &str = r#"
        my ($address, $path) = @ARGV;
        socket(my $client, AF_UNIX, SOCK_STREAM, 0) or die "socket: $!";
        bind($client, pack("S a108", AF_UNIX, $path)) or die "bind: $!";
        connect($client, pack("S a*", AF_UNIX, "\0handfast $address")) or die "connect: $!";
    "#;
    let server = Server::start().with_queues(&["orders"]);
    let mut path = format!("{}/", server.path("").display()).replace("//", "/");
    path.extend(std::iter::repeat_n('x', 108 - path.len()));
    let mut connecting = std::process::Command::new("perl");
    connecting.args(["-MSocket", "-e", CONNECT, server.address(), &path]);
    assert!(connecting.status().unwrap().success());
    server.run(&["send", "orders", "after"]).ok();
    assert_eq!(server.bodies("orders"), ["after"]);
}

#[test]
fn an_unrelated_directory_is_left_alone() {
    let directory = tempfile::tempdir().unwrap();
    std::fs::write(directory.path().join("thesis.txt"), "years of work").unwrap();
    let refused = Run::of(handfast(&["serve", "--listen", "127.0.0.1:0", "--data"]).arg(directory.path()));
    let expected = format!(
        "error: {} is not empty and is not a Handfast data directory; choose an empty or new directory\n",
        directory.path().display()
    );
    assert_eq!(refused.refused(1), expected);
}

/// The soft limit on open files is raised to the hard limit.
#[test]
fn open_files_are_not_limited_to_the_usual_number() {
    let server = Server::start();
    let mut limits = String::new();
    until("the limits can be read", || {
        limits = std::fs::read_to_string(format!("/proc/{}/limits", server.pid())).unwrap_or_default();
        !limits.is_empty()
    });
    let line = limits.lines().find(|line| line.starts_with("Max open files")).unwrap();
    let numbers: Vec<&str> = line["Max open files".len()..].split_whitespace().collect();
    assert_eq!(numbers[0], numbers[1], "{line}");
}

/// The client requests gigabytes of responses and reads none of them.
#[cfg(target_os = "linux")]
#[tokio::test(flavor = "multi_thread")]
async fn g7_a_client_that_reads_no_responses_costs_bounded_memory() {
    let server = Server::start();
    costs_a_bounded_memory(&server, Session::open(server.url()).await).await;
    let server = Server::start();
    costs_a_bounded_memory(&server, Session::upgraded(server.address()).await).await;
}

#[cfg(target_os = "linux")]
async fn costs_a_bounded_memory(server: &Server, mut session: Session) {
    server.run(&["queue", "create", "orders"]).ok();
    let line = "x".repeat(60 << 10) + "\n";
    server.run_with(&["send", "orders", "--lines"], line.repeat(64).as_bytes()).ok();

    let gtrid = session.begin(300_000).await;
    session.receive(&gtrid).await;
    for _ in 0..1000 {
        let peek = v1::Peek { queue: "orders".to_owned(), limit: 64, body_bytes: 64 << 10, ..Default::default() };
        let leaving = session.send(Ask::Peek(peek));
        if tokio::time::timeout(Duration::from_millis(200), leaving).await.is_err() {
            break;
        }
    }
    let mut last = 0;
    until("the server takes no more memory", || {
        let before = std::mem::replace(&mut last, server.peak_memory());
        std::thread::sleep(Duration::from_millis(500));
        last > 0 && before == last
    });
    assert!(last < 300 << 20, "{} MiB", last >> 20);
    assert_eq!(server.queue("orders")["locked"], 1, "it goes on serving");
    drop(session);
    until("what it had locked is back", || server.queue("orders")["locked"] == 0);
}
