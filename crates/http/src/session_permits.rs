//! Limits how many sessions each user holds open over HTTP. Each transaction, waiting receive and event stream takes
//! one session.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};

use axum::http::StatusCode;
use handfast_client::RefusalCode;
use handfast_protocol::UserId;

use super::Problem;
use super::limits::{TRANSACTIONS_MAX, TRANSACTIONS_OF_USER_MAX};

#[derive(Debug, Default)]
pub struct SessionPermits(Mutex<BTreeMap<UserId, usize>>);

/// The permit for one session, released on drop.
#[derive(Debug)]
pub struct SessionPermit {
    of: Arc<SessionPermits>,
    user: UserId,
}

impl SessionPermits {
    pub fn take(self: &Arc<SessionPermits>, user: UserId) -> Result<SessionPermit, Problem> {
        let mut taken = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if taken.get(&user).is_some_and(|own| *own >= TRANSACTIONS_OF_USER_MAX) {
            let text = format!(
                "limit of {TRANSACTIONS_OF_USER_MAX} open HTTP transactions, waiting receives and event streams per \
                 user reached; commit or roll back some transactions"
            );
            return Err(Problem::new(StatusCode::TOO_MANY_REQUESTS, RefusalCode::TooMuch, text));
        }
        if taken.values().sum::<usize>() >= TRANSACTIONS_MAX {
            let text = "too many transactions are open over HTTP; retry shortly";
            return Err(Problem::new(StatusCode::SERVICE_UNAVAILABLE, RefusalCode::TooMuch, text));
        }
        *taken.entry(user).or_default() += 1;
        Ok(SessionPermit { of: Arc::clone(self), user })
    }
}

impl Drop for SessionPermit {
    fn drop(&mut self) {
        let mut taken = self.of.0.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(own) = taken.get_mut(&self.user) {
            *own -= 1;
            if *own == 0 {
                taken.remove(&self.user);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn s16_a_user_leaves_sessions_for_others() {
        let (permits, ann) = (Arc::new(SessionPermits::default()), UserId(1));
        let mut taken: Vec<SessionPermit> = (0..TRANSACTIONS_OF_USER_MAX).map(|_| permits.take(ann).unwrap()).collect();
        assert!(permits.take(ann).is_err());
        let other = permits.take(UserId(2)).unwrap();
        taken.pop();
        taken.push(permits.take(ann).unwrap());
        drop((taken, other));
        assert!(permits.0.lock().unwrap().is_empty());
    }
}
