//! Statements by which a client finds out, before it commits, that it works at a copy of the database (P161). The
//! coordinator hands them out, and recognizes their errors in the blame of a rollback.

use handfast_mutants::{Mutant, is};
use handfast_protocol::marker::{COPY_ERROR, OUTCOME_TABLE};
use handfast_protocol::{
    CountedBlame, DefaultDatabaseCheck, GlobalId, MarkerState, RequestId, ResourceKind, ResourceName,
};

use super::absence::hides_absence;
use super::calls::ResourceCall;
use super::copies::USES_COPY;
use super::timer::Timer;
use super::{Context, Coordinator};
use crate::limits::LOOKUP_WITHIN;
use crate::{CallFailed, ResourceResponse, Response};

/// A `Go` that waits for a call to the database. To the protocol, that is a delay of the network.
#[derive(Debug, Clone)]
pub(super) struct DelayedGo {
    requests: Vec<RequestId>,
    verifies: bool,
}

impl Coordinator {
    /// The probe looks for a lock of the server, which a restart of the database removes. So an unconfirmed session gets
    /// it only after a call has succeeded.
    pub(super) fn send_go(&mut self, cx: &mut Context<'_>, id: GlobalId, requests: Vec<RequestId>, verifies: bool) {
        let name = self.transactions[&id].last.as_ref().expect("it was delegated");
        if !self.needs_lookup(id, name) || self.lacks_probe(name) || is(Mutant::CommitsUnprobed) {
            let check = self.check_at_go(id);
            return self.respond_all(cx, requests, &Ok(Response::Go { verifies, probe: None, check }));
        }
        let name = name.clone();
        self.delayed_gos.insert(id, DelayedGo { requests, verifies });
        self.timers.set(cx.now.after(LOOKUP_WITHIN), Timer::Go(id));
        self.enqueue(cx, &name, ResourceCall::CheckBeforeGo { id });
    }

    /// A client whose early marker is open here needs no probe.
    pub(super) fn checked_before_go(
        &mut self,
        cx: &mut Context<'_>,
        id: GlobalId,
        name: &ResourceName,
        result: &Result<ResourceResponse, CallFailed>,
    ) {
        if let Some(transaction) = self.transactions.get_mut(&id).filter(|_| self.delayed_gos.contains_key(&id)) {
            transaction.is_probed = result.is_ok();
        }
        let is_absent = matches!(result, Ok(ResourceResponse::Inspected(found)) if *found == [MarkerState::Absent]);
        self.send_delayed_go(cx, id, is_absent.then_some(name));
    }

    pub(super) fn send_delayed_go(&mut self, cx: &mut Context<'_>, id: GlobalId, probed: Option<&ResourceName>) {
        let Some(DelayedGo { requests, verifies }) = self.delayed_gos.remove(&id) else { return };
        let probe = probed.map(|name| Box::new((id, self.attachments[name].resource.clone())));
        self.respond_all(cx, requests, &Ok(Response::Go { verifies, probe, check: self.check_at_go(id) }));
    }

    /// Every transaction gets the check, because a session's connections may differ, and no lookup would show that.
    pub(super) fn default_database_check(
        &self,
        id: GlobalId,
        name: &ResourceName,
    ) -> Option<Box<DefaultDatabaseCheck>> {
        let resource = &self.attachments.get(name)?.resource;
        matches!(resource.kind, ResourceKind::MysqlMarker | ResourceKind::MysqlTwoPhase)
            .then(|| Box::new(DefaultDatabaseCheck { id, resource: resource.clone() }))
    }

    /// The check of a last resource waits for `Go`, whose statements released clients run too. One that joins only with
    /// the commit request needs none, because the client has opened its connection from the registered address.
    pub(super) fn check_at_enlist(&mut self, id: GlobalId, name: &ResourceName) -> Option<Box<DefaultDatabaseCheck>> {
        if self.attachments[name].resource.kind != ResourceKind::MysqlMarker {
            return self.default_database_check(id, name);
        }
        self.copies(name).checked_at_go.insert(id);
        None
    }

    fn check_at_go(&self, id: GlobalId) -> Option<Box<DefaultDatabaseCheck>> {
        let last = self.transactions.get(&id)?.last.as_ref();
        self.default_database_check(id, last.filter(|name| self.attachments[*name].copies.checked_at_go.contains(&id))?)
    }

    /// Whether the database has no lock for a probe to find.
    fn lacks_probe(&self, name: &ResourceName) -> bool {
        hides_absence(self.attachments[name].resource.kind)
    }

    /// Whether the check of this prepare must find out that its marker is absent, although that takes time. Otherwise
    /// the client would commit at its copy.
    pub(super) fn probes_prepare(&self, id: GlobalId, name: &ResourceName) -> bool {
        self.attachments[name].resource.kind == ResourceKind::OdbcMarker
            && self.needs_lookup(id, name)
            && !is(Mutant::PreparesUnprobed)
    }

    /// Whether a copy would explain the absent marker of this transaction, and no probe could tell. A suspected session
    /// gets a new row with each rollback, because a restore may have removed the last one.
    pub(super) fn may_be_at_copy(&self, id: GlobalId, name: &ResourceName) -> bool {
        self.lacks_probe(name)
            && self.attachments[name].copies.are_possible
            && self.transactions.get(&id).is_some_and(|found| {
                let is_rejected = matches!(found.blame, Some(CountedBlame::Reject { .. }));
                found.is_within() && (!found.phase.is_holding() || is_rejected || self.required_row(id, name).is_some())
            })
    }

    /// Follows a fence that has rolled back. No copy has its row, so the session's next opening SQL asks for that.
    pub(super) fn require_fence(&mut self, id: GlobalId, name: &ResourceName) {
        if let Some(session) = self.connection_of(id).filter(|_| self.may_be_at_copy(id, name)) {
            self.copies(name).suspect(session, id);
        }
    }

    pub(super) fn required_row(&self, id: GlobalId, name: &ResourceName) -> Option<GlobalId> {
        self.attachments[name].copies.required_row(self.connection_of(id)?)
    }

    /// Follows a marker row that is stored in the server's database.
    pub(super) fn require_no_row(&mut self, id: GlobalId, name: &ResourceName) {
        if let Some(session) = self.connection_of(id).filter(|_| self.lacks_probe(name)) {
            self.copies(name).confirm(session);
        }
    }

    /// Makes an outage of a blame that quotes the error of such a statement. Only the error's text tells it from an
    /// error of the application: clients do not report which statement has failed, and the codes are the same.
    pub(super) fn excuse_copy(&mut self, cx: &mut Context<'_>, id: GlobalId, blame: CountedBlame) -> CountedBlame {
        use CountedBlame::{Message, Outage, Unknown};
        let (Some(transaction), Message { error } | Outage { error } | Unknown { error }) =
            (self.transactions.get(&id), &blame)
        else {
            return blame;
        };
        let named = transaction.branches.keys().find(|name| error.contains(&format!("{} at {name},", id.sequence)));
        let Some(name) =
            named.or(transaction.last.as_ref()).filter(|name| self.attachments.contains_key(name)).cloned()
        else {
            return blame;
        };
        let lacks_row = self.required_row(id, &name).is_some()
            && ["null", OUTCOME_TABLE].iter().all(|word| error.to_lowercase().contains(word));
        if !lacks_row && !error.contains(&format!("{COPY_ERROR}{}", id.sequence)) {
            return blame;
        }
        self.report_copy(cx, &name);
        Outage { error: format!("{name}: {USES_COPY}") }
    }
}
