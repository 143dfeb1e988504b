//! The section of the queue page that lists the queue's subscriptions, as a topic and as a subscriber.

use handfast_client::{Handfast, QueueView, SubscriptionView};
use handfast_protocol::Filter;

use super::error::PageError;
use super::fields::Fields;
use super::format::visible;
use super::pager::Pager;
use super::user::if_allowed;

#[derive(Debug)]
pub struct Subscriptions {
    pub rows: Vec<SubscriptionRow>,
    pub pager: Pager,
}

#[derive(Debug)]
pub struct SubscriptionRow {
    pub topic: String,
    pub queue: String,
    pub filters: String,
    /// The user who lacks a permission, if the subscription is suspended.
    pub suspended_for: Option<String>,
}

impl Subscriptions {
    /// Lists suspended subscriptions first. Returns `None` for a queue that is neither a topic nor a subscriber.
    pub async fn of(client: &Handfast, queue: &QueueView, fields: &Fields) -> Result<Option<Subscriptions>, PageError> {
        let mut views = if_allowed(client.subscriptions(&queue.name).await)?.unwrap_or_default();
        if views.is_empty() && !queue.settings.topic {
            return Ok(None);
        }
        views.sort_by_key(|view| !is_suspended(view));
        let (views, pager) = Pager::cut(views, fields, "queue", &[("name", &queue.name)]);
        let row = |view: SubscriptionView| SubscriptionRow {
            filters: visible(&view.filters_text()),
            suspended_for: view.user.clone().filter(|_| is_suspended(&view)),
            topic: view.topic,
            queue: view.queue,
        };
        Ok(Some(Subscriptions { rows: views.into_iter().map(row).collect(), pager }))
    }
}

pub fn is_suspended(view: &SubscriptionView) -> bool {
    view.state == "suspended"
}

/// The field `where` has one condition on each line.
pub async fn subscribe(client: &Handfast, fields: &Fields) -> Result<(), PageError> {
    let conditions: Vec<&str> = fields.text("where").lines().map(str::trim).filter(|line| !line.is_empty()).collect();
    Filter::checked(&conditions).map_err(|error| PageError::malformed(error.to_string()))?;
    Ok(client.subscribe(fields.text("name"), fields.text("queue"), &conditions).await?)
}

pub async fn unsubscribe(client: &Handfast, fields: &Fields) -> Result<(), PageError> {
    Ok(client.unsubscribe(fields.text("topic"), fields.text("queue"), &[]).await?)
}
