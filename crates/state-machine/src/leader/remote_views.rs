//! Builds the status of a remote for operators: its connection, its waiting messages, and why they wait.

use std::time::Duration;

use handfast_directory::routing::{Routing, Trip};
use handfast_forwarder::{LinkView, Phase, UNANSWERED_MAX};
use handfast_protocol::{DeadLetterReason, RemoteName, Timestamp};
use handfast_queue::remote::Remote;
use handfast_store::StoreError;

use super::Leader;
use super::positions::subscription_problem;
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
    pub(super) fn view_remotes(&self, context: StepContext<'_>) -> Result<Vec<RemoteView>, StoreError> {
        let routing = context.state.directory.get().map(|directory| (directory.here(), Routing::new(directory)));
        let view = |(name, remote): (&RemoteName, &Remote)| {
            let next_hop = routing.as_ref().filter(|_| remote.is_machine).and_then(|(here, routing)| {
                let trip = Trip { source: here, destination: name, here, passed: &[] };
                routing.next_hop(trip, &|machine| self.directory.hop_state(context.now, machine)).cloned()
            });
            self.view_remote(context, (name, remote.clone()), next_hop)
        };
        context.state.queue.remotes().map(view).collect()
    }

    fn view_remote(
        &self,
        context: StepContext<'_>,
        (name, remote): (&RemoteName, Remote),
        next_hop: Option<RemoteName>,
    ) -> Result<RemoteView, StoreError> {
        let state = &context.state.queue;
        // The forwarder has no link to a machine that this leader has not used.
        let mut line = self.forwarder.view(name).unwrap_or_else(|| LinkView {
            phase: if remote.paused { Phase::Paused } else { Phase::Quiet },
            in_flight: 0,
            last_answer: None,
            problem: None,
            events: Vec::new(),
        });
        if remote.fetches() && matches!(line.phase, Phase::Away(_)) {
            line.phase = Phase::Quiet;
        }
        let (mut queues, mut delivered, mut refused, mut warning) = (Vec::new(), 0, 0, None);
        for id in outgoing_of(context, name) {
            let (Some(record), Some(outgoing)) = (state.queue(id), state.outgoing(id)) else { continue };
            let unconfirmed = state.unconfirmed_subscriber(context.store, id)?;
            warning = warning.or_else(|| subscription_problem(context, &self.forwarder, id, unconfirmed));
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
        if remote.is_machine {
            describe_machine(context.now, (name, next_hop.as_ref()), &mut line, &queues);
        } else if line.phase == Phase::Quiet && queues.iter().any(|queue| queue.waiting > 0) {
            line.problem = line.problem.or_else(|| self.namesake_problem(context, name, &remote));
        } else if let Some(silence) =
            silence(context.now, &line, &queues).filter(|_| line.in_flight > 0 && line.last_answer.is_some())
        {
            line.problem = Some(format!("it is connected, but has answered no delivery for {} s", silence.as_secs()));
        }
        let of_all = match line.phase {
            Phase::Connected => line.problem.clone(),
            Phase::Paused => Some("delivery is paused".to_owned()),
            Phase::Stopped => Some("delivery is stopped".to_owned()),
            Phase::Quiet => Some("the remote has no address, and does not fetch its messages now".to_owned()),
            Phase::Away(_) if remote.is_machine => line.problem.clone(),
            Phase::Away(_) | Phase::Connecting => Some("the remote is not connected".to_owned()),
        };
        for queue in &mut queues {
            queue.reason = of_all.clone().or(queue.reason.take()).filter(|_| queue.waiting > 0);
        }
        let user = remote.user.map(|user| context.state.access.name_of(user));
        let Remote { address, is_machine, .. } = remote;
        let name = name.clone();
        Ok(RemoteView { name, address, user, is_machine, next_hop, line, warning, queues, delivered, refused })
    }
}

/// Returns how long a delivery has gone without a response, if that exceeds the limit. Heartbeats do not reveal a
/// remote whose disk hangs.
fn silence(now: Timestamp, line: &LinkView, queues: &[RemoteQueueView]) -> Option<Duration> {
    let in_flight = queues.iter().filter(|queue| queue.in_flight > 0).filter_map(|queue| queue.oldest).max()?;
    let silence = line.last_answer.map_or(in_flight, |answer| now.since(answer).min(in_flight));
    (silence >= UNANSWERED_MAX).then_some(silence)
}

/// A machine is quiet only while nothing waits for it. A connected next hop says nothing about the rest of the way.
fn describe_machine(
    now: Timestamp,
    (name, hop): (&RemoteName, Option<&RemoteName>),
    line: &mut LinkView,
    queues: &[RemoteQueueView],
) {
    let waits = queues.iter().any(|queue| queue.waiting > 0);
    match (line.phase, silence(now, line, queues).zip(hop)) {
        (Phase::Quiet, _) if !waits => line.problem = None,
        (Phase::Quiet, _) => line.phase = if line.problem.is_some() { Phase::Away(now) } else { Phase::Connecting },
        (Phase::Connected, Some((silence, hop))) if queues.iter().all(|queue| queue.reason.is_none()) => {
            let seconds = silence.as_secs();
            line.problem =
                Some(format!("the next hop {hop} is connected, but {name} has not answered for {seconds} s"));
        }
        _ => {}
    }
}
