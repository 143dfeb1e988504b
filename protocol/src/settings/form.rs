//! The setting that lets an HTML form on another website submit messages to a queue.

use std::fmt;
use std::str::FromStr;

use crate::QueueName;

/// The maximum length of a URL. Browsers accept longer URLs, but queue settings are kept in memory.
const ADDRESS_BYTES_MAX: usize = 500;

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct WebForm {
    origin: String,
    then: String,
}

/// How the fields of a submitted form are converted to JSON.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum FormValues {
    /// Every value is a string.
    Text,
    /// As in CSV imports, a value that is a valid JSON number becomes a number, and an empty field becomes null. A
    /// field called `name[]` always becomes an array called `name`.
    Typed,
}

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum WebFormError {
    #[error("{0:?} is not the origin of a page; write it like https://shop.example")]
    Origin(String),
    #[error("{0:?} is not the URL of a page; write it like https://shop.example/thanks")]
    Then(String),
    #[error("write the origin of the page, a space, and the address that follows, or none")]
    Parts,
}

impl WebForm {
    /// Creates a form setting. `origin` is the site that hosts the form, and `then` is the URL to redirect to after a
    /// submission.
    pub fn new(origin: &str, then: &str) -> Result<WebForm, WebFormError> {
        let wrong = || WebFormError::Origin(origin.to_owned());
        // Browsers send the origin in lowercase and without the default port.
        let known = origin.strip_suffix('/').unwrap_or(origin).to_ascii_lowercase();
        let usual_port = if known.starts_with("https://") { ":443" } else { ":80" };
        let known = known.strip_suffix(usual_port).unwrap_or(&known);
        let host = behind_scheme(known).ok_or_else(wrong)?;
        let fits = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.:[]".contains(&byte);
        if !host.bytes().all(fits) {
            return Err(wrong());
        }
        if behind_scheme(then).is_none() {
            return Err(WebFormError::Then(then.to_owned()));
        }
        Ok(WebForm { origin: known.to_owned(), then: then.to_owned() })
    }

    /// Returns the name of the user that sends the form submissions for `queue`.
    pub fn user(queue: &QueueName) -> String {
        format!("form:{}", queue.folded())
    }

    /// Returns the scheme, host and port of the page, as browsers send them.
    pub fn origin(&self) -> &str {
        &self.origin
    }

    /// Returns the URL to which the browser is redirected after the message is sent.
    pub fn then(&self) -> &str {
        &self.then
    }
}

/// Strips the scheme from a web URL. Returns `None` unless the URL has a host.
fn behind_scheme(address: &str) -> Option<&str> {
    let rest = address.strip_prefix("https://").or_else(|| address.strip_prefix("http://"))?;
    let has_host = rest.bytes().next().is_some_and(|byte| byte.is_ascii_alphanumeric() || byte == b'[');
    (has_host && address.len() <= ADDRESS_BYTES_MAX && address.bytes().all(|byte| byte.is_ascii_graphic()))
        .then_some(rest)
}

impl fmt::Display for WebForm {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.origin, self.then)
    }
}

impl FromStr for WebForm {
    type Err = WebFormError;

    fn from_str(text: &str) -> Result<WebForm, WebFormError> {
        let (origin, then) = text.split_once(' ').ok_or(WebFormError::Parts)?;
        WebForm::new(origin, then)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_origin_is_kept_as_browsers_write_it() {
        let thanks = "https://shop.example/thanks?to=you";
        for (given, kept) in [
            ("https://Shop.example", "https://shop.example"),
            ("https://shop.example:443/", "https://shop.example"),
            ("http://localhost:3000", "http://localhost:3000"),
            ("http://[::1]:80", "http://[::1]"),
        ] {
            let form = WebForm::new(given, thanks).unwrap();
            assert_eq!((form.origin(), form.then()), (kept, thanks));
            assert_eq!(form.to_string().parse(), Ok(form));
        }
        for origin in ["shop.example", "https://", "https://shop.example/form", "https://a b", "null", "https://u@h"] {
            assert!(WebForm::new(origin, thanks).is_err(), "{origin}");
        }
        for then in ["/thanks", "javascript:alert(1)", "https://shop.example/a\r\nx: y", "https:///thanks", ""] {
            assert!(WebForm::new("https://shop.example", then).is_err(), "{then}");
        }
    }
}
