//! The warning before an adoption (P156). A resource that is ahead of this server may have the work of messages that are
//! still queued here. Marker rows are deleted, so only their queues are known, and not the messages.

use handfast_coordinator::ResourceView;
use handfast_protocol::QueuePart;
use handfast_queue::{QueueId, QueueRecord};

use crate::state::State;

/// The start of the warning, which is the last part of a resource's problem.
pub const REPEAT_WARNING: &str = "Messages can repeat";

const QUEUES_NAMED_MAX: usize = 32;

/// Adds the warning to the resource's problem.
pub(crate) fn describe(view: &mut ResourceView, state: &State) {
    let Some(problem) = view.problem.as_mut().filter(|_| view.can_repeat) else { return };
    let name = &view.resource.name;
    let sources = state.coordinator.history(name).map_or(&[][..], |history| &history.sources[..]);
    // Without a known source, any queue may have begun to feed the resource after this copy was made.
    let may_feed = |queue: &&QueueRecord| match sources {
        [] => queue.id.part().is_none() && queue.id != QueueId::DEAD_LETTER,
        known => known.contains(&queue.id.0),
    };
    let mut counts = state.queue.queues().filter(may_feed).filter_map(|queue| {
        let scheduled = state.queue.queue(queue.id.with(QueuePart::Later)).map_or(0, |later| later.messages);
        let messages = queue.messages + scheduled;
        (messages > 0).then(|| format!("{messages} in {}", queue.name))
    });
    let named = Vec::from_iter(counts.by_ref().take(QUEUES_NAMED_MAX)).join(", ");
    let more = if counts.next().is_some() { ", and those of further queues" } else { "" };
    if !named.is_empty() {
        *problem = format!(
            "{problem}. {REPEAT_WARNING} after the adoption, because {name} may have their work already: up to \
             {named}{more}. To hold them back, use `handfast queue move`"
        );
    }
}
