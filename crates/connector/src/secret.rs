//! Passwords and tokens. A trigger file only says where they are.

use std::collections::BTreeSet;
use std::env::{self, VarError};
use std::sync::{Mutex, PoisonError};

use toml::Spanned;

use crate::setting::SettingError;

/// All files of a process share its environment, so they share this list too.
static VARIABLES: Mutex<BTreeSet<String>> = Mutex::new(BTreeSet::new());

/// A password or a token, which `Debug` does not show.
#[derive(Clone, PartialEq, Eq, derive_more::Debug)]
#[debug("Secret(..)")]
pub struct Secret(String);

impl Secret {
    /// Fails with the reason if the text cannot be part of a login.
    pub(crate) fn new(text: String) -> Result<Secret, &'static str> {
        if text.is_empty() {
            Err("is empty")
        } else if text.contains(char::is_control) {
            Err("has a line break or another control character")
        } else {
            Ok(Secret(text))
        }
    }

    pub(crate) fn from_variable(name: &Spanned<String>) -> Result<Secret, SettingError> {
        let variable = name.get_ref();
        if variable.is_empty() || !variable.chars().all(|c| c.is_ascii_alphanumeric() || c == '_') {
            // The value is not repeated, because it may be the secret itself.
            return Err(SettingError::at(name, "this must be the name of an environment variable, not its value"));
        }
        VARIABLES.lock().unwrap_or_else(PoisonError::into_inner).insert(variable.clone());
        let secret = match env::var(variable) {
            Ok(text) => Secret::new(text),
            Err(VarError::NotPresent) => Err("is not set"),
            Err(VarError::NotUnicode(_)) => Err("is not UTF-8"),
        };
        secret.map_err(|why| SettingError::at(name, format!("the environment variable {variable} {why}")))
    }

    /// The environment variables from which this process has read secrets.
    pub fn variables() -> BTreeSet<String> {
        VARIABLES.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    pub fn expose(&self) -> &str {
        &self.0
    }

    /// Removes the secret from another system's answer, which may repeat it.
    pub fn redact(&self, text: &str) -> String {
        text.replace(&self.0, "[secret]")
    }
}
