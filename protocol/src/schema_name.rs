//! The name of the PostgreSQL schema that an operator chooses for Handfast's tables.

use std::fmt;
use std::str::FromStr;

use crate::{Resource, ResourceKind};

/// PostgreSQL truncates longer identifiers.
const BYTES_MAX: usize = 63;

/// A name that means the same with and without quotes, and that no framework takes for a parameter.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SchemaName(String);

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("schema name {0:?} must be 1 to 63 of the characters a-z 0-9 _, and must not start with a digit or pg_")]
pub struct SchemaNameError(pub String);

impl SchemaName {
    /// The schema of a PostgreSQL resource, unless it is a user's default schema with other characters.
    pub fn of(resource: &Resource) -> Option<SchemaName> {
        let unquoted = resource.schema.strip_prefix('"').and_then(|rest| rest.strip_suffix('"'));
        unquoted.unwrap_or(&resource.schema).parse().ok().filter(|_| SchemaName::applies_to(resource.kind))
    }

    pub fn applies_to(kind: ResourceKind) -> bool {
        matches!(kind, ResourceKind::PostgresMarker | ResourceKind::PostgresTwoPhase)
    }

    pub fn is_public(&self) -> bool {
        self.0 == "public"
    }

    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl FromStr for SchemaName {
    type Err = SchemaNameError;

    fn from_str(text: &str) -> Result<SchemaName, SchemaNameError> {
        let is_letter = |c: char| c.is_ascii_lowercase() || c == '_';
        let is_plain = text.starts_with(is_letter) && text.chars().all(|c| is_letter(c) || c.is_ascii_digit());
        match is_plain && text.len() <= BYTES_MAX && !text.starts_with("pg_") {
            true => Ok(SchemaName(text.to_owned())),
            false => Err(SchemaNameError(text.to_owned())),
        }
    }
}

impl fmt::Display for SchemaName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn schema_names_are_plain() {
        assert!("handfast_2".parse::<SchemaName>().is_ok());
        for refused in ["", "Shop", "2a", "a b", "a\"", "pg_temp", &"s".repeat(64)] {
            assert!(refused.parse::<SchemaName>().is_err(), "{refused}");
        }
    }
}
