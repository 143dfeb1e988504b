//! The part of a run in which the database carries sends (P260 to P264). The shipments have keys, a bystander sends
//! some too, and a stranger at the database copies carried rows.

use std::collections::BTreeMap;

use handfast_protocol::{GlobalId, MarkerState, Properties, ResourceRequest, ResourceResponse};
use handfast_queue::StoredMessage;
use handfast_queue::leader::{self, NewMessage};
use handfast_state_machine::{CarryingKey, Request};

use super::{OPERATOR, World};
use crate::delivery::Violation;
use crate::features::message;
use crate::names;
use crate::outages::require;

#[derive(Default)]
pub struct Carrying {
    /// The rows that a `Go` has brought. The database has those of its committed transactions.
    rows: BTreeMap<GlobalId, Vec<u8>>,
    /// For the label of each send, the number of the database's rows at the time when it was made.
    rows_before: BTreeMap<String, usize>,
}

impl World {
    pub(super) fn carrying_key(&mut self) -> Option<CarryingKey> {
        self.carrying.is_some().then(|| CarryingKey([self.draw(256) as u8; 32]))
    }

    /// Whether the transaction sends nothing, and so has no carried row of its own.
    pub(super) fn is_silent(&self, id: GlobalId) -> bool {
        self.carrying.is_some() && self.attempts[&id].messages.iter().all(|number| number % 7 == 2)
    }

    pub(super) fn adapt_to_carrying(&mut self, id: GlobalId, sends: &mut Vec<NewMessage>) {
        if self.is_silent(id) {
            sends.clear();
        }
        sends.iter_mut().for_each(|send| self.note_send(send));
    }

    fn note_send(&mut self, send: &mut NewMessage) {
        if let Some(carrying) = &mut self.carrying {
            carrying.rows_before.insert(send.properties.label.clone(), self.database.rows().count());
            send.order_key = Some(self.random.below(2).to_string());
        }
    }

    pub(super) fn step_carrying(&mut self, worker: usize) {
        let is_recovering =
            self.calls.running.iter().any(|it| matches!(it.request, ResourceRequest::ReadSendRows { .. }));
        if is_recovering && self.draw(8) == 0 {
            self.server.commit(self.now);
            return self.restart();
        }
        if self.draw(12) > 0 {
            return self.work(worker);
        }
        let label = format!("bystander-{}", self.draw(1 << 30));
        let mut send =
            NewMessage { properties: Properties { label, ..Properties::default() }, ..message(names::shipments()) };
        self.note_send(&mut send);
        let request = Request::Queue(leader::Request::Send { xid: None, producer: None, messages: vec![send] });
        self.server.send_request(self.now, OPERATOR, request);
    }

    pub(super) fn has_carried_row(&self, id: GlobalId) -> bool {
        self.carrying.as_ref().is_some_and(|carrying| carrying.rows.contains_key(&id))
    }

    pub(super) fn note_carried_row(&mut self, id: GlobalId, content: Vec<u8>) {
        self.reached.carried += 1;
        self.carrying.as_mut().expect("only its workers ask for that").rows.insert(id, content);
    }

    /// Where a transaction has no row, the stranger has put that of its predecessor.
    pub(super) fn read_carried_row(&mut self, id: GlobalId) -> ResourceResponse {
        let rows = &self.carrying.as_ref().expect("only its deliveries are logged").rows;
        let content = rows.range(..=id).next_back().map(|(_, content)| content.clone()).unwrap_or_default();
        self.reached.recovered += usize::from(rows.contains_key(&id));
        ResourceResponse::Carried((self.database.state_of(id) == MarkerState::Stored).then_some(content))
    }

    /// Checks that no send precedes one with its key whose transaction had committed before it was made (P210).
    pub(super) fn check_later_sends(&self, shipments: &[StoredMessage]) -> Result<(), Violation> {
        let Some(Carrying { rows_before, .. }) = &self.carrying else { return Ok(()) };
        let key = |it: &StoredMessage| it.more.as_ref().and_then(|more| more.order_key.clone());
        let rows = Vec::from_iter(self.database.rows().map(|row| format!("{} {}", row.order, row.id)));
        for (place, first) in shipments.iter().enumerate() {
            let seen = &rows[..rows_before.get(&first.properties.label).copied().unwrap_or(0)];
            let passed =
                shipments[place..].iter().find(|it| key(it) == key(first) && seen.contains(&it.properties.label));
            require(passed.is_none(), "A8", || {
                let passed = passed.map(|it| &it.properties.label);
                format!("the later send {} has passed {passed:?}", first.properties.label)
            })?;
        }
        Ok(())
    }
}
