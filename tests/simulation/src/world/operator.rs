//! A simulated operator who purges, moves, deletes and reconfigures queues during a run.

use handfast_checker::history::Fact;
use handfast_protocol::{QueueName, Settings};
use handfast_queue::leader;
use handfast_state_machine::Request;
use handfast_test_requests::move_request;

use super::nemesis::Nemesis;
use super::setup::{AUDITOR, queues};
use super::{ClientSlot, World};
use crate::client::Role;
use crate::names;
use crate::probes::Probe;
use crate::server::{ServerId, Waiter};

/// The approximate number of steps between two changes of settings, and that between two looks at quotas after the
/// nemesis.
const SETTINGS_EVERY: u64 = 40;
const LOOKS_EVERY: u64 = 16;

/// The number of steps between two moves of all shipments.
const MOVES_EVERY: u64 = 24;

impl World {
    /// Purges the orders to the dead letters while a prepared branch holds some of them. Those must stay (P17).
    pub(super) fn purge_orders(&mut self) {
        let Some(process) = &self.servers[&ServerId::Queues].process else { return };
        let queue = &process.node().state().queue;
        let is_held = queue.queue_named(&names::orders()).is_some_and(|orders| queue.in_doubt_on(orders.id) > 0);
        // The purge waits for the first commit, because a run that loses all its orders shows nothing.
        let has_shown = self.probes[Probe::ReportedCommitted] > 0;
        if !is_held || !has_shown || self.stalled.contains(&ServerId::Queues) {
            return;
        }
        if !std::mem::replace(&mut self.is_purged, true) {
            (1..=self.plan.scenario.orders).for_each(|order| self.expect_dead_letter(order, "Purged", true));
        }
        self.note(|| "      an operator purges the orders".to_owned());
        self.probes[Probe::Purged] += 1;
        self.operator_request(leader::Request::Purge { name: names::orders(), to_dead_letter: true, within: None });
    }

    /// Changes a random setting of a random queue (A18, Q1).
    pub(super) fn change_some_setting(&mut self) {
        let Some(operator) = &mut self.operator else { return };
        if operator.below(SETTINGS_EVERY) > 0 {
            return;
        }
        let queue = queues()[operator.below(3) as usize].clone();
        let (number, what) = (operator.below(4), operator.below(6));
        if !self.nemesis.as_mut().is_some_and(Nemesis::admit_fault) {
            return;
        }
        if what == 2 && self.plan.scenario.keys > 0 {
            return self.drop_keys();
        }
        // A good message must survive the blame for its batch.
        let attempts_min = if self.plan.scenario.receives > 1 { 2 } else { 1 };
        let (name, value) = match what {
            0 => ("max-attempts", (number + attempts_min).to_string()),
            1 => ("retry", ["0s", "1s,3s", "100ms*4..60s", "10s"][number as usize].to_owned()),
            _ => ("quota-messages", (number + 1).to_string()),
        };
        self.set_queue(queue, name, &value);
    }

    /// Tries to turn the orders into a queue without keys, which must fail while it has messages (Q19). It may succeed
    /// after the last order, so it waits until all orders are sent.
    fn drop_keys(&mut self) {
        let is_importing = |slot: &ClientSlot| matches!(slot.role, Role::Import(_)) && !slot.client.is_finished();
        if self.has(&names::orders()) && !self.slots.iter().any(is_importing) {
            self.probes[Probe::OrderChanges] += 1;
            self.set_queue(names::orders(), "order", "queue");
        }
    }

    /// Removes the quotas after the nemesis has stopped, so that no sender waits for capacity forever. This repeats
    /// periodically, because a server that is about to exit may miss the request.
    pub(super) fn lift_quotas(&mut self) {
        if self.operator.is_none() || !self.steps.is_multiple_of(LOOKS_EVERY) {
            return;
        }
        let Some(process) = &self.servers[&ServerId::Queues].process else { return };
        let state = &process.node().state().queue;
        let is_limited =
            |name: &QueueName| state.queue_named(name).is_some_and(|record| record.settings.quota_messages.is_some());
        let limited: Vec<QueueName> = queues().into_iter().filter(is_limited).collect();
        limited.into_iter().for_each(|queue| self.set_queue(queue, "quota-messages", "none"));
    }

    /// Moves all unlocked shipments to another queue (Q9), unless the shipments have a consumer.
    pub(super) fn park_shipments(&mut self) {
        let moves = self.plan.scenario.moves > 0 && self.plan.scenario.onward == 0;
        if moves && self.steps.is_multiple_of(MOVES_EVERY) && self.has(&names::shipments()) {
            self.note(|| "      an operator moves the shipments aside".to_owned());
            let (name, to) = (names::shipments(), names::parked());
            self.operator_request(move_request(name, to, None));
        }
    }

    /// Deletes the orders' dead-letter queue as soon as it holds a message. That message is dead-lettered again, and
    /// later dead letters find no such queue (Q10).
    pub(super) fn delete_dead_orders(&mut self) {
        if self.plan.scenario.dead_letters > 0 && self.has(&names::dead_orders()) {
            self.note(|| "      an operator deletes the queue of dead letters".to_owned());
            self.operator_request(leader::Request::DeleteQueue {
                name: names::dead_orders(),
                discard: false,
                journal: false,
            });
        }
    }

    /// Turns the journal of the orders on or off while a transaction is in doubt that has received one.
    pub(super) fn turn_journal(&mut self) {
        if self.plan.scenario.journal != 2 || !self.steps.is_multiple_of(LOOKS_EVERY) || !self.has(&names::orders()) {
            return;
        }
        let state = self.servers[&ServerId::Queues].process.as_ref().map(|process| &process.node().state().queue);
        let Some((state, orders)) = state.and_then(|state| Some((state, state.queue_named(&names::orders())?))) else {
            return;
        };
        let (in_doubt, is_on) = (state.in_doubt_on(orders.id), orders.has_journal());
        if in_doubt > 0 {
            self.set_queue(names::orders(), "journal", if is_on { "none" } else { "30d" });
        }
    }

    /// Whether the server can be asked, and the queue has a message.
    fn has(&self, queue: &QueueName) -> bool {
        let process = self.servers[&ServerId::Queues].process.as_ref();
        let process = process.filter(|_| !self.stalled.contains(&ServerId::Queues));
        let record = process.and_then(|process| process.node().state().queue.queue_named(queue));
        record.is_some_and(|record| record.messages > 0)
    }

    fn set_queue(&mut self, queue: QueueName, name: &str, value: &str) {
        if self.servers[&ServerId::Queues].process.is_none() || self.stalled.contains(&ServerId::Queues) {
            return;
        }
        self.note(|| format!("      an operator sets {name} of {queue} to {value}"));
        if name == "quota-messages" {
            self.record_fact(ServerId::Queues.name(), Fact::Limited { queue: queue.to_string() });
        }
        let changes = Settings::new().set(name, value).expect("it is a value of this setting");
        self.operator_request(leader::Request::SetQueue { name: queue, changes });
    }

    fn operator_request(&mut self, req: leader::Request) {
        let now = self.now;
        let process = self.server(ServerId::Queues).process.as_mut().expect("he asks who is up");
        let result = process.request(now, AUDITOR, Request::Queue(req), Waiter::Operator);
        self.settle(ServerId::Queues, result).expect("nothing fails when an operator asks for something");
    }
}
