//! Connects the core thread to the Raft replica: passes proposals to the replica, and committed entries and leadership
//! changes back.
//!
//! This is the path of every durable write. The replica appends the entry to the write-ahead log (`handfast-wal`), and
//! commits it after the fsync. Only then does the core thread apply the entry and respond to the client.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use handfast_crash_points::{CrashPoint, reach_about};
use handfast_protocol::Incarnation;
use handfast_replica::{Committed, Leadership, ProposeError, Replica, StateMachine, StateMachineError, StopReason};
use handfast_state_machine::{Entry, Event, commands_in};
use tokio::sync::{Notify, mpsc, oneshot, watch};
use uuid::Uuid;

use super::command_names::commands_of;
use super::core_thread::{Core, Input, Stopped};

/// The number of commands applied since the process started.
#[derive(Debug, Clone, Default)]
pub struct Applied(Arc<AtomicU64>);

impl Applied {
    pub fn count(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

/// Implements the replica's state machine interface by forwarding to the core thread.
#[derive(Debug)]
pub struct CoreStateMachine {
    core: Core,
    applied: Applied,
}

impl CoreStateMachine {
    pub fn new(core: Core, applied: Applied) -> CoreStateMachine {
        CoreStateMachine { core, applied }
    }
}

impl StateMachine for CoreStateMachine {
    async fn position(&mut self) -> Result<Option<Bytes>, StateMachineError> {
        self.core.position().await.map_err(StateMachineError::new)
    }

    async fn apply(&mut self, entries: Vec<Committed>) -> Result<(), StateMachineError> {
        let entry = |Committed { index, position, payload }| Entry { index, position, payload };
        let entries: Vec<Entry> = entries.into_iter().map(entry).collect();
        let payloads = entries.iter().filter_map(|entry| entry.payload.as_ref());
        let commands = payloads.map(|payload| u64::from(commands_in(payload))).sum();
        self.applied.0.fetch_add(commands, Ordering::Relaxed);
        let (applied, done) = oneshot::channel();
        self.core.send(Input::Committed { entries, applied }).await.map_err(StateMachineError::new)?;
        done.await.map_err(|_| StateMachineError::new(Stopped))
    }
}

/// Passes proposals to the replica in order. If the store is too far behind the log, waits for a flush. Meanwhile new
/// commands accumulate in fewer, larger entries.
pub async fn propose(replica: Replica, mut proposals: mpsc::Receiver<Bytes>, flush: &Notify, flushed: &Notify) {
    while let Some(entry) = proposals.recv().await {
        reach_about(CrashPoint::Proposing, || commands_of(&entry));
        loop {
            let done = flushed.notified();
            match replica.propose(entry.clone()).await {
                Ok(()) => break,
                Err(ProposeError::Unflushed { .. }) => {
                    flush.notify_one();
                    done.await;
                }
                // The entry belongs to an epoch that has ended. The core thread is notified of that separately.
                Err(error @ (ProposeError::NotLeader { .. } | ProposeError::Stopped(_))) => {
                    tracing::debug!(%error, "an entry was not proposed");
                    break;
                }
                Err(error) => {
                    tracing::error!(%error, "an entry was not proposed");
                    break;
                }
            }
        }
    }
}

/// Reports leadership changes to the core thread. Returns the reason when the replica stops.
pub async fn follow_leadership(
    mut leadership: watch::Receiver<Leadership>,
    core: Core,
    manager_id: Uuid,
    incarnation: Incarnation,
) -> StopReason {
    loop {
        let event = match &*leadership.borrow_and_update() {
            Leadership::Leader { .. } => Event::Lead {
                leadership: Uuid::now_v7(),
                manager_id,
                incarnation,
                level: handfast_state_machine::limits::FEATURE_LEVEL,
            },
            Leadership::Follower { .. } => Event::Follow,
            Leadership::Stopped { reason } => return reason.clone(),
        };
        if core.event(event).await.is_err() || leadership.changed().await.is_err() {
            return StopReason::Shutdown;
        }
    }
}

/// Executes the core thread's read barriers (P8).
pub async fn pass_barriers(replica: Replica, core: Core, mut barriers: mpsc::Receiver<u64>) {
    while let Some(barrier) = barriers.recv().await {
        match replica.read_barrier().await {
            Ok(()) => {
                if core.event(Event::BarrierPassed { barrier }).await.is_err() {
                    return;
                }
            }
            // The coordinator skips this sweep and requests a new barrier for the next one.
            Err(error) => tracing::debug!(%error, "a read barrier did not pass"),
        }
    }
}
