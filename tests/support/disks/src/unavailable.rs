//! The reason for skipping a test on a host that lacks a tool or a privilege.

use std::fmt;
use std::process::Command;

/// Describes what this host lacks, for the test to report.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Unavailable(pub(crate) String);

impl fmt::Display for Unavailable {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&self.0)
    }
}

/// Standard output of the command, or the error that it reports.
pub(crate) fn output(command: &mut Command) -> Result<String, Unavailable> {
    let binary = command.get_program().to_string_lossy().into_owned();
    let output = command.output().map_err(|error| Unavailable(format!("{binary}: {error}")))?;
    if !output.status.success() {
        let text = String::from_utf8_lossy(&output.stderr).trim().replace('\n', "; ");
        return Err(Unavailable(format!("{binary} ends with {}: {text}", output.status)));
    }
    Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned())
}
