//! Cross-origin protection (S2) against a page in a real browser. `origin_checks.rs` sends the same requests without
//! one.

use std::process::Command;
use std::time::Duration;

use axum::Router;
use axum::response::Html;
use axum::routing::{get, post};
use rustix::process::{Signal, geteuid};
use serde_json::{Value, json};
use tokio::net::TcpListener;
use tokio::sync::mpsc;

use crate::harness::{Run, Running, Server};

/// Chromium with a fresh profile and no access to other hosts.
fn chromium(server: &Server, url: &str) -> Command {
    let mut command = Command::new("chromium");
    command.args(["--headless", "--disable-gpu", "--disable-quic", "--no-first-run", "--disable-sync"]);
    command.args(["--disable-background-networking", "--disable-component-update"]);
    command.arg(
        "--host-resolver-rules=MAP rebound.example 127.0.0.1, MAP * ~NOTFOUND, EXCLUDE localhost, EXCLUDE 127.0.0.1",
    );
    command.arg(format!("--user-data-dir={}", server.path("profile").display()));
    if geteuid().is_root() {
        // It does not start otherwise.
        command.arg("--no-sandbox");
    }
    command.arg(url);
    command
}

#[tokio::test]
#[ignore = "nightly: it starts Chromium"]
async fn nightly_s2_a_foreign_page_in_a_browser_cannot_use_the_server() {
    let server = Server::start();
    let page = include_str!("foreign_page.html").replace("SERVER", server.address());
    let (told, mut reports) = mpsc::channel(1);
    let router = Router::new()
        .route("/", get(async || Html(page)))
        .route("/report", post(async move |report: String| told.send(report).await.unwrap()));
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://localhost:{}/", listener.local_addr().unwrap().port());
    tokio::spawn(async { axum::serve(listener, router).await.unwrap() });

    let browser = Running::start(&mut chromium(&server, &url));
    let report = tokio::time::timeout(Duration::from_secs(60), reports.recv()).await;
    browser.signal(Signal::TERM);
    let output = browser.finish().stderr;
    let report: Value = serde_json::from_str(&report.expect(&output).unwrap()).unwrap();
    let kept = "kept by the browser";
    let expected = json!({"text": "answered", "grpc": kept, "form": "answered", "socket": "refused", "read": kept});
    assert_eq!(report, expected, "{output}");
    let queues = server.run(&["queue", "list", "--output", "json"]).json();
    assert_eq!(queues.as_array().unwrap().len(), 1, "there are others than the dead letters' own: {queues}");
    server.run(&["queue", "create", "orders"]).ok();
}

/// DNS rebinding: the page's host name now resolves to this host, so the browser treats the server as same-origin (S2).
#[test]
#[ignore = "nightly: it starts Chromium"]
fn nightly_s2_a_rebound_name_reads_nothing() {
    let server = Server::start();
    let shown = |host: &str| {
        let (_, port) = server.address().rsplit_once(':').unwrap();
        let url = format!("http://{host}:{port}/metrics");
        Run::of(chromium(&server, &url).arg("--dump-dom")).done().to_owned()
    };
    assert!(shown("127.0.0.1").contains("handfast_"));
    let refused = shown("rebound.example");
    assert!(refused.contains("rebound.example") && !refused.contains("handfast_"), "{refused}");
}
