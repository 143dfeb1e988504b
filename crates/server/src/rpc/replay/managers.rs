//! Involves the queue managers that are registered as resources in the repair of a loss (P230).

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use handfast_protocol::{GlobalId, LostCommits, Resource, ResourceKind, ResourceName};
use handfast_wire::v1::refusal::Code;
use handfast_wire::v1::replay_lost::Step;
use handfast_wire::{Malformed, v1};
use tokio::time::{sleep, timeout};

use super::orphans::OrphanChoice;
use super::part::{Lost, Task};
use super::remotes::exchange_notices;
use super::survey::{Part, Survey};
use super::{Refused, Replay};
use crate::auth::authenticator::Principal;
use crate::limits::{LOSS_REPORTED_EVERY, LOSS_WAIT, LOST_IDS_AT_ONCE};
use crate::rpc::convert;
use crate::rpc::unary::AdminService;

/// Tells other servers of each new loss, so that they hold the messages of its commits. It never returns.
pub async fn report_losses(service: Arc<AdminService>) {
    tokio::join!(tell_managers(&service), Box::pin(exchange_notices(&service)));
}

async fn tell_managers(service: &AdminService) {
    let (principal, mut told) = (Principal::own(), BTreeMap::<(ResourceName, ResourceName), LostCommits>::new());
    loop {
        sleep(LOSS_REPORTED_EVERY).await;
        let views = service.views().await.unwrap_or_default();
        let managers = views.iter().map(|view| &view.resource).filter(|it| it.kind == ResourceKind::Service);
        let losses = views.iter().filter_map(|view| Some((&view.resource.name, view.lost?)));
        let pairs = losses.flat_map(|(name, lost)| managers.clone().map(move |manager| (name, lost, manager)));
        let (principal, before) = (&principal, &told);
        let calls = Vec::from_iter(pairs.map(|(name, lost, manager)| async move {
            let (key, replay) = ((name.clone(), manager.name.clone()), Replay { service, name, principal });
            // A hanging queue manager must not keep the others from hearing of the next loss.
            let is_told = before.get(&key) == Some(&lost)
                || timeout(LOSS_WAIT, replay.tell_reported(manager)).await.is_ok_and(|told| told.is_ok());
            is_told.then_some((key, lost))
        }));
        told = join_all(calls).await.into_iter().flatten().collect();
    }
}

fn encode(ids: &[GlobalId]) -> Vec<Bytes> {
    ids.iter().map(|id| id.to_bytes().to_vec().into()).collect()
}

impl Replay<'_> {
    /// The services that may be queue managers.
    pub(super) async fn managers(&self) -> Result<Vec<Resource>, Refused> {
        let resources = self.service.views().await?.into_iter().map(|view| view.resource);
        Ok(resources.filter(|resource| resource.kind == ResourceKind::Service).collect())
    }

    /// Has a queue manager hold the messages of the reported commits, without asking the database.
    pub(super) async fn tell_reported(&self, manager: &Resource) -> Result<(), Refused> {
        let (mut ids, mut first) = (Vec::new(), 0);
        // A loss beyond the history has no pages.
        let none_if_too_old = |refused: Refused| match &refused.answer {
            Some(v1::reply::Answer::Refusal(refusal)) if refusal.code() == Code::Invalid => Ok(None),
            _ => Err(refused),
        };
        while let Some(page) = self.page(first).await.or_else(none_if_too_old)? {
            ids.extend(page.commits.iter().map(|commit| commit.id));
            first = page.next;
        }
        self.tell_ids(manager, &ids, &[]).await
    }

    pub(super) async fn tell(&self, manager: &Resource, lost: &Lost) -> Result<(), Refused> {
        let kept = Vec::from_iter(lost.pages.iter().flat_map(|page| page.kept.iter().copied()));
        self.tell_ids(manager, &Vec::from_iter(lost.commits().map(|commit| commit.id)), &kept).await
    }

    async fn tell_ids(&self, manager: &Resource, lost: &[GlobalId], kept: &[GlobalId]) -> Result<(), Refused> {
        for ids in lost.chunks(LOST_IDS_AT_ONCE) {
            self.ask_manager(manager, v1::RepairLoss { lost: encode(ids), ..v1::RepairLoss::default() }).await?;
        }
        for ids in kept.chunks(LOST_IDS_AT_ONCE) {
            self.ask_manager(manager, v1::RepairLoss { kept: encode(ids), ..v1::RepairLoss::default() }).await?;
        }
        Ok(())
    }

    /// Gives every server the same task.
    pub(super) async fn ask_all(
        &self,
        lost: &Lost,
        managers: Vec<Resource>,
        task: Task<'_>,
    ) -> Result<Survey, Refused> {
        let mut parts = Vec::from_iter(self.ask_one(lost, None, task).await?);
        for manager in managers {
            parts.extend(self.ask_one(lost, Some(manager), task).await?);
        }
        Ok(Survey { parts })
    }

    /// Like [`Self::ask_all`], but asks again if what one server has changes the causes of another's orphans.
    pub(super) async fn survey(&self, lost: &Lost, managers: Vec<Resource>, task: Task<'_>) -> Result<Survey, Refused> {
        let survey = self.ask_all(lost, managers, task).await?;
        match survey.parts.iter().any(|part| !survey.received_elsewhere(part).is_empty()) {
            true => self.carry_out(lost, &survey, task.step, task.choice).await,
            false => Ok(survey),
        }
    }

    /// Has the servers of a survey carry out a step.
    pub(super) async fn carry_out(
        &self,
        lost: &Lost,
        before: &Survey,
        step: Step,
        choice: &OrphanChoice,
    ) -> Result<Survey, Refused> {
        let ids = choice.ids.as_ref().filter(|_| matches!(step, Step::Deliver | Step::Discard));
        if let Some(id) = ids.and_then(|ids| before.first_unnamed(ids)) {
            let name = self.name;
            let text = format!("nothing was decided, because {id} is no orphan; see: handfast resource orphans {name}");
            return Err(Box::new(convert::refused(Code::NotFound, text)));
        }
        let mut parts = Vec::new();
        for part in &before.parts {
            let (received_elsewhere, awaits_replay) = (&before.received_elsewhere(part), before.awaits_replay());
            let task = Task { step, choice, received_elsewhere, awaits_replay };
            parts.extend(self.ask_one(lost, part.manager.clone(), task).await?);
        }
        Ok(Survey { parts })
    }

    async fn ask_one(&self, lost: &Lost, manager: Option<Resource>, task: Task<'_>) -> Result<Option<Part>, Refused> {
        let Some(resource) = &manager else { return Ok(Some(Part { manager, answer: self.part(lost, task).await? })) };
        let Task { step, choice: OrphanChoice { ids, without_replay }, received_elsewhere, awaits_replay } = task;
        let replay = v1::ReplayLost {
            step: step.into(),
            orphans: ids.iter().flatten().cloned().collect(),
            all_orphans: ids.is_none(),
            without_replay: *without_replay,
            ..v1::ReplayLost::default()
        };
        let age = lost.since().map_or(Duration::ZERO, |since| lost.now.since(since)) + lost.found_at.elapsed();
        let (replay, age_ms, received_elsewhere) = (Some(replay), age.as_millis() as u64, encode(received_elsewhere));
        let request = v1::RepairLoss { replay, age_ms, received_elsewhere, awaits_replay, ..v1::RepairLoss::default() };
        Ok(self.ask_manager(resource, request).await?.map(|answer| Part { manager, answer }))
    }

    /// Returns `None` if the service is no queue manager.
    async fn ask_manager(
        &self,
        manager: &Resource,
        mut request: v1::RepairLoss,
    ) -> Result<Option<v1::LossPart>, Refused> {
        let identity = self.service.coordinator_identity().await?;
        request.coordinator = identity.coordinator.0.as_bytes().to_vec().into();
        request.replay.get_or_insert_default().name = self.name.to_string();
        let cause = match self.service.drivers.repair_loss(manager, identity, request).await {
            Ok(None) => return Ok(None),
            // A queue manager that has yet to be upgraded has no records of its commits.
            Ok(Some(reply)) if reply == convert::malformed(&Malformed::Missing("ask")) => {
                return Ok(Some(v1::LossPart { has_gap: true, ..v1::LossPart::default() }));
            }
            Ok(Some(reply)) => match reply.answer {
                Some(v1::reply::Answer::LossPart(part)) => return Ok(Some(part)),
                Some(v1::reply::Answer::Refusal(refusal)) => refusal.text,
                _ => "its response is not understood".to_owned(),
            },
            Err(failure) => failure.to_string(),
        };
        let text =
            format!("{} may have messages of the lost commits; repeat this when it answers: {cause}", manager.name);
        Err(Box::new(convert::refused(Code::Resource, text)))
    }
}
