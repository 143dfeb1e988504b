//! The configurations that are explored completely. In each of them the far side may read a request of a lost
//! connection late, after any other step, or never.

/// The messages of a run, and the faults that may happen, as data.
#[derive(Debug, Clone, Copy)]
pub struct DeliveryConfiguration {
    pub name: &'static str,
    pub messages: u8,
    /// Whether messages may end at their source (P32).
    pub expiry: bool,
    /// Whether the far queue exists from the beginning. Otherwise somebody creates it at any time.
    pub has_queue: bool,
    pub faults: Faults,
}

/// The largest number of each fault in a run.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct Faults {
    pub connection_lost: u8,
    pub source_dies: u8,
    pub far_side_dies: u8,
    /// The far side takes a message later, because it has no room (P38).
    pub far_side_full: u8,
    /// The source's machine is set back to a snapshot, with its disks (P33).
    pub source_set_back: u8,
    /// The far side is restored from a backup (P42).
    pub far_side_restored: u8,
}

const NO_FAULTS: Faults = Faults {
    connection_lost: 0,
    source_dies: 0,
    far_side_dies: 0,
    far_side_full: 0,
    source_set_back: 0,
    far_side_restored: 0,
};

pub const CRASHES: DeliveryConfiguration = DeliveryConfiguration {
    name: "crashes and expiry",
    messages: 2,
    expiry: true,
    has_queue: true,
    faults: Faults { connection_lost: 1, source_dies: 1, far_side_dies: 1, ..NO_FAULTS },
};

pub const LATE_QUEUE: DeliveryConfiguration = DeliveryConfiguration {
    name: "the queue comes late",
    expiry: false,
    has_queue: false,
    faults: Faults { connection_lost: 1, source_dies: 1, ..NO_FAULTS },
    ..CRASHES
};

pub const FULL_QUEUE: DeliveryConfiguration = DeliveryConfiguration {
    name: "the queue is full",
    faults: Faults { connection_lost: 1, source_dies: 1, far_side_full: 1, ..NO_FAULTS },
    ..CRASHES
};

pub const SOURCE_SET_BACK: DeliveryConfiguration = DeliveryConfiguration {
    name: "the source is set back",
    messages: 3,
    expiry: false,
    faults: Faults { source_set_back: 1, ..NO_FAULTS },
    ..CRASHES
};

pub const FAR_SIDE_RESTORED: DeliveryConfiguration = DeliveryConfiguration {
    name: "the far side is restored",
    faults: Faults { far_side_restored: 1, ..NO_FAULTS },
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
    [CRASHES, LATE_QUEUE, FULL_QUEUE, SOURCE_SET_BACK, FAR_SIDE_RESTORED, LARGE];
