//! Extracts the values of a statement's named parameters from a message's JSON body.

use handfast_db::sql::Parameter;
use handfast_db::{Value, ValueKind};
use handfast_import::{Members, find_member};
use handfast_protocol::check_order_key;
use serde_json::value::RawValue;

use crate::encoding::{UTF8_MARK, is_utf16};
use crate::field_types::{FieldTypes, Scalar};
use crate::{BodyFormat, XmlError};

/// A message body, parsed as a JSON object.
#[derive(Debug, Clone)]
pub struct Parameters<'a> {
    members: Members<'a>,
    /// The fields that default to null if missing, written as in a statement but without the colon.
    optional: &'a [String],
    /// The value of `:handfast`, for a verified message.
    verified: Option<&'a RawValue>,
    format: BodyFormat,
    types: Option<&'a FieldTypes>,
}

/// The message itself is at fault, so the failure counts as an attempt (P22).
#[derive(Debug, thiserror::Error)]
pub enum ParameterError {
    #[error("the body is not JSON: {0}")]
    NotJson(#[from] serde_json::Error),
    #[error("the body is UTF-16 or UTF-32, but JSON must be UTF-8; change the encoding in the sender")]
    Utf16,
    #[error("the body is not JSON, but looks like XML; add format = \"xml\" to [database] in the trigger file")]
    LooksLikeXml,
    #[error("the body cannot be read as XML: {0}")]
    NotXml(#[from] XmlError),
    #[error("the body is {found}; statements take their parameters from a JSON object")]
    NotObject { found: &'static str },
    #[error(
        "the body has no {}, which a statement requires; if the field is optional, add {} to the trigger file{}",
        .0, optional(.0), own_part(.0)
    )]
    Missing(Parameter),
    #[error(
        "{field} cannot be read, because {outer} is {found} and not an object; take {outer} apart with the \
         database's JSON functions"
    )]
    Inside { field: Parameter, outer: Parameter, found: &'static str },
    #[error("{0} is listed in base64, but its value is not valid base64")]
    NotBase64(Parameter),
    #[error("{field} cannot be the order key for [send]: {why}")]
    Key { field: Parameter, why: String },
    #[error("the body has no value for {0}, which the trigger's action requires")]
    NoValue(Parameter),
    #[error("the body is not UTF-8, which :@body requires; :@bytes takes any body")]
    BinaryBody,
    #[error("the header {0:?} is not UTF-8, which a statement requires")]
    BinaryHeader(String),
}

/// The setting that allows the parameter to be missing.
fn optional(parameter: &Parameter) -> String {
    format!("optional = [{:?}]", name(parameter))
}

/// Points to the part of the message that may have been meant.
fn own_part(parameter: &Parameter) -> String {
    match name(parameter).as_str() {
        name @ ("body" | "label" | "headers") => format!("; for the message's own {name}, write :@{name}"),
        _ => String::new(),
    }
}

/// The parameter's name without the colon.
fn name(parameter: &Parameter) -> String {
    parameter.to_string().split_off(1)
}

/// Whether the parameter is `:handfast` or one of its fields. Names match in any case, and may be written with quotes
/// around a dot.
pub(crate) fn is_about_signature(parameter: &Parameter) -> bool {
    parameter.path.first().and_then(|name| name.split('.').next()).is_some_and(|name| name.to_lowercase() == "handfast")
}

pub(crate) fn looks_like_xml(body: &[u8]) -> bool {
    body.iter().find(|byte| byte.is_ascii_graphic()) == Some(&b'<')
}

/// Whether `json` is an object with a member at `path`.
fn has_member(json: &str, path: &[String]) -> bool {
    matches!(serde_json::from_str(json).and_then(|members| find_member(&members, path)), Ok(Some(_)))
}

impl<'a> Parameters<'a> {
    /// The parameters of a message whose body no statement needs.
    pub(crate) fn none() -> Parameters<'a> {
        Parameters { members: Members::new(), optional: &[], verified: None, format: BodyFormat::Json, types: None }
    }

    /// Makes `verified` the value of `:handfast`. The body's own fields of that name are then out of reach, or a sender
    /// could claim to be another signer.
    #[must_use]
    pub(crate) fn with_verified(self, verified: Option<&'a RawValue>) -> Parameters<'a> {
        Parameters { verified, ..self }
    }

    pub fn parse(body: &'a [u8]) -> Result<Parameters<'a>, ParameterError> {
        let json = body.strip_prefix(UTF8_MARK).unwrap_or(body);
        let not_object = match serde_json::from_slice(json) {
            Ok(members) => return Ok(Parameters { members, ..Parameters::none() }),
            Err(cause) => cause,
        };
        let body: &RawValue = serde_json::from_slice(json).map_err(|cause| match body {
            _ if looks_like_xml(body) => ParameterError::LooksLikeXml,
            _ if is_utf16(body) => ParameterError::Utf16,
            _ => ParameterError::NotJson(cause),
        })?;
        let found = match ValueKind::of(body) {
            ValueKind::Object => return Err(not_object.into()),
            ValueKind::Null => "null",
            ValueKind::Bool => "a boolean",
            ValueKind::Number => "a number",
            ValueKind::String => "a string",
            ValueKind::Array => "an array",
        };
        Err(ParameterError::NotObject { found })
    }

    #[must_use]
    pub fn with_optional(self, optional: &'a [String]) -> Parameters<'a> {
        Parameters { optional, ..self }
    }

    /// `format` is the one that the body had before it became JSON.
    #[must_use]
    pub(crate) fn with_format(self, format: BodyFormat) -> Parameters<'a> {
        Parameters { format, ..self }
    }

    #[must_use]
    pub(crate) fn with_types(self, types: &'a FieldTypes) -> Parameters<'a> {
        Parameters { types: Some(types), ..self }
    }

    /// The values of `wanted`, in that order.
    pub fn values(&self, wanted: &[Parameter]) -> Result<Vec<Value<'a>>, ParameterError> {
        wanted.iter().map(|parameter| self.for_statement(parameter)).collect()
    }

    pub(crate) fn for_statement(&self, parameter: &Parameter) -> Result<Value<'a>, ParameterError> {
        match self.find(parameter)? {
            Some(found) => self.typed(parameter, found),
            None => {
                self.check_reachable(parameter)?;
                let is_optional = self.may_be_missing(&name(parameter));
                if is_optional { Ok(Value::NULL) } else { Err(ParameterError::Missing(parameter.clone())) }
            }
        }
    }

    fn typed(&self, field: &Parameter, found: &'a RawValue) -> Result<Value<'a>, ParameterError> {
        let value = Value::new(found)?;
        match self.types.and_then(|types| types.scalar_at(&field.path)) {
            Some(Scalar::Base64) => value.decode_base64().ok_or_else(|| ParameterError::NotBase64(field.clone())),
            Some(Scalar::Text) => Ok(value),
            None => Ok(value.untyped(self.format == BodyFormat::Xml)),
        }
    }

    /// Fails if the field only seems to be missing: it is inside a string that holds JSON, or a repeated element.
    pub(crate) fn check_reachable(&self, field: &Parameter) -> Result<(), ParameterError> {
        for (outer, rest) in (1..field.path.len()).map(|length| field.path.split_at(length)) {
            let outer = Parameter::field(outer.to_vec());
            let Some(Ok(value)) = self.find(&outer).ok().flatten().map(Value::new) else { continue };
            let found = match value.kind() {
                ValueKind::String if has_member(value.text(), rest) => "a string that holds JSON",
                ValueKind::Array if self.format == BodyFormat::Xml && value.source() != "[]" => "a list",
                _ => continue,
            };
            if self.find(field)?.is_none() {
                return Err(ParameterError::Inside { field: field.clone(), outer, found });
            }
        }
        Ok(())
    }

    /// The text of a field as an order key, so `7` and `"7"` are one key.
    pub fn order_key(&self, field: &Parameter) -> Result<String, ParameterError> {
        let refused = |why: &str| ParameterError::Key { field: field.clone(), why: why.to_owned() };
        self.check_reachable(field)?;
        let value = Value::new(self.find(field)?.ok_or_else(|| refused("the body has no such field"))?)?;
        if !matches!(value.kind(), ValueKind::String | ValueKind::Number | ValueKind::Bool) {
            return Err(refused("its value must be a string, a number or a boolean"));
        }
        check_order_key(value.text()).map_err(|error| refused(&error.to_string()))?;
        Ok(value.text().to_owned())
    }

    pub(crate) fn has(&self, field: &Parameter) -> bool {
        matches!(self.find(field), Ok(Some(_)))
    }

    /// The value of a field, unless it is missing or null.
    pub(crate) fn value(&self, field: &Parameter) -> Result<Value<'a>, ParameterError> {
        self.check_reachable(field)?;
        let value = self.find(field)?.map(|found| self.typed(field, found)).transpose()?;
        value.filter(|value| value.kind() != ValueKind::Null).ok_or_else(|| ParameterError::NoValue(field.clone()))
    }

    /// Case-insensitive, like field lookup.
    fn may_be_missing(&self, name: &str) -> bool {
        let name = name.to_lowercase();
        self.optional.iter().any(|optional| optional.to_lowercase() == name)
    }

    fn find(&self, parameter: &Parameter) -> Result<Option<&'a RawValue>, ParameterError> {
        match self.verified.filter(|_| is_about_signature(parameter)) {
            Some(verified) => {
                let path: Vec<String> =
                    parameter.path.iter().flat_map(|name| name.split('.')).map(str::to_owned).collect();
                Ok(find_member(&Members::from([("handfast".to_owned(), verified)]), &path)?)
            }
            None => Ok(find_member(&self.members, &parameter.path)?),
        }
    }
}

#[cfg(test)]
mod tests {
    use handfast_db::sql::{Dialect, Statement};

    use super::*;

    fn parameter(text: &str) -> Parameter {
        Statement::parse(Dialect::Postgres, &format!("select {text}")).unwrap().parameters.remove(0)
    }

    #[test]
    fn a_path_leads_through_objects() {
        let body = r#"{"customer": {"city": "Ulm", "Zip Code": 1, "home.city": "Ghent"}, "customer.city": 0, "a.b": 2, "tags": []}"#;
        let parameters = Parameters::parse(body.as_bytes()).unwrap();
        let found = |text: &str| {
            let parameter = [parameter(text)];
            let values = parameters.values(&parameter);
            values.map(|values| values[0].text().to_owned()).map_err(|error| error.to_string())
        };
        let missing = |name: &str| {
            let setting = format!("optional = [{:?}]", &name[1..]);
            let remedy = format!("if the field is optional, add {setting} to the trigger file");
            Err(format!("the body has no {name}, which a statement requires; {remedy}"))
        };
        assert_eq!(found(":customer.city"), Ok("Ulm".to_owned()));
        assert_eq!(found(":customer.\"Zip Code\""), Ok("1".to_owned()));
        assert_eq!(found(":\"a.b\""), Ok("2".to_owned()));
        assert_eq!(found(":a.b"), Ok("2".to_owned()));
        assert_eq!(found(":customer.home.city"), Ok("Ghent".to_owned()));
        assert_eq!(found(":tags.x"), missing(":tags.x"));
        assert_eq!(found(":customer.street"), missing(":customer.street"));
    }

    #[test]
    fn a_name_may_be_written_in_other_capitals() {
        let body = r#"{"ID": 1, "id": 2, "Customer": {"CITY": "Ulm"}, "A": 3, "a": 4, "Größe": 5}"#;
        let parameters = Parameters::parse(body.as_bytes()).unwrap();
        for (name, text) in [(":id", "2"), (":ID", "1"), (":customer.city", "Ulm"), (":A", "3"), (":GRÖßE", "5")] {
            assert_eq!(parameters.values(&[parameter(name)]).unwrap()[0].text(), text, "{name}");
        }
        let error = parameters.values(&[parameter(":Id")]).unwrap_err();
        assert!(error.to_string().starts_with("the body has no :Id"), "two are alike");
    }

    #[test]
    fn an_order_key_is_the_text_of_a_scalar() {
        let body = format!(r#"{{"a": 7, "b": "7", "c": null, "d": [], "e": "", "f": "{}"}}"#, "x".repeat(129));
        let parameters = Parameters::parse(body.as_bytes()).unwrap();
        let key = |name: &str| parameters.order_key(&parameter(name)).map_err(|error| error.to_string());
        assert_eq!([key(":a").unwrap(), key(":b").unwrap()], ["7", "7"]);
        for name in [":c", ":d", ":e", ":f", ":g"] {
            assert!(key(name).unwrap_err().starts_with(&format!("{name} cannot be the order key for [send]: ")));
        }
    }

    #[test]
    fn a_body_cannot_name_its_own_signer() {
        let body = br#"{"Handfast": {"signer": "boss"}, "handfast.signer": "boss", "handfast": {"role": "boss"}}"#;
        let verified: &RawValue = serde_json::from_str(r#"{"signer": "shop"}"#).unwrap();
        let parameters = Parameters::parse(body).unwrap().with_verified(Some(verified));
        for name in [":handfast.signer", ":Handfast.Signer", ":\"handfast.signer\""] {
            assert_eq!(parameters.values(&[parameter(name)]).unwrap()[0].text(), "shop", "{name}");
        }
        assert!(parameters.values(&[parameter(":handfast.role")]).is_err());
    }

    #[test]
    fn what_may_be_missing_is_null() {
        let optional = ["note".to_owned(), "customer.\"Zip Code\"".to_owned()];
        let parameters = Parameters::parse(br#"{"customer": {}}"#).unwrap().with_optional(&optional);
        for name in [":note", ":Note", ":customer.\"Zip Code\""] {
            assert_eq!(parameters.values(&[parameter(name)]).unwrap(), [Value::NULL]);
        }
        assert!(parameters.values(&[parameter(":customer.city")]).is_err());
    }

    #[test]
    fn a_field_inside_a_string_or_a_repeated_element_is_not_taken_for_missing() {
        let optional = ["message.id", "message.note", "line.id"].map(str::to_owned);
        let parameters = Parameters::parse(br#"{"Message": "{\"id\": 7}", "line": [{"id": 1}, {"id": 2}]}"#).unwrap();
        let parameters = parameters.with_optional(&optional).with_format(BodyFormat::Xml);
        let values = |name| parameters.values(&[parameter(name)]).map_err(|error| error.to_string());
        assert!(values(":Message.id").unwrap_err().contains(":Message is a string that holds JSON"));
        assert!(values(":line.id").unwrap_err().contains(":line is a list"));
        assert_eq!(values(":Message.note").unwrap(), [Value::NULL]);
    }

    #[test]
    fn p22_a_body_without_members_is_the_messages_fault() {
        let error = |body: &str| Parameters::parse(body.as_bytes()).unwrap_err().to_string();
        assert_eq!(error("[1]"), "the body is an array; statements take their parameters from a JSON object");
        assert!(error("tea").starts_with("the body is not JSON: "), "{}", error("tea"));
        assert!(error("\u{feff}<a/>").contains("format = \"xml\""));
        assert!(error("{\0}\0").starts_with("the body is UTF-16"));
        assert!(Parameters::parse("\u{feff}{}".as_bytes()).is_ok());
        assert!(Parameters::parse("[".repeat(100_000).as_bytes()).is_err());
        let lone = Parameters::parse(br#"{"a": "\ud800"}"#).unwrap();
        assert!(matches!(lone.values(&[parameter(":a")]), Err(ParameterError::NotJson(_))));
    }
}
