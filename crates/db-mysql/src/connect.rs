//! Connects to the server in an address. A password is sent only to the address that it was configured for (S13).

use std::error::Error as _;
use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use handfast_db::{
    DriverPanic, NoUser, PasswordFileIgnored, SecretFileError, Secrets, catch_panic, in_parentheses, is_local,
    open_first_of,
};
use handfast_protocol::{PasswordPolicy, ResourceName};
use handfast_tls::Connector;
use handfast_tls::database::{DatabaseTls, TlsSettingError};
use mysql_async::prelude::Queryable;
use mysql_async::{Conn, DriverError, Error, Opts, OptsBuilder};
use tokio::net::lookup_host;
use tokio::time::{Instant, timeout_at};

use crate::address::{AddressRefused, MysqlAddress};
use crate::option_file;
use crate::password::{Login, PasswordLookup, find};
use crate::protection::{Mode, Protection};
use crate::relay::{Greeted, KEEPALIVE, RelayError};

#[derive(Debug, thiserror::Error)]
pub enum ConnectError {
    #[error(transparent)]
    Address(#[from] AddressRefused),
    #[error(transparent)]
    Tls(#[from] TlsSettingError),
    #[error(transparent)]
    SecretFile(#[from] SecretFileError),
    #[error(transparent)]
    NoUser(#[from] NoUser),
    #[error("{0}; check that the user has a supported authentication plugin")]
    Panic(#[from] DriverPanic),
    #[error("{server} did not respond within {within:?}")]
    TimedOut { server: String, within: Duration },
    #[error("{}{}", mysql_text(cause), hint(cause, *is_local, resource, ignored.as_ref()))]
    Mysql { cause: Error, is_local: bool, resource: ResourceName, ignored: Option<PasswordFileIgnored> },
}

/// Access denied for a user.
const DENIED: u16 = 1045;

fn hint(cause: &Error, is_local: bool, resource: &ResourceName, ignored: Option<&PasswordFileIgnored>) -> String {
    match cause {
        Error::Server(db_error) if db_error.code == DENIED => {}
        Error::Driver(DriverError::UnknownAuthPlugin { .. } | DriverError::CleartextPluginDisabled) => {
            return "; use the authentication plugin mysql_native_password, caching_sha2_password or ed25519 for this \
                 user; sha256_password needs TLS"
                .to_owned();
        }
        _ => return String::new(),
    }
    if !is_local {
        return "; a password for a remote host needs TLS to be required in the address, and a secret file or a section \
             with this host in ~/.my.cnf"
            .to_owned();
    }
    let (variable, ignored) = (Secrets::variable_of(resource), in_parentheses(ignored));
    format!("; a password comes from a secret file, {variable}, MYSQL_PWD or ~/.my.cnf{ignored}")
}

/// Connects, and no more: nothing is set and nothing is checked.
pub async fn connect(
    address: &MysqlAddress,
    resource: &ResourceName,
    passwords: PasswordPolicy,
    secrets: &Secrets,
    within: Duration,
) -> Result<Conn, ConnectError> {
    catch_panic(Box::pin(open(address, resource, passwords, secrets, within))).await?
}

async fn open(
    address: &MysqlAddress,
    resource: &ResourceName,
    passwords: PasswordPolicy,
    secrets: &Secrets,
    within: Duration,
) -> Result<Conn, ConnectError> {
    let (end, socket) = (Instant::now() + within, address.socket());
    let server = host_and_port((address.host(), address.port()));
    let timed_out = |_| ConnectError::TimedOut { server: server.clone(), within };
    let failed =
        |cause, is_local, ignored| ConnectError::Mysql { cause, is_local, resource: resource.clone(), ignored };
    // Resolve the name only once, so that the password is sent to the addresses that were checked.
    let addresses: Vec<SocketAddr> = match socket {
        Some(_) => Vec::new(),
        None => match timeout_at(end, lookup_host(&server)).await.map_err(timed_out)? {
            Ok(found) => found.collect(),
            Err(error) => return Err(failed(error.into(), false, None)),
        },
    };
    let is_local = socket.is_some() || !addresses.is_empty() && addresses.iter().all(is_local);
    let (host, port) = (address.host(), address.port());
    // A socket has no TLS, whatever the options are.
    let protection = match socket {
        Some(_) => Protection { mode: Mode::Disabled, tls: DatabaseTls::default() },
        None => {
            let options = address.tls.with_files(&option_file::read_all(secrets), resource, host, port);
            options.protection().map_err(AddressRefused::from)?
        }
    };
    let logins_of = |url: &str| url.parse::<MysqlAddress>().iter().map(|filed| filed.login(&filed.user)).collect();
    let filed = secrets.filed_login(resource, &address.user, |user| vec![address.login(user)], logins_of).await?;
    let (user, filed) = filed.map_or_else(|| (address.user.clone(), None), |filed| (filed.user, Some(filed.password)));
    if user.is_empty() {
        return Err(NoUser(resource.clone()).into());
    }
    let login = Login { resource, user: &user, host, port, is_local, has_tls: protection.mode == Mode::Required };
    let PasswordLookup { password, ignored } = find(secrets, login, filed).await;
    let password = password.map(|password| String::from_utf8_lossy(password.as_bytes()).into_owned());
    // The crate would otherwise leave this address for a socket that the server names.
    let opts = OptsBuilder::from_opts(address.opts.clone()).prefer_socket(false).tcp_keepalive(Some(KEEPALIVE));
    let opts = opts.user(Some(user)).pass(password);
    let connected = match socket {
        Some(socket) => timeout_at(end, Conn::new(opts.socket(Some(socket)))).await.map_err(timed_out)?,
        None => {
            let connector = protection.tls.connector()?;
            let is_trusted = is_local || protection.tls.verification.is_some() || passwords < PasswordPolicy::Verified;
            let network = Network { opts: opts.into(), host, connector, protection, is_trusted };
            open_first_of(&addresses, end, |at, _| network.open(at)).await
        }
    };
    connected.map_err(|cause| failed(cause, is_local, ignored))
}

/// The login at a server on the network.
struct Network<'a> {
    opts: Opts,
    /// The certificate has this name, and the connection is made to one of its addresses.
    host: &'a str,
    connector: Connector,
    protection: Protection,
    /// Whether the server may have the password itself: it is local, verified, or exempt from S47.
    is_trusted: bool,
}

impl Network<'_> {
    async fn open(&self, at: SocketAddr) -> Result<Conn, Error> {
        let mode = &self.protection.mode;
        if *mode == Mode::Disabled {
            return self.open_plain(at).await;
        }
        let greeted = Greeted::connect(at).await?;
        if *mode == Mode::Required && !greeted.offers_tls() && !greeted.is_refused() {
            let text = "the server offers no TLS, which is required by ssl-mode, ssl-ca or another option in the address or \
                 my.cnf; give the server a certificate, or end the address with ?ssl-mode=DISABLED";
            return Err(io::Error::other(text).into());
        }
        let session = greeted.offers_tls().then_some((&self.connector, self.host));
        match greeted.log_in(&self.opts, session, self.is_trusted).await {
            Ok(conn) if session.is_some() => return Ok(conn),
            // Without TLS the relay only costs time. The login was finished because a server blocks hosts that break many off.
            Ok(conn) => conn.disconnect().await?,
            Err(RelayError::Handshake(error)) => {
                let remedy = "to connect without it, end the address with ?ssl-mode=DISABLED";
                return Err(io::Error::other(format!("TLS failed: {error}; {remedy}")).into());
            }
            Err(RelayError::Other(error)) => return Err(error),
        }
        self.open_plain(at).await
    }

    async fn open_plain(&self, at: SocketAddr) -> Result<Conn, Error> {
        let opts = OptsBuilder::from_opts(self.opts.clone()).ip_or_hostname(at.ip().to_string()).tcp_port(at.port());
        Conn::new(opts.resolved_ips(Some([at.ip()]))).await
    }
}

fn host_and_port((host, port): (&str, u16)) -> String {
    if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
}

/// Formats the server's error message, or the cause of a lost connection.
pub fn mysql_text(error: &Error) -> String {
    match error {
        Error::Server(db_error) => db_error.to_string(),
        error => error.source().map_or_else(|| error.to_string(), ToString::to_string),
    }
}

pub async fn is_mariadb(conn: &mut Conn) -> Result<bool, Error> {
    let version: Option<String> = conn.query_first("SELECT VERSION()").await?;
    Ok(version.is_some_and(|version| version.contains("MariaDB")))
}

/// Whether this is a node of Galera, or of Group Replication with several primaries.
pub async fn is_multi_primary(conn: &mut Conn) -> Result<bool, Error> {
    let find = "SHOW GLOBAL VARIABLES WHERE Variable_name = 'wsrep_on' AND Value = 'ON' \
                OR Variable_name = 'group_replication_single_primary_mode' AND Value = 'OFF'";
    Ok(conn.query_first::<(String, String), _>(find).await?.is_some())
}
