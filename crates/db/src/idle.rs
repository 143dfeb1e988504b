//! The idle connections that a client process keeps to one registered database, for reuse by later transactions.

use std::sync::{Mutex, MutexGuard, PoisonError};

use handfast_protocol::Resource;
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::Instant;

use crate::Bound;
use crate::limits::{EXAMINED_AFTER_FAILURE, IDLE_CONNECTIONS_MAX, LARGE_BUFFERS_MAX, PIPELINE_BYTES_MAX};

/// A connection whose last transaction has definitely ended (P21).
pub trait Idle {
    /// Whether a new transaction can use this connection, given the resource's current registration.
    fn fits(&self, resource: &Resource) -> bool;
}

/// A connection's share of the process's [`LARGE_BUFFERS_MAX`]. A driver's buffers keep the size of its largest request.
#[derive(Debug, Default)]
pub struct Buffers(Option<SemaphorePermit<'static>>);

impl Buffers {
    /// Whether the connection may be reused after it has sent these statements.
    pub fn may_grow_for(&mut self, statements: &[Bound<'_>]) -> bool {
        static LARGE: Semaphore = Semaphore::const_new(LARGE_BUFFERS_MAX);
        if self.0.is_some() || statements.iter().all(|bound| bound.bytes() <= PIPELINE_BYTES_MAX) {
            return true;
        }
        self.0 = LARGE.try_acquire().ok();
        self.0.is_some()
    }
}

// A bounded stack of idle connections. The mutex is never held across an await.
#[derive(Debug)]
pub struct IdleConnections<C>(Mutex<Inner<C>>);

#[derive(Debug)]
struct Inner<C> {
    idle: Vec<C>,
    /// When a deciding commit or a prepare last failed at this database.
    failed: Option<Instant>,
}

impl<C> Default for IdleConnections<C> {
    fn default() -> IdleConnections<C> {
        IdleConnections(Mutex::new(Inner { idle: Vec::new(), failed: None }))
    }
}

impl<C: Idle> IdleConnections<C> {
    /// Takes the most recently used connection, so that surplus connections age and get closed.
    pub fn take(&self, resource: &Resource) -> Option<C> {
        let idle = &mut self.inner().idle;
        idle.retain(|connection| connection.fits(resource));
        idle.pop()
    }

    pub fn put(&self, connection: C) {
        let idle = &mut self.inner().idle;
        if idle.len() < IDLE_CONNECTIONS_MAX {
            idle.push(connection);
        }
    }

    pub fn put_if(&self, connection: Option<C>) {
        if let Some(connection) = connection {
            self.put(connection);
        }
    }

    /// Call this after losing a connection. The idle connections may be broken too, and each would fail a transaction.
    pub fn close_idle(&self) {
        self.inner().idle.clear();
    }

    /// Records that a deciding commit or a prepare failed for a reason unrelated to any message.
    pub fn has_failed(&self) {
        self.inner().failed = Some(Instant::now());
    }

    /// Whether branches get a pre-commit check because of a recent failure.
    pub fn is_examined(&self) -> bool {
        self.inner().failed.is_some_and(|failed| failed.elapsed() < EXAMINED_AFTER_FAILURE)
    }

    fn inner(&self) -> MutexGuard<'_, Inner<C>> {
        // No operation under the lock can leave the state inconsistent, so poisoning is ignored.
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Value;
    use crate::sql::{Dialect, Statement};

    #[test]
    fn only_two_connections_keep_large_buffers() {
        let statement = &Statement::parse(Dialect::Postgres, "select :text").unwrap();
        let of = |bytes| [Bound { statement, values: vec![Value::string(&"x".repeat(bytes))] }];
        let (small, large) = (of(PIPELINE_BYTES_MAX / 2), of(2 * PIPELINE_BYTES_MAX));
        let mut all: [Buffers; 3] = Default::default();
        assert_eq!(all.each_mut().map(|buffers| buffers.may_grow_for(&large)), [true, true, false]);
        let [mut first, second, mut third] = all;
        assert!(first.may_grow_for(&large) && third.may_grow_for(&small));
        drop(second);
        assert!(third.may_grow_for(&large));
    }
}
