//! The Prometheus endpoint `/metrics`.

use std::time::Duration;

use handfast_client::{Blame, Handfast};
use handfast_temp_mariadb::MariadbServer;
use handfast_temp_postgres::{Options, PostgresServer};
use rustix::process::Signal;

use crate::harness::{Server, http_get, until};

/// The metric names of the first release, which dashboards rely on.
const FIRST: [&str; 57] = [
    "handfast_active_bytes",
    "handfast_active_bytes_limit",
    "handfast_branches_active",
    "handfast_branches_active_limit",
    "handfast_branches_in_doubt",
    "handfast_branches_in_doubt_oldest_seconds",
    "handfast_branches_prepared",
    "handfast_calls_open",
    "handfast_calls_open_limit",
    "handfast_disk_free_bytes",
    "handfast_disk_reserve_bytes",
    "handfast_entries_in_flight",
    "handfast_locked_messages",
    "handfast_log_disk_bytes",
    "handfast_log_disk_bytes_limit",
    "handfast_log_memory_bytes",
    "handfast_log_memory_bytes_limit",
    "handfast_log_unflushed_bytes",
    "handfast_log_unflushed_bytes_limit",
    "handfast_memory_bytes",
    "handfast_message_bytes",
    "handfast_messages",
    "handfast_queue_bytes",
    "handfast_queue_in_doubt",
    "handfast_queue_locked",
    "handfast_queue_messages",
    "handfast_queue_waiting_receives",
    "handfast_queues",
    "handfast_ready_bytes",
    "handfast_selector_bytes",
    "handfast_ready_bytes_limit",
    "handfast_ready_windows",
    "handfast_ready_windows_limit",
    "handfast_recovered_branches",
    "handfast_recovered_log_entries",
    "handfast_recovered_transactions",
    "handfast_requested_bytes",
    "handfast_requested_bytes_limit",
    "handfast_resource_attached",
    "handfast_sessions",
    "handfast_staged_bodies",
    "handfast_staged_bodies_limit",
    "handfast_staged_bytes",
    "handfast_staged_bytes_limit",
    "handfast_store_cache_bytes",
    "handfast_store_cache_bytes_limit",
    "handfast_store_disk_bytes",
    "handfast_store_disk_bytes_limit",
    "handfast_store_keys",
    "handfast_store_memtable_bytes",
    "handfast_store_memtable_bytes_limit",
    "handfast_transactions_in_doubt",
    "handfast_transactions_in_doubt_oldest_seconds",
    "handfast_transactions_open",
    "handfast_transactions_open_limit",
    "handfast_waiting_receives",
    "handfast_waiting_receives_limit",
];

pub fn assert_has(page: &str, lines: &[&str]) {
    for line in lines {
        assert!(page.contains(&format!("\n{line}\n")), "{line} is missing in {page}");
    }
}

/// A message that is received, and one whose consumer fails until it is a dead letter.
async fn work(url: &str) {
    let handfast = Handfast::connect(url).await.unwrap();
    let (transaction, _) = handfast.begin_receive("orders", Duration::ZERO).await.unwrap().unwrap();
    transaction.commit().await.into_result().unwrap();
    for _ in 0..2 {
        let (transaction, _) = handfast.begin_receive("orders", Duration::from_secs(10)).await.unwrap().unwrap();
        transaction.rollback(Blame::Message { error: "no".to_owned() }).await.unwrap();
    }
    assert!(handfast.begin_receive("shipments", Duration::ZERO).await.unwrap().is_none(), "nothing has begun there");
}

#[test]
fn counters_count_events_since_startup() {
    let mut server = Server::start();
    server.run(&["queue", "create", "orders", "--max-attempts", "2"]).ok();
    server.run(&["queue", "create", "shipments"]).ok();
    server.run_with(&["send", "orders", "--lines"], b"1\n2\n").ok();
    tokio::runtime::Runtime::new().unwrap().block_on(work(&server.url()));
    // A rollback is answered before its attempt is counted.
    until("the message is dead-lettered", || server.queue("dead-letter")["messages"] == 1);

    let page = http_get(server.address(), "/metrics");
    for name in FIRST {
        assert!(page.contains(&format!("\n# TYPE {name} gauge\n")), "{name} is missing in {page}");
    }
    assert_has(
        &page,
        &[
            "# TYPE handfast_messages_sent_total counter",
            "handfast_messages_sent_total 2",
            "handfast_messages_received_total 1",
            "handfast_failed_attempts_total 2",
            "handfast_messages_dead_lettered_total{reason=\"MaxAttempts\"} 1",
            "handfast_messages_dead_lettered_total{reason=\"Rejected\"} 0",
            "handfast_transactions_committed_total 1",
            "handfast_transactions_rolled_back_total 2",
            "handfast_queue_sent_total{queue=\"orders\"} 2",
            "handfast_queue_sent_total{queue=\"shipments\"} 0",
            "handfast_queue_dead_lettered_total{queue=\"orders\",reason=\"MaxAttempts\"} 1",
            "# TYPE handfast_queue_oldest_message_seconds gauge",
            "handfast_queue_oldest_message_seconds{queue=\"shipments\"} 0",
            "# TYPE handfast_commit_seconds histogram",
            "handfast_commit_seconds_count 1",
            "# TYPE handfast_forced_write_seconds histogram",
            &format!("handfast_build_info{{version=\"{}\"}} 1", env!("CARGO_PKG_VERSION")),
            &format!("handfast_feature_level {}", handfast_state_machine::limits::FEATURE_LEVEL),
        ],
    );
    assert!(
        page.contains("\nhandfast_start_time_seconds 1") && !page.contains("handfast_forced_write_seconds_count 0")
    );

    // Replaying the log at startup does not increment the counters.
    server.restart();
    let page = http_get(server.address(), "/metrics");
    assert_has(&page, &["handfast_messages_sent_total 0", "handfast_queue_messages{queue=\"dead-letter\"} 1"]);
}

#[test]
fn scheduled_and_journaled_messages_are_counted_apart() {
    let server = Server::start();
    server.run(&["queue", "create", "orders", "--journal", "30d"]).ok();
    server.run(&["send", "orders", "now"]).ok();
    server.run(&["receive", "orders"]).ok();
    server.run_with(&["send", "orders", "--lines", "--after", "1h"], b"1\n2\n").ok();
    assert_has(
        &http_get(server.address(), "/metrics"),
        &[
            "handfast_queue_messages{queue=\"orders\"} 0",
            "handfast_queue_scheduled{queue=\"orders\"} 2",
            "handfast_queue_journaled{queue=\"orders\"} 1",
            "handfast_messages_scheduled 2",
            "handfast_messages_journaled 1",
        ],
    );
    let page = http_get(server.address(), "/queue?name=orders");
    assert!(page.contains("<dt>Scheduled</dt><dd>2<") && page.contains("<dt>Journaled</dt><dd>1<"), "{page}");
    assert!(page.contains("No messages are available yet"), "{page}");
}

/// Waits until metrics, console and log agree on whether these resources are available.
fn await_resources(server: &Server, names: &[&str], is_up: bool) {
    for name in names {
        let series = format!("\nhandfast_resource_attached{{resource=\"{name}\"}} {}\n", u8::from(is_up));
        until(&series, || http_get(server.address(), "/metrics").contains(&series));
        let line = format!("resource {name} is {}", if is_up { "available again" } else { "unavailable: " });
        until(&line, || server.log().contains(&line));
        assert_eq!(http_get(server.address(), "/").contains(&format!("{name} is unavailable")), !is_up);
    }
}

#[test]
fn an_idle_database_that_is_gone_is_reported() {
    let server = Server::start();
    server.run(&["resource", "add", "ledger", "--sqlite", "ledger.db"]).done();
    until("it is attached", || server.run(&["resource", "list", "--output", "json"]).json()[0]["attached"] == true);
    std::fs::rename(server.path("ledger.db"), server.path("moved.db")).unwrap();
    await_resources(&server, &["ledger"], false);
}

#[test]
#[ignore = "nightly: it waits for heartbeats and timeouts"]
fn nightly_each_outage_and_each_return_shows_while_the_server_is_idle() {
    let (server, other) = (Server::start(), Server::start());
    let (mut postgres, mut mariadb) =
        (PostgresServer::start(Options::default()).unwrap(), MariadbServer::start(&[]).unwrap());
    let mut two_phase = PostgresServer::start(Options::default()).unwrap();
    server.run(&["resource", "add", "marker", "--postgres", &postgres.url()]).done();
    server.run(&["resource", "add", "prepared", "--postgres", &two_phase.url(), "--two-phase"]).done();
    server.run(&["resource", "add", "maria", "--database", &mariadb.url()]).done();
    server.run(&["resource", "add", "service", "--service", &other.url()]).done();
    server.run(&["remote", "add", "berlin", &other.url()]).done();
    let connected = |value: u8| {
        let series = format!("handfast_remote_connected{{remote=\"berlin\"}} {value}\n");
        until(&series, || http_get(server.address(), "/metrics").contains(&series));
    };
    connected(1);
    let names = ["marker", "prepared", "maria", "service"];

    postgres.kill();
    two_phase.kill();
    mariadb.kill();
    // Its connections stay open but stop responding.
    other.signal(Signal::STOP);
    await_resources(&server, &names, false);
    connected(0);
    until("the remote is in the log", || server.log().contains("remote berlin is unreachable: "));
    assert!(http_get(server.address(), "/").contains("The remote berlin is unreachable"));

    postgres.restart().unwrap();
    two_phase.restart().unwrap();
    mariadb.restart().unwrap();
    other.signal(Signal::CONT);
    await_resources(&server, &names, true);
    connected(1);
    until("its return is in the log", || server.log().contains("remote berlin is available again"));
    assert!(!http_get(server.address(), "/").contains("alerts\">"), "nothing is left to report");

    // The open sessions keep responding.
    postgres.psql("ALTER SYSTEM SET default_transaction_read_only = on").unwrap();
    postgres.psql("SELECT pg_reload_conf()").unwrap();
    mariadb.sql("SET GLOBAL read_only = 1").unwrap();
    await_resources(&server, &["maria", "marker"], false);
}
