//! A parameter value taken from a message's JSON body. The source text is preserved, so numbers lose no digits.

use std::borrow::Cow;

use serde_json::value::RawValue;

/// A JSON value, which each database binds by its own rules.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Value<'a> {
    kind: ValueKind,
    source: Cow<'a, str>,
    /// The content of a string.
    string: Option<Cow<'a, str>>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum ValueKind {
    Null,
    Bool,
    Number,
    String,
    Array,
    Object,
}

impl ValueKind {
    pub fn of(value: &RawValue) -> ValueKind {
        match value.get().as_bytes() {
            [b'n', ..] => ValueKind::Null,
            [b't' | b'f', ..] => ValueKind::Bool,
            [b'"', ..] => ValueKind::String,
            [b'[', ..] => ValueKind::Array,
            [b'{', ..] => ValueKind::Object,
            _ => ValueKind::Number,
        }
    }
}

impl<'a> Value<'a> {
    pub const NULL: Value<'static> = Value { kind: ValueKind::Null, source: Cow::Borrowed("null"), string: None };

    /// # Errors
    /// A string that is no valid text, such as half of a surrogate pair.
    pub fn new(value: &'a RawValue) -> Result<Value<'a>, serde_json::Error> {
        let (kind, source) = (ValueKind::of(value), value.get());
        let string = match kind {
            ValueKind::String if source.contains('\\') => Some(Cow::Owned(serde_json::from_str(source)?)),
            ValueKind::String => Some(Cow::Borrowed(&source[1..source.len() - 1])),
            _ => None,
        };
        Ok(Value { kind, source: Cow::Borrowed(source), string })
    }

    /// Creates a string value that does not come from a message body.
    pub fn string(text: &str) -> Value<'static> {
        let source = serde_json::Value::from(text).to_string();
        Value { kind: ValueKind::String, source: Cow::Owned(source), string: Some(Cow::Owned(text.to_owned())) }
    }

    pub fn kind(&self) -> ValueKind {
        self.kind
    }

    /// The JSON text of the value, exactly as in the body.
    pub fn source(&self) -> &str {
        &self.source
    }

    /// The elements of an array.
    ///
    /// # Errors
    /// The value is no array, or has a string that is no valid text.
    pub fn elements(&self) -> Result<Vec<Value<'_>>, serde_json::Error> {
        serde_json::from_str::<Vec<&RawValue>>(&self.source)?.into_iter().map(Value::new).collect()
    }

    /// The content of a string, the source of every other value.
    pub fn text(&self) -> &str {
        self.string.as_deref().unwrap_or(&self.source)
    }
}
