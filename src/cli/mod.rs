//! The `handfast` command line. Commands send requests to a server and print the responses as text or JSON.
//!
//! To add a command group, write a module with an `Action` enum and its `run`, then add a variant to `Command`, an
//! arm to `Command::run`, and its name to a group in `help`. The output of `--output json` is a stable interface,
//! described in `docs/reference/json.md`.

#![cfg_attr(not(target_os = "linux"), allow(dead_code, reason = "some helpers serve only commands that need Linux"))]

mod archive_file;
mod audit;
mod backup;
mod cancel;
mod clock;
mod completions;
mod connection;
mod console;
mod crash_points;
mod database;
mod dead_letter;
mod definitions;
mod delivery_options;
mod destination;
mod directory;
mod environment;
mod error;
mod escape;
mod find;
mod form;
mod health;
mod help;
mod input;
mod issuer;
mod key_order;
mod keypair;
mod log;
mod machine;
mod machine_reports;
mod member;
mod messages;
mod odbc;
mod options;
mod order_key;
mod orphans;
mod outbox;
mod output;
mod peek;
mod platform;
mod progress;
mod protection;
mod public_queues;
mod queue;
mod receive;
mod remote;
mod remove;
mod replay;
mod request;
mod resource;
mod rights;
mod route;
mod send;
mod send_many;
mod send_reader;
mod send_resume;
mod settings;
mod signing_keys;
mod site;
mod stalls;
mod status;
mod stop_signal;
mod subscriptions;
mod terminal;
mod transaction;
mod user;
mod version;

cfg_select! {
    target_os = "linux" => {
        mod bench;
        mod bench_baseline;
        mod bench_compare;
        mod bench_trigger;
        pub mod coordinator;
        mod crash_test;
        mod crash_test_plan;
        mod demo;
        mod man_pages;
        mod member_recover;
        mod outbound_proxy;
        mod restore;
        mod serve;
        mod server_place;
        mod trigger;

        use server_place::ServerPlace;
    }
    _ => {
        mod needs_linux;

        use needs_linux::*;
    }
}

use std::io::Write;
use std::process::ExitCode;

use clap::{Parser, Subcommand};

pub use error::CommandError;
pub use handfast_protocol::{DurationError, parse_duration};
pub use options::Options;
pub use output::OutputFormat;

const EXAMPLES: &str = "\
Examples:
  handfast serve --data ./data
  handfast queue create orders
  handfast send orders '{\"id\": 1, \"amount\": 9.90}'
  handfast send orders --csv --producer orders-2026 < orders.csv
  handfast receive orders --wait 5s

Exit codes: 0 success, 1 failure, 2 usage error, 3 no message (receive, request, find, peek --wait), 4 inconclusive \
(crash-test --plan).";

/// A transactional message queue and two-phase-commit coordinator
#[derive(Debug, Parser)]
#[command(name = "handfast", version, long_version = version::LONG.as_str(), after_help = EXAMPLES)]
#[command(subcommand_required = true, arg_required_else_help = true, help_template = help::template())]
pub struct Cli {
    #[command(flatten)]
    options: Options,
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Run a queue manager
    Serve(serve::Args),
    /// Manage queues and their permissions
    #[command(subcommand)]
    Queue(queue::Action),
    /// Send messages to a queue
    Send(send::Args),
    /// Send a request and print its reply
    Request(request::Args),
    /// Cancel a scheduled message
    Cancel(cancel::Args),
    /// Print messages and remove them from their queue
    Receive(receive::Args),
    /// Print messages without removing them from their queue
    Peek(peek::Args),
    /// Search for messages by ID, label, correlation ID or body
    Find(find::Args),
    /// Permanently delete one message
    Remove(remove::Args),
    /// Subscribe a queue to a topic
    Subscribe(subscriptions::SubscribeArgs),
    /// End a subscription, or remove one of its filters
    Unsubscribe(subscriptions::UnsubscribeArgs),
    /// Manage the databases and services that participate in transactions
    #[command(subcommand)]
    Resource(resource::Action),
    /// Manage the remote queue managers that this server forwards messages to
    #[command(subcommand)]
    Remote(remote::Action),
    /// Create, join or leave a directory, in which servers find each other and their public queues
    #[command(subcommand)]
    Directory(directory::Action),
    /// Manage the machines of the directory
    #[command(subcommand)]
    Machine(machine::Action),
    /// Manage the sites of the directory, their links and their gates
    #[command(subcommand)]
    Site(site::Action),
    /// Print the way that messages take to a machine of the directory
    Route(route::Args),
    /// Manage the members of a cluster
    #[command(subcommand)]
    Member(member::Action),
    /// Manage users, groups, keys and permissions
    #[command(subcommand)]
    User(user::Action),
    /// Manage the OpenID Connect providers whose tokens the server accepts
    #[command(subcommand)]
    Issuer(issuer::Action),
    /// Create key pairs for signing and encrypting messages
    #[command(subcommand)]
    Keypair(keypair::Action),
    /// Print the audit log: who has changed what, and whose requests were refused
    Audit(audit::Args),
    /// Export queues, users, permissions and other definitions as a file, or apply such a file
    #[command(subcommand)]
    Definitions(definitions::Action),
    /// Process a queue's messages, or connect it to another system, as a trigger file specifies
    Trigger(trigger::Args),
    /// Inspect transactions and resolve in-doubt transactions
    #[command(subcommand)]
    Transaction(transaction::Action),
    /// Inspect, return and discard dead letters
    #[command(subcommand)]
    DeadLetter(dead_letter::Action),
    /// List and close the connections of clients
    #[command(subcommand)]
    Connection(connection::Action),
    /// Show whether all is well, and the server's usage of memory and disk
    Status(status::Args),
    /// Check that a server is ready for clients, or that it runs
    Health(health::Args),
    /// Print a login link for the web console
    Console(console::Args),
    /// Back up a running server
    Backup(backup::Args),
    /// Unpack the archive of a backup into an empty data directory
    Restore(restore::Args),
    /// Confirm a jump of the server's clock, or repair a log whose time is ahead
    #[command(subcommand)]
    Clock(clock::Action),
    /// Measure a running server's throughput and latency
    Bench(bench::Args),
    /// Generate a shell completion script
    Completions(completions::Args),
    /// Generate man pages for all commands
    ManPages(man_pages::Args),
    /// List the points at which a test can crash a Handfast process
    CrashPoints(crash_points::Args),
    /// Repeatedly kill an application or a trigger, and check that nothing is lost or duplicated
    CrashTest(crash_test::Args),
    /// Move 1,000 orders into a database while killing processes, and audit the result
    Demo(demo::Args),
}

impl Command {
    fn run(self, options: &Options) -> Result<Ended, CommandError> {
        match self {
            Command::Serve(args) => args.run(options),
            Command::Queue(action) => options.block_on(action.run(options)),
            Command::Send(args) => options.block_on(args.run(options)),
            Command::Request(args) => options.block_on(args.run(options)),
            Command::Cancel(args) => options.block_on(args.run(options)),
            Command::Receive(args) => options.block_on(args.run(options)),
            Command::Peek(args) => options.block_on(args.run(options)),
            Command::Find(args) => options.block_on(args.run(options)),
            Command::Remove(args) => options.block_on(args.run(options)),
            Command::Subscribe(args) => options.block_on(args.run(options)),
            Command::Unsubscribe(args) => options.block_on(args.run(options)),
            Command::Resource(action) => options.block_on(action.run(options)),
            Command::Remote(action) => options.block_on(action.run(options)),
            Command::Directory(action) => options.block_on(action.run(options)),
            Command::Machine(action) => options.block_on(action.run(options)),
            Command::Site(action) => options.block_on(action.run(options)),
            Command::Route(args) => options.block_on(args.run(options)),
            Command::Member(action) => options.block_on(action.run(options)),
            Command::Issuer(action) => options.block_on(action.run(options)),
            Command::User(action) => options.block_on(action.run(options)),
            Command::Keypair(action) => action.run(options),
            Command::Audit(args) => options.block_on(args.run(options)),
            Command::Definitions(action) => action.run(options),
            Command::Trigger(args) => args.run(options),
            Command::Transaction(action) => options.block_on(action.run(options)),
            Command::DeadLetter(action) => options.block_on(action.run(options)),
            Command::Connection(action) => options.block_on(action.run(options)),
            Command::Status(args) => options.block_on(args.run(options)),
            Command::Health(args) => args.run(options),
            Command::Console(args) => options.block_on(args.run(options)),
            Command::Clock(action) => options.block_on(action.run(options)),
            Command::Backup(args) => args.run(options),
            Command::Restore(args) => args.run(options),
            Command::Bench(args) => args.run(options),
            Command::Completions(args) => args.run(),
            Command::ManPages(args) => args.run(),
            Command::CrashPoints(args) => args.run(options),
            Command::CrashTest(args) => options.block_on(args.run(options)),
            Command::Demo(args) => args.run(options),
        }
    }
}

/// The result of a command that did not fail.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Ended {
    Done,
    /// The command found something wrong, and has reported it.
    Unsound,
    /// There was no message to receive, or another wait has ended without its result.
    NoMessage,
    /// A test has neither passed nor failed.
    Inconclusive,
}

impl Ended {
    fn exit_code(self) -> u8 {
        match self {
            Ended::Done => 0,
            Ended::Unsound => 1,
            Ended::NoMessage => 3,
            Ended::Inconclusive => 4,
        }
    }
}

impl From<Ended> for ExitCode {
    fn from(ended: Ended) -> ExitCode {
        ExitCode::from(ended.exit_code())
    }
}

/// Runs the command given on the command line. A usage error exits the process with code 2.
pub fn main() -> ExitCode {
    let cli: Cli = environment::parse();
    if let Err(unusable) = crash_points::enable() {
        return unusable;
    }
    finish(cli.command.run(&cli.options)).into()
}

/// The exit code of a command. Prints its error, if there is one, to standard error.
fn finish(result: Result<Ended, CommandError>) -> u8 {
    match result {
        Ok(ended) => ended.exit_code(),
        // The reader of standard output has closed it because it has read enough.
        Err(error) if error.is_broken_pipe() => 0,
        Err(error) => {
            let escape = if error.has_several_lines() { escape::lines } else { escape::one_line };
            // A failed write to standard error cannot be reported anywhere.
            writeln!(std::io::stderr(), "error: {}", escape(&error.to_string())).ok();
            if error.is_wrong_usage() { 2 } else { 1 }
        }
    }
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    use super::*;

    #[test]
    fn the_command_tree_is_sound() {
        Cli::command().debug_assert();
    }
}
