//! A bounded cache of the reasons for this epoch's unlogged rollbacks, for clients that ask later. A rollback with no
//! entry was requested by the application, or its entry was evicted.

use std::collections::{BTreeMap, VecDeque};

use handfast_protocol::{GlobalId, RollbackReason};

use crate::limits::REASONS_KEPT_MAX;

#[derive(Debug, Clone, Default)]
pub(super) struct Reasons {
    by_id: BTreeMap<GlobalId, RollbackReason>,
    oldest_first: VecDeque<GlobalId>,
}

impl Reasons {
    pub fn remember(&mut self, id: GlobalId, reason: RollbackReason) {
        if self.has(id) {
            return;
        }
        if self.oldest_first.len() == REASONS_KEPT_MAX
            && let Some(oldest) = self.oldest_first.pop_front()
        {
            self.by_id.remove(&oldest);
        }
        self.by_id.insert(id, reason);
        self.oldest_first.push_back(id);
    }

    pub fn has(&self, id: GlobalId) -> bool {
        self.by_id.contains_key(&id)
    }

    pub fn of(&self, id: GlobalId) -> RollbackReason {
        self.by_id.get(&id).cloned().unwrap_or(RollbackReason::Requested)
    }
}
