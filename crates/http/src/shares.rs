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
pub struct Shares(Mutex<BTreeMap<UserId, usize>>);

/// The permit for one session, released on drop.
#[derive(Debug)]
pub struct Share {
    of: Arc<Shares>,
    user: UserId,
}

impl Shares {
    pub fn take(self: &Arc<Shares>, user: UserId) -> Result<Share, Problem> {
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
        Ok(Share { of: Arc::clone(self), user })
    }
}

impl Drop for Share {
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
    fn s16_a_user_leaves_room_for_others() {
        let (shares, ann) = (Arc::new(Shares::default()), UserId(1));
        let mut taken: Vec<Share> = (0..TRANSACTIONS_OF_USER_MAX).map(|_| shares.take(ann).unwrap()).collect();
        assert!(shares.take(ann).is_err());
        let other = shares.take(UserId(2)).unwrap();
        taken.pop();
        taken.push(shares.take(ann).unwrap());
        drop((taken, other));
        assert!(shares.0.lock().unwrap().is_empty());
    }
}
