//! Removes the sends that a rollback to a savepoint has undone: by their ids at a client's request (Q60), or by their
//! rows at a coordinator's (P251).

use std::collections::BTreeSet;

use handfast_mutants::{Mutant, is};
use handfast_protocol::{Caller, MessageId, Xid};

use super::branch::send_bytes;
use super::context::{Reply, StepContext};
use super::in_flight::Continuation;
use super::limits::REQUEST_MESSAGES_MAX;
use super::{Action, Manager, RequestRefused, Response};
use crate::limits::SEND_ROWS_LEVEL;
use crate::{Body, Command};

impl Manager {
    /// The discarded sends count towards quotas and the staging budget until the branch ends.
    pub(super) fn discard_sends(
        &mut self,
        cx: &mut StepContext<'_>,
        caller: &Caller,
        xid: &Xid,
        mut ids: BTreeSet<MessageId>,
    ) -> Reply {
        if ids.len() > REQUEST_MESSAGES_MAX {
            return Err(RequestRefused::TooManyMessages { count: ids.len(), limit: REQUEST_MESSAGES_MAX }.into());
        }
        let (_, branch) = self.branches.active(xid)?;
        // Ids are easy to guess, and no user may commit another's rows without their messages.
        if branch.user != caller.user {
            return Err(RequestRefused::TransactionNotActive { xid: xid.clone() }.into());
        }
        ids.retain(|id| !branch.sent_by_others.contains(id));
        let stage = branch.stage();
        let mut bodies = Vec::new();
        for send in branch.discard_sends(&mut ids) {
            self.active.release(send_bytes(&send));
            if let Body::Apart { body, .. } = send.body {
                bodies.push(body);
            }
        }
        self.unstage(cx, None, &bodies, 0);
        // The branch's commit or prepare follows this command in the log, so the response need not wait.
        if let Some(stage) = stage.filter(|_| !ids.is_empty() && !is(Mutant::KeepsStagedSends)) {
            let command = Command::DiscardStaged { stage, ids };
            self.in_flight.propose(cx.out, command, Continuation::Unstage { staged_charge: 0 });
        }
        Ok(Some(Response::Done))
    }

    /// The response waits for the log, because the commit may reach another leader.
    pub(super) fn undo_prepared(
        &mut self,
        cx: &mut StepContext<'_>,
        caller: &Caller,
        xid: Xid,
        rows: BTreeSet<u32>,
    ) -> Reply {
        if cx.state.level() < SEND_ROWS_LEVEL || !cx.state.is_prepared(&xid) {
            return Ok(Some(Response::Done));
        }
        let command = Command::UndoSends { xid, stage: None, rows };
        self.in_flight.propose(cx.out, command, Continuation::Confirm { request: caller.request });
        Ok(None)
    }

    /// Undoes sends of a local branch, which is active or prepared. Its commit follows in the same log.
    pub fn undo_sends(&mut self, xid: Xid, rows: BTreeSet<u32>, out: &mut Vec<Action>) {
        let stage = self.branches.active(&xid).ok().and_then(|(_, branch)| {
            branch.undo_sends(&rows);
            branch.stage()
        });
        self.in_flight.propose(
            out,
            Command::UndoSends { xid, stage, rows },
            Continuation::Unstage { staged_charge: 0 },
        );
    }
}
