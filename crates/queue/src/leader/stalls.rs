//! Keeps what consumers report about messages that they cannot pass on, for operators and for the consumer's next run.
//! A report does not affect dispatch. A queue is stalled as long as it has one of the reported messages, or the leader
//! itself finds that its messages keep failing (Q36).

use std::collections::BTreeSet;

use bytes::Bytes;
use handfast_protocol::{Caller, MessageId, QueueName, Timestamp};
use handfast_store::StoreError;

use super::completion::RespondTo;
use super::context::{Reply, StepContext};
use super::failures::Fate;
use super::limits::STALLS_MAX;
use super::locks::Owner;
use super::queues::receivable;
use super::retries::Finding;
use super::{Manager, RequestRefused, Response};
use crate::{Blame, MessageKey, QueueId};

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StallReport {
    pub queue: QueueName,
    pub error: String,
    /// The server replaces the queue id in each key.
    pub messages: Vec<(MessageId, MessageKey)>,
    pub checkpoint: Bytes,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Stall {
    pub report: StallReport,
    pub since: Timestamp,
    reported_at: Timestamp,
}

impl Manager {
    pub(super) fn report_stall(&mut self, cx: &StepContext<'_>, mut report: StallReport) -> Reply {
        let queue = receivable(cx, &report.queue)?;
        let ongoing = self.reported_stall(cx, queue)?.filter(|stall| !stall.report.messages.is_empty());
        self.stalls.remove(&queue);
        if !report.messages.is_empty() || !report.checkpoint.is_empty() {
            if self.stalls.len() >= STALLS_MAX
                && let Some((&oldest, _)) = self.stalls.iter().min_by_key(|(_, stall)| stall.reported_at)
            {
                self.stalls.remove(&oldest);
            }
            report.messages.iter_mut().for_each(|(_, key)| key.queue = queue);
            let since = ongoing.map_or(cx.now, |stall| stall.since);
            self.stalls.insert(queue, Stall { report, since, reported_at: cx.now });
        }
        Ok(Some(Response::Stalls(Vec::from_iter(self.stall(cx, queue)?))))
    }

    pub(super) fn list_stalls(&mut self, cx: &StepContext<'_>, only: Option<&QueueName>) -> Reply {
        if let Some(name) = only {
            return Ok(Some(Response::Stalls(Vec::from_iter(self.stall(cx, receivable(cx, name)?)?))));
        }
        let mut stalls = Vec::new();
        for queue in self.stalls.keys().copied().chain(self.failing.queues()).collect::<BTreeSet<_>>() {
            stalls.extend(self.ongoing_stall(cx, queue)?);
        }
        stalls.truncate(STALLS_MAX);
        stalls.iter_mut().for_each(|stall| stall.report.checkpoint.clear());
        Ok(Some(Response::Stalls(stalls)))
    }

    pub(super) fn reject_stalled(
        &mut self,
        cx: &mut StepContext<'_>,
        caller: &Caller,
        name: &QueueName,
        ids: &BTreeSet<MessageId>,
    ) -> Reply {
        let queue = receivable(cx, name)?;
        let stall = self.ongoing_stall(cx, queue)?;
        let (error, stalled) = stall.map(|Stall { report, .. }| (report.error, report.messages)).unwrap_or_default();
        let mut keys = Vec::new();
        for &id in ids {
            let &(_, key) = stalled.iter().find(|(other, _)| *other == id).ok_or(RequestRefused::MessageGone { id })?;
            if let Some(xid) = self.holder(cx, &key) {
                return Err(RequestRefused::HeldBy { name: name.clone(), key, xid: xid.clone() }.into());
            }
            if !self.is_free(cx, &key) {
                return Err(RequestRefused::MessageBusy { id }.into());
            }
            keys.push(key);
        }
        for key in &keys {
            self.ready.touch(key.queue, |window| window.forget(key));
            self.locks.lock(*key, Owner::Command);
        }
        self.failing.end_streak(queue);
        let blame = Blame::Reject { error: format!("rejected by an operator while the queue was stalled: {error}") };
        let fate = Fate { blame: Some(blame.shortened()), ..Fate::default() };
        self.record_return(cx, &keys, &fate, RespondTo::Caller(caller.request));
        Ok(keys.is_empty().then_some(Response::Done))
    }

    /// Also returns a report that has only a checkpoint.
    fn stall(&mut self, cx: &StepContext<'_>, queue: QueueId) -> Result<Option<Stall>, StoreError> {
        self.ongoing_stall(cx, queue)?.map_or_else(|| self.reported_stall(cx, queue), |stall| Ok(Some(stall)))
    }

    /// The consumer's report. If that names no message, the leader's own takes the place of all but its checkpoint.
    fn ongoing_stall(&mut self, cx: &StepContext<'_>, queue: QueueId) -> Result<Option<Stall>, StoreError> {
        let checkpoint = match self.reported_stall(cx, queue)? {
            Some(stall) if !stall.report.messages.is_empty() => return Ok(Some(stall)),
            reported => reported.map(|stall| stall.report.checkpoint).unwrap_or_default(),
        };
        let Some(record) = cx.state.queue(queue).filter(|record| record.deleting.is_none()) else { return Ok(None) };
        Ok(self.find_stall(cx, queue)?.map(|Finding { message, error, since }| {
            let report =
                StallReport { queue: record.name.clone(), error, messages: Vec::from_iter(message), checkpoint };
            Stall { report, since, reported_at: cx.now }
        }))
    }

    /// The consumer's report without the messages that have left the queue.
    fn reported_stall(&self, cx: &StepContext<'_>, queue: QueueId) -> Result<Option<Stall>, StoreError> {
        let exists = |stall: &&Stall| cx.state.queue_named(&stall.report.queue).is_some_and(|named| named.id == queue);
        let Some(mut stall) = self.stalls.get(&queue).filter(exists).cloned() else { return Ok(None) };
        for (id, key) in std::mem::take(&mut stall.report.messages) {
            if cx.state.message(cx.store, &key)?.is_some_and(|message| message.id == id) {
                stall.report.messages.push((id, key));
            }
        }
        Ok(Some(stall))
    }
}
