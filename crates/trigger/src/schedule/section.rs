//! The keys of `[from.schedule]`.

use handfast_client::Message;
use handfast_connector::{SettingError, once_id};
use jiff::Timestamp;
use jiff::tz::{TimeZone, TimeZoneDatabase};
use serde::Deserialize;
use toml::Spanned;

use super::dialects::ambiguity;
use super::source::ScheduleSource;
use super::ticks::{Expression, Ticks};
use crate::source::Destination;

#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ScheduleSection {
    cron: Spanned<Expression>,
    timezone: Option<Spanned<String>>,
    body: Option<Spanned<String>>,
    pub name: Option<String>,
}

impl ScheduleSection {
    pub fn open(&self, destination: Destination) -> Result<ScheduleSource, SettingError> {
        let zone = self.timezone.as_ref().map_or(Ok(TimeZone::UTC), time_zone)?;
        let ticks = Ticks { expression: self.cron.get_ref().clone(), zone };
        if ticks.after(Timestamp::now()).is_none() {
            return Err(SettingError::at(&self.cron, "cron matches no date; check its day and month"));
        }
        if let Some(ambiguity) = ambiguity(&ticks.expression.text) {
            return Err(SettingError::at(&self.cron, format!("cron is ambiguous: {ambiguity}")));
        }
        // A copy of the file with other line ends is the same schedule.
        let body = &*self.body.as_ref().map_or("{}", |body| body.get_ref()).replace("\r\n", "\n");
        let key = destination.key(body.as_bytes()).map_err(|error| SettingError {
            offset: self.body.as_ref().map_or(self.cron.span(), Spanned::span).start,
            what: format!("body does not fit the key of [send]: {error}"),
        })?;
        Ok(ScheduleSource {
            ticks,
            has_logged_ticks: false,
            producer: self.producer(&destination.queues, body),
            message: Message::text(body),
            options: key.map_or_else(|| destination.options(), |key| destination.options().key(key)),
            queue: destination.queues,
        })
    }

    /// The name under which the server remembers the last tick. It must not change with an upgrade.
    fn producer(&self, queue: &str, body: &str) -> String {
        let zone = self.timezone.as_ref().map_or("UTC", |zone| zone.get_ref());
        match &self.name {
            Some(name) => once_id("schedule", &[queue, name].map(str::as_bytes)),
            None => once_id("schedule", &[queue, &self.cron.get_ref().text, zone, body].map(str::as_bytes)),
        }
    }
}

/// The host's rules come first, because they are updated more often than those in this program.
fn time_zone(name: &Spanned<String>) -> Result<TimeZone, SettingError> {
    let text = name.get_ref();
    let zone = TimeZone::get(text).or_else(|_| TimeZoneDatabase::bundled().get(text));
    zone.ok().filter(|zone| !zone.is_unknown()).ok_or_else(|| {
        SettingError::at(name, format!("timezone {text:?} is unknown; use a name such as \"Europe/Berlin\""))
    })
}
