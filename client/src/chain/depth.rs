//! Decides how many transactions a chain receives ahead (C8).

use std::time::Duration;

use crate::limits::{PREFETCH_COVERS, PREFETCH_PAUSE_MAX};

#[derive(Debug, Clone)]
pub struct Depth {
    most: usize,
    now: usize,
    /// The number of transactions for which nothing is asked after the next empty response, and since the last one.
    pause: usize,
    pause_left: usize,
}

impl Depth {
    pub fn new(most: usize) -> Depth {
        Depth { most, now: 0, pause: 0, pause_left: 0 }
    }

    /// Notes a commit, and the time that its transaction has taken.
    pub fn committed(&mut self, took: Duration) {
        let covered = usize::try_from(PREFETCH_COVERS.as_micros() / took.as_micros().max(1)).unwrap_or(usize::MAX);
        self.now = (2 * self.now).max(1).min(covered).min(self.most);
        self.pause_left = self.pause_left.saturating_sub(1);
    }

    pub fn reset(&mut self) {
        self.now = 0;
    }

    /// Notes a response. A queue without a backlog is asked ever less often, so that a lone message costs no request.
    pub fn received(&mut self, transactions: usize) {
        self.pause = if transactions == 0 { (2 * self.pause).clamp(1, PREFETCH_PAUSE_MAX) } else { 0 };
        self.pause_left = self.pause;
    }

    /// The number of transactions to ask for. It refills at half, so that many share a request and an fsync.
    pub fn wanted(&self, waiting: usize) -> usize {
        if self.pause_left == 0 && waiting <= self.now / 2 { self.now - waiting } else { 0 }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn wanted<const N: usize>(depth: &mut Depth, millis: u64) -> [usize; N] {
        std::array::from_fn(|_| {
            depth.committed(Duration::from_millis(millis));
            depth.wanted(0)
        })
    }

    #[test]
    fn the_depth_doubles_until_it_covers_50_ms() {
        let mut depth = Depth::new(12);
        assert_eq!(depth.wanted(0), 0);
        assert_eq!(wanted(&mut depth, 1), [1, 2, 4, 8, 12, 12]);
        assert_eq!([7, 6].map(|waiting| depth.wanted(waiting)), [0, 6]);
        assert_eq!(wanted(&mut depth, 10), [5, 5]);
        assert_eq!(wanted(&mut depth, 51), [0, 0]);
    }

    #[test]
    fn empty_responses_make_requests_rare() {
        let mut depth = Depth::new(1);
        let asks = |_: &u32| {
            let asks = wanted(&mut depth, 1) == [1];
            asks.then(|| depth.received(0)).is_some()
        };
        assert_eq!((0..200).filter(asks).collect::<Vec<_>>(), [0, 1, 3, 7, 15, 31, 63, 127, 191]);
    }
}
