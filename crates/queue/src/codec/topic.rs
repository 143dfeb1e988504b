//! Serialization of the commands and records of topics.

use bytes::Bytes;
use handfast_protocol::{Filter, UserId};
use serde::{Deserialize, Serialize};

use super::parts::{KeyRecord, XidRecord};
use super::{Unreadable, read, write};
use crate::QueueId;
use crate::topic::{
    Alternative, Recipients, Subscription, SubscriptionId, SubscriptionKind, TopicCommand, Unconfirmed,
};

/// A variant is stored by its index, so new variants go at the end.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum TopicRecord<'a> {
    Subscribe {
        topic: u32,
        queue: u32,
        #[serde(borrow)]
        filter: Option<Vec<&'a str>>,
        user: u32,
    },
    Unsubscribe {
        topic: u32,
        queue: u32,
        #[serde(borrow)]
        filter: Option<Vec<&'a str>>,
    },
    Distribute {
        #[serde(borrow)]
        xid: XidRecord<'a>,
        /// Each message with its accepting and its refusing subscribers.
        messages: Vec<(KeyRecord, Vec<u32>, Vec<u32>)>,
    },
    /// Like `Distribute`, with the suspended subscribers as the third list.
    DistributeWithheld {
        #[serde(borrow)]
        xid: XidRecord<'a>,
        messages: Vec<(KeyRecord, [Vec<u32>; 3])>,
    },
    Resubscribe {
        topic: u32,
        queue: u32,
        #[serde(borrow)]
        filter: Vec<&'a str>,
        user: u32,
    },
    SetFilters {
        /// Each topic and subscriber with its filters.
        #[serde(borrow)]
        filters: Vec<(u32, u32, Vec<Vec<&'a str>>)>,
        user: u32,
    },
}

#[derive(Serialize, Deserialize)]
struct SubscriptionForm<'a> {
    #[serde(borrow)]
    alternatives: Vec<(Vec<&'a str>, [u64; 8])>,
    user: u32,
    kind: KindForm,
}

#[derive(Serialize, Deserialize)]
enum KindForm {
    Local,
    OnDemand,
    Requested,
    UnconfirmedLocal(Option<(u8, u64)>),
    UnconfirmedOnDemand(Option<(u8, u64)>),
}

pub(super) fn conditions(filter: &Filter) -> Vec<&str> {
    filter.conditions().collect()
}

pub(super) fn filter_of(conditions: &[&str]) -> Result<Filter, Unreadable> {
    Filter::new(conditions).map_err(Unreadable::malformed)
}

impl<'a> From<&'a TopicCommand> for TopicRecord<'a> {
    fn from(command: &'a TopicCommand) -> TopicRecord<'a> {
        match command {
            TopicCommand::Subscribe { id, filter, user } => TopicRecord::Subscribe {
                topic: id.topic.0,
                queue: id.queue.0,
                filter: filter.as_ref().map(conditions),
                user: user.0,
            },
            TopicCommand::Resubscribe { id, filter, user } => TopicRecord::Resubscribe {
                topic: id.topic.0,
                queue: id.queue.0,
                filter: conditions(filter),
                user: user.0,
            },
            TopicCommand::SetFilters { filters, user } => {
                let filters =
                    filters.iter().map(|(id, all)| (id.topic.0, id.queue.0, all.iter().map(conditions).collect()));
                TopicRecord::SetFilters { filters: filters.collect(), user: user.0 }
            }
            TopicCommand::Unsubscribe { id, filter } => TopicRecord::Unsubscribe {
                topic: id.topic.0,
                queue: id.queue.0,
                filter: filter.as_ref().map(conditions),
            },
            TopicCommand::Distribute { xid, messages } => {
                let numbers = |queues: &[QueueId]| queues.iter().map(|queue| queue.0).collect();
                let records = messages.iter().map(|Recipients { message, accepting, refusing, suspended }| {
                    (KeyRecord::from(message), [numbers(accepting), numbers(refusing), numbers(suspended)])
                });
                if messages.iter().any(|recipients| !recipients.suspended.is_empty()) {
                    return TopicRecord::DistributeWithheld { xid: xid.into(), messages: records.collect() };
                }
                let messages = records.map(|(key, [accepting, refusing, _])| (key, accepting, refusing)).collect();
                TopicRecord::Distribute { xid: xid.into(), messages }
            }
        }
    }
}

impl TopicRecord<'_> {
    pub(super) fn into_command(self) -> Result<TopicCommand, Unreadable> {
        let id = |topic, queue| SubscriptionId { topic: QueueId(topic), queue: QueueId(queue) };
        Ok(match self {
            TopicRecord::Subscribe { topic, queue, filter, user } => TopicCommand::Subscribe {
                id: id(topic, queue),
                filter: filter.as_deref().map(filter_of).transpose()?,
                user: UserId(user),
            },
            TopicRecord::Resubscribe { topic, queue, filter, user } => {
                TopicCommand::Resubscribe { id: id(topic, queue), filter: filter_of(&filter)?, user: UserId(user) }
            }
            TopicRecord::SetFilters { filters, user } => {
                let filters = filters.into_iter().map(|(topic, queue, all)| {
                    Ok((id(topic, queue), all.iter().map(|filter| filter_of(filter)).collect::<Result<_, _>>()?))
                });
                TopicCommand::SetFilters { filters: filters.collect::<Result<_, Unreadable>>()?, user: UserId(user) }
            }
            TopicRecord::Unsubscribe { topic, queue, filter } => TopicCommand::Unsubscribe {
                id: id(topic, queue),
                filter: filter.as_deref().map(filter_of).transpose()?,
            },
            TopicRecord::Distribute { xid, messages } => {
                let records =
                    messages.into_iter().map(|(key, accepting, refusing)| (key, [accepting, refusing, Vec::new()]));
                TopicCommand::Distribute { xid: xid.into_xid()?, messages: records.map(recipients).collect() }
            }
            TopicRecord::DistributeWithheld { xid, messages } => TopicCommand::Distribute {
                xid: xid.into_xid()?,
                messages: messages.into_iter().map(recipients).collect(),
            },
        })
    }
}

fn recipients((key, subscribers): (KeyRecord, [Vec<u32>; 3])) -> Recipients {
    let [accepting, refusing, suspended] = subscribers.map(|numbers| numbers.into_iter().map(QueueId).collect());
    Recipients { message: key.into(), accepting, refusing, suspended }
}

pub(crate) fn encode_subscription(Subscription { alternatives, user, kind, unconfirmed }: &Subscription) -> Bytes {
    let alternatives = alternatives.iter().map(|Alternative { filter, from }| (conditions(filter), *from)).collect();
    let kind = match (kind, unconfirmed) {
        (SubscriptionKind::Local, None) => KindForm::Local,
        (SubscriptionKind::Local, Some(mark)) => KindForm::UnconfirmedLocal(mark.request),
        (SubscriptionKind::OnDemand, None) => KindForm::OnDemand,
        (SubscriptionKind::OnDemand, Some(mark)) => KindForm::UnconfirmedOnDemand(mark.request),
        (SubscriptionKind::Requested, _) => KindForm::Requested,
    };
    write(&SubscriptionForm { alternatives, user: user.0, kind }, 64)
}

pub(crate) fn decode_subscription(bytes: &[u8]) -> Result<Subscription, Unreadable> {
    let SubscriptionForm { alternatives, user, kind } = read(bytes)?;
    let alternative =
        |(conditions, from): &(Vec<&str>, _)| Ok(Alternative { filter: filter_of(conditions)?, from: *from });
    let mut alternatives: Vec<Alternative> = alternatives.iter().map(alternative).collect::<Result<_, Unreadable>>()?;
    alternatives.shrink_to_fit();
    let (kind, unconfirmed) = match kind {
        KindForm::Local => (SubscriptionKind::Local, None),
        KindForm::OnDemand => (SubscriptionKind::OnDemand, None),
        KindForm::Requested => (SubscriptionKind::Requested, None),
        KindForm::UnconfirmedLocal(request) => (SubscriptionKind::Local, Some(Unconfirmed { request })),
        KindForm::UnconfirmedOnDemand(request) => (SubscriptionKind::OnDemand, Some(Unconfirmed { request })),
    };
    Ok(Subscription { alternatives, user: UserId(user), kind, unconfirmed })
}

pub(crate) fn encode_references(references: u64) -> Bytes {
    write(&references, 10)
}

pub(crate) fn decode_references(bytes: &[u8]) -> Result<u64, Unreadable> {
    read(bytes)
}

#[cfg(test)]
mod tests {
    use handfast_protocol::{Bqual, Gtrid, Xid};

    use super::*;
    use crate::MessageKey;

    #[test]
    fn the_stored_forms_stay() {
        let filter = Filter::new(&["a=b"]).unwrap();
        let alternatives = vec![Alternative { filter: filter.clone(), from: [0, 0, 0, 0, 7, 0, 0, 0] }];
        let subscription =
            Subscription { alternatives, user: UserId(16), kind: SubscriptionKind::Requested, unconfirmed: None };
        let marks =
            [(SubscriptionKind::Local, None, &[3, 0][..]), (SubscriptionKind::OnDemand, Some((4, 9)), &[4, 1, 4, 9])];
        for (kind, request, end) in marks {
            let marked = Subscription { kind, unconfirmed: Some(Unconfirmed { request }), ..subscription.clone() };
            let bytes = encode_subscription(&marked);
            assert_eq!((&bytes[16..], decode_subscription(&bytes)), (end, Ok(marked)));
        }
        let bytes = [1, 1, 1, 3, b'a', b'=', b'b', 0, 0, 0, 0, 7, 0, 0, 0, 16, 2];
        assert_eq!(&encode_subscription(&subscription)[..], bytes);
        assert_eq!(decode_subscription(&bytes), Ok(subscription));
        assert_eq!((&encode_references(3)[..], decode_references(&[1, 3])), (&[1, 3][..], Ok(3)));

        let id = SubscriptionId { topic: QueueId(2), queue: QueueId(3) };
        let xid = Xid { format_id: 9, gtrid: Gtrid::new(vec![5]).unwrap(), bqual: Bqual::new(vec![6]).unwrap() };
        let message = MessageKey { queue: QueueId(2), priority_level: 4, sequence: 7 };
        let messages = vec![Recipients {
            message,
            accepting: vec![QueueId(3)],
            refusing: vec![QueueId(8)],
            suspended: Vec::new(),
        }];
        let commands: [(TopicCommand, &[u8]); 5] = [
            (
                TopicCommand::SetFilters { filters: [(id, [filter.clone()].into())].into(), user: UserId(16) },
                b"\x01\x05\x01\x02\x03\x01\x01\x03a=b\x10",
            ),
            (
                TopicCommand::Resubscribe { id, filter: filter.clone(), user: UserId(16) },
                b"\x01\x04\x02\x03\x01\x03a=b\x10",
            ),
            (
                TopicCommand::Subscribe { id, filter: Some(filter), user: UserId(16) },
                b"\x01\0\x02\x03\x01\x01\x03a=b\x10",
            ),
            (TopicCommand::Unsubscribe { id, filter: None }, &[1, 1, 2, 3, 0]),
            (TopicCommand::Distribute { xid, messages }, &[1, 2, 9, 1, 5, 1, 6, 1, 2, 4, 7, 1, 3, 1, 8]),
        ];
        for (command, bytes) in commands {
            assert_eq!(&write(&TopicRecord::from(&command), 0)[..], bytes);
            assert_eq!(read::<TopicRecord<'_>>(bytes).and_then(TopicRecord::into_command), Ok(command));
        }
    }
}
