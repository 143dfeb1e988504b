//! Topics: subscribing, unsubscribing, and the list of subscriptions.

use handfast_protocol::limits::fit_into_one_step;
use handfast_protocol::{Filter, QueueName};
use handfast_queue::leader::{self, SubscriptionChange, SubscriptionFilters, SubscriptionRequest};
use handfast_queue::topic::TopicRefused;
use handfast_state_machine::{Request, SubscriptionState, SubscriptionView};
use handfast_wire::v1::refusal::Code;
use handfast_wire::{Malformed, v1};

pub fn subscribe(wire: v1::Subscribe, with: fn(Filter) -> SubscriptionChange) -> Result<Request, Malformed> {
    let change = match wire.on_demand {
        false => with(Filter::new(&wire.conditions)?),
        true if wire.conditions.is_empty() => SubscriptionChange::OnDemand,
        true => return Err(Malformed::DemandWithFilter),
    };
    request(wire.topic, wire.queue, change)
}

pub fn unsubscribe(wire: v1::Unsubscribe) -> Result<Request, Malformed> {
    let change = match wire.conditions.is_empty() {
        true => SubscriptionChange::End,
        false => SubscriptionChange::Remove(Filter::new(&wire.conditions)?),
    };
    request(wire.topic, wire.queue, change)
}

pub fn set_filters(wire: v1::SetFilters) -> Result<Request, Malformed> {
    let filters = wire.subscriptions.iter().flat_map(|subscription| &subscription.filters);
    if !fit_into_one_step(wire.subscriptions.len(), filters.map(|it| it.conditions.iter().map(String::len).sum())) {
        return Err(Malformed::TooManyFilters);
    }
    let decode = |v1::SubscriptionFilters { topic, queue, filters }| {
        let filters = filters.iter().map(|filter| Filter::new(&filter.conditions)).collect::<Result<_, _>>()?;
        Ok(SubscriptionFilters { topic: QueueName::new(topic)?, queue: QueueName::new(queue)?, filters })
    };
    let all = wire.subscriptions.into_iter().map(decode).collect::<Result<_, Malformed>>()?;
    Ok(Request::Queue(leader::Request::SetFilters(all)))
}

fn request(topic: String, queue: String, change: SubscriptionChange) -> Result<Request, Malformed> {
    let request = SubscriptionRequest { topic: QueueName::new(topic)?, queue: QueueName::new(queue)?, change };
    Ok(Request::Queue(leader::Request::Subscription(Box::new(request))))
}

pub fn list(wire: v1::ListSubscriptions) -> Result<Request, Malformed> {
    Ok(Request::ListSubscriptions { queue: QueueName::new(wire.queue)?, after: wire.after })
}

pub fn encode_filter(filter: &Filter) -> v1::Filter {
    v1::Filter { conditions: filter.conditions().map(str::to_owned).collect() }
}

pub fn encode_page(page: &[SubscriptionView], next: Option<u64>) -> v1::Subscriptions {
    let subscription = |view: &SubscriptionView| v1::Subscription {
        topic: view.topic.to_string(),
        queue: view.queue.to_string(),
        filters: view.filters.iter().map(encode_filter).collect(),
        user: view.user.as_ref().map(ToString::to_string).unwrap_or_default(),
        state: match view.state {
            SubscriptionState::Active => "active",
            SubscriptionState::Suspended => "suspended",
            SubscriptionState::Remote => "remote",
        }
        .to_owned(),
        on_demand: view.on_demand,
    };
    v1::Subscriptions { subscriptions: page.iter().map(subscription).collect(), next: next.unwrap_or(0) }
}

pub fn refusal_code(refused: &TopicRefused) -> Code {
    match refused {
        TopicRefused::NotSubscribed { .. } | TopicRefused::NoFilter { .. } => Code::NotFound,
        TopicRefused::TooManyFilters
        | TopicRefused::TooManySearches { .. }
        | TopicRefused::TopicFull { .. }
        | TopicRefused::ServerFull => Code::TooMuch,
        TopicRefused::IsTopic { .. }
        | TopicRefused::NotTopic { .. }
        | TopicRefused::Fixed { .. }
        | TopicRefused::Signed { .. }
        | TopicRefused::Cycle { .. }
        | TopicRefused::RemoteSubscriber
        | TopicRefused::RemoteTemporary
        | TopicRefused::RequestTooLarge
        | TopicRefused::NoDemand
        | TopicRefused::NotListedOnce { .. }
        | TopicRefused::FollowsDemand { .. } => Code::Invalid,
    }
}
