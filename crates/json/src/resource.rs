//! JSON records for resources, their health checks and the results of operations on them.

use handfast_client::{Finding, ResourceView};
use serde::Serialize;
use utoipa::ToSchema;

#[derive(Debug, Serialize, ToSchema)]
pub struct ResourceRecord {
    name: String,
    kind: &'static str,
    address: String,
    attached: bool,
    in_doubt: u64,
    problem: String,
    resource_id: String,
}

impl From<ResourceView> for ResourceRecord {
    fn from(view: ResourceView) -> ResourceRecord {
        ResourceRecord {
            name: view.resource.name.to_string(),
            kind: view.resource.kind.as_str(),
            address: view.resource.address,
            attached: view.is_attached,
            in_doubt: view.in_doubt,
            problem: view.problem,
            resource_id: view.resource.id.to_string(),
        }
    }
}

#[derive(Debug, Serialize, ToSchema)]
pub struct FindingRecord {
    pub ok: bool,
    pub what: String,
    pub remedy: String,
}

impl From<Finding> for FindingRecord {
    fn from(finding: Finding) -> FindingRecord {
        FindingRecord { ok: finding.is_ok, what: finding.what, remedy: finding.remedy }
    }
}

#[derive(Debug, Serialize, ToSchema)]
pub struct ResourceChanged<'a> {
    pub resource: &'a str,
    /// `added`, `removed` or `adopted`.
    pub action: &'static str,
}
