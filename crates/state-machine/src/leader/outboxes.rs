//! The leader's part in draining outboxes. It admits each batch of rows (O1, O3, O5), and keeps what the drain reports
//! about its backlog (O6).

use handfast_coordinator::{self as coordinator, CallId};
use handfast_mutants::{Mutant, is};
use handfast_protocol::{
    Caller, GlobalId, OUTBOX_ID_HEADER, OUTBOX_ROW_HEADER, OutboxView, RequestId, Resource, ResourceName,
    TABLE_ROW_HEADER, Timestamp, UserId, UserName, Xid,
};
use handfast_queue::leader::{self, Messages};
use handfast_queue::limits::{ORPHANS_LEVEL, SENT_ROWS_LEVEL};
use handfast_store::StoreError;

use super::Leader;
use super::continuation::Continuation;
use crate::command::Command;
use crate::event::Action;
use crate::limits::LINGER;
use crate::outbox::{Outbox, OutboxCommand, OutboxRefused, OutboxRequest, Outboxes};
use crate::request::{Request, Response};
use crate::state::{State, local_branch};
use crate::step_context::StepContext;

/// What the leader knows about the drain of one resource.
#[derive(Debug, Clone, Default)]
pub(super) struct Drain {
    /// The coordinator's last call before the drain's connection. `None` stands for the start of the epoch.
    connected_at: Option<CallId>,
    admitted: Option<GlobalId>,
    waiting_since: Option<Timestamp>,
    error: String,
}

impl Leader {
    pub(super) fn handle_outbox(
        &mut self,
        context: StepContext<'_>,
        request: RequestId,
        req: OutboxRequest,
        out: &mut Vec<Action>,
    ) -> Result<(), StoreError> {
        let response = match req {
            OutboxRequest::Set { resource, table, user } => match context.state.new_outbox(&resource, table, user) {
                Ok(outbox) => {
                    let command = OutboxCommand::Set { name: resource.name, database: resource.id, outbox };
                    let continuation = Continuation::Outbox { request: Some(request) };
                    self.propose(context, Command::Outbox(Box::new(command)), continuation, out);
                    return Ok(());
                }
                Err(refused) => Err(refused),
            },
            OutboxRequest::Connected { name } => {
                self.drains.entry(name).or_default().connected_at = Some(self.coordinator.last_call());
                Ok(Response::Recorded)
            }
            OutboxRequest::Admit { name, table, id, rows } => match self.admit(context.state, &name, &table, id) {
                Ok(resource) => {
                    self.drains.entry(name).or_default().admitted = Some(id);
                    let queues = (&context.state.queue, context.store);
                    let sent = rows.into_iter().map(|row| Outboxes::was_sent(queues, resource.id, row));
                    Ok(Response::SentRows(sent.collect::<Result<_, _>>()?))
                }
                Err(refused) => Err(refused),
            },
            OutboxRequest::Delete { name, id, rows } => match context.state.coordinator.resource(&name) {
                Some(resource) if self.drains.get(&name).is_some_and(|drain| drain.admitted == Some(id)) => {
                    let (database, kept) = (resource.id, self.sizes.outbox_rows_kept);
                    let command = Command::Outbox(Box::new(OutboxCommand::Batch { database, id, rows, kept }));
                    // The commit follows in this epoch's log, and so cannot take effect without the command.
                    self.linger = Some(LINGER);
                    self.propose(context, command, Continuation::Outbox { request: None }, out);
                    self.linger = None;
                    Ok(Response::Recorded)
                }
                _ => Err(OutboxRefused::Changed),
            },
            OutboxRequest::Report { name, waiting, error } => {
                let drain = self.drains.entry(name).or_default();
                let since = |waiting| Timestamp(context.now.0.saturating_sub(Timestamp(0).after(waiting).0));
                (drain.waiting_since, drain.error) = (waiting.map(since), error);
                Ok(Response::Recorded)
            }
        };
        out.push(Action::Response { request, response: response.map_err(Into::into) });
        Ok(())
    }

    fn admit<'a>(
        &self,
        state: &'a State,
        name: &ResourceName,
        table: &str,
        id: GlobalId,
    ) -> Result<&'a Resource, OutboxRefused> {
        let outbox = state.outboxes.get(name).filter(|outbox| outbox.table == table);
        let (outbox, resource) = outbox.zip(state.coordinator.resource(name)).ok_or(OutboxRefused::Changed)?;
        if !is(Mutant::DrainsAsAnyone) {
            if outbox.user == UserId::ADMINISTRATOR && state.access.has_users() {
                return Err(OutboxRefused::NeedsUser);
            }
            if self.manager.user_of(&local_branch(id)) != Some(outbox.user) {
                return Err(OutboxRefused::Changed);
            }
        }
        let (drain, sent) = (self.drains.get(name), state.outboxes.sent(resource.id));
        let mut earlier =
            [drain.and_then(|drain| drain.admitted), sent.and_then(|sent| sent.last)].into_iter().flatten();
        if let Some(id) = earlier.find(|earlier| *earlier != id && self.coordinator.is_unfinished(*earlier))
            && !is(Mutant::OvertakesBatch)
        {
            return Err(OutboxRefused::Predecessor { id });
        }
        // Until a row is forgotten, no loss can matter.
        let connected_at = drain.and_then(|drain| drain.connected_at).unwrap_or(CallId(0));
        if sent.is_some_and(|sent| sent.forgotten_at.is_some())
            && self.coordinator.verified_at(&state.coordinator, name) <= connected_at
            && !is(Mutant::DrainsUnverified)
        {
            return Err(OutboxRefused::Unverified);
        }
        state.loss_beyond_rows(name).map_or(Ok(resource), Err)
    }

    pub(super) fn is_outbox_batch(&self, id: GlobalId) -> bool {
        self.drains.values().any(|drain| drain.admitted == Some(id))
    }

    /// Removes the headers with a row's id and digest from all messages that do not come from the drain, and that of a
    /// trigger's row outside a transaction. Below their feature levels, no commit would remove the digests.
    #[inline]
    pub(super) fn remove_row_headers(&self, state: &State, caller: Caller, req: &mut Request) {
        let is_admitted = |xid: &Xid| {
            let mut admitted = self.drains.values().filter_map(|drain| drain.admitted);
            admitted.any(|id| local_branch(id) == *xid && self.coordinator.connection_of(id) == Some(caller.connection))
        };
        let is_drained =
            matches!(&*req, Request::Queue(leader::Request::Send { xid: Some(xid), .. }) if is_admitted(xid));
        if is_drained && state.level() >= ORPHANS_LEVEL {
            return;
        }
        let is_in_transaction = matches!(&*req, Request::Queue(leader::Request::Send { xid: Some(_), .. }));
        let is_kept = |header: &str| match header {
            OUTBOX_ROW_HEADER => false,
            OUTBOX_ID_HEADER => is_drained,
            TABLE_ROW_HEADER => is_in_transaction && state.level() >= SENT_ROWS_LEVEL,
            _ => true,
        };
        if let Messages::Sent { messages, .. } = req.messages_mut()
            && !is(Mutant::TrustsRowHeader)
        {
            for message in messages {
                message.properties.extension.retain(|(header, _)| is_kept(header));
            }
        }
    }

    /// Whether the request changes a resource that has an outbox, or is about to get one (O3).
    pub(super) fn changes_outbox(&self, context: StepContext<'_>, req: &Request) -> bool {
        use coordinator::Request::{AddResource, Adopt, BeginRepair, ConfirmLoss, EndRepair, RemoveResource};
        let Request::Coordinator(req) = req else { return false };
        let name = match req {
            AddResource { resource } => &resource.name,
            EndRepair { registered, .. } => &registered.name,
            RemoveResource { name } | Adopt { name, .. } | BeginRepair { name, .. } | ConfirmLoss { name } => name,
            _ => return false,
        };
        let mut unapplied = self.entries.unapplied(context.now).flat_map(|(_, commands)| commands);
        let is_set = |command: &Command| match command {
            Command::Outbox(it) => matches!(&**it, OutboxCommand::Set { name: of, .. } if of == name),
            _ => false,
        };
        (context.state.outboxes.get(name).is_some() || unapplied.any(is_set)) && !is(Mutant::RedirectsOutbox)
    }

    /// Any user may look up one resource, and so learns only its table.
    pub(super) fn describe_outboxes(&self, context: StepContext<'_>, is_list: bool, actions: &mut [Action]) {
        let StepContext { state, now, .. } = context;
        let views = actions.iter_mut().flat_map(|action| match action {
            Action::Response {
                response: Ok(Response::Coordinator(coordinator::Response::Resources(views))), ..
            } => &mut views[..],
            _ => &mut [],
        });
        for view in views {
            let name = &view.resource.name;
            let Some(Outbox { table, user }) = state.outboxes.get(name) else { continue };
            let outbox = view.outbox.insert(OutboxView { table: table.clone(), ..OutboxView::default() });
            if is_list && *user != UserId::ADMINISTRATOR && state.access.knows(*user) {
                outbox.user = state.access.name_of(*user).to_string();
            }
            if let Some(drain) = self.drains.get(name).filter(|_| is_list) {
                outbox.waiting = now.since(drain.waiting_since.unwrap_or(now));
                outbox.error.clone_from(&drain.error);
            }
        }
    }
}

impl State {
    /// Returns the user as whom the rows of an outbox are sent (O3).
    pub fn outbox_user(&self, user: Option<UserName>) -> Result<UserId, OutboxRefused> {
        match user {
            Some(name) => {
                let is_user = |(id, member): &(UserId, &handfast_access::Member)| {
                    member.name == name && member.kind == handfast_access::Kind::User && self.access.knows(*id)
                };
                let found = self.access.members().find(is_user).map(|(id, _)| id);
                found.ok_or(OutboxRefused::UnknownUser { name })
            }
            None if self.access.has_users() => Err(OutboxRefused::NeedsUser),
            None => Ok(UserId::ADMINISTRATOR),
        }
    }

    fn new_outbox(
        &self,
        resource: &Resource,
        table: Option<String>,
        user: Option<UserName>,
    ) -> Result<Option<Outbox>, OutboxRefused> {
        if self.coordinator.resource(&resource.name) != Some(resource) {
            return Err(OutboxRefused::Changed);
        }
        let Some(table) = table else {
            return Ok(None);
        };
        let mut others = self.coordinator.resources().filter(|it| it.id == resource.id && it.name != resource.name);
        match others.find(|other| self.outboxes.get(&other.name).is_some()) {
            Some(other) => Err(OutboxRefused::SameDatabase { other: other.name.clone() }),
            None => Ok(Some(Outbox { table, user: self.outbox_user(user)? })),
        }
    }

    /// The refusal for an outbox whose database may have got back rows that are forgotten (O5).
    pub(crate) fn loss_beyond_rows(&self, name: &ResourceName) -> Option<OutboxRefused> {
        let (outbox, loss) = self.outboxes.get(name).zip(self.coordinator.loss(name))?;
        let forgotten_at = self.outboxes.sent(self.coordinator.resource(name)?.id)?.forgotten_at?;
        (loss.commits.from <= forgotten_at && !is(Mutant::DrainsBeyondRows)).then(|| OutboxRefused::BeyondRows {
            name: name.clone(),
            table: outbox.table.clone(),
            since: self.calendar.date(forgotten_at),
        })
    }
}
