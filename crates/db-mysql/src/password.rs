//! Looks up the password for a local server: the secret file, `HANDFAST_PASSWORD_<NAME>`, `MYSQL_PWD`, then the
//! sections `[client_NAME]` and `[client]` of `~/.my.cnf`, where NAME is the resource name.
//!
//! A password is sent to a remote host only over TLS, and only from a file or section that names that host (S13).

use handfast_db::{Password, PasswordFileIgnored, Secrets, read_password_file};
use handfast_protocol::ResourceName;

use crate::option_file::{OWN_FILE, parse, value_of};

/// The server for which a password is looked up.
#[derive(Debug, Clone, Copy)]
pub struct Login<'a> {
    pub resource: &'a ResourceName,
    pub user: &'a str,
    pub host: &'a str,
    pub port: u16,
    pub is_local: bool,
    /// TLS is required. Merely preferred TLS does not count, because a man in the middle can disable it.
    pub has_tls: bool,
}

#[derive(Debug, Default)]
pub struct PasswordLookup {
    pub password: Option<Password>,
    pub ignored: Option<PasswordFileIgnored>,
}

/// Looks up the password. There may be none, because the database may not require one. `filed` is that of the
/// secret file.
pub async fn find(secrets: &Secrets, login: Login<'_>, filed: Option<Password>) -> PasswordLookup {
    if !login.is_local && !login.has_tls {
        return PasswordLookup::default();
    }
    let set = || secrets.password_for(login.resource, "MYSQL_PWD").filter(|_| login.is_local);
    if let Some(password) = filed.or_else(|| Some(set()?.0)) {
        return PasswordLookup { password: Some(password), ignored: None };
    }
    let text = match secrets.home() {
        Some(home) => read_password_file(home.join(OWN_FILE)).await,
        None => Ok(None),
    };
    match text {
        Ok(text) => PasswordLookup { password: text.and_then(|text| login.look_up(&text)), ignored: None },
        Err(ignored) => PasswordLookup { password: None, ignored: Some(ignored) },
    }
}

impl Login<'_> {
    fn look_up(&self, text: &str) -> Option<Password> {
        let entries = parse(text);
        [format!("client_{}", self.resource), "client".to_owned()].iter().find_map(|section| {
            let value = |name| value_of(&entries, section, name);
            let is_ours = value("user").is_none_or(|user| user == self.user)
                && value("host").map_or(self.is_local, |host| host.eq_ignore_ascii_case(self.host))
                && value("port").is_none_or(|port| port == self.port.to_string());
            value("password").filter(|_| is_ours).map(|password| Password::new(password.to_owned()))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FILE: &str = "# mine\n[client]\nuser=app\npassword = \"a#b\\\\c\" # secret\n[client_ledger]\nport=3307\n\
                        password=of\\sthe ledger\n[client_far]\nhost=db.example\n\
                        password=far away\n[mysqld]\npassword=no\n";

    fn found(resource: &str, host: &str, port: u16) -> Option<String> {
        let resource = ResourceName::new(resource).unwrap();
        let is_local = host == "127.0.0.1";
        let login = Login { resource: &resource, user: "app", host, port, is_local, has_tls: !is_local };
        let found = login.look_up(FILE);
        found.map(|found| String::from_utf8(found.as_bytes().to_vec()).unwrap())
    }

    #[test]
    fn the_section_of_the_resource_and_its_port_comes_first() {
        assert_eq!(found("shop", "127.0.0.1", 3306), Some("a#b\\c".to_owned()));
        assert_eq!(found("ledger", "127.0.0.1", 3307), Some("of the ledger".to_owned()));
        assert_eq!(found("ledger", "127.0.0.1", 3306), Some("a#b\\c".to_owned()));
    }

    #[test]
    fn s13_a_remote_host_gets_only_the_password_of_its_own_section() {
        assert_eq!(found("shop", "db.example", 3306), None);
        assert_eq!(found("far", "db.example", 3306), Some("far away".to_owned()));
        assert_eq!(found("far", "evil.example", 3306), None);
    }
}
