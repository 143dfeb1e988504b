//! `handfast serve`: runs a server until it receives a stop signal. `handfast-coordinator serve` shares this code.

use std::io::Write;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use handfast_alerts::limits::REPORT_INTERVAL_SECONDS;
use handfast_protocol::limits::BODY_BYTES_MAX;
use handfast_protocol::{RemoteName, UserName};
use handfast_protocol::{duration_text, parse_byte_count, parse_duration};
use handfast_replica::ELECTION_TIMEOUTS;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use sd_notify::NotifyState;
use tokio::runtime::Builder;
use tracing::Level;

use super::log::{self, LogFormat};
use super::outbound_proxy::ProxyArgs;
use super::remote::remote_name;
use super::stop_signal::stop_signal;
use super::{CommandError, Ended, Options, environment, finish};
use crate::server::{
    HostName, MemberAddress, MemberList, PublicAddress, RESERVE_BYTES_MIN, ReportQueue, Role, ServeOptions, Server,
    ServerBuilder, TrustedGroup,
};

#[derive(Debug, clap::Args)]
#[command(after_help = "\
When the server is ready, it prints \"listening on http://HOST:PORT\" to standard output. Logs go to standard error \
and are filtered by RUST_LOG. SIGTERM and SIGINT trigger a graceful shutdown. /health and /metrics are served on the \
same port.

On a non-loopback address the server uses TLS and rejects clients until you create a user with `handfast user add \
NAME`.

Each flag can also be set with the environment variable shown next to it. Flags take precedence, and empty variables \
are ignored.

Examples:
  handfast serve
  handfast serve --listen 0.0.0.0:1801 --advertise queue.example.org
  handfast serve --listen 0.0.0.0:1801 --join 'https://alpha:1801#sha256:...'
  handfast serve --listen 0.0.0.0:1801 --cluster alpha:1801,beta:1801,gamma:1801 --cluster-secret-file secret
  handfast serve --data /var/lib/handfast --listen 127.0.0.1:1801 --log-format json
  HANDFAST_DATA=/var/lib/handfast handfast serve")]
pub struct Args {
    /// Data directory, created if missing [default: $XDG_DATA_HOME/handfast or ~/.local/share/handfast]
    #[arg(long, env = "HANDFAST_DATA", value_name = "DIR")]
    data: Option<PathBuf>,
    /// Address to listen on; port 0 selects a free port
    #[arg(long, env = "HANDFAST_LISTEN", value_name = "ADDRESS", default_value = "127.0.0.1:1801")]
    listen: SocketAddr,
    /// Maximum size of a message body, up to 64MiB
    #[arg(long, env = "HANDFAST_MAX_BODY", value_name = "SIZE", default_value = "4MiB", value_parser = body_bytes)]
    max_body: u64,
    /// Maximum total size of the messages in all queues; at the limit, sends are rejected but receives continue
    /// [default: no limit]
    #[arg(long, env = "HANDFAST_MAX_STORED", value_name = "SIZE", value_parser = stored_bytes)]
    max_stored: Option<u64>,
    /// Name that identifies this queue manager to remotes; persists across restarts [default: the host name]
    #[arg(long, env = "HANDFAST_NAME", value_name = "NAME", value_parser = remote_name)]
    name: Option<RemoteName>,
    /// Apply this file of definitions, once after each change; see `handfast definitions`
    #[arg(long, env = "HANDFAST_DEFINITIONS", value_name = "FILE")]
    definitions: Option<PathBuf>,
    /// Send summaries for the console's page Machines to this queue of a central server: handfast-reports@NAME
    #[arg(long, env = "HANDFAST_REPORT_TO", value_name = "QUEUE")]
    report_to: Option<ReportQueue>,
    /// Time between two summaries, from 1s to 1h; a machine counts as silent after four times as long
    #[arg(long, env = "HANDFAST_REPORT_EVERY", value_name = "TIME", default_value = "30s")]
    #[arg(value_parser = report_interval)]
    report_every: Duration,
    /// Let test fixtures delete all queues and resources, and skip delays
    #[arg(long, env = "HANDFAST_FOR_TESTS")]
    for_tests: bool,
    #[command(flatten)]
    common: Common,
}

/// The options shared with `handfast-coordinator serve`.
#[derive(Debug, clap::Args)]
pub struct Common {
    /// Minimum free disk space; below it, new work is rejected, but messages can still be received and transactions
    /// completed
    #[arg(long, env = "HANDFAST_RESERVE", value_name = "SIZE", default_value = "512MiB", value_parser = reserve_bytes)]
    pub reserve: u64,
    /// Additional host name that clients may use for this server, such as a tunnel's; repeat the flag or separate names
    /// with commas. localhost, the host's own name and all IP addresses are always accepted
    #[arg(long = "host-name", env = "HANDFAST_HOST_NAME", value_name = "NAME", value_delimiter = ',')]
    pub host_names: Vec<HostName>,
    /// Host name or IP address at which remote clients reach this server, with the port if it differs from the
    /// listening port
    #[arg(long, env = "HANDFAST_ADVERTISE", value_name = "HOST[:PORT]")]
    pub advertise: Option<PublicAddress>,
    /// TLS certificate and its intermediate certificates, in PEM or DER [default: a certificate issued by the built-in
    /// CA]
    #[arg(long, env = "HANDFAST_CERTIFICATE", value_name = "FILE", requires = "certificate_key")]
    pub certificate: Option<PathBuf>,
    /// Unencrypted private key for --certificate; both files are reloaded when they change
    #[arg(long, env = "HANDFAST_CERTIFICATE_KEY", value_name = "FILE", requires = "certificate")]
    pub certificate_key: Option<PathBuf>,
    /// Let administrators export the private key of the built-in CA, with `handfast backup --with-ca`
    #[arg(long, env = "HANDFAST_ALLOW_CA_EXPORT")]
    pub allow_ca_export: bool,
    /// CA certificates for verifying client certificates, in PEM or DER; see `handfast user certificate`
    #[arg(long, env = "HANDFAST_CLIENT_CA", value_name = "FILE")]
    pub client_ca: Option<PathBuf>,
    /// File with a token for an identity provider that refuses anonymous discovery, such as Kubernetes; it is sent only
    /// to its own issuer, and to the URL of that issuer's keys
    #[arg(long, env = "HANDFAST_DISCOVERY_TOKEN_FILE", value_name = "FILE")]
    pub discovery_token_file: Option<PathBuf>,
    /// Create this administrator if there are no users yet, and write its key to first-user.key in the data directory
    #[arg(long, env = "HANDFAST_FIRST_USER", value_name = "NAME", value_parser = UserName::new)]
    pub first_user: Option<UserName>,
    /// Read the key for --first-user from this file, such as a Docker secret, instead of generating one
    #[arg(long, env = "HANDFAST_FIRST_USER_KEY", value_name = "FILE", requires = "first_user")]
    pub first_user_key: Option<PathBuf>,
    /// Additional Unix socket to listen on; anyone who can open it is an administrator
    #[arg(long, env = "HANDFAST_SOCKET", value_name = "FILE")]
    pub socket: Option<PathBuf>,
    /// Unix group whose members have full access on loopback without a key, while the server has no users; repeat the
    /// flag or separate names with commas
    #[arg(long = "trusted-group", env = "HANDFAST_TRUSTED_GROUP", value_name = "GROUP", value_delimiter = ',')]
    pub trusted_groups: Vec<TrustedGroup>,
    /// Form a cluster with the servers at these addresses, which include this one; all need the same list
    #[arg(long, env = "HANDFAST_CLUSTER", value_name = "HOST:PORT,...")]
    #[arg(requires = "cluster_secret_file", conflicts_with = "join")]
    pub cluster: Option<MemberList>,
    /// File with the secret that the servers of --cluster share, at least 32 bytes
    #[arg(long, env = "HANDFAST_CLUSTER_SECRET_FILE", value_name = "FILE", requires = "cluster")]
    pub cluster_secret_file: Option<PathBuf>,
    /// Join the cluster at this URL or list of addresses, with an empty data directory and an administrator's key in
    /// HANDFAST_KEY; has no effect on later starts
    #[arg(long, env = "HANDFAST_JOIN", value_name = "ADDRESS")]
    pub join: Option<String>,
    /// With --join: the member whose place this server takes
    #[arg(long, env = "HANDFAST_REPLACE", value_name = "NAME", requires = "join", value_parser = member_name)]
    pub replace: Option<RemoteName>,
    /// With --join: keep a copy of all data for another site, but never vote or lead
    #[arg(long, env = "HANDFAST_STANDBY", requires_if("true", "join"))]
    pub standby: bool,
    /// Make each commit wait until a standby has synced it, for at most this time, such as 2s, or `forever` [default:
    /// commits do not wait]
    #[arg(long, env = "HANDFAST_WAIT_FOR_STANDBY", value_name = "TIME", value_parser = standby_limit)]
    pub wait_for_standby: Option<Duration>,
    /// Name of this server as a member of a cluster; it cannot be changed once the cluster exists [default: the host
    /// name]
    #[arg(long, env = "HANDFAST_MEMBER_NAME", value_name = "NAME", value_parser = member_name)]
    pub member_name: Option<RemoteName>,
    /// Address at which the other members reach this one [default: the host and port of this server's URL]
    #[arg(long, env = "HANDFAST_MEMBER_ADDRESS", value_name = "HOST:PORT")]
    pub member_address: Option<MemberAddress>,
    /// How long a follower waits for a silent leader before it votes for another; raise it on all members if they are
    /// more than 10 ms apart
    #[arg(long, env = "HANDFAST_ELECTION_TIMEOUT", value_name = "TIME", default_value = "600ms", value_parser = election_timeout)]
    pub election_timeout: Duration,
    #[command(flatten)]
    pub proxy: ProxyArgs,
    /// Log format
    #[arg(long, env = "HANDFAST_LOG_FORMAT", value_enum, value_name = "FORMAT", default_value_t = LogFormat::Text)]
    pub log_format: LogFormat,
}

fn member_name(text: &str) -> Result<RemoteName, &'static str> {
    RemoteName::new(text).map_err(|_| "the name of a member is 1 to 48 of the characters a-z 0-9 - _")
}

pub(super) fn election_timeout(text: &str) -> Result<Duration, String> {
    let timeout = parse_duration(text).map_err(|error| error.to_string())?;
    let [shortest, longest] = [ELECTION_TIMEOUTS.start(), ELECTION_TIMEOUTS.end()].map(|limit| duration_text(*limit));
    ELECTION_TIMEOUTS.contains(&timeout).then_some(timeout).ok_or(format!("must be from {shortest} to {longest}"))
}

fn standby_limit(text: &str) -> Result<Duration, String> {
    match parse_duration(text) {
        _ if text == "forever" => Ok(Duration::MAX),
        Ok(Duration::ZERO) => Err("must be more than zero; omit the flag if commits are not to wait".to_owned()),
        limit => limit.map_err(|error| format!("{error}, or write: forever")),
    }
}

fn report_interval(text: &str) -> Result<Duration, String> {
    let interval = parse_duration(text).map_err(|error| error.to_string())?;
    let is_valid = interval.subsec_nanos() == 0 && REPORT_INTERVAL_SECONDS.contains(&interval.as_secs());
    is_valid.then_some(interval).ok_or_else(|| "must be whole seconds, from 1s to 1h".to_owned())
}

fn body_bytes(text: &str) -> Result<u64, String> {
    let bytes = parse_byte_count(text).map_err(|error| error.to_string())?;
    if bytes == 0 {
        return Err("must be at least one byte".to_owned());
    }
    if bytes > BODY_BYTES_MAX as u64 {
        return Err(format!("must be at most {}MiB", BODY_BYTES_MAX >> 20));
    }
    Ok(bytes)
}

fn stored_bytes(text: &str) -> Result<u64, String> {
    match parse_byte_count(text).map_err(|error| error.to_string())? {
        0 => Err("must be at least one byte".to_owned()),
        bytes => Ok(bytes),
    }
}

/// Parses `--reserve`, which must cover what the log and a store flush may still write (P18).
fn reserve_bytes(text: &str) -> Result<u64, String> {
    let bytes = parse_byte_count(text).map_err(|error| error.to_string())?;
    if bytes < RESERVE_BYTES_MIN {
        return Err(format!(
            "must be at least {}MiB, which the log and the store need to keep working",
            RESERVE_BYTES_MIN >> 20
        ));
    }
    Ok(bytes)
}

impl Common {
    fn onto(self, builder: ServerBuilder) -> ServerBuilder {
        let mut builder = builder.host_names(self.host_names).election_timeout(self.election_timeout);
        builder = builder.allow_ca_export(self.allow_ca_export);
        builder = self.discovery_token_file.into_iter().fold(builder, ServerBuilder::discovery_token_file);
        builder = self.wait_for_standby.into_iter().fold(builder, ServerBuilder::wait_for_standby);
        builder = self.member_name.into_iter().fold(builder, ServerBuilder::member_name);
        builder = self.member_address.into_iter().fold(builder, ServerBuilder::member_address);
        if let Some((members, secret_file)) = self.cluster.zip(self.cluster_secret_file) {
            builder = builder.cluster(members, secret_file);
        }
        if let Some(address) = self.join {
            let join = if self.standby { ServerBuilder::join_as_standby } else { ServerBuilder::join };
            builder = join(builder, address, self.replace);
        }
        if let Some(address) = self.advertise {
            builder = builder.advertise(address);
        }
        if let (Some(certificate), Some(key)) = (self.certificate, self.certificate_key) {
            builder = builder.certificate(certificate, key);
        }
        if let Some(file) = self.client_ca {
            builder = builder.client_authority(file);
        }
        if let Some(name) = self.first_user {
            builder = builder.first_user(name, self.first_user_key);
        }
        builder = builder.trusted_groups(self.trusted_groups);
        match self.socket {
            Some(path) => builder.socket(path),
            None => builder,
        }
    }
}

impl Args {
    pub fn run(self, _options: &Options) -> Result<Ended, CommandError> {
        let data = data_directory(self.data, "handfast")?;
        let (role, reserve) = (Role::QueueManager, self.common.reserve);
        let max_body = usize::try_from(self.max_body).unwrap_or(BODY_BYTES_MAX);
        let builder = self.max_stored.map_or_else(Server::builder, |bytes| Server::builder().max_stored(bytes));
        let builder = self.name.into_iter().fold(builder, ServerBuilder::name);
        let builder = self.definitions.into_iter().fold(builder, ServerBuilder::definitions).for_tests(self.for_tests);
        let builder = match self.report_to {
            Some(queue) => builder.report_to(queue, self.report_every),
            None => builder,
        };
        serve(builder, ServeOptions { role, data, listen: self.listen, max_body, reserve }, self.common)
    }
}

/// Serves until a signal asks for a clean stop, and then ends the process. Returns only if the setup fails.
pub fn serve(builder: ServerBuilder, options: ServeOptions, common: Common) -> Result<Ended, CommandError> {
    log::start(Level::INFO, common.log_format);
    for name in environment::unknown_variables()? {
        tracing::warn!("ignoring unknown environment variable {name}");
    }
    let builder = common.proxy.proxy()?.into_iter().fold(builder, ServerBuilder::outbound_proxy);
    raise_open_files();
    let stopped = stop_signal().map_err(CommandError::Process)?;
    let runtime = Builder::new_multi_thread().worker_threads(workers()).enable_all().build();
    let result = runtime.map_err(CommandError::Process)?.block_on(serve_until(stopped, common.onto(builder), options));
    // After a failure, or a signal during startup, other threads may still use the store. `_exit` skips RocksDB's static
    // destructors, which would make those threads abort the process with another exit status.
    signal_hook::low_level::exit(finish(result).into())
}

/// Uses half of the processors for sessions, and leaves the rest to the core, log and store threads. With one worker
/// per processor, each message would pass through more threads than can run at once.
fn workers() -> usize {
    std::thread::available_parallelism().map_or(1, |processors| processors.get().div_ceil(2))
}

async fn serve_until(
    stopped: impl Future<Output = ()>,
    builder: ServerBuilder,
    options: ServeOptions,
) -> Result<Ended, CommandError> {
    tokio::pin!(stopped);
    let server = tokio::select! {
        started = builder.start(options) => started?,
        // No client has been served yet, and the data on disk is consistent.
        () = &mut stopped => return Ok(Ended::Done),
    };
    announce(&server);
    let stopped = async {
        stopped.await;
        notify_systemd(&[NotifyState::Stopping]);
    };
    server.run(stopped).await?;
    Ok(Ended::Done)
}

/// Prints the listening address, and where the first user's key is. The server keeps running if standard output is closed.
fn announce(server: &Server) {
    let lines = announcement(server);
    notify_systemd(&[NotifyState::Ready, NotifyState::Status(&lines[0])]);
    let mut out = std::io::stdout();
    let printed = lines.iter().try_for_each(|line| writeln!(out, "{line}")).and_then(|()| out.flush());
    if let Err(error) = printed {
        tracing::warn!(address = %server.address(), %error, "listening, but cannot write to standard output");
    }
}

fn announcement(server: &Server) -> Vec<String> {
    let address = server.address();
    let is_loopback = address.ip().is_loopback();
    let mut lines = vec![match server.url().split_once('#') {
        _ if is_loopback => format!("listening on http://{address}"),
        Some((url, fingerprint)) => format!("listening on {url}  (built-in CA, {fingerprint})"),
        None => format!("listening on {}", server.url()),
    }];
    match server.first_key_file() {
        Some(file) => {
            lines.push(format!("the first user's key is in {}; copy it, and delete the file", file.display()))
        }
        None if !is_loopback && !server.is_member() && !server.has_users() => {
            lines.push("no users yet; create one with: handfast user add NAME".to_owned());
        }
        None => {}
    }
    lines
}

/// Does nothing if the server was not started by systemd, or not with `Type=notify`.
fn notify_systemd(states: &[NotifyState<'_>]) {
    if let Err(error) = sd_notify::notify(states) {
        tracing::warn!(%error, "cannot notify systemd");
    }
}

/// Raises the limit of open files to the hard limit, because connections and the store's files need more than the usual
/// 1,024.
fn raise_open_files() {
    let Rlimit { current, maximum } = getrlimit(Resource::Nofile);
    if current != maximum
        && let Err(error) = setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum })
    {
        tracing::warn!(%error, "cannot raise the open file limit");
    }
}

/// Returns the given directory, or the directory `name` in the user's data directory.
pub fn data_directory(given: Option<PathBuf>, name: &str) -> Result<PathBuf, CommandError> {
    match given {
        Some(data) => Ok(data),
        None => Ok(users_data().ok_or(CommandError::NoDataDirectory)?.join(name)),
    }
}

fn users_data() -> Option<PathBuf> {
    let absolute = |name| std::env::var_os(name).map(PathBuf::from).filter(|path| path.is_absolute());
    absolute("XDG_DATA_HOME").or_else(|| Some(absolute("HOME")?.join(".local/share")))
}
