//! JSON records for applying a file of definitions.

use serde::Serialize;
use utoipa::ToSchema;

/// One difference between a file and the server.
#[derive(Debug, Clone, Serialize, ToSchema)]
pub struct ChangeRecord {
    /// The action as the audit log names it, such as `queue.create`.
    pub action: String,
    pub object: String,
    /// Old and new values.
    pub detail: String,
}

#[derive(Debug, Serialize, ToSchema)]
pub struct DefinitionsApplied {
    /// True if the changes were only listed.
    pub dry_run: bool,
    /// Empty if the server already matched the file.
    pub changes: Vec<ChangeRecord>,
}
