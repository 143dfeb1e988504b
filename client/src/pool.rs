//! State shared by the clones of a client: database connection pools, sessions with other queue managers, the queue
//! for replies, and messages from cancelled calls.

pub(crate) mod reply_queue;
pub(crate) mod signing_keys;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use handfast_db::{ConnectionPool, Database};
use handfast_protocol::{GlobalId, Resource, ResourceKind, ResourceName};
use handfast_wire::v1;

use crate::limits::{POOLED_QUEUE_MANAGERS_MAX, POOLED_RESOURCES_MAX};
use crate::pool::reply_queue::ReplyQueues;
use crate::pool::signing_keys::KnownSigningKeys;
use crate::receive::unclaimed::Unclaimed;
use crate::session::Session;

#[derive(Debug, Default)]
pub struct Pool {
    // The lock is held for one look-up or insertion, never across an await.
    resources: Mutex<BTreeMap<ResourceName, PooledResource>>,
    // Locked as briefly as `resources`.
    queue_managers: Mutex<BTreeMap<String, Session>>,
    pub unclaimed: Unclaimed,
    pub reply_queues: ReplyQueues,
    pub signing_keys: KnownSigningKeys,
}

#[derive(Debug, Default)]
struct PooledResource {
    /// The connection pool and its database type. The name may later be registered with another type.
    connection_pool: Option<(&'static str, Arc<dyn ConnectionPool>)>,
    /// The resource as the coordinator last described it. A last resource that is known joins with the request to commit.
    known: Option<Arc<Resource>>,
    /// The script of `known`, if it serves every transaction.
    script: Option<Arc<v1::Script>>,
    /// The generation of the session that has enlisted it last.
    enlisted_on: Option<u64>,
}

impl Pool {
    pub fn connection_pool(&self, database: &dyn Database, name: &ResourceName) -> Arc<dyn ConnectionPool> {
        let mut resources = self.resources();
        let Some(pooled) = pooled(&mut resources, name) else { return database.new_pool() };
        match &pooled.connection_pool {
            Some((kind, connection_pool)) if *kind == database.name() => Arc::clone(connection_pool),
            _ => {
                let connection_pool = database.new_pool();
                pooled.connection_pool = Some((database.name(), Arc::clone(&connection_pool)));
                connection_pool
            }
        }
    }

    pub fn known(&self, name: &ResourceName) -> Option<Arc<Resource>> {
        self.resources().get(name)?.known.clone()
    }

    /// Like [`Pool::known`]. A database at which a procedure can commit is enlisted once on each connection, so that
    /// the server waits for a rejection of the messages (P129).
    pub fn known_on(&self, name: &ResourceName, generation: u64) -> Option<Arc<Resource>> {
        let resources = self.resources();
        let PooledResource { known, enlisted_on, .. } = resources.get(name)?;
        let can_commit = |known: &Resource| matches!(known.kind, ResourceKind::MysqlMarker | ResourceKind::OdbcMarker);
        known.clone().filter(|known| *enlisted_on == Some(generation) || !can_commit(known))
    }

    pub fn note_enlist(&self, name: &ResourceName, generation: u64) {
        if let Some(pooled) = self.resources().get_mut(name) {
            pooled.enlisted_on = Some(generation);
        }
    }

    /// Stores the coordinator's description of the resource. `None` drops it, and the coordinator is asked next time.
    pub fn know(&self, name: &ResourceName, told: Option<&Arc<Resource>>) {
        if let Some(pooled) = pooled(&mut self.resources(), name)
            && pooled.known.as_ref() != told
        {
            (pooled.known, pooled.script) = (told.cloned(), None);
        }
    }

    pub fn script(&self, name: &ResourceName) -> Option<Arc<v1::Script>> {
        self.resources().get(name)?.script.clone()
    }

    pub fn know_script(&self, name: &ResourceName, script: &Arc<v1::Script>) {
        if let Some(pooled) = self.resources().get_mut(name) {
            pooled.script = Some(Arc::clone(script));
        }
    }

    /// See [`ConnectionPool::take_incomplete_rollback`].
    pub fn take_incomplete_rollback(&self, id: GlobalId) -> bool {
        let resources = self.resources();
        let mut pools = resources.values().filter_map(|pooled| pooled.connection_pool.as_ref());
        pools.any(|(_, pool)| pool.take_incomplete_rollback(id))
    }

    /// The session with the queue manager at this address, which many transactions share.
    pub fn queue_manager(&self, address: &str) -> Option<Session> {
        self.queue_managers().get(address).cloned()
    }

    pub fn keep_queue_manager(&self, address: &str, session: &Session) {
        let mut sessions = self.queue_managers();
        if sessions.len() < POOLED_QUEUE_MANAGERS_MAX {
            sessions.entry(address.to_owned()).or_insert_with(|| session.clone());
        }
    }

    fn queue_managers(&self) -> MutexGuard<'_, BTreeMap<String, Session>> {
        self.queue_managers.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn resources(&self) -> MutexGuard<'_, BTreeMap<ResourceName, PooledResource>> {
        // A panic under the lock cannot leave a change half done.
        self.resources.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Returns `None` if the pool is at capacity. The resource's connections are then closed after use.
fn pooled<'a>(
    resources: &'a mut BTreeMap<ResourceName, PooledResource>,
    name: &ResourceName,
) -> Option<&'a mut PooledResource> {
    if resources.len() >= POOLED_RESOURCES_MAX && !resources.contains_key(name) {
        return None;
    }
    Some(resources.entry(name.clone()).or_default())
}
