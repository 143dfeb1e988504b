//! Several changes in one step. Used by definitions.

use handfast_wire::v1;

use super::is_unknown_request;
use crate::error::RequestError;
use crate::handfast::Handfast;
use crate::session::Ask;

impl Handfast {
    /// Makes all changes or none. The refusal of one has its position in `expected`, counted from 1.
    #[doc(hidden)]
    pub async fn configure(&self, changes: Vec<Ask>, dry_run: bool) -> Result<(), RequestError> {
        let changes = changes.into_iter().map(|ask| v1::Request { ask: Some(ask) }).collect();
        self.done(Ask::Configure(v1::Configure { changes, dry_run })).await
    }

    /// Whether the server is new enough for [`Self::configure`].
    #[doc(hidden)]
    pub async fn can_configure(&self) -> Result<bool, RequestError> {
        match self.configure(Vec::new(), true).await {
            Err(RequestError::Refused(refused)) if is_unknown_request(&refused) => Ok(false),
            result => result.map(|()| true),
        }
    }

    /// Makes one such change at an older server.
    #[doc(hidden)]
    pub async fn configure_one(&self, change: Ask) -> Result<(), RequestError> {
        let older = "this server is too old for the change; upgrade the server";
        self.done(change).await.map_err(|error| super::or_older(error, older))
    }
}
