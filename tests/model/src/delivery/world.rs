//! The state of a delivery. The source's contact is volatile, and so is its knowledge of what has left. The far side
//! forgets only which connection it hears.

use std::collections::{BTreeMap, BTreeSet};

use super::configurations::{DeliveryConfiguration, Faults};
use super::links::Links;

/// A message, by its number in the order of the commits. The parties know it by its place.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Shipment(pub u8);

/// The place of a message on its way (P33), without its priority.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Place {
    pub leadership: u8,
    pub sequence: u8,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct Placed {
    pub place: Place,
    pub message: Shipment,
}

/// The source's connection to the far side.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Contact {
    Away,
    Attaching,
    /// `last`: the place before the next message (P36). `halted`: the far side takes nothing for now, so nothing more
    /// is sent until every answer is there (P38).
    Attached {
        last: Option<Place>,
        halted: bool,
    },
    /// The far side has lost messages, and an operator has to look (P42).
    Stopped,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Source {
    pub leadership: u8,
    /// The messages that wait, in their order.
    pub queue: Vec<Placed>,
    /// The sequence of the next message.
    pub next: u8,
    /// Messages below this sequence may leave (P34).
    pub cleared: u8,
    /// Messages below this sequence may have left, over any connection.
    pub left: u8,
    /// The last place that the far side has confirmed (P42).
    pub confirmed: Option<Place>,
    pub dead: BTreeSet<Shipment>,
    pub contact: Contact,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct FarSide {
    pub queue: Vec<Shipment>,
    /// The last sequence of each leadership that has reached it.
    pub reached: BTreeMap<u8, u8>,
    /// The places of refused messages (P37). The model's far side keeps all of them.
    pub refused: BTreeSet<Place>,
    pub has_queue: bool,
    /// The newest connection that has attached (P40). 0: none.
    pub hears: u8,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct World {
    pub source: Source,
    pub far_side: FarSide,
    pub links: Links,
    /// The number of messages that were committed.
    pub sent: u8,
    /// The snapshot of the source, with the number of messages at that time.
    pub source_copy: Option<(Source, u8)>,
    pub far_side_copy: Option<FarSide>,
    /// Messages that the source does not know any more, because it was set back. For the properties only, like `lost`.
    pub undone: BTreeSet<Shipment>,
    /// Messages that the far side has lost, because it was restored from a backup.
    pub lost: BTreeSet<Shipment>,
    pub faults_left: Faults,
}

impl World {
    pub(super) fn new(configuration: &DeliveryConfiguration) -> World {
        let source = Source {
            leadership: 1,
            queue: Vec::new(),
            next: 0,
            cleared: 0,
            left: 0,
            confirmed: None,
            dead: BTreeSet::new(),
            contact: Contact::Away,
        };
        let far_side = FarSide {
            queue: Vec::new(),
            reached: BTreeMap::new(),
            refused: BTreeSet::new(),
            has_queue: configuration.has_queue,
            hears: 0,
        };
        World {
            source,
            far_side,
            links: Links::default(),
            sent: 0,
            source_copy: None,
            far_side_copy: None,
            undone: BTreeSet::new(),
            lost: BTreeSet::new(),
            faults_left: configuration.faults,
        }
    }
}

impl FarSide {
    pub(super) fn has_reached(&self, place: Place) -> bool {
        self.reached.get(&place.leadership).is_some_and(|last| *last >= place.sequence)
    }
}
