//! Replays the commits that a database has lost. It asks the database which of them are still lost, and has each queue
//! manager repair its part (P148, P163, P180, P230).

mod foreign;
mod managers;
mod orphans;
mod part;
mod remotes;
mod repeats;
mod survey;
mod tally;

use handfast_coordinator::state::{Commit, LostPage};
use handfast_coordinator::{self as coordinator, LossView};
use handfast_protocol::{
    MarkerCheck, MarkersFound, QueueName, QueuePart, Resource, ResourceName, ResourceRequest, ResourceResponse, Rights,
};
use handfast_queue::leader;
use handfast_queue::tombstone::held_by_sources;
use handfast_state_machine::{Request, Response};
use handfast_wire::v1;
use handfast_wire::v1::refusal::Code;
use handfast_wire::v1::replay_lost::Step;
use tokio::time::{Instant, sleep, timeout};

use super::convert;
use super::unary::AdminService;
use crate::auth::authenticator::Principal;
use crate::limits::{LOSS_POLL, LOSS_WAIT};
pub use foreign::ForeignLoss;
pub use managers::report_losses;
pub use orphans::OrphanChoice;
use part::{Lost, Page, Task};
use survey::Survey;

type Refused = Box<v1::Reply>;

/// One user's requests about one database. The leader authorizes each of them.
pub(super) struct Replay<'a> {
    pub service: &'a AdminService,
    pub name: &'a ResourceName,
    pub principal: &'a Principal,
}

impl Replay<'_> {
    pub async fn answer(&self, step: Step, force: bool, choice: &OrphanChoice) -> Result<v1::Reply, Refused> {
        self.service.authorize(self.principal, (Rights::NONE, "replay lost commits")).await?;
        let report = match step {
            Step::Preview => self.preview().await?,
            Step::DryRun | Step::Deliver | Step::Discard if choice.without_replay => {
                self.without_replay(step, choice).await?
            }
            Step::DryRun | Step::Run | Step::Deliver | Step::Discard => match self.final_view().await? {
                Ok(view) => self.repair(&view, step, force, choice).await?,
                Err(pending) => v1::LossReport { pending, ..v1::LossReport::default() },
            },
            Step::Progress | Step::Cancel => {
                self.ask_all(&Lost::default(), self.managers().await?, Task::new(step, choice)).await?.merged()
            }
        };
        Ok(v1::Reply { answer: Some(v1::reply::Answer::LossReport(report)) })
    }

    /// Ends the report unless messages are held, and warns of what has not been replayed.
    pub async fn confirm_loss(&self) -> Result<v1::Reply, Refused> {
        self.service.authorize(self.principal, (Rights::SET_PROPERTIES, "change resources")).await?;
        Replay { principal: &Principal::own(), ..*self }.refuse_while_held().await?;
        self.ask(coordinator::Request::ConfirmLoss { name: self.name.clone() }).await?;
        let notes = match timeout(LOSS_WAIT, Replay { principal: &Principal::own(), ..*self }.preview()).await {
            Ok(Ok(report)) => unreplayed(&report),
            _ => vec!["the server cannot tell now whether every message has been replayed".to_owned()],
        };
        let hint = |note| format!("{note}; see: handfast resource replay {} --dry-run", self.name);
        let notes = notes.into_iter().map(hint).collect();
        Ok(v1::Reply { answer: Some(v1::reply::Answer::Done(v1::Done { notes })) })
    }

    /// Removes the resource, unless that would end the report of held messages.
    pub async fn remove_resource(&self) -> Result<v1::Reply, Refused> {
        self.service.authorize(self.principal, (Rights::SET_PROPERTIES, "change resources")).await?;
        Replay { principal: &Principal::own(), ..*self }.refuse_while_held().await?;
        let remove = Request::Coordinator(coordinator::Request::RemoveResource { name: self.name.clone() });
        Ok(self.service.send_request(remove, self.principal).await)
    }

    /// Moves the messages of one journal to any queue. A moved message has left the journal, so a repeated request
    /// continues an interrupted one.
    pub async fn move_lost(
        &self,
        (journal, to): (&QueueName, &QueueName),
        discard_sends: bool,
    ) -> Result<v1::Reply, Refused> {
        let expected = journal.whole().with(QueuePart::Journal);
        if *journal != expected {
            let text = format!("only a journal has the messages of lost commits; move them from {expected}");
            return Err(Box::new(convert::refused(Code::Invalid, text)));
        }
        let (mut total, mut first) = (v1::Moved::default(), 0);
        while let Some(page) = self.page(first).await? {
            first = page.next;
            let moves = Request::Queue(leader::Request::MoveQueue {
                name: journal.clone(),
                to: to.clone(),
                count: None,
                since: Some(page.from),
                before: Some(page.to),
                received_by: Some(self.still_lost(&page).await?.iter().map(|commit| commit.id).collect()),
                discard_sends,
                within: None,
            });
            if let Response::Queue(leader::Response::Moved { moved, held, .. }) =
                self.service.step(moves, self.principal).await?
            {
                (total.moved, total.held) = (total.moved + moved, total.held.max(held));
            }
        }
        Ok(v1::Reply { answer: Some(v1::reply::Answer::Moved(total)) })
    }

    async fn preview(&self) -> Result<v1::LossReport, Refused> {
        let view = self.view().await?;
        // The console asks for every resource, and the search for held messages reads all queues.
        let is_open = view.reported.is_some() || !view.branches.is_empty();
        let (lost, step) = (self.lost(&view).await?, if is_open { Step::DryRun } else { Step::Preview });
        let managers = if lost.pages.is_empty() { Vec::new() } else { self.managers().await? };
        let survey = self.survey(&lost, managers, Task::new(step, &OrphanChoice::default())).await?;
        self.report(&view, &lost, &survey).await
    }

    /// Carries out a step, and returns the report from after it. If a run finds that all messages have been consumed
    /// again, and that none is held, it ends the report.
    async fn repair(
        &self,
        view: &LossView,
        step: Step,
        force: bool,
        choice: &OrphanChoice,
    ) -> Result<v1::LossReport, Refused> {
        let lost = self.lost(view).await?;
        let managers = if lost.pages.is_empty() { Vec::new() } else { self.managers().await? };
        // The sends of a heuristic outcome are held only once a loss is reported or a replay begins (P215).
        for manager in managers.iter().filter(|_| step == Step::Run || view.reported.is_some()) {
            self.tell(manager, &lost).await?;
        }
        let before = self.survey(&lost, managers, Task::new(Step::DryRun, choice)).await?;
        if step == Step::Run && !force {
            self.refuse_repeats(view, &lost, &before).await?;
        }
        let after = if step == Step::DryRun { before } else { self.carry_out(&lost, &before, step, choice).await? };
        let mut report = self.report(view, &lost, &after).await?;
        if let Some(loss) = view.reported.clone().filter(|_| step == Step::Run && survey::is_repaired(&report)) {
            let confirm = coordinator::Request::ConfirmReplayed { name: self.name.clone(), loss: Box::new(loss) };
            // Another request may have ended the report meanwhile.
            if let Err(refused) = self.ask(confirm).await
                && self.view().await?.reported.is_some()
            {
                return Err(refused);
            }
            report.reported = false;
        }
        Ok(report)
    }

    /// Lists the messages of all lost commits as orphans, or decides about them. The database is not asked.
    async fn without_replay(&self, step: Step, choice: &OrphanChoice) -> Result<v1::LossReport, Refused> {
        let (view, nothing) = (self.view().await, Lost::default());
        let managers = if view.is_ok() { self.managers().await? } else { Vec::new() };
        for manager in managers.iter().filter(|_| view.as_ref().is_ok_and(|view| view.reported.is_some())) {
            self.tell_reported(manager).await?;
        }
        let mut survey = self.ask_all(&nothing, managers, Task::new(Step::DryRun, choice)).await?;
        // A misspelt name is refused, but the orphans of a removed resource are not.
        if survey.merged().orphan_count == 0 && *self.name != held_by_sources() {
            view?;
        }
        if step != Step::DryRun {
            survey = self.carry_out(&nothing, &survey, step, choice).await?;
        }
        Ok(survey.merged())
    }

    /// Keeps the report of a loss from ending while it is all that tells of held messages.
    async fn refuse_while_held(&self) -> Result<(), Refused> {
        let (name, Some(reported)) = (self.name, self.view().await?.reported) else { return Ok(()) };
        let all = OrphanChoice { ids: None, without_replay: true };
        let text = match self.without_replay(Step::DryRun, &all).await?.orphan_count {
            0 if self.view().await?.reported.is_none_or(|loss| loss == reported) => return Ok(()),
            0 => handfast_coordinator::Refused::LossChanged { name: name.clone() }.to_string(),
            count => format!(
                "messages that the lost commits sent are still held ({count}); replay the commits, or decide about the \
                 messages: handfast resource orphans {name} --no-replay"
            ),
        };
        Err(Box::new(convert::refused(Code::Invalid, text)))
    }

    /// Waits until the report has every commit that the database lacks now. After a while, it returns what it waits for.
    async fn final_view(&self) -> Result<Result<LossView, String>, Refused> {
        let (deadline, mut view) = (Instant::now() + LOSS_WAIT, self.view().await?);
        let (mut unfinished, mut complete_at) = (view.unfinished.clone(), None);
        loop {
            unfinished.retain(|id| view.unfinished.contains(id));
            if unfinished.is_empty() && view.verified_at > *complete_at.get_or_insert(view.now) {
                return Ok(Ok(view));
            }
            if Instant::now() >= deadline {
                let in_doubt = |id| format!("transaction {id} is in doubt; see: handfast transaction list --in-doubt");
                let cause = view.problem.or(unfinished.first().map(in_doubt));
                return Ok(Err(cause.unwrap_or_else(|| "the server is still verifying the database".to_owned())));
            }
            sleep(LOSS_POLL).await;
            view = self.view().await?;
        }
    }

    /// Asks the database which of the reported commits it lacks.
    async fn lost(&self, view: &LossView) -> Result<Lost, Refused> {
        let mut lost = Lost { sources: view.sources.clone(), now: view.time, ..Lost::default() };
        let mut next = (view.reported.is_some() || view.confirmed.is_some()).then_some(0);
        let mut branches = view.branches.iter().cloned();
        loop {
            let listed = if let Some(first) = next { self.page(first).await? } else { None };
            next = listed.as_ref().map(|page| page.next);
            let Some(page) = listed.or_else(|| branches.next()) else { return Ok(lost) };
            let commits = self.still_lost(&page).await?;
            let all = page.commits.iter().map(|commit| commit.id);
            let kept = all.filter(|id| commits.iter().all(|lost| lost.id != *id)).collect();
            lost.pages.push(Page { from: page.from, to: page.to, commits, kept });
        }
    }

    async fn report(&self, view: &LossView, lost: &Lost, survey: &Survey) -> Result<v1::LossReport, Refused> {
        let mut report = survey.report(lost);
        let later = (view.later_commits > 0 && !survey.journaled(lost).is_empty()).then(|| {
            format!(
                "the database has newer commits ({}). The lost messages come after those, also in an ordered queue",
                view.later_commits
            )
        });
        report.warnings.extend(self.repeats(view, lost, survey).await?.into_iter().chain(later));
        report.heuristic = view.branches.iter().flat_map(|page| &page.commits).map(|it| it.id.to_string()).collect();
        Ok(v1::LossReport { reported: view.reported.is_some(), ..report })
    }

    async fn still_lost(&self, page: &LostPage) -> Result<Vec<Commit>, Refused> {
        let markers = self.read_markers(&page.resource, &page.markers).await?;
        Ok(page.still_lost(&markers, &self.read_markers(&page.resource, &page.row).await?))
    }

    async fn read_markers(&self, resource: &Resource, check: &MarkerCheck) -> Result<MarkersFound, Refused> {
        match self.service.drivers.call(resource, ResourceRequest::CheckMarkers(Box::new(check.clone()))).await {
            Ok(ResourceResponse::Checked(found)) => Ok(found),
            Ok(other) => unreachable!("a database's driver has answered a check with {other:?}"),
            Err(failure) => {
                let text = format!("the replay cannot ask which commits are still lost; repeat it later: {failure}");
                Err(Box::new(convert::refused(Code::Resource, text)))
            }
        }
    }

    async fn view(&self) -> Result<LossView, Refused> {
        match self.ask(coordinator::Request::ShowLoss { name: self.name.clone() }).await? {
            coordinator::Response::Loss(view) => Ok(*view),
            other => unreachable!("a loss is not shown by {other:?}"),
        }
    }

    async fn page(&self, first: u64) -> Result<Option<LostPage>, Refused> {
        match self.ask(coordinator::Request::ListLost { name: self.name.clone(), first }).await? {
            coordinator::Response::Lost(page) => Ok(page.map(|page| *page)),
            other => unreachable!("lost commits are not listed by {other:?}"),
        }
    }

    async fn ask(&self, request: coordinator::Request) -> Result<coordinator::Response, Refused> {
        match self.service.step(Request::Coordinator(request), self.principal).await? {
            Response::Coordinator(response) => Ok(response),
            other => unreachable!("the coordinator has answered with {other:?}"),
        }
    }
}

fn unreplayed(report: &v1::LossReport) -> Vec<String> {
    let rows = report.queues.iter().filter(|row| row.replayed < row.lost);
    let each = rows.map(|v1::QueueLoss { queue, lost, replayed, .. }| {
        format!("{} of the {lost} lost messages of queue {queue} have not been replayed", lost - replayed)
    });
    let unknown = report.unknown.iter().filter(|list| list.count > 0);
    each.chain(unknown.map(|list| format!("the messages of {} lost commits are unknown", list.count))).collect()
}
