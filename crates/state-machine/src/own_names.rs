//! Resolves `QUEUE@NAME` to the local queue if NAME is one of this server's own names, so that the clients of a central
//! server can use path names such as `central\private$\orders`. The names belong to the process and not to the
//! replicated state, so a request is rewritten before it is authorized, and no command contains them.

#![deny(clippy::wildcard_enum_match_arm, clippy::match_wildcard_for_single_variants)]

use std::sync::Arc;

use handfast_protocol::{QueueName, RemoteName, Settings};
use handfast_queue as queue;
use handfast_queue::leader::{Messages, NewMessage, QueueNames};

use crate::remotes::RemoteRequest;
use crate::request::Request;

pub(crate) struct OwnNames<'a> {
    pub names: &'a [RemoteName],
    pub queues: &'a queue::state::State,
}

impl OwnNames<'_> {
    pub fn resolve_request(&self, request: &mut Request) {
        match request.messages_mut() {
            Messages::Sent { messages, .. } => messages.iter_mut().for_each(|new| self.resolve_message(new)),
            Messages::Delivered(_) | Messages::BodyPart(_) | Messages::None => {}
        }
        let Some(names) = request.queue_names_mut() else {
            if let Request::Configure { changes, .. } = request {
                self.resolve_changes(changes);
            }
            return;
        };
        match names {
            QueueNames::One(name) => self.resolve(name),
            QueueNames::Two(first, second) => {
                self.resolve(first);
                self.resolve(second);
            }
            QueueNames::Subscriptions(all) => {
                all.iter_mut().flat_map(|it| [&mut it.topic, &mut it.queue]).for_each(|name| self.resolve(name));
            }
            QueueNames::WithSettings(name, settings) => {
                self.resolve(name);
                let changes = self.with_local_dead_letter(&Settings::new(), settings.dead_letter_queue());
                if let Some(changed) = changes.and_then(|changes| settings.changed(&changes).ok()) {
                    *settings = Arc::new(changed);
                }
            }
            QueueNames::WithChanges(name, changes) => {
                self.resolve(name);
                if let Some(changed) = self.with_local_dead_letter(changes, changes.dead_letter_queue()) {
                    *changes = changed;
                }
            }
        }
    }

    /// A remote that a change adds takes its name from then on.
    #[cold]
    fn resolve_changes(&self, changes: &mut [Request]) {
        let mut names = self.names.to_vec();
        for change in changes {
            if let Request::Remote(RemoteRequest::Add { name, .. }) = change {
                names.retain(|own| own != name);
            }
            OwnNames { names: &names, queues: self.queues }.resolve_request(change);
        }
    }

    #[inline]
    fn resolve_message(&self, message: &mut NewMessage) {
        self.resolve(&mut message.queue);
        // At another server, `replies@central` is the right name already.
        if let Some(responses) = &mut message.properties.response_queue
            && !message.queue.as_str().contains('@')
        {
            self.resolve(responses);
        }
        if let Some(options) = &mut message.options {
            options.acknowledge_to.iter_mut().chain(&mut options.trace_to).for_each(|queue| self.resolve(queue));
        }
    }

    #[inline]
    fn resolve(&self, name: &mut QueueName) {
        if name.as_str().contains('@')
            && let Some(local) = self.local(name)
        {
            *name = local;
        }
    }

    /// Returns `changes` with the local name of a dead-letter queue, if `queue` has one.
    fn with_local_dead_letter(&self, changes: &Settings, queue: Option<QueueName>) -> Option<Settings> {
        let local = self.local(&queue?)?;
        changes.clone().set("dead-letter", local.as_str()).ok()
    }

    /// A remote or a queue that has the name comes first.
    #[cold]
    fn local(&self, name: &QueueName) -> Option<QueueName> {
        let whole = name.whole();
        let (queue, machine) = whole.at_remote().filter(|(_, machine)| self.names.contains(machine))?;
        let is_taken = self.queues.remote(&machine).is_some() || self.queues.queue_named(&whole).is_some();
        (!is_taken).then(|| name.part().into_iter().fold(queue, |queue, part| queue.with(part)))
    }
}
