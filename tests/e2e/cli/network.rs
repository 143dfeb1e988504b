//! A server on a non-loopback address: TLS from the first start, authentication and permissions.
//!
//! Only the listening address matters, so these tests connect from the same host.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::process::{ChildStdout, Stdio};

use tempfile::TempDir;

use crate::harness::{Guarded, Run, Running, Server, free_port, guarded, handfast};

struct NetworkServer {
    _process: Guarded,
    printed: BufReader<ChildStdout>,
    port: u16,
    _directory: TempDir,
}

/// The two lines that `user add` prints.
struct Credentials {
    server: String,
    key: String,
}

impl NetworkServer {
    fn start(flags: &[&str]) -> NetworkServer {
        let (directory, port) = (tempfile::tempdir().unwrap(), free_port());
        let mut command = handfast(&["serve", "--advertise", "127.0.0.1", "--listen", &format!("0.0.0.0:{port}")]);
        command.args(flags).arg("--data").arg(directory.path().join("data"));
        let mut process = command.stdout(Stdio::piped()).spawn().unwrap();
        let printed = BufReader::new(process.stdout.take().unwrap());
        NetworkServer { _process: guarded(process), printed, port, _directory: directory }
    }

    fn line(&mut self) -> String {
        let mut line = String::new();
        self.printed.read_line(&mut line).unwrap();
        line
    }

    /// Runs a command as the local administrator, over the Unix socket.
    fn own(&self, args: &[&str]) -> Run {
        Run::of(handfast(args).env("HANDFAST_SERVER", format!("http://127.0.0.1:{}", self.port)))
    }

    fn add(&self, args: &[&str]) -> Credentials {
        let run = self.own(&[&["user", "add"], args].concat());
        let lines: Vec<&str> = run.ok().lines().collect();
        let server =
            lines[0].strip_prefix("export HANDFAST_SERVER='").and_then(|line| line.strip_suffix('\'')).unwrap();
        let key = lines[1].strip_prefix("export HANDFAST_KEY=").unwrap();
        assert_eq!(lines.len(), 2, "{lines:?}");
        Credentials { server: server.to_owned(), key: key.to_owned() }
    }

    /// Sends a plaintext HTTP request.
    fn plain(&self, path: &str) -> String {
        let mut stream = TcpStream::connect(("127.0.0.1", self.port)).unwrap();
        write!(stream, "GET {path} HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\n\r\n").unwrap();
        let mut answer = String::new();
        stream.read_to_string(&mut answer).unwrap();
        answer
    }
}

impl Credentials {
    fn run(&self, args: &[&str]) -> Run {
        Run::of(handfast(args).env("HANDFAST_SERVER", &self.server).env("HANDFAST_KEY", &self.key))
    }
}

#[test]
fn the_first_minutes_on_a_network() {
    let mut server = NetworkServer::start(&[]);
    let ready = server.line();
    let url = format!("https://127.0.0.1:{}", server.port);
    let pin = ready.strip_prefix(&format!("listening on {url}  (built-in CA, ")).unwrap();
    let pin = pin.strip_suffix(")\n").unwrap().to_owned();
    assert_eq!(server.line(), "no users yet; create one with: handfast user add NAME\n");
    let (shop, ann) = (server.add(&["shop"]), server.add(&["ann"]));
    assert_eq!(shop.server, format!("{url}#{pin}"));
    ann.run(&["queue", "create", "orders"]).ok();
    assert_eq!(server.own(&["queue", "grant", "orders", "shop", "WriteMessage"]).ok(), "");
    let rights = "ann    FullControl (owner)\nshop   WriteMessage\n";
    assert_eq!(server.own(&["queue", "rights", "orders"]).ok(), rights);
    shop.run(&["send", "orders", "1"]).ok();
    assert_eq!(ann.run(&["receive", "orders"]).ok(), "1\n");

    let refused = shop.run(&["receive", "orders"]);
    let text = "error: shop may not receive from orders: ReceiveMessage is missing; its owner ann grants it with: handfast \
                queue grant orders shop ReceiveMessage\n";
    assert_eq!(refused.refused(1), text);
    let till = server.add(&["till"]);
    let text = "error: queue orders does not exist; create it with: handfast queue create orders\n";
    assert_eq!(till.run(&["receive", "orders"]).refused(1), text);
    assert_eq!(till.run(&["queue", "list", "--output", "json"]).ok().trim(), "[]");
    let refused = server.own(&["user", "remove", "ann"]);
    assert_eq!(refused.refused(1), "error: ann owns 1 queues; name their new owner with --heir\n");
    let refused = server.own(&["queue", "grant", "orders", "shop", "Recieve"]);
    assert!(
        refused
            .refused(2)
            .contains("Recieve is not a permission on a queue; valid permissions: FullControl, ReceiveMessage, ")
    );
}

#[test]
fn s1_s4_unauthenticated_clients_get_a_specific_error() {
    let mut server = NetworkServer::start(&[]);
    server.line();
    let plain = server.plain("/health");
    assert!(
        plain.starts_with("HTTP/1.1 403 ") && plain.ends_with("this server requires TLS: use https://\n"),
        "{plain}"
    );
    let shop = server.add(&["shop"]);
    let entry = |server: &str, key: &str| Credentials { server: server.to_owned(), key: key.to_owned() };
    let in_clear = entry(&format!("http://127.0.0.2:{}", server.port), &shop.key);
    assert_eq!(in_clear.run(&["queue", "list"]).refused(1), "error: this server requires TLS: use https://\n");
    let nobody = entry(&shop.server, "").run(&["queue", "list"]);
    let text = "error: authentication required: set HANDFAST_KEY; an administrator can create a key with: handfast user \
                add NAME\n";
    assert_eq!(nobody.refused(1), text);
    let (url, pin) = shop.server.split_once('#').unwrap();
    let other = format!("sha256:{}", "0a".repeat(32));
    let refused = entry(&format!("{url}#{other}"), &shop.key).run(&["queue", "list"]);
    let text = refused.refused(1);
    assert!(text.contains(pin) && text.contains(&other) && text.contains("the connection is intercepted"), "{text}");
}

#[tokio::test]
async fn s17_a_pool_may_finish_all_its_handshakes_before_its_first_request() {
    use tokio::io::{AsyncBufReadExt, AsyncWriteExt};

    let mut server = NetworkServer::start(&[]);
    server.line();
    let shop = server.add(&["shop"]);
    let pin = shop.server.split_once('#').unwrap().1.parse().unwrap();
    let tls = handfast_tls::Connector::new(&handfast_tls::Trust::Pinned(pin)).unwrap();
    let connect = async |_| {
        let stream = tokio::net::TcpStream::connect(("127.0.0.1", server.port)).await.unwrap();
        tls.connect("localhost", stream).await.unwrap()
    };
    let mut pool = futures_util::future::join_all((0..100).map(connect)).await;
    let request = format!("GET /v1/queues HTTP/1.1\r\nhost: localhost\r\nauthorization: Bearer {}\r\n\r\n", shop.key);
    for stream in &mut pool {
        stream.write_all(request.as_bytes()).await.unwrap();
        // A TLS stream buffers what its socket does not take at once, as when the task has used up its budget.
        stream.flush().await.unwrap();
    }
    for stream in pool {
        let line = tokio::io::BufReader::new(stream).lines().next_line().await.unwrap();
        assert_eq!(line.as_deref(), Some("HTTP/1.1 200 OK"));
    }
}

#[test]
fn a_key_may_end_with_a_line_feed() {
    let mut server = NetworkServer::start(&[]);
    server.line();
    let shop = server.add(&["shop"]);
    Credentials { key: shop.key + "\r\n", ..shop }.run(&["queue", "create", "orders"]).ok();
}

#[test]
fn s6_removing_a_user_closes_its_sessions() {
    let mut server = NetworkServer::start(&[]);
    server.line();
    let (shop, ann) = (server.add(&["shop"]), server.add(&["ann", "--administrator"]));
    ann.run(&["queue", "create", "orders"]).ok();
    ann.run(&["queue", "grant", "orders", "shop", "ReceiveMessage"]).ok();
    let mut receive = handfast(&["receive", "orders", "--wait", "1m"]);
    let waiting = Running::start(receive.env("HANDFAST_SERVER", &shop.server).env("HANDFAST_KEY", &shop.key));
    let receives = || ann.run(&["queue", "show", "orders", "--output", "json"]).json()["waiting_receives"].as_u64();
    crate::harness::until("the receive waits", || receives() == Some(1));
    ann.run(&["user", "remove", "shop"]).ok();
    ann.run(&["send", "orders", "secret"]).ok();
    let left = waiting.end();
    assert_eq!((left.code, left.stdout.as_slice()), (Some(1), b"".as_slice()), "{}", left.stderr);
    // It depends on the moment whether the client learns more than the loss of its session.
    let is_told = ["the key was removed, has expired", "connection"].iter().any(|words| left.stderr.contains(words));
    assert!(is_told, "{}", left.stderr);
    assert_eq!(ann.run(&["receive", "orders"]).ok(), "secret\n");
}

#[test]
fn a_container_makes_its_first_user_itself() {
    let mut server = NetworkServer::start(&["--first-user", "ann"]);
    server.line();
    let line = server.line();
    let (file, _) = line.strip_prefix("the first user's key is in ").unwrap().split_once(';').unwrap();
    assert_eq!(std::os::unix::fs::MetadataExt::mode(&std::fs::metadata(file).unwrap()) & 0o777, 0o600);
    let key = std::fs::read_to_string(file).unwrap();
    let key = key.trim();
    // Nobody has the fingerprint yet. Here it comes from the next user.
    let shop = server.add(&["shop"]);
    let ann = Credentials { server: shop.server, key: key.to_owned() };
    assert!(ann.run(&["user", "list"]).ok().starts_with("ann    user, in administrators, key "));
}

/// The variable that holds the URL of the server that coordinates the transactions of [`sends_to_another_queue_manager`].
const NEAR: &str = "HANDFAST_TEST_NEAR";

/// A coordinator and its clients look up another queue manager's key in the same places as database passwords.
#[test]
fn s9_a_coordinator_authenticates_to_another_queue_manager() {
    let mut far = NetworkServer::start(&[]);
    far.line();
    let entry = far.add(&["north"]);
    far.own(&["queue", "create", "shipments"]).ok();
    let mut near = handfast(&["serve", "--listen", "127.0.0.1:0", "--data"]);
    let data = tempfile::tempdir().unwrap();
    near.arg(data.path().join("data")).env("HANDFAST_PASSWORD_FAR", &entry.key).stdout(Stdio::piped());
    let mut near = near.spawn().unwrap();
    let mut ready = String::new();
    BufReader::new(near.stdout.take().unwrap()).read_line(&mut ready).unwrap();
    let address = ready.trim().strip_prefix("listening on ").unwrap();
    let add =
        || Run::of(handfast(&["resource", "add", "far", "--service", &entry.server]).env("HANDFAST_SERVER", address));
    let refused = add();
    assert!(refused.refused(1).contains("Coordinate"), "{}", refused.stderr);
    far.own(&["user", "grant", "north", "Coordinate"]).ok();
    far.own(&["queue", "grant", "shipments", "north", "WriteMessage"]).ok();
    add().done();
    let mut client = std::process::Command::new(std::env::current_exe().unwrap());
    client.args(["--exact", "cli::network::sends_to_another_queue_manager", "--ignored"]);
    let sent = client.env(NEAR, address).env("HANDFAST_PASSWORD_FAR", &entry.key).output().unwrap();
    near.kill().ok();
    near.wait().ok();
    assert!(sent.status.success(), "{}", String::from_utf8_lossy(&sent.stdout));
    assert_eq!(far.own(&["receive", "shipments"]).ok(), "from the north\n");
}

#[tokio::test]
#[ignore = "run by s9_a_coordinator_authenticates_to_another_queue_manager, in a process with a key"]
async fn sends_to_another_queue_manager() {
    let handfast = handfast_client::Handfast::connect(&std::env::var(NEAR).unwrap()).await.unwrap();
    loop {
        let mut transaction = handfast.begin().await.unwrap();
        match transaction.queues("far").await {
            Ok(far) => far.send("shipments", handfast_client::Message::text("from the north")).await.unwrap(),
            // The resource was only just added, and the coordinator is still attaching to it.
            Err(error) if error.is_retryable() => continue,
            Err(error) => panic!("{error}"),
        };
        return transaction.commit().await.into_result().unwrap();
    }
}

#[test]
fn s3_a_first_user_closes_loopback() {
    let server = crate::harness::Server::start();
    let elsewhere = format!("http://127.0.0.1:{}", server.address().rsplit(':').next().unwrap());
    let added = server.run(&["user", "add", "shop"]);
    let note = format!(
        "{} now requires a key. The handfast command needs none when the server's OS user runs it.\n",
        server.address()
    );
    assert_eq!((added.done().lines().count(), added.stderr.as_str()), (2, note.as_str()));
    server.run(&["queue", "create", "orders"]).ok();
    let metrics = crate::harness::http_get(server.address(), "/metrics");
    assert!(metrics.starts_with("HTTP/1.1 401 ") && metrics.contains("set HANDFAST_KEY"), "{metrics}");
    assert!(crate::harness::http_get(server.address(), "/health").starts_with("HTTP/1.1 200 "));
    assert!(added.text().contains(&elsewhere));
}

/// Only root can act as another user.
#[test]
fn s3_another_unix_user_needs_a_key_on_loopback() {
    use std::os::unix::process::CommandExt;
    const NOBODY: u32 = 65534;
    if !rustix::process::geteuid().is_root() {
        return;
    }
    let status = |server: &Server, header: &str| {
        let mut curl = std::process::Command::new("curl");
        curl.args(["-q", "--silent", "--noproxy", "*", "--output", "/dev/null", "--write-out", "%{http_code}"]);
        curl.args(["--header", header, &format!("http://{}/v1/queues", server.address())]);
        String::from_utf8(curl.uid(NOBODY).gid(NOBODY).output().unwrap().stdout).unwrap()
    };
    let group = nix::unistd::Group::from_gid(NOBODY.into()).unwrap().unwrap().name;
    assert_eq!(status(&Server::start_with(&["--trusted-group", &group]), "Accept: */*"), "200");
    let server = Server::start();
    assert_eq!(status(&server, "Accept: */*"), "401");
    assert_eq!(status(&server, &format!("Authorization: Bearer {}", server.add_user(&["shop"]))), "200");
}
