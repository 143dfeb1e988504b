//! The request that reads the audit log.

use handfast_protocol::{AuditAction, AuditFilter, QueueName, UserName};
use handfast_state_machine::{AuditRequest, Request};
use handfast_wire::{Malformed, v1};

pub fn read(wire: v1::ReadAudit) -> Result<Request, Malformed> {
    let filter = AuditFilter::from(wire);
    filter.user.as_deref().map(UserName::new).transpose()?;
    filter.queue.as_deref().map(QueueName::to_read).transpose()?;
    let actions = || AuditAction::ALL.iter().map(|action| action.as_str());
    if let Some(action) = filter.action.as_deref().filter(|_| !actions().any(|known| filter.has_action(known))) {
        return Err(Malformed::Action { action: action.to_owned(), known: actions().collect::<Vec<_>>().join(", ") });
    }
    Ok(Request::Audit(Box::new(AuditRequest::Read(filter))))
}
