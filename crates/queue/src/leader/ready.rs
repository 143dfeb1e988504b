//! The cache of ready windows for queues in use, with limits across all queues (G7). A queue without readers has no
//! window.

use std::collections::{BTreeMap, BTreeSet};

use super::Sizes;
use super::limits::WINDOWS_MAX;
use super::window::{Reading, Window, WindowEntry};
use crate::{MessageKey, QueueId, Status, StoredMessage};

#[derive(Debug, Clone)]
pub(super) struct Ready {
    sizes: Sizes,
    windows: BTreeMap<QueueId, Held>,
    /// Windows without waiting receives, least recently used first.
    occupied: BTreeSet<(u64, QueueId)>,
    uses: u64,
    /// The total size of the messages that all windows cache.
    cached: usize,
}

#[derive(Debug, Clone)]
struct Held {
    window: Window,
    /// The window's key in `resting`, or `None` while a receive is waiting.
    rests: Option<u64>,
}

impl Ready {
    pub fn new(sizes: Sizes) -> Ready {
        Ready { sizes, windows: BTreeMap::new(), occupied: BTreeSet::new(), uses: 0, cached: 0 }
    }

    /// Runs `work` on a queue's window, creating the window if needed.
    pub fn edit<T>(&mut self, queue: QueueId, work: impl FnOnce(&mut Window) -> T) -> T {
        let fresh = || Held { window: Window::new(&self.sizes), rests: None };
        let window = &mut self.windows.entry(queue).or_insert_with(fresh).window;
        let before = window.cached();
        let done = work(window);
        self.cached = self.cached - before + window.cached();
        done
    }

    /// Runs `work` on a queue's window, if it has one.
    pub fn touch(&mut self, queue: QueueId, work: impl FnOnce(&mut Window)) {
        if self.windows.contains_key(&queue) {
            self.edit(queue, work);
        }
    }

    pub fn get(&self, queue: QueueId) -> Option<&Window> {
        self.windows.get(&queue).map(|held| &held.window)
    }

    /// Adds a message that was unlocked.
    pub fn insert(&mut self, key: MessageKey, entry: WindowEntry) {
        self.touch(key.queue, |window| window.insert(key, entry));
    }

    /// Returns the entry for a message that a refill has read. It keeps the message if the windows have room for it.
    pub fn entry_for(&self, message: StoredMessage, status: Status) -> WindowEntry {
        let reading = Reading { message, status };
        let fits = self.cached + reading.bytes() <= self.sizes.ready_bytes_max;
        if fits { WindowEntry::Read(Box::new(reading)) } else { WindowEntry::Unread }
    }

    /// Marks the window as evictable, because no receive is waiting on the queue.
    pub fn rest(&mut self, queue: QueueId) {
        let Some(held) = self.windows.get_mut(&queue) else { return };
        self.uses += 1;
        if let Some(before) = held.rests.replace(self.uses) {
            self.occupied.remove(&(before, queue));
        }
        self.occupied.insert((self.uses, queue));
        if self.occupied.len() > WINDOWS_MAX {
            let (_, idle) = self.occupied.first().copied().expect("it is over its limit");
            self.drop_window(idle);
        }
    }

    /// Protects the window from eviction while a receive is waiting on the queue.
    pub fn pin(&mut self, queue: QueueId) {
        let Some(held) = self.windows.get_mut(&queue) else { return };
        if let Some(before) = held.rests.take() {
            self.occupied.remove(&(before, queue));
        }
    }

    /// Drops the queue's window, so that the next search starts at the head.
    pub fn drop_window(&mut self, queue: QueueId) {
        let Some(held) = self.windows.remove(&queue) else { return };
        self.cached -= held.window.cached();
        if let Some(place) = held.rests {
            self.occupied.remove(&(place, queue));
        }
    }

    pub fn windows(&self) -> impl Iterator<Item = (QueueId, &Window)> {
        self.windows.iter().map(|(queue, held)| (*queue, &held.window))
    }

    pub fn cached(&self) -> usize {
        self.cached
    }
}
