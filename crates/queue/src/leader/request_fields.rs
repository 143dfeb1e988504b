//! Finds the messages and the queue names in a request, for the code that checks or rewrites them before the request is
//! executed. The matches are exhaustive, so a new request does not compile until it says what it carries.

#![deny(clippy::wildcard_enum_match_arm, clippy::match_wildcard_for_single_variants)]

use std::sync::Arc;

use bytes::Bytes;
use handfast_protocol::{ProducerName, QueueName, Settings};

use super::{Incoming, MoveTarget, NewMessage, Request};
use crate::SettingsInForce;

/// The messages that a request carries.
#[derive(Debug)]
pub enum Messages<'a> {
    None,
    Sent {
        messages: &'a mut [NewMessage],
        /// The name by which the send is deduplicated.
        producer: Option<&'a mut ProducerName>,
        /// The pipeline whose later sends are refused if this one is (Q5).
        pipeline: Option<u64>,
    },
    /// Messages from another queue manager.
    Delivered(&'a mut Incoming),
    /// A part of the body of a later message.
    BodyPart(&'a Bytes),
}

/// The names of this server's queues in a request, apart from those in its [`Messages`].
#[derive(Debug)]
pub enum QueueNames<'a> {
    One(&'a mut QueueName),
    Two(&'a mut QueueName, &'a mut QueueName),
    Subscriptions(&'a mut [super::SubscriptionFilters]),
    /// A queue, and its settings, which may name a dead-letter queue.
    WithSettings(&'a mut QueueName, &'a mut Arc<SettingsInForce>),
    /// A queue, and changes of its settings, which may name a dead-letter queue.
    WithChanges(&'a mut QueueName, &'a mut Settings),
}

impl Request {
    #[inline]
    pub fn messages_mut(&mut self) -> Messages<'_> {
        match self {
            Request::Send { xid: _, producer, messages } => {
                Messages::Sent { messages, producer: producer.as_mut().map(|at| &mut at.producer), pipeline: None }
            }
            Request::SendPipelined { line, messages } => {
                Messages::Sent { messages, producer: None, pipeline: Some(*line) }
            }
            Request::SendOnce { id, line, messages } => {
                Messages::Sent { messages, producer: Some(id), pipeline: (*line != 0).then_some(*line) }
            }
            Request::SendOnceIn { xid: _, id, messages } => {
                Messages::Sent { messages, producer: Some(id), pipeline: None }
            }
            Request::SendExpress { messages } => Messages::Sent { messages, producer: None, pipeline: None },
            Request::SendReply(reply) => {
                Messages::Sent { messages: std::slice::from_mut(&mut reply.message), producer: None, pipeline: None }
            }
            Request::StageBody { bytes, .. } => Messages::BodyPart(bytes),
            Request::TakeIn { incoming, .. } => Messages::Delivered(incoming),
            Request::CreateQueue { .. }
            | Request::CreateTemporaryQueue { .. }
            | Request::SetQueue { .. }
            | Request::SetQueueTrimming { .. }
            | Request::DeleteQueue { .. }
            | Request::Purge { .. }
            | Request::RemoveMessage { .. }
            | Request::Subscription(_)
            | Request::SetFilters(_)
            | Request::ListQueues
            | Request::FindQueues(_)
            | Request::ShowQueue { .. }
            | Request::ShowRecipient { .. }
            | Request::MoveQueue { .. }
            | Request::Replay(_)
            | Request::ReserveCapacity { .. }
            | Request::AwaitReached { .. }
            | Request::ReadStagedBody { .. }
            | Request::ShowProducer { .. }
            | Request::Receive { .. }
            | Request::ReceiveMany { .. }
            | Request::StopWaiting { .. }
            | Request::ListKeys { .. }
            | Request::ReportStall(_)
            | Request::ListStalls { .. }
            | Request::RejectStalled { .. }
            | Request::RetryNow { .. }
            | Request::ReceiveAt { .. }
            | Request::Cancel { .. }
            | Request::DiscardSends { .. }
            | Request::MoveReceived { .. }
            | Request::Peek { .. }
            | Request::PeekBack { .. }
            | Request::PeekNext { .. }
            | Request::PeekDeadLettersOf { .. }
            | Request::ReadBody { .. }
            | Request::OpenExclusive { .. }
            | Request::CloseExclusive { .. }
            | Request::Start { .. }
            | Request::Join { .. }
            | Request::End { .. }
            | Request::Prepare { .. }
            | Request::Commit { .. }
            | Request::CommitMany { .. }
            | Request::Rollback { .. }
            | Request::Abort { .. }
            | Request::Recover { .. }
            | Request::Forget { .. }
            | Request::UndoSends { .. }
            | Request::Resolve { .. }
            | Request::ShowDeadLetter { .. }
            | Request::ReturnDeadLetters { .. }
            | Request::ListGroups
            | Request::ForgetSenders
            | Request::ReturnGroup { .. }
            | Request::DiscardGroup { .. } => Messages::None,
        }
    }

    #[inline]
    pub fn queue_names_mut(&mut self) -> Option<QueueNames<'_>> {
        match self {
            Request::CreateQueue { name, settings } => Some(QueueNames::WithSettings(name, settings)),
            Request::CreateTemporaryQueue { name, changes }
            | Request::SetQueue { name, changes }
            | Request::SetQueueTrimming { name, changes } => Some(QueueNames::WithChanges(name, changes)),
            Request::DeleteQueue { name, .. }
            | Request::Purge { name, .. }
            | Request::ShowQueue { name }
            | Request::ShowRecipient { name }
            | Request::MoveReceived { way: MoveTarget::To(name), .. } => Some(QueueNames::One(name)),
            Request::ReserveCapacity { queue, .. }
            | Request::Receive { queue, .. }
            | Request::ReceiveMany { queue, .. }
            | Request::ReceiveAt { queue, .. }
            | Request::ListKeys { queue, .. }
            | Request::RejectStalled { queue, .. }
            | Request::RetryNow { queue }
            | Request::Cancel { queue, .. }
            | Request::Peek { queue, .. }
            | Request::PeekBack { queue, .. }
            | Request::PeekNext { queue, .. }
            | Request::OpenExclusive { queue, .. }
            | Request::CloseExclusive { queue } => Some(QueueNames::One(queue)),
            Request::ListStalls { queue }
            | Request::ReturnDeadLetters { to: queue, .. }
            | Request::ReturnGroup { to: queue, .. } => queue.as_mut().map(QueueNames::One),
            Request::RemoveMessage { place, .. } => place.as_mut().map(|(queue, _)| QueueNames::One(queue)),
            Request::ReportStall(report) => Some(QueueNames::One(&mut report.queue)),
            Request::MoveQueue { name, to, .. } => Some(QueueNames::Two(name, to)),
            Request::Subscription(request) => Some(QueueNames::Two(&mut request.topic, &mut request.queue)),
            Request::SetFilters(all) => Some(QueueNames::Subscriptions(all)),
            // Only the leader makes this request, with the names of existing queues.
            Request::PeekDeadLettersOf { .. } => None,
            Request::MoveReceived { way: MoveTarget::Rejected(_), .. }
            | Request::Replay(_)
            | Request::ListQueues
            | Request::FindQueues(_)
            | Request::Send { .. }
            | Request::SendPipelined { .. }
            | Request::SendOnce { .. }
            | Request::SendOnceIn { .. }
            | Request::SendExpress { .. }
            | Request::SendReply(_)
            | Request::DiscardSends { .. }
            | Request::AwaitReached { .. }
            | Request::StageBody { .. }
            | Request::ReadStagedBody { .. }
            | Request::ShowProducer { .. }
            | Request::StopWaiting { .. }
            | Request::ReadBody { .. }
            | Request::Start { .. }
            | Request::Join { .. }
            | Request::End { .. }
            | Request::Prepare { .. }
            | Request::Commit { .. }
            | Request::CommitMany { .. }
            | Request::Rollback { .. }
            | Request::Abort { .. }
            | Request::Recover { .. }
            | Request::Forget { .. }
            | Request::UndoSends { .. }
            | Request::Resolve { .. }
            | Request::ShowDeadLetter { .. }
            | Request::ListGroups
            | Request::ForgetSenders
            | Request::DiscardGroup { .. }
            | Request::TakeIn { .. } => None,
        }
    }
}
