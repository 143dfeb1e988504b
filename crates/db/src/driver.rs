//! The [`Driver`] trait, through which the coordinator sends requests to a resource, and the classification of driver
//! errors.

use std::error::Error;
use std::time::Duration;

use async_trait::async_trait;
use handfast_protocol::limits::ERROR_TEXT_BYTES_MAX;
use handfast_protocol::{CallFailed, Identity, Resource, ResourceRequest, ResourceResponse};
use tokio::sync::watch;
use uuid::Uuid;

use crate::script::Instance;

/// The coordinator's interface to one resource. A driver holds only connections: it makes no decisions, keeps no
/// transaction state, and may be dropped at any time.
#[async_trait]
pub trait Driver: Send + Sync {
    /// Sends one request and returns within [`crate::limits::CALL_TIMEOUT`]. If the call fails or the future is
    /// dropped, the request may or may not have taken effect, and is safe to repeat.
    async fn call(&self, request: ResourceRequest) -> Result<ResourceResponse, CallFailed>;

    /// Whether commits waited for synchronous standbys at the last attach or scan (P124).
    fn has_standbys(&self) -> bool {
        false
    }

    /// The part of a health check that fails while a table cannot roll back (P229). No scan includes it, because
    /// recovery must go on.
    async fn check_engines(&self) -> Result<(), CallFailed> {
        Ok(())
    }

    /// The part of a health check that fails while commits wait for a synchronous standby. It changes no data.
    async fn check_replication(&self) -> Result<(), CallFailed> {
        Ok(())
    }

    fn instance(&self) -> Instance {
        Instance::default()
    }

    /// The time since the database's last start or crash recovery, if it tells that.
    async fn uptime(&self) -> Option<Duration> {
        None
    }

    /// Tells of a database that was dropped or emptied, if the driver notices that without a call (P162).
    fn drops(&self) -> Option<watch::Receiver<Option<CallFailed>>> {
        None
    }

    /// Whether applications could run the SQL of an anchor at the last attach (P137).
    fn allows_anchors(&self) -> bool {
        true
    }

    /// Checks that a member which does not lead could use the database, and takes its lock there if the database has
    /// such locks (P81). It writes nothing. The response is the one that an attach would get.
    async fn stand_by(&self, identity: Identity) -> Result<ResourceResponse, CallFailed> {
        self.call(ResourceRequest::Scan { coordinator: identity.coordinator }).await?;
        Ok(ResourceResponse::Attached { slots: None })
    }
}

/// The classes of failed calls that the coordinator distinguishes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Class {
    Unreachable,
    TimedOut,
    /// The address leads to a different or empty database.
    Other {
        found: Option<Uuid>,
    },
    Refused,
    /// The database is read-only, is being restored, or is not safe to write to.
    NotWritable,
    /// Commits wait for a synchronous standby.
    Unreplicated,
}

/// A driver-specific error. Its text never contains a secret.
pub trait CallError: Error + Sized {
    fn class(&self) -> Class;

    /// Whether the connection is lost. The idle connections to the same server are then closed as well.
    fn is_loss_of_connection(&self) -> bool {
        matches!(self.class(), Class::Unreachable | Class::Other { .. } | Class::NotWritable)
    }

    /// Converts the error into the failure of a call to `resource`.
    fn at(self, resource: &Resource) -> CallFailed {
        let name = resource.name.clone();
        match self.class() {
            Class::Other { found } => CallFailed::WrongResource { resource: name, expected: resource.id, found },
            Class::TimedOut => CallFailed::TimedOut { resource: name },
            Class::Unreachable => CallFailed::Unreachable { resource: name, cause: cut(self.to_string()) },
            Class::NotWritable => CallFailed::NotWritable { resource: name, cause: cut(self.to_string()) },
            Class::Unreplicated => CallFailed::Unreplicated { resource: name, cause: cut(self.to_string()) },
            Class::Refused => CallFailed::Refused { resource: name, cause: cut(self.to_string()) },
        }
    }
}

fn cut(mut text: String) -> String {
    text.truncate(text.floor_char_boundary(ERROR_TEXT_BYTES_MAX));
    text
}
