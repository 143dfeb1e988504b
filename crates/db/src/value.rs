//! A parameter value taken from a message's JSON body. The source text is preserved, so numbers lose no digits.

use std::borrow::Cow;
use std::sync::Arc;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::value::RawValue;

use crate::sql::Expected;

/// A JSON value, which each database binds by its own rules.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Value<'a> {
    kind: ValueKind,
    source: Cow<'a, str>,
    /// The content of a string.
    string: Option<Cow<'a, str>>,
    /// The value comes from XML, so its kind only says what its text looks like.
    is_untyped: bool,
    /// The decoded content of a string that is declared to be base64.
    bytes: Option<Arc<[u8]>>,
}

/// The text `CAFE` is valid as base64, as hexadecimal digits and as a word, so a binary column cannot take it.
#[derive(Debug, thiserror::Error)]
#[error(
    "an XML text is used as bytes, but its encoding is unknown; list its field under [database] in base64 = [...] to \
     decode it, or in texts = [...] to take its characters"
)]
pub struct UnknownEncoding;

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
    pub const NULL: Value<'static> =
        Value { kind: ValueKind::Null, source: Cow::Borrowed("null"), string: None, is_untyped: false, bytes: None };

    /// # Errors
    /// A string that is no valid text, such as half of a surrogate pair.
    pub fn new(value: &'a RawValue) -> Result<Value<'a>, serde_json::Error> {
        let (kind, source) = (ValueKind::of(value), value.get());
        let string = match kind {
            ValueKind::String if source.contains('\\') => Some(Cow::Owned(serde_json::from_str(source)?)),
            ValueKind::String => Some(Cow::Borrowed(&source[1..source.len() - 1])),
            _ => None,
        };
        Ok(Value { kind, source: Cow::Borrowed(source), string, ..Value::NULL })
    }

    /// Creates a string value that does not come from a message body.
    pub fn string(text: &str) -> Value<'static> {
        let source = serde_json::Value::from(text).to_string();
        Value {
            kind: ValueKind::String,
            source: Cow::Owned(source),
            string: Some(Cow::Owned(text.to_owned())),
            ..Value::NULL
        }
    }

    /// Creates a string that a JSON column parses, instead of storing it as a JSON string.
    pub fn verbatim(text: Cow<'a, str>) -> Value<'a> {
        Value { kind: ValueKind::String, source: text, ..Value::NULL }
    }

    /// Creates a value like the result of [`Self::decode_base64`].
    pub fn binary(bytes: &[u8]) -> Value<'static> {
        Value { bytes: Some(bytes.into()), ..Value::verbatim(STANDARD.encode(bytes).into()) }
    }

    #[must_use]
    pub fn untyped(self, is_untyped: bool) -> Value<'a> {
        Value { is_untyped, ..self }
    }

    pub fn is_untyped(&self) -> bool {
        self.is_untyped
    }

    /// Gives an untyped value that can be read as a number and as a text the kind that is expected.
    pub fn as_expected(&self, expected: Expected) -> Cow<'_, Value<'a>> {
        match (self.kind, expected) {
            (ValueKind::Number, Expected::Text) if self.is_untyped => {
                Cow::Owned(Value::string(self.text()).untyped(true))
            }
            (ValueKind::String, Expected::Number) if self.is_untyped && is_number(self.text()) => {
                let source = Cow::Owned(self.text().to_owned());
                Cow::Owned(Value { kind: ValueKind::Number, source, is_untyped: true, ..Value::NULL })
            }
            _ => Cow::Borrowed(self),
        }
    }

    /// Returns `None` unless the value is null or base64, which may have white space.
    pub fn decode_base64(self) -> Option<Value<'a>> {
        if self.kind == ValueKind::Null {
            return Some(self);
        }
        let bytes = STANDARD.decode(self.text().split_ascii_whitespace().collect::<String>()).ok()?;
        (self.kind != ValueKind::Bool).then(|| Value { bytes: Some(bytes.into()), is_untyped: false, ..self })
    }

    /// The result of [`Self::decode_base64`].
    pub fn bytes(&self) -> Option<&[u8]> {
        self.bytes.as_deref()
    }

    /// Checks that a binary column can take the value.
    pub fn check_encoding(&self) -> Result<(), UnknownEncoding> {
        let is_unknown = self.is_untyped && self.kind != ValueKind::Null && !self.text().is_empty();
        if is_unknown { Err(UnknownEncoding) } else { Ok(()) }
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
        let element = |raw| Ok(Value::new(raw)?.untyped(self.is_untyped));
        serde_json::from_str::<Vec<&RawValue>>(&self.source)?.into_iter().map(element).collect()
    }

    /// The content of a string, the source of every other value.
    pub fn text(&self) -> &str {
        self.string.as_deref().unwrap_or(&self.source)
    }
}

/// Whether `text` is a JSON number of any size. The range of `serde_json::Number` depends on that crate's features.
fn is_number(text: &str) -> bool {
    serde_json::from_str::<&RawValue>(text)
        .is_ok_and(|raw| raw.get() == text && ValueKind::of(raw) == ValueKind::Number)
}
