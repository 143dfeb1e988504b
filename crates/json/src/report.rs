//! The summary that a server sends with `--report-to`, and the records of the server that collects summaries.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// What a machine says about itself. Servers of different versions exchange it, so a new field needs a default.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct MachineSummary {
    pub version: String,
    /// The address of the machine's console, with the scheme http or https.
    pub console_url: Option<String>,
    /// The time until the next summary.
    pub interval_seconds: u64,
    pub dead_letters: u64,
    pub in_doubt: u64,
    /// The most urgent come first.
    pub alerts: Vec<SummaryAlert>,
    /// The longest come first.
    pub queues: Vec<SummaryQueue>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SummaryAlert {
    pub urgent: bool,
    pub title: String,
    pub text: String,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SummaryQueue {
    pub name: String,
    pub messages: u64,
}

/// The latest summary of a machine.
#[derive(Debug, Serialize, ToSchema)]
pub struct MachineReport {
    /// The authenticated sender: `@NAME` for a machine of the directory, or the name of a user.
    pub machine: String,
    /// The time since the summary arrived, by this server's clock.
    pub age_seconds: u64,
    pub silent: bool,
    pub summary: MachineSummary,
}

impl MachineSummary {
    /// The messages in the listed queues.
    pub fn backlog(&self) -> u64 {
        self.queues.iter().map(|queue| queue.messages).fold(0, u64::saturating_add)
    }
}

#[derive(Debug, Serialize)]
pub struct MachineForgotten<'a> {
    pub machine: &'a str,
}
