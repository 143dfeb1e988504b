//! Generates the queue setting flags from the settings table, so that a new setting automatically gets a flag.

use clap::error::ErrorKind;
use clap::{Arg, ArgMatches, Command, Error, FromArgMatches};
use handfast_client::{PublicKey, queue_name};
use handfast_protocol::settings::{MAX_FAILURES, SETTINGS, SettingRow};
use handfast_protocol::{SettingInvalid, Settings, SettingsInForce};

/// The settings that a command line names.
#[derive(Debug, Clone, Default)]
pub struct SettingFlags(pub Settings);

impl FromArgMatches for SettingFlags {
    fn from_arg_matches(matches: &ArgMatches) -> Result<SettingFlags, Error> {
        let mut settings = Settings::new();
        for name in SETTINGS.iter().map(|row| row.name).chain([MAX_FAILURES]) {
            if let Some(text) = matches.get_one::<String>(name) {
                let set = settings.set(name, text);
                settings = set.map_err(|invalid| Error::raw(ErrorKind::ValueValidation, invalid))?;
            }
        }
        Ok(SettingFlags(settings))
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), Error> {
        *self = SettingFlags::from_arg_matches(matches)?;
        Ok(())
    }
}

impl clap::Args for SettingFlags {
    fn augment_args(command: Command) -> Command {
        let help = "Number of failures before a message is dead-lettered, or none; sets the next two limits";
        let both = flag(&SETTINGS[0]).id(MAX_FAILURES).long(MAX_FAILURES).help(help);
        SETTINGS.iter().fold(command.arg(both), |command, row| command.arg(flag(row)))
    }

    fn augment_args_for_update(command: Command) -> Command {
        SettingFlags::augment_args(command)
    }
}

/// Names the other failure limit if `changes` has only one of the two. `after` includes the changes.
pub fn other_limit(changes: &Settings, after: &SettingsInForce) -> String {
    let is_kept = |row: &&SettingRow| changes.changes().all(|(changed, _)| changed.tag != row.tag);
    let limits = SETTINGS.iter().filter(|row| matches!(row.name, "max-attempts" | "max-abandoned"));
    let [other] = limits.filter(is_kept).collect::<Vec<_>>()[..] else { return String::new() };
    let failures = if other.name == "max-attempts" { "refused values" } else { "exceptions and timeouts" };
    format!("; for {failures} the limit is --{} {}, and --{MAX_FAILURES} sets both", other.name, other.shown(after))
}

fn flag(row: &'static SettingRow) -> Arg {
    if row.is_flag() {
        let flag = Arg::new(row.name).long(row.name).help(row.help).value_parser(clap::value_parser!(String));
        return flag.action(clap::ArgAction::Set).num_args(0).default_missing_value("true");
    }
    let help = format!("{} [default: {}]", row.help, row.shown(&SettingsInForce::default()));
    let value = |text: &str| match row.canonical(text) {
        _ if row.name == "dead-letter" => {
            row.canonical(queue_name(text).map_err(|error| SettingInvalid(error.to_string()))?.as_str())
        }
        Err(_) if row.name == "recipient" => PublicKey::read(text)
            .map(|key| key.encoded().to_string())
            .map_err(|error| SettingInvalid(error.to_string())),
        canonical => canonical,
    };
    Arg::new(row.name).long(row.name).value_name(row.place).help(help).value_parser(value).allow_negative_numbers(true)
}
