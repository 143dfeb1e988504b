//! The spans that triggers export, and the trace context that they pass on.

use std::net::TcpListener;
use std::process::Command;
use std::time::{Duration, Instant};

use handfast_client::{Message, Received};
use opentelemetry_proto::tonic::trace::v1::Span;
use opentelemetry_proto::tonic::trace::v1::span::SpanKind;

use super::collector::{Collector, attributes, context};
use super::{postgres, sqlite, with_queues};
use crate::connectors::shop::{Answer, Shop, accept_all};
use crate::connectors::support::{Trigger, drain, length, receive_all, send_all, trigger};
use crate::harness::{Run, Server, free_port};
use crate::protection::add_keys;

const SEND: &str = "[send]\nqueue = 'shipments'\n";
const INSERT: &str = "[database]\nresource = 'ledger'\nstatements = ['insert into line values (:n)']\n";
const OUTCOME: &str = "handfast.transaction.outcome";

fn traced(server: &Server, url: &str, sections: &str) -> Command {
    let mut command = trigger(server, "trigger.toml", &format!("queue = 'orders'\n{sections}"));
    command.env("OTEL_EXPORTER_OTLP_ENDPOINT", url);
    command
}

/// The context with which an order arrives.
fn origin(number: usize) -> String {
    format!("00-{:032x}-00000000000000aa-01", number + 1)
}

fn order(number: usize) -> Message {
    Message::text(format!(r#"{{"n":{number},"card":"hunter2"}}"#)).header("traceparent", origin(number))
}

fn header(message: &Received, name: &str) -> Option<String> {
    let mut values = message.properties.extension.iter().filter(|(found, _)| found == name);
    let value = values.next().map(|(_, value)| String::from_utf8_lossy(value).into_owned());
    assert_eq!(values.next(), None);
    value
}

fn own(span: &Span) -> String {
    context(&span.trace_id, &span.span_id)
}

fn parent(span: &Span) -> String {
    context(&span.trace_id, &span.parent_span_id)
}

fn links(span: &Span) -> Vec<String> {
    span.links.iter().map(|link| context(&link.trace_id, &link.span_id)).collect()
}

#[test]
fn a_message_continues_its_trace_in_the_send_the_reply_and_the_commit() {
    let (server, collector) = (with_queues("1").with_queues(&["replies"]), Collector::start());
    let flags = ["--response-queue", "replies", "--header", "tracestate=shop=1", "--header"];
    server.run(&[&["send", "orders", "hunter2"], &flags[..], &[&format!("traceparent={}", origin(0))]].concat()).ok();
    let id = server.arrived("orders", 1)[0]["id"].as_str().unwrap().to_owned();
    let mut command = traced(&server, &collector.url, &format!("{SEND}[reply]"));
    command.env("OTEL_EXPORTER_OTLP_HEADERS", "authorization=Bearer%20key");
    drain(command);

    let [process, send, reply, commit] = &collector.spans()[..] else { panic!("{:?}", collector.spans()) };
    assert_eq!((parent(process), links(process)), (origin(0), vec![origin(0)]));
    assert_eq!([send, reply, commit].map(parent), [process; 3].map(own));
    let transaction = &attributes(&process.attributes)["handfast.transaction.id"];
    let to = |queue| ("destination.name", queue);
    for (span, name, kind, operation_type, more) in [
        (process, "process orders", SpanKind::Consumer, "process", vec![to("orders"), ("message.id", id.as_str())]),
        (send, "send shipments", SpanKind::Producer, "send", vec![to("shipments")]),
        (reply, "send replies", SpanKind::Producer, "send", vec![to("replies")]),
        (commit, "commit", SpanKind::Client, "settle", vec![]),
    ] {
        let operation = [("operation.name", name.split(' ').next().unwrap()), ("operation.type", operation_type)];
        let common = [("system", "handfast"), ("handfast.transaction.id", transaction.as_str())];
        let outcome = (kind != SpanKind::Producer).then_some((OUTCOME, "committed"));
        let expected = more.into_iter().chain(operation).chain(common).chain(outcome);
        assert_eq!((span.name.as_str(), span.kind()), (name, kind));
        assert_eq!(attributes(&span.attributes), expected.map(|(name, value)| (name, value.to_owned())).collect());
    }
    for (queue, span) in [("shipments", send), ("replies", reply)] {
        let sent = &receive_all(&server, queue)[0];
        assert_eq!([header(sent, "traceparent"), header(sent, "tracestate")], [Some(own(span)), Some("shop=1".into())]);
    }
    let resource = collector.exports()[0].resource_spans[0].resource.clone().unwrap();
    assert_eq!(attributes(&resource.attributes)["service.name"], "handfast-trigger");
    assert_eq!(collector.requests()[0].0["authorization"], "Bearer key");
}

#[test]
fn each_message_of_a_batch_stays_in_its_trace_and_a_malformed_context_fails_nothing() {
    let (server, collector) = (with_queues("1"), Collector::start());
    let malformed = Message::text("b").header("traceparent", "00-1-2-01");
    send_all(&server, "orders", (0..50).map(order).chain([malformed, Message::text("c")]));
    assert_eq!(drain(traced(&server, &collector.url, &format!("batch = 100\n{SEND}")))["committed"], 52);
    let (processes, sends) = (collector.named("process orders"), collector.named("send shipments"));
    assert_eq!(processes.iter().flat_map(links).collect::<Vec<_>>(), (0..50).map(origin).collect::<Vec<_>>());
    let batch = processes.iter().find(|span| span.links.len() > 2).unwrap();
    assert!(batch.parent_span_id.is_empty() && attributes(&batch.attributes).contains_key("batch.message_count"));
    let sent: Vec<_> = receive_all(&server, "shipments").iter().map(|it| header(it, "traceparent").unwrap()).collect();
    assert!((0..50).all(|number| sent[number][..35] == origin(number)[..35]), "{sent:?}");
    assert_eq!(sent[50..], ["00-1-2-01".to_owned(), own(sends.last().unwrap())]);
}

#[test]
fn transactions_that_are_received_ahead_have_their_spans_and_a_failure_shows_no_body() {
    let (server, _database) = postgres::with_ledger(&[], "create table line (n int)");
    let (collector, bad) = (Collector::start(), Message::text(r#"{"n":"hunter2"}"#));
    send_all(&server, "orders", (0..60).map(order).chain([bad]).chain((60..100).map(order)));
    assert_eq!(drain(traced(&server, &collector.url, &format!("{INSERT}{SEND}")))["committed"], 100);
    let (processes, sends) = (collector.named("process orders"), collector.named("send shipments"));
    let has = |span: &Span, name, value: &str| attributes(&span.attributes).get(name).is_some_and(|it| it == value);
    let committed: Vec<_> = processes.iter().filter(|span| has(span, OUTCOME, "committed")).collect();
    assert_eq!(committed.iter().map(|span| parent(span)).collect::<Vec<_>>(), Vec::from_iter((0..100).map(origin)));
    for (sent, process) in receive_all(&server, "shipments").iter().zip(committed) {
        let send = sends.iter().find(|span| Some(own(span)) == header(sent, "traceparent")).unwrap();
        assert_eq!(parent(send), own(process));
    }
    assert!(processes.iter().all(|span| has(span, OUTCOME, "committed") || has(span, OUTCOME, "rolled back")));
    assert!(processes.iter().any(|span| has(span, "error.type", "failed")));
    assert!(collector.requests().iter().all(|(_, body)| !String::from_utf8_lossy(body).contains("hunter2")));
}

#[test]
fn a_signature_covers_the_new_context_and_a_moved_message_keeps_its_own() {
    let (server, collector) = (with_queues("1").with_queues(&["done"]), Collector::start());
    add_keys(&server);
    server.run_line("queue set shipments --require signed").ok();
    server.run_line(&format!("send orders tea --sign shop.key --header traceparent={}", origin(0))).ok();
    let signed = server.arrived("orders", 1)[0]["headers"].clone();
    let sections = format!("[verify]\n{SEND}sign = 'clerk.key'\n[move]\nqueue = 'done'");
    assert_eq!(drain(traced(&server, &collector.url, &sections))["committed"], 1);
    assert!(!signed.is_null() && server.arrived("done", 1)[0]["headers"] == signed);
    let verifying = trigger(&server, "verify.toml", "queue = 'shipments'\n[verify]\n[move]\nqueue = 'orders'");
    assert_eq!(drain(verifying)["committed"], 1);
    let sent = &receive_all(&server, "orders")[0];
    assert_eq!(header(sent, "traceparent"), Some(own(&collector.named("send shipments")[0])));
}

#[test]
fn a_webhook_and_a_command_get_the_context_of_each_try() {
    let (server, collector) = (with_queues("2"), Collector::start());
    let shop =
        Shop::start(|it, earlier| if earlier == 0 { Answer::Status(500, it.body.clone()) } else { accept_all(it, 0) });
    send_all(&server, "orders", [order(0).header("tracestate", "shop=1")]);
    drain(traced(&server, &collector.url, &format!("webhook.url = '{}'", shop.url())));
    send_all(&server, "orders", [order(1).header("tracestate", "shop=\0\r\n1")]);
    drain(traced(&server, &collector.url, "command.run = ['sh', '-c', 'echo $TRACEPARENT$TRACESTATE >context']"));

    let [failed, repeated, command] = &collector.named("process orders")[..] else { panic!("{:?}", collector.spans()) };
    for (request, span) in shop.requests().iter().zip([failed, repeated]) {
        assert_eq!([request.header("traceparent"), request.header("tracestate")], [Some(&*own(span)), Some("shop=1")]);
    }
    let failure = attributes(&failed.attributes);
    assert_eq!([&failure["error.type"], &failure[OUTCOME]], ["failed", "rolled back"]);
    assert_eq!(std::fs::read_to_string(server.path("context")).unwrap().trim(), own(command));
    assert_eq!(parent(command), origin(1));
}

#[test]
fn the_rows_of_a_table_begin_a_trace() {
    let schema =
        "create table outbox (id integer primary key, body text); insert into outbox values (1, 'a'), (2, 'b')";
    let ((server, _ledger), collector) = (sqlite::with_ledger("1", schema), Collector::start());
    let text = format!("[from.table]\nresource = 'ledger'\ntable = 'outbox'\nkey = 'id'\nbody = 'body'\n{SEND}");
    let mut command = trigger(&server, "in.toml", &text);
    command.env("OTEL_EXPORTER_OTLP_TRACES_ENDPOINT", format!("{}/v1/traces", collector.url));
    drain(command);
    let [send, commit] = &collector.spans()[..] else { panic!("{:?}", collector.spans()) };
    assert_eq!(attributes(&send.attributes)["batch.message_count"], "2");
    assert_eq!(attributes(&commit.attributes)[OUTCOME], "committed");
    let sent: Vec<_> = receive_all(&server, "shipments").iter().map(|it| header(it, "traceparent")).collect();
    assert_eq!(sent, [Some(own(send)), Some(own(send))]);
}

#[test]
fn a_collector_that_hangs_or_is_absent_delays_no_commit_and_the_exit_only_briefly() {
    // The kernel accepts its connections, and nobody reads them.
    let hanging = TcpListener::bind("127.0.0.1:0").unwrap();
    for (port, warning) in
        [(hanging.local_addr().unwrap().port(), "the last spans are lost"), (free_port(), "cannot export")]
    {
        let server = with_queues("1");
        send_all(&server, "orders", (0..100).map(order));
        let mut command = traced(&server, &format!("http://127.0.0.1:{port}"), SEND);
        // The queue of spans is full after a few messages, and the first export outlasts the test.
        command.env("OTEL_BSP_MAX_QUEUE_SIZE", "8").env("OTEL_EXPORTER_OTLP_TIMEOUT", "3600000");
        let mut running = Trigger::start(&mut command);
        running.until("all orders are shipped", || length(&server, "shipments") == 100);
        let stopped = Instant::now();
        let log = running.terminate();
        assert!(stopped.elapsed() < Duration::from_secs(10), "{:?}", stopped.elapsed());
        assert_eq!(log.matches(warning).count(), 1, "{log}");
    }
}

#[test]
fn an_unsupported_value_is_ignored_with_a_warning() {
    let (server, collector) = (with_queues("1"), Collector::start());
    send_all(&server, "orders", [order(0)]);
    let ignored = [
        ("OTEL_EXPORTER_OTLP_COMPRESSION", "gzip"),
        ("OTEL_EXPORTER_OTLP_PROTOCOL", "grpc"),
        ("OTEL_PROPAGATORS", "tracecontext,b3"),
        ("OTEL_ATTRIBUTE_VALUE_LENGTH_LIMIT", "4095"),
        ("OTEL_BSP_MAX_QUEUE_SIZE", "0"),
        ("OTEL_TRACES_SAMPLER_ARG", "-1"),
        ("OTEL_RESOURCE_ATTRIBUTES", "site=K%C3%B6ln%2C%20DE,odd,service.name=other"),
    ];
    let mut command = traced(&server, &collector.url, SEND);
    command.envs(ignored).env("OTEL_TRACES_SAMPLER", "traceidratio").env("OTEL_SERVICE_NAME", "shop");
    let run = Run::of(command.arg("--until-empty"));
    for (name, _) in ignored {
        assert!(run.code == Some(0) && run.stderr.contains(&format!("ignoring a value of {name}: ")), "{run:?}");
    }
    assert_eq!(collector.spans().len(), 3);
    let resource = collector.exports()[0].resource_spans[0].resource.clone().unwrap();
    let resource = attributes(&resource.attributes);
    assert_eq!([resource["site"].as_str(), resource["service.name"].as_str()], ["Köln, DE", "shop"]);
}

#[test]
fn an_unusable_endpoint_turns_tracing_off_and_then_no_message_changes() {
    let (server, collector) = (with_queues("1"), Collector::start());
    send_all(&server, "orders", [order(0), Message::text("tea")]);
    let mut command = traced(&server, &collector.url, SEND);
    command.arg("--until-empty");
    for (name, value, expected) in [
        ("OTEL_EXPORTER_OTLP_TRACES_ENDPOINT", "localhost:4318", "must begin with https://HOST or http://HOST"),
        ("OTEL_EXPORTER_OTLP_CLIENT_KEY", "key.pem", "do not support client certificates"),
    ] {
        let run = Run::of(command.env(name, value));
        assert!(run.code == Some(0) && run.stderr.contains(name) && run.stderr.contains(expected), "{run:?}");
    }
    assert!(!Run::of(command.env("OTEL_SDK_DISABLED", "true")).stderr.contains("OTEL_"));
    let sent: Vec<_> = receive_all(&server, "shipments").iter().map(|it| header(it, "traceparent")).collect();
    assert_eq!((sent, collector.requests().len()), (vec![Some(origin(0)), None], 0));
}
