//! Queues, and the answers to their changes.

use handfast_client::settings::{Figure, SETTINGS, SettingRow};
use handfast_client::{QueueView, SettingsInForce};
use serde::{Serialize, Serializer};
use utoipa::openapi::schema::{ObjectBuilder, SchemaType, Type};
use utoipa::openapi::{RefOr, Schema};
use utoipa::{PartialSchema, ToSchema};

#[derive(Debug, Serialize, ToSchema)]
pub struct QueueRecord {
    name: String,
    messages: u64,
    bytes: u64,
    locked: u64,
    in_doubt: u64,
    /// Messages that wait for their delivery time or for a distant retry. They are not part of `messages`.
    scheduled: u64,
    /// Received messages in the journal. They are not part of `messages`.
    journaled: u64,
    /// `None`: no limit.
    max_attempts: Option<u32>,
    max_abandoned: Option<u32>,
    waiting_receives: u64,
    exclusive_reader: bool,
    created_at: String,
    /// The last change of a setting.
    modified_at: String,
    /// The number of all messages that ever came.
    arrived: u64,
    oldest_at: Option<String>,
    full: bool,
    #[serde(flatten)]
    settings: SettingFields,
}

/// The settings that have no field above, in the order of their table.
#[derive(Debug)]
pub struct SettingFields(SettingsInForce);

impl Serialize for SettingFields {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let fields = SETTINGS.iter().map(|row| (row.field(), row.figure(&self.0)));
        let others = fields.filter(|(field, _)| !["max_attempts", "max_abandoned"].contains(&field.as_str()));
        serializer.collect_map(others.map(|(field, figure)| (field, FigureRecord(figure))))
    }
}

impl ToSchema for SettingFields {}

impl PartialSchema for SettingFields {
    fn schema() -> RefOr<Schema> {
        let default = SettingsInForce::default();
        let kinds = |row: &SettingRow| match row.figure(&default) {
            Figure::Text(_) => SchemaType::from(Type::String),
            Figure::Rank(_) => SchemaType::from(Type::Integer),
            Figure::Null | Figure::Number(_) => SchemaType::from_iter([Type::Integer, Type::String, Type::Null]),
        };
        let field = |row| ObjectBuilder::new().schema_type(kinds(row)).description(Some(row.help));
        SETTINGS.iter().fold(ObjectBuilder::new(), |all, row| all.property(row.field(), field(row))).into()
    }
}

#[derive(Debug)]
struct FigureRecord(Figure);

impl Serialize for FigureRecord {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match &self.0 {
            Figure::Null => serializer.serialize_none(),
            Figure::Number(number) => serializer.serialize_u64(*number),
            Figure::Rank(rank) => serializer.serialize_i16(*rank),
            Figure::Text(text) => serializer.serialize_str(text),
        }
    }
}

impl From<QueueView> for QueueRecord {
    fn from(view: QueueView) -> QueueRecord {
        QueueRecord {
            name: view.name,
            messages: view.messages,
            bytes: view.bytes,
            locked: view.locked,
            in_doubt: view.in_doubt,
            scheduled: view.scheduled,
            journaled: view.journaled,
            max_attempts: limited(view.max_attempts),
            max_abandoned: limited(view.max_abandoned),
            waiting_receives: view.waiting_receives,
            exclusive_reader: view.has_exclusive_reader,
            created_at: view.created_at.to_string(),
            modified_at: view.modified_at.to_string(),
            arrived: view.arrived,
            oldest_at: view.oldest_at.map(|at| at.to_string()),
            full: view.is_full,
            settings: SettingFields(view.settings),
        }
    }
}

/// `None` for the greatest number, which means that there is no limit.
fn limited(count: u32) -> Option<u32> {
    (count != u32::MAX).then_some(count)
}

#[derive(Debug, Serialize, ToSchema)]
pub struct QueueCreated<'a> {
    pub queue: &'a str,
    /// False if the queue was there already.
    pub created: bool,
}

#[derive(Debug, Serialize)]
pub struct QueueSet<'a> {
    pub queue: &'a str,
    /// The names of the settings that were given, as fields of [`QueueRecord`].
    pub set: Vec<String>,
}

#[derive(Debug, Serialize, ToSchema)]
pub struct QueueDeleted<'a> {
    pub queue: &'a str,
    pub deleted: bool,
}

#[derive(Debug, Serialize)]
pub struct QueuePurged<'a> {
    pub queue: &'a str,
    /// Messages.
    pub removed: u64,
    /// Messages that have left for a remote and may arrive.
    pub on_their_way: u64,
}

#[derive(Debug, Serialize)]
pub struct QueueMovedRecord<'a> {
    pub queue: &'a str,
    pub to: &'a str,
    /// Messages.
    pub moved: u64,
    /// Messages that stayed because a transaction holds them.
    pub held: u64,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_setting_has_its_line_in_the_documentation() {
        let page = std::fs::read_to_string("../../docs/reference/json.md").unwrap();
        for row in SETTINGS {
            assert!(page.contains(&format!("| `{}` | ", row.field())), "docs/reference/json.md lacks {}", row.field());
        }
    }
}
