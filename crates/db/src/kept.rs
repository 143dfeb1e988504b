//! The idle connections of one process to a registered database, for its next transactions.

use std::sync::{Mutex, MutexGuard, PoisonError};

use handfast_protocol::Resource;
use tokio::time::Instant;

use crate::limits::{EXAMINED_AFTER_FAILURE, IDLE_CONNECTIONS_MAX};

/// A connection whose last transaction has ended for certain (P21).
pub trait Idle {
    /// Whether another transaction may begin on it, at this resource as it is registered now.
    fn fits(&self, resource: &Resource) -> bool;
}

// Locked for a look or a push, never over an await.
#[derive(Debug)]
pub struct IdleConnections<C>(Mutex<Inner<C>>);

#[derive(Debug)]
struct Inner<C> {
    idle: Vec<C>,
    /// The last time that the database did not carry out a deciding commit or a prepare.
    failed: Option<Instant>,
}

impl<C> Default for IdleConnections<C> {
    fn default() -> IdleConnections<C> {
        IdleConnections(Mutex::new(Inner { idle: Vec::new(), failed: None }))
    }
}

impl<C: Idle> IdleConnections<C> {
    /// Takes the connection that was used last, so that the others grow old and are closed.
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

    /// For use after a connection broke. The idle ones may have broken unseen, and each would cost a transaction.
    pub fn close_idle(&self) {
        self.inner().idle.clear();
    }

    /// Notes that the database did not carry out a deciding commit or a prepare, and no message was to blame.
    pub fn has_failed(&self) {
        self.inner().failed = Some(Instant::now());
    }

    /// Whether branches are examined before they end, because one has failed lately.
    pub fn is_examined(&self) -> bool {
        self.inner().failed.is_some_and(|failed| failed.elapsed() < EXAMINED_AFTER_FAILURE)
    }

    fn inner(&self) -> MutexGuard<'_, Inner<C>> {
        // Nothing is done under the lock that could leave it half done.
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
