//! Clients speak in dates, and the cores in the log's time. Once a repair has separated the two, requests and responses
//! are converted here (P109).

use handfast_coordinator as coordinator;
use handfast_directory as directory;
use handfast_forwarder::Phase;
use handfast_protocol::Timestamp;
use handfast_queue::Refused;
use handfast_queue::leader::{self as queues, Blocked, QueueView, Received, RequestRefused};

use super::Calendar;
use crate::audit::AuditRequest;
use crate::event::Action;
use crate::inspection::Inspected;
use crate::remotes::RemoteResponse;
use crate::request::{ForeignState, Refusal, Request, Response};

impl Calendar {
    /// A delivery time stays a date until its message is built, because the digest of an idempotent send covers it.
    #[cold]
    pub(crate) fn convert_request(&self, request: &mut Request) {
        let dates = match request {
            Request::Queue(queues::Request::MoveQueue { since, before, .. }) => [since, before],
            Request::Queue(queues::Request::Replay(request)) => match &mut **request {
                queues::ReplayRequest::Find { since, before, .. }
                | queues::ReplayRequest::FindSent { since, before, .. } => [since, before],
                queues::ReplayRequest::FindHeld { since, .. } => [since, &mut None],
                _ => return,
            },
            Request::Audit(request) => match &mut **request {
                AuditRequest::Read(filter) => [&mut filter.since, &mut filter.until],
                AuditRequest::Record(_) => return,
            },
            _ => return,
        };
        dates.into_iter().flatten().for_each(|date| *date = self.time(*date));
    }

    #[cold]
    pub(crate) fn convert_actions(&self, actions: &mut [Action]) {
        for action in actions {
            match action {
                Action::Response { response: Ok(response), .. } => self.response(response),
                Action::Response {
                    response: Err(Refusal::Queue(RequestRefused::Refused(Refused::IdUsed { at, .. }))),
                    ..
                } => self.convert([at]),
                Action::Audited(record) => self.convert([&mut record.at]),
                _ => {}
            }
        }
    }

    fn convert<'a>(&self, times: impl IntoIterator<Item = &'a mut Timestamp>) {
        times.into_iter().for_each(|time| *time = self.date(*time));
    }

    fn response(&self, response: &mut Response) {
        match response {
            Response::Queue(response) => self.of_queues(response),
            Response::Coordinator(response) => self.of_coordinator(response),
            Response::Inspected(inspected) => self.inspected(inspected),
            Response::Begun { deadline, received, .. } => {
                self.convert([deadline]);
                self.message(received);
            }
            Response::BegunMany { deadline, received, .. } => {
                self.convert([deadline]);
                received.iter_mut().for_each(|received| self.message(received));
            }
            Response::BegunAhead(all) => {
                for begun in all {
                    self.convert([&mut begun.deadline]);
                    begun.received.iter_mut().for_each(|received| self.message(received));
                }
            }
            Response::Foreign(branches) => {
                for branch in branches {
                    self.convert([&mut branch.since]);
                    if let ForeignState::Unprepared { deadline, .. } = &mut branch.state {
                        self.convert([deadline]);
                    }
                }
            }
            Response::Remote(RemoteResponse::Remotes(remotes)) => {
                for line in remotes.iter_mut().map(|remote| &mut remote.line) {
                    self.convert(line.events.iter_mut().map(|(at, _)| at).chain(&mut line.last_answer));
                    if let Phase::Away(next) = &mut line.phase {
                        self.convert([next]);
                    }
                }
            }
            Response::Audit(page) => self.convert(page.records.iter_mut().map(|record| &mut record.at)),
            Response::Directory(response) => {
                if let directory::Response::Invited { ends } = &mut **response {
                    self.convert([ends]);
                }
            }
            // The views of keys have dates already, because some come from other machines.
            Response::Access(_)
            | Response::Delayed(_)
            | Response::Attached(_)
            | Response::Recovered(_)
            | Response::Subscriptions { .. }
            | Response::Remote(_)
            | Response::Configured(_)
            | Response::SentRows(_)
            | Response::Recorded => {}
        }
    }

    fn of_queues(&self, response: &mut queues::Response) {
        use queues::Response;
        match response {
            Response::Queues(page) | Response::Found { page, .. } => page.iter_mut().for_each(|view| self.queue(view)),
            Response::Queue(view) => self.queue(view),
            Response::Received(received) => self.message(received),
            Response::ReceivedMany(all) | Response::Peeked(all) => all.iter_mut().for_each(|one| self.message(one)),
            Response::Keys { keys, .. } => {
                for key in keys {
                    self.convert([&mut key.since]);
                    if let Some(Blocked::Retry(at)) = &mut key.blocked {
                        self.convert([at]);
                    }
                }
            }
            Response::HeldPage(page) => self.convert(page.messages.iter_mut().map(|held| &mut held.sent_at)),
            Response::GonePage(page) => self.convert(page.messages.iter_mut().map(|held| &mut held.sent_at)),
            Response::Stalls(stalls) => self.convert(stalls.iter_mut().map(|stall| &mut stall.since)),
            Response::Groups { groups, .. } => {
                self.convert(groups.iter_mut().flat_map(|(_, group, ..)| [&mut group.first_at, &mut group.last_at]));
            }
            _ => {}
        }
    }

    fn of_coordinator(&self, response: &mut coordinator::Response) {
        let transaction = |view: &mut coordinator::TransactionView| {
            self.convert(view.steps.iter_mut().map(|step| &mut step.at).chain(&mut view.began_at));
        };
        let page = |page: &mut coordinator::state::LostPage| {
            let commits = page.commits.iter_mut().flat_map(|commit| [&mut commit.from, &mut commit.to]);
            self.convert(commits.chain([&mut page.from, &mut page.to]));
        };
        match response {
            coordinator::Response::Begun { deadline, .. } => self.convert([deadline]),
            coordinator::Response::Lost(Some(lost)) => page(lost),
            coordinator::Response::Loss(view) => view.branches.iter_mut().for_each(page),
            coordinator::Response::Transactions(views) => views.iter_mut().for_each(transaction),
            coordinator::Response::Transaction(view) => transaction(view),
            _ => {}
        }
    }

    fn inspected(&self, inspected: &mut Inspected) {
        match inspected {
            Inspected::Activity(all) => {
                for one in all {
                    self.convert(one.transactions.iter_mut().map(|open| &mut open.began_at).chain(&mut one.held_since));
                }
            }
            Inspected::Held { page, .. } => self.convert(page.iter_mut().map(|held| &mut held.since)),
            Inspected::Messages(found) => found.messages.iter_mut().for_each(|one| self.message(one)),
            Inspected::Queues(views) => views.iter_mut().for_each(|view| self.queue(view)),
            Inspected::Consumers(_) | Inspected::LongestHold { .. } => {}
        }
    }

    fn queue(&self, view: &mut QueueView) {
        self.convert([&mut view.created_at, &mut view.modified_at].into_iter().chain(&mut view.oldest));
        self.convert(view.retrying.as_mut().and_then(|retrying| retrying.1.next_try_at.as_mut()));
    }

    fn message(&self, Received { message, deliver_at, due_date, journaled, retry, .. }: &mut Received) {
        self.convert([&mut message.sent_at, &mut message.arrived_at].into_iter().chain(deliver_at.as_mut()));
        *deliver_at = due_date.or(*deliver_at);
        self.convert(message.dead_letter.as_mut().map(|dead| &mut dead.dead_at));
        self.convert(journaled.as_mut().map(|(at, _)| at));
        self.convert(retry.as_mut().and_then(|retry| retry.next_try_at.as_mut()));
    }
}
