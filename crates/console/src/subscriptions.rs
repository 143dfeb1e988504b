//! The section of the queue page that lists the queue's subscriptions, as a topic and as a subscriber.

use handfast_client::{Handfast, SubscriptionView};
use handfast_protocol::QueueName;

use super::error::PageError;
use super::format::visible;
use super::user::if_allowed;

#[derive(Debug)]
pub struct SubscriptionRow {
    pub topic: String,
    pub queue: String,
    pub filters: String,
    /// The user who lacks a permission, if the subscription is suspended.
    pub suspended_for: Option<String>,
}

impl SubscriptionRow {
    pub async fn all(client: &Handfast, queue: &QueueName) -> Result<Vec<SubscriptionRow>, PageError> {
        if queue.part().is_some() {
            return Ok(Vec::new());
        }
        let row = |view: SubscriptionView| SubscriptionRow {
            filters: visible(&view.filters_text()),
            suspended_for: view.user.filter(|_| view.state == "suspended"),
            topic: view.topic,
            queue: view.queue,
        };
        Ok(if_allowed(client.subscriptions(queue.as_str()).await)?.into_iter().flatten().map(row).collect())
    }
}
