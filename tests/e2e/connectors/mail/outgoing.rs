//! From a queue to mail.

use std::process::Command;
use std::time::Duration;

use handfast_client::Message;
use serde_json::json;

use super::aiosmtpd::Aiosmtpd;
use super::{mail_trigger, stop_reason};
use crate::connectors::support::{Trigger, dead_letters, drain, kill_repeatedly, length, send_all};
use crate::harness::Server;

/// A queue that dead-letters a message at its first failed attempt.
fn server() -> Server {
    let server = Server::start();
    server.run(&["queue", "create", "answers", "--max-attempts", "1"]).ok();
    server
}

fn file(smtp: &Aiosmtpd) -> String {
    let (port, ca_file) = (smtp.port, smtp.path("ca.pem"));
    format!(
        "queue = 'answers'\n[mail]\nurl = 'smtp://help@localhost:{port}'\npassword_env = 'MAIL_PASSWORD'\n\
         ca_file = {ca_file:?}\nfrom = 'Hülfe <help@example.org>'\nto = ':from'\ntext = ':answer'\n"
    )
}

/// Uses TLS and XOAUTH2 in place of STARTTLS and a password.
fn sender_with_token(server: &Server, smtp: &Aiosmtpd) -> Command {
    let text = file(smtp)
        .replace(&format!("smtp://help@localhost:{}", smtp.port), &format!("smtps://help@localhost:{}", smtp.tls_port));
    mail_trigger(server, &text.replace("password_env = 'MAIL_PASSWORD'", "token_file = 'token'"))
}

fn answer(to: &str, subject: &str, text: &str) -> Message {
    Message::json(&json!({"from": to, "answer": text})).unwrap().label(subject)
}

#[test]
fn each_message_is_sent_or_dead_lettered() {
    let (server, smtp) = (server(), Aiosmtpd::start());
    let text = format!(".\n..\n{}\nschön\n", "x".repeat(2_000));
    let others =
        ["unknown@example.org", "spam@example.org", "a@example.org\r\nRCPT TO:<b@example.org>", "later@example.org"];
    send_all(&server, "answers", [answer("a@example.org", "Grüße\r\nBcc: b@example.org", &text)]);
    send_all(&server, "answers", others.map(|to| answer(to, "=?utf-8?q?as_typed?=", "text")));
    let id = server.run(&["peek", "answers", "--output", "json"]).json()[0]["id"].as_str().unwrap().to_owned();
    drain(mail_trigger(&server, &file(&smtp)));
    send_all(&server, "answers", [answer("jörg@bücher.example", "", "")]);
    drain(sender_with_token(&server, &smtp));

    let mails = smtp.mails();
    let recipients: Vec<_> = mails.iter().map(|mail| &mail["to"]).collect();
    assert_eq!(json!(recipients), json!([["a@example.org"], ["later@example.org"], ["jörg@xn--bcher-kva.example"]]));
    let headers = ["From", "Subject", "Message-ID", "Auto-Submitted"].map(|name| &mails[0]["headers"][name]);
    let message_id = format!("<{id}@example.org>");
    assert_eq!(headers, ["Hülfe <help@example.org>", "Grüße  Bcc: b@example.org", &message_id, "auto-generated"]);
    assert_eq!(mails[0]["text"].as_str().unwrap().replace("\r\n", "\n"), text);
    assert_eq!(mails[1]["headers"]["Subject"], "=?utf-8?q?as_typed?=");
    let letters = dead_letters(&server);
    let reasons = ["the recipient: 550 5.1.1 no such user", "the mail: 554 5.7.1", "is not one mail address"];
    assert_eq!(letters.len(), reasons.len(), "{letters:?}");
    assert!(letters.iter().zip(reasons).all(|((_, error), reason)| error.contains(reason)), "{letters:?}");
}

#[test]
fn a_refused_login_or_sender_leaves_the_message() {
    let (server, smtp) = (server(), Aiosmtpd::start());
    send_all(&server, "answers", [answer("a@example.org", "", "")]);
    for (right, wrong, expected) in [
        ("MAIL_PASSWORD", "PATH", "refuses the login: 535"),
        ("<help@", "<stranger@", "refuses the sender: 550"),
        ("ca_file", "# ca_file", "offers no login"),
    ] {
        let reason = stop_reason(&mut mail_trigger(&server, &file(&smtp).replace(right, wrong)));
        assert!(reason.contains(expected), "{reason}");
    }
    let mut expired = sender_with_token(&server, &smtp);
    std::fs::write(server.path("token"), "expired").unwrap();
    assert!(stop_reason(&mut expired).contains("refuses the login: 535"));
    let other_name = file(&smtp).replace("localhost", "127.0.0.1");
    Trigger::start(&mut mail_trigger(&server, &other_name)).until_logged("certificate");
    assert_eq!((length(&server, "answers"), smtp.mails().len()), (1, 0));
}

#[test]
#[ignore = "nightly: waits for a timeout"]
fn nightly_a_timeout_counts_an_attempt() {
    let (server, smtp) = (server(), Aiosmtpd::start());
    send_all(&server, "answers", [answer("slow@example.org", "", "")]);
    drain(mail_trigger(&server, &format!("timeout = '3s'\n{}", file(&smtp))));
    let letters = dead_letters(&server);
    assert!(matches!(&letters[..], [(1, error)] if error.contains("no answer within 3s")), "{letters:?}");
}

#[test]
#[ignore = "nightly: waits for a minute"]
fn nightly_a_mail_server_that_is_away_costs_no_attempt() {
    let (server, mut smtp) = (server(), Aiosmtpd::start());
    let mut trigger = Trigger::start(&mut mail_trigger(&server, &file(&smtp)));
    send_all(&server, "answers", [answer("a@example.org", "", "")]);
    trigger.until("the first mail is sent", || length(&server, "answers") == 0);
    smtp.kill();
    send_all(&server, "answers", [answer("b@example.org", "", "")]);
    trigger.until_logged("cannot connect");
    std::thread::sleep(Duration::from_secs(60));
    smtp.start_again();
    trigger.until("the second mail is sent", || smtp.mails().len() == 2);
    assert_eq!(dead_letters(&server), []);
}

#[test]
#[ignore = "nightly: 20 kills"]
fn nightly_a_kill_repeats_at_most_one_mail_with_its_id() {
    let (total, kills) = (200, 20);
    let (server, smtp) = (Server::start().with_queues(&["answers"]), Aiosmtpd::start());
    let mut command = mail_trigger(&server, &file(&smtp));
    let share = total / kills;
    let numbered = |number: usize| answer("a@example.org", &number.to_string(), "");
    let add = |round| send_all(&server, "answers", (round * share..(round + 1) * share).map(numbered));
    kill_repeatedly(&mut command, (kills, total), add, || smtp.mails().len());
    drain(command);
    let pair = |mail: serde_json::Value| ["Subject", "Message-ID"].map(|name| mail["headers"][name].to_string());
    let mut mails: Vec<_> = smtp.mails().into_iter().map(pair).collect();
    assert!(mails.len() <= total + kills, "{}", mails.len());
    mails.dedup();
    let subjects: Vec<_> = mails.into_iter().map(|[subject, _]| subject).collect();
    assert_eq!(subjects, (0..total).map(|number| format!("\"{number}\"")).collect::<Vec<_>>());
}
