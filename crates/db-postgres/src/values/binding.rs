//! Encodes a value as a text-format parameter, whose type follows from the statement or the column.

use std::error::Error;

use bytes::{BufMut, BytesMut};
use handfast_db::sql::Expected;
use handfast_db::{Value, ValueKind};
use tokio_postgres::types::{Format, IsNull, Kind, ToSql, Type};

use super::array::array;

/// One parameter of a query.
#[derive(Debug)]
pub struct Binding<'v> {
    pub value: &'v Value<'v>,
    /// The value is stored directly in a column, which converts it.
    pub is_converted: bool,
}

impl ToSql for Binding<'_> {
    fn to_sql(&self, expected: &Type, out: &mut BytesMut) -> Result<IsNull, Box<dyn Error + Sync + Send>> {
        let Binding { value, is_converted } = self;
        if value.kind() == ValueKind::Null {
            return Ok(IsNull::Yes);
        }
        let (elements, kind) = (elements(expected), value.kind());
        // A text in PostgreSQL's own notation for bytes or for an array says what it is.
        if is_bytea(elements.unwrap_or(expected)) && !value.text().starts_with("\\x") {
            value.check_encoding()?;
        }
        let is_item = value.is_untyped()
            && (kind != ValueKind::String || !value.text().starts_with('{') && !value.text().is_empty());
        if let Some(bytes) = value.bytes() {
            if !is_bytea(expected) {
                return Err(format!("a field that is listed in base64 is bytea, but {expected} is required").into());
            }
            out.put_slice(bytes);
        } else if let Some(elements) = elements.filter(|_| kind == ValueKind::Array) {
            out.put_slice(array(value.source(), is_json(elements))?.as_bytes());
        } else if let Some(elements) = elements.filter(|inner| is_item && (kind != ValueKind::Object || is_json(inner)))
        {
            out.put_slice(array(&format!("[{}]", value.source()), is_json(elements))?.as_bytes());
        } else if is_json(expected) && *is_converted {
            out.put_slice(value.source().as_bytes());
        } else if let Some(digits) = whole(&value.as_expected(Expected::Number)).filter(|_| is_integer(expected)) {
            out.put_slice(digits.as_bytes());
        } else {
            out.put_slice(value.text().as_bytes());
        }
        Ok(IsNull::No)
    }

    /// Accepts every type, because PostgreSQL reports the values that it cannot parse.
    fn accepts(_: &Type) -> bool {
        true
    }

    fn encode_format(&self, _: &Type) -> Format {
        if self.value.bytes().is_some() { Format::Binary } else { Format::Text }
    }

    fn to_sql_checked(&self, expected: &Type, out: &mut BytesMut) -> Result<IsNull, Box<dyn Error + Sync + Send>> {
        self.to_sql(expected, out)
    }
}

fn is_json(expected: &Type) -> bool {
    match expected.kind() {
        Kind::Domain(inner) => is_json(inner),
        _ => [Type::JSON, Type::JSONB].contains(expected),
    }
}

fn is_bytea(expected: &Type) -> bool {
    match expected.kind() {
        Kind::Domain(inner) => is_bytea(inner),
        _ => *expected == Type::BYTEA,
    }
}

fn is_integer(expected: &Type) -> bool {
    match expected.kind() {
        Kind::Domain(inner) => is_integer(inner),
        _ => [Type::INT2, Type::INT4, Type::INT8].contains(expected),
    }
}

/// More digits than any integer type has.
const DIGITS_MAX: usize = 20;

/// The digits of a whole number, also of one that is written as `10000.0` or `1e4`. PostgreSQL reads only digits as an integer.
fn whole(value: &Value<'_>) -> Option<String> {
    let number = (value.kind() == ValueKind::Number).then_some(value.source())?;
    let (mantissa, exponent) = number.split_once(['e', 'E']).unwrap_or((number, "0"));
    let (sign, mantissa) = mantissa.strip_prefix('-').map_or(("", mantissa), |mantissa| ("-", mantissa));
    let (before, behind) = mantissa.split_once('.').unwrap_or((mantissa, ""));
    let point = before.len().checked_add_signed(exponent.parse().ok()?).filter(|point| *point <= DIGITS_MAX)?;
    let digits = format!("{before}{behind:0<DIGITS_MAX$}");
    let (whole, fraction) = digits.split_at(point);
    let whole = if point == 0 { "0" } else { whole };
    fraction.bytes().all(|byte| byte == b'0').then(|| format!("{sign}{whole}"))
}

/// The type of an array's elements.
fn elements(expected: &Type) -> Option<&Type> {
    match expected.kind() {
        Kind::Domain(inner) => elements(inner),
        Kind::Array(inner) => Some(inner),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::value::RawValue;

    use super::*;

    /// The text that PostgreSQL gets; `None` for NULL.
    fn sent(json: &str, expected: &Type, is_converted: bool) -> Option<String> {
        let raw: &RawValue = serde_json::from_str(json).unwrap();
        let value = Value::new(raw).unwrap();
        let binding = Binding { value: &value, is_converted };
        let mut out = BytesMut::new();
        assert!(matches!(binding.encode_format(expected), Format::Text));
        match binding.to_sql(expected, &mut out).unwrap() {
            IsNull::Yes => None,
            IsNull::No => Some(String::from_utf8(out.to_vec()).unwrap()),
        }
    }

    #[test]
    fn a_value_arrives_as_it_was_written() {
        let table = [
            ("7", Type::INT4, Some("7")),
            ("12345678901234567890", Type::NUMERIC, Some("12345678901234567890")),
            ("12.50", Type::NUMERIC, Some("12.50")),
            ("0.10000000000000000000001", Type::NUMERIC, Some("0.10000000000000000000001")),
            ("1e5", Type::NUMERIC, Some("1e5")),
            ("-0", Type::INT4, Some("-0")),
            ("10000.0", Type::INT8, Some("10000")),
            ("-1.25E2", Type::INT2, Some("-125")),
            ("1e5", Type::INT4, Some("100000")),
            ("0.0", Type::INT4, Some("0")),
            ("9.90", Type::INT4, Some("9.90")),
            ("1e-5", Type::INT4, Some("1e-5")),
            ("1e99", Type::INT8, Some("1e99")),
            ("12.0", Type::TEXT, Some("12.0")),
            ("true", Type::BOOL, Some("true")),
            ("null", Type::TEXT, None),
            ("null", Type::JSONB, None),
            ("\"it's\"", Type::TEXT, Some("it's")),
            ("\"x\"", Type::JSONB, Some("\"x\"")),
            ("{\"b\": [1, 2.50]}", Type::TEXT, Some("{\"b\": [1, 2.50]}")),
            ("[1]", Type::JSON, Some("[1]")),
        ];
        for (json, expected, postgres) in table {
            assert_eq!(sent(json, &expected, true), postgres.map(str::to_owned), "{json}");
        }
    }

    #[test]
    fn in_an_expression_a_value_is_its_literal() {
        assert_eq!(sent("\"{}\"", &Type::JSONB, false).unwrap(), "{}");
        assert_eq!(sent("[\"x\"]", &Type::TEXT_ARRAY, false).unwrap(), "{\"x\"}");
        assert_eq!(sent("[\"x\"]", &Type::JSONB, false).unwrap(), "[\"x\"]");
    }
}
