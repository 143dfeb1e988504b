//! Idempotent sends in a transaction (Q50). The leader compares such a send with the committed ones and with those of
//! its own branch. If its key is free, the messages carry the key to their commit, which compares again.

use handfast_protocol::{Caller, ConnectionId, ProducerName, Xid};
use handfast_store::Overlay;

use super::context::{Reply, StepContext, Stop};
use super::replies::{SendKind, names_temporary};
use super::send_digests::digests;
use super::sends::{Additions, staged_bodies};
use super::{Manager, NewBody, NewMessage, RequestRefused, Response};
use crate::digest::Digest;
use crate::limits::{ORPHANS_LEVEL, SEND_ROWS_LEVEL};
use crate::state::EarlierSend;
use crate::{Once, Refused};

impl Manager {
    pub(super) fn send_idempotent_in(
        &mut self,
        cx: &mut StepContext<'_>,
        caller: &Caller,
        xid: &Xid,
        id: ProducerName,
        mut messages: Vec<NewMessage>,
    ) -> Reply {
        let id = id.of(caller.user);
        let row = messages.first().and_then(|first| first.send_row).filter(|_| cx.state.level() >= SEND_ROWS_LEVEL);
        messages.iter_mut().for_each(|message| message.send_row = row);
        // A savepoint may undo the earlier send, and not a repetition with another row (P252).
        let is_own = self.branches.active(xid).is_ok_and(|(_, branch)| {
            branch.idempotent_sends.contains_key(&id) && branch.idempotent_rows.contains(&(id.clone(), row))
        });
        let (bodies, compared) =
            (staged_bodies(&messages), self.compare_with_earlier(cx, caller.connection, xid, id, &messages));
        let (once, earlier) = compared.inspect_err(|_| self.forget_bodies(cx, caller.connection, &bodies))?;
        let repeated = earlier.as_ref().map(|earlier| Response::Sent { ids: earlier.ids.clone(), repeated: true });
        if is_own || repeated.is_some() && cx.state.level() < ORPHANS_LEVEL {
            self.forget_bodies(cx, caller.connection, &bodies);
            return Ok(repeated);
        }
        // The branch keeps a repetition too. Its commit leaves it out, and becomes the sender of the first one (Q80).
        let due = messages.first().and_then(|message| message.deliver?.future_time(cx.now, self.date_offset));
        let additions = Additions { once: Some(&once), is_repeated: repeated.is_some(), ..Additions::default() };
        let sent = match self.send_in_branch(cx, caller, xid, messages, SendKind::Plain, additions) {
            Err(RequestRefused::Refused(Refused::QueueGone { .. })) if repeated.is_some() => return Ok(repeated),
            sent => sent?,
        };
        if let Response::Sent { ids, .. } = &sent
            && !ids.is_empty()
        {
            let (branch, digest) = (self.branches.active(xid)?.1, once.digest);
            branch.repetitions.extend(earlier.iter().flat_map(|it| it.ids.iter().copied().zip(ids.iter().copied())));
            let send = earlier.unwrap_or_else(|| EarlierSend { sent_at: cx.now, digest, ids: ids.clone(), due });
            branch.idempotent_rows.insert((once.id.clone(), row));
            branch.idempotent_sends.insert(once.id, EarlierSend { digest, ..send });
        }
        Ok(repeated.or(Some(sent)))
    }

    /// Returns the key with the complete digest, and the send that this one repeats.
    fn compare_with_earlier(
        &mut self,
        cx: &StepContext<'_>,
        connection: ConnectionId,
        xid: &Xid,
        id: ProducerName,
        messages: &[NewMessage],
    ) -> Result<(Once, Option<EarlierSend>), Stop> {
        let branch = self.branches.active(xid)?.1;
        let own = branch.idempotent_sends.get(&id).cloned();
        let replayed = branch.received.first().copied().filter(|_| branch.discards_sends && own.is_none());
        // A send to a temporary queue needs no permission, so it must not make dead letters.
        if messages.iter().any(|message| names_temporary(cx, &message.queue)) {
            return Err(RequestRefused::OnceToTemporary.into());
        }
        let earlier = EarlierSend::read(cx.state, &Overlay::new(cx.store), &id, cx.now)?.or(own);
        // A replay may send another version of its own first message (Q90).
        let may_differ = match replayed.zip(earlier.as_ref().and_then(|earlier| earlier.ids.first())) {
            Some((received, first)) => cx.state.is_replay_of(cx.store, &received, *first)?,
            None => false,
        };
        let digest = self.complete_digest(cx, connection, messages)?;
        let is_scheduled = messages.first().is_some_and(|message| message.deliver.is_some());
        match earlier {
            Some(earlier) if !may_differ && !earlier.is_repeated_by(digest, is_scheduled, cx.now) => {
                Err(Refused::IdUsed { id: id.to_string(), at: earlier.sent_at }.into())
            }
            earlier => Ok((Once { id, digest }, earlier)),
        }
    }

    /// The digest that [`crate::Command::SendOnce`] would store for the messages. The leader computes it, so that a
    /// commit reads no bodies.
    fn complete_digest(
        &self,
        cx: &StepContext<'_>,
        connection: ConnectionId,
        messages: &[NewMessage],
    ) -> Result<u64, Stop> {
        let digests = digests(messages, cx.state.level());
        let mut digest = Digest(digests.timed.unwrap_or(digests.untimed));
        for message in messages.iter().filter(|message| message.properties.encrypted_for().is_none()) {
            match &message.body {
                NewBody::Inline(bytes) => digest.add(bytes),
                &NewBody::Staged(body) => {
                    let missing = || RequestRefused::BodyNotStaged { body };
                    let staged = self.bodies.get(body, connection).ok_or_else(missing)?;
                    for part in 0..staged.parts {
                        digest.add(&cx.state.body_part(cx.store, body, part)?.ok_or_else(missing)?);
                    }
                    digest.add(&staged.tail);
                }
            }
            digest.add(&self.body_bytes(connection, &message.body).to_be_bytes());
        }
        Ok(digest.0)
    }
}
