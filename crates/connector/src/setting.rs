//! Checks the values in a section of a trigger file.

use std::error::Error;
use std::fmt::Display;
use std::fs::File;
use std::io::Read;
use std::path::Path;
use std::time::Duration;

use handfast_db::sql::{Dialect, Statement};
use handfast_protocol::parse_duration;
use toml::Spanned;

use crate::limits::{INTERVAL_MAX, PEM_FILE_BYTES_MAX};

/// A field of a message's body, such as `:customer.city`.
pub type Field = handfast_db::sql::Parameter;

/// A value that cannot be used. The trigger adds the file's name and the line.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{what}")]
pub struct SettingError {
    /// The position of the value in the file, in bytes.
    pub offset: usize,
    pub what: String,
}

impl SettingError {
    pub fn at<T>(value: &Spanned<T>, what: impl Into<String>) -> SettingError {
        SettingError { offset: value.span().start, what: what.into() }
    }
}

/// Parses a reference to a field, which is written as in a statement.
pub fn parse_field(text: &str) -> Option<Field> {
    let parsed = Statement::parse(Dialect::Sqlite, &format!("select {text}")).ok();
    parsed
        .filter(|parsed| parsed.sql == "select ?1")
        .and_then(|mut parsed| parsed.parameters.pop_if(|it| it.part.is_none()))
}

/// Parses the value of `every`.
pub fn parse_interval(text: &Spanned<String>) -> Result<Duration, SettingError> {
    parse_duration_up_to(text, INTERVAL_MAX)
}

/// Parses a duration above zero. `longest` must be a whole number of hours.
pub fn parse_duration_up_to(text: &Spanned<String>, longest: Duration) -> Result<Duration, SettingError> {
    let duration = parse_duration(text.get_ref()).map_err(|error| SettingError::at(text, error.to_string()))?;
    if duration.is_zero() || duration > longest {
        let hours = longest.as_secs() / 3600;
        return Err(SettingError::at(text, format!("{:?} is not between 1ms and {hours}h", text.get_ref())));
    }
    Ok(duration)
}

/// Reads the PEM file that a key names, relative to `directory`. `parse` gets it without the byte order mark that
/// editors on Windows write.
pub fn read_pem<T>(
    file: &Spanned<String>,
    directory: &Path,
    parse: impl FnOnce(&[u8]) -> Result<T, Box<dyn Error>>,
) -> Result<T, SettingError> {
    let (path, mut pem) = (directory.join(file.get_ref()), Vec::new());
    let parsed = match File::open(&path).and_then(|file| file.take(PEM_FILE_BYTES_MAX + 1).read_to_end(&mut pem)) {
        Ok(length) if length as u64 > PEM_FILE_BYTES_MAX => {
            Err(format!("it is larger than {PEM_FILE_BYTES_MAX} bytes").into())
        }
        Ok(_) => parse(pem.strip_prefix("\u{feff}".as_bytes()).unwrap_or(&pem)),
        Err(error) => Err(error.into()),
    };
    parsed.map_err(|error| unusable_file(file, &path, error))
}

pub(crate) fn unusable_file(key: &Spanned<String>, path: &Path, cause: impl Display) -> SettingError {
    SettingError::at(key, format!("cannot use {}: {cause}", path.display()))
}
