//! The sources that a trigger file can have.

use handfast_connector::{SettingError, TransactionalSource};
use serde::Deserialize;
use toml::Spanned;

use super::Destination;
use super::transfer::Transfer;
use crate::file::{Lines, tagged};

/// The sections `[from.KIND]`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct FromContent {
    table: Option<Spanned<Box<crate::table::TableSection>>>,
    schedule: Option<Spanned<Box<crate::schedule::ScheduleSection>>>,
    amqp: Option<Spanned<handfast_connector_amqp::Section>>,
    mailbox: Option<Spanned<handfast_connector_mail::SourceSection>>,
    srmp: Option<Spanned<handfast_connector_srmp::SourceSection>>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Section {
    Table(Box<crate::table::TableSection>),
    Schedule(Box<crate::schedule::ScheduleSection>),
    Amqp(handfast_connector_amqp::Section),
    Mailbox(handfast_connector_mail::SourceSection),
    Srmp(handfast_connector_srmp::SourceSection),
}

impl FromContent {
    pub fn sections(self) -> Vec<Option<Spanned<Section>>> {
        vec![
            tagged(self.table, Section::Table),
            tagged(self.schedule, Section::Schedule),
            tagged(self.amqp, Section::Amqp),
            tagged(self.mailbox, Section::Mailbox),
            tagged(self.srmp, Section::Srmp),
        ]
    }
}

impl Section {
    pub fn takes_send(&self) -> bool {
        !matches!(self, Section::Srmp(_))
    }

    /// `send` is an error if the file has no `[send]`.
    pub fn open(
        &self,
        lines: &Lines,
        send: Result<Destination, SettingError>,
    ) -> Result<Box<dyn TransactionalSource>, SettingError> {
        let directory = lines.directory();
        Ok(match self {
            Section::Table(section) => Box::new(section.open(lines, send?)?),
            Section::Schedule(section) => Box::new(section.open(send?)?),
            Section::Amqp(section) => Box::new(Transfer::new(section.source(directory)?, send?)),
            Section::Mailbox(section) => Box::new(Transfer::new(section.open(directory)?, send?)),
            Section::Srmp(section) => Box::new(section.open(directory)?),
        })
    }
}
