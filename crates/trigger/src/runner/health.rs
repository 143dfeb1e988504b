//! Logs once when the server or the database becomes unavailable, and once on recovery, instead of on every retry.

use std::sync::{Mutex, PoisonError};

/// A service that the trigger depends on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Dependency {
    Server,
    Database,
    /// The tables and privileges that the statements need.
    Schema,
}

/// Shared by the workers.
#[derive(Debug, Default)]
pub struct HealthLog {
    failing: Mutex<Option<Dependency>>,
}

impl HealthLog {
    pub fn failed(&self, at: Dependency, what: &str) {
        let mut failing = self.failing.lock().unwrap_or_else(PoisonError::into_inner);
        // Each refusal of a cached statement looks like an outage of the database, so the two can alternate.
        if (*failing, at) != (Some(Dependency::Schema), Dependency::Database) && failing.replace(at) != Some(at) {
            tracing::warn!("{what}; retrying");
        }
    }

    /// To be called when work has succeeded that needs both the server and the database.
    pub fn recovered(&self) {
        if self.failing.lock().unwrap_or_else(PoisonError::into_inner).take().is_some() {
            tracing::warn!("working again");
        }
    }

    /// Call this when the server has responded.
    pub fn reached(&self) {
        if *self.failing.lock().unwrap_or_else(PoisonError::into_inner) == Some(Dependency::Server) {
            self.recovered();
        }
    }
}
