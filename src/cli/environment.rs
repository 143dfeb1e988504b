//! Configuration from environment variables. clap reads each flag's variable; this module treats empty variables as
//! unset and reports unknown `HANDFAST_` variables.

use clap::error::{ContextKind, ContextValue};
use clap::{Arg, Command, CommandFactory, Parser};

use super::{Cli, CommandError};

const PREFIX: &str = "HANDFAST_";

/// Variables without a flag: the client's API key, a directory's token, secret files, crash points, those that a trigger gives its
/// command, and those used by the project's tests and scripts.
const NO_FLAGS: &[&str] = &[
    "HANDFAST_ATTEMPTS",
    "HANDFAST_BATCH_KILLS",
    "HANDFAST_BENCH_DIR",
    "HANDFAST_CACHE",
    "HANDFAST_CLUSTER_FAULTS",
    "HANDFAST_CRASH_AT",
    "HANDFAST_DELIVERIES",
    "HANDFAST_DIRECTORY_TOKEN",
    "HANDFAST_FIGURES_PERCENT",
    "HANDFAST_FUZZ_SECONDS",
    "HANDFAST_KEY",
    "HANDFAST_KEY_FILE",
    "HANDFAST_KILLS",
    "HANDFAST_LABEL",
    "HANDFAST_MEMBERS_SEED",
    "HANDFAST_MESSAGE_ID",
    "HANDFAST_MYSQL",
    "HANDFAST_NIGHTLY",
    "HANDFAST_PROGRAM",
    "HANDFAST_RABBITMQ",
    "HANDFAST_REDELIVERED",
    "HANDFAST_ROWS",
    "HANDFAST_SECRETS",
    "HANDFAST_SEED",
    "HANDFAST_SYSCALLS",
];
const NO_FLAG_PREFIXES: [&str; 3] = ["HANDFAST_PAIRS_", "HANDFAST_PASSWORD_", "HANDFAST_TEST_"];

/// Parses the command line and the environment. A usage error exits the process with code 2.
pub fn parse<P: Parser>() -> P {
    let matches = without_empty(P::command()).try_get_matches().unwrap_or_else(|error| without_passwords(error).exit());
    P::from_arg_matches(&matches).unwrap_or_else(|error| error.format(&mut P::command()).exit())
}

/// Masks the password of a URL that a usage error quotes. The URL may be invalid, so it is not parsed.
fn without_passwords(mut error: clap::Error) -> clap::Error {
    for kind in [ContextKind::InvalidValue, ContextKind::InvalidArg, ContextKind::InvalidSubcommand] {
        if let Some(ContextValue::String(value)) = error.get(kind)
            && let Some((credentials, host)) = value.rsplit_once('@')
            && credentials.contains(':')
        {
            let masked = format!("***@{host}");
            error.insert(kind, ContextValue::String(masked));
        }
    }
    error
}

/// Detaches empty variables from their flags, because clap would treat them as values.
fn without_empty(command: Command) -> Command {
    let is_empty = |argument: &Arg| {
        let variable = argument.get_env().and_then(std::env::var_os);
        variable.is_some_and(|value| value.is_empty())
    };
    command
        .mut_args(|argument| if is_empty(&argument) { argument.env(None) } else { argument })
        .mut_subcommands(without_empty)
}

/// Returns the unknown `HANDFAST_` variables. A name that looks like a typo of a known variable is an error, because
/// the intended setting would silently be missing.
pub fn unknown_variables() -> Result<Vec<String>, CommandError> {
    let names = std::env::vars_os().map(|(name, _)| name.to_string_lossy().into_owned());
    check_names(names.filter(|name| name.starts_with(PREFIX)))
}

fn check_names(names: impl Iterator<Item = String>) -> Result<Vec<String>, CommandError> {
    let flags = variables(&Cli::command());
    let unknown = names.filter(|name| !flags.contains(name) && !is_no_flag(name) && !is_from_kubernetes(name));
    let checked = unknown.map(|name| match flags.iter().find(|flag| is_typo(&name, flag)) {
        Some(meant) => Err(CommandError::Variable { meant: meant.clone(), name }),
        None => Ok(name),
    });
    checked.collect()
}

/// Returns the variables of a command's flags, including those of its subcommands.
fn variables(command: &Command) -> Vec<String> {
    let own = command.get_arguments().filter_map(Arg::get_env).map(|name| name.to_string_lossy().into_owned());
    own.chain(command.get_subcommands().flat_map(variables)).collect()
}

fn is_no_flag(name: &str) -> bool {
    NO_FLAGS.contains(&name) || NO_FLAG_PREFIXES.iter().any(|begin| name.starts_with(begin))
}

/// Kubernetes injects variables for each service. For a service named `handfast` or `handfast-west`, they start with
/// `HANDFAST_`.
fn is_from_kubernetes(name: &str) -> bool {
    name.ends_with("_SERVICE_HOST") || name.ends_with("_PORT") || name.contains("_PORT_")
}

/// Whether `name` is within one edit of `flag`, or two edits for a longer name.
fn is_typo(name: &str, flag: &str) -> bool {
    let edits_max = if flag.len() - PREFIX.len() < 6 { 1 } else { 2 };
    strsim::damerau_levenshtein(name, flag) <= edits_max
}

#[cfg(test)]
mod tests {
    use super::*;

    fn checked(name: &str) -> Result<Vec<String>, String> {
        check_names(std::iter::once(name.to_owned())).map_err(|error| error.to_string())
    }

    #[test]
    fn each_flag_of_a_server_has_the_variable_of_its_name() {
        let coordinator = crate::cli::coordinator::command();
        for program in [Cli::command(), coordinator] {
            let serve = program.find_subcommand("serve").unwrap();
            for argument in serve.get_arguments() {
                let name = format!("{PREFIX}{}", argument.get_long().unwrap().to_ascii_uppercase().replace('-', "_"));
                assert_eq!(argument.get_env().and_then(|name| name.to_str()), Some(name.as_str()));
                assert!(!is_from_kubernetes(&name), "{name}");
            }
        }
    }

    #[test]
    fn a_typo_is_an_error_and_other_unknown_names_are_reported() {
        for (name, meant) in [
            ("HANDFAST_LISTN", "HANDFAST_LISTEN"),
            ("HANDFAST_DATE", "HANDFAST_DATA"),
            ("HANDFAST_HOST_NAMES", "HANDFAST_HOST_NAME"),
            ("HANDFAST_MAXBODY", "HANDFAST_MAX_BODY"),
        ] {
            assert_eq!(checked(name), Err(format!("unknown environment variable {name}; did you mean {meant}?")));
        }
        for name in ["HANDFAST_COLOUR", "HANDFAST_META"] {
            assert_eq!(checked(name), Ok(vec![name.to_owned()]));
        }
        let known = [
            "HANDFAST_LISTEN",
            "HANDFAST_SERVER",
            "HANDFAST_PASSWORD_LEDGER",
            "HANDFAST_CRASH_AT",
            "HANDFAST_PORT",
            "HANDFAST_SERVICE_HOST",
            "HANDFAST_SERVICE_PORT_GRPC",
            "HANDFAST_PORT_1801_TCP_ADDR",
            "HANDFAST_WEST_SERVICE_HOST",
        ];
        for name in known {
            assert_eq!(checked(name), Ok(vec![]), "{name}");
        }
    }
}
