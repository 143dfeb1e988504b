//! Logs once when the server or the database becomes unavailable, and once on recovery, instead of on every retry.

use std::sync::{Mutex, PoisonError};

/// A service that the trigger depends on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TroubleAt {
    Server,
    Database,
}

/// Shared by the workers.
#[derive(Debug, Default)]
pub struct Condition {
    trouble: Mutex<Option<TroubleAt>>,
}

impl Condition {
    pub fn troubled(&self, at: TroubleAt, what: &str) {
        if self.change(Some(at)) != Some(at) {
            tracing::warn!("{what}; retrying");
        }
    }

    /// To be called when work has succeeded that needs both the server and the database.
    pub fn well(&self) {
        if self.change(None).is_some() {
            tracing::warn!("working again");
        }
    }

    /// Call this when the server has responded.
    pub fn reached(&self) {
        if *self.trouble.lock().unwrap_or_else(PoisonError::into_inner) == Some(TroubleAt::Server) {
            self.well();
        }
    }

    /// Changes the state, and returns the one before.
    fn change(&self, to: Option<TroubleAt>) -> Option<TroubleAt> {
        std::mem::replace(&mut *self.trouble.lock().unwrap_or_else(PoisonError::into_inner), to)
    }
}
