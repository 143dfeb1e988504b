//! The JSON record of the audit log.

use handfast_client::AuditRecord;
use serde::Serialize;
use utoipa::ToSchema;

/// A change, or a request that was refused.
#[derive(Debug, Serialize, ToSchema)]
pub struct AuditEntryRecord {
    /// Rises by one with each record.
    id: u64,
    at: String,
    user: String,
    /// The client's IP address, or `null` for the local socket.
    address: Option<String>,
    /// The command of the CLI, such as `queue.grant`, or `access.refused`.
    action: String,
    object: String,
    /// Old and new values, or the cause of a refusal.
    detail: String,
    /// `ok` or `refused`.
    result: &'static str,
    /// How often the same request was refused within a minute; 1 for a change.
    count: u64,
}

impl From<AuditRecord> for AuditEntryRecord {
    fn from(record: AuditRecord) -> AuditEntryRecord {
        let result = record.result();
        let AuditRecord { id, at, user, address, action, object, detail, count, .. } = record;
        let (at, address) = (at.to_string(), address.map(|address| address.to_string()));
        AuditEntryRecord { id, at, user, address, action, object, detail, result, count }
    }
}
