//! Server statistics: memory and disk usage with their limits (G7), and what was recovered at startup.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::SystemTime;

use handfast_access::On;
use handfast_protocol::{Gauge, Rights};
use handfast_queue::QueueId;
use handfast_queue::leader::{Messages, NewMessage};
use handfast_replica::{LOG_MEMORY_BYTES_MAX, Replica, UNFLUSHED_BYTES_MAX};
use handfast_state_machine::{Recovery, Request};
use tokio::sync::{AcquireError, OwnedSemaphorePermit, Semaphore};

use super::histogram::Times;
use super::memory;
use crate::auth::authenticator::{Authenticator, Principal};
use crate::cluster::Cluster;
use crate::limits::REQUESTED_KIB_MAX;
use crate::machines::Machines;
use crate::net::certificates::Certificates;
use crate::net::descriptors;
use crate::reports::ReportStatus;
use crate::rpc::registry::SessionRegistry;
use crate::runtime::clock_watch;
use crate::runtime::core_thread::Core;
use crate::runtime::standby_wait;
use crate::storage::backup_stream::BackupStreams;
use crate::storage::disk_space::free_bytes;
use handfast_store_rocksdb::Flusher;

/// Handles to the server's components, from which statistics are read.
#[derive(Debug)]
pub struct ServerStats {
    pub core: Core,
    pub replica: Replica,
    pub cluster: Arc<Cluster>,
    pub machines: Arc<Machines>,
    pub reports: ReportStatus,
    /// The messages that their sources have reported as orphans, and that nobody has decided about (P231).
    pub remote_orphans: AtomicUsize,
    pub store: Flusher,
    pub backup_streams: BackupStreams,
    /// The absolute path of the data directory.
    pub data: PathBuf,
    /// The log's directory, and the store's.
    pub directories: [PathBuf; 2],
    /// Bytes that are kept free (P18).
    pub reserve: u64,
    pub sessions: Arc<SessionRegistry>,
    pub started: SystemTime,
    pub times: Arc<Times>,
    pub authenticator: Authenticator,
    /// `None` without TLS.
    pub certificates: Option<Arc<Certificates>>,
    /// One permit per KiB of messages that open requests may hold.
    pub requested: Arc<Semaphore>,
}

impl ServerStats {
    /// Reserves memory for the request's messages, waiting if the server-wide limit is reached. Dropping the permit
    /// releases the reservation.
    pub async fn hold_messages(&self, request: &mut Request) -> Result<Option<OwnedSemaphorePermit>, AcquireError> {
        // A request above the limit reserves all permits, and is refused later.
        let kib = message_bytes(request).div_ceil(1 << 10).min(REQUESTED_KIB_MAX);
        let kib = u32::try_from(kib).expect("the bound is far below");
        if kib == 0 {
            return Ok(None);
        }
        Arc::clone(&self.requested).acquire_many_owned(kib).await.map(Some)
    }

    /// Whether the principal has these permissions on the queue manager, by this member's own copy of the users (P76).
    /// Until a new member has that copy, only its local administrator has any.
    pub fn may(&self, principal: &Principal, rights: Rights) -> bool {
        (self.cluster.has_state() || principal.is_own())
            && principal.rights(&self.core.users().borrow(), On::MANAGER).include(rights)
    }

    /// Like [`Self::may`], for permissions on a queue.
    pub fn may_on(&self, principal: &Principal, queue: QueueId, rights: Rights) -> bool {
        principal.rights(&self.core.users().borrow(), On(queue.whole().0)).include(rights)
    }

    /// Returns all gauges, those of the core thread last. Returns `None` while the server is stopping.
    pub async fn gauges(&self) -> Option<Vec<Gauge>> {
        let sessions = Gauge::new("sessions", "Open sessions", self.sessions.count());
        let mut gauges = vec![sessions.of(descriptors::ceiling(descriptors::limit()))];
        let held = REQUESTED_KIB_MAX.saturating_sub(self.requested.available_permits()) << 10;
        let held = Gauge::new("requested_bytes", "Size of the messages in open requests", held);
        gauges.push(held.of(REQUESTED_KIB_MAX << 10));
        let resident = memory::resident().map(|bytes| Gauge::new("memory_bytes", "Memory of the process", bytes));
        gauges.extend(resident.map(|gauge| Gauge { limit: memory::limit(), ..gauge }));
        let unflushed =
            Gauge::new("log_unflushed_bytes", "Log not yet flushed to the store", self.replica.unflushed_bytes());
        gauges.push(unflushed.of(UNFLUSHED_BYTES_MAX));
        let latest = "Recent and unwritten log entries in memory";
        let latest = Gauge::new("log_memory_bytes", latest, self.replica.log_memory_bytes());
        gauges.push(latest.of(LOG_MEMORY_BYTES_MAX));
        gauges.extend(self.store.gauges());
        gauges.extend(self.disk());
        gauges.extend(self.reports.gauges(self.core.epoch().is_some()));
        let orphans = "Messages from other servers whose senders' commits are lost";
        gauges.push(Gauge::new("remote_orphans", orphans, self.remote_orphans.load(Ordering::Relaxed)));
        let (clock, _) = self.core.compare_clock(self.cluster.clock_reference()).await.ok()?;
        gauges.extend(clock_watch::gauges(clock));
        gauges.extend(standby_wait::gauges(self.core.standby_status().await.ok()?));
        let (recovery, core) = self.core.stats().await.ok()?;
        gauges.extend(recovery.into_iter().flat_map(recovered));
        gauges.extend(core);
        Some(gauges)
    }

    /// Returns the disk gauges, omitting any that cannot be read. The log and the store may each grow until only the
    /// reserve is free.
    fn disk(&self) -> impl Iterator<Item = Gauge> {
        let [log, store] = &self.directories;
        let free = free_bytes(log).ok();
        let taken = |name, what, directory: &Path| {
            let gauge = Gauge::new(name, what, allocated(directory).ok()?);
            let available_bytes = free.map(|free| gauge.value + free.saturating_sub(self.reserve));
            Some(Gauge { limit: available_bytes, ..gauge })
        };
        let log = taken("log_disk_bytes", "Size of the log, including preallocation", log);
        let store = taken("store_disk_bytes", "The store on disk", store);
        let free = free.map(|free| Gauge::new("disk_free_bytes", "Free space of the file system", free));
        let reserve = Gauge::new("disk_reserve_bytes", "Free space below which sends are refused", self.reserve);
        log.into_iter().chain(store).chain(free).chain([reserve])
    }
}

/// Returns the size of the request's messages, including their bodies.
#[deny(clippy::wildcard_enum_match_arm, clippy::match_wildcard_for_single_variants)]
fn message_bytes(request: &mut Request) -> usize {
    match request.messages_mut() {
        Messages::Sent { messages, .. } => messages.iter().map(NewMessage::bytes).sum(),
        Messages::Delivered(incoming) => incoming.bytes(),
        Messages::BodyPart(bytes) => bytes.len(),
        Messages::None => 0,
    }
}

fn recovered(recovery: Recovery) -> [Gauge; 3] {
    let Recovery { entries, transactions, branches } = recovery;
    let undecided = "Transactions that were in doubt when serving began";
    [
        Gauge::new("recovered_log_entries", "Log entries that were applied before serving began", entries),
        Gauge::new("recovered_transactions", undecided, transactions),
        Gauge::new("recovered_branches", "Branches that were prepared when serving began", branches),
    ]
}

/// Returns the disk space allocated to the files in a directory.
pub fn allocated(directory: &Path) -> std::io::Result<u64> {
    use std::os::unix::fs::MetadataExt;
    const BLOCK_BYTES: u64 = 512;
    let mut bytes = 0;
    for entry in std::fs::read_dir(directory)? {
        // A file may be deleted while the directory is read.
        bytes += entry?.metadata().map_or(0, |file| file.blocks() * BLOCK_BYTES);
    }
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use handfast_protocol::{Bqual, Gtrid, MessageId, Properties, QueueName, Xid};
    use handfast_queue::leader::{self, NewBody, NewReply};
    use handfast_queue::{MessageKey, SignatureCheck};

    use super::*;

    #[test]
    fn a_reply_reserves_memory_for_its_message() {
        let message = NewMessage {
            queue: QueueName::dead_letter(),
            properties: Properties::default(),
            body: NewBody::Inline(vec![0; 60 << 10].into()),
            deliver: None,
            order_key: None,
            options: None,
            may_reply: false,
            signature: SignatureCheck::default(),
            reserved_id: None,
            send_row: None,
        };
        let bytes = message.bytes();
        let xid = Xid { format_id: 1, gtrid: Gtrid::new("g").unwrap(), bqual: Bqual::new("b").unwrap() };
        let id = MessageId { manager: uuid::Uuid::nil(), ordinal: 1 };
        let key = MessageKey { queue: QueueId(1), priority_level: 0, sequence: 1 };
        let reply = NewReply { xid, request: (id, key), message, needs_mark: true };
        assert_eq!(message_bytes(&mut Request::Queue(leader::Request::SendReply(Box::new(reply)))), bytes);
    }
}
