//! The section `[database]`. It does not state the kind of database. The runner gets that from the server at startup,
//! and only then parses the statements ([`Statement::parse`]).

use std::path::PathBuf;

use handfast_connector::{SettingError, parse_field};
use handfast_db::sql::{Dialect, Parameter, Statement};
use handfast_protocol::ResourceName;
use serde::Deserialize;
use toml::Spanned;

use super::{Lines, TriggerFileError};
use crate::field_types::{FieldTypes, Scalar};
use crate::limits::STATEMENTS_MAX;

/// The database must be registered, even if the trigger runs no statement there.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Database {
    pub resource: ResourceName,
    statements: Vec<Text>,
    /// Body fields that may be missing, written as in the statements but without the colon.
    pub optional: Vec<String>,
    pub format: BodyFormat,
    pub(crate) types: FieldTypes,
    /// The path and the line of each field in `types`.
    declared: Vec<(Vec<String>, usize)>,
    path: PathBuf,
}

/// How the fields of a message are read from its body.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum BodyFormat {
    #[default]
    Json,
    Xml,
}

/// A statement and its line in the file.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Text {
    line: usize,
    sql: String,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct DatabaseContent {
    resource: Spanned<String>,
    statements: Option<Spanned<Vec<Spanned<String>>>>,
    #[serde(default)]
    optional: Vec<String>,
    #[serde(default)]
    format: BodyFormat,
    #[serde(default)]
    lists: Vec<Spanned<String>>,
    #[serde(default)]
    texts: Vec<Spanned<String>>,
    #[serde(default)]
    base64: Vec<Spanned<String>>,
}

impl Database {
    pub(super) fn new(content: DatabaseContent, lines: &Lines) -> Result<Database, SettingError> {
        let DatabaseContent { resource, statements, optional, format, lists, texts, base64 } = content;
        let resource = ResourceName::new(resource.get_ref().as_str())
            .map_err(|error| SettingError::at(&resource, error.to_string()))?;
        if let Some(list) = statements.as_ref().filter(|list| !(1..=STATEMENTS_MAX).contains(&list.get_ref().len())) {
            let count = list.get_ref().len();
            let what = format!("the list has {count} statements; between 1 and {STATEMENTS_MAX} are allowed");
            return Err(SettingError::at(list, what));
        }
        let text = |sql: Spanned<String>| Text { line: lines.line_at(sql.span().start), sql: sql.into_inner() };
        let statements = statements.into_iter().flat_map(Spanned::into_inner).map(text).collect();
        if let Some(name) = lists.iter().chain(&texts).next().filter(|_| format != BodyFormat::Xml) {
            return Err(SettingError::at(name, "lists and texts need format = \"xml\"; JSON has its own types"));
        }
        let (mut types, mut declared) = (FieldTypes::default(), Vec::new());
        for (names, scalar) in [(lists, None), (texts, Some(Scalar::Text)), (base64, Some(Scalar::Base64))] {
            for name in names {
                let field = parse_field(&format!(":{}", name.get_ref().trim_start_matches(':')));
                let field = field.ok_or_else(|| SettingError::at(&name, "write a field like \"lines.line\""))?;
                let entry = types.entry(&field.path);
                entry.is_list |= scalar.is_none();
                if std::mem::replace(&mut entry.scalar, scalar).is_some() {
                    return Err(SettingError::at(&name, format!("{field} is listed twice in texts and base64")));
                }
                declared.push((field.path, lines.line_at(name.span().start)));
            }
        }
        Ok(Database { resource, statements, optional, format, types, declared, path: lines.path().to_owned() })
    }

    pub(super) fn has_statements(&self) -> bool {
        !self.statements.is_empty()
    }

    /// The statements in the form that the database takes.
    pub fn statements(&self, dialect: Dialect) -> Result<Vec<Statement>, TriggerFileError> {
        let statement = |text: &Text| {
            Statement::parse(dialect, &text.sql).map_err(|cause| TriggerFileError::Statement {
                path: self.path.clone(),
                line: text.line,
                cause,
            })
        };
        let statements: Vec<_> = self.statements.iter().map(statement).collect::<Result<_, _>>()?;
        match self.declared.iter().find(|(path, _)| !self.is_used(path, &statements)) {
            Some((path, line)) => {
                let what = format!("no statement has the parameter {}", Parameter::field(path.clone()));
                Err(TriggerFileError::Content { path: self.path.clone(), line: *line, what })
            }
            None => Ok(statements),
        }
    }

    /// A list or a text may also be inside a parameter. Bytes may not, because that parameter is JSON.
    fn is_used(&self, path: &[String], statements: &[Statement]) -> bool {
        let shortest = if self.types.scalar_at(path) == Some(Scalar::Base64) { path.len() } else { 1 };
        statements.iter().flat_map(|statement| &statement.parameters).any(|parameter| {
            parameter.part.is_none()
                && (shortest..=path.len()).contains(&parameter.path.len())
                && parameter.path.iter().zip(path).all(|(one, other)| one.to_lowercase() == other.to_lowercase())
        })
    }

    /// Returns the error for the statement at `index`, which the database rejects for every message.
    pub fn refused(&self, index: usize, error: String) -> TriggerFileError {
        let line = self.statements.get(index).map_or(0, |text| text.line);
        TriggerFileError::Refused { path: self.path.clone(), line, resource: self.resource.clone(), error }
    }
}
