//! The statements for one registered database. Keys are literals in hexadecimal digits: drivers differ in their syntax
//! for parameters, and a Unicode parameter can force a scan.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};

use handfast_db::script::{Script, send_row_digits};
use handfast_db::{AnchorSql, WithinSql};
use handfast_protocol::marker::{Anchor, COMMITTED, absence_row};
use handfast_protocol::{CoordinatorId, GlobalId, Incarnation, Resource};
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::dialect::{Dialect, DialectInvalid, FILE_DIALECT, GENERIC, in_schema};

/// The outcome of the row that identifies a trigger's transaction until its end (P139).
pub const BEGUN: &str = "begun";

const INSERT: &str = "INSERT INTO {outcome} (gtrid, outcome, asked)";

/// The parsed setups that a process keeps.
const CACHED_MAX: usize = 256;

/// What the registration has found. As TOML, it is the stored form in [`Resource::schema`].
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Setup {
    pub dialect: String,
    pub schema: String,
    /// Whether the dialect's query for open markers works (P138).
    pub sees_open: bool,
    /// The text of an administrator's own dialect.
    pub file: Option<String>,
}

impl Setup {
    pub fn dialect(&self) -> Result<Dialect, DialectInvalid> {
        match &self.file {
            Some(text) => Dialect::parse(text),
            None if self.dialect == FILE_DIALECT => {
                Err(DialectInvalid("give its file with: handfast resource add --dialect-file".to_owned()))
            }
            None => Dialect::shipped(&self.dialect)
                .ok_or_else(|| DialectInvalid(format!("{} needs a newer version of Handfast", self.dialect))),
        }
    }
}

#[derive(Debug, Clone)]
pub struct Sql {
    pub setup: Setup,
    pub dialect: Dialect,
    pub resource_id: Uuid,
}

impl Sql {
    pub fn of(resource: &Resource) -> Result<Arc<Sql>, DialectInvalid> {
        static CACHE: Mutex<BTreeMap<(Uuid, String), Arc<Sql>>> = Mutex::new(BTreeMap::new());
        let mut cache = CACHE.lock().unwrap_or_else(PoisonError::into_inner);
        let key = (resource.id, resource.schema.clone());
        if let Some(sql) = cache.get(&key) {
            return Ok(Arc::clone(sql));
        }
        let setup: Setup = toml::from_str(&resource.schema).map_err(|cause| DialectInvalid(cause.to_string()))?;
        let sql = Arc::new(Sql { dialect: setup.dialect()?, setup, resource_id: resource.id });
        if cache.len() == CACHED_MAX {
            cache.clear();
        }
        Ok(Arc::clone(cache.entry(key).or_insert(sql)))
    }

    /// For callers that cannot fail. A resource whose setup cannot be read does not attach, so no transaction joins it.
    pub fn of_or_generic(resource: &Resource) -> Arc<Sql> {
        Sql::of(resource).unwrap_or_else(|_| {
            let dialect = Dialect::shipped(GENERIC).expect("it is shipped");
            Arc::new(Sql { setup: Setup::default(), dialect, resource_id: resource.id })
        })
    }

    pub fn fill(&self, template: &str, values: &[(&str, &str)]) -> String {
        in_schema(template, &self.setup.schema, values)
    }

    /// Fills in the names of the tables.
    pub fn named(&self, template: &str) -> String {
        self.fill(template, &[])
    }

    /// Fills in a template that has a condition on the keys.
    pub fn with_keys(&self, template: &str, keys: &str) -> String {
        self.fill(template, &[("keys", keys)])
    }

    pub fn within(&self, id: GlobalId, anchor: Option<Anchor>) -> WithinSql {
        let named = |templates: &[String]| templates.iter().map(|sql| self.named(sql)).collect::<Vec<_>>();
        let (mut opening, mut closing, key) = (named(&self.dialect.opening), named(&self.dialect.closing), key(id));
        opening.push(match anchor.filter(|_| !self.setup.sees_open) {
            // The prepare cannot see the anchor, so the marker depends on it (P137).
            Some(anchor) => self.named(&format!(
                "{INSERT} SELECT {key}, {}, 0 FROM {{outcome}} WHERE gtrid = {}",
                self.if_registered(COMMITTED, ""),
                self::key(Anchor::row(anchor.token))
            )),
            None => self.insert_marker(&key),
        });
        if !self.setup.sees_open {
            closing.insert(0, self.require_row(id, COMMITTED));
        }
        let probe = self.named(&format!("{INSERT} SELECT {key}, '{COMMITTED}', 0 FROM {{resource}} WHERE 1 = 0"));
        // The subquery fails it outside of the transaction that has the marker row (P250).
        let outcome =
            self.named(&format!("(SELECT outcome FROM {{outcome}} WHERE gtrid = {key} AND outcome = '{COMMITTED}')"));
        let send = vec![format!("{} VALUES ('{}', {outcome}, 0)", self.named(INSERT), send_row_digits(id))];
        let script = Script { send, ..Script::default() };
        WithinSql { needs_closing: !closing.is_empty(), opening, closing, probe, script }
    }

    pub fn absence(&self, id: GlobalId) -> Option<String> {
        (!self.setup.sees_open)
            .then(|| self.insert_if_absent(id, COMMITTED, &format!("{}, '{COMMITTED}'", key(absence_row(id)))))
    }

    /// Fails unless the transaction has a row with this outcome.
    pub fn require_row(&self, id: GlobalId, outcome: &str) -> String {
        self.insert_if_absent(id, outcome, &format!("{}, NULL", key(id)))
    }

    /// Inserts `values`, a key and an outcome, unless `id` has a row with `outcome`.
    fn insert_if_absent(&self, id: GlobalId, outcome: &str, values: &str) -> String {
        self.named(&format!(
            "{INSERT} SELECT {values}, 0 FROM {{resource}} WHERE NOT EXISTS \
             (SELECT 1 FROM {{outcome}} WHERE gtrid = {} AND outcome = '{outcome}')",
            key(id)
        ))
    }

    pub fn anchor(&self) -> AnchorSql {
        let zero = Anchor::row(0).to_gtrid().to_string();
        let key = format!("'{}{{token}}'", &zero[..zero.len() - 2 * size_of::<u128>()]);
        AnchorSql { set: self.insert_marker(&key), unset: String::new() }
    }

    fn insert_marker(&self, key: &str) -> String {
        let condition = self.fill(&self.dialect.marker_condition, &[("id", key)]);
        self.named(&format!("{INSERT} VALUES ({key}, {}, 0)", self.if_registered(COMMITTED, &condition)))
    }

    /// Inserts a row that no check needs to see while it is open.
    pub fn insert(&self, id: GlobalId, outcome: &str) -> String {
        self.named(&format!("{INSERT} VALUES ({}, {}, 0)", key(id), self.if_registered(outcome, "")))
    }

    /// In another database the value is null, which the table refuses (P3).
    fn if_registered(&self, outcome: &str, condition: &str) -> String {
        let query =
            format!("SELECT '{outcome}' FROM {{resource}} WHERE resource_id = '{}' {condition}", self.resource_id);
        format!("({})", query.trim_end())
    }

    /// Turns a begun row into the marker row.
    pub fn mark(&self, begun: GlobalId, id: GlobalId) -> String {
        self.update(begun, &format!("gtrid = {}, outcome = '{COMMITTED}'", key(id)))
    }

    pub fn update(&self, id: GlobalId, assignments: &str) -> String {
        self.named(&format!("UPDATE {{outcome}} SET {assignments} WHERE gtrid = {}", key(id)))
    }
}

pub fn key(id: GlobalId) -> String {
    format!("'{}'", id.to_gtrid())
}

pub fn keys(ids: &[GlobalId]) -> String {
    ids.iter().copied().map(key).collect::<Vec<_>>().join(", ")
}

pub fn among(ids: &[GlobalId]) -> String {
    match ids {
        [id] => format!("gtrid = {}", key(*id)),
        ids => format!("gtrid IN ({})", keys(ids)),
    }
}

pub fn between(from: GlobalId, through: GlobalId) -> String {
    format!("gtrid >= {} AND gtrid <= {}", key(from), key(through))
}

pub fn read_key(text: &str) -> Option<GlobalId> {
    let byte = |pair: &[u8]| u8::from_str_radix(str::from_utf8(pair).ok()?, 16).ok();
    GlobalId::from_bytes(&text.as_bytes().chunks(2).map(byte).collect::<Option<Vec<u8>>>()?)
}

/// The rows that belong to no transaction. Their coordinator is nil, as that of an anchor is.
#[derive(Debug, Clone, Copy)]
pub enum Scratch {
    Qualification = 1,
    Begun = 2,
}

impl Scratch {
    pub fn row(self, number: u128) -> GlobalId {
        GlobalId {
            coordinator: CoordinatorId(Uuid::nil()),
            incarnation: Incarnation(self as u64),
            ..Anchor::row(number)
        }
    }

    pub fn new_row(self) -> GlobalId {
        self.row(Uuid::now_v7().as_u128())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::dialect::{SPECIAL_CHARACTERS, dialect_names};

    #[test]
    fn the_stored_form_stays() {
        let stored = "dialect = \"file\"\nschema = \"[shop].[dbo]\"\nsees_open = true\nfile = \"durable = true\"\n";
        let setup: Setup = toml::from_str(stored).unwrap();
        assert!(setup.sees_open && setup.dialect().unwrap().durable);
        assert_eq!((setup.schema.as_str(), toml::to_string(&setup).unwrap().as_str()), ("[shop].[dbo]", stored));
    }

    #[test]
    fn no_statement_for_an_application_has_a_character_that_a_framework_reads() {
        for (name, sees_open) in dialect_names().into_iter().flat_map(|name| [(name, false), (name, true)]) {
            let setup = Setup { dialect: name.to_owned(), sees_open, ..Setup::default() };
            let sql = Sql { dialect: setup.dialect().unwrap(), setup, resource_id: Uuid::max() };
            let id = Scratch::Qualification.new_row();
            let WithinSql { opening, closing, probe, .. } = sql.within(id, Some(Anchor { slot: 1, token: 7 }));
            for statement in opening.into_iter().chain(closing).chain([probe, sql.anchor().set.replace("{token}", "")])
            {
                assert!(!statement.contains(SPECIAL_CHARACTERS), "{statement}");
            }
            assert_eq!(read_key(key(id).trim_matches('\'')), Some(id));
        }
    }
}
