//! The state of the delivery model. A crash loses the source's connection and its record of what was transmitted, and
//! the destination's current connection.

use std::collections::{BTreeMap, BTreeSet};

use super::configurations::{DeliveryConfiguration, Faults};
use super::links::Links;

/// A message, by its number in the order of the commits. The parties know it by its place.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Shipment(pub u8);

/// The place of a message in flight (P33), without its priority.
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

/// The source's connection to the destination.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Contact {
    Away,
    Attaching,
    /// `last`: the place before the next message (P36). `halted`: the destination takes nothing for now, so nothing more
    /// is sent until every answer is there (P38).
    Attached {
        last: Option<Place>,
        halted: bool,
    },
    /// The destination has lost messages, and an operator has to look (P42).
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
    /// The last place that the destination has confirmed (P42).
    pub confirmed: Option<Place>,
    pub dead: BTreeSet<Shipment>,
    pub contact: Contact,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Destination {
    pub queue: Vec<Shipment>,
    /// The last sequence of each leadership that has reached it.
    pub reached: BTreeMap<u8, u8>,
    /// The places of refused messages (P37). The model's destination keeps all of them.
    pub refused: BTreeSet<Place>,
    pub has_queue: bool,
    /// The newest connection that has attached (P40). 0: none.
    pub current_link: u8,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct World {
    pub source: Source,
    pub destination: Destination,
    pub links: Links,
    /// The number of messages that were committed.
    pub sent: u8,
    /// The snapshot of the source, with the number of messages at that time.
    pub source_copy: Option<(Source, u8)>,
    pub destination_copy: Option<Destination>,
    /// Messages that the source does not know any more, because it was set back. For the properties only, like `lost`.
    pub undone: BTreeSet<Shipment>,
    /// Messages that the destination has lost, because it was restored from a backup.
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
        let destination = Destination {
            queue: Vec::new(),
            reached: BTreeMap::new(),
            refused: BTreeSet::new(),
            has_queue: configuration.has_queue,
            current_link: 0,
        };
        World {
            source,
            destination,
            links: Links::default(),
            sent: 0,
            source_copy: None,
            destination_copy: None,
            undone: BTreeSet::new(),
            lost: BTreeSet::new(),
            faults_left: configuration.faults,
        }
    }
}

impl Destination {
    pub(super) fn has_reached(&self, place: Place) -> bool {
        self.reached.get(&place.leadership).is_some_and(|last| *last >= place.sequence)
    }
}
