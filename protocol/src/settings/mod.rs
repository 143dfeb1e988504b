//! The table of a queue's settings. The flags of the command line, the fields of JSON, the words on the wire, the pairs in
//! the store and the help are all made from it. A new setting is one row here, and the code that obeys it.
//!
//! A value has one text, which the wire, the log and the store share. People may write it in other ways too: `1GiB` is
//! `1073741824`.

mod form;
mod kind;
mod retry;

use std::collections::BTreeMap;

pub use form::{FormValues, WebForm, WebFormError};
use kind::{Amount, ByteSize, Closing, Count, Delays, FieldTypes, Kind, Letters, PageForm, Rank, Span, Text};
pub use kind::{Closed, Figure};
pub use retry::{RetryDelays, RetryDelaysError};

use crate::QueueName;

/// A text that is no value of its setting, or a name that is no setting.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct SettingInvalid(pub String);

/// Changes of a queue's settings, each by its row's function or by name. A setting that is not named stays as it is; that
/// of a new queue has its default.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Settings {
    /// By the rows' tags.
    changes: BTreeMap<u32, String>,
}

/// A row of the table.
#[derive(Debug)]
pub struct SettingRow {
    /// Its number in stores, which is never used for another setting.
    pub tag: u32,
    /// Its name on the command line and on the wire.
    pub name: &'static str,
    /// Stands for the value in the help.
    pub place: &'static str,
    pub help: &'static str,
    unit: &'static str,
    canonical: fn(&str) -> Result<String, SettingInvalid>,
    take: fn(&mut SettingsInForce, &str) -> Result<(), SettingInvalid>,
    text: fn(&SettingsInForce) -> String,
    shown: fn(&SettingsInForce) -> String,
    figure: fn(&SettingsInForce) -> Figure,
}

macro_rules! settings {
    ($($(#[doc = $doc:literal])+ $tag:literal $field:ident $name:literal: $kind:ident = $default:expr, $help:literal;)+) => {
        /// The values of all settings of a queue.
        #[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
        #[non_exhaustive]
        pub struct SettingsInForce {
            $($(#[doc = $doc])+ pub $field: <$kind as Kind>::Value,)+
        }

        impl Default for SettingsInForce {
            fn default() -> SettingsInForce {
                SettingsInForce { $($field: $default,)+ }
            }
        }

        impl Settings {
            $($(#[doc = $doc])+
            #[must_use]
            pub fn $field(self, value: <$kind as Kind>::Given<'_>) -> Settings {
                self.with($tag, <$kind as Kind>::given(value))
            })+
        }

        /// All settings, in the order of the help.
        pub const SETTINGS: &[SettingRow] = &[$(SettingRow {
            tag: $tag,
            name: $name,
            place: <$kind as Kind>::PLACE,
            help: $help,
            unit: <$kind as Kind>::UNIT,
            canonical: |text| {
                let value = <$kind as Kind>::read(text)?;
                <$kind as Kind>::check(&value).map(|()| <$kind as Kind>::text(&value))
            },
            take: |settings, text| <$kind as Kind>::read(text).map(|value| settings.$field = value),
            text: |settings| <$kind as Kind>::text(&settings.$field),
            shown: |settings| <$kind as Kind>::shown(&settings.$field),
            figure: |settings| <$kind as Kind>::figure(&settings.$field),
        },)+];
    };
}

settings! {
    /// A message that has caused so many failures becomes a dead letter (P22).
    1 max_attempts "max-attempts": Count = 5,
        "Number of failures caused by a message before it is dead-lettered";
    /// A message becomes a dead letter when it has been abandoned so many times (P22, P103).
    2 max_abandoned "max-abandoned": Count = 20,
        "Number of abandoned deliveries (lost consumer, timeout or unknown error) before a message is dead-lettered";
    /// The largest size of all messages of the queue together, with those that open transactions will send.
    3 quota "quota": ByteSize = None,
        "Maximum total size of the messages in the queue, such as 1GiB";
    /// The same for their number.
    4 quota_messages "quota-messages": Amount = None,
        "Maximum number of messages in the queue";
    /// The largest body that the queue takes. The server may have a smaller limit.
    5 max_body "max-body": ByteSize = None,
        "Maximum size of a message body";
    /// The delays between failed attempts (P22).
    6 retry "retry": Delays = RetryDelays::default(),
        "Retry delays after failed attempts: 30s, 1s,10s,30s or 100ms*4..60s";
    /// A text for people.
    7 label "label": Text = String::new(),
        "Description of the queue";
    /// The kind of the queue's content, by which `queue list` finds it.
    8 r#type "type": Text = String::new(),
        "Type of content in the queue, used by queue list --type";
    /// Sends are refused, receives get no message, or both.
    9 closed "closed": Closing = Closed::None,
        "Refuse sends or pause receives: sends, receives, both or none";
    /// The time to be received of messages that have none of their own and arrive from now on (Q6).
    10 ttbr "ttbr": Span = None,
        "Default time to be received, for messages that do not set their own";
    /// The queue that takes the dead letters. A letter that dies again goes to the dead-letter queue of the server (Q10).
    11 dead_letter "dead-letter": Letters = None,
        "Queue that receives the dead letters of this queue; dead-letter is the shared default";
    /// Received messages are kept in the journal for so long.
    12 journal "journal": Span = None,
        "How long to keep received messages in QUEUE+journal, such as 30d";
    /// The journal's largest size. The newest messages stay.
    13 journal_quota "journal-quota": ByteSize = Some(1 << 30),
        "Maximum size of the journal; the oldest messages are removed first";
    /// Added to the priority of its messages when they leave for another queue manager. The highest sum leaves first.
    14 base_priority "base-priority": Rank = 0,
        "Forwarding priority of a remote queue, from -32768 to 32767; higher values are forwarded first";
    /// The form of another web page that may send to the queue.
    20 form "form": PageForm = None,
        "Web form that may send to this queue; see: queue form";
    /// The JSON types of the form's fields. See [`Settings::completed`] for the value that a new form gets.
    21 form_values "form-values": FieldTypes = None,
        "JSON types of form fields: typed (numbers, nulls and lists; the default for new forms) or text (strings only)";
}

impl Settings {
    pub fn new() -> Settings {
        Settings::default()
    }

    /// Sets one by its name on the command line, such as `max-attempts`, with the text that stands behind it there.
    pub fn set(self, name: &str, text: &str) -> Result<Settings, SettingInvalid> {
        let row = SETTINGS.iter().find(|row| row.name == name);
        let row = row.ok_or_else(|| SettingInvalid(format!("no setting of a queue is called {name:?}")))?;
        let value = row.canonical(text).map_err(|invalid| SettingInvalid(format!("{name}: {invalid}")))?;
        Ok(self.with(row.tag, value))
    }

    fn with(mut self, tag: u32, text: String) -> Settings {
        self.changes.insert(tag, text);
        self
    }

    pub fn is_empty(&self) -> bool {
        self.changes.is_empty()
    }

    /// These changes together with what they imply for a queue that has the settings `before`: a new form gets typed values, unless
    /// somebody has chosen. The server calls this before it logs the changes, so forms in older log entries and records keep their strings.
    #[must_use]
    pub fn completed(self, before: &SettingsInForce) -> Settings {
        let is_undecided = |after: SettingsInForce| after.form.is_some() && after.form_values.is_none();
        if before.form.is_none() && before.changed(&self).is_ok_and(is_undecided) {
            return self.form_values(FormValues::Typed);
        }
        self
    }

    /// The rows that change, each with the text of its new value.
    pub fn changes(&self) -> impl Iterator<Item = (&'static SettingRow, &str)> {
        SETTINGS.iter().filter_map(|row| Some((row, self.changes.get(&row.tag)?.as_str())))
    }

    /// The queue that is to take the dead letters, if a change names one.
    pub fn dead_letter_queue(&self) -> Option<QueueName> {
        let text = self.changes().find(|(row, _)| row.name == "dead-letter").map(|(_, text)| text);
        text.and_then(|text| QueueName::new(text).ok()).filter(|name| *name != QueueName::dead_letter())
    }

    /// The tags of the rows that change, each with the text of its new value.
    pub fn pairs(&self) -> impl Iterator<Item = (u32, &str)> {
        self.changes.iter().map(|(tag, text)| (*tag, text.as_str()))
    }

    /// Reads what [`Settings::pairs`] returns.
    pub fn of_pairs(pairs: impl IntoIterator<Item = (u32, String)>) -> Result<Settings, SettingInvalid> {
        let mut settings = Settings::default();
        for (tag, text) in pairs {
            let row = SETTINGS.iter().find(|row| row.tag == tag);
            let row = row.ok_or_else(|| SettingInvalid(format!("setting {tag} is unknown")))?;
            let mut read = SettingsInForce::default();
            (row.take)(&mut read, &text)?;
            settings = settings.with(tag, row.text(&read));
        }
        Ok(settings)
    }
}

impl SettingsInForce {
    /// The defaults, with other limits of failures.
    pub fn allowing(max_attempts: u32, max_abandoned: u32) -> SettingsInForce {
        SettingsInForce { max_attempts, max_abandoned, ..SettingsInForce::default() }
    }

    pub fn changed(&self, changes: &Settings) -> Result<SettingsInForce, SettingInvalid> {
        let mut settings = self.clone();
        changes.changes().try_for_each(|(row, text)| (row.take)(&mut settings, text))?;
        Ok(settings)
    }

    /// The settings that differ from the defaults.
    pub fn differences(&self) -> Settings {
        let default = SettingsInForce::default();
        let differing = SETTINGS.iter().map(|row| (row.tag, row.text(self), row.text(&default)));
        let changes = differing.filter(|(_, text, default)| text != default).map(|(tag, text, _)| (tag, text));
        Settings { changes: changes.collect() }
    }

    /// The queue that takes the dead letters, if it is not the dead-letter queue of the server.
    pub fn dead_letter_queue(&self) -> Option<QueueName> {
        self.dead_letter.as_ref().and_then(|name| QueueName::new(name.as_str()).ok())
    }

    /// Whether any send to the queue could be refused because of a setting.
    pub fn may_refuse_sends(&self) -> bool {
        self.quota.is_some() || self.quota_messages.is_some() || self.max_body.is_some() || self.closed != Closed::None
    }
}

impl SettingRow {
    /// The name of its field in JSON.
    pub fn field(&self) -> String {
        format!("{}{}", self.name.replace('-', "_"), self.unit)
    }

    /// The one text of the value that `text` names.
    pub fn canonical(&self, text: &str) -> Result<String, SettingInvalid> {
        (self.canonical)(text)
    }

    pub fn text(&self, settings: &SettingsInForce) -> String {
        (self.text)(settings)
    }

    /// The value for people.
    pub fn shown(&self, settings: &SettingsInForce) -> String {
        (self.shown)(settings)
    }

    /// The value in JSON.
    pub fn figure(&self, settings: &SettingsInForce) -> Figure {
        (self.figure)(settings)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn every_value_has_one_text_that_reads_back() {
        let others = [
            "3",
            "none",
            "1GiB",
            "1000",
            "4MiB",
            "1s,10s,30s",
            "orders of Ann",
            "invoice",
            "both",
            "15m",
            "bad-orders",
            "30d",
            "100MiB",
            "-10",
            "https://shop.example https://shop.example/thanks",
            "text",
        ];
        assert_eq!(others.len(), SETTINGS.len(), "a value for each row");
        let mut all = Settings::new();
        for (row, other) in SETTINGS.iter().zip(others) {
            all = all.set(row.name, other).unwrap();
        }
        let settings = SettingsInForce::default().changed(&all).unwrap();
        assert_eq!(settings.differences(), all);
        let pairs = all.pairs().map(|(tag, text)| (tag, text.to_owned()));
        assert_eq!(Settings::of_pairs(pairs), Ok(all.clone()));
        let shown: Vec<String> = all.changes().map(|(row, _)| row.shown(&settings)).collect();
        let expected = [
            "3",
            "none",
            "1 GiB",
            "1000",
            "4 MiB",
            "1s, 10s, 30s",
            "orders of Ann",
            "invoice",
            "both",
            "15m",
            "bad-orders",
            "30d",
            "100 MiB",
            "-10",
            "https://shop.example https://shop.example/thanks",
            "text",
        ];
        assert_eq!(shown, expected);
    }

    #[test]
    fn only_a_new_form_gets_typed_values() {
        let form = |origin| Settings::new().form(&WebForm::new(origin, "https://shop.example/thanks").unwrap());
        let after = |before: &SettingsInForce, changes: Settings| before.changed(&changes.completed(before)).unwrap();
        let (none, shop) = (SettingsInForce::default(), form("https://shop.example"));
        assert_eq!(after(&none, shop.clone()).form_values, Some(FormValues::Typed));
        assert_eq!(after(&none, shop.clone().form_values(FormValues::Text)).form_values, Some(FormValues::Text));
        assert_eq!(after(&none, Settings::new().label("x")).form_values, None);
        let stored_by_older_version = none.changed(&shop).unwrap();
        for changes in [shop, form("https://other.example"), Settings::new().quota(1 << 20)] {
            assert_eq!(after(&stored_by_older_version, changes).form_values, None);
        }
    }

    /// Else a server could not read its own store any more.
    #[test]
    fn a_limit_of_0_from_an_older_version_reads_back() {
        let older = SettingsInForce { label: "x".to_owned(), ..SettingsInForce::allowing(0, 0) };
        let pairs: Vec<_> = older.differences().pairs().map(|(tag, text)| (tag, text.to_owned())).collect();
        let read = Settings::of_pairs(pairs).unwrap();
        assert_eq!(SettingsInForce::default().changed(&read), Ok(older));
    }

    #[test]
    fn a_row_has_its_own_tag_and_name_and_its_default_is_no_difference() {
        let tags: BTreeSet<u32> = SETTINGS.iter().map(|row| row.tag).collect();
        let names: BTreeSet<&str> = SETTINGS.iter().map(|row| row.name).collect();
        assert_eq!((tags.len(), names.len()), (SETTINGS.len(), SETTINGS.len()));
        let default = SettingsInForce::default();
        assert!(default.differences().is_empty() && !default.may_refuse_sends());
        for row in SETTINGS {
            let text = row.text(&default);
            assert_eq!(row.canonical(&text), Ok(text), "{}", row.name);
        }
    }

    #[test]
    fn what_is_no_value_is_refused_with_an_example_or_a_remedy() {
        let table = [
            ("max-attempts", "0", "max-attempts: not a number from 1 on, or none"),
            ("quota", "0", "quota: to stop sends: --closed sends"),
            ("quota", "5 GB", "quota: \"5 GB\" is not a number of bytes such as 65536, 64KiB, 4MiB or 1GiB"),
            ("quota-messages", "x", "quota-messages: not a number from 1 on, or none"),
            ("retry", "5x", "retry: not a list of times, such as 1s,10s,30s"),
            ("retry", "500d", "retry: at most 400d"),
            ("label", &"x".repeat(125), "label: at most 124 characters"),
            ("closed", "yes", "closed: sends, receives, both or none"),
            ("dead-letter", "Home", "dead-letter: no queue of dead letters can be called home"),
            ("base-priority", "40000", "base-priority: not a number from -32768 to 32767"),
            ("ttbr", "5", "ttbr: \"5\" is not a duration such as 200ms, 5s, 2m or 1h"),
            ("colour", "red", "no setting of a queue is called \"colour\""),
        ];
        for (name, text, expected) in table {
            assert_eq!(Settings::new().set(name, text), Err(SettingInvalid(expected.to_owned())));
        }
    }
}
