//! The servers in an address, and the names under which a password file lists them.

use std::io;
use std::net::{IpAddr, SocketAddr};

use handfast_db::is_local;
use tokio::net::lookup_host;
use tokio_postgres::Config;
use tokio_postgres::config::{Host, SslMode};

use super::socket::Endpoint;

/// PostgreSQL's default port.
const PORT: u16 = 5432;

/// The default socket directories of upstream PostgreSQL and of the Linux distributions' builds.
const DEFAULT_SOCKET_DIRECTORIES: [&str; 3] = ["/tmp", "/var/run/postgresql", "/run/postgresql"];

#[derive(Debug, Clone)]
pub struct Server {
    host: Option<Host>,
    /// Given in the address, beside the host or in its place.
    ip: Option<IpAddr>,
    port: u16,
}

impl Server {
    /// In the order in which they are tried.
    pub fn all_of(config: &Config) -> Vec<Server> {
        let (hosts, ips, ports) = (config.get_hosts(), config.get_hostaddrs(), config.get_ports());
        let server = |at: usize| Server {
            host: hosts.get(at).cloned(),
            ip: ips.get(at).copied(),
            port: ports.get(at).or(ports.first()).copied().unwrap_or(PORT),
        };
        (0..hosts.len().max(ips.len())).map(server).collect()
    }

    pub fn is_unix_socket(&self) -> bool {
        #[cfg(unix)]
        return matches!(self.host, Some(Host::Unix(_)));
        #[cfg(not(unix))]
        return false;
    }

    pub fn port(&self) -> u16 {
        self.port
    }

    /// Returns the display name: a host name, an IP address or a socket directory.
    pub fn name(&self) -> String {
        match (&self.host, self.ip) {
            (Some(Host::Tcp(name)), _) => name.clone(),
            #[cfg(unix)]
            (Some(Host::Unix(directory)), _) => directory.display().to_string(),
            (None, Some(ip)) => ip.to_string(),
            (None, None) => String::new(),
        }
    }

    /// Returns the server's names in a password file, in order of preference. A socket matches its directory, and also
    /// `localhost` if that is a default directory. For resources registered before S13, every socket still matches
    /// `localhost`.
    pub fn names_in_password_file(&self, is_bound: bool) -> Vec<String> {
        let name = self.name();
        let is_localhost =
            self.is_unix_socket() && (!is_bound || DEFAULT_SOCKET_DIRECTORIES.contains(&name.trim_end_matches('/')));
        let ip = self.ip.map(|ip| ip.to_string()).filter(|ip| *ip != name);
        [Some(name), is_localhost.then(|| "localhost".to_owned()), ip].into_iter().flatten().collect()
    }

    /// The text by which a secret file is matched. It has `hostaddr`, because that decides where the password goes.
    pub fn login(&self, user: &str) -> String {
        let host = if self.is_unix_socket() { self.name() } else { self.name().to_ascii_lowercase() };
        let ip = self.ip.map(|ip| format!("?hostaddr={ip}")).unwrap_or_default();
        format!("postgres://{user}@{host}:{}{ip}", self.port)
    }

    /// The [`Server::login`] of each server in a URL.
    pub fn logins_of(url: &str) -> Vec<String> {
        let Ok(config) = super::config_of(url) else { return Vec::new() };
        Server::all_of(&config).iter().map(|server| server.login(config.get_user().unwrap_or_default())).collect()
    }

    /// Resolves the server's IP addresses. A Unix socket has none.
    pub async fn addresses(&self) -> io::Result<Vec<SocketAddr>> {
        match (&self.host, self.ip) {
            (_, Some(ip)) => Ok(vec![SocketAddr::new(ip, self.port)]),
            (Some(Host::Tcp(name)), None) => Ok(lookup_host((name.as_str(), self.port)).await?.collect()),
            _ => Ok(Vec::new()),
        }
    }

    /// The server at one of its [`Self::addresses`], or else its Unix socket.
    pub fn endpoint(&self, address: Option<SocketAddr>) -> Option<Endpoint> {
        match (address, &self.host) {
            (Some(address), _) => Some(Endpoint::Tcp(address)),
            #[cfg(unix)]
            (None, Some(Host::Unix(directory))) => {
                Some(Endpoint::Unix(directory.join(format!(".s.PGSQL.{}", self.port))))
            }
            (None, _) => None,
        }
    }

    /// The settings of `all` for this server alone, at one of its addresses. The password is left out.
    pub fn config(&self, all: &Config, address: Option<SocketAddr>) -> Config {
        let mut config = Config::new();
        config.ssl_mode(SslMode::Disable).port(self.port);
        match &self.host {
            Some(Host::Tcp(name)) => {
                config.host(name);
            }
            #[cfg(unix)]
            Some(Host::Unix(directory)) => {
                config.host_path(directory);
            }
            // The driver needs a host name for TLS.
            None => {
                config.host(self.name());
            }
        }
        if let Some(address) = address {
            config.hostaddr(address.ip());
        }
        if let Some(user) = all.get_user() {
            config.user(user);
        }
        if let Some(database) = all.get_dbname() {
            config.dbname(database);
        }
        if let Some(options) = all.get_options() {
            config.options(options);
        }
        if let Some(name) = all.get_application_name() {
            config.application_name(name);
        }
        if let Some(timeout) = all.get_tcp_user_timeout() {
            config.tcp_user_timeout(*timeout);
        }
        config.keepalives(all.get_keepalives()).keepalives_idle(all.get_keepalives_idle());
        if let Some(interval) = all.get_keepalives_interval() {
            config.keepalives_interval(interval);
        }
        if let Some(retries) = all.get_keepalives_retries() {
            config.keepalives_retries(retries);
        }
        config
    }
}

/// Returns the name of the first remote server in `config`.
pub async fn is_elsewhere(config: &Config) -> Option<String> {
    for server in Server::all_of(config) {
        let addresses = server.addresses().await.unwrap_or_default();
        if !server.is_unix_socket() && !addresses.iter().all(is_local) {
            return Some(server.name());
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_server_goes_by_the_names_that_psql_looks_for() {
        let table = [
            ("postgres://app@db/shop", vec![("db", 5432, "db", "db")]),
            ("postgres://app@a:1,b:2/shop", vec![("a", 1, "a", "a"), ("b", 2, "b", "b")]),
            ("postgres://app@%2Frun%2Fpg:7/shop", vec![("/run/pg", 7, "/run/pg", "/run/pg localhost")]),
            ("postgres://app@%2Ftmp/shop", vec![("/tmp", 5432, "/tmp localhost", "/tmp localhost")]),
            ("postgres://app@db/shop?hostaddr=10.0.0.7", vec![("db", 5432, "db 10.0.0.7", "db 10.0.0.7")]),
            ("postgres:///shop?user=app&hostaddr=10.0.0.7", vec![("10.0.0.7", 5432, "10.0.0.7", "10.0.0.7")]),
        ];
        for (address, expected) in table {
            let servers = Server::all_of(&address.parse().unwrap());
            let names = |server: &Server, is_bound| server.names_in_password_file(is_bound).join(" ");
            let found =
                servers.iter().map(|server| (server.name(), server.port, names(server, true), names(server, false)));
            let expected = expected.into_iter().map(|(a, b, c, d)| (a.to_owned(), b, c.to_owned(), d.to_owned()));
            assert!(found.clone().eq(expected), "{address}: {:?}", found.collect::<Vec<_>>());
        }
    }
}
