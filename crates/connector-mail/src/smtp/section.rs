//! The `[mail]` section of a trigger file.

use std::path::Path;
use std::sync::Mutex;

use handfast_connector::{Field, Schemes, SettingError, Spanned, parse_field};
use serde::Deserialize;

use super::Mailer;
use super::compose::{Template, Value, parse_address, parse_sender};
use crate::login;

const SCHEMES: Schemes = Schemes { plain: ("smtp", 25), tls: ("smtps", 465), has_starttls: true };

#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ActionSection {
    url: Spanned<String>,
    password_env: Option<Spanned<String>>,
    token_file: Option<Spanned<String>>,
    ca_file: Option<Spanned<String>>,
    hello: Option<Spanned<String>>,
    from: Spanned<String>,
    to: Spanned<String>,
    subject: Option<Spanned<String>>,
    text: Option<Spanned<String>>,
}

impl ActionSection {
    /// Checks every value, but does not connect. Paths are relative to `directory`.
    pub fn open(&self, directory: &Path) -> Result<Mailer, SettingError> {
        let endpoint =
            login::endpoint(&self.url, [&self.password_env, &self.token_file, &self.ca_file], SCHEMES, directory)?;
        if !["", "/"].contains(&endpoint.url().path()) {
            return Err(SettingError::at(&self.url, "the URL has a path, which has no meaning in SMTP; remove it"));
        }
        let from = parse_sender(self.from.get_ref()).map_err(|what| SettingError::at(&self.from, what))?;
        let hello = super::hello::name(self.hello.as_ref(), from.email.domain())?;
        let mut fields = Vec::new();
        let to = value(&self.to, &mut fields)?;
        if let Value::Fixed(address) = &to {
            parse_address(address).map_err(|what| SettingError::at(&self.to, what))?;
        }
        let subject = self.subject.as_ref().map(|text| value(text, &mut fields)).transpose()?;
        let text = self.text.as_ref().map(|text| value(text, &mut fields)).transpose()?;
        Ok(Mailer { endpoint, hello, template: Template { from, to, subject, text, fields }, idle: Mutex::default() })
    }
}

/// A text that begins with a colon names a field, which is added to `fields`.
fn value(key: &Spanned<String>, fields: &mut Vec<Field>) -> Result<Value, SettingError> {
    let text = key.get_ref();
    if !text.starts_with(':') {
        return Ok(Value::Fixed(text.clone()));
    }
    let what = || format!("{text:?} is not one field of the message, such as \":answer\" or \":customer.address\"");
    fields.push(parse_field(text).ok_or_else(|| SettingError::at(key, what()))?);
    Ok(Value::Field(fields.len() - 1))
}
