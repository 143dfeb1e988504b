//! The steps of both queue managers, and the faults.

use super::world::Shipment;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Step {
    /// A transaction commits at the source, and its message gets a place (P33).
    Commit,
    /// The messages that wait may leave from now on (P34).
    Clear,
    /// Messages that have never left may not leave any more (P34).
    TakeBack,
    /// The message expires or is purged at its source.
    Expire(Shipment),
    Connect,
    Send,
    /// The source hears the next answer on its connection.
    ReadResponse,
    CreateQueue,
    /// The destination reads the next request on this connection.
    Read(u8),
    /// The destination is full, and defers the next message on this connection (P38).
    ReadWhileFull(u8),
    /// The destination crashes between two entries that should be one. This is a mutant (P35).
    CrashBetweenEntries(u8),
    /// The source gives up its connection. The destination may still read everything that was sent over it.
    LoseConnection,
    SourceCrashes,
    DestinationCrashes,
    /// An operator takes a snapshot of the source's host.
    CopySource,
    SetSourceBack,
    /// An operator takes a backup of the destination.
    CopyDestination,
    RestoreDestination,
}
