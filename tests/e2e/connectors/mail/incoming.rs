//! From a mailbox to a queue.

use std::process::Command;
use std::time::Duration;

use serde_json::{Value, json};

use super::dovecot::Dovecot;
use super::{mail_trigger, stop_reason};
use crate::connectors::support::{Trigger, drain, kill_repeatedly, length, receive_all};
use crate::harness::{Server, sized};

const PASSWORD_ENV: &str = "password_env = 'MAIL_PASSWORD'";

/// The folder `Geprüft` as IMAP writes it.
const DONE: &str = "Gepr&APw-ft";

fn reader(server: &Server, dovecot: &Dovecot, url: &str, credential: &str) -> Command {
    let ca_file = dovecot.path("ca.pem");
    let text = format!(
        "[from.mailbox]\nurl = '{url}'\n{credential}\nca_file = {ca_file:?}\ndone = 'Geprüft'\nfailed = 'Failed'\n\
         every = '20ms'\n[send]\nqueue = 'mails'\n"
    );
    mail_trigger(server, &text)
}

fn imaps(dovecot: &Dovecot, folder: &str) -> String {
    format!("imaps://help@localhost:{}/{folder}", dovecot.tls_port)
}

fn labels(server: &Server) -> Vec<String> {
    receive_all(server, "mails").into_iter().map(|received| received.message.properties.label).collect()
}

/// The mail whose JSON exceeds the queue's limit.
const TOO_LARGE: usize = 3;

/// All mails have one `Message-ID`, which must not make them duplicates.
fn mail(number: usize) -> Vec<u8> {
    let attached = |base64: &str| {
        format!(
            "Content-Type: multipart/mixed; boundary=b\r\n\r\n--b\r\n\r\nsee there\r\n--b\r\n\
             Content-Type: image/png; name=a.png\r\nContent-Transfer-Encoding: base64\r\n\r\n{base64}\r\n--b--\r\n"
        )
    };
    let rest = match number {
        0 => b"Content-Type: text/plain; charset=iso-8859-1\r\n\r\nGr\xfc\xdfe".to_vec(),
        1 => b"Content-Type: text/html\r\n\r\n<b>bold</b> &amp; more".to_vec(),
        2 => attached("AAEC/w==").into_bytes(),
        TOO_LARGE => attached(&format!("{}\r\n", "A".repeat(76)).repeat(sized(20_000, 10 << 20) / 78)).into_bytes(),
        _ => b"\r\ntext".to_vec(),
    };
    [format!("From: A <a@example.org>\r\nMessage-ID: <same@example.org>\r\nSubject: {number}\r\n").into_bytes(), rest]
        .concat()
}

#[test]
fn each_mail_becomes_one_message_despite_kills() {
    let (mails, kills) = sized((12, 2), (200, 20));
    let (server, dovecot) = (Server::start(), Dovecot::start());
    server.run(&["queue", "create", "mails", "--max-body", sized("10KiB", "4MiB")]).ok();
    let mut client = dovecot.client();
    let mut command = reader(&server, &dovecot, &imaps(&dovecot, "INBOX"), PASSWORD_ENV);
    let share = mails / kills;
    let deliver = |round| (round * share..(round + 1) * share).for_each(|number| client.append("INBOX", mail(number)));
    kill_repeatedly(&mut command, (kills, mails - 1), deliver, || length(&server, "mails"));
    drain(command);
    // STARTTLS has another port, and thus other idempotency keys, so this run must find only a new mail.
    client.append("INBOX", mail(mails));
    drain(reader(&server, &dovecot, &format!("imap://help@localhost:{}", dovecot.port), "token_file = 'token'"));

    let bodies: Vec<Value> = receive_all(&server, "mails").iter().map(|message| message.json().unwrap()).collect();
    let subjects: Vec<usize> = bodies.iter().map(|body| body["subject"].as_str().unwrap().parse().unwrap()).collect();
    assert_eq!(subjects, (0..=mails).filter(|number| *number != TOO_LARGE).collect::<Vec<_>>());
    assert_eq!([&bodies[0]["from"], &bodies[0]["text"], &bodies[1]["text"]], ["a@example.org", "Grüße", "bold & more"]);
    assert_eq!(bodies[2]["attachments"], json!([{"name": "a.png", "type": "image/png", "base64": "AAEC/w=="}]));
    let counts = ["INBOX", DONE, "Failed"].map(|folder| client.count(folder));
    println!("{} mails, {kills} kills: {} messages; INBOX, done and failed hold {counts:?}", mails + 1, bodies.len());
    // Dovecot may copy a mail twice if the MOVE of a killed trigger overlaps that of the next one.
    assert!(counts[0] == 0 && counts[1] >= mails && counts[2] >= 1, "{counts:?}");
}

#[test]
fn a_mail_that_was_sent_but_not_moved_is_not_sent_again() {
    let (server, dovecot) = (Server::start(), Dovecot::start());
    server.run(&["queue", "create", "mails"]).ok();
    let mut client = dovecot.client();
    let mut trigger = Trigger::start(&mut reader(&server, &dovecot, &imaps(&dovecot, "INBOX"), PASSWORD_ENV));
    trigger.until_logged("created the folder Failed");
    client.run(format!("DELETE {DONE}"));
    client.append("INBOX", mail(7));
    trigger.until("the mail is moved", || client.count("INBOX") == 0);
    assert!(trigger.terminate().contains("cannot move mails to Geprüft"));
    assert_eq!((labels(&server), client.count(DONE)), (vec!["7".to_owned()], 1));
}

#[test]
fn a_folder_that_is_made_again_loses_no_mail() {
    let (server, dovecot) = (Server::start().with_queues(&["mails"]), Dovecot::start());
    let mut client = dovecot.client();
    for number in [7, 8] {
        client.run("CREATE Auftr&AOQ-ge");
        client.append("Auftr&AOQ-ge", mail(number));
        drain(reader(&server, &dovecot, &imaps(&dovecot, "Aufträge"), PASSWORD_ENV));
        client.run("DELETE Auftr&AOQ-ge");
    }
    assert_eq!(labels(&server), ["7", "8"]);
}

#[test]
fn two_triggers_share_a_folder() {
    let (server, dovecot) = (Server::start().with_queues(&["mails"]), Dovecot::start());
    let mut client = dovecot.client();
    let mut command = reader(&server, &dovecot, &imaps(&dovecot, "INBOX"), PASSWORD_ENV);
    let mut triggers = [Trigger::start(&mut command), Trigger::start(&mut command)];
    (100..400).for_each(|number| client.append("INBOX", mail(number)));
    triggers[0].until("the folder is empty", || client.count("INBOX") == 0);
    drop(triggers.map(Trigger::terminate));
    let mut labels = labels(&server);
    labels.sort();
    assert_eq!(labels, (100..400).map(|number| number.to_string()).collect::<Vec<_>>());
}

#[test]
#[ignore = "nightly: waits for a minute"]
fn nightly_a_mail_server_that_is_away_makes_the_trigger_wait() {
    let (server, mut dovecot) = (Server::start().with_queues(&["mails"]), Dovecot::start());
    let mut trigger = Trigger::start(&mut reader(&server, &dovecot, &imaps(&dovecot, "INBOX"), PASSWORD_ENV));
    trigger.until_logged("created the folder Failed");
    dovecot.kill();
    trigger.until_logged("cannot connect");
    std::thread::sleep(Duration::from_secs(60));
    dovecot.start_again();
    dovecot.client().append("INBOX", mail(7));
    trigger.until("the mail is a message", || length(&server, "mails") == 1);
}

#[test]
fn wrong_settings_take_no_mail() {
    let (server, dovecot) = (Server::start().with_queues(&["mails"]), Dovecot::start());
    dovecot.client().append("INBOX", mail(7));
    let inbox = imaps(&dovecot, "INBOX");
    for (url, credential, expected) in [
        (&inbox, "password_env = 'PATH'", "cannot log in"),
        (&imaps(&dovecot, "Missing"), PASSWORD_ENV, "cannot open the folder"),
        (&imaps(&dovecot, "geprüft"), PASSWORD_ENV, "mail.toml:5: the trigger reads geprüft"),
    ] {
        let reason = stop_reason(&mut reader(&server, &dovecot, url, credential));
        assert!(reason.contains(expected), "{reason}");
    }
    let mut expired = reader(&server, &dovecot, &inbox, "token_file = 'token'");
    std::fs::write(server.path("token"), "expired").unwrap();
    assert!(stop_reason(&mut expired).contains("cannot log in"));
    let other_name = inbox.replace("localhost", "127.0.0.1");
    Trigger::start(&mut reader(&server, &dovecot, &other_name, PASSWORD_ENV)).until_logged("certificate");
    assert_eq!((length(&server, "mails"), dovecot.client().count("INBOX")), (0, 1));
}

#[test]
fn a_misspelt_key_takes_no_mail_and_a_mail_without_a_value_fails_alone() {
    let (server, dovecot) = (Server::start().with_queues(&["mails"]), Dovecot::start());
    let mut client = dovecot.client();
    client.append("INBOX", b"Subject: no sender\r\n\r\ntext");
    client.append("INBOX", mail(7));
    let keyed = |key: &str| {
        let command = reader(&server, &dovecot, &imaps(&dovecot, "INBOX"), PASSWORD_ENV);
        let text = std::fs::read_to_string(server.path("mail.toml")).unwrap();
        std::fs::write(server.path("mail.toml"), format!("{text}key = '{key}'")).unwrap();
        command
    };
    assert!(stop_reason(&mut keyed(":form")).contains("check the key of [send]"));
    assert_eq!(client.count("INBOX"), 2);
    drain(keyed(":from"));
    assert_eq!((labels(&server), client.count("Failed")), (vec!["7".to_owned()], 1));
}
