//! The host names by which clients may address this server. Requests for other names are rejected, which prevents DNS
//! rebinding (S2).

use std::net::IpAddr;
use std::str::FromStr;
use std::sync::Arc;

use axum::http::uri::Authority;
use nix::unistd::gethostname;

use super::certificates::Certificates;

/// Loopback names that are always accepted, in addition to names that end with `.localhost`.
const LOOPBACK: [&str; 3] = ["localhost", "ip6-localhost", "ip6-loopback"];

/// A host name in lower case, without a port or a trailing dot.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HostName(String);

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("not a valid host name; write it like queue.example.org, without http:// and without a port")]
pub struct NotAHostName;

impl HostName {
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl FromStr for HostName {
    type Err = NotAHostName;

    fn from_str(text: &str) -> Result<HostName, NotAHostName> {
        let name = text.trim_end_matches('.');
        let fits = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_' | b'.');
        if name.is_empty() || !name.bytes().all(fits) {
            return Err(NotAHostName);
        }
        Ok(HostName(name.to_ascii_lowercase()))
    }
}

/// The address for clients on other hosts: a host name or an IP address, with a port if it differs from the listening
/// port.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PublicAddress {
    host: String,
    port: Option<u16>,
}

impl PublicAddress {
    pub fn host(&self) -> &str {
        &self.host
    }

    pub fn port(&self) -> Option<u16> {
        self.port
    }
}

impl FromStr for PublicAddress {
    type Err = NotAHostName;

    fn from_str(text: &str) -> Result<PublicAddress, NotAHostName> {
        let address: Authority = text.parse().map_err(|_| NotAHostName)?;
        let host = address.host().trim_matches(['[', ']']);
        let has_port = text.len() > address.host().len();
        let port = address.port_u16();
        if has_port != port.is_some() {
            return Err(NotAHostName);
        }
        let host = match host.parse::<IpAddr>() {
            Ok(address) => address.to_string(),
            Err(_) => host.parse::<HostName>()?.0,
        };
        Ok(PublicAddress { host, port })
    }
}

/// All names of one server.
#[derive(Debug, Clone, Default)]
pub struct HostNames {
    names: Vec<HostName>,
    /// The domains of wildcards: `shop.example` for `*.shop.example`.
    domains: Vec<HostName>,
    certificates: Option<Arc<Certificates>>,
}

impl HostNames {
    /// Returns the name of this host together with `others`.
    pub fn of_machine(others: Vec<HostName>) -> HostNames {
        let own = gethostname().ok().and_then(|name| name.to_str()?.parse().ok());
        HostNames { names: own.into_iter().chain(others).collect(), ..HostNames::default() }
    }

    /// Adds the entries that are host names or wildcards. IP addresses are always accepted.
    pub fn add<'a>(&mut self, names: impl IntoIterator<Item = &'a str>) {
        for name in names.into_iter().filter(|name| name.parse::<IpAddr>().is_err()) {
            match name.strip_prefix("*.") {
                Some(domain) => self.domains.extend(domain.parse().ok()),
                None => self.names.extend(name.parse().ok()),
            }
        }
    }

    /// Adds the names in the server's certificate, and in those that replace it.
    pub fn follow(&mut self, certificates: Arc<Certificates>) {
        self.add(certificates.names().iter().map(String::as_str));
        self.certificates = Some(certificates);
    }

    pub fn iter(&self) -> impl Iterator<Item = &str> {
        self.names.iter().map(|name| name.0.as_str())
    }

    /// The primary name of this host.
    pub fn of_this_machine(&self) -> &str {
        self.iter().next().unwrap_or(LOOPBACK[0])
    }

    /// Whether the host part of a URL refers to this server. Every IP address is accepted, because DNS rebinding cannot
    /// redirect an address.
    pub fn include(&self, host: &str) -> bool {
        let address = host.strip_prefix('[').and_then(|host| host.strip_suffix(']')).unwrap_or(host);
        if address.parse::<IpAddr>().is_ok() {
            return true;
        }
        let Ok(host) = host.parse::<HostName>() else { return false };
        // As in TLS, a wildcard stands for exactly one label.
        let domain = host.0.split_once('.').map(|(_, domain)| domain);
        let is_covered = self.domains.iter().any(|known| Some(known.0.as_str()) == domain);
        LOOPBACK.contains(&host.0.as_str())
            || host.0.ends_with(".localhost")
            || self.names.contains(&host)
            || is_covered
            || self.certificates.as_ref().is_some_and(|certificates| {
                let mut renewed = HostNames::default();
                renewed.add(certificates.names().iter().map(String::as_str));
                renewed.include(&host.0)
            })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_public_address_may_have_a_port() {
        let read = |text: &str| text.parse::<PublicAddress>().map(|address| (address.host, address.port));
        assert_eq!(read("Queue.example.org"), Ok(("queue.example.org".to_owned(), None)));
        assert_eq!(read("queue.example.org:443"), Ok(("queue.example.org".to_owned(), Some(443))));
        assert_eq!(read("queue..:443"), Ok(("queue".to_owned(), Some(443))));
        assert_eq!(read("[2001:db8::7]:1801"), Ok(("2001:db8::7".to_owned(), Some(1801))));
        for text in ["", "https://queue.example.org", "queue.example.org:", "queue.example.org:99999", "a b", "u@h"] {
            assert_eq!(read(text), Err(NotAHostName), "{text}");
        }
    }

    #[test]
    fn s2_a_wildcard_covers_one_label() {
        let mut names = HostNames::default();
        names.add(["*.Shop.example"]);
        let hosts = ["queue.shop.example", "shop.example", "a.b.shop.example", "queue.workshop.example"];
        assert_eq!(hosts.map(|host| names.include(host)), [true, false, false, false]);
    }

    #[test]
    fn a_name_is_taken_without_port_and_scheme() {
        for name in ["queue.example.org", "Queue.Example.ORG.", "my_host"] {
            assert!(name.parse::<HostName>().is_ok(), "{name}");
        }
        for text in ["", ".", "http://queue.example.org", "queue.example.org:1801", "*.example.org", "a b", "[::1]"] {
            assert_eq!(text.parse::<HostName>(), Err(NotAHostName), "{text}");
        }
    }
}
