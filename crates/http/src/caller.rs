//! The authenticated user of a request, and an in-process client that acts as that user.

use std::sync::Arc;

use axum::extract::FromRequestParts;
use axum::http::request::Parts;
use axum::http::{StatusCode, header};
use futures_util::StreamExt;
use handfast_client::{Handfast, InProcess, RefusalCode, ServerFrames};
use handfast_protocol::UserId;
use handfast_wire::v1;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;

use super::lease::Lease;
use super::limits::SESSION_CHECK_INTERVAL;
use super::{Gateway, Problem};
use handfast_server::auth::authenticator::{AuthError, Principal};
use handfast_server::rpc::registry::Transport;
use handfast_server::rpc::session::Sessions;

#[derive(Debug, Clone)]
pub struct Caller {
    sessions: Sessions,
    principal: Principal,
    user_agent: Arc<str>,
    /// The lease whose end closes the session of [`Self::client`].
    lease: Option<Lease>,
}

impl Caller {
    pub fn new(sessions: Sessions, principal: Principal) -> Caller {
        Caller { sessions, principal, user_agent: Arc::default(), lease: None }
    }

    pub(crate) fn with_lease(self, lease: Option<Lease>) -> Caller {
        Caller { lease, ..self }
    }

    pub(crate) fn lease(&self) -> Option<&Lease> {
        self.lease.as_ref()
    }

    pub fn principal(&self) -> &Principal {
        &self.principal
    }

    pub fn user(&self) -> UserId {
        self.principal.user
    }

    pub fn is_administrator(&self) -> bool {
        self.principal.is_administrator(&self.sessions.core.users().borrow())
    }

    /// Whether the request's credential would still be accepted.
    pub fn is_authenticated(&self) -> bool {
        self.sessions.resources.stats.authenticator.is_valid(&self.principal)
    }

    /// Replaces `problem` with a 401 if the caller's key has since been revoked or has expired, which closes the
    /// caller's sessions.
    pub fn or_unauthenticated(&self, problem: Problem) -> Problem {
        if self.sessions.resources.stats.authenticator.is_valid(&self.principal.without_token_expiry()) {
            return problem;
        }
        let text = "the credentials are no longer valid, and the transaction was rolled back; use a valid key";
        Problem::new(StatusCode::UNAUTHORIZED, RefusalCode::AccessDenied, text)
    }

    /// Opens a client with its own session. Dropping the client closes the session and cancels pending requests, so a
    /// caller that disconnects leaves no receive waiting.
    pub async fn client(&self) -> Result<Handfast, Problem> {
        Ok(Handfast::in_process(Arc::new(self.clone()), "this server").await?)
    }
}

/// Tells whether the session that a client has now is still open. A session ends with the leader's epoch, and its
/// transactions end with it (P74).
#[derive(Debug, Clone)]
pub struct SessionWatch {
    client: Handfast,
    connection: u64,
}

impl SessionWatch {
    pub fn of(client: &Handfast) -> SessionWatch {
        SessionWatch { client: client.clone(), connection: client.connection_number() }
    }

    pub fn client(&self) -> &Handfast {
        &self.client
    }

    pub fn has_ended(&self) -> bool {
        self.client.connection_number() != self.connection
    }

    pub async fn ended(&self) {
        loop {
            tokio::time::sleep(SESSION_CHECK_INTERVAL).await;
            if self.has_ended() {
                return;
            }
        }
    }
}

impl InProcess for Caller {
    fn open(&self, frames: mpsc::Receiver<v1::ClientFrames>) -> ServerFrames {
        let transport = Transport::Http { user_agent: Arc::clone(&self.user_agent) };
        // A transaction outlasts the token of its first request, because each later request brings its own (S36).
        let principal = self.principal.without_token_expiry();
        let frames = ReceiverStream::new(frames).map(Ok);
        Box::pin(match self.lease.clone() {
            Some(lease) => self.sessions.open(transport, frames.take_until(Box::pin(lease.ended())), principal),
            None => self.sessions.open(transport, frames, principal),
        })
    }
}

/// The authentication middleware inserts the principal.
pub fn principal_of(parts: &Parts) -> Result<&Principal, Problem> {
    parts.extensions.get().ok_or_else(|| {
        Problem::new(StatusCode::UNAUTHORIZED, RefusalCode::AccessDenied, AuthError::MissingCredentials.to_string())
    })
}

impl FromRequestParts<Gateway> for Caller {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, gateway: &Gateway) -> Result<Caller, Problem> {
        let principal = principal_of(parts)?.clone();
        let user_agent = parts.headers.get(header::USER_AGENT).and_then(|name| name.to_str().ok());
        Ok(Caller {
            sessions: gateway.sessions.clone(),
            principal,
            user_agent: user_agent.unwrap_or_default().into(),
            lease: None,
        })
    }
}
