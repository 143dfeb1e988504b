//! Requests, replies and temporary queues, on one server and between two.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use handfast_client::{Blame, Handfast, Message, QueueSettings, ReplyError, RequestOptions, SendOptions};
use serde_json::{Value, json};
use tokio::runtime::Runtime;

use crate::cli::way_back::{start_berlin, start_plant};
use crate::connectors::support::trigger;
use crate::harness::{Run, Running, Server, sized, until};
use crate::http::{receive, request, request_with};

const WAIT: Duration = Duration::from_secs(60);

/// A trigger that replies with the request's body.
pub const ECHO: &str = "queue = 'prices'\n[reply]\n";

fn with_prices() -> Server {
    let server = Server::start().with_queues(&["prices"]);
    server.run(&["queue", "create", "replies", "--order", "correlation"]).done();
    server
}

/// The names of the queues that begin like a temporary one.
fn temporaries(server: &Server) -> Vec<String> {
    let queues = server.run(&["queue", "list", "--output", "json"]).json();
    let names = queues.as_array().unwrap().iter().map(|queue| queue["name"].as_str().unwrap().to_owned());
    names.filter(|name| name.starts_with("tmp.")).collect()
}

fn dead_letters(server: &Server, field: &str) -> Value {
    let letters = server.run(&["dead-letter", "list", "--output", "json"]).json();
    letters.as_array().unwrap().iter().map(|letter| letter[field].clone()).collect()
}

#[test]
fn a_request_ends_with_its_reply_its_failure_or_its_wait() {
    let server = with_prices();
    let late = server.run(&["request", "prices", "late", "--wait", "100ms"]);
    assert!(late.code == Some(3) && late.stderr.contains("may still be processed"), "{}", late.stderr);
    until("the request is dropped", || server.queue("prices")["messages"] == 0);

    let caller = Running::start(&mut server.command(&["request", "prices", "x", "--wait", "60s"]));
    let (_, transaction) = receive(&server, "prices");
    assert_eq!(server.queue(&temporaries(&server).pop().unwrap())["name"].as_str().unwrap().len(), 36);
    request(&server, &format!("DELETE /v1/transactions/{transaction}"), r#"{"blame": "reject", "error": "no"}"#);
    assert!(caller.finish().refused(1).contains("failed with Rejected"));

    let _responder = Running::start(&mut trigger(&server, "echo.toml", ECHO));
    let large = "0123456789".repeat(60_000);
    assert!(server.run_with(&["request", "prices", "--wait", "60s"], large.as_bytes()).done().trim_end() == large);
    until("no temporary queue is left", || temporaries(&server).is_empty());
    assert_eq!(dead_letters(&server, "body"), json!(["x"]));
}

#[test]
fn a_durable_request_waits_for_a_responder_that_runs_later() {
    let mut server = with_prices();
    let call = ["request", "prices", "7", "--reply-to", "replies", "--once", "quote-7", "--wait"];
    let first = server.run(&[&call[..], &["0s"]].concat());
    assert!(first.code == Some(3) && first.stderr.contains("handfast receive replies --key "), "{}", first.stderr);
    server.restart();
    Run::of(trigger(&server, "echo.toml", ECHO).arg("--until-empty")).done();
    assert_eq!(server.run(&[&call[..], &["60s"]].concat()).done(), "7\n");
    assert_eq!([&server.queue("prices")["arrived"], &server.queue("replies")["messages"]], [1, 0]);
}

#[test]
fn a_request_that_could_not_work_is_refused_before_it_is_sent() {
    let server = with_prices();
    let refused =
        |flags: &[&str], code| server.run(&[&["request", "prices", "x"], flags].concat()).refused(code).to_owned();
    assert!(refused(&["--reply-to", "prices"], 1).contains("create it with --order correlation"));
    assert!(refused(&["--reply-to", "absent"], 1).contains("queue absent does not exist"));
    assert!(refused(&["--once", "a"], 2).contains("--reply-to"));
    assert!(refused(&["--wait", "0s"], 1).contains("needs a wait"));
    assert!(refused(&["--correlation-id", "a"], 2).contains("--correlation-id"));
    let in_transaction = request_with(&server, "POST /v1/queues/prices/request", "handfast-transaction: 1\r\n", b"x");
    assert!(in_transaction.refused(400).1.contains("would never leave"));
    assert_eq!(server.queue("prices")["arrived"], 0);
}

#[test]
fn http_has_both_sides_of_a_request() {
    let server = with_prices();
    let late = request(&server, "POST /v1/queues/prices/request?wait=1ms&reply_to=replies", "late");
    assert_eq!(late.status, 204);
    let answer = |body: &str| {
        let (_, transaction) = receive(&server, "prices");
        let status = request(&server, &format!("POST /v1/transactions/{transaction}/reply"), body).status;
        request(&server, &format!("POST /v1/transactions/{transaction}/commit"), "");
        status
    };
    assert_eq!(answer("at last"), 201);
    assert_eq!(
        server.run(&["receive", "replies", "--key", late.header("handfast-request-id").unwrap()]).done(),
        "at last\n"
    );

    std::thread::scope(|scope| {
        let caller = scope.spawn(|| request(&server, "POST /v1/queues/prices/request?wait=60s", "7"));
        assert_eq!(answer("9.90"), 201);
        assert_eq!(caller.join().unwrap().json()["body"], "9.90");
    });
    server.run(&["send", "prices", "no response queue"]).done();
    assert_eq!(answer("unheard"), 204);
    until("no temporary queue is left", || temporaries(&server).is_empty());
}

#[test]
fn a_client_shares_one_queue_between_its_requests_until_one_is_unanswered() {
    let (mut server, runtime) = (with_prices(), Runtime::new().unwrap());
    let client = runtime.block_on(Handfast::connect(&server.url())).unwrap();
    let call = |body: u64, wait| {
        let client = client.clone();
        runtime.spawn(async move { client.request("prices", Message::text(body.to_string()), wait).await })
    };
    let responder = Running::start(&mut trigger(&server, "echo.toml", ECHO));
    for (body, call) in (0..20).map(|body| (body, call(body, WAIT))).collect::<Vec<_>>() {
        assert_eq!(runtime.block_on(call).unwrap().unwrap().text().unwrap(), body.to_string());
    }
    let [name] = &temporaries(&server)[..] else { panic!("{:?}", temporaries(&server)) };
    assert_eq!(server.queue(name)["temporary"], true);
    responder.kill();
    assert!(matches!(runtime.block_on(call(20, Duration::from_millis(50))).unwrap(), Err(ReplyError::NoReply { .. })));
    let waits = |server: &Server| temporaries(server).iter().any(|name| server.queue(name)["waiting_receives"] == 1);
    until("the request is dropped", || server.queue("prices")["messages"] == 0);
    let cancelled = call(21, WAIT);
    until("the request has arrived", || server.queue("prices")["messages"] == 1);
    cancelled.abort();
    until("the queue is retired", || temporaries(&server).is_empty());

    let interrupted = call(22, WAIT);
    until("the call waits", || waits(&server));
    server.restart();
    assert!(matches!(runtime.block_on(interrupted).unwrap(), Err(ReplyError::Receive { .. })));
    assert_eq!(temporaries(&server), Vec::<String>::new());
    let _responder = Running::start(&mut trigger(&server, "echo.toml", ECHO));
    assert_eq!(runtime.block_on(call(23, WAIT)).unwrap().unwrap().text().unwrap(), "23");
    assert_eq!(server.queue("dead-letter")["messages"], 0);
}

#[test]
fn a_connection_has_a_limited_number_of_temporary_queues() {
    let server = Server::start();
    Runtime::new().unwrap().block_on(async {
        let client = Handfast::connect(&server.url()).await.unwrap();
        let create = || client.create_temporary_queue(QueueSettings::new());
        let names = futures_util::future::try_join_all((0..100).map(|_| create())).await.unwrap();
        assert!(create().await.unwrap_err().to_string().contains("has 100 temporary queues"));
        client.send(&names[0], Message::text("x")).await.unwrap();
        let (transaction, _) = client.begin_receive(&names[0], WAIT).await.unwrap().unwrap();
        transaction.rollback(Blame::Reject { error: "no".to_owned() }).await.unwrap();
        server.run(&["queue", "delete", &names[0]]).done();
        create().await.unwrap();
    });
    until("no temporary queue is left", || temporaries(&server).is_empty());
    assert_eq!(server.queue("dead-letter")["messages"], 0);
}

#[test]
fn q29_a_reply_has_the_permission_of_its_requester_also_at_the_end_of_a_chain() {
    let server = with_prices();
    let (shop, pricer) = (server.add_user(&["shop"]), server.add_user(&["pricer"]));
    for queue in ["inquiries", "payments"] {
        server.run(&["queue", "create", queue]).done();
    }
    let grants: [&[&str]; 4] = [
        &["inquiries", "shop", "WriteMessage"],
        &["replies", "shop", "WriteMessage", "ReceiveMessage"],
        &["inquiries", "pricer", "GenericRead"],
        &["prices", "pricer", "GenericRead", "WriteMessage"],
    ];
    grants.iter().for_each(|grant| _ = server.run(&[&["queue", "grant"], *grant].concat()).done());
    let _chain = [("first.toml", "queue = 'inquiries'\n[send]\nqueue = 'prices'\n"), ("echo.toml", ECHO)]
        .map(|(file, text)| Running::start(trigger(&server, file, text).env("HANDFAST_KEY", &pricer)));
    let run = |key: &str, args: &[&str]| Run::of(server.command(args).env("HANDFAST_KEY", key));
    assert_eq!(run(&shop, &["request", "inquiries", "a", "--wait", "60s"]).done(), "a\n");
    assert_eq!(run(&shop, &["request", "inquiries", "b", "--wait", "60s", "--reply-to", "replies"]).done(), "b\n");

    run(&shop, &["send", "inquiries", "c", "--response-queue", "payments"]).done();
    until("the reply is dead-lettered", || server.queue("dead-letter")["messages"] == 1);
    assert_eq!((dead_letters(&server, "reason"), server.bodies("payments")), (json!(["AccessDenied"]), Vec::new()));

    let _caller =
        Running::start(server.command(&["request", "replies", "d", "--wait", "60s"]).env("HANDFAST_KEY", &shop));
    until("the request has arrived", || server.queue("replies")["messages"] == 1);
    let request = server.run(&["peek", "replies", "--count", "1", "--output", "json"]).json();
    let temporary = request[0]["response_queue"].as_str().unwrap();
    run(&pricer, &["send", temporary, "anybody may send"]).done();
    assert!(run(&pricer, &["receive", temporary]).refused(1).contains("ReceiveMessage"));
}

#[test]
fn q26_remote_callers_leave_no_queue_behind_and_share_one_outgoing_queue() {
    let berlin = start_berlin();
    let plant = start_plant(&berlin);
    berlin.run(&["queue", "create", "prices"]).done();
    let call = |body: &str| Running::start(&mut plant.command(&["request", "prices@berlin", body, "--wait", "60s"]));

    let (killed, rejected) = (call("killed"), call("rejected"));
    until("both requests have arrived", || berlin.queue("prices")["messages"] == 2);
    killed.kill();
    berlin.run(&["queue", "purge", "prices", "--discard"]).done();
    assert!(rejected.finish().refused(1).contains("failed with QueuePurged"));

    let _responder = Running::start(&mut trigger(&berlin, "echo.toml", ECHO));
    for round in 0..sized(1, 100) {
        let callers: Vec<_> = (0..10).map(|at| format!("{round}.{at}")).map(|body| (call(&body), body)).collect();
        for (at, (caller, body)) in callers.into_iter().enumerate() {
            match at % 4 {
                1 => caller.kill(),
                _ => assert_eq!(caller.finish().done().trim_end(), body),
            }
        }
    }
    let large = "0123456789".repeat(60_000);
    assert!(
        plant.run_with(&["request", "prices@berlin", "--wait", "60s"], large.as_bytes()).done().trim_end() == large
    );
    until("all replies have left", || berlin.queue("tmp.*@plant")["messages"] == 0);
    until("no temporary queue is left", || temporaries(&plant).is_empty());
    let outgoing = berlin.remote("plant")["queues"].clone();
    assert_eq!(outgoing.as_array().unwrap().len(), 1, "{outgoing}");
    assert_eq!([&plant, &berlin].map(|server| server.queue("dead-letter")["messages"].clone()), [0, 0]);
}

/// Makes durable requests to `queue` from 16 callers, and calls `fault` with the number of each round while they run.
/// Each caller must get its own request back. Returns the number of requests.
pub fn request_over_faults(url: &str, queue: &'static str, mut fault: impl FnMut(u64)) -> u64 {
    const CALLERS: u64 = 16;
    let (each_round, faults) = sized((48, 3), (200, 50));
    let runtime = Runtime::new().unwrap();
    let client = runtime.block_on(Handfast::connect(url)).unwrap();
    let answered = Arc::new(AtomicU64::new(0));
    for round in 0..faults {
        let numbers = round * each_round..(round + 1) * each_round;
        let caller = |caller| {
            let (client, answered, numbers) = (client.clone(), Arc::clone(&answered), numbers.clone());
            runtime.spawn(async move {
                for number in numbers.filter(|number| number % CALLERS == caller) {
                    request_until_answered(&client, queue, number).await;
                    answered.fetch_add(1, Ordering::Relaxed);
                }
            })
        };
        let callers: Vec<_> = (0..CALLERS).map(caller).collect();
        until("the first replies of the round", || answered.load(Ordering::Relaxed) > numbers.start);
        fault(round);
        until("all replies of the round", || callers.iter().all(|caller| caller.is_finished()));
        callers.into_iter().for_each(|caller| runtime.block_on(caller).unwrap());
    }
    each_round * faults
}

async fn request_until_answered(client: &Handfast, queue: &str, number: u64) {
    let body = json!({"n": number}).to_string();
    let once = SendOptions::new().once(format!("quote-{number}"));
    let options = RequestOptions::new().reply_to("replies").send_options(once);
    // The wait grows, because on a slow host the repetitions would leave the responder no time.
    for wait in (1..).map(Duration::from_secs) {
        match client
            .request_with(queue, Message::text(&body), options.clone().wait(wait.min(Duration::from_secs(10))))
            .await
        {
            Ok(reply) => return assert_eq!(reply.text().unwrap(), body),
            Err(error @ ReplyError::Failed { .. }) => panic!("{error}"),
            Err(_) => tokio::time::sleep(Duration::from_millis(20)).await,
        }
    }
}

#[test]
fn a44_each_remote_request_has_one_row_and_its_own_reply_over_kills() {
    let mut berlin = start_berlin();
    let mut plant = start_plant(&berlin);
    plant.run(&["queue", "create", "replies", "--order", "correlation"]).done();
    berlin.run(&["queue", "create", "prices", "--max-abandoned", "1000"]).done();
    let shop = rusqlite::Connection::open(berlin.path("shop.db")).unwrap();
    shop.execute_batch("create table quote (n int)").unwrap();
    berlin.run(&["resource", "add", "shop", "--sqlite", "shop.db"]).done();
    let text = "queue = 'prices'\n[database]\nresource = 'shop'\nstatements = ['insert into quote values (:n) returning n']\n[reply]\n";
    let mut responder = Running::start(&mut trigger(&berlin, "quote.toml", text));

    let requests = request_over_faults(&plant.url(), "prices@berlin", |round| {
        let victim = match round % 3 {
            0 => &mut berlin,
            1 => &mut plant,
            _ => {
                return std::mem::replace(&mut responder, Running::start(&mut trigger(&berlin, "quote.toml", text)))
                    .kill();
            }
        };
        victim.restart();
    });
    let rows = shop.query_row("select count(*), count(distinct n) from quote", [], |row| <(i64, i64)>::try_from(row));
    assert_eq!(rows.unwrap(), (requests as i64, requests as i64));
    assert_eq!(plant.queue("replies")["arrived"], requests);
}
