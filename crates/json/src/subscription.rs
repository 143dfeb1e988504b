//! JSON records for the subscriptions of topics.

use handfast_client::SubscriptionView;
use serde::Serialize;
use utoipa::ToSchema;

/// A subscription of a queue to a topic.
#[derive(Debug, Serialize, ToSchema)]
pub struct SubscriptionRecord {
    topic: String,
    queue: String,
    /// A message is copied if all conditions of any filter hold.
    filters: Vec<Vec<String>>,
    /// The user whose permissions the subscription needs, or `null` for the local administrator.
    user: Option<String>,
    /// `active`, `suspended` or `remote`.
    state: String,
    on_demand: bool,
}

impl From<SubscriptionView> for SubscriptionRecord {
    fn from(view: SubscriptionView) -> SubscriptionRecord {
        let SubscriptionView { topic, queue, filters, user, state, on_demand, .. } = view;
        SubscriptionRecord { topic, queue, filters, user, state, on_demand }
    }
}

#[derive(Debug, Serialize, ToSchema)]
pub struct SubscriptionChanged<'a> {
    pub topic: &'a str,
    pub queue: &'a str,
    /// True if the filter was added, and false if it was removed.
    pub subscribed: bool,
    /// The conditions of that filter.
    pub conditions: &'a [String],
}
