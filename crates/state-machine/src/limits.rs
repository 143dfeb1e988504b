//! The bounds of the machine, each with its reason.

use std::time::Duration;

/// The feature level of this program: it can apply all commands up to this level (P31). A new command, or a new meaning of an old
/// one, takes the next level; the level of the group is in its state, and no command above it is proposed. A program of a lower
/// level stops rather than guess.
pub const FEATURE_LEVEL: u16 = 8;

/// Commands are put together in one log entry until it holds this much; a single larger command has an entry of its own.
/// One mebibyte is a few milliseconds of log writing: enough to share a flush, too little to be felt behind one.
pub const BATCH_BYTES: usize = 1 << 20;

/// The most room that is reserved for an entry in advance: a full entry, and the command that filled it.
pub const ENTRY_ROOM_MAX: usize = BATCH_BYTES + (64 << 10);

/// Log entries proposed and not yet applied. Beyond it commands gather in the next entry, so that a slow disk means larger
/// entries and not more of them.
pub const ENTRIES_IN_FLIGHT_MAX: usize = 8;

/// The longest time that a command waits for others to share a forced write, if its client has gone on. That is enough for the
/// client's next transaction, and a receiver that waits for the messages hardly feels it.
pub const PATIENCE: Duration = Duration::from_millis(2);

/// Transaction ids of an epoch count from a random number up to this (P1). Two such numbers are hardly ever so close that two
/// epochs give the same id, and there is room for 18 quintillion transactions.
pub const ID_START_MAX: u64 = (1 << 48) - 1;

/// No record of the machine's own is nearly as large. So a damaged length asks for no more memory than this.
pub const RECORD_BYTES_MAX: usize = 64 << 10;

/// Messages of one transaction that are named. Nobody looks for more by hand.
pub const MESSAGES_NAMED_MAX: usize = 10;

/// Coordinators and queue managers that have ever attached to this queue manager, mirrored in memory. A head office has its
/// branches; if there are more, somebody makes up ids.
pub const VISITORS_MAX: usize = 10_000;

/// Bodies that a session of a user was shown last, and may read: one page of peeked messages.
pub const BODIES_SHOWN_MAX: usize = 1_000;

/// Branches in one page of an answer to a coordinator or an operator.
pub const FOREIGN_PAGE_MAX: usize = 1_000;
