//! The commit request. It is sent after all work is done or, in a delegated transaction, before the database work.

use std::pin::Pin;

use futures_util::FutureExt;
use futures_util::future::{MaybeDone, maybe_done};
use handfast_protocol::{GlobalId, Resource, is_msmq_name};
use handfast_wire::v1;

use crate::error::RequestError;
use crate::message::Message;
use crate::names::queue_list;
use crate::send::{self, Envelope, Keys, Outgoing, SendError};
use crate::session::{Answer, Ask, Pending, Session};

/// A request to commit whose answer has not been handled.
#[derive(Debug)]
pub struct CommitRequest {
    answer: MaybeDone<Pending>,
    pub is_sending: bool,
}

impl CommitRequest {
    /// `joining`: the last resource, if it joins now.
    pub async fn start(
        session: &Session,
        id: GlobalId,
        (prepared, send_rows): (Vec<String>, Vec<v1::SendRows>),
        messages: Vec<v1::NewMessage>,
        joining: Option<&Resource>,
    ) -> Result<CommitRequest, RequestError> {
        let (is_sending, joining) = (!messages.is_empty(), joining.map(v1::Resource::from));
        let ask = v1::Commit { gtrid: id.to_string(), prepared, messages, joining, send_rows };
        Ok(CommitRequest { answer: maybe_done(session.start_ask(Ask::Commit(ask), None).await?), is_sending })
    }

    /// Does not wait. A commit that waits for standbys must not be cancelled with the statements, so their `go` does not
    /// count (P124). Nor does one with a probe.
    pub fn has_go(&mut self) -> bool {
        (&mut self.answer).now_or_never();
        matches!(&self.answer, MaybeDone::Done(Ok(Answer::Go(go))) if !go.verifies && go.sql.is_empty())
    }

    pub async fn answer(mut self) -> Result<Answer, RequestError> {
        (&mut self.answer).await;
        Pin::new(&mut self.answer).take_output().expect("it has just been awaited")
    }
}

/// Messages that go out with the request to commit.
#[derive(Debug, Default)]
pub struct LastSends {
    messages: Vec<(String, Message)>,
    keys: Vec<Option<String>>,
    /// The first name or send that was refused. The commit reports it.
    refused: Option<Box<SendError>>,
    /// The sends of a group, which has no others.
    buffered: Vec<v1::NewMessage>,
}

impl LastSends {
    pub fn of_group(buffered: Vec<v1::NewMessage>) -> LastSends {
        LastSends { buffered, ..LastSends::default() }
    }

    pub fn after(self, refusal: Option<Box<SendError>>) -> LastSends {
        LastSends { refused: refusal.or(self.refused), ..self }
    }

    pub fn is_empty(&self) -> bool {
        self.messages.is_empty() && self.refused.is_none() && self.buffered.is_empty()
    }

    pub fn into_outgoing(self) -> Result<Outgoing, SendError> {
        let LastSends { messages, keys, refused, buffered } = self;
        if let Some(error) = refused {
            return Err(*error);
        }
        if messages.is_empty() {
            return Ok(Outgoing::of_checked(buffered));
        }
        Outgoing::of(messages.into_iter())?.keys(&Keys::Each(keys))
    }

    pub fn push(&mut self, queue: &str, message: Message, key: Option<String>) {
        if !is_msmq_name(queue) {
            return self.push_copy(queue, message, key);
        }
        match queue_list(queue) {
            Ok(list) => list.queues().iter().for_each(|to| self.push_copy(to.as_str(), message.clone(), key.clone())),
            Err(error) => {
                self.refused = self.refused.take().or(Some(Box::new(RequestError::Name(Box::new(error)).into())))
            }
        }
    }

    fn push_copy(&mut self, queue: &str, message: Message, key: Option<String>) {
        self.messages.push((queue.to_owned(), message));
        self.keys.push(key);
    }
}

/// Returns the messages that go out with the request to commit. If one of them has a staged body, all of them are sent now: the
/// branch has to own the body, however the commit ends.
pub async fn last_sends(session: &Session, id: GlobalId, sends: LastSends) -> Result<Vec<v1::NewMessage>, SendError> {
    match sends.into_outgoing()?.whole() {
        Ok(messages) => Ok(messages),
        Err(outgoing) => {
            send::send(session, Envelope { transaction: Some(id.into()), ..Envelope::default() }, outgoing).await?;
            Ok(Vec::new())
        }
    }
}
