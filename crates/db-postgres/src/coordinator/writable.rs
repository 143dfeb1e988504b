//! Notices that a database must not be written to, where no single query of an open session shows that (P162).

use std::sync::atomic::{AtomicBool, Ordering};

use handfast_db::{CallError, Class, Secrets, Session as _};
use handfast_protocol::{CallFailed, Resource};
use tokio::sync::watch;
use tokio::time::sleep;

use super::failure::Failure;
use super::session::Session;
use crate::limits::{DROP_CHECK_PAUSE, DROP_CHECKS, POOLER_ROUNDS};

/// Whether `ALTER DATABASE` or `ALTER ROLE` may have made new sessions read-only.
const HAS_SETTING: &str = "\
    SELECT EXISTS (SELECT FROM pg_db_role_setting, unnest(setconfig) AS setting \
    WHERE setdatabase IN (0, (SELECT oid FROM pg_database WHERE datname = current_database())) \
    AND setrole IN (0, (SELECT oid FROM pg_roles WHERE rolname = session_user)) \
    AND starts_with(setting, 'default_transaction_read_only='))";

/// Whether `pg_restore` is connected, or another program such as `psql` creates an index, a constraint or a trigger.
const IS_RESTORING: &str = "\
    SELECT EXISTS (SELECT FROM pg_stat_activity AS activity WHERE datname = current_database() \
    AND (application_name = 'pg_restore' OR EXISTS (SELECT FROM pg_locks WHERE pid = activity.pid \
    AND locktype = 'relation' AND mode IN ('ShareLock', 'ShareRowExclusiveLock', 'AccessExclusiveLock'))))";

#[derive(Debug)]
pub struct Writable {
    resource: Resource,
    secrets: Secrets,
    /// Whether a restore was seen, and may still run. Otherwise its signs are those of any migration.
    has_seen_restore: AtomicBool,
    is_pooled: AtomicBool,
    drops: watch::Sender<Option<CallFailed>>,
}

impl Writable {
    pub fn new(resource: &Resource, secrets: &Secrets) -> Writable {
        let (resource, secrets) = (resource.clone(), secrets.clone());
        let (has_seen_restore, is_pooled) = Default::default();
        Writable { resource, secrets, has_seen_restore, is_pooled, drops: watch::Sender::new(None) }
    }

    /// The health check's part. Only its success lets transactions write again.
    pub async fn check(&self, session: &Session) -> Result<(), Failure> {
        session.check_pooler(if self.is_pooled() { POOLER_ROUNDS } else { 1 }).await?;
        self.is_pooled.store(false, Ordering::Relaxed);
        session.check_resource(&self.resource).await?;
        session.check_durable().await?;
        if self.has_seen_restore.load(Ordering::Relaxed) {
            if session.query_typed_one(IS_RESTORING, &[]).await?.try_get(0)? {
                return Err(Failure::Restoring);
            }
            self.has_seen_restore.store(false, Ordering::Relaxed);
        }
        if session.query_typed_one(HAS_SETTING, &[]).await?.try_get(0)? {
            Session::for_work(&self.resource, &self.secrets).await?;
        }
        Ok(())
    }

    /// Must see every failure of the driver.
    pub fn note(&self, failure: &Failure) {
        match failure {
            Failure::NoKey => self.has_seen_restore.store(true, Ordering::Relaxed),
            Failure::Pooled => self.is_pooled.store(true, Ordering::Relaxed),
            _ => {}
        }
    }

    /// Whether a pooler was found to share the sessions, and no check has passed since.
    pub fn is_pooled(&self) -> bool {
        self.is_pooled.load(Ordering::Relaxed)
    }

    pub fn drops(&self) -> watch::Receiver<Option<CallFailed>> {
        self.drops.subscribe()
    }

    /// Follows the end of a session, with which `DROP DATABASE` begins. It keeps no session open, because that would
    /// make the drop fail.
    pub async fn look_for_drop(&self) {
        for _ in 0..DROP_CHECKS {
            match Session::open(&self.resource, &self.secrets).await.map(drop) {
                Err(Failure::ReadOnly | Failure::Pooled) => return,
                Err(failure) if failure.class() == Class::Refused => return,
                Err(failure) if matches!(failure.class(), Class::NotWritable | Class::Other { .. }) => {
                    self.has_seen_restore.store(true, Ordering::Relaxed);
                    self.drops.send_replace(Some(failure.at(&self.resource)));
                    return;
                }
                Ok(()) | Err(_) => sleep(DROP_CHECK_PAUSE).await,
            }
        }
    }
}
