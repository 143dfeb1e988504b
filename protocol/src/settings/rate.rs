//! The setting `max-rate`.

use std::fmt;
use std::num::NonZeroU32;
use std::str::FromStr;
use std::time::Duration;

use super::SettingInvalid;
use super::kind::{Figure, Kind};

const UNITS: [(&str, Duration); 3] =
    [("s", Duration::from_secs(1)), ("m", Duration::from_mins(1)), ("h", Duration::from_hours(1))];

/// A number of messages in a period. Parse it from a text such as `10/s`, `100/m` or `500/h`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Rate {
    messages: NonZeroU32,
    unit: &'static (&'static str, Duration),
}

impl Rate {
    pub fn messages(self) -> u32 {
        self.messages.get()
    }

    pub fn period(self) -> Duration {
        self.unit.1
    }
}

impl FromStr for Rate {
    type Err = SettingInvalid;

    fn from_str(text: &str) -> Result<Rate, SettingInvalid> {
        let rate = text.split_once('/').and_then(|(messages, name)| {
            Some(Rate { messages: messages.parse().ok()?, unit: UNITS.iter().find(|unit| unit.0 == name)? })
        });
        rate.ok_or_else(|| SettingInvalid("not a rate such as 10/s, 100/m or 500/h, or none".to_owned()))
    }
}

impl fmt::Display for Rate {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}/{}", self.messages, self.unit.0)
    }
}

impl Kind for Rate {
    type Value = Option<Rate>;
    type Given<'a> = Option<Rate>;
    const PLACE: &'static str = "RATE";

    fn read(text: &str) -> Result<Option<Rate>, SettingInvalid> {
        if text == "none" { Ok(None) } else { text.parse().map(Some) }
    }

    fn text(value: &Option<Rate>) -> String {
        value.map_or_else(|| "none".to_owned(), |rate| rate.to_string())
    }

    fn figure(value: &Option<Rate>) -> Figure {
        value.map_or(Figure::Null, |rate| Figure::Text(rate.to_string()))
    }

    fn given(value: Option<Rate>) -> String {
        Rate::text(&value)
    }
}
