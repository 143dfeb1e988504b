//! Server identity, metrics and backup results.

use std::path::PathBuf;

use handfast_protocol::Timestamp;
use handfast_wire::{Malformed, v1};
use uuid::Uuid;

/// The identity of a server.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ServerView {
    /// The server's permanent random id.
    pub manager_id: Uuid,
    /// The data directory. The server reveals it and the process id only to clients that appear to be on the same host,
    /// which includes clients behind a tunnel.
    pub data_directory: Option<PathBuf>,
    /// The server's process id. Like `data_directory`, it is available only on the same host.
    pub process_id: Option<u32>,
}

impl TryFrom<v1::Server> for ServerView {
    type Error = Malformed;

    fn try_from(wire: v1::Server) -> Result<ServerView, Malformed> {
        Ok(ServerView {
            manager_id: Uuid::from_slice(&wire.manager_id).map_err(|_| Malformed::Missing("manager_id"))?,
            data_directory: Some(wire.data_directory).filter(|path| !path.is_empty()).map(PathBuf::from),
            process_id: Some(wire.process_id).filter(|id| *id != 0),
        })
    }
}

/// The result of a backup.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct BackupView {
    /// The size of the backup.
    pub bytes: u64,
    /// The backup contains everything that the server acknowledged before this time.
    pub up_to: Timestamp,
}

/// A server metric and its limit.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GaugeView {
    pub name: String,
    /// A description of the metric.
    pub what: String,
    pub value: u64,
    /// The limit of the value, if it has one.
    pub limit: Option<u64>,
}

impl From<v1::Gauge> for GaugeView {
    fn from(v1::Gauge { name, what, value, limit }: v1::Gauge) -> GaugeView {
        GaugeView { name, what, value, limit }
    }
}
