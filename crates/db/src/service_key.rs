//! Looks up the API key with which a coordinator, or one of its clients, authenticates to another queue manager. Keys
//! come from the same sources as database passwords, so operators manage only one kind of secret.

use std::path::PathBuf;

use handfast_protocol::{ResourceName, ServerList, pgpass};

use crate::addresses::is_local_host;
use crate::secrets::{Password, PasswordElsewhere, PasswordWithheld, Secrets, read_password_file};

/// The file that libpq reads if `PGPASSFILE` is not set.
const PASSWORD_FILE: &str = ".pgpass";

/// The third and the fourth field of a line in the password file, which may also be `*`.
const DATABASE: &str = "handfast";
const USER: &str = "handfast";

/// Returns the key in the secret file, `HANDFAST_PASSWORD_<NAME>` for a local server, or the password file entry for the
/// server's address (S13). `None` is not an error, because the server may not require a key.
///
/// The key of a list goes to each of its addresses. So all of them must be local, or all must have an entry with that key.
pub async fn service_key(
    secrets: &Secrets,
    resource: &ResourceName,
    address: &str,
) -> Result<Option<Password>, PasswordWithheld> {
    let wanted = logins(address);
    if !wanted.is_empty()
        && let Some(filed) =
            secrets.filed_login(resource, "", |_| wanted.clone(), |url| logins(&without_user(url))).await?
    {
        return Ok(Some(filed.password));
    }
    let servers = servers(address);
    let variable = Secrets::variable_of(resource);
    let set = secrets.password_in(&variable);
    if set.is_some() && !servers.is_empty() && servers.iter().all(|(host, _)| is_local_host(host)) {
        return Ok(set);
    }
    let text = match password_file(secrets) {
        Some(path) => read_password_file(path).await,
        None => Ok(None),
    };
    let (text, ignored) = text.map_or_else(|ignored| (None, Some(ignored)), |text| (text, None));
    let keys = keys(&text.unwrap_or_default(), &servers);
    match keys.first() {
        Some(Some(key)) if keys.iter().all(|other| other.as_ref() == Some(key)) => Ok(Some(Password::new(key.clone()))),
        _ if set.is_some() => {
            let hosts: Vec<&str> = servers.iter().map(|(host, _)| host.as_str()).collect();
            Err(PasswordElsewhere { variable, host: hosts.join(" and "), ignored }.into())
        }
        _ => Ok(None),
    }
}

impl Secrets {
    /// Explains why [`crate::service_key`] found no key, for a server that requires one.
    pub async fn missing_key_text(&self, address: &str) -> String {
        let file = password_file(self).unwrap_or_else(|| PathBuf::from("~").join(PASSWORD_FILE));
        let text = match read_password_file(file.clone()).await {
            Ok(text) => text.unwrap_or_default(),
            Err(ignored) => return ignored.to_string(),
        };
        let (servers, file) = (servers(address), file.display());
        let missing = servers.iter().zip(keys(&text, &servers)).filter(|(_, key)| key.is_none());
        let line = |(host, port): &(String, u16)| format!("{}:{port}:{DATABASE}:{USER}:KEY", host.replace(':', "\\:"));
        match missing.map(|(server, _)| line(server)).collect::<Vec<_>>().as_slice() {
            [] => format!("give all addresses of the list the same key in {file}"),
            [line] => format!("add the line {line} to {file}, with mode 0600"),
            lines => format!("add the lines {} to {file}, with mode 0600", lines.join(" and ")),
        }
    }
}

/// The host and port of each server. A malformed list has none; connecting to it reports the mistake.
fn servers(address: &str) -> Vec<(String, u16)> {
    let Ok(list) = address.parse::<ServerList>() else { return Vec::new() };
    list.urls().iter().map(|url| host_and_port(url)).map(|(host, port)| (host.to_owned(), port)).collect()
}

/// The scheme, host and port of each server, by which a secret file is matched.
fn logins(address: &str) -> Vec<String> {
    let scheme = address.split_once("://").map_or("http", |(scheme, _)| scheme);
    let login = |(host, port): (String, u16)| format!("{scheme}://{}:{port}", host.to_ascii_lowercase());
    servers(address).into_iter().map(login).collect()
}

/// The key itself names its user.
fn without_user(url: &str) -> String {
    let parts = url.split_once("://").zip(url.rsplit_once('@'));
    parts.map(|((scheme, _), (_, place))| format!("{scheme}://{place}")).unwrap_or_default()
}

/// The entry of each server in the password file.
fn keys(text: &str, servers: &[(String, u16)]) -> Vec<Option<String>> {
    servers.iter().map(|(host, port)| pgpass::lookup(text, host, *port, DATABASE, USER)).collect()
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

    #[tokio::test]
    async fn s13_a_secret_file_comes_first_and_must_have_each_address() {
        let directory = tempfile::tempdir().unwrap();
        let file = tempfile::NamedTempFile::new_in(&directory).unwrap();
        std::fs::write(&file, "https://:hfk_1@A:1,127.0.0.1:1#sha256:00\n").unwrap();
        file.persist(directory.path().join("north")).unwrap();
        let variables = [("HANDFAST_PASSWORD_NORTH", "hfk_2".into()), ("HANDFAST_SECRETS", directory.path().into())];
        let secrets = Secrets::given(variables.map(|(name, value): (&str, OsString)| (name.to_owned(), value)));
        let key = async |list: &str| service_key(&secrets, &ResourceName::new("north").unwrap(), list).await;
        for list in ["https://a:1", "https://127.0.0.1:1,a:1#sha256:11"] {
            assert_eq!(key(list).await, Ok(Some(Password::new("hfk_1".to_owned()))), "{list}");
        }
        for list in ["http://127.0.0.1:1", "https://a:2", "https://a:1,b:1"] {
            let refused = key(list).await.unwrap_err().to_string();
            assert!(refused.contains("it is for https://a:1 and https://127.0.0.1:1, and north"), "{refused}");
        }
    }

    #[cfg(unix)]
    #[tokio::test]
    async fn s13_the_key_of_a_list_is_allowed_for_each_of_its_addresses() {
        // A temporary file has mode 0600.
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, "a:1:*:*:hfk_1\nb:1:*:*:hfk_1\nc:1:*:*:hfk_2\n").unwrap();
        let variables = [("HANDFAST_PASSWORD_NORTH", OsString::from("hfk_3")), ("PGPASSFILE", file.path().into())];
        let secrets = Secrets::given(variables.map(|(name, value)| (name.to_owned(), value)));
        let key = async |name: &str, list: &str| service_key(&secrets, &ResourceName::new(name).unwrap(), list).await;
        let some = |key: &str| Ok(Some(Password::new(key.to_owned())));

        assert_eq!(key("south", "https://a:1,b:1").await, some("hfk_1"));
        for (list, remedy) in [
            ("https://a:1,d:1", "add the line d:1:handfast:handfast:KEY to"),
            ("https://d:1,a:1,a:2", "add the lines d:1:handfast:handfast:KEY and a:2:handfast:handfast:KEY to"),
            ("https://a:1,c:1", "the same key"),
        ] {
            assert_eq!(key("south", list).await, Ok(None), "{list}");
            let text = secrets.missing_key_text(list).await;
            assert!(text.contains(remedy), "{text}");
        }
        assert_eq!(key("north", "http://127.0.0.1:1,[::1]:1").await, some("hfk_3"));
        assert!(key("north", "https://127.0.0.1:1,a:1").await.is_err());
    }
}
