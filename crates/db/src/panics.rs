//! Converts a panic in a driver into an error. Database libraries panic on some unexpected responses, and that must
//! affect only one resource, not the whole process.

use std::any::Any;
use std::future::poll_fn;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::pin;
use std::task::Poll;

use crate::driver::{CallError, Class};

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("the driver panicked: {message}")]
pub struct DriverPanic {
    message: String,
}

impl DriverPanic {
    fn of(payload: &(dyn Any + Send)) -> DriverPanic {
        let text = payload.downcast_ref::<String>().map(String::as_str).or_else(|| payload.downcast_ref().copied());
        DriverPanic { message: text.unwrap_or("no message").to_owned() }
    }
}

/// Never `Unreachable`: the database may be healthy, so an operator must not decide the outcome without it (P16).
impl CallError for DriverPanic {
    fn class(&self) -> Class {
        Class::Refused
    }
}

/// Runs `work`. A panic drops it like a cancellation, which closes the connection that it owns.
///
/// # Errors
/// The message of the panic.
pub async fn catch_panic<T>(work: impl Future<Output = T>) -> Result<T, DriverPanic> {
    let mut work = pin!(work);
    poll_fn(|context| match catch_unwind(AssertUnwindSafe(|| work.as_mut().poll(context))) {
        Ok(polled) => polled.map(Ok),
        Err(payload) => Poll::Ready(Err(DriverPanic::of(&*payload))),
    })
    .await
}
