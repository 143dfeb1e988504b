//! Conversions of the audit log's filter and pages.

use handfast_protocol::{AuditFilter, AuditPage, AuditRecord, Timestamp};

use crate::v1;

impl From<AuditFilter> for v1::ReadAudit {
    fn from(filter: AuditFilter) -> v1::ReadAudit {
        let AuditFilter { since, until, user, queue, action, is_newest_first, after, limit, .. } = filter;
        let (since_ms, until_ms) = (since.map(|at| at.0), until.map(|at| at.0));
        v1::ReadAudit { since_ms, until_ms, user, queue, action, newest_first: is_newest_first, after, limit }
    }
}

impl From<v1::ReadAudit> for AuditFilter {
    fn from(wire: v1::ReadAudit) -> AuditFilter {
        let mut filter = AuditFilter::new();
        (filter.since, filter.until) = (wire.since_ms.map(Timestamp), wire.until_ms.map(Timestamp));
        (filter.user, filter.queue, filter.action) = (wire.user, wire.queue, wire.action);
        (filter.is_newest_first, filter.after, filter.limit) = (wire.newest_first, wire.after, wire.limit);
        filter
    }
}

impl From<AuditPage> for v1::AuditPage {
    fn from(page: AuditPage) -> v1::AuditPage {
        let record = |AuditRecord { id, at, user, address, action, object, detail, is_refused, count, .. }| {
            let address = address.map(|address| address.to_string()).unwrap_or_default();
            v1::AuditRecord { id, at_ms: at.0, user, address, action, object, detail, refused: is_refused, count }
        };
        v1::AuditPage { records: page.records.into_iter().map(record).collect(), next: page.next }
    }
}

impl From<v1::AuditPage> for AuditPage {
    fn from(wire: v1::AuditPage) -> AuditPage {
        let record = |wire: v1::AuditRecord| {
            let mut record = AuditRecord::default();
            (record.id, record.at, record.address) = (wire.id, Timestamp(wire.at_ms), wire.address.parse().ok());
            (record.user, record.action, record.object) = (wire.user, wire.action, wire.object);
            (record.detail, record.is_refused, record.count) = (wire.detail, wire.refused, wire.count);
            record
        };
        let mut page = AuditPage::default();
        (page.records, page.next) = (wire.records.into_iter().map(record).collect(), wire.next);
        page
    }
}
