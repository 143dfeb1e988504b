//! A strike is one fault at a named moment. It says how a member ends, whether its messages still arrive, and when it is back.

use super::word::{Word, Worded};

/// The member that is struck.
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
    /// The machine with the SQLite file, its clients and the server. All of them lose power together (P15).
    Host,
    /// The first client's streams to its servers break, and nobody dies. The client notices at once. The server notices at the
    /// time that `Back` states.
    Session,
    /// Nobody dies. Over another session, a stranger asks for the commit of the first client's transaction and reports that its
    /// database has committed (P11).
    Claim,
    /// Nobody dies. Over another session, a stranger reports that he does not know whether the database has committed (P11).
    Doubt,
    /// Nobody dies. A user loses its rights, and goes on asking (A50).
    Guest,
    /// Nobody dies. A foreign transaction manager rolls back every branch that is prepared at the queue manager (P100).
    Manager,
}

/// The way in which the victim ends, and the unsynced writes that its disk keeps.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Ending {
    /// The process is killed. Its page cache survives.
    Kill,
    /// Power is lost, and with it all unsynced writes.
    Nothing,
    /// Power is lost, but all unsynced writes survive.
    Everything,
    /// Power is lost, and the first half of the unsynced writes survives.
    Half,
    /// Power is lost. All unsynced writes survive except the last one, of which only the beginning does.
    Torn,
    /// Power is lost. Each unsynced sector survives or not, at random.
    Sectors,
    /// Nobody dies: the victim and its connections stand still. A database is killed instead, also when its host pauses.
    Pause,
    /// The next sync of the victim's log fails, and the disk loses the writes that it should have made durable. The server then
    /// ends by itself (D12).
    SyncError,
    /// The next write of the victim's log writes only a few bytes and fails. The server then ends by itself (D12).
    ShortWrite,
    /// The next write of the victim's log fails without any effect. The server then ends by itself (D12).
    WriteError,
    /// The victim's disk is full. The server ends by itself when its log needs more space, and comes back after somebody has made
    /// room.
    DiskFull,
    /// The victim is killed, and a read fails during its next start. It is then started once more, because a failed read does not
    /// mean a damaged log (P28).
    ReadError,
    /// Nobody dies: a server's leadership ends, and it leads again (P2). Its unwritten proposals enter the log before the new
    /// leadership if it is back at once, and otherwise long after. Members that are not servers are killed instead.
    Deposed,
}

/// The fate of the messages on their way from and to the victim.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Messages {
    /// Everything that was sent arrives, although the receiver of an answer may be gone.
    Arrive,
    /// The messages are lost.
    Lost,
}

/// The time of the victim's return.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Back {
    AtOnce,
    /// A few steps later. This is for a server that notices a broken stream. Others are back at once.
    Soon,
    /// After [`crate::limits::AWAY`].
    Late,
}

/// The moment at which a strike comes down.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Moment {
    /// Before the step with this number.
    Step(u64),
    /// Just before the victim's disk makes the change with this number, in the middle of a step.
    Change(u64),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Strike {
    pub moment: Moment,
    pub victim: Victim,
    pub ending: Ending,
    pub messages: Messages,
    pub back: Back,
}

impl Ending {
    /// Whether the machine loses power, and with it the unsynced writes in its page cache.
    pub fn takes_power(self) -> bool {
        matches!(self, Ending::Nothing | Ending::Everything | Ending::Half | Ending::Torn | Ending::Sectors)
    }
}

impl Worded for Victim {
    const WORDS: &'static [Word<Victim>] = &[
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
    ];
}

impl Worded for Ending {
    const WORDS: &'static [Word<Ending>] = &[
        ("kill", Ending::Kill),
        ("nothing", Ending::Nothing),
        ("everything", Ending::Everything),
        ("half", Ending::Half),
        ("torn", Ending::Torn),
        ("sectors", Ending::Sectors),
        ("pause", Ending::Pause),
        ("sync-error", Ending::SyncError),
        ("short-write", Ending::ShortWrite),
        ("write-error", Ending::WriteError),
        ("disk-full", Ending::DiskFull),
        ("read-error", Ending::ReadError),
        ("deposed", Ending::Deposed),
    ];
}

/// Groups of endings. A run has all endings of a group or none. `Deposed` is not here, because the turmoil draws it separately.
pub const KINDS_OF_ENDING: [&[Ending]; 8] = [
    &[Ending::Kill],
    &[Ending::Nothing, Ending::Everything, Ending::Half, Ending::Torn, Ending::Sectors],
    &[Ending::Pause],
    &[Ending::SyncError],
    &[Ending::ShortWrite],
    &[Ending::WriteError],
    &[Ending::DiskFull],
    &[Ending::ReadError],
];

impl Worded for Messages {
    const WORDS: &'static [Word<Messages>] = &[("arrive", Messages::Arrive), ("lost", Messages::Lost)];
}

impl Worded for Back {
    const WORDS: &'static [Word<Back>] = &[("at-once", Back::AtOnce), ("soon", Back::Soon), ("late", Back::Late)];
}

/// Writes `17:server:nothing:lost:late`, or `c17:...` for the change of the disk with the number 17.
impl std::fmt::Display for Strike {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let (mark, number) = match self.moment {
            Moment::Step(number) => ("", number),
            Moment::Change(number) => ("c", number),
        };
        let words = [self.victim.word(), self.ending.word(), self.messages.word(), self.back.word()];
        write!(f, "{mark}{number}:{}", words.join(":"))
    }
}

impl Strike {
    /// The change of the victim's disk before which the strike comes down, if that is its moment.
    pub fn change(&self) -> Option<u64> {
        match self.moment {
            Moment::Change(change) => Some(change),
            Moment::Step(_) => None,
        }
    }

    /// Reads what `Display` prints.
    pub fn of_text(text: &str) -> Option<Strike> {
        let mut parts = text.split(':');
        let moment = parts.next()?;
        let moment = match moment.strip_prefix('c') {
            Some(number) => Moment::Change(number.parse().ok()?),
            None => Moment::Step(moment.parse().ok()?),
        };
        let strike = Strike {
            moment,
            victim: Victim::of_word(parts.next()?)?,
            ending: Ending::of_word(parts.next()?)?,
            messages: Messages::of_word(parts.next()?)?,
            back: Back::of_word(parts.next()?)?,
        };
        parts.next().is_none().then_some(strike)
    }
}
