//! Builds the status of a remote for operators: its connection, its waiting messages, and why they wait.

use std::time::Duration;

use handfast_forwarder::{LinkView, Phase, UNANSWERED_MAX};
use handfast_protocol::{DeadLetterReason, RemoteName, Timestamp};
use handfast_store::StoreError;

use super::Leader;
use super::remotes::outgoing_of;
use crate::remotes::{RemoteQueueView, RemoteView};
use crate::step_context::StepContext;

/// The reasons for which a remote refuses a message permanently.
const REFUSALS: [DeadLetterReason; 6] = [
    DeadLetterReason::BadSignature,
    DeadLetterReason::BadEncryption,
    DeadLetterReason::BadDestinationQueue,
    DeadLetterReason::AccessDenied,
    DeadLetterReason::BodyTooLarge,
    DeadLetterReason::QueueExceedMaximumSize,
];

impl Leader {
    pub(super) fn view_remote(&self, context: StepContext<'_>, name: &RemoteName) -> Result<RemoteView, StoreError> {
        let state = &context.state.queue;
        let mut line = self.forwarder.view(name).expect("the forwarder has every remote");
        let remote = state.remote(name).cloned().unwrap_or_default();
        if remote.fetches() && matches!(line.phase, Phase::Away(_)) {
            line.phase = Phase::Quiet;
        }
        let (mut queues, mut delivered, mut refused) = (Vec::new(), 0, 0);
        for id in outgoing_of(context, name) {
            let (Some(record), Some(outgoing)) = (state.queue(id), state.outgoing(id)) else { continue };
            let tally = state.tally_of(id);
            delivered += tally.delivered;
            refused += REFUSALS.into_iter().map(|reason| tally.dead_lettered(reason)).sum::<u64>();
            let oldest = if record.messages > 0 { state.oldest(context.store, &record.name)? } else { None };
            let reason = match record.settings.closed.to_receives() {
                true => Some("the outgoing queue is closed to receives"),
                false => self.forwarder.backpressure(name, id.0),
            };
            queues.push(RemoteQueueView {
                name: outgoing.name.clone(),
                waiting: record.messages,
                in_flight: state.in_flight_count(id),
                oldest: oldest.map(|arrived| context.now.since(arrived)),
                reason: reason.map(str::to_owned),
            });
        }
        if let Some(silence) = silence(context.now, &line, &queues) {
            line.problem = Some(format!("it is connected, but has answered no delivery for {} s", silence.as_secs()));
        }
        let of_all = match line.phase {
            Phase::Connected => line.problem.clone(),
            Phase::Paused => Some("delivery is paused".to_owned()),
            Phase::Stopped => Some("delivery is stopped".to_owned()),
            Phase::Quiet => Some("the remote has no address, and does not fetch its messages now".to_owned()),
            Phase::Away(_) | Phase::Connecting => Some("the remote is not connected".to_owned()),
        };
        for queue in &mut queues {
            queue.reason = of_all.clone().or(queue.reason.take()).filter(|_| queue.waiting > 0);
        }
        let user = remote.user.map(|user| context.state.access.name_of(user));
        Ok(RemoteView { name: name.clone(), address: remote.address, user, line, queues, delivered, refused })
    }
}

/// Returns how long a delivery has gone without a response, if that exceeds the limit. Heartbeats do not reveal a
/// remote whose disk hangs.
fn silence(now: Timestamp, line: &LinkView, queues: &[RemoteQueueView]) -> Option<Duration> {
    let in_flight = queues.iter().filter(|queue| queue.in_flight > 0).filter_map(|queue| queue.oldest).max()?;
    let silence = now.since(line.last_answer?).min(in_flight);
    (line.in_flight > 0 && silence >= UNANSWERED_MAX).then_some(silence)
}
