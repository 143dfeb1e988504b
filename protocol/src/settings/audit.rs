//! Which requests on a queue the audit log records, in addition to changes.

use super::SettingInvalid;
use super::kind::{Figure, Kind};

/// Which requests on a queue the audit log records, in addition to changes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
#[non_exhaustive]
pub enum Audit {
    #[default]
    None,
    /// Requests that are refused for lack of a permission or a required signature.
    Refused,
}

impl Kind for Audit {
    type Value = Audit;
    type Given<'a> = Audit;
    const PLACE: &'static str = "WHAT";

    fn read(text: &str) -> Result<Audit, SettingInvalid> {
        let found = [Audit::None, Audit::Refused].into_iter().find(|value| Audit::text(value) == text);
        found.ok_or_else(|| SettingInvalid("refused or none".to_owned()))
    }

    fn text(value: &Audit) -> String {
        match value {
            Audit::None => "none".to_owned(),
            Audit::Refused => "refused".to_owned(),
        }
    }

    fn figure(value: &Audit) -> Figure {
        Figure::Text(Audit::text(value))
    }

    fn given(value: Audit) -> String {
        Audit::text(&value)
    }
}
