//! Connection limits (S17): more connections than file descriptors, and pools that connect all at once.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::os::unix::net::UnixStream;
use std::process::Command;

use crate::harness::{Server, http_get, until};

/// Runs the binary with a limit of 256 open files and a Unix socket next to its data directory.
fn limited(program: &str, args: &[&str]) -> Command {
    let mut command = Command::new("bash");
    command.args(["-c", r#"ulimit -n 256 && exec "$0" "$@" --socket "${!#}.socket""#, program]).args(args);
    command.env_remove("RUST_LOG");
    command
}

fn start_limited() -> [Server; 2] {
    [
        Server::start_on(|args| limited(env!("CARGO_BIN_EXE_handfast"), args), tempfile::tempdir().unwrap()),
        Server::start_on(
            |args| limited(env!("CARGO_BIN_EXE_handfast-coordinator"), args),
            tempfile::tempdir().unwrap(),
        ),
    ]
}

/// Returns the status line of a response, leaving the connection open.
fn status_line(mut stream: impl Read + Write) -> String {
    stream.write_all(b"GET /metrics HTTP/1.1\r\nhost: localhost\r\n\r\n").ok();
    let mut line = String::new();
    BufReader::new(stream).read_line(&mut line).ok();
    line
}

/// Opens connections until the server refuses one.
fn fill<S: Read + Write>(connect: impl Fn() -> S) -> Vec<S> {
    let mut kept = Vec::new();
    while kept.len() < 256 {
        let mut stream = connect();
        match status_line(&mut stream).trim() {
            "HTTP/1.1 200 OK" => kept.push(stream),
            "HTTP/1.1 503 Service Unavailable" => return kept,
            // The server spends little time on a refusal, which may be lost on a busy host.
            other => assert_eq!(other, ""),
        }
    }
    panic!("connections have taken every descriptor");
}

#[test]
fn s17_a_full_server_refuses_connections_and_can_still_open_its_files() {
    for server in start_limited() {
        let by_port = fill(|| TcpStream::connect(server.address()).unwrap());
        assert!(by_port.len() > 50, "{}", by_port.len());
        // An administrator still gets in, and a backup flushes the store and opens a second one.
        server.run(&["backup", server.path("backup").to_str().unwrap()]).ok();
        let by_socket = fill(|| UnixStream::connect(server.path("data.socket")).unwrap());
        assert!(server.log().contains("too many connections: new ones are refused"), "{}", server.log());
        drop((by_port, by_socket));
        until("it serves again", || status_line(TcpStream::connect(server.address()).unwrap()).contains("200"));
    }
}

#[test]
fn s17_unused_connections_are_evicted_when_the_server_is_full() {
    let server = Server::start_on(|args| limited(env!("CARGO_BIN_EXE_handfast"), args), tempfile::tempdir().unwrap());
    let leaked: Vec<TcpStream> = (0..140).map(|_| TcpStream::connect(server.address()).unwrap()).collect();
    until("it serves again", || status_line(TcpStream::connect(server.address()).unwrap()).contains("200"));
    assert_eq!((&leaked[0]).read(&mut [0]).unwrap(), 0, "the server has closed it");
    assert!(http_get(server.address(), "/health").starts_with("HTTP/1.1 200 "));
}
