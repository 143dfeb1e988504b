//! Empty deliveries that ask a remote whether it still has a confirmed position, although nothing waits for it (P42).

use handfast_protocol::{DeliveryPlace, QueueName, RemoteName};

use crate::{Forwarder, Phase, StreamId};

#[derive(Debug, Clone)]
pub struct PositionCheck {
    pub stream: StreamId,
    /// The queue's name at the remote.
    pub queue: QueueName,
    pub confirmed: DeliveryPlace,
}

impl Forwarder {
    /// Schedules the checks of a connection, just before [`Forwarder::attached`]. Later ones would follow its deliveries.
    pub fn check_positions(&mut self, name: &RemoteName, checks: Vec<PositionCheck>) {
        if let Some(remote) = self.remotes.get_mut(name).filter(|remote| remote.phase == Phase::Connecting) {
            remote.unsent_checks = checks;
        }
    }

    /// Returns the next check to send, with its remote and connection. Call this before [`Forwarder::next_delivery`],
    /// because a connection's first responses are taken for those of its checks.
    pub fn next_check(&mut self) -> Option<(RemoteName, u64, PositionCheck)> {
        self.remotes.iter_mut().filter(|(_, remote)| remote.fetches != Some(0)).find_map(|(name, remote)| {
            let check = remote.unsent_checks.pop()?;
            remote.sent_checks.push_back(check.stream);
            Some((name.clone(), remote.link, check))
        })
    }
}
