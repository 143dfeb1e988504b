//! The set of events that are ready to run.

use std::collections::BTreeMap;

use super::event::SimEvent;

/// The events by number, oldest first. Each is in a box, because events are large and the map changes all the time.
#[derive(Debug, Clone, Default)]
pub struct Pending(BTreeMap<u64, Box<SimEvent>>);

impl Pending {
    pub fn len(&self) -> usize {
        self.0.len()
    }

    pub fn get(&self, number: &u64) -> Option<&SimEvent> {
        self.0.get(number).map(Box::as_ref)
    }

    pub fn iter(&self) -> impl Iterator<Item = (&u64, &SimEvent)> {
        self.0.iter().map(|(number, event)| (number, event.as_ref()))
    }

    pub fn values(&self) -> impl Iterator<Item = &SimEvent> {
        self.0.values().map(Box::as_ref)
    }

    /// Inserts an event, in place of any other with this number.
    pub fn insert(&mut self, number: u64, event: SimEvent) {
        self.0.insert(number, Box::new(event));
    }

    pub fn remove(&mut self, number: &u64) -> Option<SimEvent> {
        self.0.remove(number).map(|event| *event)
    }

    pub fn pop_first(&mut self) -> Option<SimEvent> {
        self.0.pop_first().map(|(_, event)| *event)
    }

    pub fn retain(&mut self, mut keeps: impl FnMut(&SimEvent) -> bool) {
        self.0.retain(|_, event| keeps(event));
    }
}
