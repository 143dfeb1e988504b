//! Resolves `QUEUE@NAME` to the local queue if NAME is one of this server's own names, so that the clients of a central
//! server can use path names such as `central\private$\orders`. The names belong to the process and not to the
//! replicated state, so a request is rewritten before it is authorized, and no command contains them.

use std::sync::Arc;

use handfast_access as access;
use handfast_protocol::{QueueName, RemoteName, Settings};
use handfast_queue as queue;
use handfast_queue::leader::{self, MessageSearch, MoveTarget, NewMessage};

use crate::inspection::Inspection;
use crate::request::Request;

pub(crate) struct OwnNames<'a> {
    pub names: &'a [RemoteName],
    pub queues: &'a queue::state::State,
}

impl OwnNames<'_> {
    pub fn resolve_request(&self, request: &mut Request) {
        match request {
            Request::Queue(request) => self.resolve_queue_request(request),
            Request::SendCommit { messages, .. } => messages.iter_mut().for_each(|new| self.resolve_message(new)),
            Request::BeginReceive { queue, .. }
            | Request::BeginReceiveMany { queue, .. }
            | Request::ListSubscriptions { queue, .. }
            | Request::Access(
                access::Request::Grant { on: Some(queue), .. }
                | access::Request::ShowRights { on: Some(queue), .. }
                | access::Request::SetOwner { queue, .. },
            ) => self.resolve(queue),
            Request::Inspect(inspection) => match &mut **inspection {
                Inspection::Activity { first: Some(queue), .. }
                | Inspection::Consumers { queue: Some(queue), .. }
                | Inspection::Held { queue, .. }
                | Inspection::Messages(MessageSearch { queue: Some(queue), .. }) => self.resolve(queue),
                _ => {}
            },
            _ => {}
        }
    }

    fn resolve_queue_request(&self, request: &mut leader::Request) {
        use leader::Request;
        match request {
            Request::Send { messages, .. }
            | Request::SendPipelined { messages, .. }
            | Request::SendOnce { messages, .. }
            | Request::SendExpress { messages } => messages.iter_mut().for_each(|new| self.resolve_message(new)),
            Request::CreateQueue { name, settings } => {
                self.resolve(name);
                let changes = self.with_local_dead_letter(&Settings::new(), settings.dead_letter_queue());
                if let Some(changed) = changes.and_then(|changes| settings.changed(&changes).ok()) {
                    *settings = Arc::new(changed);
                }
            }
            Request::SetQueue { name, changes } | Request::CreateTemporaryQueue { name, changes } => {
                self.resolve(name);
                if let Some(changed) = self.with_local_dead_letter(changes, changes.dead_letter_queue()) {
                    *changes = changed;
                }
            }
            Request::DeleteQueue { name, .. }
            | Request::Purge { name, .. }
            | Request::ShowQueue { name }
            | Request::ShowRecipient { name }
            | Request::RemoveMessage { place: Some((name, _)), .. }
            | Request::MoveReceived { way: MoveTarget::To(name), .. }
            | Request::ReturnDeadLetters { to: Some(name), .. }
            | Request::ReturnGroup { to: Some(name), .. } => self.resolve(name),
            Request::ReserveCapacity { queue, .. }
            | Request::Receive { queue, .. }
            | Request::ReceiveMany { queue, .. }
            | Request::ReceiveAt { queue, .. }
            | Request::ListKeys { queue, .. }
            | Request::ListStalls { queue: Some(queue) }
            | Request::RejectStalled { queue, .. }
            | Request::Cancel { queue, .. }
            | Request::Peek { queue, .. }
            | Request::PeekBack { queue, .. }
            | Request::PeekNext { queue, .. }
            | Request::OpenExclusive { queue, .. }
            | Request::CloseExclusive { queue } => self.resolve(queue),
            Request::ReportStall(report) => self.resolve(&mut report.queue),
            Request::MoveQueue { name, to, .. } => {
                self.resolve(name);
                self.resolve(to);
            }
            Request::Subscription(subscription) => {
                self.resolve(&mut subscription.topic);
                self.resolve(&mut subscription.queue);
            }
            Request::SendReply(reply) => self.resolve_message(&mut reply.message),
            _ => {}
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
