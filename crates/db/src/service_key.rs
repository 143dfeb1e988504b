//! Looks up the API key with which a coordinator, or one of its clients, authenticates to another queue manager. Keys
//! come from the same sources as database passwords, so operators manage only one kind of secret.

use std::path::PathBuf;

use handfast_protocol::{ResourceName, pgpass};

use crate::addresses::is_local_host;
use crate::secrets::{Password, PasswordElsewhere, Secrets, read_password_file};

/// The file that libpq reads if `PGPASSFILE` is not set.
const PASSWORD_FILE: &str = ".pgpass";

/// The third and the fourth field of a line in the password file, which may also be `*`.
const DATABASE: &str = "handfast";
const USER: &str = "handfast";

/// Returns `HANDFAST_PASSWORD_<NAME>` for a local server, and otherwise the password file entry for the server's
/// address (S13). `None` is not an error, because the server may not require a key.
pub async fn service_key(
    secrets: &Secrets,
    resource: &ResourceName,
    address: &str,
) -> Result<Option<Password>, PasswordElsewhere> {
    let (host, port) = host_and_port(address);
    let variable = Secrets::variable_of(resource);
    let set = secrets.password_in(&variable);
    if set.is_some() && is_local_host(host) {
        return Ok(set);
    }
    let text = match password_file(secrets) {
        Some(path) => read_password_file(path).await,
        None => Ok(None),
    };
    let (text, ignored) = text.map_or_else(|ignored| (None, Some(ignored)), |text| (text, None));
    match text.and_then(|text| pgpass::lookup(&text, host, port, DATABASE, USER)) {
        Some(key) => Ok(Some(Password::new(key))),
        None if set.is_some() => Err(PasswordElsewhere { variable, host: host.to_owned(), ignored }),
        None => Ok(None),
    }
}

impl Secrets {
    /// Explains why [`crate::service_key`] found no key, for a server that requires one.
    pub async fn missing_key_text(&self, address: &str) -> String {
        let (host, port) = host_and_port(address);
        let file = password_file(self).unwrap_or_else(|| PathBuf::from("~").join(PASSWORD_FILE));
        match read_password_file(file.clone()).await {
            Err(ignored) => ignored.to_string(),
            Ok(_) => {
                let host = host.replace(':', "\\:");
                format!("add the line {host}:{port}:{DATABASE}:{USER}:KEY to {}, with mode 0600", file.display())
            }
        }
    }
}

fn password_file(secrets: &Secrets) -> Option<PathBuf> {
    secrets.path_in("PGPASSFILE").or_else(|| Some(secrets.home()?.join(PASSWORD_FILE)))
}

/// The parts of `SCHEME://HOST:PORT`, which a path or a fingerprint may follow.
fn host_and_port(address: &str) -> (&str, u16) {
    let (scheme, rest) = address.split_once("://").unwrap_or(("http", address));
    let place = rest.split(['/', '#', '?']).next().unwrap_or_default();
    let (host, port) = place.rsplit_once(':').unwrap_or((place, ""));
    let usual = if scheme == "https" { 443 } else { 80 };
    (host.trim_matches(['[', ']']), port.parse().unwrap_or(usual))
}

#[cfg(test)]
mod tests {
    use std::ffi::OsString;

    use super::*;

    #[test]
    fn an_address_has_host_and_port() {
        for (address, expected) in [
            ("https://queue.example.org:1801#sha256:9f2c", ("queue.example.org", 1801)),
            ("http://[::1]:1802/", ("::1", 1802)),
            ("http://127.0.0.1", ("127.0.0.1", 80)),
            ("https://queue.example.org", ("queue.example.org", 443)),
        ] {
            assert_eq!(host_and_port(address), expected, "{address}");
        }
    }

    #[tokio::test]
    async fn s13_a_key_from_a_variable_is_sent_only_to_local_servers() {
        let variables = [("HANDFAST_PASSWORD_NORTH", "hfk_1"), ("PGPASSFILE", "/nowhere/at/all")];
        let secrets = Secrets::given(variables.map(|(name, value)| (name.to_owned(), OsString::from(value))));
        let north = ResourceName::new("north").unwrap();
        let here = service_key(&secrets, &north, "http://127.0.0.1:1801").await;
        assert_eq!(here, Ok(Some(Password::new("hfk_1".to_owned()))));
        let elsewhere = service_key(&secrets, &north, "https://north.example:1801").await.unwrap_err();
        assert!(
            elsewhere.to_string().contains("add the password for north.example to the password file"),
            "{elsewhere}"
        );
        let south = ResourceName::new("south").unwrap();
        assert_eq!(service_key(&secrets, &south, "https://south.example:1801").await, Ok(None));
    }
}
