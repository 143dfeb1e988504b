//! Decides what an SMTP server's refusal means for the message.

use handfast_connector::{Outcome, excerpt};
use lettre::transport::smtp::response::{Response, Severity};

/// The part of an SMTP session that a reply belongs to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Step {
    Session,
    Login,
    Sender,
    Recipient,
    Data,
}

/// The reply codes that ask for a login or for TLS (RFC 4954).
const LOGIN_CODES: [u16; 4] = [530, 534, 535, 538];

/// The enhanced status codes of a bad sender: two of RFC 3463, and Exchange's for a missing permission to relay or to
/// "send as".
const SENDER_STATUSES: [&str; 5] = ["5.1.7", "5.1.8", "5.7.54", "5.7.60", "5.2.252"];

/// The words of Postfix and Exchange for a client or a sender that they refuse. They come only after the recipient.
const SENDER_PHRASES: [&str; 6] = [
    "Sender address rejected",
    "Client host rejected",
    "Helo command rejected",
    "Data command rejected",
    "Relay access denied",
    "Unable to relay",
];

/// An unknown mailbox, an unknown domain and a full mailbox (RFC 3463). They can last, and other mails could pass.
const RECIPIENT_STATUSES: [&str; 3] = ["4.1.1", "4.1.2", "4.2.2"];

/// An unknown mailbox or domain, a bad address, and a mailbox that has moved or is disabled (RFC 3463, RFC 7505).
const UNKNOWN_STATUSES: [&str; 6] = ["5.1.1", "5.1.2", "5.1.3", "5.1.6", "5.1.10", "5.2.1"];

/// The words for an unknown recipient of servers that give no such status.
const UNKNOWN_PHRASES: [&str; 9] = [
    "no such user",
    "no such mailbox",
    "no such recipient",
    "user unknown",
    "unknown user",
    "unknown recipient",
    "recipient unknown",
    "user not found",
    "unrouteable address",
];

/// Greylisting and the verification of an address end by themselves, whatever their status.
const DELAY_PHRASES: [&str; 3] = ["greylist", "graylist", "in progress"];

/// `printable` makes the server's text fit for the log.
pub fn outcome_with(step: Step, reply: &Response, printable: impl Fn(&str) -> String) -> Outcome {
    let text = reply.message().collect::<Vec<_>>().join(" ");
    // Otherwise a wrong setting would dead-letter the whole queue.
    let step = match step {
        Step::Recipient | Step::Data if blames_sender(reply, &text) => Step::Sender,
        step => step,
    };
    let what = match step {
        Step::Session => "the session",
        Step::Login => "the login",
        Step::Sender => "the sender",
        Step::Recipient => "the recipient",
        Step::Data => "the mail",
    };
    let answer = format!("{} {}", reply.code(), printable(&text));
    match (reply.code().severity, step) {
        (Severity::TransientNegativeCompletion, Step::Recipient) if blames_recipient(reply, &text) => {
            Outcome::Failed(format!("the server defers {what}: {answer}"))
        }
        // 421 ends the session, whatever the command was.
        (Severity::TransientNegativeCompletion, Step::Recipient | Step::Data)
            if !reply.has_code(421) && !says(&text, &DELAY_PHRASES) =>
        {
            Outcome::Deferred(format!("the server defers {what}: {answer}"))
        }
        (Severity::TransientNegativeCompletion, _) => Outcome::Wait(format!("the server defers {what}: {answer}")),
        (Severity::PermanentNegativeCompletion, Step::Recipient | Step::Data) => {
            let is_unknown = reply.first_word().is_some_and(|status| UNKNOWN_STATUSES.contains(&status))
                || step == Step::Recipient && says(&text, &UNKNOWN_PHRASES);
            let outcome = if is_unknown { Outcome::Rejected } else { Outcome::Refused };
            outcome(format!("the server refuses {what}: {answer}"))
        }
        (Severity::PermanentNegativeCompletion, _) => Outcome::Stop(format!("the server refuses {what}: {answer}")),
        _ => Outcome::Wait(format!("the server's answer to {what} is unexpected: {answer}")),
    }
}

pub fn outcome(step: Step, reply: &Response) -> Outcome {
    outcome_with(step, reply, |text| excerpt(text.as_bytes()))
}

fn blames_sender(reply: &Response, text: &str) -> bool {
    LOGIN_CODES.contains(&reply.code().into())
        || reply.first_word().is_some_and(|status| SENDER_STATUSES.contains(&status))
        || SENDER_PHRASES.iter().any(|phrase| text.contains(phrase))
}

fn blames_recipient(reply: &Response, text: &str) -> bool {
    reply.first_word().is_some_and(|status| RECIPIENT_STATUSES.contains(&status)) && !says(text, &DELAY_PHRASES)
}

fn says(text: &str, phrases: &[&str]) -> bool {
    let text = text.to_ascii_lowercase();
    phrases.iter().any(|phrase| text.contains(phrase))
}
