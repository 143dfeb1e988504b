//! Converts a JSON array into a PostgreSQL array literal, such as `{1,2}` or `{new,"red, large"}`.

use serde::de::Error as _;
use serde_json::value::RawValue;

use crate::limits::ARRAY_DIMENSIONS_MAX;

/// `source` is an array. The elements of `json[]` and `jsonb[]` stay JSON.
pub fn array(source: &str, holds_json: bool) -> Result<String, serde_json::Error> {
    nested(source, holds_json, 1)
}

fn nested(source: &str, holds_json: bool, dimension: usize) -> Result<String, serde_json::Error> {
    if dimension > ARRAY_DIMENSIONS_MAX {
        return Err(serde_json::Error::custom(format!("an array has at most {ARRAY_DIMENSIONS_MAX} dimensions")));
    }
    let elements: Vec<&RawValue> = serde_json::from_str(source)?;
    let mut text = String::from("{");
    for (index, element) in elements.iter().enumerate() {
        if index > 0 {
            text.push(',');
        }
        let element = element.get();
        match element.as_bytes() {
            [b'n', ..] if !holds_json => text.push_str("NULL"),
            [b'[', ..] if !holds_json => text.push_str(&nested(element, holds_json, dimension + 1)?),
            [b'"', ..] if !holds_json => push_quoted(&mut text, &serde_json::from_str::<String>(element)?),
            _ => push_quoted(&mut text, element),
        }
    }
    text.push('}');
    Ok(text)
}

fn push_quoted(text: &mut String, element: &str) {
    text.push('"');
    for character in element.chars() {
        if matches!(character, '"' | '\\') {
            text.push('\\');
        }
        text.push(character);
    }
    text.push('"');
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn elements_are_quoted_and_nested() {
        let table = [
            (r#"[1, 2.50, null]"#, false, r#"{"1","2.50",NULL}"#),
            (r#"["new", "red, \"large\"", "a\\b"]"#, false, r#"{"new","red, \"large\"","a\\b"}"#),
            ("[[1, 2], [3, 4]]", false, r#"{{"1","2"},{"3","4"}}"#),
            (r#"[{"a": [1]}, "x", null]"#, true, r#"{"{\"a\": [1]}","\"x\"","null"}"#),
            ("[]", false, "{}"),
        ];
        for (source, holds_json, expected) in table {
            assert_eq!(array(source, holds_json).unwrap(), expected, "{source}");
        }
    }
}
