//! Checks the safety properties: all members commit the same sequence of entries, and nothing that was acknowledged to
//! a client is lost. Tests of other layers check timeouts and delivery order.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use handfast_state_machine::State;
use handfast_store::{Family, MemStore, Store};

use super::clients::QUEUES;
use super::shell::Applied;

/// The key at which the queue manager's state keeps its position.
pub(super) const POSITION_KEY: &[u8] = &[0xF1];

/// The first thing that was wrong.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub(super) struct Violation(pub String);

#[derive(Debug, Default)]
pub(super) struct Checker {
    /// Each entry as the first member applied it. The first entry has index 1.
    committed: Vec<Applied>,
    /// The index at which each proposal was committed.
    proposals: BTreeMap<Bytes, u64>,
    /// For each proposal, the one before it in its tenure.
    predecessors: BTreeMap<Bytes, Bytes>,
    /// The process that led each term.
    leaders: BTreeMap<u64, u64>,
    /// Bodies whose send was answered with success.
    sent: BTreeSet<String>,
    received: BTreeSet<String>,
    /// Bodies whose move from the first queue to the second was answered as committed.
    moved: BTreeSet<String>,
    /// Receives whose answer never came: each may have taken one message away.
    unknown_receives: usize,
}

fn violation(what: String) -> Result<(), Violation> {
    Err(Violation(what))
}

impl Checker {
    pub fn committed(&self) -> u64 {
        self.committed.len() as u64
    }

    pub fn terms(&self) -> u64 {
        self.leaders.len() as u64
    }

    pub fn acknowledged(&self) -> u64 {
        self.sent.len() as u64
    }

    /// Checks an entry that a member applied after the entry `before`.
    pub fn applied(&mut self, member: u64, before: u64, entry: &Applied) -> Result<(), Violation> {
        let index = entry.index;
        if index != before + 1 {
            return violation(format!("member {member} applied {index} after {before}"));
        }
        if let Some(known) = self.committed.get(before as usize) {
            if known != entry {
                let terms = (known.term, entry.term);
                return violation(format!("member {member} applied another entry {index}: terms {terms:?}"));
            }
            return Ok(());
        }
        // This member is the first to apply the entry. All earlier entries are known, because it has applied them.
        if index != self.committed() + 1 {
            return violation(format!("member {member} applied {index}, and {} was never applied", index - 1));
        }
        if let Some(last) = self.committed.last().filter(|last| last.term > entry.term) {
            return violation(format!("entry {index} is of term {}, the one before of {}", entry.term, last.term));
        }
        if let Some(earlier) = entry.payload.clone().and_then(|payload| self.proposals.insert(payload, index)) {
            return violation(format!("one proposal was committed at {earlier} and at {index} (P2)"));
        }
        let predecessor = entry.payload.as_ref().and_then(|payload| self.predecessors.get(payload));
        if predecessor.is_some_and(|predecessor| !self.proposals.contains_key(predecessor)) {
            return violation(format!("entry {index} was committed without the proposal before it (P61)"));
        }
        // Quorums of two memberships share a member if both need a majority of the same set.
        if let Some(last) =
            self.committed.last().filter(|last| !last.voters.iter().any(|set| entry.voters.contains(set)))
        {
            return violation(format!("the voters {:?} follow {:?} at {index} (A28)", entry.voters, last.voters));
        }
        self.committed.push(entry.clone());
        Ok(())
    }

    pub fn proposed(&mut self, payload: Bytes, after: Option<Bytes>) {
        self.predecessors.extend(after.map(|after| (payload, after)));
    }

    /// Checks the beginning of a tenure. Returns whether the term had one before.
    pub fn leads(&mut self, process: u64, term: u64) -> Result<bool, Violation> {
        match self.leaders.insert(term, process) {
            Some(other) if other != process => {
                Err(Violation(format!("processes {other} and {process} both led term {term}")))
            }
            earlier => Ok(earlier.is_some()),
        }
    }

    pub fn sent(&mut self, body: String) {
        self.sent.insert(body);
    }

    pub fn moved(&mut self, body: String) {
        self.moved.insert(body);
    }

    /// Checks a message that was received from the first queue.
    pub fn received(&mut self, body: &str) -> Result<(), Violation> {
        if self.moved.contains(body) {
            return violation(format!("message {body} was received from where a commit had taken it away"));
        }
        if !self.received.insert(body.to_owned()) {
            return violation(format!("message {body} was received twice"));
        }
        Ok(())
    }

    pub fn receive_unknown(&mut self) {
        self.unknown_receives += 1;
    }

    /// Checks the end of a run: the store of each member, all at the last committed entry, and the bodies that are left in
    /// the queues.
    pub fn settled(&self, stores: &[(u64, MemStore)], left: &[(&str, String)]) -> Result<(), Violation> {
        // The replay has no positions.
        let state_of = |store| {
            let mut contents = contents(store);
            contents.remove(&(Family::State, POSITION_KEY.to_vec()));
            contents
        };
        let replayed = self.replayed()?;
        if let Some((member, _)) = stores.iter().find(|(_, store)| state_of(store) != state_of(&replayed)) {
            return violation(format!("member {member} has another state than its log gives (A18)"));
        }
        let mut seen: BTreeSet<&String> = BTreeSet::new();
        let is_back = |(queue, body): &&(&str, String)| *queue == QUEUES[0] && self.moved.contains(body);
        if let Some((queue, body)) = left.iter().find(is_back) {
            return violation(format!("message {body} is in {queue} again, and its move was told to be committed"));
        }
        let left = left.iter().map(|(_, body)| body);
        if let Some(twice) = left.chain(&self.received).find(|body| !seen.insert(body)) {
            return violation(format!("message {twice} is there twice, or was received and is there"));
        }
        let lost = self.sent.iter().filter(|body| !seen.contains(body)).count();
        if lost > self.unknown_receives {
            let unknown = self.unknown_receives;
            return violation(format!("{lost} acknowledged messages are gone, and {unknown} receives are unknown"));
        }
        Ok(())
    }

    /// A store to which all committed entries were applied one by one, without interruption.
    fn replayed(&self) -> Result<MemStore, Violation> {
        let mut store = MemStore::default();
        let broken = |cause: handfast_state_machine::Fatal| Violation(format!("the log cannot be replayed: {cause}"));
        let mut state = State::open(&store).map_err(broken)?;
        for entry in &self.committed {
            state.apply(&mut store, vec![entry.for_queue_manager(Bytes::new())]).map_err(broken)?;
        }
        Ok(store)
    }
}

pub(super) fn contents(store: &MemStore) -> BTreeMap<(Family, Vec<u8>), Vec<u8>> {
    let mut contents = BTreeMap::new();
    for family in Family::ALL {
        let scanned = store.scan(family, &[], &[], &mut |key, value| {
            contents.insert((family, key.to_vec()), value.to_vec());
            std::ops::ControlFlow::Continue(())
        });
        scanned.expect("in memory");
    }
    contents
}
