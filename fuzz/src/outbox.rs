//! Fuzzes the rows of the server's outbox, in which line breaks separate the columns. It also reads the input as the
//! header of a trigger's row, and as a notice about orphans.

use handfast_db::Field;
use handfast_protocol::{OUTBOX_ID_HEADER, TableRow};
use handfast_queue::tombstone::Notice;
use handfast_table::Row;

/// A row becomes a valid message with one id, or else has a valid dead letter (O4).
pub fn check(bytes: &[u8]) {
    assert!(TableRow::parse(bytes).is_none_or(|row| row.to_bytes().eq_ignore_ascii_case(bytes)));
    assert!(Notice::parse(bytes).is_none_or(|(notice, ids)| notice.body(&ids) == bytes));
    let columns = bytes.splitn(9, |byte| *byte == b'\n').map(|column| Field::Bytes(column.to_vec()));
    let fields =
        [Field::Null, Field::Null, Field::Null].into_iter().chain(columns).chain(std::iter::repeat(Field::Null));
    let fields = fields.take(12).map(|field| (String::new(), field)).collect();
    let row = Row::new(&Field::Number("1".to_owned()), fields).expect("it has all columns");
    let outgoing = row.outgoing();
    let ids = outgoing.message.properties.extension.iter().filter(|(name, _)| name == OUTBOX_ID_HEADER).count();
    match outgoing.fault {
        None => assert!(ids == 1 && outgoing.message.check().is_ok()),
        Some(fault) => assert!(ids <= 1 && row.encoded(&fault).message.check().is_ok()),
    }
}
