//! Looks up the password for a server without a secret file: `HANDFAST_PASSWORD_<NAME>`, then `PGPASSWORD`, then the first
//! matching line of the password file. That file is `PGPASSFILE` or `~/.pgpass`; on Windows the default is
//! `postgresql\pgpass.conf` in the user's application data directory.

use handfast_db::{Password, PasswordElsewhere, PasswordFileIgnored, Secrets, read_password_file};
use handfast_protocol::{ResourceName, pgpass};

/// The file that libpq reads if `PGPASSFILE` is not set.
const PASSWORD_FILE: &str = if cfg!(windows) { "postgresql/pgpass.conf" } else { ".pgpass" };

/// Looks up the password. A missing password is not an error, because the database may not require one.
pub async fn find(secrets: &Secrets, login: &Login<'_>) -> Result<Lookup, PasswordElsewhere> {
    let set = secrets.password_for(login.resource, "PGPASSWORD");
    if let Some((password, _)) = set.as_ref().filter(|_| login.may_use_variables) {
        return Ok(Lookup { password: Some(password.clone()), ignored: None });
    }
    let (password, ignored) = match password_file(secrets).await {
        Ok(text) => (text.and_then(|text| login.look_up(&text)), None),
        Err(ignored) => (None, Some(ignored)),
    };
    match set {
        Some((_, variable)) if password.is_none() => {
            Err(PasswordElsewhere { variable, host: login.hosts[0].clone(), ignored })
        }
        _ => Ok(Lookup { password, ignored }),
    }
}

async fn password_file(secrets: &Secrets) -> Result<Option<String>, PasswordFileIgnored> {
    match secrets.path_in("PGPASSFILE").or_else(|| Some(secrets.home()?.join(PASSWORD_FILE))) {
        Some(path) => read_password_file(path).await,
        None => Ok(None),
    }
}

/// The login that needs a password.
#[derive(Debug, Clone, Copy)]
pub struct Login<'a> {
    pub resource: &'a ResourceName,
    /// The server's names in order of preference. Never empty.
    pub hosts: &'a [String],
    pub port: u16,
    pub database: &'a str,
    pub user: &'a str,
    /// Whether the password may come from environment variables: the server is local, or the resource was registered
    /// before S13.
    pub may_use_variables: bool,
}

impl Login<'_> {
    fn look_up(&self, text: &str) -> Option<Password> {
        let of_host = |host: &String| pgpass::lookup(text, host, self.port, self.database, self.user);
        self.hosts.iter().find_map(of_host).map(Password::new)
    }
}

#[derive(Debug)]
pub struct Lookup {
    pub password: Option<Password>,
    pub ignored: Option<PasswordFileIgnored>,
}

#[cfg(test)]
mod tests {
    use std::ffi::OsString;
    use std::io::Write;

    use super::*;

    /// Returns the password that is sent, or the reason why none is. A variable holds a password, and with `in_file` so
    /// does the password file.
    async fn sent(may_use_variables: bool, in_file: bool) -> String {
        let mut file = tempfile::NamedTempFile::new().unwrap();
        writeln!(file, "{}:*:*:*:of the file", if in_file { "db.example" } else { "other" }).unwrap();
        let variables = [("PGPASSWORD", "of the variable".into()), ("PGPASSFILE", file.path().into())];
        let secrets = Secrets::given(variables.map(|(name, value): (&str, OsString)| (name.to_owned(), value)));
        let (resource, hosts) = (ResourceName::new("ledger").unwrap(), ["db.example".to_owned()]);
        let login =
            Login { resource: &resource, hosts: &hosts, port: 5432, database: "shop", user: "app", may_use_variables };
        match find(&secrets, &login).await {
            Ok(found) => String::from_utf8(found.password.unwrap().as_bytes().to_vec()).unwrap(),
            Err(error) => error.to_string(),
        }
    }

    #[tokio::test]
    async fn s13_a_password_from_a_variable_is_sent_only_to_local_servers() {
        assert_eq!(sent(true, true).await, "of the variable");
        assert_eq!(sent(false, true).await, "of the file");
        let refused = "the password in PGPASSWORD is only sent to local databases; add the password for db.example to the \
             password file";
        assert_eq!(sent(false, false).await, refused);
    }
}
