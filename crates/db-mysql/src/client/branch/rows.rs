//! Converts the rows of a query to fields.

use async_trait::async_trait;
use handfast_db::{Field, JsonRows, NamedFields, Reader, Stopped};
use mysql_async::consts::{ColumnFlags, ColumnType};
use mysql_async::prelude::Queryable;
use mysql_async::{Column, Error, Row, Value};

use crate::client::connection::MysqlConnection;
use crate::connect::mysql_text;
use crate::fault::{StatementStage, of_mysql};
use crate::values::BINARY;

pub(super) fn convert(found: Vec<Row>, rows: &mut JsonRows) {
    found.into_iter().for_each(|row| rows.push(fields(row)));
}

#[async_trait]
impl Reader for MysqlConnection {
    async fn select(&mut self, sql: &str) -> Result<Vec<NamedFields>, Stopped> {
        let stopped = |error: Error, stage| Stopped::new(None, of_mysql(&error, stage), mysql_text(&error));
        let statement = self.conn.prep(sql).await.map_err(|error| stopped(error, StatementStage::Read))?;
        let found = self.conn.exec(statement, ()).await.map_err(|error| stopped(error, StatementStage::Ran))?;
        Ok(found.into_iter().map(fields).collect())
    }
}

pub(super) fn fields(row: Row) -> NamedFields {
    let columns = row.columns();
    let values = columns.iter().zip(row.unwrap_raw());
    values.map(|(column, value)| (column.name_str().into(), field(column, value.unwrap_or(Value::NULL)))).collect()
}

fn field(column: &Column, value: Value) -> Field {
    match value {
        Value::NULL => Field::Null,
        Value::Int(number) => Field::Number(number.to_string()),
        Value::UInt(number) => Field::Number(number.to_string()),
        Value::Float(number) => Field::Number(format!("{number:?}")),
        Value::Double(number) => Field::Number(format!("{number:?}")),
        Value::Bytes(bytes) => string(column, bytes),
        Value::Date(year, month, day, ..) if column.column_type() == ColumnType::MYSQL_TYPE_DATE => {
            Field::Text(format!("{year:04}-{month:02}-{day:02}"))
        }
        Value::Date(year, month, day, hour, minute, second, micros) => {
            let time = time(column, (hour.into(), minute, second, micros));
            Field::Text(format!("{year:04}-{month:02}-{day:02} {time}"))
        }
        Value::Time(is_negative, days, hour, minute, second, micros) => {
            let time = time(column, (days * 24 + u32::from(hour), minute, second, micros));
            Field::Text(if is_negative { format!("-{time}") } else { time })
        }
    }
}

fn string(column: &Column, bytes: Vec<u8>) -> Field {
    let text = || String::from_utf8_lossy(&bytes).into_owned();
    match column.column_type() {
        ColumnType::MYSQL_TYPE_DECIMAL | ColumnType::MYSQL_TYPE_NEWDECIMAL => Field::Number(text()),
        ColumnType::MYSQL_TYPE_JSON => Field::Json(text()),
        _ if column.character_set() == BINARY => Field::Bytes(bytes),
        // MariaDB's JSON is an alias for LONGTEXT with a binary collation.
        _ if column.column_length() == u32::MAX && column.flags().contains(ColumnFlags::BINARY_FLAG) => {
            Field::Json(text())
        }
        _ => Field::Text(text()),
    }
}

/// Formats a time with as many fractional digits as its column has.
fn time(column: &Column, (hours, minute, second, micros): (u32, u8, u8, u32)) -> String {
    let fraction = format!(".{micros:06}");
    let digits = usize::from(column.decimals()).min(6);
    format!("{hours:02}:{minute:02}:{second:02}{}", if digits == 0 { "" } else { &fraction[..=digits] })
}
