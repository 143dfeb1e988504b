//! The end of a dependent's work: the first step of a commit, after which the owner takes over (P106).

use handfast_db::{BranchFailure, RollbackCause};
use handfast_wire::v1;

use super::Ending;
use super::request::last_sends;
use super::role::Role;
use crate::error::RequestError;
use crate::limits::COMMIT_ANSWERED_WITHIN;
use crate::send::SendError;
use crate::session::{Ask, expect_response};

/// Why a dependent is not known to have finished. In either case, report a failure to the owner.
#[derive(Debug, Clone, thiserror::Error)]
#[non_exhaustive]
pub enum FinishError {
    /// The whole transaction is rolled back.
    #[error("rolled back: {why}")]
    RolledBack { why: RollbackCause },
    /// The response was lost. If the owner commits, the transaction either includes this work or rolls back.
    #[error("the dependent may or may not have finished: {0}")]
    Unknown(RequestError),
}

impl Ending {
    pub async fn finish(mut self) -> Result<(), FinishError> {
        let failure = match self.prepare_as_dependent().await {
            Ok(ask) => match self.ask_to_finish(ask).await {
                Ok(()) => return Ok(()),
                // The owner may commit, so the prepared databases are left to the coordinator.
                Err(error) if error.may_have_happened() => return Err(FinishError::Unknown(error)),
                Err(error) => BranchFailure::blameless(RollbackCause::Server { reason: error.to_string() }),
            },
            Err(failure) => failure,
        };
        Err(FinishError::RolledBack { why: self.roll_back_for(failure).await })
    }

    async fn prepare_as_dependent(&mut self) -> Result<v1::FinishDependent, BranchFailure> {
        let Role::Dependent(dependent) = self.role else {
            return Err(misuse("only a dependent finishes; the owner calls commit"));
        };
        self.failure.take().map_or(Ok(()), Err)?;
        self.send_last().await.map_err(|error| BranchFailure::blameless(error.into()))?;
        // The coordinator gives a dependent no last resource.
        let (prepared, _) = self.make_ready().await?;
        Ok(v1::FinishDependent { gtrid: self.id.to_string(), dependent, prepared })
    }

    /// Sends the messages that would go out with a commit.
    async fn send_last(&mut self) -> Result<(), SendError> {
        let messages = last_sends(&self.session, self.id, std::mem::take(&mut self.sends)).await?;
        if !messages.is_empty() {
            let ask = v1::Send { transaction: Some(self.id.into()), messages, ..v1::Send::default() };
            self.session.send_request(Ask::Send(ask)).await?;
        }
        Ok(())
    }

    async fn ask_to_finish(&self, ask: v1::FinishDependent) -> Result<(), RequestError> {
        let answer = self.session.send_within(Ask::FinishDependent(ask), COMMIT_ANSWERED_WITHIN).await?;
        expect_response!(self.session, answer, Done, "finish").map(drop)
    }
}

/// The failure of a call that is not for this party, and that no retry can cure.
pub(super) fn misuse(text: &'static str) -> BranchFailure {
    BranchFailure::blameless(RollbackCause::OtherRole { text })
}
