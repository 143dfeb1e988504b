//! Serialization of a message's optional properties as tag-value pairs. A new property needs only a new tag, not a new
//! message format.

use handfast_protocol::Timestamp;
use serde::Serialize;
use uuid::Uuid;

use super::{Unreadable, read_form};
use crate::remote::Departure;
use crate::{Grouping, More};

pub(super) type MorePairs = Vec<(u32, Vec<u8>)>;

/// These tags are persisted, so a tag must never be reused.
const DELIVER_AT: u32 = 1;
const RETRY_AT: u32 = 2;
const RECEIVED_AT: u32 = 3;
const TRANSACTION: u32 = 4;
const GROUPED_BY_VALUES: u32 = 5;
const ORDER_KEY: u32 = 6;
const DEPARTURE: u32 = 16;

pub(super) fn more_pairs(more: &More) -> MorePairs {
    let More { deliver_at, retry_at, received_at, transaction, departure, grouping, order_key } = more;
    let mut pairs = Vec::new();
    add(&mut pairs, DELIVER_AT, deliver_at.map(|at| at.0).as_ref());
    add(&mut pairs, RETRY_AT, retry_at.map(|at| at.0).as_ref());
    add(&mut pairs, RECEIVED_AT, received_at.map(|at| at.0).as_ref());
    add(&mut pairs, TRANSACTION, transaction.as_ref());
    add(&mut pairs, GROUPED_BY_VALUES, (*grouping == Grouping::Values).then_some(&()));
    add(&mut pairs, ORDER_KEY, order_key.as_ref());
    let departure = departure.map(|Departure { leadership, bundle }| (leadership.into_bytes(), bundle));
    add(&mut pairs, DEPARTURE, departure.as_ref());
    pairs
}

pub(super) fn more_of(pairs: MorePairs) -> Result<Option<Box<More>>, Unreadable> {
    let mut more = More::default();
    for (tag, value) in pairs {
        match tag {
            DELIVER_AT => more.deliver_at = Some(Timestamp(read_form(&value)?)),
            RETRY_AT => more.retry_at = Some(Timestamp(read_form(&value)?)),
            RECEIVED_AT => more.received_at = Some(Timestamp(read_form(&value)?)),
            TRANSACTION => more.transaction = Some(read_form::<&str>(&value)?.to_owned()),
            GROUPED_BY_VALUES => more.grouping = read_form(&value).map(|()| Grouping::Values)?,
            ORDER_KEY => more.order_key = Some(read_form::<&str>(&value)?.to_owned()),
            DEPARTURE => {
                let (leadership, bundle): ([u8; 16], u64) = read_form(&value)?;
                more.departure = Some(Departure { leadership: Uuid::from_bytes(leadership), bundle });
            }
            tag => return Err(Unreadable::malformed(format_args!("unknown message property tag {tag}"))),
        }
    }
    Ok(more.boxed())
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
    fn the_stored_form_of_a_key_stays() {
        let more = More { order_key: Some("c7".to_owned()), ..More::default() };
        assert_eq!(more_pairs(&more), [(6, vec![2, b'c', b'7'])]);
        assert_eq!(more_of(more_pairs(&more)), Ok(more.boxed()));
    }
}
