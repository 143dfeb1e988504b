//! The steps that make a server match a file, and their execution.

use std::collections::BTreeSet;
use std::panic::resume_unwind;

use handfast_client::{Handfast, RefusalCode, RequestError};
use handfast_json::ChangeRecord;
use handfast_protocol::QueueName;
use handfast_protocol::limits::{CONFIGURE_BYTES_MAX, CONFIGURE_CHANGES_MAX};
use tokio::sync::Semaphore;
use tokio::task::spawn_blocking;

use crate::difference::Comparison;
use crate::model::Definitions;
use crate::order::Mode;
use crate::request::Request;
use crate::{DefinitionsError, Invalid, server};

const TOO_OLD: &str = "this server is too old for that; upgrade it, or use the handfast command of its version";

/// Parsing can take a hundred times a file's size in memory, so a server parses one file at a time.
static PARSING: Semaphore = Semaphore::const_new(1);

/// The difference between a file and a server at one moment.
#[derive(Debug)]
pub struct Plan {
    steps: Vec<Step>,
    /// The line of a user who has a `key-file`. Such a file can only be previewed.
    key_file: Option<usize>,
    /// An older server makes one change at a time.
    can_combine: bool,
    /// The file, if the server is too old to name the caller. Only a second comparison then finds the permissions that
    /// the caller has got by creating queues.
    again: Option<Definitions>,
}

#[derive(Debug)]
pub(crate) struct Step {
    pub changes: Vec<ChangeRecord>,
    pub request: Request,
}

impl Plan {
    /// Checks the file, and compares it with the server. This changes nothing.
    pub async fn new(client: &Handfast, file: &[u8]) -> Result<Plan, DefinitionsError> {
        // This is what a failed export leaves behind.
        if file.trim_ascii().is_empty() {
            return Err(Invalid { line: 1, reason: "the file is empty".to_owned() }.into());
        }
        let (turn, bytes) = (PARSING.acquire().await, file.to_vec());
        // The work goes on if the caller is cancelled, so it keeps the turn.
        let file = off_thread(move || {
            let _turn = turn;
            Definitions::parse(&bytes)
        })
        .await?;
        Plan::of(client, file).await
    }

    /// Compares a file that is parsed already with the server.
    pub async fn of(client: &Handfast, file: Definitions) -> Result<Plan, DefinitionsError> {
        let can_combine = client.can_configure().await?;
        let server = server::read_for(client, &file).await?;
        off_thread(move || {
            let comparison = Comparison { file: &file, server: &server };
            comparison.check()?;
            let key_file = file.users.values().find(|user| user.key_file.is_some()).map(|user| user.line);
            let steps = steps_of(&comparison, can_combine)?;
            Ok(Plan { steps, key_file, can_combine, again: server.caller.is_none().then_some(file) })
        })
        .await
    }

    /// What [`Plan::apply`] will do, in order. It is empty if the server matches the file.
    pub fn changes(&self) -> Vec<ChangeRecord> {
        self.steps.iter().flat_map(|step| step.changes.clone()).collect()
    }

    /// Lets the server try the changes without making them. The user of a preview need not have their permissions, so
    /// the check ends at the first that it lacks.
    pub async fn check(&self, client: &Handfast) -> Result<(), DefinitionsError> {
        let part @ [_, ..] = self.part(0) else { return Ok(()) };
        send_together(client, part, true).await.or_else(|cause| match cause.code() {
            Some(RefusalCode::AccessDenied | RefusalCode::QueueNotFound) => Ok(()),
            _ => Err(self.error(0, cause)),
        })
    }

    /// Makes the changes together as far as the server can, and stops at the first part that fails.
    pub async fn apply(&self, client: &Handfast) -> Result<(), DefinitionsError> {
        self.run(client).await.map_err(|(_, error)| error)?;
        let creates = |step: &Step| matches!(step.request, Request::CreateQueue(..) | Request::Subscribe { .. });
        let Some(file) = self.again.as_ref().filter(|_| self.steps.iter().any(creates)) else { return Ok(()) };
        Plan::of(client, file.clone()).await?.run(client).await.map_err(|(_, error)| error)
    }

    /// Like [`Plan::apply`], for a caller that tries again by itself. `left` has the steps that the attempt before has
    /// not made. Only those are made, so that a retry undoes no change that somebody has made meanwhile.
    pub async fn attempt(mut self, client: &Handfast, left: &mut Option<Plan>) -> Result<(), DefinitionsError> {
        if let Some(left) = left.take() {
            self.keep(&left);
        }
        let Err((failed, error)) = self.run(client).await else { return Ok(()) };
        *left = Some(Plan { steps: self.steps.split_off(failed), ..self });
        Err(error)
    }

    /// Keeps the steps for the objects of `left`. A queue that one of them creates gets all of its steps.
    fn keep(&mut self, left: &Plan) {
        let is_left = |step: &Step| left.steps.iter().any(|other| other.request.has_object_of(&step.request));
        let created = self.steps.iter().filter(|step| is_left(step)).filter_map(|step| match &step.request {
            Request::CreateQueue(name, _) => Some(name.clone()),
            _ => None,
        });
        let created: Vec<QueueName> = created.collect();
        let subscriptions: BTreeSet<_> = left.steps.iter().flat_map(|step| step.request.subscriptions()).collect();
        let is_due =
            |ends: [&QueueName; 2]| subscriptions.contains(&ends) || ends.iter().any(|it| created.contains(it));
        self.steps.retain_mut(|step| match &mut step.request {
            Request::Permission(Some(queue), _) if created.contains(queue) => true,
            Request::Subscribe { topic, queue, .. } => is_due([topic, queue]),
            Request::SetFilters(all) => {
                all.retain(|(topic, queue, _)| is_due([topic, queue]));
                !all.is_empty()
            }
            _ => is_left(step),
        });
    }

    /// The error has the index of the first step of the part that has failed.
    async fn run(&self, client: &Handfast) -> Result<(), (usize, DefinitionsError)> {
        if let Some(line) = self.key_file {
            let reason = "only `handfast serve --definitions` reads a key-file".to_owned();
            return Err((0, Invalid { line, reason }.into()));
        }
        let mut first = 0;
        while let Some(step) = self.steps.get(first) {
            let part = self.part(first);
            let sent = match part {
                [] => step.request.send_alone(client).await,
                part => send_together(client, part, false).await,
            };
            sent.map_err(|cause| (first, self.error(first, cause)))?;
            first += part.len().max(1);
        }
        Ok(())
    }

    /// The steps from `first` on that the server makes together. It is empty if that step must be sent alone.
    fn part(&self, first: usize) -> &[Step] {
        let rest = &self.steps[first..];
        &rest[..if self.can_combine { fitting(rest) } else { 0 }]
    }

    /// The error of the part that begins with the step `first`.
    fn error(&self, first: usize, cause: RequestError) -> DefinitionsError {
        let refused = match &cause {
            RequestError::Refused(refused) => (1..).zip(&self.steps[first..]).find(|(at, _)| *at == refused.expected),
            _ => None,
        };
        let change = refused.map_or(&self.steps[first], |(_, step)| step).name();
        if first == 0 && refused.is_some() {
            return DefinitionsError::Refused { change, cause };
        }
        let [done, all] = [&self.steps[..first], &self.steps].map(|it| it.iter().map(|step| step.changes.len()).sum());
        DefinitionsError::Stopped { change, done, all, cause }
    }
}

/// In a server, the caller may run on the thread of the state machine, which a large file would stall.
pub(crate) async fn off_thread<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
    match spawn_blocking(work).await.map_err(|error| error.try_into_panic()) {
        Ok(result) => result,
        Err(Ok(panic)) => resume_unwind(panic),
        // The runtime is shutting down, and drops this task too.
        Err(Err(_)) => std::future::pending().await,
    }
}

/// Counts the steps at the beginning that fit into one request. The size of its log entry is an upper estimate.
fn fitting<'a>(steps: impl IntoIterator<Item = &'a Step>) -> usize {
    let (mut count, mut bytes) = (0, 0);
    let fits = |Step { changes, request }: &&Step| {
        let Some(ask) = request.combinable() else { return false };
        let records = request.subscriptions().len().max(1);
        count += records;
        bytes += 400 * records + 4 * ask.encoded_len() + changes.first().map_or(0, |change| change.detail.len());
        count <= CONFIGURE_CHANGES_MAX && bytes <= CONFIGURE_BYTES_MAX
    };
    steps.into_iter().take_while(fits).count()
}

fn steps_of(comparison: &Comparison, can_combine: bool) -> Result<Vec<Step>, DefinitionsError> {
    let steps = comparison.steps(Mode::Whole);
    let combinable = steps.iter().filter(|step| !matches!(step.request, Request::Resource(..)));
    if can_combine && fitting(combinable.clone()) == combinable.count() {
        return Ok(steps);
    }
    let steps = comparison.steps(Mode::InParts);
    if comparison.server.caller.is_none() && steps.iter().any(|step| matches!(step.request, Request::SetFilters(_))) {
        return Err(DefinitionsError::Inseparable(format!("filters must change together, and {TOO_OLD}")));
    }
    let Some([one, other]) = comparison.inseparable(&steps).map(|both| both.map(Step::name)) else { return Ok(steps) };
    let remedy = match can_combine {
        true => format!("one step takes at most {CONFIGURE_CHANGES_MAX} changes; divide the file"),
        false => TOO_OLD.to_owned(),
    };
    Err(DefinitionsError::Inseparable(format!("{one} and {other} must take effect together, and {remedy}")))
}

async fn send_together(client: &Handfast, steps: &[Step], dry_run: bool) -> Result<(), RequestError> {
    client.configure(steps.iter().filter_map(|step| step.request.combinable()).collect(), dry_run).await
}

impl Step {
    fn name(&self) -> String {
        let named = self.changes.first().map(|change| format!("{} {}", change.action, change.object));
        named.unwrap_or_else(|| "a change of permissions".to_owned())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn plan(file: &str, server: &str) -> Plan {
        let [file, server] = [file, server].map(|text| Definitions::parse(text.as_bytes()).unwrap());
        let steps = Comparison { file: &file, server: &server }.steps(Mode::Whole);
        Plan { steps, key_file: None, can_combine: true, again: None }
    }

    #[test]
    fn a_retry_creates_a_deleted_queue_whose_change_is_left_and_no_other() {
        let orders = |attempts: u32| format!("[queues.orders]\nmax-attempts = {attempts}\nowner = 'shop'\n");
        let (user, other) = ("[users.shop]\n", "[queues.other]\n");
        let file = format!("{user}{}{other}", orders(3));
        let left = plan(&file, &format!("{user}{}{other}", orders(2)));
        let mut retry = plan(&file, user);
        retry.keep(&left);
        let requests: Vec<_> = retry.steps.iter().map(|step| &step.request).collect();
        let [Request::CreateQueue(created, _), Request::Permission(Some(owned), _)] = requests[..] else {
            panic!("{requests:?}")
        };
        assert_eq!([created.as_str(), owned.as_str()], ["orders"; 2]);
    }
}
