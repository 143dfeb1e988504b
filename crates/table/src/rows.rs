//! Chooses the rows of a trigger's batch, and converts them to messages.

use handfast_client::Message;
use handfast_connector::excerpt;
use handfast_db::{Field, JsonRows, NamedFields, Wanted};
use handfast_protocol::limits::BODY_BYTES_MAX;
use handfast_protocol::{RowDigest, check_order_key};

use crate::catalog::{Column, ColumnKind};
use crate::definition::{Outbox, Property};
use crate::limits::BATCH_BYTES;

/// Tells selectors the types of the other headers.
pub(crate) const TYPES_HEADER: &str = "handfast-types";

/// A row that cannot become a message, and stops the trigger when it is the first.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Unsendable {
    pub key: Field,
    pub why: String,
}

/// Takes the listed keys and sizes, and returns the keys of the next batch: as many as fit, and at least one.
pub fn choose(listed: Vec<NamedFields>) -> Result<Vec<Field>, Unsendable> {
    let (mut keys, mut bytes) = (Vec::new(), 0_usize);
    for row in listed {
        let (key, rest) = split(row);
        let size = match rest.first() {
            Some((_, Field::Number(digits))) => digits.parse().unwrap_or(usize::MAX),
            _ => 0,
        };
        bytes = bytes.saturating_add(size);
        let why = match key {
            Field::Null => Some("a key must not be NULL".to_owned()),
            _ if size > BODY_BYTES_MAX => Some(format!("it has {size} bytes, and no body has over {BODY_BYTES_MAX}")),
            _ => None,
        };
        match why {
            Some(why) if keys.is_empty() => return Err(Unsendable { key, why }),
            None if keys.is_empty() || bytes <= BATCH_BYTES => keys.push(key),
            _ => break,
        }
    }
    Ok(keys)
}

/// Separates the key, which each query returns first, from the other columns.
pub fn split(row: NamedFields) -> (Field, NamedFields) {
    let mut fields = row.into_iter();
    (fields.next().map_or(Field::Null, |(_, key)| key), fields.collect())
}

/// Whether only their random keys order two rows of one order key, or of none. The rows have a key, a size, an order
/// key and the columns of `order`.
pub fn has_tie(listed: &[NamedFields], kind: ColumnKind) -> bool {
    listed.chunk_by(|one, other| one[3..] == other[3..]).any(|run| {
        let has_random_key = |row: &NamedFields| is_random(&row[0].1, kind) || are_unrelated(&run[0][0].1, &row[0].1);
        let repeats_order_key = |index: usize| run[..index].iter().any(|earlier| earlier[2].1 == run[index][2].1);
        run.len() > 1 && run.iter().any(has_random_key) && (1..run.len()).any(repeats_order_key)
    })
}

/// Whether a key is a UUID, or another value of 128 bits, that does not sort by the time at which it was made.
pub fn is_random(key: &Field, kind: ColumnKind) -> bool {
    let digits = match key {
        Field::Text(text) => text.replace(['-', '{', '}'], "").to_ascii_lowercase(),
        Field::Bytes(bytes) => hex::encode(bytes),
        _ => return false,
    };
    // A counter, or a time of this era: in milliseconds (ULID), in .NET's ticks, or from MySQL's `UUID_TO_BIN(id, 1)`.
    let ascends = ["0000", "01", "08d", "08e", "11e", "11f", "120"].iter().any(|start| digits.starts_with(start));
    digits.len() == 32
        && digits.bytes().all(|digit| digit.is_ascii_hexdigit())
        && !ascends
        && !matches!((&digits[12..13], kind), ("6" | "7", _) | ("1", ColumnKind::Uuid))
}

/// Whether the database has sorted numbers as text, so that 10 precedes 9.
pub fn are_numbers_as_text(keys: &[Field]) -> bool {
    let number = |key: &Field| if let Field::Text(text) = key { text.parse::<u64>().ok() } else { None };
    keys.iter().map(number).collect::<Option<Vec<_>>>().is_some_and(|numbers| !numbers.is_sorted())
}

/// Whether two keys of one batch are random tokens, such as nanoids or hashes. Long keys that ascend begin alike.
pub fn are_unrelated(one: &Field, other: &Field) -> bool {
    const TOKEN_BYTES_MIN: usize = 12;
    const COUNTER_DIGITS: usize = 5;
    let (one, other): (&[u8], &[u8]) = match (one, other) {
        (Field::Text(one), Field::Text(other)) => (one.as_bytes(), other.as_bytes()),
        (Field::Bytes(one), Field::Bytes(other)) => (one, other),
        _ => return false,
    };
    // A type's prefix, as in `evt_`, says nothing.
    let name = one.iter().take_while(|byte| byte.is_ascii_lowercase()).count();
    let start = if one.get(name) == Some(&b'_') && other.starts_with(&one[..=name]) { name + 1 } else { 0 };
    let ends_in_counter = |key: &[u8]| key.iter().rev().take(COUNTER_DIGITS).all(u8::is_ascii_digit);
    one.len() >= start + TOKEN_BYTES_MIN
        && one.len() == other.len()
        && one[start].abs_diff(other[start]) > 1
        && !(ends_in_counter(one) && ends_in_counter(other))
}

/// Turns the properties that were read from PostgreSQL as texts back into numbers and booleans.
pub fn restore_types(row: &mut NamedFields, properties: &[Column]) {
    for ((_, field), column) in row.iter_mut().zip(properties) {
        match (&*field, column.kind) {
            (Field::Text(text), ColumnKind::Number) => *field = Field::Number(text.clone()),
            (Field::Text(text), ColumnKind::Boolean) => *field = Field::Bool(text == "true"),
            _ => {}
        }
    }
}

/// These types leave the header a string, so selectors and consumers that expect one keep working.
pub(crate) fn header_type(field: &Field) -> Option<&'static str> {
    match field {
        Field::Number(_) => Some("numeric-string"),
        Field::Bool(_) => Some("boolean-string"),
        _ => None,
    }
}

/// Takes a locked row without its key, and returns its message and the order key from its column.
pub fn message(outbox: &Outbox, mut row: NamedFields) -> Result<(Message, Option<String>), String> {
    let content = row.split_off(outbox.properties.len());
    let mut message = Message::bytes(if outbox.body.is_some() { bytes(split(content).0) } else { json_body(content) });
    let text = |field| String::from_utf8(bytes(field)).unwrap_or_else(|error| hex::encode(error.as_bytes()));
    let (mut order_key, mut types) = (None, serde_json::Map::new());
    for ((property, column), (_, field)) in outbox.properties.iter().zip(row) {
        match (property, field) {
            (Property::OrderKey, Field::Null) => return Err(format!("its order key {} is NULL", column.value)),
            (_, Field::Null) => {}
            (Property::OrderKey, field) => order_key = Some(text(field)),
            (Property::Label, field) => message = message.label(text(field)),
            (Property::Header(name), field) => {
                types.extend(header_type(&field).map(|kind| (name.clone(), kind.into())));
                message = message.header(name, bytes(field));
            }
        }
    }
    // The application may have a column with its own types.
    if !types.is_empty() && message.properties.extension.iter().all(|(name, _)| name != TYPES_HEADER) {
        message = message.header(TYPES_HEADER, serde_json::Value::Object(types).to_string().into_bytes());
    }
    order_key.iter().try_for_each(check_order_key).map_err(|error| error.to_string())?;
    Ok((message, order_key))
}

/// Identifies a row when it comes back after a loss (O12). The server stores the result, so it must not change.
pub fn digest(outbox: &Outbox, key: &Field, message: &Message) -> RowDigest {
    let (table, label) = (outbox.table.value.to_string(), &message.properties.label);
    RowDigest::of(&[table.as_bytes(), &bytes(key.clone()), label.as_bytes(), &message.body])
}

pub(crate) fn bytes(field: Field) -> Vec<u8> {
    match field {
        Field::Null => Vec::new(),
        Field::Bool(value) => value.to_string().into(),
        Field::Number(text) | Field::Json(text) | Field::Text(text) => text.into(),
        Field::Bytes(bytes) => bytes,
    }
}

/// Returns the row as an object, with the conversions of a trigger's replies.
pub(crate) fn json_body(row: NamedFields) -> Vec<u8> {
    let mut json = JsonRows::new(Wanted::First, usize::MAX);
    json.push(row);
    json.into_json().unwrap_or_default().into()
}

/// The key for an error, on one line.
pub fn shown(key: &Field) -> String {
    match key {
        Field::Null => "NULL".to_owned(),
        Field::Bool(value) => value.to_string(),
        Field::Number(text) | Field::Json(text) | Field::Text(text) => excerpt(text.as_bytes()),
        Field::Bytes(bytes) => excerpt(format!("0x{}", hex::encode(bytes)).as_bytes()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn chosen(sizes: &[usize]) -> Result<usize, String> {
        let number = |number: usize| (String::new(), Field::Number(number.to_string()));
        let listed = sizes.iter().enumerate().map(|(key, size)| vec![number(key), number(*size)]).collect();
        choose(listed).map(|keys| keys.len()).map_err(|row| shown(&row.key))
    }

    #[test]
    fn only_keys_of_128_bits_without_a_leading_time_are_random() {
        let random = |text: &str, kind| is_random(&Field::Text(text.to_owned()), kind);
        let version_1 = "c232ab00-9414-11ec-b3c8-9f6bdeced846";
        assert!(random("{F0EEBC99-9C0B-4EF8-BB6D-6BB9BD380A11}", ColumnKind::Uuid));
        assert!(is_random(&Field::Bytes(vec![0x94; 16]), ColumnKind::Other));
        assert!(random(version_1, ColumnKind::Other) && !random(version_1, ColumnKind::Uuid));
        for key in ["019b2c4e-79b0-7cc3-98c4-dc0c0c07398f", "01ARZ3NDEKTSV4RRFFQ69G5FAV", "17", "2027-01-02"] {
            assert!(!random(key, ColumnKind::Other), "{key}");
        }
    }

    #[test]
    fn rows_tie_if_only_random_keys_order_them() {
        let tie = |rows: &[[&str; 3]]| {
            let field = |text: &str| (Default::default(), Field::Text(text.to_owned()));
            let listed = rows.iter().map(|&[key, customer, time]| [key, "0", customer, time].map(field).to_vec());
            has_tie(&listed.collect::<Vec<_>>(), ColumnKind::Other)
        };
        let [a, b, c] = &["a", "b", "c"].map(|digit| digit.repeat(32));
        assert!(tie(&[[a, "x", "1"], [b, "y", "1"], [c, "x", "1"]]));
        assert!(!tie(&[[a, "x", "1"], [b, "y", "1"], [c, "x", "2"]]));
        assert!(!tie(&[[a, "x", "1"], [b, "x", "2"]]));
        assert!(!tie(&[["8", "x", "1"], ["9", "x", "1"]]));
    }

    #[test]
    fn numbers_that_are_sorted_as_text_are_noticed() {
        let noticed = |keys: [&str; 2]| are_numbers_as_text(&keys.map(|key| Field::Text(key.into())));
        assert!(noticed(["10", "9"]) && !noticed(["09", "10"]) && !noticed(["10", "9a"]));
    }

    #[test]
    fn long_keys_that_begin_differently_are_random() {
        let unrelated = |one: &str, other: &str| are_unrelated(&Field::Text(one.into()), &Field::Text(other.into()));
        assert!(unrelated("Kq3xT9_bLm2ZcR7-aYw0e", "p8GfN1sUo4-JdV6hB_i5C"));
        assert!(unrelated("evt_Kq3xT9bLm2ZcR7", "evt_p8GfN1sUo4JdV6") && !unrelated("order-0000001", "stock-0000002"));
        assert!(!unrelated("1999999999999", "2000000000000") && !unrelated("a", "z"));
    }

    #[test]
    fn a_batch_ends_before_a_row_that_does_not_fit() {
        assert_eq!(chosen(&[]), Ok(0));
        assert_eq!(chosen(&[1, BATCH_BYTES - 1, 1, 0]), Ok(2));
        assert_eq!(chosen(&[BODY_BYTES_MAX, 1]), Ok(1));
        assert_eq!(chosen(&[1, BODY_BYTES_MAX + 1, 1]), Ok(1));
        assert_eq!(chosen(&[BODY_BYTES_MAX + 1, 1]), Err("0".to_owned()));
    }
}
