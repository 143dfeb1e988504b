//! The steps that make a server match a file, and their execution.

use std::collections::BTreeSet;
use std::panic::resume_unwind;

use handfast_client::{Handfast, NewResource, PublicKey, RemoteOptions, RequestError};
use handfast_json::ChangeRecord;
use handfast_protocol::{EncodedKey, Filter, QueueName, RemoteName, ResourceName, Rights, Settings, UserName};
use tokio::sync::Semaphore;
use tokio::task::spawn_blocking;

use crate::difference::{AccessChange, Comparison, access_changes};
use crate::model::{Access, Definitions, Remote, Resource};
use crate::{DefinitionsError, Invalid, server};

/// Parsing can take a hundred times a file's size in memory, so a server parses one file at a time.
static PARSING: Semaphore = Semaphore::const_new(1);

/// The difference between a file and a server at one moment.
#[derive(Debug)]
pub struct Plan {
    steps: Vec<Step>,
    /// The line of a user who has a `key-file`. Such a file can only be previewed.
    key_file: Option<usize>,
}

#[derive(Debug)]
pub(crate) struct Step {
    pub changes: Vec<ChangeRecord>,
    pub request: Request,
}

#[derive(Debug, PartialEq)]
pub(crate) enum SubscriptionChange {
    OnDemand,
    Add(Filter),
    Replace(Filter),
    Remove(Filter),
}

#[derive(Debug, PartialEq)]
pub(crate) enum Request {
    AddUser(UserName),
    AddGroup(UserName),
    Membership {
        user: UserName,
        group: UserName,
        joins: bool,
    },
    Certificate {
        subject: String,
        user: Option<UserName>,
    },
    SigningKey(UserName, EncodedKey),
    Remote(RemoteName, Remote),
    RemoteUser(RemoteName, Remote),
    CreateQueue(QueueName, Settings),
    SetQueue(QueueName, Settings),
    SetDeadLetter(QueueName, Settings),
    /// Replaces the [interim](crate::interim) settings.
    FinishQueue(QueueName, Settings),
    Subscription {
        topic: QueueName,
        queue: QueueName,
        change: SubscriptionChange,
    },
    /// Each topic and subscriber with its filters.
    SetFilters(Vec<(QueueName, QueueName, BTreeSet<Filter>)>),
    Permission(Option<QueueName>, AccessChange),
    /// The permissions are compared again at this step, because creating a queue or the first user grants some.
    Access(Option<QueueName>, Access),
    Resource(ResourceName, Resource),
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
        let server = server::read_for(client, &file).await?;
        off_thread(move || {
            let comparison = Comparison { file: &file, server: &server };
            comparison.check()?;
            let key_file = file.users.values().find(|user| user.key_file.is_some()).map(|user| user.line);
            Ok(Plan { steps: comparison.steps(), key_file })
        })
        .await
    }

    /// What [`Plan::apply`] will do, in order. It is empty if the server matches the file.
    pub fn changes(&self) -> Vec<ChangeRecord> {
        self.steps.iter().flat_map(|step| step.changes.clone()).collect()
    }

    /// Makes the changes one by one, and stops at the first that fails.
    pub async fn apply(&self, client: &Handfast) -> Result<(), DefinitionsError> {
        self.run(client).await.map_err(|(_, error)| error)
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
            Request::Access(Some(queue), _) if created.contains(queue) => true,
            Request::Subscription { topic, queue, .. } => is_due([topic, queue]),
            Request::SetFilters(all) => {
                all.retain(|(topic, queue, _)| is_due([topic, queue]));
                !all.is_empty()
            }
            _ => is_left(step),
        });
    }

    /// The error has the index of the step that has failed.
    async fn run(&self, client: &Handfast) -> Result<(), (usize, DefinitionsError)> {
        if let Some(line) = self.key_file {
            let reason = "only `handfast serve --definitions` reads a key-file".to_owned();
            return Err((0, Invalid { line, reason }.into()));
        }
        let mut done = 0;
        for (index, Step { changes, request }) in self.steps.iter().enumerate() {
            if let Err(cause) = request.send(client).await {
                let named = changes.first().map(|change| format!("{} {}", change.action, change.object));
                let change = named.unwrap_or_else(|| "a change of permissions".to_owned());
                return Err((index, DefinitionsError::Stopped { change, done, all: self.changes().len(), cause }));
            }
            done += changes.len();
        }
        Ok(())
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

impl Request {
    /// The topic and the subscriber of each subscription that it changes.
    fn subscriptions(&self) -> Vec<[&QueueName; 2]> {
        match self {
            Request::Subscription { topic, queue, .. } => vec![[topic, queue]],
            Request::SetFilters(all) => all.iter().map(|(topic, queue, _)| [topic, queue]).collect(),
            _ => Vec::new(),
        }
    }

    /// The kind of a step depends on what the server has, which can change between two attempts.
    fn has_object_of(&self, other: &Request) -> bool {
        use Request::{Access, CreateQueue, FinishQueue, Permission, Remote, RemoteUser, SetDeadLetter, SetQueue};
        match (self, other) {
            (
                CreateQueue(one, _) | SetQueue(one, _) | SetDeadLetter(one, _) | FinishQueue(one, _),
                CreateQueue(other, _) | SetQueue(other, _) | SetDeadLetter(other, _) | FinishQueue(other, _),
            ) => one == other,
            (Remote(one, _) | RemoteUser(one, _), Remote(other, _) | RemoteUser(other, _)) => one == other,
            (Access(one, _) | Permission(one, _), Access(other, _) | Permission(other, _)) => one == other,
            _ => self == other,
        }
    }

    async fn send(&self, client: &Handfast) -> Result<(), RequestError> {
        match self {
            Request::AddUser(name) => client.add_user_without_key(name.as_str()).await,
            Request::AddGroup(name) => client.add_group(name.as_str()).await,
            Request::Membership { user, group, joins: true } => client.join_group(user.as_str(), group.as_str()).await,
            Request::Membership { user, group, .. } => client.leave_group(user.as_str(), group.as_str()).await,
            Request::Certificate { subject, user } => {
                client.bind_certificate(subject, user.as_ref().map(UserName::as_str)).await
            }
            Request::SigningKey(user, key) => {
                let key = PublicKey::from_der(key.der()).expect("the key was checked when the file was read");
                client.add_signing_key(user.as_str(), &key).await
            }
            Request::Remote(name, Remote { url, user }) | Request::RemoteUser(name, Remote { url, user }) => {
                let options = RemoteOptions::new().url(url).user(user.as_ref().map_or("", UserName::as_str));
                client.add_remote_with(name.as_str(), options).await
            }
            Request::CreateQueue(name, settings) => client.create_queue_with(name.as_str(), settings.clone()).await,
            Request::SetQueue(name, settings)
            | Request::SetDeadLetter(name, settings)
            | Request::FinishQueue(name, settings) => client.set_queue(name.as_str(), settings.clone()).await,
            Request::Subscription { topic, queue, change } => {
                let (topic, queue) = (topic.as_str(), queue.as_str());
                fn conditions(filter: &Filter) -> Vec<&str> {
                    filter.conditions().collect()
                }
                match change {
                    SubscriptionChange::OnDemand => client.subscribe_on_demand(topic, queue).await,
                    SubscriptionChange::Add(filter) => client.subscribe(topic, queue, &conditions(filter)).await,
                    SubscriptionChange::Replace(filter) => client.resubscribe(topic, queue, &conditions(filter)).await,
                    SubscriptionChange::Remove(filter) => client.unsubscribe(topic, queue, &conditions(filter)).await,
                }
            }
            Request::SetFilters(all) => client.set_filters(all).await,
            Request::Permission(queue, change) => change.send(client, queue.as_ref()).await,
            Request::Access(queue, wanted) => {
                let before = server::access_of(client, queue.as_ref()).await?;
                for (_, change) in access_changes(queue.as_ref(), &before, wanted) {
                    change.send(client, queue.as_ref()).await?;
                }
                Ok(())
            }
            Request::Resource(name, Resource { kind, address, foreign_keys }) => {
                let resource = NewResource::new(name.as_str(), *kind, address).foreign_keys(*foreign_keys);
                client.add_resource_with(resource).await.map(drop)
            }
        }
    }
}

impl AccessChange {
    async fn send(&self, client: &Handfast, queue: Option<&QueueName>) -> Result<(), RequestError> {
        let queue = queue.map(QueueName::as_str);
        match self {
            AccessChange::Owner(owner, withheld) => {
                // The caller may need them for the other steps.
                let is_caller = !withheld.is_empty() && client.own_user().await? == owner.as_str();
                let withheld = if is_caller { Rights::NONE } else { *withheld };
                client.set_queue_owner_without(queue.unwrap_or_default(), owner.as_str(), withheld).await
            }
            AccessChange::Grant(to, rights) => client.grant(queue, to.as_str(), *rights, Rights::NONE).await,
            AccessChange::Revoke(from, rights) => client.grant(queue, from.as_str(), Rights::NONE, *rights).await,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn plan(file: &str, server: &str) -> Plan {
        let [file, server] = [file, server].map(|text| Definitions::parse(text.as_bytes()).unwrap());
        Plan { steps: Comparison { file: &file, server: &server }.steps(), key_file: None }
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
        let [Request::CreateQueue(created, _), Request::Access(Some(owned), _)] = requests[..] else {
            panic!("{requests:?}")
        };
        assert_eq!([created.as_str(), owned.as_str()], ["orders"; 2]);
    }
}
