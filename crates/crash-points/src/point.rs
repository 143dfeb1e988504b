//! The list of crash points, with their names and descriptions.

/// A point in the server or client at which a test can inject a crash. Its name is a value of [`crate::VARIABLE`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CrashPoint {
    LogRecovered,
    StoreOpened,
    Serving,
    Proposing,
    LogWriting,
    LogWritten,
    LogSynced,
    Applying,
    Applied,
    Told,
    Asking,
    Asked,
    Flushing,
    Flushed,
    Marked,
    BackupCopied,
    MembershipChanged,
    SnapshotFile,
    StoreReceived,
    StoreRemoved,
    ClientBegun,
    ClientWorked,
    ClientPrepared,
    ClientGo,
    ClientInserted,
    ClientDecided,
    ClientEnded,
}

impl CrashPoint {
    pub const ALL: [CrashPoint; 27] = [
        CrashPoint::LogRecovered,
        CrashPoint::StoreOpened,
        CrashPoint::Serving,
        CrashPoint::Proposing,
        CrashPoint::LogWriting,
        CrashPoint::LogWritten,
        CrashPoint::LogSynced,
        CrashPoint::Applying,
        CrashPoint::Applied,
        CrashPoint::Told,
        CrashPoint::Asking,
        CrashPoint::Asked,
        CrashPoint::Flushing,
        CrashPoint::Flushed,
        CrashPoint::Marked,
        CrashPoint::BackupCopied,
        CrashPoint::MembershipChanged,
        CrashPoint::SnapshotFile,
        CrashPoint::StoreReceived,
        CrashPoint::StoreRemoved,
        CrashPoint::ClientBegun,
        CrashPoint::ClientWorked,
        CrashPoint::ClientPrepared,
        CrashPoint::ClientGo,
        CrashPoint::ClientInserted,
        CrashPoint::ClientDecided,
        CrashPoint::ClientEnded,
    ];

    pub fn name(self) -> &'static str {
        self.names().0
    }

    /// Describes the state of the process at this point.
    pub fn place(self) -> &'static str {
        self.names().1
    }

    pub fn named(name: &str) -> Option<CrashPoint> {
        CrashPoint::ALL.into_iter().find(|point| point.name() == name)
    }

    fn names(self) -> (&'static str, &'static str) {
        match self {
            CrashPoint::LogRecovered => ("log-recovered", "startup: the log is recovered; the store is not open yet"),
            CrashPoint::StoreOpened => ("store-opened", "startup: the store is open; the log is not replayed yet"),
            CrashPoint::Serving => ("serving", "startup: the log is replayed; no request is served yet"),
            CrashPoint::Proposing => {
                ("proposing", "an entry is built but not passed to the log; KIND is one of its commands")
            }
            CrashPoint::LogWriting => ("log-writing", "the log writer is about to write entries"),
            CrashPoint::LogWritten => ("log-written", "entries are written but not fsynced"),
            CrashPoint::LogSynced => ("log-synced", "entries are fsynced but not reported as durable"),
            CrashPoint::Applying => ("applying", "an entry is committed but not applied; KIND is one of its commands"),
            CrashPoint::Applied => {
                ("applied", "an entry is applied but no response is sent; KIND is one of its commands")
            }
            CrashPoint::Told => ("told", "the responses to an entry are in flight; KIND is one of its commands"),
            CrashPoint::Asking => ("asking", "a request to a resource is about to be sent; KIND is the request"),
            CrashPoint::Asked => {
                ("asked", "a resource's response has not reached the coordinator; KIND is the request")
            }
            CrashPoint::Flushing => ("flushing", "the store is about to be flushed"),
            CrashPoint::Flushed => ("flushed", "the store is flushed; the log has not recorded the flush"),
            CrashPoint::Marked => ("marked", "the flush mark is durable and earlier log entries are purged"),
            CrashPoint::BackupCopied => {
                ("backup-copied", "a backup's store and log are copied; its identity is not written")
            }
            CrashPoint::MembershipChanged => {
                ("membership-changed", "a change of the members is applied but not reported")
            }
            CrashPoint::SnapshotFile => ("snapshot-file", "one file of a snapshot is received and fsynced"),
            CrashPoint::StoreReceived => ("store-received", "a whole snapshot is durable; the leader is not told yet"),
            CrashPoint::StoreRemoved => {
                ("store-removed", "the old store is removed; the snapshot is not in its place yet")
            }
            CrashPoint::ClientBegun => ("client-begun", "client: the transaction has begun and has no work yet"),
            CrashPoint::ClientWorked => ("client-worked", "client: the work is done; the commit is about to start"),
            CrashPoint::ClientPrepared => {
                ("client-prepared", "client: every branch is ready; the commit request is not sent yet")
            }
            CrashPoint::ClientGo => ("client-go", "client: the last resource may commit; COMMIT is not sent yet"),
            CrashPoint::ClientInserted => {
                ("client-inserted", "client: the marker row is inserted in SQLite but not committed")
            }
            CrashPoint::ClientDecided => {
                ("client-decided", "client: the last resource has responded; the result is not reported yet")
            }
            CrashPoint::ClientEnded => {
                ("client-ended", "client: the outcome is known but not returned to the application")
            }
        }
    }
}
