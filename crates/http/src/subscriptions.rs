//! The routes that list and change the subscriptions of topics.

use axum::Json;
use axum::response::{IntoResponse, Response};
use handfast_json::{SubscriptionChanged, SubscriptionRecord};
use handfast_protocol::Filter;
use serde::Deserialize;
use utoipa::ToSchema;

use super::Problem;
use super::body::RequestBody;
use super::caller::Caller;
use super::parameters::QueueInPath;

const EXAMPLE: &str = r#"{"queue": "emea", "where": ["region=emea"]}"#;

/// A subscriber and one of its filters.
#[derive(Debug, Default, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct Subscriber {
    /// The queue or topic that gets the copies.
    queue: String,
    /// Conditions that must all hold: `HEADER=VALUE`, `label=TEXT`, `label^=PREFIX` or `priority>=N`.
    #[serde(default, rename = "where")]
    conditions: Vec<String>,
    /// A JMS selector that must hold too. Responses show it as the condition `selector~=SELECTOR`.
    selector: Option<String>,
    /// Ask a remote's topic for what the subscribers of the local topic `queue` want. Only for subscribing.
    #[serde(default)]
    on_demand: bool,
    /// Remove the subscription's other filters in the same step. Only for subscribing.
    #[serde(default)]
    replace: bool,
}

impl Subscriber {
    async fn read(body: RequestBody) -> Result<Subscriber, Problem> {
        let mut subscriber: Subscriber = body.json(EXAMPLE).await?;
        subscriber.conditions.extend(subscriber.selector.as_deref().map(Filter::condition_of));
        Ok(subscriber)
    }

    fn conditions(&self) -> Vec<&str> {
        self.conditions.iter().map(String::as_str).collect()
    }

    fn changed(&self, topic: &str, subscribed: bool) -> Response {
        Json(SubscriptionChanged { topic, queue: &self.queue, subscribed, conditions: &self.conditions })
            .into_response()
    }
}

/// Lists the subscriptions in which a queue is the topic or the subscriber.
#[utoipa::path(
    get, path = "/queues/{queue}/subscriptions", tag = "queues", operation_id = "listSubscriptions",
    params(QueueInPath),
    responses((status = OK, description = "The subscriptions", body = Vec<SubscriptionRecord>)),
)]
pub async fn list(caller: Caller, QueueInPath(queue): QueueInPath) -> Result<Json<Vec<SubscriptionRecord>>, Problem> {
    let views = caller.client().await?.subscriptions(queue.as_str()).await?;
    Ok(Json(views.into_iter().map(SubscriptionRecord::from).collect()))
}

/// Subscribes a queue to the topic in the path, or adds a filter to that subscription.
#[utoipa::path(
    post, path = "/queues/{queue}/subscribe", tag = "queues", operation_id = "subscribe",
    params(QueueInPath),
    request_body = Subscriber,
    responses((status = OK, description = "The filter was added", body = SubscriptionChanged)),
)]
pub async fn subscribe(
    caller: Caller,
    QueueInPath(topic): QueueInPath,
    body: RequestBody,
) -> Result<Response, Problem> {
    let subscriber = Subscriber::read(body).await?;
    let (client, topic) = (caller.client().await?, topic.as_str());
    match subscriber.on_demand {
        false if subscriber.replace => client.resubscribe(topic, &subscriber.queue, &subscriber.conditions()).await?,
        false => client.subscribe(topic, &subscriber.queue, &subscriber.conditions()).await?,
        true if subscriber.conditions.is_empty() && !subscriber.replace => {
            client.subscribe_on_demand(topic, &subscriber.queue).await?
        }
        true => return Err(Problem::malformed("on_demand: such a subscription has no conditions of its own")),
    }
    Ok(subscriber.changed(topic, true))
}

/// Removes a filter from a subscription to the topic in the path. Without conditions, ends the whole subscription.
#[utoipa::path(
    post, path = "/queues/{queue}/unsubscribe", tag = "queues", operation_id = "unsubscribe",
    params(QueueInPath),
    request_body = Subscriber,
    responses((status = OK, description = "The filter was removed", body = SubscriptionChanged)),
)]
pub async fn unsubscribe(
    caller: Caller,
    QueueInPath(topic): QueueInPath,
    body: RequestBody,
) -> Result<Response, Problem> {
    let subscriber = Subscriber::read(body).await?;
    if subscriber.on_demand || subscriber.replace {
        let field = if subscriber.on_demand { "on_demand" } else { "replace" };
        return Err(Problem::malformed(format!("{field}: omit it to unsubscribe")));
    }
    caller.client().await?.unsubscribe(topic.as_str(), &subscriber.queue, &subscriber.conditions()).await?;
    Ok(subscriber.changed(topic.as_str(), false))
}
