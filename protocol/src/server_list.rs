//! Lists of servers, such as `https://alpha:1801,beta:1801,gamma:1801#sha256:...`. A list names the members of a
//! cluster, and may stand wherever the URL of one server does.

use core::net::Ipv6Addr;
use std::num::NonZeroU16;
use std::str::FromStr;

use crate::limits::SERVERS_MAX;

/// The URLs of one or more servers that share a scheme and a fingerprint.
///
/// Text without a comma is a list of one, and is left as it is: what a single URL may omit or contain is up to its user.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ServerList {
    urls: Vec<String>,
}

/// Why a list is not valid. The message does not repeat the list, which may hold a password. Positions count from 1.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ServerListError {
    #[error("a list of addresses begins with http:// or https://, and has the scheme only once")]
    Scheme,
    #[error("a list of addresses has the fingerprint only once, at its end")]
    Fingerprint,
    #[error("the list has {0} addresses, and at most {SERVERS_MAX} are allowed")]
    TooMany(usize),
    #[error("address {0} of the list has no port from 1 to 65535; write the list as http://alpha:1801,beta:1801")]
    Port(usize),
    #[error("address {0} of the list is not HOST:PORT; write the list as http://alpha:1801,beta:1801")]
    Host(usize),
}

impl ServerList {
    /// The URL of each server, with the scheme and the fingerprint. There is at least one, and none is repeated.
    pub fn urls(&self) -> &[String] {
        &self.urls
    }
}

impl FromStr for ServerList {
    type Err = ServerListError;

    fn from_str(text: &str) -> Result<ServerList, ServerListError> {
        if !text.contains(',') {
            return Ok(ServerList { urls: vec![text.to_owned()] });
        }
        let (text, fragment) = text.split_at(text.find('#').unwrap_or(text.len()));
        if fragment.contains(',') {
            return Err(ServerListError::Fingerprint);
        }
        let (scheme, addresses) = match text.split_once("://") {
            Some((scheme @ ("http" | "https"), addresses)) if !addresses.contains("://") => (scheme, addresses),
            _ => return Err(ServerListError::Scheme),
        };
        let addresses = addresses.strip_suffix('/').unwrap_or(addresses).split(',');
        let count = addresses.clone().count();
        if count > SERVERS_MAX {
            return Err(ServerListError::TooMany(count));
        }
        let mut urls = Vec::with_capacity(count);
        for (position, address) in (1..).zip(addresses) {
            check(address, position)?;
            let url = format!("{scheme}://{address}{fragment}");
            if !urls.contains(&url) {
                urls.push(url);
            }
        }
        Ok(ServerList { urls })
    }
}

fn check(address: &str, position: usize) -> Result<(), ServerListError> {
    let (host, port) = address.rsplit_once(':').filter(|_| !address.ends_with(']')).unwrap_or((address, ""));
    let is_host = match host.strip_prefix('[').and_then(|host| host.strip_suffix(']')) {
        Some(address) => address.parse::<Ipv6Addr>().is_ok(),
        None => !host.is_empty() && host.bytes().all(|byte| byte.is_ascii_alphanumeric() || b".-_".contains(&byte)),
    };
    if !is_host {
        return Err(ServerListError::Host(position));
    }
    if port.starts_with('+') || port.parse::<NonZeroU16>().is_err() {
        return Err(ServerListError::Port(position));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn urls(text: &str) -> Result<Vec<String>, ServerListError> {
        text.parse::<ServerList>().map(|list| list.urls)
    }

    #[test]
    fn each_server_gets_the_scheme_and_the_fingerprint() {
        assert_eq!(
            urls("https://alpha:1801,10.0.0.2:1802,[::1]:1803#sha256:9f").unwrap(),
            ["https://alpha:1801#sha256:9f", "https://10.0.0.2:1802#sha256:9f", "https://[::1]:1803#sha256:9f"]
        );
        assert_eq!(urls("http://a:1,b:2,a:1/").unwrap(), ["http://a:1", "http://b:2"]);
    }

    #[test]
    fn a_single_url_is_left_as_it_is() {
        for url in ["http://alpha", "https://alpha:1801/path#sha256:9f", "nonsense", ""] {
            assert_eq!(urls(url).unwrap(), [url]);
        }
    }

    #[test]
    fn a_mistake_is_named() {
        use ServerListError::{Fingerprint, Host, Port, Scheme};
        for (text, error) in [
            ("a:1,b:2", Scheme),
            ("ftp://a:1,b:2", Scheme),
            ("http://a:1,http://b:2", Scheme),
            ("https://a:1#sha256:9f,b:2", Fingerprint),
            ("http://a,b:2", Port(1)),
            ("http://a:1,[::1]", Port(2)),
            ("http://a:1,b:0", Port(2)),
            ("http://a:1,b:+2", Port(2)),
            ("http://a:1,b:65536", Port(2)),
            ("http://a:1,b:2/path", Port(2)),
            ("http://a:1,b:2?x=1", Port(2)),
            ("http://a:1,", Host(2)),
            ("http://a:1, b:2", Host(2)),
            ("http://a:1,::1:2", Host(2)),
            ("http://ann:s3cret@a:1,b:2", Host(1)),
        ] {
            assert_eq!(urls(text), Err(error), "{text}");
        }
    }

    #[test]
    fn a_list_is_bounded() {
        let list = |count| (1..count).fold("http://a:99".to_owned(), |list, port| format!("{list},a:{port}"));
        assert_eq!(urls(&list(SERVERS_MAX)).unwrap().len(), 16);
        assert_eq!(urls(&list(SERVERS_MAX + 1)), Err(ServerListError::TooMany(17)));
    }
}
