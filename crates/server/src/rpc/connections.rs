//! Serves the requests about connections. The registry knows who is behind a session, and the state machine knows what
//! the session is waiting for and holding. Followers relay their clients, so the leader has all of them (P77).

use handfast_protocol::{AuditAction, ConnectionId, Rights, UserId};
use handfast_state_machine::inspection::{Inspected, Inspection};
use handfast_state_machine::{Request, Response};
use handfast_wire::v1;
use handfast_wire::v1::refusal::Code;
use handfast_wire::v1::reply::Answer;
use prost::Message;

use super::convert::{self, ConnectionQuery, ConnectionRequest, encode_connection, encode_held, encode_key};
use super::registry::{Selection, SessionId};
use super::unary::AdminService;
use crate::auth::authenticator::Principal;
use crate::limits::CONNECTIONS_PAGE_BYTES;

type Answered = Result<Answer, Box<v1::Reply>>;

impl AdminService {
    pub(super) async fn answer_connections(&self, request: ConnectionRequest, principal: &Principal) -> v1::Reply {
        let answered = match request {
            ConnectionRequest::List(query) => self.list_connections(*query, principal).await,
            ConnectionRequest::Close(id) => self.close_connection(id, principal).await,
            ConnectionRequest::Held(inspection) => self.list_held(*inspection, principal).await,
        };
        answered.map_or_else(|refused| *refused, |answer| v1::Reply { answer: Some(answer) })
    }

    async fn list_connections(&self, query: ConnectionQuery, asker: &Principal) -> Answered {
        let ConnectionQuery { id, user, queue, held_for, near_timeout, after, limit, current } = query;
        // The refusals below tell which users and connections exist.
        self.authorize(asker, (Rights::GET_PROPERTIES, "see connections")).await?;
        let users = self.stats.core.users().borrow().clone();
        let user = user.map(|name| {
            let local = (users.name_of(UserId::ADMINISTRATOR) == name).then_some(UserId::ADMINISTRATOR);
            users.id_of(&name).or(local).ok_or_else(|| not_found(&format!("user {name}"), "user list"))
        });
        let mut selection = Selection { id, user: user.transpose()?, among: None };
        if (queue.is_some() || held_for.is_some() || near_timeout)
            && let Inspected::Consumers(found) =
                self.inspect(Inspection::Consumers { queue: queue.clone(), held_for, near_timeout }, asker).await?
        {
            selection.among = Some(found);
        }
        // One more than the limit shows whether there is another page.
        let (sessions, total) = self.stats.sessions.page(&selection, after.map(|id| id.connection), limit + 1);
        if let Some(id) = id.filter(|_| total == 0) {
            return Err(no_connection(id));
        }
        let connections: Vec<ConnectionId> = sessions.iter().take(limit).map(|info| info.id.connection).collect();
        let Inspected::Activity(activities) =
            self.inspect(Inspection::Activity { connections, first: queue }, asker).await?
        else {
            unreachable!("an inspection has the result of its name")
        };
        let (mut connections, mut bytes) = (Vec::new(), 0);
        for (info, activity) in sessions.iter().zip(activities) {
            let connection = encode_connection(info, &users.name_of(info.user), activity);
            bytes += connection.encoded_len();
            connections.push(v1::Connection { current: current == Some(info.id.connection), ..connection });
            if bytes >= CONNECTIONS_PAGE_BYTES {
                break;
            }
        }
        let next = connections.last().filter(|_| connections.len() < sessions.len()).map(|last| last.id.clone());
        Ok(Answer::Connections(v1::Connections { connections, total: total as u64, next }))
    }

    async fn close_connection(&self, id: SessionId, principal: &Principal) -> Answered {
        self.authorize(principal, (Rights::NONE, "close connections")).await?;
        let session = self.stats.sessions.get(id.connection).filter(|info| info.id == id);
        let session = session.ok_or_else(|| no_connection(id))?;
        let user = self.stats.authenticator.name_of(session.user);
        let detail = format!("user: {user}; address: {}", session.origin.address);
        let recorded = self.stats.core.record(principal, AuditAction::ConnectionClose, &id.to_string(), detail).await;
        recorded.map_err(|refusal| Box::new(convert::refusal(&refusal)))?;
        // The session may have ended by itself in the meantime, with the same effect.
        self.stats.sessions.close(id).await;
        Ok(Answer::Done(v1::Done::default()))
    }

    async fn list_held(&self, inspection: Inspection, asker: &Principal) -> Answered {
        if let Some(refused) = self.role.refusal(&Request::Inspect(Box::new(inspection.clone()))) {
            return Err(Box::new(refused));
        }
        let Inspected::Held { page, next } = self.inspect(inspection, asker).await? else {
            unreachable!("an inspection has the result of its name")
        };
        let messages = page.into_iter().map(|held| {
            let session = held.connection.and_then(|connection| self.stats.sessions.get(connection));
            let user = held.user.or(session.as_ref().map(|info| info.user));
            encode_held(held, user.map(|user| self.stats.authenticator.name_of(user)), session.as_ref())
        });
        Ok(Answer::HeldMessages(v1::HeldMessages { messages: messages.collect(), next: next.map(encode_key) }))
    }

    pub(super) async fn inspect(&self, inspection: Inspection, asker: &Principal) -> Result<Inspected, Box<v1::Reply>> {
        match self.stats.core.send_request_as(asker, Request::Inspect(Box::new(inspection)), None).await {
            Ok(Ok(Response::Inspected(inspected))) => Ok(inspected),
            Ok(Ok(other)) => unreachable!("an inspection answers Inspected, not {other:?}"),
            Ok(Err(refusal)) => Err(Box::new(convert::refusal(&refusal))),
            Err(_) => Err(Box::new(convert::stopping())),
        }
    }
}

fn no_connection(id: SessionId) -> Box<v1::Reply> {
    not_found(&format!("open connection {id}"), "connection list")
}

fn not_found(what: &str, command: &str) -> Box<v1::Reply> {
    Box::new(convert::refused(Code::NotFound, format!("there is no {what}; see: handfast {command}")))
}
