//! A queue manager without a log: proposals are queued until the test applies them in order.

use std::collections::VecDeque;

use bytes::Bytes;
use handfast_protocol::{Properties, QueueName, Timestamp};
use handfast_queue::leader::{Action, Event, Manager, NewBody, NewMessage, Proposal, Sizes};
use handfast_queue::limits::ORDER_LEVEL;
use handfast_queue::state::{Promoted, State};
use handfast_queue::{Command, Done, Refused};
use handfast_store::{MemStore, Overlay, Store};
use uuid::Uuid;

pub const MANAGER_ID: Uuid = Uuid::from_u128(7);

pub struct World {
    pub store: MemStore,
    pub state: State,
    pub manager: Manager,
    pub now: Timestamp,
    pub epoch: u64,
    /// Those of the next epoch.
    pub sizes: Sizes,
    /// Checks all invariants after each step. This is too slow for thousands of messages.
    pub checks: bool,
    in_flight: VecDeque<(Proposal, Command)>,
    promoted: Promoted,
}

impl World {
    pub fn new() -> World {
        let store = MemStore::default();
        let mut state = State::open(&store).unwrap();
        state.set_level(ORDER_LEVEL);
        let manager = Manager::new(&state, MANAGER_ID, 0, Sizes::default());
        let mut world = World {
            store,
            state,
            manager,
            now: Timestamp(1_000_000),
            epoch: 0,
            sizes: Sizes::default(),
            checks: true,
            in_flight: VecDeque::new(),
            promoted: Promoted::default(),
        };
        world.crash();
        world
    }

    /// Crashes the process, losing unapplied commands, and starts a new epoch.
    pub fn crash(&mut self) {
        self.restart_at(self.state.level());
    }

    /// Like [`World::crash`], with a new epoch at this feature level.
    pub fn restart_at(&mut self, level: u16) {
        let before = self.state.level();
        self.in_flight.clear();
        self.promoted = Promoted::default();
        self.epoch += 1;
        self.state = State::open(&self.store).unwrap();
        self.state.set_level(before);
        let mut overlay = Overlay::new(&self.store);
        self.state.raise_level(&mut overlay, level);
        self.state.set_manager(MANAGER_ID);
        self.state.begin_epoch(&mut overlay, self.now).unwrap();
        self.state.finish(&mut overlay);
        let batch = overlay.into_batch();
        self.store.write(batch).unwrap();
        self.manager = Manager::new(&self.state, MANAGER_ID, self.epoch, self.sizes);
        self.check();
    }

    pub fn step(&mut self, event: Event) -> Vec<Action> {
        let (now, is_tick) = (self.now, matches!(event, Event::Tick));
        self.work(|manager, state, store, out| {
            manager.step(state, store, now, event, out).unwrap();
            if is_tick {
                manager.distribute(state, store, now, &|_, _| true, out).unwrap();
            }
        })
    }

    /// Runs a call on the leader, and queues the commands that it proposes.
    pub fn work<T>(
        &mut self,
        work: impl FnOnce(&mut Manager, &State, &MemStore, &mut Vec<Action>) -> T,
    ) -> Vec<Action> {
        let mut out = Vec::new();
        work(&mut self.manager, &self.state, &self.store, &mut out);
        for action in &out {
            if let Action::Propose { proposal, command } = action {
                self.in_flight.push_back((*proposal, command.clone()));
            }
        }
        self.check();
        out
    }

    pub fn in_flight(&self) -> usize {
        self.in_flight.len()
    }

    /// Returns the oldest queued command.
    pub fn next_command(&self) -> Option<&Command> {
        self.in_flight.front().map(|(_, command)| command)
    }

    pub fn commands(&self) -> impl Iterator<Item = &Command> {
        self.in_flight.iter().map(|(_, command)| command)
    }

    /// Applies the oldest command without reporting the result to the leader.
    pub fn apply(&mut self) -> Option<(Proposal, Result<Done, Refused>)> {
        let (proposal, command) = self.in_flight.pop_front()?;
        Some((proposal, self.apply_command(command)))
    }

    pub fn apply_command(&mut self, command: Command) -> Result<Done, Refused> {
        let mut overlay = Overlay::new(&self.store);
        let result = self.state.apply(&mut overlay, self.now, command).unwrap();
        self.promoted.merge(self.state.finish(&mut overlay));
        let batch = overlay.into_batch();
        self.store.write(batch).unwrap();
        result
    }

    /// Tells the leader what the applied commands changed beyond their results. Call it after their results.
    pub fn catch_up(&mut self) -> Vec<Action> {
        let (now, promoted) = (self.now, std::mem::take(&mut self.promoted));
        self.work(|manager, state, store, out| {
            manager.caught_up(state, store, now, promoted, out).unwrap();
            manager.distribute(state, store, now, &|_, _| true, out).unwrap();
        })
    }

    fn check(&self) {
        if !self.checks {
            return;
        }
        self.manager.check_invariants().unwrap();
        self.state.check_invariants(&self.store).unwrap();
    }
}

pub fn new_message(queue: QueueName, body: impl Into<Bytes>) -> NewMessage {
    NewMessage {
        queue,
        properties: Properties::default(),
        body: NewBody::Inline(body.into()),
        deliver: None,
        order_key: None,
        options: None,
        may_reply: false,
        signature: Default::default(),
        reserved_id: None,
        send_row: None,
    }
}
