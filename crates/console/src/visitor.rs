//! The authenticated user of a console request.

use axum::extract::FromRequestParts;
use axum::http::StatusCode;
use axum::http::request::Parts;
use handfast_client::{Handfast, RefusalCode, RequestError};
use handfast_protocol::UserId;

use super::Console;
use super::trouble::Trouble;
use handfast_http::Caller;
use handfast_server::Entered;

/// A user, with a client that has the user's permissions. The client's session ends with the request.
#[derive(Debug)]
pub struct Visitor {
    pub user: UserId,
    pub client: Handfast,
}

impl Visitor {
    pub fn is_administrator(&self, console: &Console) -> bool {
        self.user == UserId::ADMINISTRATOR || console.sessions.core.users().borrow().is_administrator(self.user)
    }
}

impl FromRequestParts<Console> for Visitor {
    type Rejection = Trouble;

    async fn from_request_parts(parts: &mut Parts, console: &Console) -> Result<Visitor, Trouble> {
        // The authentication middleware inserts the principal.
        let entered = parts.extensions.get::<Entered>().cloned();
        let entered = entered.ok_or_else(|| Trouble::new(StatusCode::UNAUTHORIZED, "login required"))?;
        let user = entered.user;
        let client = Caller::new(console.sessions.clone(), entered).client().await?;
        Ok(Visitor { user, client })
    }
}

/// Returns `None` if the user lacks permission, or if this kind of server does not have the object.
pub fn if_allowed<T>(answer: Result<T, RequestError>) -> Result<Option<T>, Trouble> {
    match answer {
        Ok(found) => Ok(Some(found)),
        Err(error) => match error.code() {
            Some(RefusalCode::AccessDenied | RefusalCode::QueueNotFound | RefusalCode::NotHere) => Ok(None),
            _ => Err(error.into()),
        },
    }
}
