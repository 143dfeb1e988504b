//! The manager's use of memory, with its limits (G7).

use handfast_protocol::Gauge;

use super::Manager;
use super::limits::{BRANCH_BYTES, STAGED_RECORD_BYTES, WAITING_MAX, WINDOWS_MAX};

impl Manager {
    pub fn gauges(&self) -> [Gauge; 10] {
        let Manager { active, staged, ready, waiting, locks, branches, bodies, room, sizes, .. } = self;
        [
            Gauge::new("branches_active", "Branches that are at work or are being ended", branches.len())
                .of(active.limit() / BRANCH_BYTES),
            Gauge::new("active_bytes", "What active branches hold in memory", active.used()).of(active.limit()),
            Gauge::new(
                "staged_bytes",
                "What active branches have written ahead; a part of a body counts as 1 KiB",
                staged.used(),
            )
            .of(staged.limit()),
            Gauge::new("staged_bodies", "Bodies that no send has named yet", bodies.len())
                .of(staged.limit() / STAGED_RECORD_BYTES),
            Gauge::new("locked_messages", "Messages that active branches have received", locks.len()),
            Gauge::new("waiting_receives", "Receives that wait for a message", waiting.len()).of(WAITING_MAX),
            Gauge::new("waiting_senders", "Senders that wait for room in a full queue", room.waiting()).of(WAITING_MAX),
            Gauge::new("full_refused_total", "Sends that were refused because their queue was full", room.refused),
            // Windows that somebody waits on are kept in addition.
            Gauge::new("ready_windows", "Queues whose next messages are known", ready.windows().count())
                .of(WINDOWS_MAX + waiting.queues()),
            Gauge::new("ready_bytes", "Messages that are kept to be handed out next", ready.cached())
                .of(sizes.ready_bytes_max),
        ]
    }
}
