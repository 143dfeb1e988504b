//! The queues that local senders have named to a remote for responses, acknowledgments, reports or dead letters. That
//! remote may deliver to them without any permission (P87).

use std::collections::{BTreeMap, BTreeSet};

use handfast_protocol::{Properties, RemoteName};
use handfast_store::{Overlay, StoreError};

use super::keys::{Key, KeyKind};
use super::{State, records};
use crate::limits::ACTORS_LEVEL;
use crate::{MarkedQueue, QueueId, StoredMessage, codec};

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

    /// Whether the message has the mark of Q29, and its response queue has not been replaced since.
    pub fn may_reply(&self, message: &StoredMessage) -> bool {
        let current = || self.queues.named(message.properties.response_queue.as_ref()?);
        let marked = message.more.as_ref().filter(|more| more.may_reply);
        marked.is_some_and(|more| more.marked_queue.is_none_or(|marked| Some(marked.id) == current()))
    }

    /// The queue to which a new mark applies. A temporary queue needs no mark, and a remote checks its own queues.
    pub(crate) fn queue_to_mark(&self, properties: &Properties) -> Option<MarkedQueue> {
        let id = self.queues.named(properties.response_queue.as_ref()?)?;
        let is_needed = self.level >= ACTORS_LEVEL && !id.is_outgoing() && !id.is_temporary();
        is_needed.then_some(MarkedQueue { id, is_forwarded: false })
    }

    /// Opens the return queues of a message that enters the outgoing queue `outgoing`. The sender's permissions on them
    /// were checked at the send.
    pub(super) fn open_return_queues(&mut self, overlay: &mut Overlay<'_>, outgoing: QueueId, message: &StoredMessage) {
        let Some(more) = &message.more else { return };
        let Some(remote) = self.outgoing(outgoing).map(|queue| queue.remote.clone()) else { return };
        let responses = message.properties.response_queue.as_ref().filter(|_| self.may_reply(message));
        let responses = responses.and_then(|name| self.queues.named(name));
        let responses = responses.filter(|queue| !queue.is_outgoing() && *queue != QueueId::DEAD_LETTER);
        let options = message.dead_letter.is_none().then_some(&more.options);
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

    pub(super) fn close_return_queues_of(&mut self, overlay: &mut Overlay<'_>, remote: &RemoteName) {
        self.return_queues.0.retain(|queue, remotes| {
            if remotes.remove(remote) {
                records::delete(overlay, &Key::ReturnQueue(*queue, remote.clone()));
            }
            !remotes.is_empty()
        });
    }
}
