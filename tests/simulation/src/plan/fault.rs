//! An injected fault: when it happens, which process fails and how, whether its in-flight messages are lost, and when
//! it recovers.

use super::incident::Incident;
use super::keyword::{Keyword, KeywordEntry, keywords};

/// The member that is hit by a fault.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Victim {
    /// The queue manager.
    Server,
    /// The standalone coordinator.
    Coordinator,
    Database,
    /// The first client.
    Client,
    /// The client that imports, if there is one.
    Importer,
    /// The host of the SQLite file, its clients and the server, which all lose power together (P15).
    Host,
    /// The first client's streams to its servers break without any crash. The client notices immediately, and the
    /// server at the time that `Recovery` specifies.
    Session,
    /// An impostor uses another session to request the commit of the first client's transaction and to report that the
    /// database has committed (P11).
    Claim,
    /// An impostor uses another session to report that the database's outcome is unknown (P11).
    Doubt,
    /// A user loses all permissions and keeps sending requests (A50).
    Guest,
    /// A foreign transaction manager tries to roll back every branch that is prepared at the queue manager (P100).
    Manager,
    /// The failure mode and the fate of messages do not matter here.
    Incident(Incident),
}

keywords! {
    /// The way in which the victim ends, and the unsynced writes that its disk keeps.
    #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
    pub enum FailureMode {
        /// The process is killed. Its page cache survives.
        Kill = "kill",
        /// Power is lost, and with it all unsynced writes.
        Nothing = "nothing",
        /// Power is lost, but all unsynced writes survive.
        Everything = "everything",
        /// Power is lost, and the first half of the unsynced writes survives.
        Half = "half",
        /// Power is lost. All unsynced writes survive except the last one, of which only the beginning does.
        Torn = "torn",
        /// Power is lost. Each unsynced sector survives or not, at random.
        Sectors = "sectors",
        /// The victim and its connections are paused. A database is killed instead, also when its host pauses.
        Pause = "pause",
        /// The next sync of the victim's log fails, and the disk loses the writes that it should have made durable. The
        /// server then ends by itself (D12).
        SyncError = "sync-error",
        /// The next write of the victim's log writes only a few bytes and fails. The server then ends by itself (D12).
        ShortWrite = "short-write",
        /// The next write of the victim's log fails without any effect. The server then ends by itself (D12).
        WriteError = "write-error",
        /// The target's disk is full. The server exits when its log needs more space, and restarts after space has been
        /// freed.
        DiskFull = "disk-full",
        /// The victim is killed, and a read fails during its next start. It is then started once more, because a failed
        /// read does not mean a damaged log (P28).
        ReadError = "read-error",
        /// A server loses its leadership and is re-elected (P2). Its unwritten proposals reach the log before the new
        /// epoch if it recovers at once, and long after otherwise. Other victims are killed instead.
        ///
        /// In a cluster that recovers at once, the leader ends its epoch and begins another: now if messages arrive
        /// (P60), and otherwise when its next proposal is refused (P61). In a cluster that recovers later, another
        /// member is elected, and the old leader goes on until it learns of that.
        Deposed = "deposed",
    }
}

/// What happens to messages in flight to and from the victim.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Messages {
    /// Everything that was sent arrives, although the receiver of an answer may be gone.
    Arrive,
    /// The messages are lost.
    Lost,
}

/// The time of the victim's return.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Recovery {
    AtOnce,
    /// A few steps later. This is for a server that notices a broken stream. Others are back at once.
    Soon,
    /// After [`crate::limits::AWAY`].
    Late,
}

/// The moment at which a fault is injected.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Moment {
    /// Before the step with this number.
    Step(u64),
    /// Just before the victim's disk makes the change with this number, in the middle of a step.
    Change(u64),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct InjectedFault {
    pub moment: Moment,
    pub victim: Victim,
    pub mode: FailureMode,
    pub messages: Messages,
    pub back: Recovery,
}

impl FailureMode {
    /// Whether the host loses power, and with it the unsynced writes in its page cache.
    pub fn takes_power(self) -> bool {
        matches!(
            self,
            FailureMode::Nothing
                | FailureMode::Everything
                | FailureMode::Half
                | FailureMode::Torn
                | FailureMode::Sectors
        )
    }
}

impl Keyword for Victim {
    const KEYWORDS: &'static [KeywordEntry<Victim>] = &[
        ("server", Victim::Server),
        ("coordinator", Victim::Coordinator),
        ("database", Victim::Database),
        ("client", Victim::Client),
        ("importer", Victim::Importer),
        ("host", Victim::Host),
        ("session", Victim::Session),
        ("claim", Victim::Claim),
        ("doubt", Victim::Doubt),
        ("guest", Victim::Guest),
        ("manager", Victim::Manager),
        ("staging-copy", Victim::Incident(Incident::StagingCopy)),
        ("clients-move-first", Victim::Incident(Incident::ClientsMoveFirst)),
        ("server-moves-first", Victim::Incident(Incident::ServerMovesFirst)),
        ("read-only-move", Victim::Incident(Incident::ReadOnlyMove)),
        ("drop", Victim::Incident(Incident::Drop)),
        ("drop-and-reload", Victim::Incident(Incident::DropAndReload)),
        ("backup", Victim::Incident(Incident::Backup)),
        ("restore", Victim::Incident(Incident::Restore)),
        ("promotion", Victim::Incident(Incident::Promotion)),
        ("site-away", Victim::Incident(Incident::SiteAway)),
    ];
}

/// Groups of failure modes. A run has all failure modes of a group or none. `Deposed` is not here, because the nemesis
/// draws it separately.
pub const FAILURE_GROUPS: [&[FailureMode]; 8] = [
    &[FailureMode::Kill],
    &[FailureMode::Nothing, FailureMode::Everything, FailureMode::Half, FailureMode::Torn, FailureMode::Sectors],
    &[FailureMode::Pause],
    &[FailureMode::SyncError],
    &[FailureMode::ShortWrite],
    &[FailureMode::WriteError],
    &[FailureMode::DiskFull],
    &[FailureMode::ReadError],
];

impl Keyword for Messages {
    const KEYWORDS: &'static [KeywordEntry<Messages>] = &[("arrive", Messages::Arrive), ("lost", Messages::Lost)];
}

impl Keyword for Recovery {
    const KEYWORDS: &'static [KeywordEntry<Recovery>] =
        &[("at-once", Recovery::AtOnce), ("soon", Recovery::Soon), ("late", Recovery::Late)];
}

/// Writes `17:server:nothing:lost:late`, or `c17:...` for the change of the disk with the number 17.
impl std::fmt::Display for InjectedFault {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let (mark, number) = match self.moment {
            Moment::Step(number) => ("", number),
            Moment::Change(number) => ("c", number),
        };
        let words = [self.victim.keyword(), self.mode.keyword(), self.messages.keyword(), self.back.keyword()];
        write!(f, "{mark}{number}:{}", words.join(":"))
    }
}

impl InjectedFault {
    /// A fault that loses no message, and whose victim is back at once.
    pub fn plain(moment: Moment, victim: Victim, mode: FailureMode) -> InjectedFault {
        InjectedFault { moment, victim, mode, messages: Messages::Arrive, back: Recovery::AtOnce }
    }

    /// The change of the victim's disk before which the fault is injected, if that is its moment.
    pub fn change(&self) -> Option<u64> {
        match self.moment {
            Moment::Change(change) => Some(change),
            Moment::Step(_) => None,
        }
    }

    /// Reads what `Display` prints.
    pub fn of_text(text: &str) -> Option<InjectedFault> {
        let mut parts = text.split(':');
        let moment = parts.next()?;
        let moment = match moment.strip_prefix('c') {
            Some(number) => Moment::Change(number.parse().ok()?),
            None => Moment::Step(moment.parse().ok()?),
        };
        let fault = InjectedFault {
            moment,
            victim: Victim::from_keyword(parts.next()?)?,
            mode: FailureMode::from_keyword(parts.next()?)?,
            messages: Messages::from_keyword(parts.next()?)?,
            back: Recovery::from_keyword(parts.next()?)?,
        };
        parts.next().is_none().then_some(fault)
    }
}
