//! Administrative requests and their results, one module per feature.

use handfast_protocol::{GlobalId, MessageId, Outcome, ResourceKind, Settings, SettingsInForce, Timestamp, Xid};
use handfast_wire::v1::BackedUp;
use handfast_wire::{Malformed, v1};

use crate::body;
use crate::error::{Refused, RequestError};
use crate::handfast::Handfast;
use crate::message::Received;
use crate::new_resource::NewResource;
use crate::outcome::{KnownOutcome, known};
use crate::receive::received;
use crate::session::{Answer, Ask, expect_answer};
use crate::view::{
    BackupView, BranchView, DeadLetterGroups, Finding, GaugeView, QueueView, ResourceView, ServerView, TransactionView,
};

/// The basic settings of a new queue. `None` selects the server's default.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct QueueSettings {
    /// The number of failed attempts after which a message is dead-lettered.
    pub max_attempts: Option<u32>,
    /// The number of abandoned deliveries after which a message is dead-lettered.
    pub max_abandoned: Option<u32>,
}

/// What happens to the messages of a queue that is deleted or purged.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fate {
    Discard,
    DeadLetter,
}

/// The result of moving messages between queues.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct QueueMoved {
    pub moved: u64,
    /// The number of messages that were not moved, usually because a transaction has locked them.
    pub held: u64,
}

/// Replaces the error text if the server is too old for the request. Such a server decodes the request as empty.
pub(crate) fn or_older(error: RequestError, older: &str) -> RequestError {
    match error {
        RequestError::Refused(refused) if refused.text == Malformed::Missing("ask").to_string() => {
            RequestError::Refused(Refused { text: older.to_owned(), ..refused })
        }
        error => error,
    }
}

/// Which transactions to list.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct TransactionFilter {
    /// List only transactions that are waiting for a resource or an operator.
    pub in_doubt: bool,
    /// Start the page after this transaction.
    pub after: Option<GlobalId>,
    /// The maximum number of transactions to list. Zero selects the server's largest page.
    pub limit: u32,
}

/// Whether an operator may resolve a transaction without its database.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Force {
    /// The server checks the database first, and the outcome recorded there takes precedence.
    No,
    /// The database is permanently lost, so the operator's decision applies. The outcome is recorded as heuristic.
    ResourceIsGone,
}

/// The result of an operator's decision.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Resolution {
    outcome: KnownOutcome,
    untold: Vec<BranchView>,
}

impl Resolution {
    pub fn outcome(&self) -> &KnownOutcome {
        &self.outcome
    }

    /// Returns the branches that have not received the decision, because their resource is unreachable or was given up.
    pub fn untold(&self) -> &[BranchView] {
        &self.untold
    }
}

pub(crate) const OLDER_THAN_MOVES: &str = "this server is too old to move messages; upgrade the server";

const OLDER_THAN_GROUPS: &str = "this server is too old for dead-letter groups; upgrade the server";

impl Handfast {
    /// Returns the server's id and, to a client on the same host, its data directory and process id.
    pub async fn server(&self) -> Result<ServerView, RequestError> {
        let answer = self.session.ask(Ask::ShowServer(v1::ShowServer {})).await?;
        let server = expect_answer!(self.session, answer, Server, "show server")?;
        ServerView::try_from(server).map_err(|malformed| self.session.unreadable(malformed))
    }

    /// Returns the server's memory and disk usage with the limits, and statistics of its recovery at startup.
    pub async fn status(&self) -> Result<Vec<GaugeView>, RequestError> {
        let answer = self.session.ask(Ask::ShowStatus(v1::ShowStatus {})).await?;
        let status = expect_answer!(self.session, answer, Status, "show status")?;
        Ok(status.gauges.into_iter().map(GaugeView::from).collect())
    }

    /// Takes an online backup. `directory` is the absolute path of a new or empty directory on the server's host.
    pub async fn back_up(&self, directory: &str) -> Result<BackupView, RequestError> {
        let older =
            "this server is too old for online backups; stop it and copy its data directory, or upgrade the server";
        let answer = self.session.ask(Ask::BackUp(v1::BackUp { directory: directory.to_owned() })).await;
        let answer = answer.map_err(|error| or_older(error, older))?;
        let BackedUp { bytes, up_to_ms } = expect_answer!(self.session, answer, BackedUp, "back up")?;
        Ok(BackupView { bytes, up_to: Timestamp(up_to_ms) })
    }

    /// Returns a login URL for the web console as this client's user. The URL works once and expires after ten minutes.
    pub async fn console(&self) -> Result<String, RequestError> {
        let older = "this server is too old for the console; upgrade the server";
        let answer = self.session.ask(Ask::OpenConsole(v1::OpenConsole {})).await;
        let answer = answer.map_err(|error| or_older(error, older))?;
        expect_answer!(self.session, answer, ConsoleOpened, "open the console").map(|opened| opened.url)
    }

    pub async fn create_queue(&self, name: &str, settings: QueueSettings) -> Result<(), RequestError> {
        let settings = v1::QueueSettings { max_attempts: settings.max_attempts, max_abandoned: settings.max_abandoned };
        self.done(Ask::CreateQueue(v1::CreateQueue { name: name.to_owned(), settings: Some(settings) })).await
    }

    /// Creates a queue. Settings that are not given take their defaults.
    pub async fn create_queue_with(&self, name: &str, settings: Settings) -> Result<(), RequestError> {
        if let Ok(all) = SettingsInForce::default().changed(&settings)
            && all == SettingsInForce::allowing(all.max_attempts, all.max_abandoned)
        {
            // An older server can do this too.
            let (max_attempts, max_abandoned) = (Some(all.max_attempts), Some(all.max_abandoned));
            return self.create_queue(name, QueueSettings { max_attempts, max_abandoned }).await;
        }
        self.change_queue(name, &settings, true).await
    }

    /// Changes the given settings of a queue and leaves the others unchanged.
    pub async fn set_queue(&self, name: &str, settings: Settings) -> Result<(), RequestError> {
        self.change_queue(name, &settings, false).await
    }

    async fn change_queue(&self, name: &str, settings: &Settings, create: bool) -> Result<(), RequestError> {
        let ask = v1::SetQueue { name: name.to_owned(), settings: v1::Setting::all(settings), create };
        let older = "this server is too old for these settings; upgrade the server, or omit them";
        self.done(Ask::SetQueue(ask)).await.map_err(|error| or_older(error, older))
    }

    pub async fn delete_queue(&self, name: &str, fate: Fate) -> Result<(), RequestError> {
        self.delete_queue_and_journal(name, fate, false).await
    }

    /// Deletes a queue and, if `journal` is true, the messages in its journal. Otherwise the request fails unless the
    /// journal is empty.
    pub async fn delete_queue_and_journal(&self, name: &str, fate: Fate, journal: bool) -> Result<(), RequestError> {
        let ask = v1::DeleteQueue { name: name.to_owned(), discard: fate == Fate::Discard, journal };
        self.done(Ask::DeleteQueue(ask)).await
    }

    /// Removes the messages that are currently in the queue, and returns how many were removed.
    pub async fn purge_queue(&self, name: &str, fate: Fate) -> Result<u64, RequestError> {
        let ask = v1::PurgeQueue { name: name.to_owned(), to_dead_letter: fate == Fate::DeadLetter };
        let answer = self.session.ask(Ask::PurgeQueue(ask)).await?;
        expect_answer!(self.session, answer, Purged, "purge queue").map(|purged| purged.removed)
    }

    pub async fn queues(&self) -> Result<Vec<QueueView>, RequestError> {
        self.queue_views(Ask::ListQueues(v1::ListQueues {})).await
    }

    pub async fn queue(&self, name: &str) -> Result<QueueView, RequestError> {
        let views = self.queue_views(Ask::ShowQueue(v1::ShowQueue { name: name.to_owned() })).await?;
        self.only(views, "queues")
    }

    /// Returns a dead letter, including its body.
    pub async fn dead_letter(&self, id: MessageId) -> Result<Received, RequestError> {
        let answer = self.session.ask(Ask::ShowDeadLetter(v1::ShowDeadLetter { id: id.to_string() })).await?;
        let (body, length, mut wire) = match answer {
            Answer::Received(wire) => (wire.apart_body, wire.body_length, *wire),
            answer => {
                let peeked = expect_answer!(self.session, answer, Peeked, "show dead letter")?;
                let wire = self.only(peeked.messages, "messages")?;
                (wire.apart_body, wire.body_length, wire)
            }
        };
        if body != 0 {
            wire.body = body::read(&self.session, body, length).await?;
        }
        received(wire).map_err(|malformed| self.session.unreadable(malformed))
    }

    /// Atomically returns dead letters to their original queues, or to the queue `to` if it is given.
    pub async fn return_dead_letters(&self, ids: &[MessageId], to: Option<&str>) -> Result<(), RequestError> {
        let ids = ids.iter().map(MessageId::to_string).collect();
        let ask = v1::ReturnDeadLetters { ids, to: to.map(str::to_owned) };
        self.done(Ask::ReturnDeadLetters(ask)).await
    }

    /// Lists the dead letters, grouped by original queue, reason and error text. Numbers in the error text are ignored.
    pub async fn dead_letter_groups(&self) -> Result<DeadLetterGroups, RequestError> {
        let ask = Ask::ListDeadLetterGroups(v1::ListDeadLetterGroups {});
        let answer = self.session.ask(ask).await.map_err(|error| or_older(error, OLDER_THAN_GROUPS))?;
        let found = expect_answer!(self.session, answer, DeadLetterGroups, "list dead letter groups")?;
        found.try_into().map_err(|malformed| self.session.unreadable(malformed))
    }

    /// Returns all dead letters of a group to their original queue, or to the queue `to` if it is given. After a
    /// failure, call this again to return the rest of the group.
    pub async fn return_dead_letter_group(&self, group: &str, to: Option<&str>) -> Result<QueueMoved, RequestError> {
        self.end_group(v1::EndDeadLetterGroup { group: group.to_owned(), to: to.map(str::to_owned), discard: false })
            .await
    }

    /// Permanently deletes all dead letters of a group.
    pub async fn discard_dead_letter_group(&self, group: &str) -> Result<QueueMoved, RequestError> {
        self.end_group(v1::EndDeadLetterGroup { group: group.to_owned(), to: None, discard: true }).await
    }

    async fn end_group(&self, end: v1::EndDeadLetterGroup) -> Result<QueueMoved, RequestError> {
        let answer = self.session.ask(Ask::EndDeadLetterGroup(end)).await;
        let answer = answer.map_err(|error| or_older(error, OLDER_THAN_GROUPS))?;
        let v1::Moved { moved, held } = expect_answer!(self.session, answer, Moved, "end dead letter group")?;
        Ok(QueueMoved { moved, held })
    }

    /// Registers a resource and creates its tables. The address must not contain a password.
    pub async fn add_resource(&self, name: &str, kind: ResourceKind, address: &str) -> Result<(), RequestError> {
        self.register_resource(name, kind, address).await.map(drop)
    }

    /// Like [`Self::add_resource`], but also returns human-readable notes for the resource's owner.
    pub async fn register_resource(
        &self,
        name: &str,
        kind: ResourceKind,
        address: &str,
    ) -> Result<Vec<String>, RequestError> {
        self.add_resource_with(NewResource::new(name, kind, address)).await
    }

    /// Like [`Self::register_resource`], with additional settings.
    pub async fn add_resource_with(&self, resource: NewResource) -> Result<Vec<String>, RequestError> {
        let answer = self.session.ask(Ask::AddResource(resource.into())).await?;
        expect_answer!(self.session, answer, Done, "add resource").map(|done| done.notes)
    }

    pub async fn remove_resource(&self, name: &str) -> Result<(), RequestError> {
        self.done(Ask::RemoveResource(v1::RemoveResource { name: name.to_owned() })).await
    }

    pub async fn resources(&self) -> Result<Vec<ResourceView>, RequestError> {
        let answer = self.session.ask(Ask::ListResources(v1::ListResources {})).await?;
        let found = expect_answer!(self.session, answer, Resources, "list resources")?;
        let views = found.resources.into_iter().map(ResourceView::try_from).collect::<Result<Vec<_>, _>>();
        views.map_err(|malformed| self.session.unreadable(malformed))
    }

    /// Checks a resource's configuration and returns one finding per check.
    pub async fn test_resource(&self, name: &str) -> Result<Vec<Finding>, RequestError> {
        let answer = self.session.ask(Ask::TestResource(v1::TestResource { name: name.to_owned() })).await?;
        let found = expect_answer!(self.session, answer, Findings, "test resource")?;
        Ok(found.findings.into_iter().map(Finding::from).collect())
    }

    /// Confirms that no other server uses the resource under this server's identity, which allows recovery to run
    /// there.
    pub async fn adopt_resource(&self, name: &str) -> Result<(), RequestError> {
        self.done(Ask::AdoptResource(v1::AdoptResource { name: name.to_owned() })).await
    }

    pub async fn transactions(&self, filter: TransactionFilter) -> Result<Vec<TransactionView>, RequestError> {
        let after = filter.after.map(|id| id.to_string()).unwrap_or_default();
        let ask = v1::ListTransactions { in_doubt: filter.in_doubt, after, limit: filter.limit };
        self.transaction_views(Ask::ListTransactions(ask)).await
    }

    /// Lists one page of the branches prepared on this server for other coordinators. `after` is the last branch of the
    /// previous page.
    pub async fn foreign_transactions(
        &self,
        after: Option<&Xid>,
        limit: u32,
    ) -> Result<Vec<TransactionView>, RequestError> {
        let ask = v1::ListForeignBranches { after: after.map(v1::Xid::from), limit };
        self.transaction_views(Ask::ListForeignBranches(ask)).await
    }

    pub async fn transaction(&self, id: GlobalId) -> Result<TransactionView, RequestError> {
        let ask = Ask::ShowTransaction(v1::ShowTransaction { gtrid: id.to_string() });
        let views = self.transaction_views(ask).await?;
        self.only(views, "transactions")
    }

    /// Commits or rolls back a transaction manually, and returns its actual outcome.
    pub async fn resolve_transaction(
        &self,
        id: GlobalId,
        outcome: Outcome,
        force: Force,
    ) -> Result<KnownOutcome, RequestError> {
        self.resolve(id, outcome, force).await.map(|resolution| resolution.outcome)
    }

    /// Like [`Self::resolve_transaction`], but also returns the branches that have not received the decision.
    pub async fn resolve(&self, id: GlobalId, outcome: Outcome, force: Force) -> Result<Resolution, RequestError> {
        let ask = v1::ResolveTransaction {
            gtrid: id.to_string(),
            commit: outcome == Outcome::Committed,
            force: force == Force::ResourceIsGone,
        };
        match self.session.ask(Ask::ResolveTransaction(ask)).await? {
            // Done as asked.
            Answer::Done(_) => {
                let outcome = match outcome {
                    Outcome::Committed => KnownOutcome::Committed,
                    Outcome::RolledBack => KnownOutcome::RolledBack { reason: String::new() },
                };
                Ok(Resolution { outcome, untold: Vec::new() })
            }
            answer => {
                let found = expect_answer!(self.session, answer, Outcome, "resolve transaction")?;
                let outcome = known(&found);
                Ok(Resolution { outcome, untold: found.untold.into_iter().map(BranchView::from).collect() })
            }
        }
    }

    /// Acknowledges a heuristic outcome, so that the server can discard its record.
    pub async fn forget_transaction(&self, id: GlobalId) -> Result<(), RequestError> {
        self.done(Ask::ForgetTransaction(v1::ForgetTransaction { gtrid: id.to_string() })).await
    }

    pub(crate) async fn done(&self, ask: Ask) -> Result<(), RequestError> {
        let answer = self.session.ask(ask).await?;
        expect_answer!(self.session, answer, Done, "the request").map(drop)
    }

    async fn queue_views(&self, ask: Ask) -> Result<Vec<QueueView>, RequestError> {
        let answer = self.session.ask(ask).await?;
        let found = expect_answer!(self.session, answer, Queues, "show queues")?;
        Ok(found.queues.into_iter().map(QueueView::from).collect())
    }

    async fn transaction_views(&self, ask: Ask) -> Result<Vec<TransactionView>, RequestError> {
        let answer = self.session.ask(ask).await?;
        let found = expect_answer!(self.session, answer, Transactions, "show transactions")?;
        let views = found.transactions.into_iter().map(TransactionView::try_from).collect::<Result<Vec<_>, _>>();
        views.map_err(|malformed| self.session.unreadable(malformed))
    }

    /// Extracts the single item of a response.
    fn only<T>(&self, found: Vec<T>, field: &'static str) -> Result<T, RequestError> {
        let missing = || self.session.unreadable(handfast_wire::Malformed::Missing(field));
        found.into_iter().next().ok_or_else(missing)
    }
}
