//! Serialization of a message's optional properties as tag-value pairs. A new property needs only a new tag, not a new
//! message format.

use std::num::NonZeroU32;

use handfast_protocol::{
    Acknowledge, DeadLetterReason, DeliveryOptions, ProducerName, QueueName, Timestamp, TransactionBoundary, UserId,
};
use serde::Serialize;
use uuid::Uuid;

use super::orphans::{sent_by_form, sent_by_of};
use super::parts::{KeyRecord, ReasonRecord, queue_name};
use super::replay::transaction_id;
use super::{Unreadable, read_form};
use crate::remote::{Departure, LetterRoute, ReturnedLetter};
use crate::replay::ReplayMark;
use crate::topic::{Copied, RequestMark};
use crate::{Actor, Grouping, MarkedQueue, More, OldPosition, Once, QueueId, SendRow};

pub(super) type MorePairs = Vec<(u32, Vec<u8>)>;

/// These tags are persisted, so a tag must never be reused.
const DELIVER_AT: u32 = 1;
const RETRY_AT: u32 = 2;
const RECEIVED_AT: u32 = 3;
const TRANSACTION: u32 = 4;
const GROUPED_BY_VALUES: u32 = 5;
const ORDER_KEY: u32 = 6;
const ACKNOWLEDGE: u32 = 7;
const ACKNOWLEDGE_QUEUE: u32 = 8;
const CLASS: u32 = 9;
const ADDRESSEE: u32 = 10;
const UNDELIVERABLE: u32 = 11;
const COPIED: u32 = 12;
const SUBSCRIPTION: u32 = 13;
const DEPARTURE: u32 = 16;
const TIME_TO_REACH_QUEUE: u32 = 17;
const JOURNAL: u32 = 18;
const DEAD_LETTER_AT_SOURCE: u32 = 19;
const AWAIT_REACHED: u32 = 20;
const REJECTED: u32 = 35;
const MAY_REPLY: u32 = 21;
const LETTER_ROUTE: u32 = 22;
const RETURNED: u32 = 23;
const TRACE_TO: u32 = 24;
const TRACE_QUEUE: u32 = 25;
const REQUESTER: u32 = 26;
const ACTING_USER: u32 = 27;
const ACTING_REQUESTER: u32 = 28;
const RETURNED_BY: u32 = 29;
const MARKED_QUEUE: u32 = 30;
const ACKNOWLEDGE_BODY: u32 = 31;
const BOUNDARY: u32 = 32;
const GROUPED_BY_LOCATIONS: u32 = 36;
const ONCE: u32 = 37;
const DISCARDS_SENDS_IN: u32 = 38;
const REPLAYED: u32 = 39;
const RANK: u32 = 40;
const LEFT: u32 = 41;
const SENT_BY: u32 = 44;
const DUE_DATE: u32 = 48;
const SEND_ROW: u32 = 49;

pub(super) fn more_pairs(more: &More) -> MorePairs {
    let More {
        deliver_at,
        due_date,
        retry_at,
        received_at,
        transaction,
        departure,
        copied,
        subscription,
        grouping,
        order_key,
        rank,
        left,
        options,
        acknowledge_queue,
        trace_queue,
        class,
        may_reply,
        marked_queue,
        requester,
        actor,
        returned_by,
        letter_route,
        returned,
        addressee,
        undeliverable,
        once,
        send_row,
        discards_sends_in,
        replayed,
        sent_by,
    } = more;
    let mut pairs = Vec::new();
    add(&mut pairs, DELIVER_AT, deliver_at.map(|at| at.0).as_ref());
    add(&mut pairs, DUE_DATE, due_date.map(|date| date.0).as_ref());
    add(&mut pairs, RETRY_AT, retry_at.map(|at| at.0).as_ref());
    add(&mut pairs, RECEIVED_AT, received_at.map(|at| at.0).as_ref());
    add(&mut pairs, TRANSACTION, transaction.as_ref());
    add(&mut pairs, COPIED, copied.as_ref().map(|copied| (copied.topic.as_str(), copied.passed)).as_ref());
    add(&mut pairs, SUBSCRIPTION, subscription.map(|mark| (mark.outgoing.0, mark.user.0)).as_ref());
    add(&mut pairs, GROUPED_BY_VALUES, (*grouping == Grouping::Values).then_some(&()));
    add(&mut pairs, GROUPED_BY_LOCATIONS, (*grouping == Grouping::Locations).then_some(&()));
    add(&mut pairs, ORDER_KEY, order_key.as_ref());
    add(&mut pairs, RANK, rank.as_ref());
    add(&mut pairs, LEFT, left.as_ref().map(|left| (KeyRecord::from(&left.place), left.rank)).as_ref());
    add(&mut pairs, ADDRESSEE, addressee.as_ref().map(QueueName::as_str).as_ref());
    add(&mut pairs, UNDELIVERABLE, undeliverable.map(DeadLetterReason::as_str).as_ref());
    let departure = departure.map(|Departure { leadership, bundle }| (leadership.into_bytes(), bundle));
    add(&mut pairs, DEPARTURE, departure.as_ref());
    add(&mut pairs, ACKNOWLEDGE_QUEUE, acknowledge_queue.map(|queue| queue.0).as_ref());
    add(&mut pairs, CLASS, class.map(|class| class.as_str()).as_ref());
    add_options(&mut pairs, options);
    add(&mut pairs, MAY_REPLY, may_reply.then_some(&()));
    let route =
        letter_route.as_ref().map(|route| (route.outgoing.0, route.first_queue.as_str(), route.time_to_reach_queue));
    add(&mut pairs, LETTER_ROUTE, route.as_ref());
    let returned = returned.as_deref().map(|ReturnedLetter { queue, reason, error, attempts, abandoned }| {
        (queue.as_str(), ReasonRecord::from(*reason), error, attempts, abandoned)
    });
    add(&mut pairs, RETURNED, returned.as_ref());
    add(&mut pairs, TRACE_QUEUE, trace_queue.map(|queue| queue.0).as_ref());
    add(&mut pairs, REQUESTER, requester.as_ref());
    match actor {
        Some(Actor::User(user)) => add(&mut pairs, ACTING_USER, Some(&user.0)),
        Some(Actor::Requester(name)) => add(&mut pairs, ACTING_REQUESTER, Some(name)),
        None => {}
    }
    add(&mut pairs, RETURNED_BY, returned_by.map(|user| user.0).as_ref());
    add(&mut pairs, MARKED_QUEUE, marked_queue.map(|queue| (queue.id.0, queue.is_forwarded)).as_ref());
    add(&mut pairs, ONCE, once.as_ref().map(|once| (once.id.as_str(), once.digest)).as_ref());
    add(&mut pairs, SEND_ROW, send_row.map(|row| if let SendRow::Number(it) = row { it.get() } else { 0 }).as_ref());
    add(&mut pairs, DISCARDS_SENDS_IN, discards_sends_in.map(|queue| queue.0).as_ref());
    if let Some(mark) = replayed {
        add(&mut pairs, REPLAYED, Some(&(&mark.transaction.to_bytes()[..], mark.queue.0, mark.number)));
    }
    add(&mut pairs, SENT_BY, sent_by.map(sent_by_form).as_ref());
    pairs
}

fn add_options(pairs: &mut MorePairs, options: &DeliveryOptions) {
    let to = options.acknowledge_to.as_ref().map(QueueName::as_str);
    add(pairs, ACKNOWLEDGE, to.map(|to| (options.acknowledge.bits(), to)).as_ref());
    add(pairs, TIME_TO_REACH_QUEUE, options.time_to_reach_queue.as_ref());
    add(pairs, JOURNAL, options.journal.then_some(&()));
    add(pairs, DEAD_LETTER_AT_SOURCE, options.dead_letter_at_source.then_some(&()));
    add(pairs, AWAIT_REACHED, options.await_reached.then_some(&()));
    add(pairs, REJECTED, options.rejected.as_ref());
    add(pairs, TRACE_TO, options.trace_to.as_ref().map(QueueName::as_str).as_ref());
    add(pairs, ACKNOWLEDGE_BODY, options.acknowledge_body.then_some(&()));
    add(pairs, BOUNDARY, options.boundary.map(|it| (it.transaction, it.is_first, it.is_last)).as_ref());
}

pub(super) fn more_of(pairs: MorePairs) -> Result<Option<Box<More>>, Unreadable> {
    let mut more = More::default();
    for (tag, value) in pairs {
        match tag {
            DELIVER_AT => more.deliver_at = Some(Timestamp(read_form(&value)?)),
            DUE_DATE => more.due_date = Some(Timestamp(read_form(&value)?)),
            RETRY_AT => more.retry_at = Some(Timestamp(read_form(&value)?)),
            RECEIVED_AT => more.received_at = Some(Timestamp(read_form(&value)?)),
            TRANSACTION => more.transaction = Some(read_form::<&str>(&value)?.to_owned()),
            GROUPED_BY_LOCATIONS => more.grouping = read_form(&value).map(|()| Grouping::Locations)?,
            GROUPED_BY_VALUES => more.grouping = read_form(&value).map(|()| Grouping::Values)?,
            ORDER_KEY => more.order_key = Some(read_form::<&str>(&value)?.to_owned()),
            RANK => more.rank = Some(read_form(&value)?),
            LEFT => more.left = Some(Box::new(old_position_of(&value)?)),
            ADDRESSEE => more.addressee = Some(queue_name(read_form(&value)?)?),
            UNDELIVERABLE => {
                more.undeliverable = Some(read_form::<&str>(&value)?.parse().map_err(Unreadable::malformed)?)
            }
            COPIED => {
                let (topic, passed): (&str, u8) = read_form(&value)?;
                more.copied = Some(Box::new(Copied { topic: queue_name(topic)?, passed }));
            }
            SUBSCRIPTION => {
                let (outgoing, user): (u32, u32) = read_form(&value)?;
                more.subscription = Some(RequestMark { outgoing: QueueId(outgoing), user: UserId(user) });
            }
            DEPARTURE => {
                let (leadership, bundle): ([u8; 16], u64) = read_form(&value)?;
                more.departure = Some(Departure { leadership: Uuid::from_bytes(leadership), bundle });
            }
            ACKNOWLEDGE => {
                let (events, to): (u32, &str) = read_form(&value)?;
                let unknown = || Unreadable::malformed(format_args!("unknown events to acknowledge {events}"));
                more.options.acknowledge = Acknowledge::from_bits(events).ok_or_else(unknown)?;
                more.options.acknowledge_to = Some(queue_name(to)?);
            }
            ACKNOWLEDGE_QUEUE => more.acknowledge_queue = Some(QueueId(read_form(&value)?)),
            CLASS => more.class = Some(read_form::<&str>(&value)?.parse().map_err(Unreadable::malformed)?),
            TIME_TO_REACH_QUEUE => more.options.time_to_reach_queue = Some(read_form(&value)?),
            JOURNAL => more.options.journal = read_form(&value).map(|()| true)?,
            DEAD_LETTER_AT_SOURCE => more.options.dead_letter_at_source = read_form(&value).map(|()| true)?,
            REJECTED => more.options.rejected = Some(read_form::<&str>(&value)?.to_owned()),
            AWAIT_REACHED => more.options.await_reached = read_form(&value).map(|()| true)?,
            TRACE_TO => more.options.trace_to = Some(queue_name(read_form(&value)?)?),
            ACKNOWLEDGE_BODY => more.options.acknowledge_body = read_form(&value).map(|()| true)?,
            BOUNDARY => {
                let (transaction, is_first, is_last) = read_form(&value)?;
                more.options.boundary = Some(TransactionBoundary { transaction, is_first, is_last });
            }
            TRACE_QUEUE => more.trace_queue = Some(QueueId(read_form(&value)?)),
            MAY_REPLY => more.may_reply = read_form(&value).map(|()| true)?,
            REQUESTER => more.requester = Some(read_form::<&str>(&value)?.to_owned()),
            ACTING_USER => more.actor = Some(Actor::User(UserId(read_form(&value)?))),
            ACTING_REQUESTER => more.actor = Some(Actor::Requester(read_form::<&str>(&value)?.to_owned())),
            RETURNED_BY => more.returned_by = Some(UserId(read_form(&value)?)),
            MARKED_QUEUE => {
                let (id, is_forwarded) = read_form(&value)?;
                more.marked_queue = Some(MarkedQueue { id: QueueId(id), is_forwarded });
            }
            LETTER_ROUTE => {
                let (outgoing, first_queue, time_to_reach_queue): (u32, &str, _) = read_form(&value)?;
                let route = LetterRoute {
                    outgoing: QueueId(outgoing),
                    first_queue: queue_name(first_queue)?,
                    time_to_reach_queue,
                };
                more.letter_route = Some(Box::new(route));
            }
            RETURNED => {
                let (queue, reason, error, attempts, abandoned): (&str, ReasonRecord, &str, _, _) = read_form(&value)?;
                let (queue, reason, error) = (queue_name(queue)?, reason.into(), error.to_owned());
                more.returned = Some(Box::new(ReturnedLetter { queue, reason, error, attempts, abandoned }));
            }
            ONCE => more.once = Some(Box::new(once_of(&value)?)),
            SEND_ROW => {
                more.send_row = Some(NonZeroU32::new(read_form(&value)?).map_or(SendRow::Undone, SendRow::Number))
            }
            DISCARDS_SENDS_IN => more.discards_sends_in = Some(QueueId(read_form(&value)?)),
            REPLAYED => more.replayed = Some(Box::new(replay_mark_of(&value)?)),
            SENT_BY => more.sent_by = Some(sent_by_of(read_form(&value)?)),
            tag => return Err(Unreadable::malformed(format_args!("unknown message property tag {tag}"))),
        }
    }
    Ok(more.boxed())
}

fn replay_mark_of(value: &[u8]) -> Result<ReplayMark, Unreadable> {
    let (transaction, queue, number): (&[u8], u32, u64) = read_form(value)?;
    Ok(ReplayMark { transaction: transaction_id(transaction)?, queue: QueueId(queue), number })
}

fn old_position_of(value: &[u8]) -> Result<OldPosition, Unreadable> {
    let (place, rank): (KeyRecord, u64) = read_form(value)?;
    Ok(OldPosition { place: place.into(), rank })
}

fn once_of(value: &[u8]) -> Result<Once, Unreadable> {
    let (id, digest): (&str, u64) = read_form(value)?;
    Ok(Once { id: ProducerName::stored(id).map_err(Unreadable::malformed)?, digest })
}

fn add(pairs: &mut MorePairs, tag: u32, value: Option<&impl Serialize>) {
    if let Some(value) = value {
        let mut bytes = Vec::new();
        super::append_form(value, &mut bytes);
        pairs.push((tag, bytes));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_stored_forms_of_the_way_back_stay() {
        let queue = || queue_name("q").unwrap();
        let reason = handfast_protocol::DeadLetterReason::Rejected;
        let letter = ReturnedLetter { queue: queue(), reason, error: "e".to_owned(), attempts: 2, abandoned: 1 };
        let letter_route =
            Some(Box::new(LetterRoute { outgoing: QueueId(7), first_queue: queue(), time_to_reach_queue: None }));
        let more = More { may_reply: true, letter_route, returned: Some(Box::new(letter)), ..More::default() };
        assert_eq!(more_pairs(&more), [(21, vec![]), (22, vec![7, 1, b'q', 0]), (23, vec![1, b'q', 5, 1, b'e', 2, 1])]);
        assert_eq!(more_of(more_pairs(&more)), Ok(more.boxed()));
    }

    #[test]
    fn the_stored_form_of_an_undeliverable_reply_stays() {
        let (addressee, undeliverable) = (QueueName::new("q").ok(), Some(DeadLetterReason::AccessDenied));
        let more = More { addressee, undeliverable, ..More::default() };
        assert_eq!(more_pairs(&more), [(10, b"\x01q".to_vec()), (11, b"\x0cAccessDenied".to_vec())]);
        assert_eq!(more_of(more_pairs(&more)), Ok(more.boxed()));
    }

    #[test]
    fn the_stored_form_of_a_traced_message_stays() {
        let mut more = More { trace_queue: Some(QueueId(3)), ..More::default() };
        more.options.trace_to = QueueName::new("r").ok();
        assert_eq!(more_pairs(&more), [(24, vec![1, b'r']), (25, vec![3])]);
        assert_eq!(more_of(more_pairs(&more)), Ok(more.boxed()));
    }

    #[test]
    fn the_stored_form_of_a_rejected_send_stays() {
        let mut more = More::default();
        more.options.rejected = Some("e".to_owned());
        assert_eq!(more_pairs(&more), [(35, vec![1, b'e'])]);
        assert_eq!(more_of(more_pairs(&more)), Ok(more.boxed()));
    }

    #[test]
    fn the_stored_forms_of_a_boundary_and_of_the_wish_for_a_body_stay() {
        let mut more = More::default();
        more.options.acknowledge_body = true;
        more.options.boundary = Some(TransactionBoundary { transaction: 7, is_first: true, is_last: false });
        assert_eq!(more_pairs(&more), [(31, vec![]), (32, vec![7, 1, 0])]);
        assert_eq!(more_of(more_pairs(&more)), Ok(more.boxed()));
    }

    #[test]
    fn the_stored_form_of_an_idempotency_key_stays() {
        let once = Some(Box::new(Once { id: ProducerName::new("j").unwrap(), digest: 9 }));
        let more = More { once, ..More::default() };
        assert_eq!(more_pairs(&more), [(37, vec![1, b'j', 9])]);
        assert_eq!(more_of(more_pairs(&more)), Ok(more.boxed()));
    }

    #[test]
    fn the_stored_forms_of_a_replay_that_discards_sends_stay() {
        let more = More { discards_sends_in: Some(QueueId(3)), ..More::default() };
        assert_eq!(more_pairs(&more), [(38, vec![3])]);
        assert_eq!(more_of(more_pairs(&more)), Ok(more.boxed()));
        let fate = super::super::parts::FateRecord::from(crate::command::RemovalFate::ReplayTo(QueueId(3)));
        assert_eq!(super::super::write(&fate, 0)[..], [1, 5, 3]);
    }

    #[test]
    fn the_stored_form_of_a_replay_mark_stays() {
        let mark = ReplayMark { transaction: transaction_id(&[7; 40]).unwrap(), queue: QueueId(3), number: 9 };
        let more = More { replayed: Some(Box::new(mark)), ..More::default() };
        assert_eq!(more_pairs(&more), [(39, [&[40][..], &[7; 40], &[3, 9]].concat())]);
        assert_eq!(more_of(more_pairs(&more)), Ok(more.boxed()));
    }

    #[test]
    fn the_stored_forms_of_a_send_row_stay() {
        for (row, stored) in [(SendRow::Number(NonZeroU32::MIN), 1), (SendRow::Undone, 0)] {
            let more = More { send_row: Some(row), ..More::default() };
            assert_eq!(more_pairs(&more), [(49, vec![stored])]);
            assert_eq!(more_of(more_pairs(&more)), Ok(more.boxed()));
        }
    }

    #[test]
    fn the_stored_form_of_a_due_date_stays() {
        let more = More { due_date: Some(Timestamp(9)), ..More::default() };
        assert_eq!(more_pairs(&more), [(48, vec![9])]);
        assert_eq!(more_of(more_pairs(&more)), Ok(more.boxed()));
    }

    #[test]
    fn the_stored_form_of_a_key_stays() {
        let more = More { order_key: Some("c7".to_owned()), ..More::default() };
        assert_eq!(more_pairs(&more), [(6, vec![2, b'c', b'7'])]);
        assert_eq!(more_of(more_pairs(&more)), Ok(more.boxed()));
    }

    #[test]
    fn the_stored_form_of_delivery_options_stays() {
        let mut options = DeliveryOptions::default();
        (options.acknowledge, options.acknowledge_to) = (Acknowledge::ALL, QueueName::new("a").ok());
        options.time_to_reach_queue = Some(std::time::Duration::from_secs(2));
        (options.journal, options.dead_letter_at_source, options.await_reached) = (true, true, true);
        let class = Some(handfast_protocol::AcknowledgmentClass::Purged);
        let more = More { options, acknowledge_queue: Some(QueueId(3)), class, ..More::default() };
        let stored: [(u32, &[u8]); 7] =
            [(8, &[3]), (9, b"\x06Purged"), (7, &[7, 1, b'a']), (17, &[2, 0]), (18, &[]), (19, &[]), (20, &[])];
        assert_eq!(more_pairs(&more), stored.map(|(tag, value)| (tag, value.to_vec())));
        assert_eq!(more_of(more_pairs(&more)), Ok(more.boxed()));
    }
}
