//! The action `[webhook]`.

use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use handfast_client::{Message, Priority};
use rustls::ServerConfig;
use rustls::pki_types::PrivateKeyDer;

use super::shop::{Answer, Request, Shop, accept_all};
use super::support::{
    Trigger, assert_at_least_once, dead_letters, drain, kill_while_sending, length, orders, receive_all, send_all,
    trigger,
};
use crate::harness::{Run, Server, free_port, sized, until};
use crate::protection::add_keys;

/// `more` continues the section.
pub fn webhook(server: &Server, url: &str, more: &str) -> Command {
    trigger(server, "out.toml", &format!("queue = 'orders'\n[webhook]\nurl = '{url}'\n{more}"))
}

fn status_of_body(request: &Request, _: usize) -> Answer {
    Answer::Status(request.body.parse().unwrap(), format!("no\r\n{}", "such order ".repeat(1_000)))
}

#[test]
fn a_request_has_the_body_the_id_and_the_properties_but_no_header_of_the_senders_making() {
    let (server, shop) = (Server::start().with_queues(&["orders", "done"]), Shop::start(accept_all));
    let message =
        Message::text("tea").label("grün\r\nEvil: 1").priority(Priority::HIGHEST).correlation_id("a\nEvil: 2");
    let headers = [("shop", "north"), ("note", "\r\nEvil: 3"), ("list", "a, evil=4"), ("Evil: 5\r\nx", "")];
    send_all(
        &server,
        "orders",
        [headers.into_iter().fold(message, |message, (name, value)| message.header(name, value))],
    );
    let more = "token_env = 'SHOP_TOKEN'\ncontent_type = 'text/plain'\n[move]\nqueue = 'done'";
    let mut command = webhook(&server, &format!("{}/hooks/hunter2?a=b", shop.url()), more);
    let run = Run::of(command.arg("--until-empty").env("SHOP_TOKEN", "hunter3"));
    assert!(run.done().starts_with("1 message committed"));
    let guarantee = format!("orders to webhook {}: at least once; every try carries the same message id\n", shop.url());
    assert!(run.stderr.starts_with(&guarantee), "{}", run.stderr);

    let [request] = &shop.requests()[..] else { panic!("{:?}", shop.requests()) };
    let moved = server.run(&["peek", "done", "--output", "json"]).json();
    let mut head = request.head.clone();
    head.retain(|line| !line.starts_with("user-agent: handfast/"));
    head.sort();
    let expected = [
        "POST /hooks/hunter2?a=b HTTP/1.1",
        "accept: application/json, */*;q=0.1",
        "authorization: Bearer hunter3",
        "content-length: 3",
        "content-type: text/plain",
        "handfast-header: shop=north",
        "handfast-label: grün  Evil: 1",
        "handfast-priority: 7",
        &format!("host: 127.0.0.1:{}", shop.port),
        &format!("idempotency-key: {}", moved[0]["id"].as_str().unwrap()),
    ];
    assert_eq!((head, request.body.as_str()), (expected.map(str::to_owned).to_vec(), "tea"));
}

#[test]
fn a_webhook_can_post_to_the_http_api() {
    let server = Server::start().with_queues(&["orders", "copies"]);
    send_all(&server, "orders", [Message::text("tea").label("grün").header("shop", "north")]);
    drain(webhook(&server, &format!("{}/v1/queues/copies/messages", server.url()), ""));
    let [copy] = &receive_all(&server, "copies")[..] else { panic!("there is not one copy") };
    assert_eq!(copy.properties, Message::text("tea").label("grün").header("shop", "north").properties);
}

#[test]
fn an_unavailable_destination_counts_no_attempt() {
    let bodies = ["408", "425", "429", "502", "503", "504", "close"];
    let shop = Shop::start(|request, earlier| match (earlier, request.body.as_str()) {
        (0, "close") => Answer::Close,
        (0, _) => status_of_body(request, earlier),
        _ => Answer::Status(204, String::new()),
    });
    let server = orders("1", &bodies);
    let summary = drain(webhook(&server, &shop.url(), ""));
    assert_eq!((&summary["committed"], &summary["failed_attempts"]), (&7.into(), &0.into()));
    assert_eq!(shop.bodies(), bodies.map(|body| [body; 2]).concat());
}

#[test]
fn a_server_error_counts_an_attempt_and_a_client_error_dead_letters_at_once() {
    let (server, shop) = (orders("2", &["500", "400", "422"]), Shop::start(status_of_body));
    drain(webhook(&server, &shop.url(), ""));
    let mut bodies = shop.bodies();
    bodies.sort();
    assert_eq!(bodies, ["400", "422", "500", "500"]);
    let errors: Vec<_> = dead_letters(&server).into_iter().map(|(_, error)| error).collect();
    for status in ["400 Bad Request", "422 Unprocessable Entity", "500 Internal Server Error"] {
        let start = format!("webhook {}: status {status}: no  such order", shop.url());
        assert!(errors.iter().any(|error| error.starts_with(&start) && error.len() <= 2048), "{errors:?}");
    }
}

#[test]
fn a_conflict_is_retried_only_if_an_earlier_request_may_be_in_progress() {
    let shop = Shop::start(|request, earlier| match (request.body.as_str(), earlier) {
        ("slow", 0) => Answer::Silence,
        ("proxied", 0) => Answer::Status(504, String::new()),
        (_, 0..3) => Answer::Status(409, String::new()),
        _ => accept_all(request, earlier),
    });
    let server = orders("5", &["slow", "proxied", "conflicting"]);
    drain(trigger(&server, "out.toml", &format!("queue = 'orders'\ntimeout = '2s'\nwebhook.url = '{}'", shop.url())));
    assert_eq!(server.bodies("dead-letter"), ["conflicting"]);
}

#[test]
fn retry_after_holds_back_all_workers_and_the_next_run() {
    let shop = Shop::start(|request, earlier| match earlier {
        0 => Answer::RetryAfter("1"),
        1 => Answer::RetryAfter("Fri, 01 Jan 2100 00:00:00 GMT"),
        _ => accept_all(request, earlier),
    });
    let (server, began) = (orders("1", &["tea"]), std::time::Instant::now());
    let mut command = webhook(&server, &shop.url(), "");
    let mut first = Trigger::start(command.args(["--workers", "3"]));
    first.until_logged("is stalled");
    assert!(began.elapsed() >= Duration::from_secs(1));
    first.terminate();
    let mut second = Trigger::start(&mut command);
    second.until_logged("has asked for a pause");
    std::thread::sleep(Duration::from_millis(300));
    assert_eq!(shop.count(), 2);
}

#[test]
fn own_headers_are_sent_and_their_secrets_stay_out_of_the_log_and_the_dead_letter() {
    let (server, shop) = (orders("1", &["tea"]), Shop::start(|_, _| Answer::Status(400, "not hunter2".to_owned())));
    let run = |more| Run::of(webhook(&server, &shop.url(), more).arg("--until-empty").env("LOGIN", "Basic hunter2"));
    for (more, expected) in [
        ("headers.Content-Length = '1'", "is reserved"),
        ("headers = { a = '1', A = '2' }", "is set twice"),
        ("headers.'a b' = '1'", "is not the name of a header"),
        ("headers.a = \"1\\r\\nEvil: 1\"", "has a line break"),
        ("headers.Authorization = 'Basic hunter2'", "put this header into headers_env"),
        ("headers_env.a = 'UNSET_VARIABLE'", "is not set"),
        ("token_env = 'LOGIN'\nheaders_env.Authorization = 'LOGIN'", "remove one of the two"),
    ] {
        let refused = run(more);
        assert!(refused.stderr.contains(expected) && !refused.stderr.contains("hunter2"), "{refused:?}");
    }
    let sent = run("headers.User-Agent = 'shop'\nheaders_env.Authorization = 'LOGIN'");
    let request = &shop.requests()[0];
    assert_eq!(["user-agent", "authorization"].map(|name| request.header(name).unwrap()), ["shop", "Basic hunter2"]);
    assert!(!sent.stderr.contains("hunter2") && dead_letters(&server)[0].1.ends_with("not [secret]"), "{sent:?}");
}

#[test]
fn a_timeout_counts_an_attempt() {
    let (server, shop) = (orders("2", &["tea"]), Shop::start(|_, _| Answer::Silence));
    let text = format!("queue = 'orders'\ntimeout = '100ms'\nwebhook.url = '{}'", shop.url());
    drain(trigger(&server, "out.toml", &text));
    let error = format!("webhook {}: no response within the timeout of 100ms", shop.url());
    assert_eq!(dead_letters(&server), [(2, error)]);
}

#[test]
fn a_refused_address_or_token_stops_the_trigger_and_the_message_stays() {
    let server = orders("1", &["tea"]);
    let shop = Shop::start(|request, earlier| {
        let answer = format!("{} is wrong for {}", request.header("authorization").unwrap(), request.head[0]);
        Answer::Status([302, 401, 403, 404, 405, 407, 415][earlier], answer)
    });
    for status in ["302 Found (redirects are not", "401", "403", "404", "405", "407", "415"] {
        let url = format!("{}/hunter3?key=hunter4", shop.url());
        let run = Run::of(webhook(&server, &url, "token_env = 'SHOP_TOKEN'").env("SHOP_TOKEN", "hunter2"));
        let error = run.refused(1);
        assert!(error.contains(&format!("status {status}")) && error.contains("Bearer [secret] is wrong"), "{error}");
        assert!(error.contains("POST [secret]?[secret] HTTP") && !run.stderr.contains("hunter"), "{error}");
    }
    assert_eq!(server.run(&["peek", "orders", "--output", "json"]).json()[0]["attempts"], 0);
}

#[test]
fn one_message_that_is_not_found_blocks_no_queue() {
    let (server, shop) = (orders("1", &["404", "200"]), Shop::start(status_of_body));
    assert!(Run::of(&mut webhook(&server, &shop.url(), "")).refused(1).contains("handfast queue reject orders"));
    server.run_line("trigger reject orders").done();
    assert_eq!(server.bodies("dead-letter"), ["404"]);

    let mut running = Trigger::start(&mut webhook(&server, &shop.url(), ""));
    send_all(&server, "orders", ["403", "409"].map(Message::text));
    running.until_logged("orders is stalled");
    running.terminate();

    for (wrong, error) in [("statuses.4xx = 'wait'", "is not a status"), ("statuses.404 = 'skip'", "a status means")] {
        assert!(Run::of(&mut webhook(&server, &shop.url(), wrong)).stderr.contains(error), "{wrong}");
    }
    assert_eq!(drain(webhook(&server, &shop.url(), "statuses = { 403 = 'reject', 409 = 'commit' }"))["committed"], 1);
    assert_eq!(server.bodies("dead-letter"), ["404", "403"]);
}

#[test]
fn the_trigger_waits_for_a_destination_that_is_away_and_stops_while_it_waits() {
    let (server, port) = (orders("1", &["tea"]), free_port());
    let mut command = webhook(&server, &format!("http://127.0.0.1:{port}"), "");
    let mut stopped = Trigger::start(&mut command);
    stopped.until_logged("cannot connect");
    stopped.terminate();
    let mut waiting = Trigger::start(&mut command);
    waiting.until_logged("cannot connect");
    std::thread::sleep(sized(Duration::ZERO, Duration::from_secs(60)));
    let shop = Shop::start_at(port, None, accept_all);
    waiting.until_logged("working again");
    assert_eq!((shop.bodies(), length(&server, "orders"), dead_letters(&server)), (vec!["tea".into()], 0, vec![]));
}

#[test]
fn an_empty_token_file_makes_the_trigger_wait() {
    let (server, shop) = (orders("1", &["tea"]), Shop::start(accept_all));
    std::fs::write(server.path("token"), "").unwrap();
    let mut waiting = Trigger::start(&mut webhook(&server, &shop.url(), "token_file = 'token'"));
    waiting.until_logged("retrying");
    std::fs::write(server.path("token"), "hunter2").unwrap();
    waiting.until("the message is posted", || shop.count() == 1);
}

#[test]
fn a_full_queue_delays_the_request() {
    let (server, shop) = (orders("1", &["tea"]), Shop::start(accept_all));
    server.run(&["queue", "create", "done", "--quota-messages", "1"]).ok();
    server.run(&["send", "done", "earlier"]).ok();
    let mut waiting = Trigger::start(&mut webhook(&server, &shop.url(), "[send]\nqueue = 'done'"));
    waiting.until_logged("retrying");
    assert_eq!(shop.count(), 0);
    server.run(&["receive", "done"]).ok();
    waiting.until("the message is sent on", || server.bodies("done") == ["tea"]);
    assert_eq!(shop.count(), 1);
}

#[test]
fn https_trusts_only_the_authority_of_ca_file() {
    let server = orders("1", &["tea"]);
    let [ours, other] = [(); 2].map(|()| rcgen::generate_simple_self_signed(["localhost".to_owned()]).unwrap());
    let key = PrivateKeyDer::try_from(ours.signing_key.serialize_der()).unwrap();
    let config = ServerConfig::builder_with_provider(handfast_tls::provider()).with_safe_default_protocol_versions();
    let config = config.unwrap().with_no_client_auth().with_single_cert(vec![ours.cert.der().clone()], key).unwrap();
    let shop = Shop::start_at(0, Some(Arc::new(config)), accept_all);
    let mut command = webhook(&server, &format!("https://localhost:{}", shop.port), "ca_file = 'ca.pem'");

    std::fs::write(server.path("ca.pem"), other.cert.pem()).unwrap();
    let mut trigger = Trigger::start(&mut command);
    trigger.until_logged("invalid peer certificate");
    assert_eq!(shop.count(), 0);

    // Editors on Windows write a byte order mark.
    std::fs::write(server.path("ca.pem"), format!("\u{feff}{}", ours.cert.pem())).unwrap();
    until("the running trigger trusts the new authority", || shop.count() > 0);
    trigger.terminate();
    assert_eq!(shop.bodies(), ["tea"]);
}

#[test]
fn s24_the_answer_to_a_decrypted_message_stays_out_of_its_dead_letter() {
    let server = orders("1", &[]);
    let shop = Shop::start(|request, _| Answer::Status(400, format!("{} is too much", request.body)));
    add_keys(&server);
    for more in ["", "[decrypt]\nkeys = ['payroll.key']"] {
        server.run(&["send", "orders", "salary", "--encrypt-to", "payroll.pub"]).ok();
        drain(webhook(&server, &shop.url(), more));
    }
    assert_eq!(shop.bodies(), ["salary"]);
    let [(_, first), (_, second)] = &dead_letters(&server)[..] else { panic!("{:?}", dead_letters(&server)) };
    assert!(first.contains("add [decrypt]") && second.ends_with("only its log has the reason"), "{first}; {second}");
}

#[test]
fn kills_lose_no_request_and_repeat_at_most_one_each() {
    let (server, shop) = (Server::start().with_queues(&["orders"]), Shop::start(accept_all));
    let sizes = sized((3, 60), (100, 10_000));
    kill_while_sending(&server, webhook(&server, &shop.url(), ""), sizes, || shop.count());
    let pair = |request: Request| (request.header("idempotency-key").unwrap().to_owned(), request.body);
    assert_at_least_once(shop.requests().into_iter().map(pair).collect(), sizes);
}
