//! Reads form fields and query parameters, and builds console URLs.

use axum::extract::{FromRequest, RawForm, Request};
use axum::http::StatusCode;
use handfast_protocol::QueueName;
use url::form_urlencoded::{Serializer, parse};

use super::error::PageError;

#[derive(Debug)]
pub struct Fields(Vec<(String, String)>);

impl Fields {
    /// The first field of this name; empty if there is none.
    pub fn text(&self, name: &str) -> &str {
        self.all(name).next().unwrap_or_default()
    }

    pub fn all(&self, name: &str) -> impl Iterator<Item = &str> {
        self.0.iter().filter(move |(known, _)| known == name).map(|(_, value)| value.as_str())
    }

    /// A number; 0 if there is none.
    pub fn number(&self, name: &str) -> u64 {
        self.text(name).parse().unwrap_or_default()
    }

    pub fn queue(&self, name: &str) -> Result<QueueName, PageError> {
        QueueName::new(self.text(name)).map_err(|error| PageError::malformed(error.to_string()))
    }
}

/// Builds a console URL with a query string, omitting empty parameters.
pub fn address(path: &str, parameters: &[(&str, &str)]) -> String {
    let begin = format!("{path}?");
    let length = begin.len();
    let given = parameters.iter().filter(|(_, value)| !value.is_empty());
    Serializer::for_suffix(begin, length).extend_pairs(given).finish()
}

impl<S: Send + Sync> FromRequest<S> for Fields {
    type Rejection = PageError;

    async fn from_request(request: Request, state: &S) -> Result<Fields, PageError> {
        let form = RawForm::from_request(request, state).await.map_err(|rejection| match rejection.status() {
            StatusCode::PAYLOAD_TOO_LARGE => {
                let text = "the message is too large for a form; send it with: handfast send QUEUE < FILE";
                PageError::new(StatusCode::PAYLOAD_TOO_LARGE, text)
            }
            status => PageError::new(status, rejection.body_text()),
        })?;
        Ok(Fields(parse(&form.0).into_owned().collect()))
    }
}
