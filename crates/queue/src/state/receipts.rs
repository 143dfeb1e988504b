//! Keeps the ids of the messages that transactions with other resources have received and sent, so that the report of a
//! loss can name those that no queue or journal has (Q78). The records are a ring in commit order, so writing one costs
//! a single put.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use handfast_protocol::{GlobalId, MessageId, Timestamp};
use handfast_store::{Overlay, Store, StoreError};

use super::keys::Key;
use super::orphans::OwnCommit;
use super::{State, records};
use crate::QueueId;
use crate::codec::{self, Receipt};
use crate::limits::{IDS_PER_RECEIPT_MAX, RECEIPTS_KEPT};
use crate::orphans::{ListedSend, SenderId};

/// The ids of the messages that each transaction has received from each queue.
pub type ReceivedIds = BTreeMap<(GlobalId, QueueId), Vec<MessageId>>;

fn read(overlay: &Overlay<'_>, number: u64) -> Result<Option<Receipt>, StoreError> {
    records::get(overlay, &Key::Receipt(number % RECEIPTS_KEPT), |bytes| codec::decode_receipt(bytes))
}

/// The first of these numbers that is not `is_before`, by bisection.
pub(super) fn search(
    Range { mut start, mut end }: Range<u64>,
    is_before: impl Fn(u64) -> Result<bool, StoreError>,
) -> Result<u64, StoreError> {
    while start < end {
        let middle = start.midpoint(end);
        match is_before(middle)? {
            true => start = middle + 1,
            false => end = middle,
        }
    }
    Ok(start)
}

/// The first of these numbers whose record is absent, or is not `is_before`.
fn search_receipts(
    overlay: &Overlay<'_>,
    numbers: Range<u64>,
    is_before: impl Fn(&Receipt) -> bool,
) -> Result<u64, StoreError> {
    search(
        numbers,
        |number| Ok(read(overlay, number)?.is_some_and(|found| found.number == number && is_before(&found))),
    )
}

/// The number of the next record. It follows from the ring, and is not stored.
pub(super) fn next_number(overlay: &Overlay<'_>) -> Result<u64, StoreError> {
    read(overlay, 0)?
        .map_or(Ok(0), |first| search_receipts(overlay, first.number..first.number + RECEIPTS_KEPT, |_| true))
}

impl State {
    /// `sends` is `None` if they are unknown.
    pub(super) fn write_receipts(
        &mut self,
        overlay: &mut Overlay<'_>,
        at: Timestamp,
        OwnCommit { id, received, .. }: &OwnCommit<'_>,
        sends: Option<&[ListedSend]>,
    ) {
        let mut received = received.chunks(IDS_PER_RECEIPT_MAX);
        let mut sent = sends.unwrap_or_default().chunks(IDS_PER_RECEIPT_MAX);
        for _ in 0..received.len().max(sent.len()) {
            let messages = received.next().unwrap_or_default().to_vec();
            let sends = sends.and(Some(sent.next().unwrap_or_default().to_vec()));
            let receipt = Receipt { number: self.next_receipt, at, transaction: *id, messages, sends };
            records::put(overlay, &Key::Receipt(receipt.number % RECEIPTS_KEPT), codec::encode_receipt(&receipt));
            self.next_receipt += 1;
        }
    }

    /// The records of these transactions, which were decided at or after `since`, and before `before`.
    pub(crate) fn receipts(
        &self,
        overlay: &Overlay<'_>,
        transactions: &[GlobalId],
        (since, before): (Option<Timestamp>, Option<Timestamp>),
    ) -> Result<Vec<Receipt>, StoreError> {
        let (wanted, mut found) = (BTreeSet::from_iter(transactions), Vec::new());
        for receipt in self.receipts_from(overlay, self.first_receipt_since(overlay, since)?) {
            let Some(receipt) = Some(receipt?).filter(|it| before.is_none_or(|end| it.at < end)) else { break };
            found.extend(wanted.contains(&receipt.transaction).then_some(receipt));
        }
        Ok(found)
    }

    pub(crate) fn oldest_receipt(&self) -> u64 {
        self.next_receipt.saturating_sub(RECEIPTS_KEPT)
    }

    pub(crate) fn first_receipt_since(
        &self,
        overlay: &Overlay<'_>,
        since: Option<Timestamp>,
    ) -> Result<u64, StoreError> {
        let kept = self.oldest_receipt()..self.next_receipt;
        search_receipts(overlay, kept, |it| since.is_some_and(|since| it.at < since))
    }

    /// The records from the number `first` on, as far as they are kept.
    pub(crate) fn receipts_from(
        &self,
        overlay: &Overlay<'_>,
        first: u64,
    ) -> impl Iterator<Item = Result<Receipt, StoreError>> {
        let kept = first.max(self.oldest_receipt())..self.next_receipt;
        kept.map_while(move |number| read(overlay, number).transpose())
    }

    /// What the transactions of [`State::receipts`] have received.
    pub(crate) fn received_ids(
        &self,
        store: &dyn Store,
        transactions: &[GlobalId],
        span: (Option<Timestamp>, Option<Timestamp>),
    ) -> Result<ReceivedIds, StoreError> {
        let mut ids = ReceivedIds::new();
        for Receipt { transaction, messages, .. } in self.receipts(&Overlay::new(store), transactions, span)? {
            messages.into_iter().for_each(|(queue, id)| ids.entry((transaction, queue)).or_default().push(id));
        }
        Ok(ids)
    }

    /// The number of the first record of a commit whose sends are known.
    pub(super) fn first_receipt(
        &self,
        overlay: &Overlay<'_>,
        id: GlobalId,
        at: Timestamp,
    ) -> Result<Option<u64>, StoreError> {
        let found = self.receipts(overlay, &[id], (Some(at), Some(Timestamp(at.0 + 1))))?;
        Ok(found.first().filter(|receipt| receipt.sends.is_some()).map(|receipt| receipt.number))
    }

    /// The sends in the records from `first` on. `None` if that has been overwritten.
    pub(super) fn listed_sends(
        &self,
        overlay: &Overlay<'_>,
        sender: SenderId,
        first: u64,
    ) -> Result<Option<Vec<ListedSend>>, StoreError> {
        let mut listed: Option<Vec<_>> = None;
        for number in first..self.next_receipt {
            let is_its = |it: &Receipt| it.number == number && SenderId::from(it.transaction) == sender;
            let Some(receipt) = read(overlay, number)?.filter(is_its) else { break };
            listed.get_or_insert_default().extend(receipt.sends.into_iter().flatten());
        }
        Ok(listed)
    }
}

#[cfg(test)]
mod tests {
    use handfast_store::MemStore;

    use super::*;

    #[test]
    fn q78_the_next_number_follows_from_the_ring() {
        let store = MemStore::default();
        let (mut overlay, transaction) = (Overlay::new(&store), GlobalId::from_bytes(&[7; 40]).unwrap());
        for number in 0..3 * RECEIPTS_KEPT {
            assert_eq!(next_number(&overlay).unwrap(), number);
            let receipt = Receipt { number, at: Timestamp(number), transaction, messages: Vec::new(), sends: None };
            records::put(&mut overlay, &Key::Receipt(number % RECEIPTS_KEPT), codec::encode_receipt(&receipt));
        }
        assert_eq!(search_receipts(&overlay, 8..12, |receipt| receipt.at < Timestamp(10)).unwrap(), 10);
    }
}
