//! Mistakes that the rules of delivery forbid. Some do no harm by themselves, because another rule prevents it as well.

use super::configurations::{
    CRASHES, DeliveryConfiguration, FAR_SIDE_RESTORED, FULL_QUEUE, LATE_QUEUE, SOURCE_SET_BACK,
};
use super::properties::{NO_LEAP, ONE_PLACE, ORDER, SAFE};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DeliveryMistake {
    /// Against P32: a message may end at its source after it was cleared.
    EndsWhatIsOnItsWay,
    /// Against P33: a place has no leadership.
    NumbersWithoutLeadership,
    /// Against P34: messages leave before they are cleared.
    LeavesUncleared,
    /// Against P34: after an attach, the source takes back messages that had left over an earlier connection.
    TakesBackUnanswered,
    /// Against P34: the source takes back messages that the far side did not take for now. They may have left before,
    /// over an earlier connection.
    TakesBackRefusedForNow,
    /// Against P34: messages that were placed without a connection are never cleared.
    NeverClearsLater,
    /// Against P35: the far side writes the message in one entry, and its place in the next.
    ArrivesInTwo,
    /// Against P36: the far side takes a message again that has reached it.
    TakesDeliveredForNew,
    /// Against P36: the far side does not look at the place before a message.
    TakesGaps,
    /// Against P37: the far side forgets its refusals.
    ForgetsRefusals,
    /// Against P40: the far side takes messages from older connections.
    HearsOldConnections,
    /// Against P42: after a loss at the far side, the source goes on by itself.
    SkipsLoss,
}

/// Mistakes, each with a configuration that shows it and the property that it violates there.
pub const HARMFUL: [(&[DeliveryMistake], DeliveryConfiguration, &str); 12] = [
    (&[DeliveryMistake::EndsWhatIsOnItsWay], CRASHES, ONE_PLACE),
    (&[DeliveryMistake::NumbersWithoutLeadership], SOURCE_SET_BACK, SAFE),
    (&[DeliveryMistake::LeavesUncleared], CRASHES, ONE_PLACE),
    (&[DeliveryMistake::TakesBackUnanswered], CRASHES, ONE_PLACE),
    (&[DeliveryMistake::ArrivesInTwo], CRASHES, ONE_PLACE),
    (&[DeliveryMistake::TakesDeliveredForNew], CRASHES, ONE_PLACE),
    (&[DeliveryMistake::TakesGaps], FULL_QUEUE, SAFE),
    (&[DeliveryMistake::TakesGaps], FULL_QUEUE, ORDER),
    (&[DeliveryMistake::TakesGaps], FAR_SIDE_RESTORED, NO_LEAP),
    (&[DeliveryMistake::ForgetsRefusals], LATE_QUEUE, SAFE),
    (&[DeliveryMistake::SkipsLoss], FAR_SIDE_RESTORED, NO_LEAP),
    // Each of these two is harmless without the other one.
    (&[DeliveryMistake::HearsOldConnections, DeliveryMistake::TakesBackRefusedForNow], FULL_QUEUE, ONE_PLACE),
];

/// Mistakes that do no harm in these configurations.
pub const HARMLESS: [(&[DeliveryMistake], &[DeliveryConfiguration]); 3] = [
    // Only a full queue or a loss makes a gap. The order of a connection prevents all others.
    (&[DeliveryMistake::TakesGaps], &[CRASHES, LATE_QUEUE, SOURCE_SET_BACK]),
    // P34 and P36 are enough without P40.
    (&[DeliveryMistake::HearsOldConnections], &[CRASHES, LATE_QUEUE, FULL_QUEUE, SOURCE_SET_BACK, FAR_SIDE_RESTORED]),
    // The far side has said that it does not have the message, and P40 keeps an earlier copy out.
    (&[DeliveryMistake::TakesBackRefusedForNow], &[FULL_QUEUE]),
];
