//! `handfast serve`: a server in this process, until it is told to stop. `handfast-coordinator serve` runs one as well.

use std::io::Write;
use std::net::SocketAddr;
use std::path::PathBuf;

use handfast_protocol::limits::BODY_BYTES_MAX;
use handfast_protocol::parse_byte_count;
use handfast_protocol::{RemoteName, RemoteNameError, UserName};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use sd_notify::NotifyState;
use tokio::runtime::Builder;
use tracing::Level;

use super::log::{self, LogFormat};
use super::stop_signal::stop_signal;
use super::{CommandError, Ended, Options, environment};
use crate::server::{HostName, PublicAddress, RESERVE_BYTES_MIN, Role, ServeOptions, Server, ServerBuilder};

#[derive(Debug, clap::Args)]
#[command(after_help = "\
When it is ready it prints \"listening on http://HOST:PORT\" on standard output; its log goes to standard error, filtered \
by RUST_LOG. SIGTERM and SIGINT stop it cleanly. /health and /metrics are on the same port.

On an address beyond loopback it speaks TLS, and lets nobody in until there is a user: handfast user add NAME.

A flag can also come from the environment, by the name that stands behind it. The flag wins. An empty variable counts as not set.

Examples:
  handfast serve
  handfast serve --listen 0.0.0.0:1801 --advertise queue.example.org
  handfast serve --data /var/lib/handfast --listen 127.0.0.1:1801 --log-format json
  HANDFAST_DATA=/var/lib/handfast handfast serve")]
pub struct Args {
    /// The directory for all data; created if it does not exist [default: $XDG_DATA_HOME/handfast or
    /// ~/.local/share/handfast]
    #[arg(long, env = "HANDFAST_DATA", value_name = "DIR")]
    data: Option<PathBuf>,
    /// The address to listen on; port 0 means any free port
    #[arg(long, env = "HANDFAST_LISTEN", value_name = "ADDRESS", default_value = "127.0.0.1:1801")]
    listen: SocketAddr,
    /// The largest body of a message, up to 64MiB
    #[arg(long, env = "HANDFAST_MAX_BODY", value_name = "SIZE", default_value = "4MiB", value_parser = body_bytes)]
    max_body: u64,
    /// Refuse messages when those of all queues together have this size; what is there can be received [default: no limit]
    #[arg(long, env = "HANDFAST_MAX_STORED", value_name = "SIZE", value_parser = stored_bytes)]
    max_stored: Option<u64>,
    /// The name of this queue manager for others; it is kept [default: the name of this machine]
    #[arg(long, env = "HANDFAST_NAME", value_name = "NAME", value_parser = remote_name)]
    name: Option<RemoteName>,
    #[command(flatten)]
    common: Common,
}

fn remote_name(text: &str) -> Result<RemoteName, RemoteNameError> {
    RemoteName::new(text)
}

/// The options that `handfast-coordinator serve` has too.
#[derive(Debug, clap::Args)]
pub struct Common {
    /// Free disk space below which nothing new is taken; what is there can be received and ended
    #[arg(long, env = "HANDFAST_RESERVE", value_name = "SIZE", default_value = "512MiB", value_parser = reserve_bytes)]
    pub reserve: u64,
    /// Another name by which clients may address this server, such as that of a tunnel; once for each name, or with commas
    /// between them. Localhost, this machine's name and all IP addresses are known
    #[arg(long = "host-name", env = "HANDFAST_HOST_NAME", value_name = "NAME", value_delimiter = ',')]
    pub host_names: Vec<HostName>,
    /// The name or IP address by which clients on other machines reach this server, with a port if it is another one
    #[arg(long, env = "HANDFAST_ADVERTISE", value_name = "HOST[:PORT]")]
    pub advertise: Option<PublicAddress>,
    /// A certificate in PEM or DER, with those between it and its authority; the server makes its own otherwise
    #[arg(long, env = "HANDFAST_CERTIFICATE", value_name = "FILE", requires = "certificate_key")]
    pub certificate: Option<PathBuf>,
    /// The key of that certificate, without a passphrase; both files are read again when they change
    #[arg(long, env = "HANDFAST_CERTIFICATE_KEY", value_name = "FILE", requires = "certificate")]
    pub certificate_key: Option<PathBuf>,
    /// The authorities that sign the certificates of clients, in PEM or DER; see: handfast user certificate
    #[arg(long, env = "HANDFAST_CLIENT_CA", value_name = "FILE")]
    pub client_ca: Option<PathBuf>,
    /// The administrator to add if there is no user yet; the key is printed once
    #[arg(long, env = "HANDFAST_FIRST_USER", value_name = "NAME", value_parser = UserName::new)]
    pub first_user: Option<UserName>,
    /// A file with the key of that administrator, such as a secret of Docker; nothing is printed then
    #[arg(long, env = "HANDFAST_FIRST_USER_KEY", value_name = "FILE", requires = "first_user")]
    pub first_user_key: Option<PathBuf>,
    /// One more local socket; everybody who may open this file is an administrator
    #[arg(long, env = "HANDFAST_SOCKET", value_name = "FILE")]
    pub socket: Option<PathBuf>,
    /// The format of the log
    #[arg(long, env = "HANDFAST_LOG_FORMAT", value_enum, value_name = "FORMAT", default_value_t = LogFormat::Text)]
    pub log_format: LogFormat,
}

fn body_bytes(text: &str) -> Result<u64, String> {
    let bytes = parse_byte_count(text).map_err(|error| error.to_string())?;
    if bytes == 0 {
        return Err("at least one byte".to_owned());
    }
    if bytes > BODY_BYTES_MAX as u64 {
        return Err(format!("at most {}MiB", BODY_BYTES_MAX >> 20));
    }
    Ok(bytes)
}

fn stored_bytes(text: &str) -> Result<u64, String> {
    match parse_byte_count(text).map_err(|error| error.to_string())? {
        0 => Err("at least one byte".to_owned()),
        bytes => Ok(bytes),
    }
}

/// The reserve. It must be at least as much as the log and a flush of the store may still need (P18).
fn reserve_bytes(text: &str) -> Result<u64, String> {
    let bytes = parse_byte_count(text).map_err(|error| error.to_string())?;
    if bytes < RESERVE_BYTES_MIN {
        return Err(format!("at least {}MiB: the log and the store need them to go on", RESERVE_BYTES_MIN >> 20));
    }
    Ok(bytes)
}

impl Common {
    fn onto(self, builder: ServerBuilder) -> ServerBuilder {
        let mut builder = builder.host_names(self.host_names);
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
        serve(builder, ServeOptions { role, data, listen: self.listen, max_body, reserve }, self.common)
    }
}

/// Serves until a signal asks for a clean stop.
pub fn serve(builder: ServerBuilder, options: ServeOptions, common: Common) -> Result<Ended, CommandError> {
    log::start(Level::INFO, common.log_format);
    for name in environment::names_without_effect()? {
        tracing::warn!("{name} is unknown and has no effect");
    }
    raise_open_files();
    let stopped = stop_signal().map_err(CommandError::Process)?;
    let runtime = Builder::new_multi_thread().worker_threads(workers()).enable_all().build();
    runtime.map_err(CommandError::Process)?.block_on(serve_until(stopped, common.onto(builder), options))
}

/// Half of the processors carry sessions. The core thread, the log's thread and the store's have the others; with as
/// many workers as processors, every message would pass through more threads than can run at a time.
fn workers() -> usize {
    std::thread::available_parallelism().map_or(1, |processors| processors.get().div_ceil(2))
}

async fn serve_until(
    stopped: impl Future<Output = ()>,
    builder: ServerBuilder,
    options: ServeOptions,
) -> Result<Ended, CommandError> {
    tokio::pin!(stopped);
    let mut server = tokio::select! {
        started = builder.start(options) => started?,
        // Nobody has been served yet, and the data on disk is as after any other stop.
        () = &mut stopped => return Ok(Ended::Done),
    };
    announce(&mut server);
    let stopped = async {
        stopped.await;
        tell_systemd(&[NotifyState::Stopping]);
    };
    server.run(stopped).await?;
    Ok(Ended::Done)
}

/// Prints that the server is ready, and how the first user enters. If standard output is gone, the server runs all the same.
fn announce(server: &mut Server) {
    let lines = announcement(server);
    tell_systemd(&[NotifyState::Ready, NotifyState::Status(&lines[0])]);
    let mut out = std::io::stdout();
    let told = lines.iter().try_for_each(|line| writeln!(out, "{line}")).and_then(|()| out.flush());
    if let Err(error) = told {
        tracing::warn!(address = %server.address(), %error, "listening; standard output cannot be written");
    }
}

fn announcement(server: &mut Server) -> Vec<String> {
    let address = server.address();
    let is_near = address.ip().is_loopback();
    let mut lines = vec![match server.url().split_once('#') {
        _ if is_near => format!("listening on http://{address}"),
        Some((url, fingerprint)) => format!("listening on {url}  (its own authority, {fingerprint})"),
        None => format!("listening on {}", server.url()),
    }];
    match server.take_first_key() {
        // The form of an environment, so that it can be copied as it is.
        Some(key) => lines.push(format!("HANDFAST_KEY={key}")),
        None if !is_near && !server.has_users() => {
            lines.push("nobody may enter yet: handfast user add NAME".to_owned());
        }
        None => {}
    }
    lines
}

/// Does nothing if the server was not started by systemd, or not with `Type=notify`.
fn tell_systemd(states: &[NotifyState<'_>]) {
    if let Err(error) = sd_notify::notify(states) {
        tracing::warn!(%error, "systemd cannot be told how the server is");
    }
}

/// Raises the limit of open files to the hard limit, because connections and the store's files need more than the usual
/// 1,024.
fn raise_open_files() {
    let Rlimit { current, maximum } = getrlimit(Resource::Nofile);
    if current != maximum
        && let Err(error) = setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum })
    {
        tracing::warn!(%error, "the limit of open files stays as it is");
    }
}

/// The given directory, or that of `program` in the user's data directory.
pub fn data_directory(given: Option<PathBuf>, program: &str) -> Result<PathBuf, CommandError> {
    match given {
        Some(data) => Ok(data),
        None => Ok(users_data().ok_or(CommandError::NoDataDirectory)?.join(program)),
    }
}

fn users_data() -> Option<PathBuf> {
    let absolute = |name| std::env::var_os(name).map(PathBuf::from).filter(|path| path.is_absolute());
    absolute("XDG_DATA_HOME").or_else(|| Some(absolute("HOME")?.join(".local/share")))
}
