//! The list of addresses and the secret, and what this server derives from them.

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};
use std::path::Path;
use std::str::FromStr;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::{fmt, fs};

use handfast_protocol::RemoteName;
use handfast_wire::v1::MemberDescription;
use ring::hmac;

use super::handshake::Greeter;
use crate::cluster::registry::{Descriptions, Stored};
use crate::cluster::{ClusterError, MemberAddress};
use crate::limits::{CLUSTER_SECRET_BYTES_MIN, VOTERS_MAX};
use crate::storage::data_directory::{DataDirectory, FORMING, host_name, write_private};

/// The addresses of all members. Only the first server founds a cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MemberList(Vec<MemberAddress>);

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ListInvalid {
    #[error("{0:?} is not a valid address; write it like alpha.example.org:1801, with a port and without https://")]
    Address(String),
    #[error("{0} is listed twice")]
    Repeated(MemberAddress),
    #[error("a cluster needs an odd number of addresses, at most {VOTERS_MAX}, and this list has {0}")]
    Length(usize),
}

impl FromStr for MemberList {
    type Err = ListInvalid;

    fn from_str(text: &str) -> Result<MemberList, ListInvalid> {
        let parse = |text: &str| text.to_lowercase().parse().map_err(|_| ListInvalid::Address(text.to_owned()));
        let addresses: Vec<MemberAddress> = text.split(',').map(str::trim).map(parse).collect::<Result<_, _>>()?;
        let mut seen = BTreeSet::new();
        if let Some(repeated) = addresses.iter().find(|address| !seen.insert(address.to_string())) {
            return Err(ListInvalid::Repeated(repeated.clone()));
        }
        let length = addresses.len();
        if length % 2 == 1 && length <= VOTERS_MAX {
            Ok(MemberList(addresses))
        } else {
            Err(ListInvalid::Length(length))
        }
    }
}

impl fmt::Display for MemberList {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0.iter().map(ToString::to_string).collect::<Vec<_>>().join(","))
    }
}

impl MemberList {
    /// Whether the members that are not listed are too few to go on if the listed ones found another cluster (P143).
    pub(in crate::cluster) fn names_most<'a>(&self, members: impl Iterator<Item = &'a MemberDescription>) -> bool {
        let is_listed = |member: &&MemberDescription| {
            self.0.iter().any(|listed| listed.to_string().eq_ignore_ascii_case(&member.address))
        };
        let (listed, others): (Vec<_>, Vec<_>) =
            members.filter(|member| !member.leaving && !member.standby).partition(is_listed);
        listed.len() > others.len()
    }

    /// The entry of this server: the given address, or else the only one with its listening address or its host's name.
    fn own(
        &self,
        given: Option<&MemberAddress>,
        listen: SocketAddr,
        host: Option<&RemoteName>,
    ) -> Option<&MemberAddress> {
        let only = |fits: &dyn Fn(&MemberAddress) -> bool| {
            let mut found = self.0.iter().filter(|address| fits(address));
            found.next().filter(|_| found.next().is_none())
        };
        match given {
            Some(given) => only(&|address| address.to_string().eq_ignore_ascii_case(&given.to_string())),
            None => only(&|address| address.to_string().parse::<SocketAddr>() == Ok(listen))
                .or_else(|| only(&|address| host.is_some_and(|host| first_label(address) == Some(host.as_str())))),
        }
    }

    /// The first label of the address's host, if that tells it from all others. Otherwise the whole address.
    fn name_of(&self, own: &MemberAddress) -> Option<RemoteName> {
        let is_unique = |label: &&str| self.0.iter().filter(|other| first_label(other) == Some(*label)).count() == 1;
        let whole = own.to_string().replace(['[', ']'], "").replace(['.', ':'], "-");
        RemoteName::new(first_label(own).filter(is_unique).unwrap_or(&whole)).ok()
    }
}

fn first_label(address: &MemberAddress) -> Option<&str> {
    address.host().split('.').next().filter(|_| address.host().parse::<IpAddr>().is_err())
}

#[derive(derive_more::Debug)]
#[debug("Discovery({list:?}, {own:?})")]
pub struct Discovery {
    pub(super) list: MemberList,
    pub(super) own: MemberAddress,
    pub(super) greeter: Greeter,
    /// Random while this server has no data and no join is in flight, and otherwise 0. See [`super::rules::Found`].
    pub(super) emptiness: AtomicU64,
    /// Whether the cluster has begun with this server, and not all others have a vote yet.
    is_forming: AtomicBool,
}

impl Discovery {
    /// `given` is the member's address, if that was set.
    pub fn new(
        list: MemberList,
        secret_file: &Path,
        given: Option<&MemberAddress>,
        listen: SocketAddr,
    ) -> Result<Discovery, ClusterError> {
        let own = list.own(given, listen, host_name().as_ref()).cloned();
        let own = own.ok_or_else(|| ClusterError::NotListed { list: list.to_string() })?;
        let unusable = |reason: String| ClusterError::Secret { path: secret_file.to_owned(), reason };
        let secret = fs::read(secret_file).map_err(|cause| unusable(cause.to_string()))?;
        // Editors and shells add a byte order mark or a line end.
        let secret = secret.strip_prefix(b"\xef\xbb\xbf").unwrap_or(&secret).trim_ascii();
        if secret.len() < CLUSTER_SECRET_BYTES_MIN {
            let remedy = "create one with: openssl rand -hex 32";
            return Err(unusable(format!("it has fewer than {CLUSTER_SECRET_BYTES_MIN} bytes; {remedy}")));
        }
        let greeter = Greeter::new(hmac::Key::new(hmac::HMAC_SHA256, secret))?;
        Ok(Discovery { list, own, greeter, emptiness: AtomicU64::new(0), is_forming: AtomicBool::new(false) })
    }

    /// This server's entry in the list.
    pub fn address(&self) -> &MemberAddress {
        &self.own
    }

    pub(in crate::cluster) fn list(&self) -> &MemberList {
        &self.list
    }

    pub(in crate::cluster) fn member_name(&self) -> Option<RemoteName> {
        self.list.name_of(&self.own)
    }

    pub(super) fn is_first(&self) -> bool {
        self.list.0[0] == self.own
    }

    pub(super) fn others(&self) -> impl Iterator<Item = &MemberAddress> {
        self.list.0.iter().filter(|address| **address != self.own)
    }

    pub(in crate::cluster) fn is_forming(&self) -> bool {
        self.is_forming.load(Ordering::Relaxed)
    }

    /// Whether nobody may get a vote yet. Another leader would not know that the cluster is still forming (P143).
    pub(in crate::cluster) fn awaits_join(&self, members: &Descriptions) -> bool {
        let has_joined = |listed: &MemberAddress| members.values().any(|member| member.address == listed.to_string());
        self.is_forming() && !self.others().all(has_joined)
    }

    /// Checks the list against the data. A single server waits for the others as a founder does, because its data
    /// may be a backup of a cluster that they still serve (P143).
    pub fn resume(&self, directory: &DataDirectory) -> Result<(), ClusterError> {
        let (data, listed) = (directory.path(), self.list.0.len());
        let voters = Stored::read(data).known.roster.voters.len();
        if directory.member().is_some() && 2 * listed < voters {
            return Err(ClusterError::ShortList { listed, voters });
        }
        if directory.member().is_none() && listed > 1 {
            write_private(data, FORMING, |_| Ok(""))?;
        }
        self.is_forming.store(data.join(FORMING).exists(), Ordering::Relaxed);
        self.note_voters(data, 1);
        Ok(())
    }

    /// Ends the founder's wait once all listed servers can vote (P140).
    pub(in crate::cluster) fn note_voters(&self, data: &Path, voters: usize) {
        if voters >= self.list.0.len()
            && self.is_forming.swap(false, Ordering::Relaxed)
            && let Err(error) = fs::remove_file(data.join(FORMING))
        {
            tracing::warn!(%error, "cannot remove the file {FORMING} of the data directory");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_server_finds_its_entry_and_its_name() {
        let own = |list: &str, given: Option<&str>, listen: &str| {
            let (list, given) = (list.parse::<MemberList>().unwrap(), given.map(|given| given.parse().unwrap()));
            let own = list.own(given.as_ref(), listen.parse().unwrap(), RemoteName::new("hf-1").ok().as_ref())?;
            Some(format!("{own} {}", list.name_of(own).unwrap()))
        };
        assert_eq!(own("hf-0.hf:1, HF-1.hf:1,hf-2.hf:1", None, "0.0.0.0:1").unwrap(), "hf-1.hf:1 hf-1");
        assert_eq!(own("hf-1:1,10.0.0.2:1,[::3]:1", None, "10.0.0.2:1").unwrap(), "10.0.0.2:1 10-0-0-2-1");
        assert_eq!(own("hf-1.a:1,hf-1.b:1,c:1", Some("hf-1.b:1"), "0.0.0.0:1").unwrap(), "hf-1.b:1 hf-1-b-1");
        assert_eq!(own("hf-1.a:1,hf-1.b:1,c:1", None, "0.0.0.0:1"), None);
        assert_eq!(own("hf-1:1,b:1,c:1", Some("d:1"), "0.0.0.0:1"), None);
    }
}
