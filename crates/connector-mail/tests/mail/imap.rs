//! `[from.mailbox]` against a scripted server.

use std::path::Path;

use handfast_connector::{Incoming, Source, SourceError, Verdict, once_id};
use handfast_connector_mail::limits::DOWNLOAD_REFUSALS_MAX;
use handfast_connector_mail::{Mailbox, SourceSection};

use crate::peer::{CLOSE, Peer, Protocol};

const TWO_MAILS: &str = "* 2 EXISTS\n* OK [UIDVALIDITY 5] ok\nTAG OK [READ-WRITE] ok";

/// A folder with the UIDs 7 and 9.
async fn peer(script: &[(&str, &str)]) -> Peer {
    let usual = [
        ("CONNECT", "* OK ready"),
        ("CAPABILITY", "* CAPABILITY IMAP4rev1 MOVE\nTAG OK ok"),
        ("SELECT", TWO_MAILS),
        ("FETCH", "* 1 FETCH (UID 7 RFC822.SIZE 12)\n* 2 FETCH (RFC822.SIZE 12 UID 9)\nTAG OK ok"),
        ("UID FETCH 7", "* 1 FETCH (UID 7 BODY[]<0> {12}\nSubject: a\n)\n* 2 FETCH (UID 9 FLAGS ())\nTAG OK ok"),
        ("UID FETCH 9", "* 2 FETCH (UID 9 BODY[]<0> {12}\nSubject: b\n)\nTAG OK ok"),
        ("", "TAG OK ok"),
    ];
    Peer::start(Protocol::Imap, &[script, &usual[..]].concat()).await
}

fn open(keys: &str) -> Result<Mailbox, String> {
    toml::from_str::<SourceSection>(keys).unwrap().open(Path::new(".")).map_err(|error| error.what)
}

/// `PATH` serves as the password, because a test cannot safely set a variable.
fn mailbox(peer: &Peer) -> Mailbox {
    let url = format!("imap://help@127.0.0.1:{}/inbox", peer.port);
    open(&format!("url = '{url}'\npassword_env = 'PATH'\ndone = 'Geprüft & \"gut\"'\nfailed = 'Failed'")).unwrap()
}

fn labels(batch: &[Incoming]) -> Vec<&str> {
    let labels = batch.iter().map(|incoming| match incoming {
        Incoming::Message { message, .. } => message.properties.label.as_str(),
        Incoming::Unusable(reason) => reason.as_str(),
    });
    labels.collect()
}

#[tokio::test]
async fn mails_are_moved_by_their_verdicts() {
    let peer = peer(&[("STATUS \"Failed\"", "TAG NO no such folder")]).await;
    let mut mailbox = mailbox(&peer);
    assert_eq!(labels(&mailbox.fetch().await.unwrap()), ["a", "b"]);
    mailbox.settle(vec![Verdict::Reject("too large".to_owned())]).await.unwrap();
    mailbox.settle(vec![Verdict::Accept]).await.unwrap();
    assert_eq!(peer.heard("CREATE"), ["CREATE \"Failed\""]);
    assert_eq!(peer.heard("UID MOVE"), ["UID MOVE 7 \"Failed\"", r#"UID MOVE 9 "Gepr&APw-ft &- \"gut\"""#]);
}

#[tokio::test]
async fn no_failure_looks_like_an_empty_folder() {
    for (start, answer, expected) in [
        ("CONNECT", CLOSE, "Wait"),
        ("CONNECT", "* BYE busy", "Wait"),
        ("LOGIN", "TAG NO [UNAVAILABLE] later", "Wait"),
        ("SELECT", CLOSE, "Wait"),
        ("SELECT", "TAG BAD Request is throttled.", "Wait"),
        ("SELECT", "TAG NO [INUSE] later", "Wait"),
        ("FETCH", "TAG NO broken", "Wait(\"cannot list the mails: broken"),
        ("FETCH", "TAG OK nothing", "Wait"),
        ("FETCH", "* BYE shutting down", "Wait"),
        ("FETCH", "nonsense", "Wait(\"cannot list the mails: the answer is not IMAP"),
        ("UID FETCH", "TAG BAD broken", "Wait(\"cannot download the mail with UID 7"),
        ("UID FETCH", CLOSE, "Wait"),
        ("LOGIN", "TAG NO [AUTHENTICATIONFAILED] wrong", "Stop(\"cannot log in"),
        ("CAPABILITY", "* CAPABILITY IMAP4rev1\nTAG OK ok", "Stop(\"the server lacks the IMAP extension MOVE"),
        ("CAPABILITY", "* CAPABILITY IMAP4rev1 LOGINDISABLED\nTAG OK ok", "Stop(\"the server offers no login"),
        ("SELECT", "TAG NO no such folder", "Stop(\"cannot open the folder"),
        ("SELECT", "TAG OK ok", "Stop(\"the server reports no UIDVALIDITY"),
        ("SELECT", &TWO_MAILS.replace("WRITE", "ONLY"), "Stop(\"the folder is read-only"),
    ] {
        let error = format!("{:?}", mailbox(&peer(&[(start, answer)]).await).fetch().await.unwrap_err());
        assert!(error.starts_with(expected), "{start} {answer}: {error}");
    }
}

#[tokio::test]
async fn a_mailbox_that_has_worked_waits_after_a_refusal_without_a_code() {
    let peer = peer(&[]).await;
    let mut mailbox = mailbox(&peer);
    mailbox.fetch().await.unwrap();
    for refusal in [("SELECT", "TAG BAD User is authenticated but not connected."), ("LOGIN", "TAG NO failed")] {
        peer.prefer(&[refusal]);
        assert!(matches!(mailbox.fetch().await, Err(SourceError::Wait(_))), "{refusal:?}");
    }
    peer.prefer(&[("LOGIN", "TAG NO [AUTHENTICATIONFAILED] wrong")]);
    assert!(matches!(mailbox.fetch().await, Err(SourceError::Stop(_))));
}

#[tokio::test]
async fn after_a_failed_move_the_same_messages_come_again() {
    let peer = peer(&[("UID MOVE", "TAG NO [OVERQUOTA] full")]).await;
    let mut mailbox = mailbox(&peer);
    let first = mailbox.fetch().await.unwrap();
    assert!(matches!(mailbox.settle(vec![Verdict::Accept]).await, Err(SourceError::Wait(_))));
    assert_eq!(mailbox.fetch().await.unwrap(), first);
    peer.prefer(&[("UID MOVE", "TAG NO [NOPERM] not yours")]);
    assert!(matches!(mailbox.settle(vec![Verdict::Accept]).await, Err(SourceError::Stop(_))));
}

#[tokio::test]
async fn a_move_that_leaves_the_mail_stops_the_trigger() {
    let mut mailbox = mailbox(&peer(&[]).await);
    mailbox.fetch().await.unwrap();
    mailbox.settle(vec![Verdict::Accept; 2]).await.unwrap();
    assert!(matches!(mailbox.fetch().await, Err(SourceError::Stop(reason)) if reason.contains("still there")));
}

#[tokio::test]
async fn a_new_uidvalidity_gives_the_same_uid_another_key() {
    let peer = peer(&[]).await;
    let mut mailbox = mailbox(&peer);
    for validity in ["5", "6"] {
        peer.prefer(&[("SELECT", &TWO_MAILS.replace('5', validity))]);
        let Incoming::Message { once, .. } = mailbox.fetch().await.unwrap().remove(0) else { panic!("it is a mail") };
        let numbers = format!("{} {validity} 7", peer.port);
        assert_eq!(once, Some(once_id("mail", &[b"127.0.0.1", b"help", b"INBOX", numbers.as_bytes()])));
        mailbox.settle(vec![Verdict::Accept; 2]).await.unwrap();
    }
    assert_eq!(peer.heard("CONNECT").len(), 1);
}

#[tokio::test]
async fn a_mail_that_another_client_has_removed_is_skipped() {
    for data in ["", "* 1 FETCH (UID 7 BODY[]<0> NIL)\n", "* 1 FETCH (UID 7 BODY[]<0> \"\")\n"] {
        let peer = peer(&[("UID FETCH 7", &format!("{data}TAG OK ok"))]).await;
        let mut mailbox = mailbox(&peer);
        assert_eq!(labels(&mailbox.fetch().await.unwrap()), ["b"]);
        mailbox.settle(vec![Verdict::Accept]).await.unwrap();
        assert_eq!(peer.heard("UID MOVE 9 ").len(), 1);
    }
}

#[tokio::test]
async fn a_mail_that_the_server_keeps_refusing_does_not_hold_up_the_others() {
    let peer = peer(&[("UID FETCH 9", "TAG NO corrupt")]).await;
    let mut mailbox = mailbox(&peer);
    assert_eq!(labels(&mailbox.fetch().await.unwrap()), ["a"]);
    for (answer, tries) in [("[UNAVAILABLE] later", DOWNLOAD_REFUSALS_MAX), ("corrupt", DOWNLOAD_REFUSALS_MAX - 1)] {
        peer.prefer(&[("UID FETCH 7", &format!("TAG NO {answer}"))]);
        for _ in 0..tries {
            assert!(matches!(mailbox.fetch().await, Err(SourceError::Wait(_))));
        }
    }
    assert_eq!(labels(&mailbox.fetch().await.unwrap()), ["cannot download the mail with UID 7: corrupt"]);
}

#[tokio::test]
async fn a_huge_folder_is_listed_in_part_and_a_huge_mail_is_not_downloaded() {
    let listed = "* 1 FETCH (UID 7 RFC822.SIZE 100000000)\n* 2 FETCH (UID 9 RFC822.SIZE 12)\nTAG OK ok";
    let peer = peer(&[("SELECT", &TWO_MAILS.replace('2', "1000000")), ("FETCH", listed)]).await;
    assert_eq!(labels(&mailbox(&peer).fetch().await.unwrap()), ["it is larger than 67108864 bytes", "b"]);
    assert_eq!(peer.heard("FETCH"), ["FETCH 1:100 (UID RFC822.SIZE)"]);
    assert!(peer.heard("UID FETCH 7").is_empty());
}

#[test]
fn a_bad_section_is_refused() {
    for (url, folders, expected) in [
        ("imap://a@localhost", "done = 'Inbox'\nfailed = 'b'", "loop forever"),
        ("imap://a@localhost/Auftr%C3%A4ge", "done = 'a'\nfailed = 'AUFTRÄGE'", "loop forever"),
        ("imap://a@localhost", "done = 'INBOX/'\nfailed = 'b'", "not the name of a folder"),
        ("imap://a@localhost", "done = \"a\\r\\nb\"\nfailed = 'b'", "not the name of a folder"),
        ("imap://a@localhost", "done = 'a'\nfailed = 'a'", "are one folder"),
        ("imap://a@localhost", "done = 'a'\nfailed = 'b'\nevery = '0s'", "is not between"),
        ("imap://a@localhost/%ff", "done = 'a'\nfailed = 'b'", "not UTF-8"),
        ("imap://localhost", "done = 'a'\nfailed = 'b'", "needs a user"),
    ] {
        let error = open(&format!("url = '{url}'\npassword_env = 'PATH'\n{folders}")).unwrap_err();
        assert!(error.contains(expected), "{url} {folders}: {error}");
    }
}
