//! The stored audit log.
//!
//! Changes and refusals are two series with limits of their own (S21). Within a series, positions have no gaps, and ids
//! and times rise. So a record is found by binary search, and a page can be read in either direction.

use std::ops::Range;

use handfast_protocol::{AuditAction, AuditFilter, AuditPage, AuditRecord, QueueName, Timestamp};
use handfast_store::{Family, Overlay, Store, StoreError};

use super::{AuditCommand, AuditEntry, Audited};
use crate::codec::audit::{decode_positions, decode_record, encode_positions, encode_record};
use crate::fatal::unreadable;
use crate::limits::{
    AUDIT_CHANGES_MAX, AUDIT_DELETES_MAX, AUDIT_EXAMINED_MAX, AUDIT_KEPT_FOR, AUDIT_PAGE_BYTES, AUDIT_PAGE_MAX,
    AUDIT_REFUSALS_MAX,
};

const POSITIONS_KEY: &[u8] = &[0x67];

/// The positions that are in use, by [`Series`].
pub(crate) type Positions = [Range<u64>; 2];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Series {
    Changes,
    Refusals,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Stored {
    pub id: u64,
    pub at: Timestamp,
    pub count: u64,
    pub entry: AuditEntry,
}

impl Series {
    const ALL: [Series; 2] = [Series::Changes, Series::Refusals];

    fn key(self, position: u64) -> Vec<u8> {
        let first = if self == Series::Changes { 0x64 } else { 0x66 };
        [&[first][..], &position.to_be_bytes()].concat()
    }

    fn limit(self) -> u64 {
        if self == Series::Changes { AUDIT_CHANGES_MAX } else { AUDIT_REFUSALS_MAX }
    }

    fn get(self, overlay: &Overlay<'_>, position: u64) -> Result<Stored, StoreError> {
        let key = self.key(position);
        let bytes = overlay.get(Family::State, &key)?.unwrap_or_default();
        decode_record(&bytes).map_err(|cause| unreadable("audit record", &key, &cause))
    }

    fn put(self, overlay: &mut Overlay<'_>, position: u64, stored: Stored) -> Audited {
        overlay.put(Family::State, self.key(position), encode_record(&stored));
        Audited { position, record: self.record(stored) }
    }

    fn record(self, Stored { id, at, count, entry }: Stored) -> AuditRecord {
        let mut record = AuditRecord::default();
        (record.id, record.at, record.count, record.is_refused) = (id, at, count, self == Series::Refusals);
        (record.user, record.address, record.action) = (entry.user, entry.address, entry.action);
        (record.object, record.detail) = (entry.object, entry.detail);
        record
    }

    /// The first position whose record does not satisfy `is_before`.
    fn partition(
        self,
        overlay: &Overlay<'_>,
        Range { mut start, mut end }: Range<u64>,
        is_before: impl Fn(&Stored) -> bool,
    ) -> Result<u64, StoreError> {
        while start < end {
            let middle = start.midpoint(end);
            if is_before(&self.get(overlay, middle)?) { start = middle + 1 } else { end = middle }
        }
        Ok(start)
    }
}

impl Stored {
    fn is_outdated(&self, now: Timestamp) -> bool {
        now.since(self.at) > AUDIT_KEPT_FOR
    }
}

fn positions(overlay: &Overlay<'_>) -> Result<Positions, StoreError> {
    let Some(bytes) = overlay.get(Family::State, POSITIONS_KEY)? else { return Ok(Positions::default()) };
    decode_positions(&bytes).map_err(|cause| unreadable("audit positions", POSITIONS_KEY, &cause))
}

/// `follows_effect`: whether the preceding command of the entry has taken effect.
pub(crate) fn apply(
    overlay: &mut Overlay<'_>,
    now: Timestamp,
    command: AuditCommand,
    follows_effect: bool,
) -> Result<Option<Audited>, StoreError> {
    let mut positions = positions(overlay)?;
    let (series, entry, count) = match command {
        AuditCommand::Change(_) if !follows_effect => return Ok(None),
        AuditCommand::Change(entry) | AuditCommand::Action(entry) => (Series::Changes, entry, 1),
        AuditCommand::Refusal { entry, count } => (Series::Refusals, entry, count),
        AuditCommand::Repeat { position, count } if positions[Series::Refusals as usize].contains(&position) => {
            let mut stored = Series::Refusals.get(overlay, position)?;
            stored.count = stored.count.saturating_add(count);
            return Ok(Some(Series::Refusals.put(overlay, position, stored)));
        }
        AuditCommand::Repeat { .. } => return Ok(None),
    };
    let id = positions.iter().map(|used| used.end).sum::<u64>() + 1;
    let used = &mut positions[series as usize];
    let audited = series.put(overlay, used.end, Stored { id, at: now, count, entry });
    used.end += 1;
    for (series, used) in Series::ALL.into_iter().zip(&mut positions) {
        for oldest in used.clone().take(AUDIT_DELETES_MAX) {
            if used.end - oldest <= series.limit() && !series.get(overlay, oldest)?.is_outdated(now) {
                break;
            }
            overlay.delete(Family::State, series.key(oldest));
            used.start += 1;
        }
    }
    overlay.put(Family::State, POSITIONS_KEY, encode_positions(&positions));
    Ok(Some(audited))
}

/// Returns the times of the last change up to `time`, and of the first one after it.
pub(crate) fn changes_around(store: &dyn Store, time: Timestamp) -> Result<[Option<Timestamp>; 2], StoreError> {
    let overlay = Overlay::new(store);
    let [used, _] = positions(&overlay)?;
    let next = Series::Changes.partition(&overlay, used.clone(), |stored| stored.at <= time)?;
    let read = |position| used.contains(&position).then(|| Series::Changes.get(&overlay, position)).transpose();
    Ok([read(next.wrapping_sub(1))?, read(next)?].map(|stored| Some(stored?.at)))
}

/// The records of one series that a read has not examined yet.
struct Unread {
    series: Series,
    positions: Range<u64>,
    next: Option<Stored>,
}

impl Unread {
    fn new(
        overlay: &Overlay<'_>,
        (series, used): (Series, Range<u64>),
        now: Timestamp,
        filter: &AuditFilter,
    ) -> Result<Unread, StoreError> {
        let (above, below) = if filter.is_newest_first { (None, filter.after) } else { (filter.after, None) };
        let start = series.partition(overlay, used.clone(), |stored| {
            stored.is_outdated(now) || Some(stored.at) < filter.since || Some(stored.id) <= above
        })?;
        let end = series.partition(overlay, start..used.end, |stored| {
            filter.until.is_none_or(|until| stored.at < until) && below.is_none_or(|below| stored.id < below)
        })?;
        let mut unread = Unread { series, positions: start..end, next: None };
        unread.advance(overlay, filter)?;
        Ok(unread)
    }

    /// Returns the next record, and reads the one behind it.
    fn advance(&mut self, overlay: &Overlay<'_>, filter: &AuditFilter) -> Result<Option<Stored>, StoreError> {
        let position = if filter.is_newest_first { self.positions.next_back() } else { self.positions.next() };
        let behind = position.map(|position| self.series.get(overlay, position)).transpose()?;
        Ok(std::mem::replace(&mut self.next, behind))
    }
}

/// Returns one page. Outdated records are omitted, also while no new record has deleted them.
pub(crate) fn read(store: &dyn Store, now: Timestamp, filter: &AuditFilter) -> Result<AuditPage, StoreError> {
    let overlay = Overlay::new(store);
    let wants_refusals = filter.has_action(AuditAction::AccessRefused.as_str());
    let is_wanted = |series| filter.action.is_none() || wants_refusals == (series == Series::Refusals);
    let wanted = Series::ALL.into_iter().zip(positions(&overlay)?).filter(|(series, _)| is_wanted(*series));
    let mut unread = wanted.map(|used| Unread::new(&overlay, used, now, filter)).collect::<Result<Vec<_>, _>>()?;
    let queue = filter.queue.as_ref().and_then(|name| QueueName::to_read(name).ok());
    let queue = queue.map(|name| name.whole().folded().to_owned());
    let limit = filter.limit.unwrap_or(AUDIT_PAGE_MAX).clamp(1, AUDIT_PAGE_MAX) as usize;
    let rank = |stored: &Stored| if filter.is_newest_first { !stored.id } else { stored.id };
    let (mut page, mut bytes) = (AuditPage::default(), 0);
    for _ in 0..AUDIT_EXAMINED_MAX {
        let first = unread.iter_mut().min_by_key(|unread| (unread.next.is_none(), unread.next.as_ref().map(rank)));
        let Some(first) = first.filter(|_| page.records.len() < limit && bytes < AUDIT_PAGE_BYTES) else { break };
        let Some(stored) = first.advance(&overlay, filter)? else { break };
        page.next = Some(stored.id);
        let entry = &stored.entry;
        if filter.has_action(&entry.action)
            && filter.user.as_ref().is_none_or(|user| *user == entry.user)
            && queue.as_ref().is_none_or(|queue| entry.queues.contains(queue))
        {
            bytes += entry.object.len() + entry.detail.len();
            page.records.push(first.series.record(stored));
        }
    }
    page.next.take_if(|_| unread.iter().all(|unread| unread.next.is_none()));
    Ok(page)
}

#[cfg(test)]
mod tests {
    use handfast_store::MemStore;

    use super::*;
    use crate::audit::Change;

    const DAY: u64 = 86_400_000;

    fn write(store: &mut MemStore, at: u64, commands: impl IntoIterator<Item = AuditCommand>) {
        let mut overlay = Overlay::new(store);
        for command in commands {
            apply(&mut overlay, Timestamp(at), command, true).unwrap();
        }
        let batch = overlay.into_batch();
        store.write(batch).unwrap();
    }

    fn change(user: &str) -> AuditCommand {
        AuditCommand::Action(Change::new(AuditAction::Backup, &"", "").by(user.to_owned(), None))
    }

    fn refusal(user: &str) -> AuditCommand {
        let entry = Change::new(AuditAction::AccessRefused, &"", "").by(user.to_owned(), None);
        AuditCommand::Refusal { entry, count: 1 }
    }

    /// The ids on all pages, and the number of pages.
    fn ids(store: &MemStore, now: u64, mut filter: AuditFilter) -> (Vec<u64>, usize) {
        let mut ids = Vec::new();
        for pages in 1.. {
            let page = read(store, Timestamp(now), &filter).unwrap();
            ids.extend(page.records.iter().map(|record| record.id));
            let Some(next) = page.next else { return (ids, pages) };
            filter = filter.after(next);
        }
        unreachable!()
    }

    #[test]
    fn both_series_are_read_as_one_in_either_direction() {
        let mut store = MemStore::default();
        for at in 1..=7 {
            write(&mut store, at, [if at % 3 == 0 { refusal("eve") } else { change("ann") }]);
        }
        let all = AuditFilter::new;
        assert_eq!(ids(&store, 9, all().limit(2)), (vec![1, 2, 3, 4, 5, 6, 7], 4));
        assert_eq!(ids(&store, 9, all().limit(7).newest_first()), (vec![7, 6, 5, 4, 3, 2, 1], 1));
        let span = all().since(Timestamp(3)).until(Timestamp(6)).limit(1);
        assert_eq!(ids(&store, 9, span.clone()).0, [3, 4, 5]);
        assert_eq!(ids(&store, 9, span.newest_first()).0, [5, 4, 3]);
        assert_eq!(ids(&store, 9, all().action("access")).0, [3, 6]);
        assert_eq!(ids(&store, 9, all().action("backup").after(4)).0, [5, 7]);
        assert_eq!(ids(&store, 9, all().user("eve").newest_first()).0, [6, 3]);
    }

    #[test]
    fn records_end_after_400_days() {
        let mut store = MemStore::default();
        write(&mut store, 0, [change("ann"), refusal("eve")]);
        write(&mut store, DAY, [change("ann")]);
        assert_eq!(ids(&store, 400 * DAY, AuditFilter::new()).0, [1, 2, 3]);
        assert_eq!(ids(&store, 400 * DAY + 1, AuditFilter::new()).0, [3]);
        write(&mut store, 401 * DAY, [change("ann"), AuditCommand::Repeat { position: 0, count: 1 }]);
        assert_eq!(positions(&Overlay::new(&store)).unwrap(), [1..3, 1..1]);
        for key in Series::ALL.map(|series| series.key(0)) {
            assert_eq!(store.get(Family::State, &key).unwrap(), None);
        }
    }

    #[test]
    fn s21_refusals_displace_only_refusals() {
        let mut store = MemStore::default();
        write(&mut store, 0, [change("ann")]);
        write(&mut store, 1, (0..AUDIT_REFUSALS_MAX + 2).map(|_| refusal("eve")));
        let first = read(&store, Timestamp(2), &AuditFilter::new().limit(2)).unwrap();
        assert_eq!(first.records.iter().map(|record| record.id).collect::<Vec<_>>(), [1, 4]);
        assert_eq!(ids(&store, 2, AuditFilter::new().user("ann").newest_first()), (vec![1], 21));
    }
}
