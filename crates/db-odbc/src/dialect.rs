//! Dialects: the SQL and the error codes of one product. `dialects/generic.toml` describes each key.

use handfast_db::fill;
use handfast_protocol::marker::{COORDINATOR_TABLE, OUTCOME_TABLE, RESOURCE_TABLE};
use serde::Deserialize;
use toml::Table;

use crate::limits::{DIALECT_FILE_BYTES_MAX, DIALECT_STORED_BYTES_MAX};

pub const GENERIC: &str = "generic";

/// Stands for an administrator's own file in an address.
pub const FILE_DIALECT: &str = "file";

const SHIPPED: [(&str, &str); 4] = [
    (GENERIC, include_str!("../dialects/generic.toml")),
    ("mysql", include_str!("../dialects/mysql.toml")),
    ("oracle", include_str!("../dialects/oracle.toml")),
    ("sqlserver", include_str!("../dialects/sqlserver.toml")),
];

/// Frameworks read these characters as parameters, escapes or the end of a statement, even between quotes.
pub const SPECIAL_CHARACTERS: [char; 7] = ['?', '%', ':', '$', '{', '\\', ';'];

pub fn dialect_names() -> [&'static str; SHIPPED.len()] {
    SHIPPED.map(|(name, _)| name)
}

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("the dialect is not valid: {0}")]
pub struct DialectInvalid(pub String);

#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Dialect {
    pub(crate) products: Vec<String>,
    pub(crate) notice: String,
    pub(crate) durable: bool,
    pub(crate) schema: String,
    create_outcome: Vec<String>,
    create_resource: Vec<String>,
    create_coordinator: Vec<String>,
    grants: Vec<String>,
    pub(crate) session: Vec<String>,
    pub(crate) guard: String,
    pub(crate) commit_guard: String,
    pub(crate) checks: Vec<String>,
    pub(crate) warnings: Vec<String>,
    pub(crate) nested_begin: String,
    pub(crate) lock: String,
    pub(crate) opening: Vec<String>,
    pub(crate) closing: Vec<String>,
    pub(crate) marker_condition: String,
    pub(crate) open: String,
    pub(crate) stored: String,
    pub(crate) read: String,
    pub(crate) delete: String,
    pub(crate) outage_errors: Vec<i32>,
    pub(crate) message_errors: Vec<i32>,
    pub(crate) statement_errors: Vec<i32>,
    pub(crate) lock_timeout: String,
    pub(crate) national_text: bool,
    pub(crate) row_lock_hint: String,
    pub(crate) row_lock_clause: String,
    pub(crate) binary_literal: String,
    pub(crate) position: Vec<String>,
    pub(crate) exact: String,
    pub(crate) integer: String,
    pub(crate) text: String,
}

impl Dialect {
    pub fn shipped(name: &str) -> Option<Dialect> {
        Some(Dialect::parse(shipped_text(name)?).expect("a test parses each shipped dialect"))
    }

    /// The name of the dialect for ODBC's name of a product.
    pub(crate) fn name_for(product: &str) -> &'static str {
        let fits = |dialect: Dialect| dialect.products.iter().any(|part| product.contains(part));
        dialect_names().into_iter().find(|name| Dialect::shipped(name).is_some_and(fits)).unwrap_or(GENERIC)
    }

    pub fn parse(text: &str) -> Result<Dialect, DialectInvalid> {
        let mut own = table(text)?;
        let base = match own.remove("extends") {
            Some(name) => name.as_str().and_then(shipped_text),
            None => Some(""),
        };
        let base = base.ok_or_else(|| DialectInvalid(format!("extends takes {}", dialect_names().join(", "))))?;
        let all: Table = table(SHIPPED[0].1)?.into_iter().chain(table(base)?).chain(own).collect();
        let dialect: Dialect = all.try_into().map_err(|cause| invalid(&cause))?;
        dialect.check().map(|()| dialect)
    }

    /// The text without its comments.
    pub(crate) fn compact(text: &str) -> Result<String, DialectInvalid> {
        let compact = Some(table(text)?.to_string()).filter(|compact| compact.len() <= DIALECT_STORED_BYTES_MAX);
        let kib = DIALECT_STORED_BYTES_MAX >> 10;
        compact.ok_or_else(|| DialectInvalid(format!("it has more than {kib} KiB without comments; use extends")))
    }

    /// A statement that lacked its keys would read or delete the rows of other transactions.
    fn check(&self) -> Result<(), DialectInvalid> {
        let templates = [
            ("stored", &self.stored, "{keys}"),
            ("read", &self.read, "{keys}"),
            ("delete", &self.delete, "{keys}"),
            ("open", &self.open, "{ids}"),
            ("lock", &self.lock, "{name}"),
        ];
        for (key, template, part) in templates {
            if !template.contains(part) && (part == "{keys}" || !template.is_empty()) {
                return Err(DialectInvalid(format!("{key} must contain {part}")));
            }
        }
        let condition = fill(&self.marker_condition, &[("id", "")]);
        let mut for_applications = self.opening.iter().chain(&self.closing).chain([&condition]);
        match for_applications.find(|sql| in_schema(sql, "", &[]).contains(SPECIAL_CHARACTERS)) {
            Some(sql) => Err(DialectInvalid(format!("frameworks would misread one of ? % : $ {{ \\ ; in: {sql}"))),
            None => Ok(()),
        }
    }

    /// Each table with the statements that create it.
    pub(crate) fn tables(&self) -> [(&'static str, &[String]); 3] {
        [
            (OUTCOME_TABLE, &self.create_outcome),
            (RESOURCE_TABLE, &self.create_resource),
            (COORDINATOR_TABLE, &self.create_coordinator),
        ]
    }

    /// The statements of `resource sql`.
    pub fn setup_sql(&self) -> Vec<String> {
        let statements = self.tables().into_iter().flat_map(|(_, create)| create).chain(&self.grants);
        statements.map(|sql| in_schema(sql, "", &[])).collect()
    }
}

/// Fills in the names of the tables, and `values`.
pub fn in_schema(template: &str, schema: &str, values: &[(&str, &str)]) -> String {
    let dot = if schema.is_empty() { "" } else { "." };
    let [outcome, resource, coordinator] =
        [OUTCOME_TABLE, RESOURCE_TABLE, COORDINATOR_TABLE].map(|table| format!("{schema}{dot}{table}"));
    let tables = [("outcome", outcome.as_str()), ("resource", &resource), ("coordinator", &coordinator)];
    fill(template, &[&tables, values].concat())
}

fn shipped_text(name: &str) -> Option<&'static str> {
    SHIPPED.into_iter().find_map(|(known, text)| (known == name).then_some(text))
}

fn table(text: &str) -> Result<Table, DialectInvalid> {
    if text.len() > DIALECT_FILE_BYTES_MAX {
        return Err(DialectInvalid(format!("it has more than {} KiB", DIALECT_FILE_BYTES_MAX >> 10)));
    }
    text.trim_start_matches('\u{feff}').parse().map_err(|cause| invalid(&cause))
}

fn invalid(cause: &toml::de::Error) -> DialectInvalid {
    DialectInvalid(cause.to_string().split_whitespace().collect::<Vec<_>>().join(" "))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_product_selects_a_shipped_dialect_which_could_be_stored_as_a_file() {
        assert_eq!(["Microsoft SQL Server", "Oracle", "H2"].map(Dialect::name_for), ["sqlserver", "oracle", GENERIC]);
        for (name, text) in SHIPPED {
            assert!(Dialect::compact(text).is_ok(), "{name}");
            let is_tested = [GENERIC, "mysql"].contains(&name);
            assert_eq!(Dialect::parse(text).unwrap().notice.contains("has not been run"), !is_tested, "{name}");
        }
    }

    #[test]
    fn a_file_overrides_the_dialect_that_it_extends() {
        let dialect = Dialect::parse("\u{feff}extends = 'sqlserver'\r\nsession = ['SET A']\r\n").unwrap();
        assert_eq!((dialect.session, dialect.products.len()), (vec!["SET A".to_owned()], 1));
        for (text, expected) in [
            ("sesion = []", "unknown field `sesion`"),
            ("session = 'SET A'", "expected a sequence"),
            ("extends = 'file'", "extends takes generic"),
            ("delete = 'DELETE FROM {outcome}'", "delete must contain {keys}"),
            ("opening = ['SET A; SET B']", "frameworks would misread"),
            (&"#".repeat(DIALECT_FILE_BYTES_MAX + 1), "more than 64 KiB"),
        ] {
            let error = Dialect::parse(text).unwrap_err().to_string();
            assert!(error.contains(expected), "{error}");
        }
    }
}
