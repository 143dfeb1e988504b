//! What a full queue does with messages from other queue managers.

use super::SettingInvalid;
use super::kind::{Figure, Kind};

/// What a full queue does with messages from other queue managers.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
#[non_exhaustive]
pub enum FullQueue {
    /// The messages wait at their source until there is capacity.
    #[default]
    Wait,
    /// The messages are dead-lettered at their source, as in MSMQ.
    Refuse,
}

impl Kind for FullQueue {
    type Value = FullQueue;
    type Given<'a> = FullQueue;
    const PLACE: &'static str = "ACTION";

    fn read(text: &str) -> Result<FullQueue, SettingInvalid> {
        let found = [FullQueue::Wait, FullQueue::Refuse].into_iter().find(|value| FullQueue::text(value) == text);
        found.ok_or_else(|| SettingInvalid("wait or refuse".to_owned()))
    }

    fn text(value: &FullQueue) -> String {
        match value {
            FullQueue::Wait => "wait".to_owned(),
            FullQueue::Refuse => "refuse".to_owned(),
        }
    }

    fn figure(value: &FullQueue) -> Figure {
        Figure::Text(FullQueue::text(value))
    }

    fn given(value: FullQueue) -> String {
        FullQueue::text(&value)
    }
}
