//! Standby members (P153, P154), and the commands of `docs/operations/standby.md` as written.

use std::fs;
use std::io::{Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread::{sleep, spawn};
use std::time::Duration;

use handfast_temp_postgres::{Options, PostgresServer};
use handfast_test_disks::or_skip;
use rustix::process::Signal;

use super::Cluster;
use super::hosts::Hosts;
use super::operator::Operator;
use crate::harness::{Server, free_address, handfast, http_get, until};

const PAGE: &str = include_str!("../../../docs/operations/standby.md");

const TRIGGER: &str = r#"queue = "orders"
database = { resource = "shop", statements = ["insert into booking values (:id)"] }
send = { queue = "shipments" }"#;

const BOOK: &str = "handfast trigger run book.toml --until-empty";
const SERVE: &str = "exec handfast serve --data /srv/handfast --listen 0.0.0.0:1801";

fn block(language: &str) -> &'static str {
    PAGE.split_once(&format!("```{language}\n")).unwrap().1.split_once("```").unwrap().0.trim()
}

fn send(first: u32, last: u32) -> String {
    format!(r#"seq -f '{{"id":%g}}' {first} {last} | handfast send orders --lines"#)
}

/// A database that all hosts reach by its socket, and its URL.
fn shared_database() -> (PostgresServer, String) {
    let extra = vec![("unix_socket_directories".to_owned(), ".".to_owned())];
    let postgres = PostgresServer::start(Options { extra, ..Options::default() }).unwrap();
    postgres.psql("create table booking (id int)").unwrap();
    let url = postgres.url().replace("127.0.0.1", &postgres.psql("show data_directory").unwrap().replace('/', "%2F"));
    (postgres, url)
}

#[test]
fn the_page_leads_from_a_lost_site_to_a_running_standby() {
    let Some(hosts) = or_skip("the page about standbys", Hosts::create(&["alpha", "omega"])) else { return };
    let mut operator = Operator::new(hosts, PAGE);
    let (postgres, url) = shared_database();
    for (host, name, text) in [("alpha", "book", TRIGGER), ("omega", "book", TRIGGER), ("omega", "held", block("toml"))]
    {
        fs::write(operator.hosts.srv(host).join(format!("{name}.toml")), text).unwrap();
    }
    operator.serve("alpha", "alpha", SERVE);
    let queues = "handfast queue create orders; handfast queue create shipments";
    operator.run("alpha", &format!("{queues}; handfast resource add shop --postgres {url}")).done();
    operator.next("user add joiner");
    let as_client = operator.exports.join("\n");
    operator.next("--standby");
    until("the standby is ready", || operator.run("omega", "handfast health").code == Some(0));
    assert!(operator.next("member list").contains("omega:1801  standby"));
    operator.run("alpha", &[&send(1, 10), BOOK, &send(11, 20)].join("\n")).done();
    // A backup at the standby waits until that has caught up. This one also crosses the network.
    let at_omega = as_client.replace("alpha", "omega");
    operator.run("alpha", &format!("{at_omega}\nhandfast backup - | handfast restore --data restored")).done();
    operator.stop("omega", Signal::KILL);
    operator.run("alpha", &[&send(21, 25), BOOK, &send(26, 30)].join("\n")).done();
    operator.stop("alpha", Signal::KILL);

    assert!(operator.next("member recover").contains("The log of omega ends at 2"));
    operator.next("handfast serve");
    let is_refused =
        |operator: &Operator, host| operator.run(host, "handfast resource list").text().contains("resource adopt");
    until("omega has a verdict", || operator.run("omega", "handfast resource list").text().contains("lacks"));
    assert!(operator.next("resource list").contains(block("text").trim()));
    operator.next("resource adopt");
    operator.next("held.toml");

    operator.serve("alpha", "alpha", SERVE);
    until("the old site is locked out", || is_refused(&operator, "alpha"));
    operator.run("alpha", &format!("{at_omega}\n{}", send(31, 31))).done();
    operator.run("omega", BOOK).done();
    let rows = Vec::from_iter((1..=25).chain([31]).map(|id| id.to_string()));
    assert_eq!(postgres.psql("select id from booking order by id").unwrap(), rows.join("\n"));
    let shipments = operator.run("omega", "handfast peek shipments --count 100 --output json").json();
    let bodies = Vec::from_iter(shipments.as_array().unwrap().iter().map(|each| each["body"].as_str().unwrap()));
    assert_eq!(bodies, Vec::from_iter((1..=20).chain([31]).map(|id| format!(r#"{{"id":{id}}}"#))));

    return_to_the_first_site(&mut operator, &at_omega);
    let rows = [rows.join("\n"), "32".to_owned()].join("\n");
    assert_eq!(postgres.psql("select id from booking order by id").unwrap(), rows);
    assert!(operator.blocks.is_empty(), "{:?} were not run", operator.blocks);
}

/// Order 32 is sent just before the switch, and booked after it.
fn return_to_the_first_site(operator: &mut Operator, at_omega: &str) {
    operator.stop("alpha", Signal::KILL);
    fs::remove_dir_all(operator.hosts.srv("alpha").join("handfast")).unwrap();
    operator.serve("alpha", "alpha", &format!("{at_omega}\n{SERVE} --join \"$HANDFAST_SERVER\" --standby"));
    until("the standby is ready", || operator.run("alpha", "handfast health").code == Some(0));
    operator.run("omega", &send(32, 32)).done();
    operator.stop("omega", Signal::TERM);
    operator.stop("alpha", Signal::TERM);
    let shown = operator.next("--show");
    let ends = Vec::from_iter(shown.lines().map(|line| line.split_once(", entry ").unwrap().1.split('.').next()));
    assert!(ends.len() == 2 && ends[0] == ends[1], "{shown}");
    operator.run("alpha", "handfast member recover --data /srv/handfast --yes").done();

    operator.next("--wait-for-standby");
    until("commits wait", || operator.run("alpha", "handfast status").text().contains("waited for a standby"));
    operator.stop("alpha", Signal::TERM);
    operator.serve("alpha", "alpha", SERVE);
    until("the database is adopted", || operator.run("alpha", "handfast resource adopt shop").code == Some(0));
    operator.run("alpha", BOOK).done();
}

/// Returns an address that leads to `target`. Each direction of a connection carries up to `window` bytes in 25 ms.
fn distant(target: String, window: &Arc<AtomicUsize>) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let window = Arc::clone(window);
    let delay = move |mut from: TcpStream, mut to: TcpStream| {
        let mut buffer = vec![0; 1 << 20];
        while let Ok(length @ 1..) = from.read(&mut buffer) {
            let forward = |part| {
                sleep(Duration::from_millis(25));
                to.write_all(part)
            };
            if buffer[..length].chunks(window.load(Ordering::Relaxed)).try_for_each(forward).is_err() {
                break;
            }
        }
        to.shutdown(Shutdown::Both).ok();
    };
    spawn(move || {
        for near in listener.incoming().flatten() {
            let Ok(far) = TcpStream::connect(&target) else { continue };
            for (from, to) in [(near.try_clone().unwrap(), far.try_clone().unwrap()), (far, near)] {
                let delay = delay.clone();
                spawn(move || delay(from, to));
            }
        }
    });
    address
}

/// Returns the standby, and the window of the link to it.
fn add_distant_standby(cluster: &Cluster) -> (Server, Arc<AtomicUsize>) {
    let (listen, window) = (free_address(), Arc::new(AtomicUsize::new(1 << 20)));
    let program = cluster.program("z", &["--standby", "--member-address", &distant(listen.clone(), &window)]);
    let standby = Server::launch(program, tempfile::tempdir().unwrap(), &listen, None);
    cluster.compare();
    (standby, window)
}

#[test]
fn a_standby_on_a_slow_link_is_reported_and_catches_up() {
    let cluster = Cluster::single(handfast);
    cluster[0].run_all(&["queue create orders"]);
    let (_standby, window) = add_distant_standby(&cluster);
    window.store(500, Ordering::Relaxed);
    // This entry takes longer than any timeout between members.
    let mut body = vec![0; 400_000];
    fastrand::fill(&mut body);
    cluster[0].run_with(&["send", "orders"], &body).ok();
    cluster
        .until("the status names the standby", || cluster[0].run_line("status").text().contains("z makes no progress"));
    cluster.until("it has caught up", || cluster.list().iter().all(|row| row["state"] == "ok" && row["behind"] == 0));
}

fn is_locked_out(server: &Server) -> bool {
    server.run_line("resource list").text().contains("resource adopt shop")
}

#[test]
fn p154_a_distant_standby_never_votes_and_its_promotion_locks_out_the_old_site() {
    let (postgres, mut cluster) = (PostgresServer::start(Options::default()).unwrap(), Cluster::single(handfast));
    cluster[0].run_all(&["queue create orders", &format!("resource add shop --postgres {}", postgres.url())]);
    let (mut standby, _) = add_distant_standby(&cluster);
    assert!(cluster[0].run_line("member lead z").refused(1).contains("it is a standby"));
    assert!(!cluster[0].run_line("status").ok().contains("no redundancy"));
    cluster.grow();
    assert_eq!(cluster.list()[3]["role"], "standby");

    // The first member holds the lock that a promoted standby needs. The other two are a quorum without the standby.
    cluster[0].stop(Signal::TERM);
    standby.signal(Signal::STOP);
    let leader = &cluster[cluster.leader()];
    leader.run_line("send orders unreplicated").ok();
    cluster.until("the metric shows what the standby lacks", || {
        let metrics = http_get(leader.address(), "/metrics");
        let behind =
            metrics.lines().find_map(|line| line.strip_prefix(r#"handfast_member_behind_seconds{member="z"} "#));
        behind.is_some_and(|seconds| seconds.parse::<f64>().unwrap() > 0.5)
    });
    cluster.until("the leader uses the database", || leader.run_line("resource test shop").code == Some(0));

    standby.kill();
    cluster.until("the status names both problems", || {
        let status = leader.run_line("status");
        status.text().contains("no redundancy") && status.text().contains("standby z is unreachable")
    });
    standby.run_line("member recover --data data --yes").done();
    let promoted = standby.restart_with(&[]);
    until("the database is adopted", || promoted.run_line("resource adopt shop").code == Some(0));
    cluster.until("the running leader is locked out", || is_locked_out(leader));
    assert!(promoted.bodies("orders").is_empty() && !is_locked_out(&promoted));

    cluster[1].kill();
    cluster[1].program.flags.push("--standby".to_owned());
    cluster[1].spawn_again();
    assert!(cluster[1].wait_for_refusal().contains("did not join as a standby"));
}

#[test]
#[ignore = "waits for several health checks"]
fn nightly_p154_a_site_that_is_cut_off_attaches_its_database_again() {
    let (mut postgres, cluster) = (PostgresServer::start(Options::default()).unwrap(), Cluster::single(handfast));
    cluster.run(&["resource", "add", "shop", "--postgres", &postgres.url()]).done();
    let epochs_ended = || cluster[0].log().matches("attaching the resources again").count();
    drop(add_distant_standby(&cluster));
    sleep(Duration::from_secs(6));
    assert_eq!(epochs_ended(), 0, "an absent standby alone disturbs nobody");
    postgres.kill();
    cluster.until("the leader has noticed", || epochs_ended() > 0);
    sleep(Duration::from_secs(11));
    postgres.restart().unwrap();
    cluster.until("it uses the database again", || cluster[0].run_line("resource test shop").code == Some(0));
    assert_eq!(epochs_ended(), 1);
}
