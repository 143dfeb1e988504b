//! `handfast resource`: manages the databases and services that participate in transactions.

use std::path::{Path, PathBuf};
use std::time::Duration;

use handfast_admin::Finding;
use handfast_admin::prelude::*;
use handfast_client::{Handfast, NewResource};
use handfast_drivers::{address_to_register, databases};
use handfast_json::{FindingRecord, LossConfirmed, ResourceChanged};
use handfast_protocol::{ResourceKind, ResourceName, ResourceNameError, SchemaName};
use handfast_state_machine::REPEAT_WARNING;
use serde_json::json;

use super::database::{self, DatabaseArgs};
use super::odbc::{self, OdbcArgs};
use super::orphans::OrphanArgs;
use super::outbox::{self, OutboxArgs, Product};
use super::output::{print_done, print_list, print_note, print_report};
use super::{CommandError, Ended, Options, replay, terminal};

#[derive(Debug, clap::Subcommand)]
#[command(after_help = "\
Do not put a password in the URL. The server and its clients read it from HANDFAST_PASSWORD_<NAME> or PGPASSWORD \
(only for a database on the same host), or from ~/.pgpass. A database on another host needs a certificate that is \
valid for its name, unless the URL has another sslmode or ssl-mode.

Examples:
  handfast resource add ledger --sqlite ledger.db
  handfast resource add ledger --postgres postgres://app@127.0.0.1/shop --schema handfast
  handfast resource add shop --postgres postgres://app@127.0.0.1/shop --outbox public.handfast_outbox
  handfast resource add ledger --database odbc://app@shop
  handfast resource add stock --participant http://127.0.0.1:8000
  handfast resource test ledger")]
pub enum Action {
    /// Register a database or service, and create Handfast's tables in a database
    ///
    /// Run it again to give a resource a new address, also while transactions wait for that resource. To replace it by
    /// another database, remove it first.
    Add {
        /// Name of the resource
        #[arg(value_parser = resource_name)]
        name: ResourceName,
        #[command(flatten)]
        database: DatabaseArgs,
        /// URL of a gRPC service that implements ResourceManager, such as http://127.0.0.1:7000; for a cluster,
        /// a list such as https://alpha:1801,beta:1801
        #[arg(long, value_name = "URL", conflicts_with = "database_args")]
        #[arg(required_unless_present_any = ["database_args", "participant"])]
        service: Option<String>,
        /// URL of a service that takes part in two-phase commit over HTTP, such as http://127.0.0.1:8000/handfast
        #[arg(long, value_name = "URL", conflicts_with_all = ["database_args", "service"])]
        participant: Option<String>,
        /// Use two-phase commit instead of a marker row, at PostgreSQL with max_prepared_transactions above 0 or at
        /// MySQL
        #[arg(long, conflicts_with_all = ["sqlite", "service", "participant"])]
        two_phase: bool,
        /// Put Handfast's tables into this PostgreSQL schema, out of the reach of migration tools, and create it if
        /// needed [default: the user's default schema]
        #[arg(long, value_name = "NAME", conflicts_with_all = ["sqlite", "service", "participant"])]
        schema: Option<SchemaName>,
        #[command(flatten)]
        odbc: OdbcArgs,
        #[command(flatten)]
        outbox: OutboxArgs,
    },
    /// Recreate Handfast's tables after they were dropped, or move them to another PostgreSQL schema
    ///
    /// Applications can keep running. A transaction whose marker row may have been dropped stays in doubt until you
    /// resolve it.
    Repair {
        /// Name of the resource
        #[arg(value_parser = resource_name)]
        name: ResourceName,
        /// Move the tables to this PostgreSQL schema, and create it if needed
        #[arg(long, value_name = "NAME")]
        schema: Option<SchemaName>,
    },
    /// Print the SQL with which a DBA creates Handfast's tables in PostgreSQL or an ODBC database, and grants their use
    ///
    /// With --outbox, print the table whose rows the server sends, for the application's own migration.
    Sql {
        /// With --outbox: the resource whose product the SQL is for
        #[arg(value_parser = resource_name, requires = "outbox")]
        name: Option<ResourceName>,
        /// Print the outbox table
        #[arg(long, conflicts_with_all = ["dialect", "dialect_file", "schema"])]
        outbox: bool,
        /// With --outbox: the database product, so that no server is asked [default: that of NAME, or postgres]
        #[arg(long, requires = "outbox")]
        product: Option<Product>,
        /// The ODBC database's dialect
        #[arg(long, value_name = "NAME", value_parser = handfast_db_odbc::dialect_names())]
        #[arg(required_unless_present_any = ["dialect_file", "schema", "outbox"])]
        dialect: Option<String>,
        /// A dialect file of your own
        #[arg(long, value_name = "FILE", conflicts_with = "dialect")]
        dialect_file: Option<PathBuf>,
        /// The schema in PostgreSQL; run the output with: psql -v role=USER
        #[arg(long, value_name = "NAME", conflicts_with_all = ["dialect", "dialect_file"])]
        schema: Option<SchemaName>,
    },
    /// List all resources
    List,
    /// Check a resource's connection and configuration, and report any problems
    Test {
        /// Name of the resource
        #[arg(value_parser = resource_name)]
        name: ResourceName,
        /// Also repeat the qualification of an ODBC resource, which writes and deletes rows of Handfast's tables
        #[arg(long)]
        qualify: bool,
    },
    /// Repair the commits that a database has lost, by delivering their messages again from the journals
    ///
    /// It waits until the report is final, and prints how many messages of each queue were lost, found and missing. The
    /// consumers get them before the backlog, one at a time in the order of their commits, and nothing that they
    /// had sent is sent twice. The report ends once all have committed. The exit code is 1 if a message is missing or
    /// unknown, or if there are orphans, which it does not replay.
    ///
    /// The replay runs in the server, so you can interrupt and repeat the command. It needs an administrator.
    Replay {
        /// Name of the resource
        #[arg(value_parser = resource_name)]
        name: ResourceName,
        /// Only print the table
        #[arg(long)]
        dry_run: bool,
        /// End a running replay, whose remaining messages then follow the backlog
        #[arg(long, conflicts_with = "dry_run")]
        cancel: bool,
        /// Replay even if that may repeat work: at another database, or of commits that may be repaired or not lost
        #[arg(long, conflicts_with_all = ["dry_run", "cancel"])]
        force: bool,
    },
    /// List, deliver or discard the messages whose sender's commit is lost, and that no replay sends again
    ///
    /// An orphan may name a row that no longer exists. The server holds it, and the later messages of its key, until you
    /// decide. It needs an administrator.
    Orphans {
        /// Name of the resource
        #[arg(value_parser = resource_name)]
        name: ResourceName,
        #[command(flatten)]
        orphans: OrphanArgs,
    },
    /// End the report that a database has lost commits, after you have repaired its data or accepted the loss
    ///
    /// It is refused while messages that those commits sent are held, and warns of messages that have not been replayed.
    /// A replay stays possible afterwards.
    ConfirmLoss {
        /// Name of the resource
        #[arg(value_parser = resource_name)]
        name: ResourceName,
    },
    /// Remove a resource; fails if it has in-doubt transactions
    Remove {
        /// Name of the resource
        #[arg(value_parser = resource_name)]
        name: ResourceName,
    },
    /// Let this server recover transactions in a resource, confirming that no other server uses the resource under this
    /// server's identity
    ///
    /// After a restore, it says whether the database has commits that this server lacks. If so, it first says which
    /// queues have messages that can repeat, and asks for confirmation.
    Adopt {
        /// Name of the resource
        #[arg(value_parser = resource_name)]
        name: ResourceName,
        /// Fail and change nothing unless this server has every commit of that database
        #[arg(long)]
        if_complete: bool,
        /// Adopt without asking, even if messages can repeat
        #[arg(long, conflicts_with = "if_complete")]
        force: bool,
    },
}

fn resource_name(text: &str) -> Result<ResourceName, ResourceNameError> {
    ResourceName::new(text)
}

impl Action {
    pub async fn run(self, options: &Options) -> Result<Ended, CommandError> {
        if let Action::Sql { name, outbox, product, dialect, dialect_file, schema } = &self {
            let statements = match outbox {
                true => vec![outbox::create_sql(options, name.as_ref(), *product).await?],
                false => setup_sql(schema.as_ref(), dialect.as_deref(), dialect_file.as_deref())?,
            };
            return print_sql(options, &statements);
        }
        let (handfast, output) = (options.connect().await?, options.output);
        let done = |name: &ResourceName, action: &'static str| {
            let changed = ResourceChanged { resource: name.as_str(), action };
            print_done(output, &changed, &format!("resource {name} {action}"))
        };
        match self {
            Action::Add { name, database, service, participant, two_phase, schema, odbc, outbox } => {
                let (kind, address, is_file) = match database.named()? {
                    Some(named) => (database::kind(&named, two_phase)?, named.address, named.database.is_file()),
                    None => match participant {
                        Some(url) => (ResourceKind::Participant, url, false),
                        None => (ResourceKind::Service, service.unwrap_or_default(), false),
                    },
                };
                let (address, dialect) = odbc.apply(kind, address)?;
                let replaced = confirm(&handfast, &name, &address, is_file).await?;
                let new = NewResource::new(name.as_str(), kind, address);
                let new = schema.iter().map(SchemaName::as_str).fold(new, NewResource::schema);
                let new = outbox.apply(dialect.into_iter().fold(new, NewResource::dialect));
                let notes = explain_wait(&handfast, handfast.add_resource(new)).await?;
                replaced.iter().for_each(|replaced| print_note(replaced));
                done(&name, "added")?;
                notes.iter().for_each(|note| print_note(&format!("note: {note}")));
            }
            Action::Repair { name, schema } => {
                let notes = handfast.repair_resource(name.as_str(), schema.as_ref().map(SchemaName::as_str)).await?;
                done(&name, "repaired")?;
                notes.iter().for_each(|note| print_note(&format!("note: {note}")));
            }
            Action::List => {
                let views = handfast.resources().await?.into_iter();
                let records = Vec::from_iter(views.map(|view| outbox::listed(view, output)));
                print_list(output, &records, &["name", "kind", "address", "attached", "in_doubt", "problem"])?;
            }
            Action::Sql { .. } => unreachable!("it needs no server"),
            Action::Test { name, qualify } => {
                let findings = match qualify {
                    true => handfast.qualify_resource(name.as_str()).await?,
                    false => handfast.test_resource(name.as_str()).await?,
                };
                return print_findings(options, findings);
            }
            Action::Replay { name, cancel: true, .. } => return replay::cancel(&handfast, output, &name).await,
            Action::Replay { name, dry_run, force, .. } => {
                return replay::run(&handfast, output, &name, dry_run, force).await;
            }
            Action::Orphans { name, orphans } => return orphans.run(&handfast, output, &name).await,
            Action::ConfirmLoss { name } => {
                let warnings = handfast.confirm_loss(name.as_str()).await?;
                let confirmed = LossConfirmed::new(name.as_str(), &warnings);
                print_done(output, &confirmed, &format!("loss at resource {name} confirmed"))?;
                warnings.iter().for_each(|warning| print_note(&format!("warning: {warning}")));
            }
            Action::Remove { name } => {
                handfast.remove_resource(name.as_str()).await?;
                done(&name, "removed")?;
            }
            Action::Adopt { name, if_complete, force } => {
                let verdict = explain_wait(&handfast, adopt(&handfast, &name, if_complete, force)).await?;
                let changed = ResourceChanged { resource: name.as_str(), action: "adopted" };
                print_done(output, &changed, &format!("resource {name} adopted{verdict}"))?;
                let views = handfast.resources().await.unwrap_or_default();
                if let Some(view) = views.iter().find(|view| view.resource.name == name && !view.problem.is_empty()) {
                    print_note(&format!("note: {}", view.problem));
                }
            }
        }
        Ok(Ended::Done)
    }
}

/// Awaits a change, and says so if the server holds it back for a standby, as a promoted one may for ever.
async fn explain_wait<T>(handfast: &Handfast, change: impl Future<Output = T>) -> T {
    let explain = async {
        loop {
            tokio::time::sleep(Duration::from_secs(2)).await;
            let gauges = handfast.status().await.unwrap_or_default();
            if gauges.iter().any(|gauge| gauge.name == "standby_wait_seconds" && gauge.value > 0) {
                print_note("note: the server waits for a standby; add one, or restart it without --wait-for-standby");
                return std::future::pending().await;
            }
        }
    };
    tokio::select! { result = change => result, never = explain => never }
}

/// Returns the end of the result's sentence. After a refusal, the resource's problem has the current verdict.
async fn adopt(
    handfast: &Handfast,
    name: &ResourceName,
    if_complete: bool,
    force: bool,
) -> Result<&'static str, CommandError> {
    match handfast.adopt_resource_if_complete(name.as_str()).await {
        Ok(()) => return Ok("; it has no commit that this server lacks"),
        Err(error) if if_complete => return Err(error.into()),
        Err(_) => confirm_repeats(handfast, name, force).await?,
    }
    handfast.adopt_resource(name.as_str()).await?;
    Ok("")
}

/// Warns before the adoption, because waiting consumers resume at once.
async fn confirm_repeats(handfast: &Handfast, name: &ResourceName, force: bool) -> Result<(), CommandError> {
    let warning = match handfast.resources().await {
        Ok(views) => {
            let view = views.iter().find(|view| view.resource.name == *name);
            // The first sentence only recommends the adoption.
            let parts = view.and_then(|view| view.problem.split_once(&format!("resource adopt {name}. ")));
            let Some((_, warning)) = parts else { return Ok(()) };
            warning.to_owned()
        }
        // The permission to adopt does not include the permission to list.
        Err(error) => format!("{REPEAT_WARNING}, because their queues cannot be checked: {error}"),
    };
    print_note(&format!("warning: {warning}"));
    if force || !warning.contains(REPEAT_WARNING) || terminal::confirm(&format!("Adopt {name} now?"), "--force")? {
        return Ok(());
    }
    Err(CommandError::NotAdopted { name: name.clone() })
}

fn setup_sql(
    schema: Option<&SchemaName>,
    dialect: Option<&str>,
    file: Option<&Path>,
) -> Result<Vec<String>, CommandError> {
    match schema {
        Some(schema) => databases::of(ResourceKind::PostgresMarker)
            .and_then(|postgres| postgres.setup_sql(schema))
            .ok_or(CommandError::UnknownDatabase),
        None => odbc::setup_sql(dialect, file),
    }
}

fn print_sql(options: &Options, statements: &[String]) -> Result<Ended, CommandError> {
    let lines: Vec<String> = statements.iter().map(|statement| format!("{statement};")).collect();
    print_report(options.output, &json!({ "sql": statements }), &lines.join("\n"))?;
    Ok(Ended::Done)
}

/// Asks before a resource is replaced or a database file is created, because the name or the path may be mistyped. The
/// server creates the file, and reports it. Without a terminal, the result says what is replaced.
async fn confirm(
    handfast: &Handfast,
    name: &ResourceName,
    address: &str,
    is_file: bool,
) -> Result<Option<String>, CommandError> {
    let mut replaced = None;
    let registered = handfast.resources().await?.into_iter().map(|view| view.resource);
    let old = registered.into_iter().find(|resource| resource.name == *name);
    if let Some(old) = old.filter(|old| old.address != address_to_register(address, Some(&old.address))) {
        let taken = format!("resource {name} is registered as {}", old.address);
        match terminal::is_interactive() {
            true => confirm_add(name, &format!("{taken}. Replace it with {address}?"))?,
            false => replaced = Some(format!("{taken}; replacing it with {address}")),
        }
    }
    let is_missing = is_file && !Path::new(address).exists();
    if is_missing {
        confirm_add(name, &format!("{address} does not exist. Create an empty database?"))?;
    }
    Ok(replaced)
}

fn confirm_add(name: &ResourceName, question: &str) -> Result<(), CommandError> {
    if terminal::declines(question)? { Err(CommandError::NotAdded { name: name.clone() }) } else { Ok(()) }
}

/// The exit code is 1 if a check has failed.
pub fn print_findings(options: &Options, findings: Vec<Finding>) -> Result<Ended, CommandError> {
    let records: Vec<FindingRecord> = findings.into_iter().map(FindingRecord::from).collect();
    print_list(options.output, &records, &["ok", "what", "remedy"])?;
    Ok(if records.iter().all(|finding| finding.ok) { Ended::Done } else { Ended::Unsound })
}
