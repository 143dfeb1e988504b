//! Decides who does a round: the log's thread, or a caller that finds the thread idle.

use std::cell::Cell;
use std::sync::{Arc, Mutex, PoisonError, TryLockError};

use super::by_hand::ByHand;
use super::round::close;
use super::state::{Shared, Wake};
use crate::disk::Disk;

thread_local! {
    /// This thread does a round, and may be in a callback of it.
    static IN_ROUND: Cell<bool> = const { Cell::new(false) };
}

/// Whether this thread is doing a round. If so, it cannot wait for one.
pub(super) fn is_in_round() -> bool {
    IN_ROUND.get()
}

/// A round on the caller's thread.
pub(super) trait Turns: Send + Sync {
    /// Does a round. Returns false if somebody else is doing one, or if nothing waits.
    fn try_turn(&self) -> bool;
}

/// The rounds of a log with a thread. One thread at a time can do them.
#[derive(Debug)]
pub(super) struct TakenRounds<D: Disk> {
    rounds: Mutex<ByHand<D>>,
    shared: Arc<Shared>,
}

/// Marks this thread as doing a round. If the round panics, the log is closed and all waiting callers are told.
struct InRound<'s>(&'s Shared);

impl<'s> InRound<'s> {
    fn enter(shared: &'s Shared) -> Self {
        IN_ROUND.set(true);
        InRound(shared)
    }
}

impl Drop for InRound<'_> {
    fn drop(&mut self) {
        IN_ROUND.set(false);
        if std::thread::panicking() {
            close(self.0);
        }
    }
}

impl<D: Disk> TakenRounds<D> {
    pub(super) fn new(rounds: ByHand<D>, shared: Arc<Shared>) -> Self {
        TakenRounds { rounds: Mutex::new(rounds), shared }
    }

    /// The log's thread: it does every round that no caller does, and the work of an idle log.
    pub(super) fn run(&self) {
        loop {
            // The count is read first, so that a round between the two reads is noticed.
            let rounds_of_others = self.shared.rounds_of_others();
            let idle = self.rounds.lock().unwrap_or_else(PoisonError::into_inner).idle_after();
            let wake = self.shared.wait(idle, rounds_of_others);
            let mut rounds = self.rounds.lock().unwrap_or_else(PoisonError::into_inner);
            let _round = InRound::enter(&self.shared);
            match wake {
                Wake::AtHand => rounds.turn(),
                Wake::Idle => rounds.rest(),
                Wake::Overtaken => continue,
                Wake::Ended => return,
            };
            if rounds.has_ended() {
                return close(&self.shared);
            }
        }
    }
}

impl<D: Disk> Turns for TakenRounds<D> {
    fn try_turn(&self) -> bool {
        let mut rounds = match self.rounds.try_lock() {
            Ok(rounds) => rounds,
            Err(TryLockError::Poisoned(poisoned)) => poisoned.into_inner(),
            Err(TryLockError::WouldBlock) => return false,
        };
        let _round = InRound::enter(&self.shared);
        rounds.turn()
    }
}
