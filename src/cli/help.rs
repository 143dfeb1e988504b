//! The list of commands in `handfast --help`, grouped by task. clap itself can only list them under one heading.

use clap::{Command, Subcommand};

/// The everyday commands come first.
const GROUPS: [(&str, &[&str]); 8] = [
    ("Everyday", &["serve", "status", "console", "queue", "send", "receive", "peek", "dead-letter"]),
    ("Set up an application", &["resource", "definitions", "trigger", "subscribe", "unsubscribe"]),
    ("Work with single messages", &["find", "request", "cancel", "remove"]),
    ("Operate a server", &["health", "backup", "restore", "transaction", "connection", "clock"]),
    ("Control access", &["user", "issuer", "keypair", "audit"]),
    ("Connect servers", &["member", "remote", "directory", "machine", "site", "route"]),
    ("Try and test", &["demo", "crash-test", "crash-points", "bench"]),
    ("Set up the shell", &["completions", "man-pages"]),
];

pub fn template() -> String {
    let commands = super::Command::augment_subcommands(Command::new("handfast"));
    let (header, literal) = (commands.get_styles().get_header(), commands.get_styles().get_literal());
    let width = commands.get_subcommands().map(|command| command.get_name().len()).max().unwrap_or_default();
    let mut text = "{about-with-newline}\n{usage-heading} {usage}\n".to_owned();
    for (title, names) in GROUPS {
        text += &format!("\n{header}{title}:{header:#}\n");
        for name in names {
            let about = commands.find_subcommand(name).and_then(Command::get_about).cloned().unwrap_or_default();
            text += &format!("  {literal}{name:width$}{literal:#}  {about}\n");
        }
    }
    format!("{text}\n{header}Options:{header:#}\n{{options}}{{after-help}}")
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    use super::*;

    #[test]
    fn each_command_is_in_one_group() {
        let program = crate::cli::Cli::command();
        let mut commands = Vec::from_iter(program.get_subcommands().map(Command::get_name));
        let mut grouped = GROUPS.map(|(_, names)| names).concat();
        commands.sort_unstable();
        grouped.sort_unstable();
        assert_eq!(grouped, commands);
    }
}
