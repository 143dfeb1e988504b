//! Temporary queues. They are stored like other queues, but have ids of their own. So a send to one that is gone can be
//! recognized and dropped, also in phase two (Q26).

use std::borrow::Cow;
use std::sync::Arc;

use handfast_protocol::{QueueName, SettingsInForce, Timestamp};
use handfast_store::{Overlay, StoreError};

use super::keys::Key;
use super::{State, records};
use crate::command::RemovalFate;
use crate::limits::ACKNOWLEDGMENTS_LEVEL;
use crate::{Done, QueueId, Refused, codec};

impl State {
    /// Whether the feature level in force has temporary queues. Before it, their names mean nothing.
    pub fn has_temporary_queues(&self) -> bool {
        self.level >= ACKNOWLEDGMENTS_LEVEL
    }

    /// The temporary queues that are not being deleted.
    pub fn temporary_queues(&self) -> impl Iterator<Item = QueueId> {
        self.queues.names().map(|(_, id)| id).filter(|id| id.is_temporary())
    }

    /// Splits the name of a temporary queue of a remote into its name there and the remote's shared outgoing queue. An
    /// outgoing queue that already has such a name belongs to an ordinary queue.
    pub fn remote_temporary(&self, name: &QueueName) -> Option<(QueueName, QueueName)> {
        let (queue, remote) = name.folded().starts_with("tmp.").then(|| name.at_remote())??;
        let is_temporary = queue.looks_temporary() && self.has_temporary_queues() && self.queues.named(name).is_none();
        is_temporary.then(|| (queue, QueueName::all_temporary_at(&remote)))
    }

    /// The name of the queue that stores a message for `name` here.
    pub fn storing_queue<'a>(&self, name: &'a QueueName) -> Cow<'a, QueueName> {
        self.remote_temporary(name).map_or(Cow::Borrowed(name), |(_, shared)| Cow::Owned(shared))
    }

    /// Whether a message for this queue is dropped.
    pub(super) fn is_gone_temporary(&self, queue: QueueId) -> bool {
        queue.is_temporary() && self.queues.open_for_use(queue).is_none()
    }

    /// The ids wrap around, because a command-line client uses one for each request.
    pub(super) fn apply_create_temporary(
        &mut self,
        overlay: &mut Overlay<'_>,
        now: Timestamp,
        name: QueueName,
        settings: Arc<SettingsInForce>,
        principal: String,
    ) -> Result<Result<Done, Refused>, StoreError> {
        if let Err(refused) = self.validate_create_queue(&name) {
            return Ok(Err(refused));
        }
        let last = records::get(overlay, &Key::Temporary, |bytes| codec::decode_meta(bytes))?;
        let (first, end) = (QueueId::NOWHERE.0 + 1, 2 * QueueId::NOWHERE.0);
        let is_free = |id: &QueueId| self.queues.get(*id).is_none() && self.queues.parts_of(*id).next().is_none();
        let mut ids = (last.map_or(first, |last| last + 1)..end).chain(first..end).map(QueueId);
        let id = ids.find(is_free).expect("there are more ids than queues");
        records::put(overlay, &Key::Temporary, codec::encode_meta(id.0));
        self.queues.add(overlay, now, id, name, settings, principal);
        Ok(Ok(Done::Created(id)))
    }

    pub(super) fn delete_temporary_queues(&mut self, overlay: &mut Overlay<'_>) {
        for queue in self.temporary_queues().collect::<Vec<_>>() {
            self.apply_delete_queue(overlay, queue, RemovalFate::Discard).expect("nothing keeps a temporary queue");
        }
    }
}
