//! The key `statuses` of `[webhook]`, which overrides what a status means.

use std::collections::BTreeMap;

use handfast_connector::{Outcome, SettingError};

use super::own_headers::Table;

/// Makes the outcome of a response from its description.
pub type Meaning = fn(String) -> Outcome;

pub fn parse(table: &Table) -> Result<BTreeMap<u16, Meaning>, SettingError> {
    let mut meanings = BTreeMap::new();
    for (status, name) in table {
        let Ok(number @ 200..600) = status.parse::<u16>() else {
            return Err(SettingError::at(name, format!("{status:?} is not a status from 200 to 599")));
        };
        let meaning: Meaning = match name.get_ref().as_str() {
            "commit" => |_| Outcome::Done,
            "wait" => Outcome::Wait,
            "defer" => Outcome::Deferred,
            "fail" => Outcome::Failed,
            "refuse" => Outcome::Refused,
            "reject" => Outcome::Rejected,
            "stop" => Outcome::Stop,
            _ => {
                return Err(SettingError::at(name, "a status means commit, wait, defer, fail, refuse, reject or stop"));
            }
        };
        meanings.insert(number, meaning);
    }
    Ok(meanings)
}
