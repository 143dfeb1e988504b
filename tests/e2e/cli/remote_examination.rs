//! `handfast remote test`: `plant` examines `berlin`.

use std::pin::Pin;

use futures_util::{Stream, StreamExt};
use handfast_wire::v1;
use handfast_wire::v1::handfast_server::{Handfast, HandfastServer};
use handfast_wire::v1::reply::Answer;
use serde_json::Value;
use tonic::transport::server::TcpIncoming;
use tonic::{Request, Response, Status, Streaming};

use super::remote::plant_and_berlin;
use crate::cli::tls::TlsFixture;
use crate::harness::{Program, Run, Server, until};

/// Returns one line for each finding, and checks the exit code and that each failure has a remedy.
#[track_caller]
pub fn findings(server: &Server, flags: &[&str]) -> Vec<String> {
    let run = server.run(&[&["remote", "test", "berlin", "--output", "json"], flags].concat());
    let found = run.json().as_array().unwrap().clone();
    assert_eq!(run.code, Some(i32::from(found.iter().any(|finding| finding["ok"] == false))), "{run:?}");
    let line = |finding: &Value| match (finding["ok"] == true, finding["remedy"].as_str().unwrap()) {
        (true, "") => format!("ok {}", finding["what"].as_str().unwrap()),
        (false, "") => panic!("no remedy: {finding}"),
        (ok, remedy) => format!("{} {} | {remedy}", if ok { "ok" } else { "bad" }, finding["what"].as_str().unwrap()),
    };
    found.iter().map(line).collect()
}

/// Returns the only failed finding.
#[track_caller]
fn failure(server: &Server, flags: &[&str]) -> String {
    let all = findings(server, flags);
    let failed: Vec<&String> = all.iter().filter(|line| line.starts_with("bad ")).collect();
    assert_eq!(failed.len(), 1, "{all:#?}");
    failed[0].clone()
}

#[track_caller]
fn assert_fails(server: &Server, flags: &[&str], parts: &[&str]) {
    let failure = failure(server, flags);
    assert!(parts.iter().all(|part| failure.contains(part)), "{failure}");
}

/// Delivers a message to `shipments`, after which both servers know each other.
fn deliver(plant: &Server) {
    plant.run(&["send", "shipments@berlin", "x"]).done();
    until("the message is delivered", || plant.remote("berlin")["waiting"] == 0);
}

#[test]
fn a_test_changes_nothing_and_predicts_what_a_queue_would_do() {
    let (plant, berlin) = (Server::start(), Server::start());
    let queue = ["--queue", "shipments"];
    assert!(plant.run(&["remote", "test", "berlin"]).refused(1).contains("there is no remote berlin"));
    plant.run(&["remote", "test", "berlin", "--queue", "shipments+journal"]).refused(2);
    plant.run(&["remote", "add", "berlin", &berlin.url()]).done();
    assert_fails(&plant, &queue, &["would be dead-lettered here", "| at berlin: ", "handfast queue create shipments"]);
    assert_fails(&plant, &["--queue", "dead-letter"], &["there is no queue dead-letter"]);
    berlin.run(&["queue", "create", "shipments", "--quota-messages", "2"]).done();
    deliver(&plant);

    let found = findings(&plant, &queue);
    assert!(found[0].starts_with(&format!("ok berlin answers at {} in ", berlin.url())), "{found:#?}");
    assert!(found[1].starts_with("ok it is the same queue manager as before"), "{found:#?}");
    assert!(found[2].starts_with("ok its clock "), "{found:#?}");
    let rest =
        ["ok this server is authenticated as the local administrator", "ok shipments would accept a message now"];
    assert_eq!(found[3..], rest);
    // An attach would have superseded the forwarder's connection, and a reservation would have filled the queue.
    let events = plant.remote("berlin")["events"].as_array().unwrap().len();
    deliver(&plant);
    assert_eq!(plant.remote("berlin")["events"].as_array().unwrap().len(), events);
    assert_eq!(berlin.bodies("shipments"), ["x", "x"]);

    plant.run(&["remote", "pause", "berlin"]).done();
    assert_eq!(findings(&plant, &[])[4..], ["ok delivery is paused | to resume it: handfast remote resume berlin"]);
    assert_fails(&plant, &queue, &["would wait here: queue shipments is full", "| at berlin: receive messages, or: "]);
    berlin.run(&["queue", "set", "shipments", "--closed", "sends"]).done();
    assert_fails(&plant, &queue, &["is closed to sends", "handfast queue set shipments --closed none"]);
    assert_eq!(plant.remote("berlin")["state"], "paused");
}

#[test]
fn a_wrong_server_at_the_address_is_named() {
    let (plant, mut berlin) = plant_and_berlin("shipments");
    deliver(&plant);
    berlin.kill();
    assert_fails(&plant, &[], &[&format!("berlin does not answer at {}", berlin.url()), "refused", "start the server"]);

    let mut other = Server::start_at(berlin.address());
    assert_fails(&plant, &[], &["belongs to a different queue manager", "handfast remote adopt berlin"]);
    plant.run(&["remote", "retry", "berlin"]).done();
    until("delivery stops", || plant.remote("berlin")["state"] == "stopped");
    other.kill();
    berlin.start_again();
    assert_fails(&plant, &[], &["delivery is stopped", "handfast remote retry berlin"]);
    plant.run(&["remote", "retry", "berlin"]).done();
    assert!(findings(&plant, &[]).iter().all(|line| line.starts_with("ok ")));

    plant.run(&["remote", "add", "berlin", &plant.url()]).done();
    assert_fails(&plant, &[], &["berlin is this server itself"]);
    let coordinator = Server::start_coordinator();
    plant.run(&["remote", "remove", "berlin"]).done();
    plant.run(&["remote", "add", "berlin", &coordinator.url()]).done();
    assert_fails(&plant, &[], &["this is a coordinator", "correct the address"]);
}

#[test]
fn s7_keys_and_permissions_are_checked_as_in_a_delivery() {
    let fixture = TlsFixture::new();
    fixture.issue("own", "/CN=berlin", "ca", "subjectAltName=IP:127.0.0.1");
    let path = |name: &str| fixture.directory.path().join(name).display().to_string();
    let berlin = Server::start_with(&["--certificate", &path("own.pem"), "--certificate-key", &path("own.key")]);
    let address = berlin.address().to_owned();
    let variables = [("PGPASSFILE", "keys"), ("SSL_CERT_FILE", "ca.pem")].map(|(name, file)| (name.into(), path(file)));
    let plant = Server::start_program(Program { variables: variables.into(), ..Program::with(&[]) });
    let store = |key: &str| fixture.shell(&format!("umask 077; echo '{address}:*:*:{key}' >new; mv new keys"));
    let (key, other_key) = (berlin.add_user(&["plant"]), berlin.add_user(&["other"]));

    plant.run(&["remote", "add", "berlin", &format!("https://{address}#sha256:{}", "0a".repeat(32))]).done();
    assert_fails(&plant, &[], &["the server's fingerprint is sha256:", "handfast remote add berlin URL"]);
    plant.run(&["remote", "add", "berlin", &format!("https://{address}")]).done();
    assert_fails(&plant, &[], &["requires a key", &format!("add the line {address}:handfast:handfast:KEY")]);
    store("s3cret");
    assert!(failure(&plant, &[]).contains("is not hfk_") && !failure(&plant, &[]).contains("s3cret"));
    store(&format!("hfk_{}", "0a".repeat(32)));
    assert_fails(&plant, &[], &["refuses this server's key", "handfast user add"]);
    store(&key);
    assert_eq!(findings(&plant, &[])[3..], ["ok this server is authenticated as user plant"]);

    // Reporting that the queue is closed would reveal that it exists.
    berlin.run(&["queue", "create", "shipments", "--closed", "sends"]).done();
    let [hidden, absent] = ["shipments", "absent"].map(|name| failure(&plant, &["--queue", name]).replace(name, "Q"));
    assert!(hidden == absent && hidden.contains("handfast queue grant Q plant WriteMessage"), "{hidden}\n{absent}");
    berlin.run(&["queue", "grant", "shipments", "plant", "WriteMessage"]).done();
    assert_fails(&plant, &["--queue", "shipments"], &["is closed to sends"]);

    plant.run(&["remote", "retry", "berlin"]).done();
    until("plant attaches", || plant.remote("berlin")["state"] == "connected");
    store(&other_key);
    assert_fails(&plant, &[], &["knows this server as another user"]);

    let watcher = plant.add_user(&["watcher"]);
    plant.run(&["user", "grant", "watcher", "GetProperties"]).done();
    let refused = Run::of(plant.command(&["remote", "test", "berlin"]).env("HANDFAST_KEY", watcher));
    assert!(refused.refused(1).contains("watcher may not test remotes: SetProperties"), "{refused:?}");
}

/// A destination of protocol version 23.
struct OlderServer;

#[tonic::async_trait]
impl Handfast for OlderServer {
    type SessionStream = Pin<Box<dyn Stream<Item = Result<v1::ServerFrames, Status>> + Send>>;

    async fn session(
        &self,
        request: Request<Streaming<v1::ClientFrames>>,
    ) -> Result<Response<Self::SessionStream>, Status> {
        let respond = |frame: v1::ClientFrame| {
            let answer = Answer::Welcome(v1::Welcome { version: 23, ..Default::default() });
            v1::ServerFrame { id: frame.id, reply: Some(v1::Reply { answer: Some(answer) }) }
        };
        let responses = request.into_inner().map(move |message| {
            message.map(|message| v1::ServerFrames { frames: message.frames.into_iter().map(respond).collect() })
        });
        Ok(Response::new(Box::pin(responses)))
    }

    async fn call(&self, _: Request<v1::Request>) -> Result<Response<v1::Reply>, Status> {
        Err(Status::unimplemented("a source uses sessions"))
    }
}

#[test]
fn an_older_destination_is_reported() {
    let (plant, runtime) = (Server::start(), tokio::runtime::Runtime::new().unwrap());
    let listener = runtime.block_on(tokio::net::TcpListener::bind("127.0.0.1:0")).unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let mut server = tonic::transport::Server::builder();
    runtime
        .spawn(server.add_service(HandfastServer::new(OlderServer)).serve_with_incoming(TcpIncoming::from(listener)));
    plant.run(&["remote", "add", "berlin", &url]).done();
    assert_fails(&plant, &[], &["berlin runs a version that is too old", "upgrade berlin"]);
}
