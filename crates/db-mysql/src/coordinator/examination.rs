//! Examines a MariaDB or MySQL database for `resource add` and `resource test`. It changes nothing.

use handfast_db::limits::CALL_TIMEOUT;
use handfast_db::{Finding, Secrets, Target};
use mysql_async::Error;
use mysql_async::prelude::Queryable;
use tokio::time::timeout;

use super::engines::Engines;
use super::failure::{Failure, NO_TABLE};
use super::session::Session;
use crate::address::{AddressRefused, MysqlAddress};
use crate::connect::ConnectError;
use crate::limits::ENGINES_EXAMINED_FOR;
use crate::script;
use crate::tables::{Tables, quoted};
use crate::xa;

pub async fn examine(target: Target<'_>, secrets: &Secrets) -> Vec<Finding> {
    let mut findings = Vec::new();
    let looked = timeout(CALL_TIMEOUT, look(target, secrets, &mut findings)).await;
    if let Err(failure) = looked.unwrap_or(Err(Failure::TimedOut)) {
        let remedy = match &failure {
            Failure::Address(_) => "use a different address",
            Failure::NotConnected(
                ConnectError::Address(_) | ConnectError::Tls(_) | ConnectError::SecretFile(_) | ConnectError::NoUser(_),
            )
            | Failure::NoLocks(_)
            | Failure::NoRollback { .. } => "then try again",
            _ if findings.is_empty() => {
                "check that the server is running and listens on this host and port, and that this user may log in"
            }
            _ => "try again; if the error persists, see the server's log",
        };
        findings.push(Finding::bad(failure.to_string(), remedy));
    }
    findings
}

/// Older versions get no more fixes, and nothing here was tried with them.
const VERSIONS_MIN: [(&str, (u16, u16, u16)); 2] = [("MariaDB", (10, 6, 0)), ("MySQL", (8, 0, 30))];

/// The crash recovery of an older MySQL compares xids only up to their first zero byte. It takes two prepared branches
/// for one, and refuses to start.
const TWO_PHASE_MIN: (u16, u16, u16) = (8, 0, 33);

async fn look(target: Target<'_>, secrets: &Secrets, findings: &mut Vec<Finding>) -> Result<(), Failure> {
    let address: MysqlAddress = target.address().parse()?;
    if address.user.is_empty() && !target.kind().is_last_resource() {
        return Err(AddressRefused::TwoPhaseWithoutUser.into());
    }
    let mut session = Session::connect(&address, target.name(), target.passwords(), secrets).await?;
    let login: String = session.conn.query_first("SELECT USER()").await?.unwrap_or_default();
    let (host, database, (user, _)) = (address.host(), &address.database, login.rsplit_once('@').unwrap_or_default());
    let version: String = session.conn.query_first("SELECT VERSION()").await?.unwrap_or_default();
    let (product, oldest) = VERSIONS_MIN[usize::from(!version.contains("MariaDB"))];
    findings.push(Finding::good(format!("connected to {host}/{database} as user {user}, {product} {version}")));
    if session.conn.server_version() < oldest {
        let (major, minor, patch) = oldest;
        let what = format!("this {product} is older than {major}.{minor}.{patch}");
        findings.push(Finding::bad(what, "upgrade the database server"));
    }
    findings.push(Finding::good(match status(&mut session, "Ssl_version").await? {
        Some(version) if !version.is_empty() => format!("the connection is encrypted with {version}"),
        _ => "the connection is not encrypted".to_owned(),
    }));
    settings(&mut session, findings).await?;
    // Some clusters refuse named locks. This one ends with the session.
    session.conn.query_drop("SELECT GET_LOCK('handfast examination', 0)").await?;
    if product == "MySQL" {
        lock_waits(&mut session, findings).await?;
    }
    if !target.kind().is_last_resource() {
        if product == "MySQL" && session.conn.server_version() >= TWO_PHASE_MIN {
            two_phase(&mut session, findings).await?;
        } else {
            let risk = match product {
                "MySQL" => "may not recover its prepared branches after a crash",
                _ => "can lose the commit of a prepared branch",
            };
            let (major, minor, patch) = TWO_PHASE_MIN;
            findings.push(Finding::bad(
                format!("this {product} {risk}; two phases need MySQL {major}.{minor}.{patch} or later"),
                "add it without --two-phase; one such database can join a transaction",
            ));
        }
    }
    tables(&mut session, &address, target, findings).await?;
    Engines::default().check(&mut session, ENGINES_EXAMINED_FOR).await
}

async fn two_phase(session: &mut Session, findings: &mut Vec<Finding>) -> Result<(), Failure> {
    findings.push(Finding::when(
        session.conn.query_first(format!("SELECT {}", script::IS_DETACHED)).await? == Some(true),
        "any session can end a prepared branch",
        "xa_detach_on_prepare is off: Handfast cannot end a branch that a client has prepared",
        "run SET PERSIST xa_detach_on_prepare = ON",
    ));
    match xa::prepared(&mut session.conn).await {
        Ok(_) => findings.push(Finding::good("the user may list prepared branches")),
        Err(error) if xa::is_recover_denied(&error) => {
            let user = account(session).await?;
            let remedy = format!("run GRANT XA_RECOVER_ADMIN ON *.* TO {user}");
            findings.push(Finding::bad(format!("user {user} may not list prepared branches"), remedy));
        }
        Err(error) => return Err(error.into()),
    }
    Ok(())
}

async fn settings(session: &mut Session, findings: &mut Vec<Finding>) -> Result<(), Failure> {
    let sql = format!(
        "SELECT {}, {}, @@GLOBAL.innodb_flush_log_at_trx_commit, @@GLOBAL.sync_binlog",
        script::TAKES_WRITES,
        script::IS_FLUSHED
    );
    let found: Option<(bool, bool, u64, u64)> = session.conn.query_first(sql).await?;
    let (takes_writes, is_flushed, flush, sync_binlog) = found.unwrap_or_default();
    findings.push(Finding::when(
        takes_writes,
        "the database accepts writes",
        "read_only or innodb_read_only is on: the server does not accept writes",
        "use the address of the primary, which at Aurora is the cluster endpoint",
    ));
    if !session.has_redo_log().await? {
        let what = "the redo log is disabled: a crash can lose commits and damage the whole server";
        findings.push(Finding::bad(what, "run ALTER INSTANCE ENABLE INNODB REDO_LOG"));
        return Ok(());
    }
    let remedy = match flush {
        1 => "run SET GLOBAL sync_binlog = 1, and set it in the server's configuration",
        _ => "run SET GLOBAL innodb_flush_log_at_trx_commit = 1, and set it in the server's configuration",
    };
    findings.push(Finding::when(
        is_flushed,
        "each commit is flushed",
        format!(
            "a power failure can lose commits: innodb_flush_log_at_trx_commit is {flush}, sync_binlog is {sync_binlog}"
        ),
        remedy,
    ));
    Ok(())
}

/// `None` if this server has no such status variable.
async fn status(session: &mut Session, name: &str) -> Result<Option<String>, Failure> {
    let row: Option<(String, String)> = session.conn.query_first(format!("SHOW STATUS LIKE '{name}'")).await?;
    Ok(row.map(|(_, value)| value))
}

/// Checks whether row lock waits are visible. A trigger uses them to tell whether work that timed out was blocked
/// (P22).
async fn lock_waits(session: &mut Session, findings: &mut Vec<Finding>) -> Result<(), Failure> {
    if session.conn.query_drop("SELECT 1 FROM performance_schema.data_lock_waits LIMIT 0").await.is_err() {
        let user = account(session).await?;
        findings.push(Finding::noted(
            format!(
                "user {user} cannot see which session waits for a row lock: on a busy server, a slow message can \
                 block its trigger"
            ),
            format!("run GRANT SELECT ON performance_schema.data_lock_waits TO {user}"),
        ));
    }
    Ok(())
}

/// The error for a statement that the binary log cannot record at the requested isolation level.
const NOT_IN_BINARY_LOG: u16 = 1665;

/// The server refuses every write.
const READS_ONLY: [u16; 3] = [1036, 1290, 1836];

/// The account that the server has found for this user, as GRANT takes it.
async fn account(session: &mut Session) -> Result<String, Failure> {
    let account: String = session.conn.query_first("SELECT CURRENT_USER()").await?.unwrap_or_default();
    let (user, host) = account.rsplit_once('@').unwrap_or((&account, "%"));
    Ok(format!("'{user}'@'{host}'"))
}

/// The tables of a registered resource exist, this user may use them, and the id is the resource's. Those of an address that is to be
/// added may be missing: then this user has to make them.
async fn tables(
    session: &mut Session,
    address: &MysqlAddress,
    target: Target<'_>,
    findings: &mut Vec<Finding>,
) -> Result<(), Failure> {
    let registered = target.registered();
    let schema = registered.map_or_else(|| quoted(&address.database), |resource| resource.schema.clone());
    let tables = Tables::in_schema(&schema);
    let mut is_whole = true;
    for (table, trials) in tables.trials() {
        let mut refused = Vec::new();
        for (right, trial) in trials {
            match session.conn.query_drop(trial).await {
                Ok(()) => {}
                Err(Error::Server(db_error)) if db_error.code == NO_TABLE => {
                    is_whole = false;
                    if registered.is_some() {
                        findings.push(Finding::dropped(table, target.name()));
                    }
                    break;
                }
                Err(Error::Server(db_error)) if db_error.code == NOT_IN_BINARY_LOG => {
                    findings.push(Finding::bad(
                        db_error.to_string(),
                        "set binlog_format = ROW in the server's configuration",
                    ));
                    return Ok(());
                }
                // An earlier check has already reported this.
                Err(Error::Server(db_error)) if READS_ONLY.contains(&db_error.code) => return Ok(()),
                Err(Error::Server(_)) => refused.push(right),
                Err(error) => return Err(error.into()),
            }
        }
        if !refused.is_empty() {
            is_whole = false;
            let (user, rights) = (account(session).await?, refused.join(", "));
            findings.push(Finding::bad(
                format!("user {user} needs {rights} on table {table}"),
                format!("run GRANT {rights} ON {schema}.{table} TO {user}"),
            ));
        }
    }
    match registered {
        Some(resource) if is_whole => {
            let found = session.resource_id(&tables).await?;
            findings.push(Finding::when(
                found == Some(resource.id),
                "the database is the registered one",
                "the database is not the registered one, or is a fresh copy of it",
                "make the original database available at this address, or remove the resource and add it again",
            ));
        }
        _ => {}
    }
    Ok(())
}
