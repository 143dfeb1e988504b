//! Imports of CSV files and lines. No message is duplicated or skipped, whichever process is killed (P24).

use std::fs::File;
use std::process::Stdio;
use std::time::Duration;

use handfast_client::{Handfast, Message};
use handfast_import::Digest;
use handfast_protocol::QueueName;
use rustix::process::Signal;
use serde_json::{Value, json};

use crate::harness::{Running, Server, until};

const ROWS: usize = 6_000;

fn lines() -> Vec<String> {
    (0..ROWS).map(|line| format!("order {line}")).collect()
}

fn messages(server: &Server) -> u64 {
    server.queue("orders")["messages"].as_u64().unwrap()
}

#[test]
fn rows_become_objects_and_numbers_keep_their_digits() {
    let server = Server::start().with_queues(&["orders"]);
    let csv =
        "\u{feff}id,amount,name\r\n1,0.10,\"Smith, \"\"Jo\"\"\"\r\n007,-0,\r\n12345678901234567890,1e5,\"a\r\nb\"\r\n";
    let sent = server.run_with(&["send", "orders", "--csv", "--label", "order"], csv.as_bytes());
    assert_eq!(sent.ok(), "3 messages sent\n");
    let expected = [
        r#"{"id":1,"amount":0.10,"name":"Smith, \"Jo\""}"#,
        r#"{"id":"007","amount":-0,"name":null}"#,
        r#"{"id":12345678901234567890,"amount":1e5,"name":"a\r\nb"}"#,
    ];
    assert_eq!(server.bodies("orders"), expected);
    server.run(&["queue", "purge", "orders", "--discard"]).ok();
    server.run_with(&["send", "orders", "--csv", "--line-key", "line"], b"a\nx\n\ny\n").ok();
    assert_eq!(server.bodies("orders"), [r#"{"line":2,"a":"x"}"#, r#"{"line":4,"a":"y"}"#]);
}

#[test]
fn a_file_replaces_standard_input() {
    let server = Server::start().with_queues(&["orders"]);
    let path = server.path("input");
    let send = |flags: &[&str]| {
        server.run_with(&[&["send", "orders", "--file", path.to_str().unwrap()], flags].concat(), b"ignored")
    };
    assert!(send(&["--csv"]).refused(1).contains(path.to_str().unwrap()));
    std::fs::write(&path, "\u{feff}\"Zo\u{eb}\"").unwrap();
    for flags in [&["--lines"][..], &["--json"], &[]] {
        send(flags).ok();
    }
    let utf_16: Vec<u8> = "\u{feff}\"Zo\u{eb}\"".encode_utf16().flat_map(u16::to_le_bytes).collect();
    std::fs::write(&path, utf_16).unwrap();
    send(&["--json"]).ok();
    let json = "\"Zo\u{eb}\"";
    assert_eq!(server.bodies("orders"), [json, json, "\u{feff}\"Zo\u{eb}\"", json]);
    send(&["a body"]).refused(2);
}

/// As in `tail -f log | handfast send`.
#[test]
fn lines_are_sent_while_their_pipe_stays_open() {
    for flags in [&[][..], &["--producer", "p"]] {
        let server = Server::start().with_queues(&["orders"]);
        let args = [&["send", "orders", "--lines", "--batch", "3"], flags].concat();
        let mut import = Running::start(&mut server.command(&args));
        import.feed(b"1\n2\n3\n4\n");
        until("the short batch was sent", || messages(&server) == 4);
        import.feed(b"5\n");
        assert_eq!(import.finish().ok(), "5 messages sent\n");
        assert_eq!(server.bodies("orders"), ["1", "2", "3", "4", "5"]);
    }
}

/// A German spreadsheet, which has a title and decimal commas.
const SPREADSHEET: &str = "Bestellungen;;\r\n;;\r\nid;name;amount\r\n1;Zo\u{eb};9,90\r\n;;\r\n2;Ada;1.234,50\r\n";

#[test]
fn a_spreadsheet_imports_with_the_flags_that_its_errors_suggest() {
    let server = Server::start().with_queues(&["orders"]);
    let file: Vec<u8> = format!("\u{feff}{SPREADSHEET}").encode_utf16().flat_map(u16::to_le_bytes).collect();
    let mut args = vec!["send", "orders", "--csv"];
    for proposal in ["--skip 2", "--decimal-comma"] {
        let refused = server.run_with(&args, &file);
        assert!(refused.refused(1).contains(proposal), "{}", refused.refused(1));
        args.extend(proposal.split(' '));
    }
    let dry = server.run_with(&[&args[..], &["--dry-run"]].concat(), &file);
    let bodies = ["{\"id\":1,\"name\":\"Zo\u{eb}\",\"amount\":9.90}", "{\"id\":2,\"name\":\"Ada\",\"amount\":1234.50}"];
    let recognised = "UTF-16; 3 columns, separated by semicolons; header in line 3; decimal commas";
    let expected =
        format!("{}\n2 messages (dry run, nothing sent). Detected format: {recognised}\n", bodies.join("\n"));
    assert_eq!((dry.ok(), messages(&server)), (expected.as_str(), 0));
    server.run_with(&args, &file).ok();
    assert_eq!(server.bodies("orders"), bodies);
}

#[test]
fn whole_messages_go_from_one_queue_to_another() {
    let server = Server::start().with_queues(&["orders"]);
    server.run(&["queue", "create", "others"]).ok();
    let first = ["send", "orders", "{\n  \"id\": 1\n}", "--label", "first", "--priority", "5", "--header", "a=b"];
    server.run(&first).ok();
    server.run_with(&["send", "orders"], b"\xFF\0").ok();
    let before = server.run(&["peek", "orders", "--count", "9", "--output", "json"]).json();
    let file = server.run(&["receive", "orders", "--count", "9", "--output", "json"]);
    server.run_with(&["send", "others", "--messages"], file.ok().as_bytes()).ok();
    let after = server.run(&["peek", "others", "--count", "9", "--output", "json"]).json();
    for field in ["body", "body_encoding", "label", "priority", "headers"] {
        let of = |messages: &Value| -> Vec<Value> {
            messages.as_array().unwrap().iter().map(|message| message[field].clone()).collect()
        };
        assert_eq!((of(&after).len(), of(&after)), (2, of(&before)), "{field}");
    }
}

/// The first rules kept spaces, and their marks begin with 1.
#[test]
fn an_import_of_an_older_version_resumes_only_if_its_records_are_read_alike() {
    let server = Server::start().with_queues(&["orders"]);
    let sent = r#"{"a":1,"b":" x"}"#;
    let checksum = Digest::of(&QueueName::new("orders").unwrap()).with(sent.as_bytes()).mark() as u32;
    let sending = async {
        let producer = Handfast::connect(&server.url()).await.unwrap().producer("p").await.unwrap();
        producer.send_as(0, (1 << 32) | u64::from(checksum), "orders", vec![Message::text(sent)]).await.unwrap();
    };
    tokio::runtime::Runtime::new().unwrap().block_on(sending);
    let import = |csv: &str| server.run_with(&["send", "orders", "--csv", "--producer", "p"], csv.as_bytes());
    assert!(import("a,b\n1, x\n2,y\n").refused(1).contains("an older version has sent 1 records"));
    assert_eq!(import("a,b\n1,\" x\"\n2,y\n").ok(), "1 message sent; 1 skipped as already sent\n");
    assert_eq!(server.bodies("orders"), [sent, r#"{"a":2,"b":"y"}"#]);
}

#[test]
fn a_point_that_may_group_thousands_needs_a_decision() {
    let server = Server::start().with_queues(&["orders"]);
    let send =
        |flags: &[&str], csv: &str| server.run_with(&[&["send", "orders", "--csv"], flags].concat(), csv.as_bytes());
    let csv = "a;b\n1;980\n2;1.250\n";
    assert!(send(&[], csv).refused(1).contains("line 3, column 2: the point in 1.250 may be a thousands separator"));
    let table: [(&[&str], &str, &str); 4] = [
        (&["--decimal-comma"], csv, "1250"),
        (&["--decimal-comma=no"], csv, "1.250"),
        (&[], "a;b\n1;9.90\n2;1.250\n", "1.250"),
        (&[], "a,b\n2,1.250\n", "1.250"),
    ];
    for (flags, csv, number) in table {
        send(flags, csv).ok();
        assert_eq!(server.bodies("orders").last(), Some(&format!(r#"{{"a":2,"b":{number}}}"#)), "{flags:?} {csv:?}");
    }
}

#[test]
fn a_file_that_is_no_text_is_refused_by_its_format() {
    let server = Server::start().with_queues(&["orders"]);
    let table: [(&[u8], &str); 4] = [
        (b"PK\x03\x04\x14\0\n", "save the sheet as CSV"),
        (b"\xD0\xCF\x11\xE0\xA1\xB1\x1A\xE1\n", "(xls)"),
        (b"\x1F\x8B\x08\0\n", "gzip -dc"),
        (b"\xFF\xFE\0\0a\0\0\0", "UTF-32"),
    ];
    for (file, remedy) in table {
        for flag in ["--csv", "--lines", "--messages"] {
            let refused = server.run_with(&["send", "orders", flag], file);
            assert!(refused.refused(1).contains(remedy), "{flag}: {}", refused.stderr);
        }
    }
    server.run_with(&["send", "orders", "--lines"], b"PK\n").ok();
    assert_eq!(server.bodies("orders"), ["PK"]);
}

#[test]
fn scheduled_messages_keep_their_times_in_another_queue() {
    let server = Server::start().with_queues(&["orders"]);
    for delay in ["7d", "8d"] {
        server.run(&["send", "orders", delay, "--after", delay]).ok();
    }
    let peek = |queue: &str| server.run(&["peek", queue, "--count", "9", "--output", "json"]).json();
    let scheduled = peek("orders+later");
    let file = json!([scheduled[0], {"body": "now"}, scheduled[1]]).to_string();
    let times = |messages: &Value| [0, 1].map(|index| messages[index]["deliver_at"].clone());
    for (queue, flags) in [("plain", &[][..]), ("once", &["--producer", "p"]), ("released", &["--after", "0s"])] {
        server.run(&["queue", "create", queue]).ok();
        server.run_with(&[&["send", queue, "--messages"], flags].concat(), file.as_bytes()).ok();
    }
    for queue in ["plain", "once"] {
        assert_eq!(
            (times(&peek(&format!("{queue}+later"))), server.bodies(queue)),
            (times(&scheduled), vec!["now".into()])
        );
    }
    assert_eq!(server.bodies("released"), ["7d", "now", "8d"]);
}

#[test]
fn an_import_that_may_wait_fits_into_a_quota_below_its_batch() {
    let server = Server::start();
    server.run(&["queue", "create", "orders", "--quota-messages", "7"]).ok();
    let input: String = (0..45).map(|line| format!("{line}\n")).collect();
    let send = |flags: &[&str]| {
        server.run_with(&[&["send", "orders", "--lines", "--batch", "20"], flags].concat(), input.as_bytes())
    };
    assert!(send(&[]).refused(1).contains("--batch"));
    for flags in [&["--wait", "60s"][..], &["--wait", "60s", "--producer", "p"]] {
        std::thread::scope(|scope| {
            let consumer = scope.spawn(|| {
                (0..9)
                    .map(|_| server.run(&["receive", "orders", "--count", "5", "--wait", "60s"]).ok().to_owned())
                    .collect::<String>()
            });
            assert_eq!(send(flags).ok(), "45 messages sent\n");
            assert_eq!(consumer.join().unwrap(), input);
        });
    }
    assert_eq!(send(&["--producer", "p"]).ok(), "0 messages sent; 45 skipped as already sent\n");
}

#[test]
fn a_bad_row_is_refused_with_its_line_and_nothing_of_its_batch_is_sent() {
    let server = Server::start().with_queues(&["orders"]);
    let table: [(&[&str], &str, &str, &[&str]); 4] = [
        (
            &["--csv", "--batch", "2"],
            "a,b\n1,2\n3,4\n5,6\n7\n",
            "error: line 5 has 1 fields, and the header has 2; 2 messages were sent\n",
            &[r#"{"a":1,"b":2}"#, r#"{"a":3,"b":4}"#],
        ),
        (
            &["--csv", "--batch", "2", "--producer", "p"],
            "a\n1\n2\n3\n\"4\n5\n",
            "error: line 5 has a stray quotation mark, or one that is never closed; enclose the field in \"...\" and \
             double the marks inside it; 2 messages were sent\n",
            &[r#"{"a":1}"#, r#"{"a":2}"#],
        ),
        (
            &["--csv"],
            "a,a\n1,2\n",
            "error: columns 1 and 2 of the header are both named \"a\"; rename one of them; 0 messages were sent\n",
            &[],
        ),
        (
            &["--lines", "--json", "--batch", "1"],
            "1\nx\n3\n",
            "error: line 2 is not JSON: expected value at column 1; 1 message was sent\n",
            &["1"],
        ),
    ];
    for (options, input, refusal, sent) in table {
        server.run(&["queue", "purge", "orders", "--discard"]).ok();
        let run = server.run_piped(&[&["send", "orders"], options].concat(), input.as_bytes());
        assert_eq!(run.refused(1), refusal, "{input:?}");
        assert_eq!(server.bodies("orders"), sent, "{input:?}");
    }
}

#[test]
fn p24_an_import_that_is_run_again_sends_only_what_is_missing() {
    let server = Server::start().with_queues(&["orders"]);
    let run = |input: &str| {
        server.run_with(&["send", "orders", "--lines", "--producer", "p", "--output", "json"], input.as_bytes())
    };
    assert_eq!(run("1\n2\n").json(), json!({"queue": "orders", "sent": 2, "skipped": 0}));
    assert_eq!(run("1\n2\n3\n").json(), json!({"queue": "orders", "sent": 1, "skipped": 2}));
    assert_eq!(run("1\n2\n3\n").json(), json!({"queue": "orders", "sent": 0, "skipped": 3}));
    assert_eq!(server.bodies("orders"), ["1", "2", "3"]);
    let other = run("x\n");
    let expected = "error: producer p has already sent 3 messages, but this input has 1: it differs from the input sent under \
         this name; choose another --producer; 0 messages were sent\n";
    assert_eq!(other.refused(1), expected);
}

#[test]
fn p24_an_import_whose_client_is_killed_is_run_again_without_duplicates() {
    let server = Server::start().with_queues(&["orders"]);
    let lines = lines();
    let args = ["send", "orders", "--lines", "--batch", "50", "--producer", "p"];
    for cut in [1_000, 3_500] {
        let before = messages(&server);
        let mut import = Running::start(&mut server.command(&args));
        import.feed((lines[..cut].join("\n") + "\n").as_bytes());
        until("something was sent", || messages(&server) > before);
        import.kill();
    }
    let known = messages(&server);
    assert!(known > 0 && known < ROWS as u64, "{known}");
    let input = lines.join("\n") + "\n";
    let run = server.run_with(&[&args[..], &["--output", "json"]].concat(), input.as_bytes()).json();
    let [sent, skipped] = ["sent", "skipped"].map(|count| run[count].as_u64().unwrap());
    // A batch that was in flight when the client was killed may have arrived later.
    assert!(skipped >= known && sent + skipped == ROWS as u64, "{known} of {run}");
    assert_eq!(server.bodies("orders"), lines);
}

#[test]
fn p24_an_import_survives_a_server_crash() {
    let mut server = Server::start().with_queues(&["orders"]);
    let lines = lines();
    let args = ["send", "orders", "--lines", "--batch", "50", "--producer", "p"];
    let mut import = Running::start(&mut server.command(&args));
    for part in lines.chunks(ROWS / 3) {
        let before = messages(&server);
        import.feed((part.join("\n") + "\n").as_bytes());
        until("something was sent", || messages(&server) > before);
        server.restart();
    }
    assert_eq!(import.finish().ok(), format!("{ROWS} messages sent\n"));
    assert_eq!(server.bodies("orders"), lines);
}

#[test]
fn an_import_reports_its_progress_if_the_server_stays_down() {
    let mut server = Server::start().with_queues(&["orders"]);
    let args = ["send", "orders", "--lines", "--batch", "2", "--producer", "p", "--retry-for", "300ms"];
    let mut import = Running::start(&mut server.command(&args));
    import.feed(b"1\n2\n");
    until("the first batch was sent", || messages(&server) == 2);
    server.kill();
    import.feed(b"3\n4\n");
    let url = server.url();
    let expected = format!(
        "error: no response from {url} for 300ms; run the same command again to resume; 2 messages were sent\n"
    );
    assert_eq!(import.finish().refused(1), expected);
    server.start_again();
    let again = server.run_with(&args, b"1\n2\n3\n4\n");
    assert_eq!(again.ok(), "2 messages sent; 2 skipped as already sent\n");
    assert_eq!(server.bodies("orders"), ["1", "2", "3", "4"]);
}

/// Ctrl-C stops an import immediately, even while a batch is awaiting its response.
#[test]
fn an_import_can_be_interrupted_while_the_server_is_suspended() {
    let server = Server::start().with_queues(&["orders"]);
    let mut import = Running::start(&mut server.command(&["send", "orders", "--lines", "--batch", "2"]));
    import.feed(b"1\n2\n");
    until("the first batch was sent", || messages(&server) == 2);
    server.signal(Signal::STOP);
    server.wait_for_stop();
    import.feed(b"3\n4\n");
    // Usually enough time to send the second batch. If it takes longer, the signal comes first and the error does not mention
    // that batch.
    std::thread::sleep(Duration::from_millis(300));
    import.signal(Signal::INT);
    let interrupted = import.end();
    let (sent, perhaps) = interrupted.refused(1).split_at("error: interrupted; 2 messages were sent".len());
    assert_eq!(sent, "error: interrupted; 2 messages were sent");
    assert!(["\n", ", and lines 3 to 4 may have been sent\n"].contains(&perhaps), "{perhaps}");
}

#[test]
fn an_import_without_a_producer_reports_its_progress() {
    let mut server = Server::start().with_queues(&["orders"]);
    let start = |server: &Server| {
        let mut import = Running::start(&mut server.command(&["send", "orders", "--lines", "--batch", "2"]));
        import.feed(b"1\n2\n");
        until("the first batch was sent", || messages(server) == 2);
        import
    };
    let import = start(&server);
    import.signal(Signal::INT);
    let interrupted = import.end();
    assert_eq!(interrupted.refused(1), "error: interrupted; 2 messages were sent\n");

    server.run(&["queue", "purge", "orders", "--discard"]).ok();
    let mut import = start(&server);
    server.kill();
    import.feed(b"3\n4\n");
    let cut = import.finish();
    let refusal = cut.refused(1);
    assert!(refusal.starts_with("error: lines 3 to 4: "), "{refusal}");
    assert!(refusal.contains("; 2 messages were sent"), "{refusal}");
}

/// Each run sends a new message. Only the tries within one run are the same message.
#[test]
fn a_single_send_continues_the_producer_sequence() {
    let server = Server::start().with_queues(&["orders"]);
    for body in ["1", "2"] {
        server.run(&["send", "orders", body, "--producer", "p"]).ok();
    }
    let import = server.run_with(&["send", "orders", "--lines", "--producer", "p"], b"1\n2\n3\n");
    assert_eq!(import.ok(), "1 message sent; 2 skipped as already sent\n");
    assert_eq!(server.bodies("orders"), ["1", "2", "3"]);
}

/// Two clients send different inputs under one producer's name at the same time. One of them gets an error.
#[test]
fn p24_concurrent_different_inputs_are_detected() {
    let others_batches_and_error = [
        (
            "1",
            "error: lines 2 to 2: another stream was sent under the name of producer p, up to sequence 1; choose another name; \
             1 message was sent\n",
        ),
        (
            "2",
            "error: producer p has already sent 3 messages, but this input has 2: it differs from the input sent \
             under this name; choose another --producer; 2 messages were sent\n",
        ),
    ];
    for (batch, error) in others_batches_and_error {
        let server = Server::start().with_queues(&["orders"]);
        let args = |batch| ["send", "orders", "--lines", "--producer", "p", "--batch", batch];
        let mut import = Running::start(&mut server.command(&args("1")));
        import.feed(b"a\n");
        until("its first line was sent", || messages(&server) == 1);
        assert_eq!(server.run_with(&args(batch), b"a\nb\nc\n").ok(), "2 messages sent; 1 skipped as already sent\n");
        import.feed(b"B\n");
        assert_eq!(import.finish().refused(1), error);
        assert_eq!(server.bodies("orders"), ["a", "b", "c"]);
    }
}

/// A producer's name stands for one input to one queue. Another input under that name is refused.
#[test]
fn p24_another_input_under_the_same_name_is_refused_and_nothing_of_it_is_sent() {
    let server = Server::start().with_queues(&["orders", "others"]);
    let send = |queue: &str, input: &str| {
        server.run_with(&["send", queue, "--lines", "--producer", "import", "--batch", "2"], input.as_bytes())
    };
    assert_eq!(send("orders", "a\nb\nc\n").code, Some(0));
    let expected = "error: the first 3 records differ from those that this producer already sent to this \
         queue, or have other keys; repeat the original command, or choose another --producer; 0 messages were sent, \
         and 3 in an earlier run\n";
    for (queue, input) in [("others", "a\nb\nc\nd\n"), ("orders", "a\nB\nc\nd\n")] {
        assert_eq!(send(queue, input).refused(1), expected, "{queue} {input}");
    }
    assert_eq!(send("ORDERS", "a\nb\nc\nd\n").code, Some(0));
    assert_eq!((server.bodies("orders").join(""), server.bodies("others").len()), ("abcd".to_owned(), 0));
}

#[test]
fn a_file_with_a_malformed_line_sends_nothing() {
    let server = Server::start().with_queues(&["orders"]);
    let good = format!("id,amount\n{}", "1,9.90\n".repeat(250));
    std::fs::write(server.path("orders.csv"), format!("{good}2,9.90,more\n")).unwrap();
    for flags in ["", " --producer may"] {
        let refused = server.run_line(&format!("send orders --csv --file orders.csv{flags}"));
        assert!(refused.refused(1).contains("line 252"), "{refused:?}");
    }
    assert_eq!(server.queue("orders")["messages"], 0);

    // A script has read the first line itself.
    std::fs::write(server.path("orders.csv"), format!("title\n{good}")).unwrap();
    let mut file = std::fs::File::open(server.path("orders.csv")).unwrap();
    std::io::Read::read_exact(&mut file, &mut [0; 6]).unwrap();
    assert!(server.command(&["send", "orders", "--csv"]).stdin(file).output().unwrap().status.success());
    assert_eq!(server.queue("orders")["messages"], 250);
}

#[test]
fn q88_a_file_is_resumed_until_its_import_has_ended() {
    let server = Server::start();
    server.run_all(&["queue create orders --max-body 8"]);
    let import = |rows: &str, flags: &str| {
        std::fs::write(server.path("orders.txt"), rows.replace(' ', "\n")).unwrap();
        server.run_line(&format!("send orders --lines --batch 2 --file orders.txt{flags}"))
    };
    assert!(import("1 2 3 much-too-long 5", "").refused(1).contains("2 messages were sent"));
    for edited in ["x 2 3 4 5", "1 x 3 4 5"] {
        assert!(import(edited, "").refused(1).contains("--from-start"));
    }
    assert_eq!(import("1 2 3 4 5", "").done(), "3 messages sent; 2 skipped as already sent\n");
    assert_eq!(import("1 2 3 4 5", "").done(), "5 messages sent\n");
    assert_eq!(import("", "").done(), "0 messages sent\n");
    import("1 2 much-too-long", "").refused(1);
    assert_eq!(import("1 x", " --from-start").done(), "2 messages sent\n");
    assert_eq!(server.bodies("orders").concat(), "1234512345121x");

    // All rows are stored, but the command cannot report that.
    let args = ["send", "orders", "--lines"];
    let run = |output: Stdio| {
        server.command(&args).stdin(File::open(server.path("orders.txt")).unwrap()).stdout(output).output().unwrap()
    };
    assert!(!run(File::create("/dev/full").unwrap().into()).status.success());
    assert_eq!(run(Stdio::piped()).stdout, b"0 messages sent; 2 skipped as already sent\n");
}

#[test]
fn a_file_is_imported_once_although_the_command_and_the_server_are_killed() {
    let mut server = Server::start();
    server.run_all(&["queue create orders --quota-messages 100"]);
    let lines = &lines()[..300];
    std::fs::write(server.path("orders.txt"), lines.join("\n")).unwrap();
    let args = ["send", "orders", "--lines", "--batch", "50", "--wait", "60s", "--file", "orders.txt"];
    let import = Running::start(&mut server.command(&args));
    until("the queue is full", || messages(&server) == 100);
    import.kill();
    server.restart();
    server.run_all(&["queue set orders --quota-messages 1000"]);
    assert_eq!(server.run(&args).done(), "200 messages sent; 100 skipped as already sent\n");
    assert_eq!(server.bodies("orders"), lines);
}

#[test]
fn q88_an_import_does_not_resume_after_a_purge_or_delete() {
    let server = Server::start().with_queues(&["other"]);
    std::fs::write(server.path("orders.txt"), "1\n2\n3\n").unwrap();
    let import = "send Orders --lines --batch 2 --file orders.txt";
    let fail_before = |lines: &[&str]| {
        server.run_all(&["queue create orders --quota-messages 2"]);
        server.run_line(import).refused(1);
        server.run_all(lines);
        server.run_all(&["queue set orders --quota-messages 9"]);
    };
    for removal in [&["queue purge orders --discard"][..], &["queue delete orders", "queue create orders"]] {
        fail_before(removal);
        assert!(
            server
                .run_line(import)
                .refused(1)
                .contains("purged or deleted; to send all of the file, pass --from-start")
        );
        server.run_line(&format!("{import} --from-start")).done();
        assert_eq!(server.bodies("orders"), ["1", "2", "3"]);
        server.run_all(&["queue delete orders"]);
    }
    // These purges remove nothing from the queue of the import.
    fail_before(&["queue move orders other", "queue purge other --discard", "queue purge orders --discard"]);
    assert_eq!(server.run_line(import).done(), "1 message sent; 2 skipped as already sent\n");
}

#[test]
fn a_running_import_refuses_its_repetition_but_no_import_into_another_queue() {
    let server = Server::start().with_queues(&["other"]);
    server.run_all(&["queue create orders --quota-messages 2"]);
    std::fs::write(server.path("orders.txt"), "1\n2\n3\n").unwrap();
    let args = |queue| ["send", queue, "--lines", "--batch", "2", "--wait", "60s", "--file", "orders.txt"];
    let first = Running::start(&mut server.command(&args("orders")));
    until("the queue is full", || messages(&server) == 2);
    assert!(server.run(&args("orders")).refused(1).contains("another process is importing this file"));
    assert_eq!(server.run(&args("other")).done(), "3 messages sent\n");
    server.run_all(&["queue set orders --quota-messages 9"]);
    assert_eq!(first.finish().done(), "3 messages sent\n");
    assert_eq!(server.bodies("orders"), ["1", "2", "3"]);
}
