//! Bounds the memory for the messages of all workers. A worker reserves room for the largest possible response before
//! it receives, and keeps what the response needs. Bodies that are read separately have a second budget, so a worker
//! never waits for a budget of which it holds a part.

use tokio::sync::{Semaphore, SemaphorePermit};

use crate::runner::limits::{
    BATCH_OVERHEAD_BYTES_MAX, BODIES_BYTES_MAX, INLINE_BYTES_MAX, MESSAGE_OVERHEAD_BYTES, RESPONSE_BYTES_MAX,
    RESPONSES_BYTES_MAX, VALUE_OVERHEAD_BYTES,
};

#[derive(Debug)]
pub struct Memory {
    responses: Semaphore,
    bodies: Semaphore,
    /// The bytes that each message needs apart from its content.
    overhead: usize,
}

impl Memory {
    /// `values`: the number of statements and values that each message is bound to.
    pub fn new(values: usize) -> Memory {
        let overhead = MESSAGE_OVERHEAD_BYTES + values * VALUE_OVERHEAD_BYTES;
        Memory { responses: Semaphore::new(RESPONSES_BYTES_MAX), bodies: Semaphore::new(BODIES_BYTES_MAX), overhead }
    }

    pub fn batch_max(&self) -> usize {
        (BATCH_OVERHEAD_BYTES_MAX / self.overhead).max(1)
    }

    pub async fn for_response(&self, messages: usize) -> SemaphorePermit<'_> {
        let bytes = (messages * INLINE_BYTES_MAX).min(RESPONSE_BYTES_MAX) + messages * self.overhead;
        reserve(&self.responses, bytes.min(RESPONSES_BYTES_MAX)).await
    }

    /// Releases the part of a reservation that a response of this size does not need.
    pub fn trim(&self, reserved: &mut SemaphorePermit<'_>, messages: usize, bytes: usize) {
        drop(reserved.split(reserved.num_permits().saturating_sub(bytes + messages * self.overhead)));
    }

    /// Bodies that exceed the budget take all of it.
    pub async fn for_bodies(&self, bytes: usize) -> SemaphorePermit<'_> {
        reserve(&self.bodies, bytes.min(BODIES_BYTES_MAX)).await
    }
}

async fn reserve(budget: &Semaphore, bytes: usize) -> SemaphorePermit<'_> {
    let bytes = u32::try_from(bytes).expect("the budgets are small");
    budget.acquire_many(bytes).await.expect("the budgets are never closed")
}
