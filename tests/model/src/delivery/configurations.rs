//! The delivery configurations that the tests explore exhaustively. In each, the destination may read a request from a
//! lost connection at any later time, or never.

/// The messages of a run, and the faults that may happen, as data.
#[derive(Debug, Clone, Copy)]
pub struct DeliveryConfiguration {
    pub name: &'static str,
    pub messages: u8,
    /// Whether messages may end at their source (P32).
    pub expiry: bool,
    /// Whether the destination queue exists initially. Otherwise it may be created at any time.
    pub has_queue: bool,
    pub faults: Faults,
}

/// The largest number of each fault in a run.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct Faults {
    pub connection_lost: u8,
    pub source_crashes: u8,
    pub destination_crashes: u8,
    /// How often the destination may defer a message because it is full (P38).
    pub destination_full: u8,
    /// The source's host is set back to a snapshot, with its disks (P33).
    pub source_set_back: u8,
    /// The destination is restored from a backup (P42).
    pub destination_restored: u8,
}

const NO_FAULTS: Faults = Faults {
    connection_lost: 0,
    source_crashes: 0,
    destination_crashes: 0,
    destination_full: 0,
    source_set_back: 0,
    destination_restored: 0,
};

pub const CRASHES: DeliveryConfiguration = DeliveryConfiguration {
    name: "crashes and expiry",
    messages: 2,
    expiry: true,
    has_queue: true,
    faults: Faults { connection_lost: 1, source_crashes: 1, destination_crashes: 1, ..NO_FAULTS },
};

pub const LATE_QUEUE: DeliveryConfiguration = DeliveryConfiguration {
    name: "the queue comes late",
    expiry: false,
    has_queue: false,
    faults: Faults { connection_lost: 1, source_crashes: 1, ..NO_FAULTS },
    ..CRASHES
};

pub const FULL_QUEUE: DeliveryConfiguration = DeliveryConfiguration {
    name: "the queue is full",
    faults: Faults { connection_lost: 1, source_crashes: 1, destination_full: 1, ..NO_FAULTS },
    ..CRASHES
};

pub const SOURCE_SET_BACK: DeliveryConfiguration = DeliveryConfiguration {
    name: "the source is set back",
    messages: 3,
    expiry: false,
    faults: Faults { source_set_back: 1, ..NO_FAULTS },
    ..CRASHES
};

pub const DESTINATION_RESTORED: DeliveryConfiguration = DeliveryConfiguration {
    name: "the destination is restored",
    faults: Faults { destination_restored: 1, ..NO_FAULTS },
    ..SOURCE_SET_BACK
};

/// The first configuration with one more message and one more lost connection.
pub const LARGE: DeliveryConfiguration = DeliveryConfiguration {
    name: "three messages",
    messages: 3,
    faults: Faults { connection_lost: 2, ..CRASHES.faults },
    ..CRASHES
};

pub const ALL: [DeliveryConfiguration; 6] =
    [CRASHES, LATE_QUEUE, FULL_QUEUE, SOURCE_SET_BACK, DESTINATION_RESTORED, LARGE];
