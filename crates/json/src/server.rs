//! JSON records for server status, console login links and backups.

use handfast_client::{BackupView, GaugeView, Uuid};
use serde::Serialize;
use utoipa::ToSchema;

#[derive(Debug, Serialize, ToSchema)]
pub struct StatusRecord {
    manager_id: String,
    gauges: Vec<GaugeRecord>,
}

impl StatusRecord {
    pub fn new(manager_id: Uuid, gauges: Vec<GaugeView>) -> StatusRecord {
        let gauges = gauges.into_iter().map(GaugeRecord::from).collect();
        StatusRecord { manager_id: manager_id.to_string(), gauges }
    }
}

#[derive(Debug, Serialize, ToSchema)]
pub struct GaugeRecord {
    name: String,
    value: u64,
    limit: Option<u64>,
    what: String,
}

impl From<GaugeView> for GaugeRecord {
    fn from(GaugeView { name, what, value, limit }: GaugeView) -> GaugeRecord {
        GaugeRecord { name, value, limit, what }
    }
}

/// A single-use login link for the console.
#[derive(Debug, Serialize)]
pub struct ConsoleOpened<'a> {
    pub url: &'a str,
}

#[derive(Debug, Serialize)]
pub struct BackupRecord<'a> {
    pub directory: &'a str,
    pub bytes: u64,
    pub up_to: String,
}

impl<'a> BackupRecord<'a> {
    pub fn new(directory: &'a str, view: &BackupView) -> BackupRecord<'a> {
        BackupRecord { directory, bytes: view.bytes, up_to: view.up_to.to_string() }
    }
}
