//! Translates MSMQ's path names and format names (MS-MQMQ 2.1) into queue names. Every client has the same function,
//! and tests it with `clients/conformance/vectors/names.json`.

use std::borrow::Cow;
use std::fmt;

use crate::limits::{LIST_QUEUES_MAX, QUEUE_NAME_CHARS_MAX};
use crate::{QueueName, QueueNameError, QueuePart, RemoteName};

const FORMAT_NAME: &str = "FormatName:";
const OVER_HTTP: [&str; 2] = ["DIRECT=HTTP://", "DIRECT=HTTPS://"];
const OVER_TCP: [&str; 2] = ["DIRECT=OS:", "DIRECT=TCP:"];
const NEED_DIRECTORY: [&str; 5] = ["PUBLIC=", "PRIVATE=", "MACHINE=", "DL=", "Label:"];
const WITHOUT_EQUIVALENT: [&str; 4] = ["MULTICAST=", "CONNECTOR=", "DIRECT=SPX:", "DIRECT=IPX:"];

/// Why a text does not name the queues that a call needs.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum NameError {
    #[error(transparent)]
    Queue(#[from] QueueNameError),
    /// `element` is the position in a list, counted from 1.
    #[error("cannot use the name '{}': {}{reason}", escaped(name), in_element(*element))]
    Msmq { name: String, element: Option<usize>, reason: MsmqReason },
}

/// Why a path name, a format name or a list is refused.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum MsmqReason {
    #[error("it needs Active Directory or the numbers that Windows gives to queues; use machine\\private$\\name")]
    NeedsDirectory,
    #[error("Handfast has no such queue")]
    NoSuchQueue,
    #[error("a subqueue's name has none of ; @ % and is not DEADLETTER, DEADXACT or XACTONLY")]
    Subqueue,
    #[error(
        "it is neither a path name such as machine\\private$\\name nor a format name such as \
         FormatName:DIRECT=OS:machine\\private$\\name"
    )]
    Malformed,
    #[error("a machine's name is 1 to 48 of the characters a-z 0-9 - _ . :")]
    Machine,
    #[error(
        "a queue's name is 1 to {QUEUE_NAME_CHARS_MAX} characters with its @machine, has no control characters and \
         none of \\ ; + , \" and is no format name"
    )]
    Queue,
    #[error("it is empty")]
    Empty,
    #[error("only the server writes into journals and dead-letter queues")]
    ReadOnly,
    #[error("a list has at most {LIST_QUEUES_MAX} queues")]
    TooMany,
    #[error("it is a list of {0} queues, and this call takes one queue")]
    List(usize),
}

/// Escapes control characters, and leaves backslashes as the user has typed them.
fn escaped(name: &str) -> String {
    name.chars().map(|c| if c.is_control() { c.escape_default().to_string() } else { c.to_string() }).collect()
}

fn in_element(element: Option<usize>) -> String {
    element.map(|number| format!("element {number}: ")).unwrap_or_default()
}

/// The destinations of one send: a queue, or the queues of a list. It is displayed with Handfast's names.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct QueueList {
    text: String,
    /// At least one.
    queues: Vec<QueueName>,
}

impl QueueList {
    /// Like [`QueueName::parse`], but also accepts names with commas between them.
    pub fn parse(text: &str, host: &str) -> Result<QueueList, NameError> {
        let queues = if text.contains(',') { list(text, host)? } else { vec![QueueName::parse(text, host)?] };
        Ok(QueueList { text: text.to_owned(), queues })
    }

    /// Returns the text that was parsed, to pass it to a client.
    pub fn as_str(&self) -> &str {
        &self.text
    }

    pub fn queues(&self) -> &[QueueName] {
        &self.queues
    }

    /// Returns the queue whose message ids a send returns.
    pub fn first(&self) -> &QueueName {
        &self.queues[0]
    }
}

impl fmt::Display for QueueList {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.queues.iter().map(QueueName::as_str).collect::<Vec<_>>().join(","))
    }
}

impl QueueName {
    /// Like [`QueueName::new`], but also accepts a path name or a format name of MSMQ. `host` is the caller's host
    /// name, which stands for the server that the caller is connected to.
    pub fn parse(text: &str, host: &str) -> Result<QueueName, NameError> {
        Ok(QueueName::new(QueueName::parse_to_read(text, host)?.as_str())?)
    }

    /// Like [`QueueName::parse`], with the additional names of [`QueueName::to_read`].
    pub fn parse_to_read(text: &str, host: &str) -> Result<QueueName, NameError> {
        if !is_msmq_name(text) {
            return Ok(QueueName::to_read(text)?);
        }
        let name = match text.contains(',') {
            true => Err(MsmqReason::List(list(text, host)?.len())),
            false => translate(text, host),
        };
        name.map_err(|reason| NameError::Msmq { name: text.to_owned(), element: None, reason })
    }

    /// Explains why no queue has this name, if it was probably meant as one of MSMQ's.
    pub fn msmq_advice(&self) -> Option<String> {
        if self.folded().contains("private$") {
            return Some("a shell removes the backslashes of a path name, so put the name in single quotes".to_owned());
        }
        check_keyword(self.as_str()).err().map(|reason| format!("if this is a format name of MSMQ: {reason}"))
    }
}

impl RemoteName {
    /// Returns the name of the remote that stands for a host name or an IP address.
    pub fn of_machine(machine: &str) -> Option<RemoteName> {
        RemoteName::new(machine.to_ascii_lowercase().replace(['.', ':'], "-")).ok()
    }
}

/// Whether the text needs translating. Any other text is the name of a queue as it stands, if it is valid at all.
#[inline]
pub fn is_msmq_name(text: &str) -> bool {
    // Each of the three prefixes has a colon, so one pass rules out nearly every queue name.
    text.bytes().any(|byte| matches!(byte, b'\\' | b';' | b',' | b':'))
        && (text.contains(['\\', ';', ',']) || after(text, FORMAT_NAME).or(after_any(text, &OVER_HTTP)).is_some())
}

fn list(text: &str, host: &str) -> Result<Vec<QueueName>, NameError> {
    let refused = |element, reason| NameError::Msmq { name: text.to_owned(), element, reason };
    if text.split(',').nth(LIST_QUEUES_MAX).is_some() {
        return Err(refused(None, MsmqReason::TooMany));
    }
    let element = |(text, number): (&str, usize)| {
        destination(text.trim_matches(' '), host).map_err(|reason| refused(Some(number), reason))
    };
    text.split(',').zip(1..).map(element).collect()
}

/// Translates one element of a list.
fn destination(text: &str, host: &str) -> Result<QueueName, MsmqReason> {
    if text.is_empty() {
        return Err(MsmqReason::Empty);
    }
    if QueuePart::ALL.iter().any(|part| text.ends_with(part.suffix())) {
        return Err(MsmqReason::ReadOnly);
    }
    let name = translate(text, host)?;
    let is_dead_letter = name.folded().split('@').next() == Some(QueueName::dead_letter().folded());
    if is_dead_letter || name.part().is_some() { Err(MsmqReason::ReadOnly) } else { Ok(name) }
}

fn translate(text: &str, host: &str) -> Result<QueueName, MsmqReason> {
    let format_name = after(text, FORMAT_NAME).map(|rest| rest.trim_start_matches(' '));
    let text = format_name.unwrap_or(text);
    check_keyword(text)?;
    let (text, suffix) = text.split_once(';').map_or((text, None), |(text, suffix)| (text, Some(suffix)));
    let decoded;
    let (machine, path) = if let Some(address) = after_any(text, &OVER_TCP) {
        address.split_once('\\').ok_or(MsmqReason::Malformed)?
    } else if let Some(url) = after_any(text, &OVER_HTTP) {
        decoded = split_url(url).ok_or(MsmqReason::Malformed)?;
        (decoded.0, decoded.1.as_str())
    } else if format_name.is_some() || after(text, "DIRECT=").is_some() {
        return Err(MsmqReason::Malformed);
    } else {
        text.split_once('\\').unwrap_or((".", text))
    };
    let remote = remote(machine, host)?;
    let (queue, is_journal) = queue(path, suffix)?;
    let name = remote.map_or_else(|| queue.to_string(), |remote| format!("{queue}@{remote}"));
    // A result may be translated again, as when the command line passes it to the client.
    let name = QueueName::new(name).ok().filter(|name| !is_msmq_name(name.as_str())).ok_or(MsmqReason::Queue)?;
    Ok(if is_journal { name.with(QueuePart::Journal) } else { name })
}

fn check_keyword(text: &str) -> Result<(), MsmqReason> {
    match (after_any(text, &NEED_DIRECTORY), after_any(text, &WITHOUT_EQUIVALENT)) {
        (Some(_), _) => Err(MsmqReason::NeedsDirectory),
        (_, Some(_)) => Err(MsmqReason::NoSuchQueue),
        (None, None) => Ok(()),
    }
}

/// Splits `host:port/msmq/private$/orders` into the host and `private$\orders`.
fn split_url(url: &str) -> Option<(&str, String)> {
    let (authority, path) = url.split_once(['/', '\\'])?;
    let (host, port) = match authority.starts_with('[') {
        true => authority.split_at(authority.find(']')? + 1),
        false => authority.split_at(authority.find(':').unwrap_or(authority.len())),
    };
    if !port.is_empty() && !port.strip_prefix(':')?.bytes().all(|byte| byte.is_ascii_digit()) {
        return None;
    }
    let path = percent_decoded(path)?;
    let path = after_any(&path, &["msmq/", "msmq\\"])?;
    Some((host, after(path, "private$/").map_or_else(|| path.to_owned(), |queue| format!("private$\\{queue}"))))
}

fn percent_decoded(text: &str) -> Option<String> {
    let (mut bytes, mut decoded) = (text.bytes(), Vec::new());
    while let Some(byte) = bytes.next() {
        let mut digit = || char::from(bytes.next()?).to_digit(16);
        decoded.push(if byte == b'%' { u8::try_from(16 * digit()? + digit()?).ok()? } else { byte });
    }
    String::from_utf8(decoded).ok()
}

/// Returns `None` for the server that the caller is connected to.
fn remote(machine: &str, host: &str) -> Result<Option<RemoteName>, MsmqReason> {
    if machine.is_empty() {
        return Err(MsmqReason::Malformed);
    }
    let machine = machine.strip_prefix('[').and_then(|address| address.strip_suffix(']')).unwrap_or(machine);
    let first_label = host.split('.').next().unwrap_or(host);
    let local = [".", "localhost", "::1", "0:0:0:0:0:0:0:1", host, first_label];
    if is_loopback(machine) || (!machine.is_empty() && is_any(machine, &local)) {
        return Ok(None);
    }
    RemoteName::of_machine(machine).map(Some).ok_or(MsmqReason::Machine)
}

fn is_loopback(machine: &str) -> bool {
    let is_octet = |text: &str| (1..=3).contains(&text.len()) && text.bytes().all(|byte| byte.is_ascii_digit());
    machine.strip_prefix("127.").is_some_and(|rest| rest.split('.').count() == 3 && rest.split('.').all(is_octet))
}

/// Returns the queue that a path names on its machine, and whether its journal is meant. `suffix` follows a semicolon.
fn queue<'a>(path: &'a str, suffix: Option<&str>) -> Result<(Cow<'a, str>, bool), MsmqReason> {
    const DEAD_LETTER: &str = "dead-letter";
    if is_any(path, &["system$", "Journal$"]) {
        let is_dead_letter = suffix.is_some_and(|suffix| is_any(suffix, &["DEADLETTER", "DEADXACT"]));
        let is_known = is_dead_letter && is_any(path, &["system$"]);
        return if is_known { Ok((DEAD_LETTER.into(), false)) } else { Err(MsmqReason::NoSuchQueue) };
    }
    let path = if is_any(path, &["Deadletter$", "XactDeadletter$"]) { DEAD_LETTER } else { path };
    let path = after(path, "private$\\").unwrap_or(path);
    let (queue, is_journal) = match path.split_once('\\') {
        None => (path, false),
        Some((queue, rest)) if is_any(rest, &["Journal$"]) && suffix.is_none() => (queue, true),
        Some(_) => return Err(MsmqReason::Malformed),
    };
    match suffix {
        _ if is_any(queue, &["", "private$"]) => Err(MsmqReason::Malformed),
        None => Ok((queue.into(), is_journal)),
        Some("") => Err(MsmqReason::Malformed),
        Some(suffix) if is_any(suffix, &["JOURNAL"]) => Ok((queue.into(), true)),
        Some(suffix) => Ok((subqueue(queue, suffix)?.into(), false)),
    }
}

/// Returns `orders~poison`, the ordinary queue that stands for `orders;poison`. Unlike a dot or a hyphen, a tilde is
/// rare in the names of existing queues, and it needs no escape in a shell or a URL.
fn subqueue(queue: &str, name: &str) -> Result<String, MsmqReason> {
    if name.contains([';', '@', '%']) || is_any(name, &["DEADLETTER", "DEADXACT", "XACTONLY"]) {
        return Err(MsmqReason::Subqueue);
    }
    let (queue, at_remote) = queue.split_at(queue.find('@').unwrap_or(queue.len()));
    Ok(format!("{queue}~{name}{at_remote}"))
}

/// Strips a keyword, in any case.
fn after<'a>(text: &'a str, keyword: &str) -> Option<&'a str> {
    let (start, rest) = text.split_at_checked(keyword.len())?;
    start.eq_ignore_ascii_case(keyword).then_some(rest)
}

fn after_any<'a>(text: &'a str, keywords: &[&str]) -> Option<&'a str> {
    keywords.iter().find_map(|keyword| after(text, keyword))
}

fn is_any(text: &str, keywords: &[&str]) -> bool {
    keywords.iter().any(|keyword| text.eq_ignore_ascii_case(keyword))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_journal_is_read_and_a_list_is_written() {
        let error = |text: &str| QueueName::parse(text, "").unwrap_err().to_string();
        assert_eq!(error(r".\orders;JOURNAL"), "only the server writes into orders+journal");
        assert_eq!(error("a,b"), "cannot use the name 'a,b': it is a list of 2 queues, and this call takes one queue");
        assert!(error(".\\a\n").starts_with(r"cannot use the name '.\a\n': "));
        let list = QueueList::parse(r".\a, berlin\b", "").unwrap();
        assert_eq!((list.to_string().as_str(), list.first().as_str()), ("a,b@berlin", "a"));
    }

    #[test]
    fn a_name_that_was_not_translated_gets_advice() {
        let advice = |name: &str| QueueName::new(name).unwrap().msmq_advice().unwrap_or_default();
        assert!(advice(".PRIVATE$orders").ends_with("put the name in single quotes"));
        assert!(advice("label:orders").contains("Active Directory"));
        assert!(advice("MULTICAST=234.1.1.1:8001").ends_with("Handfast has no such queue"));
        assert_eq!(advice("orders"), "");
    }
}
