//! Deletes the `committed` marker rows of finished transactions in ranges (P14). Every transaction in a range is final
//! when the range is chosen, so a repeated or late call is harmless. A range is deleted one period after it was chosen,
//! because an abandoned marker query may still be running in the database and must find the row (P12).

use std::collections::BTreeSet;

use handfast_mutants::{Mutant, is};
use handfast_protocol::{GlobalId, ResourceName};

use super::attachment::{AttachState, Attachment};
use super::calls::ResourceCall;
use super::proposals::Pending;
use super::timer::Timer;
use super::{Context, Coordinator};
use crate::limits::MARKERS_PERIOD;
use crate::{CallFailed, CallId, Command, ResourceResponse};

impl Coordinator {
    pub(super) fn clear_markers(&mut self, cx: &mut Context<'_>, name: &ResourceName) {
        let Some(attachment) = self.attachments.get(name) else {
            return;
        };
        // All databases have marker rows. At a last resource they decide the outcome (P12). At the others they
        // distinguish a committed branch from one that was rolled back manually (P7).
        if !attachment.resource.kind.is_database() || attachment.attach_state != AttachState::Attached {
            return;
        }
        self.timers.set(cx.now.after(MARKERS_PERIOD), Timer::Markers(name.clone()));
        if std::mem::take(&mut self.attachments.get_mut(name).expect("it was there above").markers.has_anchors) {
            self.enqueue(cx, name, ResourceCall::ClearAnchors);
        }
        let from = self.uncleared(cx, name);
        let next_range_end = self.sharing(name).filter_map(|other| self.unneeded(cx, &other.resource.name)).min();
        let newest = self.own_id(self.sequence);
        let markers = &mut self.attachments.get_mut(name).expect("it was there above").markers;
        if markers.clearing {
            return self.clear_verified(cx, name);
        }
        let eligible = markers.next_range_end.take().filter(|through| from <= *through);
        let eligible = if is(Mutant::ClearsMarkersEarly) { Some(newest) } else { eligible };
        if markers.due {
            markers.next_range_end = next_range_end;
            // If a needed row limits the range, the rows above it are left for a later range.
            markers.due = next_range_end != Some(newest);
        }
        if let Some(through) = eligible {
            markers.clearing = true;
            markers.unverified = Some((through, CallId(self.last_call)));
        }
        self.clear_verified(cx, name);
    }

    /// Deletes the ranges in this database whose rows have just been verified (P112).
    pub(super) fn clear_verified(&mut self, cx: &mut Context<'_>, name: &ResourceName) {
        let is_verified = |other: &Attachment, after: CallId| {
            cx.state.history(&other.resource.name).is_none()
                || other.verification.as_ref().is_some_and(|verification| verification.complete_at > after)
                || is(Mutant::ClearsUnverified)
                || is(Mutant::ClearsMarkersEarly)
        };
        let ready = self.sharing(name).filter_map(|found| {
            let (through, after) = found.markers.unverified?;
            self.sharing(name).all(|other| is_verified(other, after)).then(|| (found.resource.name.clone(), through))
        });
        for (name, through) in ready.collect::<Vec<_>>() {
            self.attachments.get_mut(&name).expect("it was there above").markers.unverified = None;
            let from = self.uncleared(cx, &name);
            self.enqueue(cx, &name, ResourceCall::Clear { from, through });
        }
    }

    /// Returns the resource, and the other names of its database. A range includes the marker rows of them all.
    fn sharing(&self, name: &ResourceName) -> impl Iterator<Item = &Attachment> {
        let id = self.attachments.get(name).map(|attachment| attachment.resource.id);
        self.attachments
            .values()
            .filter(move |other| other.resource.kind.is_database() && Some(other.resource.id) == id)
    }

    /// Returns the lowest id whose marker row may still exist.
    fn uncleared(&self, cx: &Context<'_>, name: &ResourceName) -> GlobalId {
        let cleared = cx.state.markers_cleared(name).filter(|cleared| self.identity.made(*cleared));
        cleared.map_or(self.lowest(), following)
    }

    /// Returns the highest id up to which marker rows can be deleted. It is below every transaction that may be
    /// unfinished at the resource, that may still enlist it, or whose row is being queried.
    fn unneeded(&self, cx: &Context<'_>, name: &ResourceName) -> Option<GlobalId> {
        let attachment = self.attachments.get(name)?;
        let needed = [&self.unrecorded, &self.kept_markers, &attachment.markers.unended, &attachment.fencing];
        let ours = |ids: &&BTreeSet<GlobalId>| ids.range(self.lowest()..).find(|id| self.identity.made(**id)).copied();
        let needed = needed.iter().filter_map(ours).chain(self.forced(cx, name));
        Some(needed.min().map_or(self.own_id(self.sequence), preceding))
    }

    /// Returns the lowest transaction with a heuristic outcome that awaits an operator, who may want to inspect its
    /// marker row.
    fn forced(&self, cx: &Context<'_>, name: &ResourceName) -> Option<GlobalId> {
        if cx.state.in_doubt_of(name) == 0 {
            return None;
        }
        let waits = |record: &&crate::state::Transaction| self.identity.made(record.id) && record.waits_for(name);
        cx.state.transactions().find(waits).map(|record| record.id)
    }

    /// Returns an id below all ids of this incarnation.
    fn lowest(&self) -> GlobalId {
        GlobalId { epoch: 0, ..self.own_id(0) }
    }

    /// A marker row without its send rows would undo their sends, so they go last (P253). The log does not say which
    /// transactions of earlier epochs had some.
    pub(super) fn clear_send_rows(
        &mut self,
        cx: &mut Context<'_>,
        name: &ResourceName,
        through: GlobalId,
        result: &Result<ResourceResponse, CallFailed>,
    ) {
        let has_earlier_epoch = self.uncleared(cx, name).epoch.max(1) < self.identity.epoch;
        if result.is_ok() && (has_earlier_epoch || self.attachments[name].markers.last_with_rows.is_some()) {
            return self.enqueue(cx, name, ResourceCall::ClearSendRows { through });
        }
        self.clear_markers_completed(cx, name, through, result);
    }

    pub(super) fn clear_markers_completed(
        &mut self,
        cx: &mut Context<'_>,
        name: &ResourceName,
        through: GlobalId,
        result: &Result<ResourceResponse, CallFailed>,
    ) {
        let resource = name.clone();
        match result {
            Ok(_) => {
                let pending = Pending::MarkersCleared { name: name.clone() };
                self.propose(cx.out, Command::MarkersCleared { resource, through }, pending);
            }
            Err(_) => {
                let markers = &mut self.attachments.get_mut(name).expect("the caller found it").markers;
                markers.clearing = false;
                // A range that was chosen meanwhile includes this one.
                markers.next_range_end.get_or_insert(through);
            }
        }
    }

    pub(super) fn markers_cleared(&mut self, name: &ResourceName) {
        if let Some(attachment) = self.attachments.get_mut(name) {
            attachment.markers.clearing = false;
        }
    }
}

/// The lowest id above this one, within its coordinator and incarnation.
fn following(id: GlobalId) -> GlobalId {
    match id.sequence.checked_add(1) {
        Some(sequence) => GlobalId { sequence, ..id },
        None => GlobalId { epoch: id.epoch.saturating_add(1), sequence: 0, ..id },
    }
}

/// The highest id below this one; no id in use has epoch 0.
fn preceding(id: GlobalId) -> GlobalId {
    match id.sequence.checked_sub(1) {
        Some(sequence) => GlobalId { sequence, ..id },
        None => GlobalId { epoch: id.epoch.saturating_sub(1), sequence: u64::MAX, ..id },
    }
}
