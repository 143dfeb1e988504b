//! The `[from.table]` section of a trigger file.

use std::borrow::Borrow;
use std::collections::BTreeMap;
use std::fmt;

use handfast_connector::{SettingError, Spanned, parse_interval};
use handfast_protocol::ResourceName;
use serde::Deserialize;

use super::limits::INTERVAL_DEFAULT;
use super::source::TableSource;
use crate::file::Lines;
use crate::source::Destination;

#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct TableSection {
    resource: Spanned<String>,
    table: Spanned<String>,
    key: Spanned<String>,
    body: Option<Spanned<String>>,
    large_object: Option<Spanned<bool>>,
    order: Option<Spanned<Order>>,
    order_key: Option<Spanned<String>>,
    label: Option<Spanned<String>>,
    headers: Option<Spanned<Headers>>,
    #[serde(rename = "where")]
    condition: Option<Spanned<String>>,
    every: Option<Spanned<String>>,
}

#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(untagged, expecting = "order must be a column, or a list of columns")]
enum Order {
    One(String),
    Several(Vec<String>),
}

#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(untagged, expecting = "headers must be a list of columns, or a table with a column for each header's name")]
enum Headers {
    Columns(Vec<String>),
    Named(BTreeMap<String, String>),
}

/// A part of a message, other than its body, that comes from a column.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Property {
    OrderKey,
    Label,
    Header(String),
}

/// A value with its `file:line`, for the errors that only the database can find.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Located<T> {
    pub value: T,
    pub place: String,
}

/// What the file names. The names are not quoted.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Outbox {
    pub resource: Located<ResourceName>,
    pub table: Located<TableName>,
    pub key: Located<String>,
    pub body: Option<Located<String>>,
    /// Whether the body's column has the OID of a large object, if the file says.
    pub large_object: Option<Located<bool>>,
    /// The columns that order the rows before the key does.
    pub order: Vec<Located<String>>,
    pub properties: Vec<(Property, Located<String>)>,
    /// The SQL of `where`.
    pub condition: Option<Located<String>>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TableName {
    pub schema: Option<String>,
    pub name: String,
}

impl TableSection {
    pub fn open(&self, lines: &Lines, destination: Destination) -> Result<TableSource, SettingError> {
        let resource = |text: &str| ResourceName::new(text).map_err(|error| error.to_string());
        if let Some(column) = self.order_key.as_ref().filter(|_| destination.has_key()) {
            return Err(SettingError::at(column, "[send] has an order key too; remove its key, or order_key"));
        }
        let outbox = Outbox {
            resource: locate(&self.resource, lines, resource)?,
            table: locate(&self.table, lines, TableName::parse)?,
            key: locate(&self.key, lines, identifier)?,
            body: self.body.as_ref().map(|body| locate(body, lines, identifier)).transpose()?,
            large_object: self.large_object.as_ref().map(|is| locate(is, lines, |is: &bool| Ok(*is))).transpose()?,
            order: self.order(lines)?,
            properties: self.properties(lines)?,
            condition: self
                .condition
                .as_ref()
                .map(|sql| locate(sql, lines, |sql: &str| Ok(sql.to_owned())))
                .transpose()?,
        };
        let every = self.every.as_ref().map_or(Ok(INTERVAL_DEFAULT), parse_interval)?;
        Ok(TableSource::new(outbox, every, destination))
    }

    fn order(&self, lines: &Lines) -> Result<Vec<Located<String>>, SettingError> {
        let Some(order) = &self.order else { return Ok(Vec::new()) };
        let names = match order.get_ref() {
            Order::One(name) => std::slice::from_ref(name),
            Order::Several(names) => names,
        };
        names.iter().map(|name| locate(order, lines, |_: &Order| identifier(name))).collect()
    }

    fn properties(&self, lines: &Lines) -> Result<Vec<(Property, Located<String>)>, SettingError> {
        let mut properties = Vec::new();
        for (property, column) in [(Property::OrderKey, &self.order_key), (Property::Label, &self.label)] {
            if let Some(column) = column {
                properties.push((property, locate(column, lines, identifier)?));
            }
        }
        let Some(headers) = &self.headers else { return Ok(properties) };
        let pairs: Vec<_> = match headers.get_ref() {
            Headers::Columns(columns) => columns.iter().map(|column| (None, column)).collect(),
            Headers::Named(named) => named.iter().map(|(name, column)| (Some(name), column)).collect(),
        };
        for (name, column) in pairs {
            let column = locate(headers, lines, |_: &Headers| identifier(column))?;
            properties.push((Property::Header(name.unwrap_or(&column.value).clone()), column));
        }
        Ok(properties)
    }
}

fn locate<S: ?Sized, T>(
    text: &Spanned<impl Borrow<S>>,
    lines: &Lines,
    parse: impl Fn(&S) -> Result<T, String>,
) -> Result<Located<T>, SettingError> {
    let value = parse(text.get_ref().borrow()).map_err(|what| SettingError::at(text, what))?;
    Ok(Located { value, place: format!("{}:{}", lines.path().display(), lines.line_at(text.span().start)) })
}

/// Takes a name as it is written, or from between double quotes.
fn identifier(text: &str) -> Result<String, String> {
    let quoted = text.strip_prefix('"').and_then(|rest| rest.strip_suffix('"'));
    let name = quoted.map_or_else(|| text.to_owned(), |name| name.replace("\"\"", "\""));
    if name.is_empty() || name.contains(char::is_control) {
        return Err(format!("{text:?} is not the name of a table or a column"));
    }
    Ok(name)
}

impl TableName {
    /// Parses `table` or `schema.table`. A part that has a dot itself stands in double quotes.
    fn parse(text: &str) -> Result<TableName, String> {
        let mut is_quoted = false;
        let parts = text.split(|character| {
            is_quoted ^= character == '"';
            character == '.' && !is_quoted
        });
        match parts.collect::<Vec<_>>()[..] {
            [name] => Ok(TableName { schema: None, name: identifier(name)? }),
            [schema, name] => Ok(TableName { schema: Some(identifier(schema)?), name: identifier(name)? }),
            _ => Err(format!("{text:?} has more than one dot; write table = \"outbox\" or \"schema.outbox\"")),
        }
    }
}

impl fmt::Display for TableName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.schema {
            Some(schema) => write!(f, "{schema}.{}", self.name),
            None => f.write_str(&self.name),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_dot_separates_the_schema_unless_it_is_quoted() {
        let parts = |text| TableName::parse(text).map(|table| (table.schema.unwrap_or_default(), table.name));
        assert_eq!(parts("Out Box"), Ok((String::new(), "Out Box".into())));
        assert_eq!(parts("shop.Outbox"), Ok(("shop".into(), "Outbox".into())));
        assert_eq!(parts(r#""v1.2"."a""b""#), Ok(("v1.2".into(), "a\"b".into())));
        for text in ["", "shop.", "a.b.c", "a\0", "\"\""] {
            assert!(parts(text).is_err(), "{text:?}");
        }
    }
}
