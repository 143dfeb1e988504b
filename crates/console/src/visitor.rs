//! Somebody who looks at a page, or sends a form.

use axum::extract::FromRequestParts;
use axum::http::StatusCode;
use axum::http::request::Parts;
use handfast_client::{Handfast, RefusalCode, RequestError};
use handfast_protocol::UserId;

use super::Console;
use super::trouble::Trouble;
use handfast_http::Caller;
use handfast_server::Entered;

/// The client has this user's rights, and a session that ends with the request.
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
        // The door puts it there.
        let entered = parts.extensions.get::<Entered>().cloned();
        let entered = entered.ok_or_else(|| Trouble::new(StatusCode::UNAUTHORIZED, "please sign in"))?;
        let user = entered.user;
        let client = Caller::new(console.sessions.clone(), entered).client().await?;
        Ok(Visitor { user, client })
    }
}

/// `None` if the visitor has no right to know, or if this kind of server has no such thing.
pub fn if_allowed<T>(answer: Result<T, RequestError>) -> Result<Option<T>, Trouble> {
    match answer {
        Ok(found) => Ok(Some(found)),
        Err(error) => match error.code() {
            Some(RefusalCode::AccessDenied | RefusalCode::QueueNotFound | RefusalCode::NotHere) => Ok(None),
            _ => Err(error.into()),
        },
    }
}
