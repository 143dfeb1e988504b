//! Fuzzes the parsers of names, ids, keys, settings and lists of servers. Each name must have one canonical form, so a parsed name must
//! print as the same text.

use std::fmt::Display;

use handfast_protocol::limits::SERVERS_MAX;
use handfast_protocol::settings::SETTINGS;
use handfast_protocol::{
    DeadLetterReason, GlobalId, MessageId, PreparedName, ProducerName, QueueName, ResourceName, ServerList, UserName,
    Xid, pgpass,
};
use handfast_tls::Fingerprint;
use handfast_wire::{ShownKey, is_key};

use crate::again::same;

/// Reads the same bytes as each kind of name, as a global id and as a password file.
pub fn check(bytes: &[u8]) {
    if let Some(id) = GlobalId::from_bytes(bytes) {
        assert_eq!(id.to_bytes(), bytes);
        same(id.to_string().parse(), &id);
    }
    // This header comes from unauthenticated clients.
    ShownKey::read(bytes);
    let Ok(text) = std::str::from_utf8(bytes) else { return };
    assert!(!is_key(text) || text.len() == 68, "{text:?}");
    if let Ok(fingerprint) = text.parse::<Fingerprint>() {
        same(fingerprint.to_string().parse(), &fingerprint);
    }
    // An administrator gives this text, as another tool has printed it.
    if let Ok(subject) = handfast_tls::canonical_subject(text) {
        assert!(subject.contains('='), "{text:?} gives a subject without an attribute");
    }
    written_as_read(text, UserName::new(text));
    written_as_read(text, text.parse::<GlobalId>());
    written_as_read(text, text.parse::<PreparedName>());
    written_as_read(text, text.parse::<DeadLetterReason>());
    written_as_read(text, text.parse::<MessageId>());
    written_as_read(text, ResourceName::new(text));
    written_as_read(text, ProducerName::new(text));
    if let Ok(name) = QueueName::new(text) {
        assert_eq!(name.as_str(), text);
        assert!(QueueName::new(name.folded()).is_ok_and(|folded| folded == name), "{text:?} has another name as well");
    }
    for row in SETTINGS {
        if let Ok(value) = row.canonical(text) {
            assert_eq!(row.canonical(&value).as_ref(), Ok(&value), "{} has a second text for {text:?}", row.name);
        }
    }
    if let Ok(xid) = text.parse::<Xid>() {
        read_again(&xid);
    }
    pgpass::lookup(text, "db", 5432, "shop", "ann");
    if let Ok(list) = text.parse::<ServerList>() {
        servers(text, list.urls());
    }
}

/// Each URL of a list names one server, with the list's scheme and fingerprint and nothing that could hide another host.
fn servers(text: &str, urls: &[String]) {
    if !text.contains(',') {
        return assert_eq!(urls, [text]);
    }
    assert!((1..=SERVERS_MAX).contains(&urls.len()), "{text:?}");
    let scheme = if text.starts_with("https") { "https://" } else { "http://" };
    let fragment = text.find('#').map_or("", |at| &text[at..]);
    for url in urls {
        let address = url.strip_prefix(scheme).and_then(|rest| rest.strip_suffix(fragment));
        let is_plain =
            |address: &str| text.contains(address) && !address.contains([',', '/', '@', '?', '#', '\\', ' ']);
        assert!(address.is_some_and(is_plain), "{text:?} gives {url:?}");
    }
}

fn written_as_read<T: Display, E>(text: &str, read: Result<T, E>) {
    if let Ok(name) = read {
        assert_eq!(name.to_string(), text, "it has a second name");
    }
}

/// The xid of our own coordinator is written as its global id.
fn read_again(xid: &Xid) {
    match GlobalId::try_from(xid) {
        Ok(id) => same(xid.to_string().parse(), &id),
        Err(_) => same(xid.to_string().parse(), xid),
    }
}
