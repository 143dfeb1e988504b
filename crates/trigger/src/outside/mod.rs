//! The outside actions that a trigger file can have. Those that need a library for their protocol have their own crates.

pub mod command;
mod headers;
mod own_headers;
mod retry_after;
mod statuses;
pub mod webhook;

use std::path::Path;

use handfast_connector::{Action, SettingError};

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Section {
    Amqp(handfast_connector_amqp::Section),
    Webhook(webhook::Section),
    Command(command::Section),
    Mail(handfast_connector_mail::ActionSection),
}

impl Section {
    /// Paths in the section are relative to `directory`.
    pub fn open(&self, directory: &Path) -> Result<Box<dyn Action>, SettingError> {
        Ok(match self {
            Section::Amqp(section) => Box::new(section.action(directory)?),
            Section::Webhook(section) => Box::new(section.open(directory)?),
            Section::Command(section) => Box::new(section.open(directory)?),
            Section::Mail(section) => Box::new(section.open(directory)?),
        })
    }
}

/// Adds what the other system has said to a result, if it has said anything.
fn explained(result: String, explanation: &str) -> String {
    if explanation.is_empty() { result } else { format!("{result}: {explanation}") }
}
