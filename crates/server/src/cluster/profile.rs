//! The cluster settings of a server, and the facts about it that it tells other members.

use std::fmt;
use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use std::str::FromStr;
use std::sync::Arc;
use std::time::Duration;

use handfast_protocol::{Incarnation, RemoteName};
use handfast_wire::v1;
use uuid::Uuid;

use super::discovery::{Discovery, MemberList};
use super::registry::Descriptions;
use crate::limits::ELECTION_TIMEOUT_DEFAULT;
use crate::net::host_names::PublicAddress;
use crate::net::local_accounts::TrustedGroup;
use crate::runtime::core_thread::Core;
use crate::runtime::role::Role;
use crate::storage::data_directory::host_name;

/// The one shared flag in which a standby may differ, because it has no effect there.
pub(super) const WAIT_FOR_STANDBY: &str = "--wait-for-standby";

#[derive(Debug, Clone, Default)]
pub struct ClusterSettings {
    /// The URL, or the list of addresses, of the cluster that an empty data directory joins.
    pub join: Option<String>,
    pub member_name: Option<RemoteName>,
    pub member_address: Option<MemberAddress>,
    /// The member whose place the joining server takes.
    pub replace: Option<RemoteName>,
    /// Whether the joining server never gets a vote.
    pub is_standby: bool,
    pub election_timeout: Option<Duration>,
    /// How long commits wait for a standby; [`Duration::MAX`] is for ever.
    pub wait_for_standby: Option<Duration>,
    /// The addresses of all members, and the file with their secret.
    pub listed: Option<(MemberList, PathBuf)>,
}

impl ClusterSettings {
    /// Describes a server whose clients use `url`. The fingerprint is left empty.
    pub fn describe(
        &self,
        kept_name: Option<&RemoteName>,
        listed: Option<&Discovery>,
        url: &str,
    ) -> v1::MemberDescription {
        let name = kept_name.or(self.member_name.as_ref()).cloned();
        let name = name.or_else(|| listed?.member_name()).or_else(host_name);
        let address = listed.map(Discovery::address).or(self.member_address.as_ref());
        let of_url = url.split_once("://").map_or(url, |(_, address)| address);
        v1::MemberDescription {
            name: name.map_or_else(|| "unnamed".to_owned(), |name| name.to_string()),
            address: address.map_or_else(|| of_url.to_owned(), MemberAddress::to_string),
            url: url.to_owned(),
            ..v1::MemberDescription::default()
        }
    }

    pub fn election_timeout(&self) -> Duration {
        self.election_timeout.unwrap_or(ELECTION_TIMEOUT_DEFAULT)
    }
}

/// The host and port at which the other members reach a member.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MemberAddress {
    host: String,
    port: u16,
}

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("not a valid address; write it like alpha.example.org:1801, with a port and without https://")]
pub struct NotAMemberAddress;

impl MemberAddress {
    pub(super) fn host(&self) -> &str {
        &self.host
    }

    pub fn is_loopback(&self) -> bool {
        let is_name = self.host == "localhost" || self.host.ends_with(".localhost");
        is_name || self.host.parse::<IpAddr>().is_ok_and(|address| address.is_loopback())
    }
}

impl FromStr for MemberAddress {
    type Err = NotAMemberAddress;

    fn from_str(text: &str) -> Result<MemberAddress, NotAMemberAddress> {
        let address: PublicAddress = text.parse().map_err(|_| NotAMemberAddress)?;
        let is_unspecified = address.host().parse::<IpAddr>().is_ok_and(|address| address.is_unspecified());
        let port = address.port().filter(|&port| port != 0 && !is_unspecified).ok_or(NotAMemberAddress)?;
        Ok(MemberAddress { host: address.host().to_owned(), port })
    }
}

impl fmt::Display for MemberAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let MemberAddress { host, port } = self;
        if host.contains(':') { write!(f, "[{host}]:{port}") } else { write!(f, "{host}:{port}") }
    }
}

/// What does not change about a server while it runs.
#[derive(Debug, Clone)]
pub struct Profile {
    pub number: u64,
    /// A random number that tells this process from another one with the same data (P71).
    pub process: u64,
    pub role: Role,
    pub manager_id: Uuid,
    pub incarnation: Incarnation,
    pub manager_name: Option<RemoteName>,
    pub description: v1::MemberDescription,
    pub listen: SocketAddr,
    pub data: PathBuf,
    pub election_timeout: Duration,
    pub wait_for_standby: Option<Duration>,
    pub reserve: u64,
    pub max_body: u64,
    pub max_stored: Option<u64>,
    pub discovery: Option<Arc<Discovery>>,
    /// Whether the file of `--definitions` has users.
    pub expects_users: bool,
    pub trusted_groups: Arc<[TrustedGroup]>,
}

impl Profile {
    /// Whether loopback must stay closed although there is no user yet (S3).
    pub(crate) fn awaits_users(&self, core: &Core) -> bool {
        self.expects_users && !core.users().borrow().has_users()
    }

    pub(super) fn forming_problem(&self) -> Option<&'static str> {
        let is_forming = self.discovery.as_ref().is_some_and(|discovery| discovery.is_forming());
        is_forming.then_some("serves no client until all listed servers have joined")
    }

    /// This server's `--cluster`, or nothing.
    pub(super) fn list(&self) -> String {
        self.discovery.as_ref().map(|discovery| discovery.list().to_string()).unwrap_or_default()
    }

    pub(super) fn list_problem(&self, members: &Descriptions) -> Option<&'static str> {
        let are_known = !members.is_empty() && members.values().all(|member| !member.address.is_empty());
        let is_short = are_known && !self.discovery.as_ref()?.list().names_most(members.values());
        is_short.then_some("its --cluster does not name most members, so a lost disk could found a second cluster")
    }

    /// A member that has not been heard for this long is unreachable.
    pub(super) fn unreachable_after(&self) -> Duration {
        2 * self.election_timeout.max(ELECTION_TIMEOUT_DEFAULT)
    }

    /// The flags that should be the same at all members, each with its value.
    pub(super) fn shared_settings(&self) -> impl Iterator<Item = (String, u64)> {
        let ms = |time: Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
        let max_stored = self.max_stored.unwrap_or(u64::MAX);
        let settings = [
            ("--election-timeout", ms(self.election_timeout)),
            ("--max-body", self.max_body),
            ("--max-stored", max_stored),
            (WAIT_FOR_STANDBY, self.wait_for_standby.map_or(0, ms)),
        ];
        settings.into_iter().map(|(flag, value)| (flag.to_owned(), value))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_member_address_has_a_host_and_a_port() {
        for text in ["alpha:1801", "[::1]:1801", "127.0.0.2:1"] {
            assert_eq!(text.parse::<MemberAddress>().unwrap().to_string(), text);
        }
        for text in ["", "alpha", "alpha:0", "0.0.0.0:1801", "https://alpha:1801", "a b:1"] {
            assert_eq!(text.parse::<MemberAddress>(), Err(NotAMemberAddress), "{text}");
        }
    }
}
