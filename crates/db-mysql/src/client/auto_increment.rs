//! Detects an exhausted AUTO_INCREMENT column in MySQL, which reuses the last value and reports a duplicate key.

use handfast_db::Bound;
use mysql_async::prelude::Queryable;
use mysql_async::{Conn, Error};

const DUPLICATE: u16 = 1062;

const COLUMNS: &str = "\
    SELECT table_schema, column_name, ordinal_position, column_type FROM information_schema.columns \
    WHERE table_name = ? AND extra LIKE '%auto_increment%'";

const INTEGERS: [(&str, u32); 5] = [("tinyint", 8), ("smallint", 16), ("mediumint", 24), ("int", 32), ("bigint", 64)];

/// The cause and the remedy, if the statement was refused because a column has no number left.
pub async fn exhausted(conn: &mut Conn, bound: &Bound<'_>, error: &Error) -> Option<String> {
    let Error::Server(db_error) = error else { return None };
    // Duplicate entry '127' for key 'booking.PRIMARY'
    let mut quoted = db_error.message.split('\'').skip(1).step_by(2);
    let (entry, (table, _)) = (quoted.next()?, quoted.next()?.rsplit_once('.')?);
    let number: u64 = entry.parse().ok().filter(|_| db_error.code == DUPLICATE)?;
    if !INTEGERS.iter().any(|(_, bits)| [largest(*bits), largest(bits - 1)].contains(&number)) {
        return None;
    }
    let columns: Vec<(String, String, usize, String)> = conn.exec(COLUMNS, (table,)).await.ok()?;
    for (schema, column, position, declared) in columns {
        let is_left_out = !bound.statement.words.inserts_without(&column, position).is_empty();
        let is_given = !is_left_out && bound.values.iter().any(|value| value.text().trim().parse() == Ok(number));
        if is_given || last_number(&declared) != Some(number) {
            continue;
        }
        let [schema, table, column] =
            [schema.as_str(), table, &column].map(|name| format!("`{}`", name.replace('`', "``")));
        // A user who may not read the column has to go by the number alone.
        let used = conn.query_first::<Option<u64>, _>(format!("SELECT MAX({column}) FROM {schema}.{table}")).await;
        if used.is_err() || used.is_ok_and(|used| used.flatten() == Some(number)) {
            return Some(format!(
                "the AUTO_INCREMENT column {table}.{column} is exhausted; change it to a larger type"
            ));
        }
    }
    None
}

fn last_number(declared: &str) -> Option<u64> {
    let (_, bits) = INTEGERS.iter().find(|(name, _)| declared.starts_with(name))?;
    Some(largest(bits - u32::from(!declared.contains("unsigned"))))
}

fn largest(bits: u32) -> u64 {
    u64::MAX >> (u64::BITS - bits)
}
