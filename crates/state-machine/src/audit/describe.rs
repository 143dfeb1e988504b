//! Describes the requests that the audit log records. Old values are those of the applied state when the request
//! arrives. No match here has a `_` arm over requests, so a new request does not compile until it is classified.

#![deny(clippy::wildcard_enum_match_arm, clippy::match_wildcard_for_single_variants)]

use std::collections::BTreeSet;
use std::fmt::Display;

use handfast_access::{self as access, IssuerChange, IssuerSettings, Kind, NewKey, On};
use handfast_coordinator::{self as coordinator, Resource};
use handfast_protocol::{AuditAction, MessageId, Outcome, QueueName, Rights, RightsOn, Settings, UserId, UserName};
use handfast_queue::leader::{self, SubscriptionChange, SubscriptionFilters, SubscriptionRequest};
use handfast_queue::leader::{Extent, GroupPart};
use handfast_queue::orphans::Decision;
use handfast_queue::remote::Remote;
use handfast_queue::replay::ReplayCommand;
use handfast_queue::{GroupId, SettingsInForce};
use handfast_store::StoreError;

use super::{AuditRequest, Change};
use crate::limits::MESSAGES_NAMED_MAX;
use crate::outbox::OutboxRequest;
use crate::remotes::RemoteRequest;
use crate::request::Request;
use crate::step_context::StepContext;

/// Returns nothing for a request that is not recorded, which includes all that are about a temporary queue.
pub(crate) fn describe(context: StepContext<'_>, request: &Request) -> Result<Vec<Change>, StoreError> {
    if let Request::Queue(leader::Request::SetFilters(all)) = request {
        return Ok(all.iter().filter(|it| !is_temporary(context, &it.queue)).map(of_filters).collect());
    }
    Ok(of_request(context, request)?.map_or_else(Vec::new, |change| vec![change]))
}

fn of_request(context: StepContext<'_>, request: &Request) -> Result<Option<Change>, StoreError> {
    Ok(match request {
        Request::Queue(request) | Request::Participant(request) => of_queues(context, request)?,
        Request::Coordinator(request) => of_coordinator(context, request),
        Request::Access(request) => of_access(context, request),
        Request::Remote(request) => of_remote(context, request),
        Request::Directory(request) => super::directory::describe(context, request),
        Request::Outbox(request) => of_outbox(context, request),
        Request::RepairClock { ahead, .. } => {
            Some(Change::new(AuditAction::ClockRepair, &"", format!("{} s back", ahead.as_secs())))
        }
        Request::Audit(request) => match &**request {
            AuditRequest::Record(change) => Some(change.clone()),
            AuditRequest::Read(_) => None,
        },
        Request::BeginReceive { .. }
        | Request::BeginReceiveMany { .. }
        | Request::BeginAhead { .. }
        | Request::SendCommit { .. }
        | Request::ReportAhead { .. }
        | Request::RollbackAhead { .. }
        | Request::Rollback { .. }
        | Request::Attach { .. }
        | Request::Recover { .. }
        | Request::ListForeign { .. }
        | Request::Inspect(_)
        | Request::Configure { .. }
        | Request::ListSubscriptions { .. } => None,
    })
}

fn of_outbox(context: StepContext<'_>, request: &OutboxRequest) -> Option<Change> {
    let OutboxRequest::Set { resource, table, user } = request else { return None };
    let before = context.state.outboxes.get(&resource.name);
    let user_before = before.map(|outbox| outbox.user).filter(|user| *user != UserId::ADMINISTRATOR);
    let detail = joined([
        Some(changed("outbox", before.map_or("", |outbox| &outbox.table), &listed(table))),
        Some(changed("user", &listed(user_before.map(|user| context.state.access.name_of(user))), &listed(user))),
    ]);
    Some(Change::new(AuditAction::ResourceAdd, &resource.name, detail))
}

fn of_replay(context: StepContext<'_>, request: &leader::ReplayRequest) -> Option<Change> {
    let leader::ReplayRequest::Change(command) = request else { return None };
    let decided = |resource, count: usize, decision| {
        let verb = if decision == Decision::Deliver { "delivered" } else { "discarded" };
        Change::new(AuditAction::ResourceReplay, resource, format!("orphans {verb}: {count}"))
    };
    match command {
        ReplayCommand::Begin { resource, .. } => {
            Some(Change::new(AuditAction::ResourceReplay, resource, String::new()))
        }
        ReplayCommand::Cancel => {
            let replay = context.state.queue.ordered_replay()?;
            let detail = format!("cancelled; messages: {}", replay.waiting);
            Some(Change::new(AuditAction::ResourceReplay, replay.resources.keys().next()?, detail))
        }
        ReplayCommand::Decide { resource, messages, decision } => Some(decided(resource, messages.len(), *decision)),
        ReplayCommand::DecideGone { resource, messages, decision } => {
            Some(decided(resource, messages.len(), *decision))
        }
        ReplayCommand::Accept { resource, sends } => {
            Some(Change::new(AuditAction::ResourceReplay, resource, format!("orphans accepted: {}", sends.len())))
        }
        ReplayCommand::Add { .. }
        | ReplayCommand::Locate { .. }
        | ReplayCommand::Notify { .. }
        | ReplayCommand::Seal { .. }
        | ReplayCommand::Senders { .. } => None,
    }
}

fn of_queues(context: StepContext<'_>, request: &leader::Request) -> Result<Option<Change>, StoreError> {
    use leader::Request;
    let record = |name: &QueueName| context.state.queue.queue_named(name);
    let messages = |name, within| format!("messages: {}", count_messages(record(name), within));
    let fate = |is_discarded| if is_discarded { "discard" } else { "dead-letter" };
    let on = |action, name, detail| on_queue(context, action, name, detail);
    Ok(match request {
        Request::CreateQueue { name, settings } => {
            on(AuditAction::QueueCreate, name, settings_text(&SettingsInForce::default(), &settings.differences()))
        }
        Request::SetQueue { name, changes } | Request::SetQueueTrimming { name, changes } => {
            let before = record(name).map(|record| record.settings.clone()).unwrap_or_default();
            on(AuditAction::QueueSet, name, settings_text(&before, changes))
        }
        Request::DeleteQueue { name, discard, .. } => {
            on(AuditAction::QueueDelete, name, format!("{}; {}", fate(*discard), messages(name, None)))
        }
        Request::Purge { name, to_dead_letter, within } => {
            let detail = format!("{}; {}", fate(!to_dead_letter), messages(name, within.as_deref()));
            on(AuditAction::QueuePurge, name, detail)
        }
        Request::MoveQueue { name, to, count, since, before, received_by, discard_sends, within } => {
            let sends = discard_sends.then(|| "sends are discarded".to_owned());
            let parts = [part("to", Some(to)), part("from", *since), part("before", *before), sends];
            let bound = if since.or(*before).is_some() || received_by.is_some() { "at most " } else { "" };
            let moved = count_messages(record(name), within.as_deref()).min(count.unwrap_or(u64::MAX));
            let detail = format!("{}; messages: {bound}{moved}", joined(parts));
            Some(Change::of_queue(AuditAction::QueueMove, name, detail).concerning([to]))
        }
        Request::Replay(request) => of_replay(context, request),
        Request::Subscription(request) => of_subscription(context, request),
        Request::ReturnDeadLetters { ids, to } => {
            Some(of_dead_letters(context, AuditAction::DeadLetterReturn, ids, to.as_ref())?)
        }
        Request::RejectStalled { queue, ids, .. } => {
            on(AuditAction::QueuePurge, queue, format!("dead-letter; stalled messages: {}", ids.len()))
        }
        Request::RemoveMessage { id, place: Some((name, _)) } if *name != QueueName::dead_letter() => {
            on(AuditAction::MessageRemove, name, format!("id: {id}"))
        }
        Request::RemoveMessage { id, .. } => {
            Some(of_dead_letters(context, AuditAction::DeadLetterDiscard, &[*id], None)?)
        }
        Request::ReturnGroup { group, to, part } => {
            Some(of_group(context, AuditAction::DeadLetterReturn, (*group, part), to.as_ref()))
        }
        Request::DiscardGroup { group, part } => {
            Some(of_group(context, AuditAction::DeadLetterDiscard, (*group, part), None))
        }
        Request::Resolve { xid, outcome, force } => Some(resolution(xid, *outcome, *force)),
        Request::SetFilters(_)
        | Request::CreateTemporaryQueue { .. }
        | Request::ListQueues
        | Request::FindQueues(_)
        | Request::ShowQueue { .. }
        | Request::Send { .. }
        | Request::SendPipelined { .. }
        | Request::SendOnce { .. }
        | Request::SendOnceIn { .. }
        | Request::SendExpress { .. }
        | Request::SendReply(_)
        | Request::ReserveCapacity { .. }
        | Request::AwaitReached { .. }
        | Request::StageBody { .. }
        | Request::ShowProducer { .. }
        | Request::Receive { .. }
        | Request::ReceiveMany { .. }
        | Request::StopWaiting { .. }
        | Request::ListKeys { .. }
        | Request::ReportStall(_)
        | Request::ListStalls { .. }
        | Request::RetryNow { .. }
        | Request::ReceiveAt { .. }
        | Request::Cancel { .. }
        | Request::DiscardSends { .. }
        | Request::MoveReceived { .. }
        | Request::Peek { .. }
        | Request::PeekBack { .. }
        | Request::PeekNext { .. }
        | Request::PeekDeadLettersOf { .. }
        | Request::ReadBody { .. }
        | Request::ReadStagedBody { .. }
        | Request::ShowRecipient { .. }
        | Request::OpenExclusive { .. }
        | Request::CloseExclusive { .. }
        | Request::Start { .. }
        | Request::Join { .. }
        | Request::End { .. }
        | Request::Prepare { .. }
        | Request::Commit { .. }
        | Request::Rollback { .. }
        | Request::Recover { .. }
        | Request::Forget { .. }
        | Request::UndoSends { .. }
        | Request::CommitMany { .. }
        | Request::Abort { .. }
        | Request::ShowDeadLetter { .. }
        | Request::ListGroups
        | Request::ForgetSenders
        | Request::TakeIn { .. } => None,
    })
}

fn is_temporary(context: StepContext<'_>, name: &QueueName) -> bool {
    context.state.queue.queue_named(&name.whole()).is_some_and(|record| record.id.is_temporary())
}

fn on_queue(context: StepContext<'_>, action: AuditAction, name: &QueueName, detail: String) -> Option<Change> {
    (!is_temporary(context, name)).then(|| Change::of_queue(action, name, detail))
}

fn settings_text(before: &SettingsInForce, changes: &Settings) -> String {
    joined(changes.changes().map(|(row, text)| Some(changed(row.name, &row.text(before), text))))
}

fn of_subscription(
    context: StepContext<'_>,
    SubscriptionRequest { topic, queue, change }: &SubscriptionRequest,
) -> Option<Change> {
    let (action, filter) = match change {
        SubscriptionChange::Add(filter) => (AuditAction::Subscribe, Some(filter.to_string())),
        SubscriptionChange::Replace(filter) => (AuditAction::Subscribe, Some(format!("only {filter}"))),
        SubscriptionChange::OnDemand => (AuditAction::Subscribe, Some("on demand".to_owned())),
        SubscriptionChange::Remove(filter) => (AuditAction::Unsubscribe, Some(filter.to_string())),
        SubscriptionChange::End => (AuditAction::Unsubscribe, None),
    };
    let detail = joined([part("queue", Some(queue)), part("filter", filter)]);
    (!is_temporary(context, queue)).then(|| Change::of_queue(action, topic, detail).concerning([queue]))
}

fn of_filters(SubscriptionFilters { topic, queue, filters }: &SubscriptionFilters) -> Change {
    let filters = filters.iter().map(ToString::to_string).collect::<Vec<_>>().join(" or ");
    Change::of_queue(AuditAction::Subscribe, topic, format!("queue: {queue}; filter: only {filters}"))
        .concerning([queue])
}

fn of_dead_letters(
    context: StepContext<'_>,
    action: AuditAction,
    ids: &[MessageId],
    to: Option<&QueueName>,
) -> Result<Change, StoreError> {
    let (queues, named) = (&context.state.queue, &ids[..ids.len().min(MESSAGES_NAMED_MAX)]);
    let mut origins = BTreeSet::new();
    for id in named {
        if let Some(key) = queues.dead_letter_key(context.store, *id)? {
            origins.extend(queues.message(context.store, &key)?.and_then(|message| Some(message.dead_letter?.queue)));
        }
    }
    let detail = joined([part("messages", Some(ids.len())), part("ids", Some(listed(named))), part("to", to)]);
    Ok(Change::new(action, &listed(&origins), detail).concerning(origins.iter().chain(to)))
}

fn count_messages(queue: Option<&handfast_queue::QueueRecord>, within: Option<&Extent>) -> u64 {
    queue.map_or(0, |record| record.messages).min(within.map_or(u64::MAX, Extent::messages))
}

/// The group's error text is omitted, because it can quote a message.
fn of_group(
    context: StepContext<'_>,
    action: AuditAction,
    (id, taken): (GroupId, &GroupPart),
    to: Option<&QueueName>,
) -> Change {
    let group = context.state.queue.group(id);
    let origin = group.filter(|_| id != GroupId::OTHERS).map(|group| &group.queue);
    let queues = &context.state.queue;
    let now = group.and_then(|group| queues.queue(group.rests_in)).map(|record| Extent::of(queues, record));
    let is_all = taken.beyond.is_none() && taken.within.as_deref().is_none_or(|then| Some(then) == now.as_ref());
    let messages = group.map(|group| format!("{}{}", if is_all { "" } else { "at most " }, group.letters));
    let detail = joined([part("group", Some(id)), part("messages", messages), part("to", to)]);
    Change::new(action, &listed(origin), detail).concerning(origin.into_iter().chain(to))
}

fn resolution(transaction: &impl Display, outcome: Option<Outcome>, force: bool) -> Change {
    let decision = match outcome {
        Some(Outcome::Committed) => "commit",
        Some(Outcome::RolledBack) => "rollback",
        None => "forget",
    };
    let detail = if force { format!("{decision} --force") } else { decision.to_owned() };
    Change::new(AuditAction::TransactionResolve, transaction, detail)
}

fn of_coordinator(context: StepContext<'_>, request: &coordinator::Request) -> Option<Change> {
    use coordinator::Request;
    let text = |resource: &Resource| format!("{} {}", resource.kind, resource.address);
    let registered = |name| context.state.coordinator.resource(name).map(text).unwrap_or_default();
    match request {
        Request::AddResource { resource } => {
            let detail = changed("resource", &registered(&resource.name), &text(resource));
            Some(Change::new(AuditAction::ResourceAdd, &resource.name, detail))
        }
        Request::RemoveResource { name } => {
            Some(Change::new(AuditAction::ResourceRemove, name, changed("resource", &registered(name), "")))
        }
        Request::EndRepair { registered: old, schema } => {
            let detail = if old.schema == *schema { text(old) } else { changed("schema", &old.schema, schema) };
            Some(Change::new(AuditAction::ResourceRepair, &old.name, detail))
        }
        Request::Adopt { name, .. } => Some(Change::new(AuditAction::ResourceAdopt, name, registered(name))),
        Request::Resolve { id, outcome, force } => Some(resolution(id, Some(*outcome), *force)),
        Request::Forget { id } => Some(resolution(id, None, false)),
        Request::ConfirmLoss { name } | Request::ConfirmReplayed { name, .. } => {
            let lost = context.state.coordinator.loss(name).map(|loss| loss.commits);
            let lost = lost.map(|lost| crate::lost_commits::with_dates(lost, context.state).to_string());
            Some(Change::new(AuditAction::ResourceConfirmLoss, name, lost.unwrap_or_default()))
        }
        Request::Begin { .. }
        | Request::Enlist { .. }
        | Request::Commit { .. }
        | Request::Report { .. }
        | Request::Rollback { .. }
        | Request::Outcome { .. }
        | Request::Export { .. }
        | Request::Join { .. }
        | Request::EnlistAs { .. }
        | Request::EnlistEarly { .. }
        | Request::Finish { .. }
        | Request::CheckMarker { .. }
        | Request::ListAnchors
        | Request::BeginRepair { .. }
        | Request::ListLost { .. }
        | Request::ListCommits { .. }
        | Request::ShowLoss { .. }
        | Request::ListResources
        | Request::ShowResource { .. }
        | Request::ListTransactions { .. }
        | Request::ShowTransaction { .. } => None,
    }
}

fn of_access(context: StepContext<'_>, request: &access::Request) -> Option<Change> {
    use access::Request;
    let users = &context.state.access;
    let key_text = |NewKey { hash, label, ends }: &NewKey| {
        let label = Some(label).filter(|label| !label.is_empty());
        joined([part("key", Some(hash)), part("label", label), part("expires", *ends)])
    };
    Some(match request {
        Request::Add { name, kind: Kind::Group, .. } => Change::new(AuditAction::UserAddGroup, name, ""),
        Request::Add { name, kind: Kind::User | Kind::Foreign, groups, key } => {
            let groups = (!groups.is_empty()).then(|| listed(groups));
            Change::new(AuditAction::UserAdd, name, joined([part("groups", groups), key.as_ref().map(key_text)]))
        }
        Request::Remove { name, heir } => {
            Change::new(AuditAction::UserRemove, name, joined([part("heir", heir.as_ref())]))
        }
        Request::Join { name, group } => Change::new(AuditAction::UserJoin, name, format!("group: {group}")),
        Request::Leave { name, group } => Change::new(AuditAction::UserLeave, name, format!("group: {group}")),
        Request::AddKey { user, key } => Change::new(AuditAction::UserKey, user, key_text(key)),
        Request::RemoveKey { user, key } => Change::new(AuditAction::UserDropKey, user, format!("key: {key}")),
        Request::AddSigningKey { user, key } => {
            Change::new(AuditAction::UserSigningKey, user, format!("key: {}", key.id()))
        }
        Request::DropSigningKey { user, id } => {
            Change::new(AuditAction::UserDropSigningKey, user, format!("key: {id}"))
        }
        Request::BindCertificate { name, user } => {
            let before = listed(users.user_of_certificate(name).map(|user| users.name_of(user)));
            Change::new(AuditAction::UserCertificate, name, changed("user", &before, &listed(user)))
        }
        Request::Issuer { name, change } => of_issuer(users, name, change),
        Request::Grant { on, to, give, take } => return of_grant(context, on.as_ref(), to, *give, *take),
        Request::SetOwner { queue, owner, withheld } => {
            let before = context.state.queue.queue_named(queue).and_then(|record| users.owner(On(record.id.0)));
            let before = users.name_of(before.unwrap_or(UserId::ADMINISTRATORS));
            let mut detail = changed("owner", before.as_str(), owner.as_str());
            if !withheld.is_empty() {
                detail += &format!("; does not gain: {}", withheld.to_names(RightsOn::Queue).join(", "));
            }
            return on_queue(context, AuditAction::QueueOwner, queue, detail);
        }
        Request::ListMembers
        | Request::ListSigningKeys { .. }
        | Request::ShowRights { .. }
        | Request::NoteDefinitions { .. }
        | Request::May { .. } => {
            return None;
        }
    })
}

fn of_issuer(users: &access::State, name: &str, change: &IssuerChange) -> Change {
    let edited = |what: &str, text: &str, remove: bool| {
        format!("issuer: {name}; {}", if remove { changed(what, text, "") } else { changed(what, "", text) })
    };
    match change {
        IssuerChange::Set(IssuerSettings { url, audience, console_client, groups_claim, ca, bare_client_ids }) => {
            let detail = joined([
                part("url", Some(url)),
                part("audience", Some(audience)),
                part("console-client", console_client.as_ref()),
                part("groups-claim", groups_claim.as_ref()),
                part("ca", ca.as_ref().map(|_| "private")),
                part("bare-client-ids", *bare_client_ids),
            ]);
            Change::new(AuditAction::IssuerAdd, &name, detail)
        }
        IssuerChange::Remove => Change::new(AuditAction::IssuerRemove, &name, ""),
        IssuerChange::Bind { subject, user, remove } => {
            Change::new(AuditAction::UserOidc, user, edited("subject", subject, *remove))
        }
        IssuerChange::Map { value, group, remove } => {
            Change::new(AuditAction::UserOidcGroup, group, edited("value", value, *remove))
        }
        IssuerChange::LogIn(identity) => {
            let before = match users.issuer(name).and_then(|issuer| issuer.accounts.get(&identity.subject)) {
                Some(access::Account::Automatic { values, .. }) => listed(values),
                Some(access::Account::Bound(_)) | None => String::new(),
            };
            let values = changed("values", &before, &listed(&identity.values));
            let detail = format!("issuer: {name}; subject: {}; {values}", identity.subject);
            Change::new(AuditAction::UserOidcLogin, &users.name_for(name, identity), detail)
        }
    }
}

fn of_grant(
    context: StepContext<'_>,
    queue: Option<&QueueName>,
    to: &UserName,
    give: Rights,
    take: Rights,
) -> Option<Change> {
    let users = &context.state.access;
    let (on, kind) = match queue {
        Some(name) => (context.state.queue.queue_named(name).map(|record| On(record.id.0)), RightsOn::Queue),
        None => (Some(On::MANAGER), RightsOn::QueueManager),
    };
    let id = users.id_of(to).or_else(|| users.foreign_id_of(to));
    let before = on.and_then(|on| users.lines(on).find(|(member, _)| Some(*member) == id));
    let before = before.map_or(Rights::NONE, |(_, line)| line.rights);
    let after = (before & !take) | give;
    let detail = changed(to.as_str(), &listed(before.to_names(kind)), &listed(after.to_names(kind)));
    match (queue, give.is_empty()) {
        (Some(queue), false) => on_queue(context, AuditAction::QueueGrant, queue, detail),
        (Some(queue), true) => on_queue(context, AuditAction::QueueRevoke, queue, detail),
        (None, false) => Some(Change::new(AuditAction::UserGrant, to, detail)),
        (None, true) => Some(Change::new(AuditAction::UserRevoke, to, detail)),
    }
}

fn of_remote(context: StepContext<'_>, request: &RemoteRequest) -> Option<Change> {
    let settings = |name, address: &str, user: Option<&UserName>| {
        let before: Option<&Remote> = context.state.queue.remote(name);
        let user_before = listed(before.and_then(|remote| remote.user).map(|user| context.state.access.name_of(user)));
        let address = changed("address", before.map_or("", |remote| &remote.address), address);
        let has_user = user.is_some() || !user_before.is_empty();
        joined([Some(address), has_user.then(|| changed("user", &user_before, &listed(user)))])
    };
    Some(match request {
        RemoteRequest::Add { name, address, user } => {
            Change::new(AuditAction::RemoteAdd, name, settings(name, address, user.as_ref()))
        }
        RemoteRequest::Remove { name } => Change::new(AuditAction::RemoteRemove, name, settings(name, "", None)),
        RemoteRequest::Pause { name, paused: true } => Change::new(AuditAction::RemotePause, name, ""),
        RemoteRequest::Pause { name, paused: false } => Change::new(AuditAction::RemoteResume, name, ""),
        RemoteRequest::Adopt { name } => Change::new(AuditAction::RemoteAdopt, name, ""),
        RemoteRequest::TakeBack { name } => Change::new(AuditAction::RemoteResolve, name, ""),
        RemoteRequest::Retry { .. }
        | RemoteRequest::List
        | RemoteRequest::Attach { .. }
        | RemoteRequest::Fetch { .. }
        | RemoteRequest::TakeFetched { .. }
        | RemoteRequest::TakeIn(_)
        | RemoteRequest::CheckDestination { .. }
        | RemoteRequest::TestMachine { .. }
        | RemoteRequest::TakeEnvelope { .. }
        | RemoteRequest::Probe { .. } => return None,
    })
}

/// `name: before -> after`, with `none` for an empty value.
pub(super) fn changed(name: &str, before: &str, after: &str) -> String {
    let [before, after] = [before, after].map(|text| if text.is_empty() { "none" } else { text });
    format!("{name}: {before} -> {after}")
}

pub(super) fn part(name: &str, value: Option<impl Display>) -> Option<String> {
    value.map(|value| format!("{name}: {value}"))
}

pub(super) fn joined(parts: impl IntoIterator<Item = Option<String>>) -> String {
    parts.into_iter().flatten().collect::<Vec<_>>().join("; ")
}

pub(super) fn listed(items: impl IntoIterator<Item: Display>) -> String {
    items.into_iter().map(|item| item.to_string()).collect::<Vec<_>>().join(", ")
}
