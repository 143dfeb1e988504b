//! Mutants that each break a delivery rule. Some are harmless alone, because another rule covers the same failure.

use super::configurations::{
    CRASHES, DESTINATION_RESTORED, DeliveryConfiguration, FULL_QUEUE, LATE_QUEUE, SOURCE_SET_BACK,
};
use super::properties::{NO_LEAP, ONE_PLACE, ORDER, SAFE};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DeliveryMutant {
    /// Against P32: a message may end at its source after it was cleared.
    ExpiresInFlight,
    /// Against P33: a place has no leadership.
    NumbersWithoutLeadership,
    /// Against P34: messages leave before they are cleared.
    LeavesUncleared,
    /// Against P34: after an attach, the source takes back messages that had left over an earlier connection.
    TakesBackUnanswered,
    /// Against P34: the source takes back messages that the destination did not take for now. They may have left before,
    /// over an earlier connection.
    TakesBackRefusedForNow,
    /// Against P34: messages that were placed without a connection are never cleared.
    NeverClearsLater,
    /// Against P35: the destination writes the message in one entry, and its place in the next.
    ArrivesInTwo,
    /// Against P36: the destination takes a message again that has reached it.
    TakesDeliveredForNew,
    /// Against P36: the destination does not look at the place before a message.
    TakesGaps,
    /// Against P37: the destination forgets its refusals.
    ForgetsRefusals,
    /// Against P40: the destination takes messages from older connections.
    AcceptsOldConnections,
    /// Against P42: after a loss at the destination, the source goes on by itself.
    SkipsLoss,
}

/// Mutants, each with a configuration that shows it and the property that it violates there.
pub const HARMFUL: [(&[DeliveryMutant], DeliveryConfiguration, &str); 12] = [
    (&[DeliveryMutant::ExpiresInFlight], CRASHES, ONE_PLACE),
    (&[DeliveryMutant::NumbersWithoutLeadership], SOURCE_SET_BACK, SAFE),
    (&[DeliveryMutant::LeavesUncleared], CRASHES, ONE_PLACE),
    (&[DeliveryMutant::TakesBackUnanswered], CRASHES, ONE_PLACE),
    (&[DeliveryMutant::ArrivesInTwo], CRASHES, ONE_PLACE),
    (&[DeliveryMutant::TakesDeliveredForNew], CRASHES, ONE_PLACE),
    (&[DeliveryMutant::TakesGaps], FULL_QUEUE, SAFE),
    (&[DeliveryMutant::TakesGaps], FULL_QUEUE, ORDER),
    (&[DeliveryMutant::TakesGaps], DESTINATION_RESTORED, NO_LEAP),
    (&[DeliveryMutant::ForgetsRefusals], LATE_QUEUE, SAFE),
    (&[DeliveryMutant::SkipsLoss], DESTINATION_RESTORED, NO_LEAP),
    // Each of these two is harmless without the other one.
    (&[DeliveryMutant::AcceptsOldConnections, DeliveryMutant::TakesBackRefusedForNow], FULL_QUEUE, ONE_PLACE),
];

/// Mutants that do no harm in these configurations.
pub const HARMLESS: [(&[DeliveryMutant], &[DeliveryConfiguration]); 3] = [
    // Only a full queue or a loss makes a gap. The order of a connection prevents all others.
    (&[DeliveryMutant::TakesGaps], &[CRASHES, LATE_QUEUE, SOURCE_SET_BACK]),
    // P34 and P36 are enough without P40.
    (
        &[DeliveryMutant::AcceptsOldConnections],
        &[CRASHES, LATE_QUEUE, FULL_QUEUE, SOURCE_SET_BACK, DESTINATION_RESTORED],
    ),
    // The destination has said that it does not have the message, and P40 keeps an earlier copy out.
    (&[DeliveryMutant::TakesBackRefusedForNow], &[FULL_QUEUE]),
];
