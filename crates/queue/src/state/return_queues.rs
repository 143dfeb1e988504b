//! The queues that local senders have named to a remote for responses, acknowledgments, reports or dead letters. That
//! remote may deliver to them without any permission (P87).

use std::collections::{BTreeMap, BTreeSet};

use handfast_protocol::RemoteName;
use handfast_store::{Overlay, StoreError};

use super::keys::{Key, KeyKind};
use super::{State, records};
use crate::topic::SubscriptionId;
use crate::{QueueId, StoredMessage, codec};

/// The mirror of the records: for each return queue, the remotes to which it is open.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(super) struct ReturnQueues(BTreeMap<QueueId, BTreeSet<RemoteName>>);

impl ReturnQueues {
    pub(super) fn open(overlay: &Overlay<'_>) -> Result<ReturnQueues, StoreError> {
        let mut queues = ReturnQueues::default();
        for (key, _) in records::all(overlay, KeyKind::ReturnQueue)? {
            let Key::ReturnQueue(queue, remote) = key else { unreachable!("the range holds only keys of its kind") };
            queues.0.entry(queue).or_default().insert(remote);
        }
        Ok(queues)
    }

    pub(super) fn all(&self) -> impl Iterator<Item = (QueueId, &RemoteName)> {
        self.0.iter().flat_map(|(queue, remotes)| remotes.iter().map(|remote| (*queue, remote)))
    }
}

impl State {
    pub fn is_return_queue(&self, queue: QueueId, remote: &RemoteName) -> bool {
        self.return_queues.0.get(&queue).is_some_and(|remotes| remotes.contains(remote))
    }

    /// Opens the return queues of a message that enters the outgoing queue `outgoing`. The sender's permissions on them
    /// were checked at the send.
    pub(super) fn open_return_queues(&mut self, overlay: &mut Overlay<'_>, outgoing: QueueId, message: &StoredMessage) {
        let Some(more) = &message.more else { return };
        let Some(remote) = self.outgoing(outgoing).map(|queue| queue.remote.clone()) else { return };
        let responses = message.properties.response_queue.as_ref().filter(|_| more.may_reply);
        let responses = responses.and_then(|name| self.queues.named(name));
        let responses = responses.filter(|queue| !queue.is_outgoing() && *queue != QueueId::DEAD_LETTER);
        let options = Some(&more.options).filter(|_| message.dead_letter.is_none());
        let acknowledgments = options.and(more.acknowledge_queue);
        let letters = options.filter(|options| options.dead_letter_at_source).map(|_| QueueId::DEAD_LETTER);
        for queue in [responses, acknowledgments, letters, options.and(more.trace_queue)].into_iter().flatten() {
            if self.queues.open_for_use(queue).is_some() && !self.is_return_queue(queue, &remote) {
                records::put(overlay, &Key::ReturnQueue(queue, remote.clone()), codec::presence());
                self.return_queues.0.entry(queue).or_default().insert(remote.clone());
            }
        }
    }

    pub(super) fn close_return_queue(&mut self, overlay: &mut Overlay<'_>, queue: QueueId) {
        for remote in self.return_queues.0.remove(&queue).unwrap_or_default() {
            records::delete(overlay, &Key::ReturnQueue(queue, remote));
        }
    }

    /// Refuses the copies that are still on their way when a suspended subscription has ended (S29). The queue stays
    /// open while it has a subscription at the same remote.
    pub fn close_subscriber(&mut self, overlay: &mut Overlay<'_>, ended: SubscriptionId) {
        let remote_of = |id: SubscriptionId| self.outgoing(id.topic).map(|queue| &queue.remote);
        let is_in_use = self.subscribed_to(ended.queue).any(|(id, _)| remote_of(id) == remote_of(ended));
        let Some(remote) = remote_of(ended).filter(|_| !is_in_use).cloned() else { return };
        if let Some(remotes) = self.return_queues.0.get_mut(&ended.queue)
            && remotes.remove(&remote)
        {
            if remotes.is_empty() {
                self.return_queues.0.remove(&ended.queue);
            }
            records::delete(overlay, &Key::ReturnQueue(ended.queue, remote));
        }
    }

    pub(super) fn close_return_queues_of(&mut self, overlay: &mut Overlay<'_>, remote: &RemoteName) {
        self.return_queues.0.retain(|queue, remotes| {
            if remotes.remove(remote) {
                records::delete(overlay, &Key::ReturnQueue(*queue, remote.clone()));
            }
            !remotes.is_empty()
        });
    }
}
