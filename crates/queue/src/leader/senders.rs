//! Knows which client a session belongs to (P211), and reports sends that have waited long for earlier ones (P214).

use std::collections::BTreeMap;

use handfast_protocol::{ConnectionId, GlobalId, Xid};

use super::context::StepContext;
use super::limits::{STALLED_AFTER, WAITING_LANES_MAX};
use super::retries::Finding;
use super::{Manager, RequestRefused};
use crate::{ClientId, QueueId, Sender};

/// The bits of a session's number that hold its connection id. The others hold the epoch.
const CONNECTION_BITS: u32 = 40;

#[derive(Debug, Clone)]
pub(super) struct Senders {
    epoch: u64,
    /// The open sessions that have named their client.
    clients: BTreeMap<ConnectionId, ClientId>,
}

impl Senders {
    pub fn new(epoch: u64) -> Senders {
        Senders { epoch, clients: BTreeMap::new() }
    }

    pub fn disconnected(&mut self, connection: ConnectionId) {
        self.clients.remove(&connection);
    }

    /// A session that has named no client is a client of its own.
    pub fn of(&self, connection: ConnectionId) -> Sender {
        let session = self.epoch << CONNECTION_BITS | connection.0;
        Sender { client: self.clients.get(&connection).copied().unwrap_or(ClientId(session)), session }
    }
}

impl Manager {
    pub fn name_client(&mut self, connection: ConnectionId, client: ClientId) {
        self.senders.clients.insert(connection, client);
    }

    pub fn sender(&self, connection: ConnectionId) -> Sender {
        self.senders.of(connection)
    }

    /// The first sender of a branch in memory. Its session may have ended.
    pub fn sender_in(&self, xid: &Xid) -> Option<Sender> {
        self.branches.find(xid)?.1.sender
    }
}

/// Refuses a send to a queue that has waiting sends, once those of all queues have reached their limit.
pub(super) fn validate_waiting(cx: &StepContext<'_>, queue: QueueId) -> Result<(), RequestRefused> {
    let pending = cx.state.pending();
    if pending.waiting_lanes() >= WAITING_LANES_MAX
        && let Some(record) = cx.state.queue(queue).filter(|_| !pending.waiting().of(queue).is_nothing())
    {
        return Err(RequestRefused::TooManyHeld { name: record.name.clone() });
    }
    Ok(())
}

/// The name of a branch's transaction in `handfast transaction list`.
pub(super) fn shown(xid: &Xid) -> String {
    GlobalId::try_from(xid).map_or_else(|_| xid.to_string(), |id| id.to_string())
}

pub(super) fn find_long_wait(cx: &StepContext<'_>, queue: QueueId) -> Option<Finding> {
    let pending = cx.state.pending();
    let (number, since) =
        pending.waiting_in(queue).next().filter(|(_, since)| cx.now.since(*since) >= STALLED_AFTER)?;
    let transaction = shown(pending.cause_of(number)?);
    let error = format!(
        "sent messages ({}) are held until transaction {transaction} has ended, because it has sent earlier ones of \
         their client or key; see: handfast transaction list",
        pending.waiting().of(queue).messages
    );
    Some(Finding { message: None, error, since })
}
