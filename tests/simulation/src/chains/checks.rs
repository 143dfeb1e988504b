//! The properties of a run with chains. Those of the server hold for careless workers too.

use std::iter::successors;

use handfast_coordinator as coordinator;
use handfast_protocol::{GlobalId, QueueName};
use handfast_queue::leader::Received;
use handfast_state_machine::{Request, Response};

use super::{Attempt, BAD, KEYS, MESSAGES, Reached, World};
use crate::delivery::Violation;
use crate::names;
use crate::outages::{Order, require};

/// The rows or the shipments in their order: each with its message and its transaction.
type Effects = Vec<(u8, GlobalId)>;

fn effect(number: &str, id: GlobalId) -> (u8, GlobalId) {
    (number.parse().expect("it is a number"), id)
}

impl World {
    /// Whether the database has the transaction's rows. Without a database, the request to commit stands for them.
    fn has_committed(&self, id: GlobalId) -> bool {
        let is_local = self.attempts.get(&id).is_some_and(|attempt| attempt.is_local() && attempt.is_committing);
        is_local || self.database.rows().any(|row| row.id == id)
    }

    /// From the nearest to the first.
    fn predecessors(&self, id: GlobalId) -> impl Iterator<Item = GlobalId> {
        successors(Some(id), |id| self.attempts[id].after).skip(1)
    }

    /// Records a new transaction, and checks what it has received.
    pub(super) fn note_receive(
        &mut self,
        id: GlobalId,
        after: Option<GlobalId>,
        received: &[Received],
    ) -> Result<(), Violation> {
        let messages = received.iter().map(|one| one.message.body[0]).collect();
        self.attempts.insert(id, Attempt { number: self.attempts.len(), messages, after, is_committing: false });
        for one in received {
            let (number, node) = (one.message.body[0], &self.server.node);
            let status = node.state().queue.status(node.store(), &one.key).expect("a store in memory does not fail");
            let has_had_turn = |attempt: &&Attempt| attempt.after.is_none_or(|after| self.has_committed(after));
            let turns = self.attempts.values().filter(|it| it.messages.contains(&number)).filter(has_had_turn).count();
            // A cluster's response may be later than the end of this transaction.
            let earlier = turns - usize::from(has_had_turn(&&self.attempts[&id]) && !self.server.is_cluster());
            let is_just = (status.attempts + status.abandoned) as usize <= earlier;
            require(is_just, "A9", || format!("message {number} was blamed before its turn: {status:?}"))?;
            require(status.attempts == 0 || BAD.contains(&number), "A9", || format!("{number} is counted as bad"))?;
            let mut chain = self.predecessors(id).take_while(|before| !self.has_committed(*before));
            let is_repeated = chain.any(|before| self.attempts[&before].messages.contains(&number));
            require(!is_repeated, "A8", || format!("one chain has received message {number} twice"))?;
        }
        Ok(())
    }

    /// The transactions that have not ended at the server.
    pub(super) fn listed(&mut self) -> Vec<GlobalId> {
        let list = coordinator::Request::ListTransactions { in_doubt: false, after: None, limit: 1_000 };
        match self.operate(Request::Coordinator(list)) {
            Response::Coordinator(coordinator::Response::Transactions(views)) => views.iter().map(|it| it.id).collect(),
            other => panic!("{other:?}"),
        }
    }

    /// The transactions that hold messages, although their turn has not come.
    pub(super) fn hoarded(&mut self) -> Vec<GlobalId> {
        let listed = self.listed();
        let waits = |id: &GlobalId| {
            let after = self.attempts.get(id).filter(|it| !it.is_committing).and_then(|attempt| attempt.after);
            after.is_some_and(|after| listed.contains(&after) || !self.has_committed(after))
        };
        listed.iter().copied().filter(waits).collect()
    }

    pub(super) fn judge(self) -> Result<Reached, Violation> {
        let invariants = self.server.node.check_invariants();
        require(invariants.is_ok(), "A17", || format!("{invariants:?}"))?;
        let shipments = self.server.messages(names::shipments().as_str());
        let labels = shipments.iter().map(|it| it.properties.label.split_once(' ').expect("it has two words"));
        let sent: Effects = labels.map(|(number, id)| effect(number, id.parse().expect("it is an id"))).collect();
        let rows: Effects = self.database.rows().map(|it| effect(&it.order, it.id)).collect();
        if let Some((number, id)) = rows.iter().find(|row| !sent.contains(row)) {
            return Err(Violation { property: "A1", fact: format!("{id} has stored row {number}, and rolled back") });
        }
        if let Some((number, id)) = sent.iter().find(|it| !rows.contains(it) && !self.attempts[&it.1].is_local()) {
            return Err(Violation { property: "A1", fact: format!("{id} has consumed {number} without its row") });
        }
        let mut numbers: Vec<u8> = sent.iter().map(|(number, _)| *number).collect();
        numbers.sort_unstable();
        let good = (0..MESSAGES).filter(|number| !BAD.contains(number));
        require(good.eq(numbers.iter().copied()), "A7", || format!("the shipments are {numbers:?}"))?;
        let dead_letters = self.server.messages(QueueName::dead_letter().as_str()).len();
        require(dead_letters == BAD.len(), "A9", || format!("{dead_letters} dead letters"))?;
        if !self.is_careless {
            self.check_order("rows", &rows)?;
        }
        self.check_order("sends", &sent)?;
        let committed_ahead = sent.iter().filter(|(_, id)| self.attempts[id].after.is_some()).count();
        Ok(Reached { committed_ahead, ..self.reached })
    }

    /// Checks the order of each chain, and that which the queue promises.
    fn check_order(&self, what: &str, effects: &Effects) -> Result<(), Violation> {
        let keeps_chains = effects.iter().enumerate().all(|(place, (_, id))| {
            self.predecessors(*id).all(|before| effects[place..].iter().all(|(_, later)| *later != before))
        });
        let numbers = || effects.iter().map(|(number, _)| *number);
        let keys = if self.order == Order::Keys { KEYS } else { 1 };
        let is_sorted = (0..keys).all(|key| numbers().filter(|number| number % keys == key).is_sorted());
        let is_promised = self.order == Order::Keys || self.order != Order::Any && !self.is_careless;
        require(keeps_chains && (is_sorted || !is_promised), "A8", || {
            format!("the {what} are out of order: {:?}", numbers().collect::<Vec<_>>())
        })
    }
}
