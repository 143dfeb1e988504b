//! The `headers` and `headers_env` of a webhook.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use handfast_connector::{Endpoint, Secret, SettingError};
use hyper::header::{AUTHORIZATION, HeaderMap, HeaderName, HeaderValue};
use toml::Spanned;

use crate::limits::HEADERS_MAX;

/// The headers that frame a request or identify its message.
const RESERVED: [&str; 10] = [
    "connection",
    "content-length",
    "expect",
    "host",
    "idempotency-key",
    "keep-alive",
    "te",
    "trailer",
    "transfer-encoding",
    "upgrade",
];

pub type Table = BTreeMap<String, Spanned<String>>;

#[derive(Debug, Default)]
pub struct OwnHeaders {
    pub headers: HeaderMap,
    /// The longest first, because one may contain another.
    secrets: Vec<Secret>,
}

impl OwnHeaders {
    /// `variables` names an environment variable for each header.
    pub fn new(texts: &Table, variables: &Table, endpoint: &Endpoint, has_token: bool) -> Result<Self, SettingError> {
        let mut own = OwnHeaders::default();
        for (name, text) in texts {
            if AUTHORIZATION == name.as_str() {
                return Err(SettingError::at(text, "a trigger file holds no secret; put this header into headers_env"));
            }
            own.add(name, text.get_ref()).map_err(|what| SettingError::at(text, what))?;
        }
        for (name, variable) in variables {
            if has_token && AUTHORIZATION == name.as_str() {
                return Err(SettingError::at(variable, "the token is sent in this header; remove one of the two"));
            }
            let secret = endpoint.secret(variable)?;
            own.add(name, secret.expose()).map_err(|what| SettingError::at(variable, what))?;
            own.secrets.push(secret);
        }
        own.secrets.sort_by_key(|secret| Reverse(secret.expose().len()));
        Ok(own)
    }

    fn add(&mut self, name: &str, text: &str) -> Result<(), String> {
        let name = HeaderName::try_from(name).map_err(|_| format!("{name:?} is not the name of a header"))?;
        let mut value = HeaderValue::from_bytes(text.as_bytes())
            .map_err(|_| format!("the header {name} has a line break or another control character"))?;
        value.set_sensitive(true);
        match name.as_str() {
            "content-type" => Err("set this header with content_type".to_owned()),
            name if RESERVED.contains(&name) || name.starts_with("handfast-") => {
                Err(format!("the header {name} is reserved for the trigger; remove it"))
            }
            _ if self.headers.len() >= HEADERS_MAX => Err(format!("a webhook has at most {HEADERS_MAX} headers")),
            _ => self.headers.insert(&name, value).map_or(Ok(()), |_| Err(format!("the header {name} is set twice"))),
        }
    }

    /// Removes the secrets from an answer, also where it repeats one without its scheme, such as `Basic`.
    pub fn redact(&self, answer: String) -> String {
        self.secrets.iter().fold(answer, |answer, secret| {
            let credentials = secret.expose().split_whitespace().next_back().unwrap_or(secret.expose());
            secret.redact(&answer).replace(credentials, "[secret]")
        })
    }
}
