//! Generates the reference pages for commands, queue settings and metrics from the code, and fails if a page is out of date.
//! `UPDATE=1` rewrites the pages.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write;

use clap::{Arg, Command, CommandFactory};
use handfast_protocol::settings::{SETTINGS, SettingsInForce};

use crate::harness::{Server, http_get, until};

const NOTICE: &str = "<!-- Generated. To update: UPDATE=1 ./check reference:: -->";

#[test]
fn the_command_reference_is_current() {
    let mut page =
        "# Command-line reference\n\nEach command prints the same text with `--help`. A flag takes precedence over \
                    its environment variable.\n"
            .to_owned();
    for command in [handfast::cli::Cli::command(), handfast::cli::coordinator::command()] {
        describe(&mut page, command.get_name(), &command);
    }
    compare("docs/reference/cli.md", &page);
}

#[test]
fn the_settings_reference_is_current() {
    let mut page = "# Queue settings\n\nSet these with `handfast queue create` or `handfast queue set`, and read them with \
                    `handfast queue show`. The server's own settings are the flags of [`handfast serve`](cli.md#handfast-serve).\
                    \n\n| Flag | JSON field | Default | Description |\n|---|---|---|---|\n\
                    | `--max-failures N` | `max_failures` | | Sets the next two limits; it is not shown itself |\n"
        .to_owned();
    for row in SETTINGS {
        let default = row.text(&SettingsInForce::default());
        let default = if default.is_empty() { "empty".to_owned() } else { format!("`{default}`") };
        let flag = if row.is_flag() { row.name.to_owned() } else { format!("{} {}", row.name, row.place) };
        writeln!(page, "| `--{flag}` | `{}` | {default} | {} |", row.field(), cell(row.help)).unwrap();
    }
    compare("docs/reference/settings.md", &page);
}

#[test]
fn the_metrics_reference_is_current() {
    // A label appears only on a sample, so the server needs a queue, a resource and a remote.
    let (server, remote) = (crate::directory::start("hub"), Server::start());
    server.run(&["queue", "create", "orders"]).ok();
    server.run(&["remote", "add", "branch", &remote.url()]).ok();
    server.run(&["resource", "add", "service", "--service", &remote.url()]).ok();
    server.run(&["directory", "create", "acme", "--site", "plant"]).done();
    let machine = crate::directory::start("till");
    machine.run(&["directory", "join", &server.url(), "--site", "plant"]).done();
    until("the machine has series", || http_get(server.address(), "/metrics").contains("{machine="));
    server.run(&["send", "orders", "tea"]).ok();
    crate::connectors::support::with_client(&server, async |handfast| {
        let first = handfast.peek("orders", None, 1, 0).await.unwrap().remove(0);
        handfast.report_stall("orders", "", &[(first.message.id, first.place)], "".into()).await.unwrap();
    });
    let scrape = http_get(server.address(), "/metrics");
    let lines = |prefix| scrape.lines().filter_map(move |line| line.strip_prefix(prefix)?.split_once(' '));
    let kinds: BTreeMap<&str, &str> = lines("# TYPE ").collect();
    let mut page = "# Metrics\n\nThe server exports these metrics at `/metrics` in the Prometheus text format. \
                    [Monitoring](../operations/monitoring.md) says which ones to alert on.\n\n\
                    | Name | Type | Labels | Description |\n|---|---|---|---|\n"
        .to_owned();
    for (name, help) in lines("# HELP ").collect::<BTreeMap<_, _>>() {
        let samples = scrape.lines().filter_map(|line| line.strip_prefix(name)?.strip_prefix('{'));
        let pairs = samples.flat_map(|sample| sample.split(',')).filter_map(|pair| pair.split_once('='));
        let labels = Vec::from_iter(pairs.map(|(label, _)| format!("`{label}`")).collect::<BTreeSet<_>>()).join(", ");
        writeln!(page, "| `{name}` | {} | {labels} | {} |", kinds[name], cell(help)).unwrap();
    }
    compare("docs/reference/metrics.md", &page);
}

fn describe(page: &mut String, path: &str, command: &Command) {
    let level = if path.matches(' ').count() < 2 { "##" } else { "###" };
    writeln!(page, "\n{level} {path}").unwrap();
    if let Some(about) = command.get_long_about().or(command.get_about()) {
        writeln!(page, "\n{}.", escape(about.to_string().trim_end_matches('.'))).unwrap();
    }
    let usage = command.clone().bin_name(path).render_usage().to_string();
    writeln!(page, "\n```text\n{usage}\n```").unwrap();
    let arguments: Vec<String> = command.get_arguments().filter(|argument| !argument.is_hide_set()).map(row).collect();
    if !arguments.is_empty() {
        writeln!(page, "\n| Argument | Description |\n|---|---|\n{}", arguments.join("\n")).unwrap();
    }
    if let Some(after) = command.get_after_long_help().or(command.get_after_help()) {
        let after = after.to_string();
        for paragraph in after.split("\n\n") {
            // A paragraph with line breaks is a list or an example, whose layout matters.
            if paragraph.contains('\n') {
                writeln!(page, "\n```text\n{paragraph}\n```").unwrap();
            } else {
                writeln!(page, "\n{}", escape(paragraph)).unwrap();
            }
        }
    }
    for subcommand in command.get_subcommands().filter(|subcommand| !subcommand.is_hide_set()) {
        describe(page, &format!("{path} {}", subcommand.get_name()), subcommand);
    }
}

fn row(argument: &Arg) -> String {
    let takes_value = argument.get_action().takes_values();
    let value = argument.get_value_names().map_or_else(|| argument.get_id().to_string(), |names| names.join(" "));
    let name = match argument.get_long() {
        Some(long) if takes_value => format!("--{long} {value}"),
        Some(long) => format!("--{long}"),
        None => value,
    };
    let help = argument.get_long_help().or(argument.get_help()).map(ToString::to_string).unwrap_or_default();
    let values = argument.get_possible_values().into_iter().map(|value| value.get_name().to_owned()).collect();
    let defaults = argument.get_default_values().iter().map(|value| value.display().to_string()).collect();
    let variable = argument.get_env().iter().map(|name| name.display().to_string()).collect();
    let facts: [(&str, Vec<String>); 3] = [("Values", values), ("Default", defaults), ("Variable", variable)];
    let mut row = format!("| `{}` | {}.", name.replace('|', "\\|"), cell(help.trim_end_matches('.')));
    for (title, words) in facts {
        if !words.is_empty() && (takes_value || title == "Variable") {
            write!(row, " {title}: `{}`.", words.join("`, `")).unwrap();
        }
    }
    row + " |"
}

fn cell(text: &str) -> String {
    escape(text).replace('|', "\\|").replace('\n', " ")
}

fn escape(text: &str) -> String {
    text.replace('<', "&lt;").replace('*', "\\*")
}

fn compare(path: &str, page: &str) {
    let page = format!("{NOTICE}\n\n{page}");
    if std::env::var_os("UPDATE").is_some() {
        std::fs::write(path, &page).unwrap();
    }
    assert!(std::fs::read_to_string(path).is_ok_and(|stored| stored == page), "{path} is out of date: {NOTICE}");
}
