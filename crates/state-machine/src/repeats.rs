//! The warning before an adoption (P156). A resource that is ahead of this server may have the work of messages that are
//! still queued here. Marker rows are deleted, so only their queues are known, and not the messages.

use std::ops::ControlFlow;
use std::time::Duration;

use handfast_coordinator::ResourceView;
use handfast_protocol::{QueuePart, Timestamp, shell_word};
use handfast_queue::{QueueId, QueueRecord};
use handfast_store::{Store, StoreError};

use crate::state::State;

/// The start of the warning, which is the last part of a resource's problem.
pub const REPEAT_WARNING: &str = "Messages can repeat";

const QUEUES_NAMED_MAX: usize = 32;

/// One warning reads the times of so many messages and bytes. In a longer queue, every message counts.
const READ_MAX: (u64, u64) = (20_000, 32 << 20);

/// Adds the warning to the resource's problem.
pub(crate) fn describe(view: &mut ResourceView, state: &State, store: &dyn Store) -> Result<(), StoreError> {
    let Some(problem) = view.problem.as_mut().filter(|_| view.can_repeat) else { return Ok(()) };
    let name = &view.resource.name;
    let sources = state.coordinator.history(name).map_or(&[][..], |history| &history.sources[..]);
    // Without a known source, any queue may have begun to feed the resource after this copy was made.
    let may_feed = |queue: &&QueueRecord| match sources {
        [] => queue.id.part().is_none() && queue.id != QueueId::DEAD_LETTER,
        known => known.contains(&queue.id.0),
    };
    let (mut counts, mut moves, mut left) = (Vec::new(), Vec::new(), READ_MAX);
    for queue in state.queue.queues().filter(may_feed) {
        let scheduled = state.queue.queue(queue.id.with(QueuePart::Later)).map_or(0, |later| later.messages);
        let (messages, before) = from_before_restore(state, store, queue, &mut left)?;
        if messages + scheduled == 0 {
            continue;
        }
        if counts.len() == QUEUES_NAMED_MAX {
            counts.push("and those of further queues".to_owned());
            break;
        }
        counts.push(format!("{} in {}", messages + scheduled, queue.name));
        let to = before.map(|time| format!(" --to {}", state.calendar.date(time))).unwrap_or_default();
        if scheduled > 0 {
            moves.push(format!("`handfast queue move {0}+later {0}-held`", shell_word(&queue.name)));
        }
        moves.push(format!("`handfast queue move {0} {0}-held{to}`", shell_word(&queue.name)));
    }
    if !counts.is_empty() {
        *problem = format!(
            "{problem}. {REPEAT_WARNING} after the adoption, because {name} may have their work already: up to {}. To \
             hold them back, create a queue for them, and run {}",
            counts.join(", "),
            moves.join(", ")
        );
    }
    Ok(())
}

/// Returns the number of messages that can be from before the restore, and a time before which just those arrived.
fn from_before_restore(
    state: &State,
    store: &dyn Store,
    queue: &QueueRecord,
    left: &mut (u64, u64),
) -> Result<(u64, Option<Timestamp>), StoreError> {
    let rest = left.0.checked_sub(queue.messages).zip(left.1.checked_sub(queue.bytes));
    let Some((restore, rest)) = state.coordinator.last_restore().zip(rest) else { return Ok((queue.messages, None)) };
    *left = rest;
    let (mut arrivals, mut last) = (Vec::new(), restore.ended_at);
    state.queue.scan(store, queue.id, None, usize::MAX, usize::MAX, &mut |_, message| {
        // A scheduled or retried message may have become due only after the restore.
        if message.sent_at <= restore.ended_at {
            last = last.max(message.arrived_at);
        }
        arrivals.push(message.arrived_at);
        ControlFlow::Continue(())
    })?;
    Ok((arrivals.iter().filter(|at| **at <= last).count() as u64, Some(last.after(Duration::from_millis(1)))))
}
