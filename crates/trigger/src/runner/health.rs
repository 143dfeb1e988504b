//! Logs once when the server or the database becomes unavailable, and once on recovery, instead of on every retry.

use std::sync::{Mutex, PoisonError};

/// A service that the trigger depends on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Dependency {
    Server,
    Database,
}

/// Shared by the workers.
#[derive(Debug, Default)]
pub struct HealthLog {
    failing: Mutex<Option<Dependency>>,
}

impl HealthLog {
    pub fn failed(&self, at: Dependency, what: &str) {
        if self.change(Some(at)) != Some(at) {
            tracing::warn!("{what}; retrying");
        }
    }

    /// To be called when work has succeeded that needs both the server and the database.
    pub fn recovered(&self) {
        if self.change(None).is_some() {
            tracing::warn!("working again");
        }
    }

    /// Call this when the server has responded.
    pub fn reached(&self) {
        if *self.failing.lock().unwrap_or_else(PoisonError::into_inner) == Some(Dependency::Server) {
            self.recovered();
        }
    }

    /// Changes the state, and returns the one before.
    fn change(&self, to: Option<Dependency>) -> Option<Dependency> {
        std::mem::replace(&mut *self.failing.lock().unwrap_or_else(PoisonError::into_inner), to)
    }
}
