//! The settings for signed and encrypted messages.

use super::SettingInvalid;
use super::kind::{Figure, Kind};
use crate::EncodedKey;

/// What a queue demands of the messages that enter it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
#[non_exhaustive]
pub enum Require {
    #[default]
    None,
    /// A valid signature by a current key of the sender.
    Signed,
    /// The header of an encrypted message. The server cannot check the body.
    Encrypted,
    Both,
}

impl Require {
    pub fn signed(self) -> bool {
        matches!(self, Require::Signed | Require::Both)
    }

    pub fn encrypted(self) -> bool {
        matches!(self, Require::Encrypted | Require::Both)
    }
}

impl Kind for Require {
    type Value = Require;
    type Given<'a> = Require;
    const PLACE: &'static str = "PROTECTION";

    fn read(text: &str) -> Result<Require, SettingInvalid> {
        let all = [Require::None, Require::Signed, Require::Encrypted, Require::Both];
        let found = all.into_iter().find(|value| Require::text(value) == text);
        found.ok_or_else(|| SettingInvalid("signed, encrypted, both or none".to_owned()))
    }

    fn text(value: &Require) -> String {
        match value {
            Require::None => "none",
            Require::Signed => "signed",
            Require::Encrypted => "encrypted",
            Require::Both => "both",
        }
        .to_owned()
    }

    fn figure(value: &Require) -> Figure {
        if *value == Require::None { Figure::Null } else { Figure::Text(Require::text(value)) }
    }

    fn given(value: Require) -> String {
        Require::text(&value)
    }
}

/// An optional public key. The command line reads it from a file.
#[derive(Debug)]
pub enum Recipient {}

impl Kind for Recipient {
    type Value = Option<EncodedKey>;
    type Given<'a> = EncodedKey;
    const PLACE: &'static str = "FILE";

    fn read(text: &str) -> Result<Option<EncodedKey>, SettingInvalid> {
        if text == "none" {
            return Ok(None);
        }
        let invalid =
            || SettingInvalid("not a P-256 public key, as in a file of handfast keypair create, or none".to_owned());
        EncodedKey::from_text(text).map(Some).ok_or_else(invalid)
    }

    fn text(value: &Option<EncodedKey>) -> String {
        value.map_or_else(|| "none".to_owned(), |key| key.to_string())
    }

    fn shown(value: &Option<EncodedKey>) -> String {
        value.map_or_else(|| "none".to_owned(), |key| format!("key {}", key.id()))
    }

    fn figure(value: &Option<EncodedKey>) -> Figure {
        value.map_or(Figure::Null, |key| Figure::Text(key.to_string()))
    }

    fn given(value: EncodedKey) -> String {
        value.to_string()
    }
}
