//! Lists the orphans of a database, and carries out an operator's decision about them (P216, Q81).

use std::collections::BTreeSet;

use handfast_protocol::Timestamp;
use handfast_queue::leader::limits::MOVE_BATCH;
use handfast_queue::leader::{self, GonePage, HeldMessage, HeldPage, ReplayRequest};
use handfast_queue::orphans::{Cause, Decision, ReplayPlan};
use handfast_queue::replay::ReplayCommand;
use handfast_wire::v1;

use super::part::Lost;
use super::tally::Tally;
use super::{Refused, Replay};
use crate::limits::ORPHANS_LISTED_MAX;

/// The orphans that a request is about.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct OrphanChoice {
    /// `None` for all that need no decision of their own.
    pub ids: Option<BTreeSet<String>>,
    /// Whether the messages of all lost commits count as orphans.
    pub without_replay: bool,
}

impl OrphanChoice {
    pub(super) fn among<'a>(
        &self,
        held: &'a [HeldMessage],
        plan: &ReplayPlan,
        decision: Decision,
    ) -> Vec<&'a HeldMessage> {
        match self.ids {
            Some(_) => self.named(held, plan).collect(),
            None => held.iter().filter(|it| plan.is_decided_with_all(it, decision)).collect(),
        }
    }

    pub(super) fn named<'a>(
        &self,
        held: &'a [HeldMessage],
        plan: &ReplayPlan,
    ) -> impl Iterator<Item = &'a HeldMessage> {
        let is_named = move |it: &HeldMessage| self.ids.as_ref().is_some_and(|ids| ids.contains(&it.id.to_string()));
        held.iter().filter(move |it| plan.cause(it).is_some() && is_named(it))
    }
}

impl Replay<'_> {
    pub(super) async fn decide(&self, messages: &[&HeldMessage], decision: Decision) -> Result<(), Refused> {
        for places in Vec::from_iter(messages.iter().filter_map(|message| message.place)).chunks(MOVE_BATCH) {
            self.change(ReplayCommand::Decide { resource: self.name.clone(), messages: places.to_vec(), decision })
                .await?;
        }
        for ids in Vec::from_iter(messages.iter().filter_map(|message| message.tombstone)).chunks(MOVE_BATCH) {
            self.change(ReplayCommand::DecideGone { resource: self.name.clone(), messages: ids.to_vec(), decision })
                .await?;
        }
        let gone =
            messages.iter().filter(|it| it.place.is_none() && it.tombstone.is_none()).filter_map(|it| it.sent.id());
        for sends in Vec::from_iter(gone).chunks(MOVE_BATCH) {
            self.change(ReplayCommand::Accept { resource: self.name.clone(), sends: sends.to_vec() }).await?;
        }
        Ok(())
    }

    /// All messages whose senders this database has lost. The journals are read from `since` on.
    pub(super) async fn held(&self, since: Option<Timestamp>) -> Result<Vec<HeldMessage>, Refused> {
        let (mut held, mut after) = (Vec::new(), None);
        loop {
            let find = ReplayRequest::FindHeld { resource: self.name.clone(), since, after };
            let page = self.find_held(find).await?;
            held.extend(page.messages);
            after = page.next;
            if after.is_none() {
                return Ok(held);
            }
        }
    }

    /// The results of a whole search through the tombstones.
    pub(super) async fn gone(&self) -> Result<GonePage, Refused> {
        let mut all = GonePage::default();
        loop {
            let find = ReplayRequest::FindGone { resource: self.name.clone(), after: all.next };
            let leader::Response::GonePage(page) = self.ask_queues(find).await? else { unreachable!("it asked that") };
            all.messages.extend(page.messages);
            all.unnoticed.extend(page.unnoticed);
            all.next = page.next;
            if all.next.is_none() {
                return Ok(all);
            }
        }
    }

    /// The held messages, and the orphans that no queue or journal has any more.
    pub(super) async fn held_or_gone(&self, lost: &Lost, tally: &Tally) -> Result<Vec<HeldMessage>, Refused> {
        let mut held = self.held(lost.since()).await?;
        // A message that waits in an outgoing queue has a tombstone already.
        let placed = BTreeSet::from_iter(held.iter().map(|message| message.id));
        let gone = self.gone().await?.messages.into_iter();
        held.extend(gone.filter(|it| tally.plan.cause(it).is_some() && !placed.contains(&it.id)));
        let mut listed = BTreeSet::from_iter(held.iter().map(|message| message.sent.id()));
        let is_gone = |sent: &&HeldMessage| tally.plan.cause(sent).is_some() && listed.insert(sent.sent.id());
        held.extend(tally.sent.iter().filter(is_gone).cloned());
        Ok(held)
    }

    pub(super) async fn find_held(&self, request: ReplayRequest) -> Result<HeldPage, Refused> {
        let leader::Response::HeldPage(page) = self.ask_queues(request).await? else { unreachable!("it asked that") };
        Ok(page)
    }
}

/// Adds the held messages to a report.
pub(super) fn list(held: &[HeldMessage], plan: &ReplayPlan, report: &mut v1::LossReport) {
    let orphans = held.iter().filter_map(|message| Some((message, plan.cause(message)?)));
    report.orphan_count = orphans.clone().count() as u64;
    report.awaiting_replay = held.len() as u64 - report.orphan_count;
    report.withheld += orphans.clone().filter(|(message, _)| message.is_returned).count() as u64;
    report.orphans = orphans.take(ORPHANS_LISTED_MAX).map(encode).collect();
}

fn encode((message, cause): (&HeldMessage, Cause)) -> v1::Orphan {
    let state = match message.place {
        _ if message.is_forwarded => "forwarded",
        None => "gone",
        Some(_) if message.is_consumer_lost => "unreplayed",
        Some(_) if message.has_effect() => "consumed",
        Some(_) => "waiting",
    };
    v1::Orphan {
        id: message.id.to_string(),
        queue: message.queue.to_string(),
        label: message.label.clone(),
        state: state.to_owned(),
        cause: cause.name().to_owned(),
        sender: message.sender.to_string(),
        sent_at_ms: message.sent_at.0,
    }
}
