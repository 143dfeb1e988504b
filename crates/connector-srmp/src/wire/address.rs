//! The addresses in an envelope. None of them chooses a host: the destination keeps only its queue, and the address for
//! receipts only its path.

use handfast_protocol::{QueueName, RemoteName};
use url::{Position, Url};

use crate::limits::TEXT_BYTES_MAX;

/// The path and query of a queue on the sender's machine. It is below `/msmq/`, and is printable ASCII.
#[derive(Debug, Clone, PartialEq, Eq, derive_more::Display)]
pub struct ReceiptPath(String);

impl ReceiptPath {
    /// Returns `None` unless the text is the `http` or `https` address of a queue.
    pub fn of_url(text: &str) -> Option<ReceiptPath> {
        let url = Url::parse(text).ok().filter(|url| matches!(url.scheme(), "http" | "https"))?;
        // The parser has resolved dot segments, but a web server may also decode a slash.
        let path = url.path().to_ascii_lowercase();
        let is_queue = path.starts_with("/msmq/") && !path.contains("%2f") && !path.contains("%5c");
        let target = &url[Position::BeforePath..Position::AfterQuery];
        (is_queue && target.len() <= TEXT_BYTES_MAX).then(|| ReceiptPath(target.to_owned()))
    }

    /// The reverse of `to_string`.
    pub fn stored(path: &str) -> Option<ReceiptPath> {
        ReceiptPath::of_url(&format!("http://localhost{path}"))
    }
}

/// The queue in `http://HOST/msmq/private$/QUEUE`, whatever the host is.
pub fn destination(url: &str) -> Option<QueueName> {
    let (_, rest) = url.split_once("://")?;
    let (_, path) = rest.split_once(['/', '\\'])?;
    let path = path.split_once('?').map_or(path, |(path, _)| path);
    QueueName::parse(&format!("DIRECT=HTTP://localhost/{path}"), "").ok()
}

/// Translates the `via` of a message (2.2.4.4). A name such as `localhost` means the machine `sender`, not this one.
pub fn response_queue(via: &str, sender: &str) -> Option<QueueName> {
    let name = match via.strip_prefix("MSMQ:") {
        Some(format_name) => format!("FormatName:{format_name}"),
        None => format!("FormatName:DIRECT={via}"),
    };
    let queue = QueueName::parse(&name, "").ok()?;
    match queue.at_remote() {
        Some(_) => Some(queue),
        None => queue.at(&RemoteName::of_machine(sender.trim_matches(['[', ']']))?),
    }
}
