//! Records for whom messages are passed on: the user who moves a message to an outgoing queue (S26), and the user who
//! has chosen a queue's dead-letter queue (S30). This crate knows no permissions, so its host checks them.

use std::collections::BTreeMap;

use handfast_mutants::{Mutant, is};
use handfast_protocol::{QueueName, UserId};
use handfast_store::{Overlay, StoreError};

use super::keys::{Key, KeyKind};
use super::{State, records};
use crate::limits::ACTORS_LEVEL;
use crate::{Actor, MessageKey, QueueId, StoredMessage, codec};

/// The origin of a queue's setting `dead-letter`. The local administrator's settings have no such record.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DeadLetterChoice {
    pub user: UserId,
    pub target: QueueName,
    /// Whether the user may send to the target now.
    pub is_permitted: bool,
}

pub(super) fn open_choices(overlay: &Overlay<'_>) -> Result<BTreeMap<QueueId, DeadLetterChoice>, StoreError> {
    let mut choices = BTreeMap::new();
    for (key, value) in records::all(overlay, KeyKind::DeadLetterChoice)? {
        let Key::DeadLetterChoice(queue) = key else { unreachable!("the range holds only keys of its kind") };
        choices.insert(queue, codec::decode_choice(&value).map_err(|cause| records::unreadable(&key, &cause))?);
    }
    Ok(choices)
}

impl State {
    /// Records the user for whom a message enters `queue`, if that is an outgoing queue.
    pub(super) fn set_actor(&self, message: &mut StoredMessage, queue: QueueId, user: UserId) {
        if queue.is_outgoing() && self.level >= ACTORS_LEVEL {
            let more = message.more.get_or_insert_default();
            (more.actor, more.returned_by) = (Some(Actor::User(user)), None);
        }
    }

    /// Like [`State::set_actor`], for a move. A message that returns to its outgoing queue also keeps its first actor.
    pub(super) fn set_mover(&self, message: &mut StoredMessage, from: &MessageKey, to: QueueId, user: UserId) {
        if !to.is_outgoing() || self.level < ACTORS_LEVEL {
            return;
        }
        let origin =
            message.dead_letter.as_ref().map_or(Some(from.queue.whole()), |letter| self.queues.named(&letter.queue));
        if origin == Some(to) {
            message.more.get_or_insert_default().returned_by = Some(user);
        } else {
            self.set_actor(message, to, user);
        }
    }

    pub fn dead_letter_choices(&self) -> impl Iterator<Item = (QueueId, &DeadLetterChoice)> {
        self.dead_letter_choices.iter().map(|(queue, choice)| (*queue, choice))
    }

    pub fn set_dead_letter_choice(
        &mut self,
        overlay: &mut Overlay<'_>,
        queue: QueueId,
        choice: Option<DeadLetterChoice>,
    ) {
        if let Some(choice) = choice.filter(|choice| choice.user != UserId::ADMINISTRATOR) {
            records::put(overlay, &Key::DeadLetterChoice(queue), codec::encode_choice(&choice));
            self.dead_letter_choices.insert(queue, choice);
        } else if self.dead_letter_choices.remove(&queue).is_some() {
            records::delete(overlay, &Key::DeadLetterChoice(queue));
        }
    }

    /// The user for whom dead letters enter the queue's own dead-letter queue, or `None` if they may not.
    pub(super) fn dead_letter_actor(&self, queue: QueueId) -> Option<UserId> {
        let Some(choice) = self.dead_letter_choices.get(&queue.whole()) else { return Some(UserId::ADMINISTRATOR) };
        (choice.is_permitted || is(Mutant::KeepsDeadLetterSetting)).then_some(choice.user)
    }

    /// Removes an empty queue or part. The last of them takes the records with it that apply to all.
    pub(super) fn remove_queue(&mut self, overlay: &mut Overlay<'_>, queue: QueueId) {
        self.queues.remove(overlay, queue);
        let whole = queue.whole();
        if self.queues.get(whole).is_none() && self.queues.parts_of(whole).next().is_none() {
            self.set_dead_letter_choice(overlay, whole, None);
            if self.subscriptions.remote_topics.remove(&whole).is_some() {
                records::delete(overlay, &Key::RemoteTopic(whole));
            }
        }
    }
}
