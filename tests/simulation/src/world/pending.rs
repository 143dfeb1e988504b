//! The events that may happen now.

use std::collections::BTreeMap;

use super::happening::Happening;

/// The events by number, oldest first. Each is in a box, because events are large and the map changes all the time.
#[derive(Debug, Clone, Default)]
pub struct Pending(BTreeMap<u64, Box<Happening>>);

impl Pending {
    pub fn len(&self) -> usize {
        self.0.len()
    }

    pub fn get(&self, number: &u64) -> Option<&Happening> {
        self.0.get(number).map(Box::as_ref)
    }

    pub fn iter(&self) -> impl Iterator<Item = (&u64, &Happening)> {
        self.0.iter().map(|(number, happening)| (number, happening.as_ref()))
    }

    pub fn values(&self) -> impl Iterator<Item = &Happening> {
        self.0.values().map(Box::as_ref)
    }

    /// Inserts an event, in place of any other with this number.
    pub fn insert(&mut self, number: u64, happening: Happening) {
        self.0.insert(number, Box::new(happening));
    }

    pub fn remove(&mut self, number: &u64) -> Option<Happening> {
        self.0.remove(number).map(|happening| *happening)
    }

    pub fn pop_first(&mut self) -> Option<Happening> {
        self.0.pop_first().map(|(_, happening)| *happening)
    }

    pub fn retain(&mut self, mut keeps: impl FnMut(&Happening) -> bool) {
        self.0.retain(|_, happening| keeps(happening));
    }
}
