//! Calls a handler's function in an open transaction: once, or in a group for each message in turn.

use std::panic::AssertUnwindSafe;
use std::time::Duration;

use futures_util::FutureExt;
use tokio::time::Instant;

use super::attempt::panicked;
use super::handler::Function;
use super::hook::Hook;
use super::policy::GroupSize;
use super::running::Claim;
use crate::error::HandlerResult;
use crate::{Received, Transaction};

pub(super) struct Calls<'a> {
    pub messages: &'a [Received],
    /// Set if the messages are a group.
    pub group: Option<&'a GroupSize>,
    /// Gets the time that the calls have taken.
    pub took: &'a mut Duration,
    pub hook: Option<&'a Hook>,
    pub claim: &'a Claim<'a>,
}

impl Calls<'_> {
    pub async fn run(self, tx: &mut Transaction, function: &Function) -> HandlerResult {
        let began = Instant::now();
        let Some(size) = self.group else {
            return function(tx, self.messages).await.inspect(|()| *self.took = began.elapsed());
        };
        tx.begin_calls();
        let mut has_lock_timeout = false;
        for (index, message) in self.messages.chunks(1).enumerate() {
            let call = async {
                if began.elapsed() > size.work_max() {
                    return Err(format!("its calls have taken more than {:?}", size.work_max()).into());
                }
                if index == 1 {
                    has_lock_timeout = tx.limit_lock_waits_of_joined().await?;
                }
                let started = Instant::now();
                self.call_in_group(tx, message, function).await?;
                let took = started.elapsed();
                // After a rollback to a savepoint, the handler could store that error as its result.
                if has_lock_timeout && took >= size.lock_timeout {
                    return Err(format!("a call has taken {took:?}, and may have caught a lock timeout").into());
                }
                HandlerResult::Ok(())
            };
            if let Err(error) = call.await {
                // If an earlier call has ended the database's transaction, later rows have committed by themselves (P129).
                if index > 0 && !tx.explains_absent_marker(&*error).await {
                    tx.reject_if_joined_marker_absent().await;
                }
                return Err(error);
            }
        }
        *self.took = began.elapsed();
        tx.end_calls();
        Ok(())
    }

    async fn call_in_group(&self, tx: &mut Transaction, message: &[Received], function: &Function) -> HandlerResult {
        let _claim = self.claim.another(message).ok_or("an earlier run of a message has not ended")?;
        let call = AssertUnwindSafe(async {
            function(tx, message).await?;
            Ok(tx.end_call().await?)
        });
        let call = async { call.catch_unwind().await.unwrap_or_else(|panic| Err(panicked("handler", &*panic))) };
        match self.hook {
            Some(hook) => hook.enclose_in_group(message, Box::pin(call)).await,
            None => call.await,
        }
    }
}
