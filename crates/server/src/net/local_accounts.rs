//! Decides which Unix users of this host need no key while the server has no users (S3).

use std::ffi::CString;
use std::io;
use std::net::SocketAddr;
use std::str::FromStr;
use std::sync::Arc;

use handfast_access::State;
use nix::unistd::{Gid, Group, Uid, User, getgrouplist};
use tokio::sync::watch;

use super::socket_owner::owner;

/// A Unix group whose members need no key on loopback while the server has no users.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TrustedGroup(Gid);

impl FromStr for TrustedGroup {
    type Err = io::Error;

    fn from_str(name: &str) -> io::Result<TrustedGroup> {
        let group = Group::from_name(name)?.ok_or_else(|| io::Error::other("this host has no such group"))?;
        Ok(TrustedGroup(group.gid))
    }
}

/// Once the server has users, everybody authenticates in the same way, and no account is looked up or a stranger.
#[derive(Debug, Clone)]
pub(crate) struct LocalAccounts {
    pub groups: Arc<[TrustedGroup]>,
    pub users: watch::Receiver<Arc<State>>,
}

impl LocalAccounts {
    pub fn is_stranger(&self, user: u32) -> bool {
        !self.users.borrow().has_users() && !is_trusted(user.into(), &self.groups)
    }

    /// Like [`Self::is_stranger`], for the client of a TCP connection. One whose user is unknown is a stranger.
    pub async fn is_stranger_at(&self, client: io::Result<SocketAddr>, server: io::Result<SocketAddr>) -> bool {
        if self.users.borrow().has_users() {
            return false;
        }
        let (Ok(client), Ok(server), groups) = (client, server, Arc::clone(&self.groups)) else { return true };
        let is_known = move || owner(client, server).is_some_and(|user| is_trusted(user.into(), &groups));
        !tokio::task::spawn_blocking(is_known).await.unwrap_or(false)
    }
}

fn is_trusted(user: Uid, trusted: &[TrustedGroup]) -> bool {
    let groups = || {
        let user = User::from_uid(user).ok()??;
        getgrouplist(&CString::new(user.name).ok()?, user.gid).ok()
    };
    let is_member = || groups().is_some_and(|groups| trusted.iter().any(|group| groups.contains(&group.0)));
    user.is_root() || user == Uid::effective() || !trusted.is_empty() && is_member()
}
