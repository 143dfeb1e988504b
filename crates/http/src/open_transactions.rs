//! Tracks the transactions that are open over HTTP.
//!
//! One request uses a transaction at a time: it takes the transaction out of the table and puts it back when it is
//! done.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Instant;

use handfast_client::InDoubt;
use handfast_protocol::{QueueName, Timestamp, UserId};

use super::lease::Lease;
use super::party::Party;

/// `W` is the transaction handle. Dropping it rolls the transaction back.
#[derive(Debug)]
pub struct OpenTransactions<W> {
    entries: BTreeMap<Party, Entry<W>>,
    /// The most recently timed-out transactions, oldest first.
    timed_out: VecDeque<(Party, Timestamp)>,
    remembered_max: usize,
}

#[derive(Debug)]
struct Entry<W> {
    user: UserId,
    deadline: Timestamp,
    /// The deadline by a clock that cannot be set. A prepared transaction has none.
    due: Option<Instant>,
    /// `None` while a request works in the transaction.
    work: Option<W>,
    /// What a renewal needs. It must not wait for `work`.
    lease: Option<(Lease, InDoubt)>,
    /// The queues of its messages without a key.
    sources: BTreeSet<QueueName>,
    /// The number of its requests, which shows that its client is alive.
    requests: u64,
}

/// The reason why a request cannot work in a transaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NotOpen {
    /// Another request is using the transaction.
    Busy,
    TimedOut {
        at: Timestamp,
    },
    /// It has ended, or this user did not begin it here (S8).
    Unknown,
}

impl<W> OpenTransactions<W> {
    pub fn new(remembered_max: usize) -> OpenTransactions<W> {
        OpenTransactions { entries: BTreeMap::new(), timed_out: VecDeque::new(), remembered_max }
    }

    pub fn add(&mut self, id: Party, user: UserId, (deadline, due): (Timestamp, Instant), work: W) {
        let (due, work, sources) = (Some(due), Some(work), BTreeSet::new());
        self.entries.insert(id, Entry { user, deadline, due, work, lease: None, sources, requests: 0 });
    }

    pub fn add_source(&mut self, id: Party, queue: QueueName) {
        if let Some(entry) = self.entries.get_mut(&id) {
            entry.sources.insert(queue);
        }
    }

    /// The user's transactions that hold messages without a key from this queue, each with its number of requests.
    pub fn holders(&self, queue: &QueueName, user: UserId) -> BTreeSet<(Party, u64)> {
        let holders = self.entries.iter().filter(|(_, entry)| entry.user == user && entry.sources.contains(queue));
        holders.map(|(id, entry)| (*id, entry.requests)).collect()
    }

    pub fn set_lease(&mut self, id: Party, lease: Lease, transaction: InDoubt) {
        if let Some(entry) = self.entries.get_mut(&id) {
            entry.lease = Some((lease, transaction));
        }
    }

    pub fn lease(&mut self, id: Party, user: UserId) -> Result<Option<(Lease, InDoubt)>, NotOpen> {
        self.for_request(id, user).map(|entry| entry.lease.clone())
    }

    /// `None` unless this user has the transaction open.
    pub fn deadline(&self, id: Party, user: UserId) -> Option<Timestamp> {
        self.entries.get(&id).filter(|entry| entry.user == user).map(|entry| entry.deadline)
    }

    /// Whether this user has the transaction open, and it can still time out.
    pub fn is_active(&self, id: Party, user: UserId) -> bool {
        self.entries.get(&id).is_some_and(|entry| entry.user == user && entry.due.is_some())
    }

    /// Changes the time at which the transaction is removed.
    pub fn set_due(&mut self, id: Party, due: Option<Instant>) {
        if let Some(entry) = self.entries.get_mut(&id) {
            entry.due = due;
        }
    }

    /// Removes a transaction that has been decided, and returns its handle unless a request uses it.
    pub fn retire(&mut self, id: Party) -> Option<W> {
        self.entries.remove(&id)?.work
    }

    /// Takes the work out for one request. The transaction stays open until [`Self::remove`].
    pub fn take(&mut self, id: Party, user: UserId) -> Result<W, NotOpen> {
        self.for_request(id, user)?.work.take().ok_or(NotOpen::Busy)
    }

    fn for_request(&mut self, id: Party, user: UserId) -> Result<&mut Entry<W>, NotOpen> {
        let Some(entry) = self.entries.get_mut(&id).filter(|entry| entry.user == user) else {
            let timed_out = self.timed_out.iter().find(|(other, _)| *other == id);
            return Err(timed_out.map_or(NotOpen::Unknown, |(_, at)| NotOpen::TimedOut { at: *at }));
        };
        entry.requests += 1;
        Ok(entry)
    }

    /// Puts the handle back, or returns it if the transaction has timed out in the meantime.
    pub fn put_back(&mut self, id: Party, work: W) -> Option<W> {
        match self.entries.get_mut(&id) {
            Some(entry) => {
                entry.work = Some(work);
                None
            }
            None => Some(work),
        }
    }

    pub fn remove(&mut self, id: Party) {
        self.entries.remove(&id);
    }

    /// Removes the transactions that the server has ended, except those in use.
    pub fn remove_ended(&mut self, has_ended: impl Fn(&W) -> bool) -> Vec<W> {
        let ended = self.entries.extract_if(.., |_, entry| entry.work.as_ref().is_some_and(&has_ended));
        ended.filter_map(|(_, entry)| entry.work).collect()
    }

    /// Removes the timed-out transactions. The queue manager rolls them back on its own (D6).
    pub fn expire(&mut self, now: Instant) -> Vec<W> {
        let is_over = |_: &Party, entry: &mut Entry<W>| entry.due.is_some_and(|due| due <= now);
        let mut over: Vec<(Party, Entry<W>)> = self.entries.extract_if(.., is_over).collect();
        over.sort_by_key(|(_, entry)| entry.due);
        self.timed_out.extend(over.iter().map(|(id, entry)| (*id, entry.deadline)));
        let forgotten = self.timed_out.len().saturating_sub(self.remembered_max);
        self.timed_out.drain(..forgotten);
        over.into_iter().filter_map(|(_, entry)| entry.work).collect()
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use handfast_protocol::{CoordinatorId, GlobalId, Incarnation};

    use super::*;

    const ANN: UserId = UserId(1);
    const BOB: UserId = UserId(2);

    fn id(sequence: u64) -> Party {
        Party::owner(GlobalId {
            coordinator: CoordinatorId(uuid::Uuid::nil()),
            incarnation: Incarnation(1),
            epoch: 1,
            sequence,
        })
    }

    #[test]
    fn only_one_request_of_the_owner_uses_a_transaction_at_a_time() {
        let mut open = OpenTransactions::new(2);
        open.add(id(1), ANN, (Timestamp(10), Instant::now()), "work");
        assert_eq!(open.take(id(1), BOB), Err(NotOpen::Unknown));
        assert_eq!(open.take(id(1), ANN), Ok("work"));
        assert_eq!(open.take(id(1), ANN), Err(NotOpen::Busy));
        assert_eq!(open.put_back(id(1), "more"), None);
        assert_eq!(open.take(id(1), ANN), Ok("more"));
        open.remove(id(1));
        assert_eq!((open.take(id(1), ANN), open.deadline(id(1), ANN)), (Err(NotOpen::Unknown), None));
    }

    #[test]
    fn an_ended_transaction_is_removed_once_no_request_uses_it() {
        let mut open = OpenTransactions::new(2);
        for sequence in 1..=3 {
            open.add(id(sequence), ANN, (Timestamp(10), Instant::now()), sequence);
        }
        assert_eq!(open.take(id(1), ANN), Ok(1));
        assert_eq!(open.remove_ended(|work| *work < 3), [2]);
        assert_eq!(open.put_back(id(1), 1), None);
        assert_eq!(open.remove_ended(|work| *work < 3), [1]);
        assert_eq!([1, 3].map(|sequence| open.take(id(sequence), ANN)), [Err(NotOpen::Unknown), Ok(3)]);
    }

    #[test]
    fn recent_timeouts_are_remembered() {
        let mut open = OpenTransactions::new(2);
        let start = Instant::now();
        for (sequence, deadline) in [(1, 12), (2, 11), (3, 13), (4, 14)] {
            open.add(id(sequence), ANN, (Timestamp(deadline), start + Duration::from_millis(deadline)), sequence);
        }
        assert_eq!(open.take(id(1), ANN), Ok(1));
        assert_eq!(open.expire(start + Duration::from_millis(13)), [2, 3], "the first transaction is in use");
        assert_eq!(open.put_back(id(1), 1), Some(1));
        let taken = [1, 2, 3, 4].map(|sequence| open.take(id(sequence), ANN));
        let timed_out = |at| Err(NotOpen::TimedOut { at: Timestamp(at) });
        assert_eq!(taken, [timed_out(12), Err(NotOpen::Unknown), timed_out(13), Ok(4)]);
    }
}
