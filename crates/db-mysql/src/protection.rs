//! Interprets the TLS options in the address and the option files. Each option is either honoured or rejected by name,
//! never ignored.

use std::collections::BTreeMap;
use std::path::PathBuf;

use handfast_db::is_local_host;
use handfast_protocol::ResourceName;
use handfast_tls::database::{ClientIdentity, DatabaseTls, TlsVersion, Verification};

use crate::option_file::{Entry, value_of};

/// The sections that every client of MariaDB or MySQL reads.
const SECTIONS: [&str; 3] = ["client", "client-server", "client-mariadb"];

const MODES: [&str; 5] = ["DISABLED", "PREFERRED", "REQUIRED", "VERIFY_CA", "VERIFY_IDENTITY"];

/// The options that name files.
const FILES: [&str; 6] = ["ssl-ca", "ssl-capath", "ssl-crl", "ssl-crlpath", "ssl-cert", "ssl-key"];

/// The options that are on or off.
const SWITCHES: [&str; 2] = ["ssl", "ssl-verify-server-cert"];

/// The option for the key that encrypts passwords on connections without TLS. The driver always fetches this key from
/// the server, and cannot be configured with one.
const SERVER_KEY: &str = "server-public-key-path";

/// An option that cannot be honoured.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{option} {reason}")]
pub struct Unprotected {
    /// The option's name, and its file unless the option is in the address.
    pub option: String,
    pub reason: &'static str,
}

/// The options about protection, by their names.
#[derive(Debug, Clone, Default)]
pub struct TlsOptions(BTreeMap<String, Given>);

#[derive(Debug, Clone)]
struct Given {
    value: String,
    /// `None` for the address.
    file: Option<PathBuf>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Mode {
    Disabled,
    /// TLS if the server offers it.
    Preferred,
    Required,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Protection {
    pub mode: Mode,
    pub tls: DatabaseTls,
}

impl TlsOptions {
    /// Stores the option if it is a TLS or security option, and returns whether it is.
    pub fn set(&mut self, name: &str, value: Option<&str>, file: Option<PathBuf>) -> bool {
        let (name, value) = match name.split_once('-') {
            Some(("skip" | "disable", name)) => (name, "0"),
            Some(("enable", name)) => (name, "1"),
            _ => (name, value.unwrap_or("1")),
        };
        let is_ours = name.starts_with("ssl") || name.starts_with("tls") || name == SERVER_KEY;
        if is_ours {
            self.0.insert(name.to_owned(), Given { value: value.to_owned(), file });
        }
        is_ours
    }

    /// Adds the options of the files where the address has none. A section that names another host or port in its file does not count.
    pub fn with_files(
        &self,
        entries: &[(PathBuf, Entry)],
        resource: &ResourceName,
        host: &str,
        port: u16,
    ) -> TlsOptions {
        let is_for_server = |file: &PathBuf, section: &str| {
            let of_file = || entries.iter().filter(|(other, _)| other == file).map(|(_, entry)| entry);
            let value = |name| value_of(of_file(), section, name);
            let is_host = |named: &str| named.eq_ignore_ascii_case(host) || is_local_host(named) && is_local_host(host);
            value("host").is_none_or(is_host) && value("port").is_none_or(|named| named == port.to_string())
        };
        let mut options = TlsOptions::default();
        for sections in [&SECTIONS[..], &[&format!("client_{resource}")]] {
            for (file, entry) in entries {
                if sections.iter().any(|section| section.eq_ignore_ascii_case(&entry.section))
                    && is_for_server(file, &entry.section)
                {
                    options.set(&entry.name, entry.value.as_deref(), Some(file.clone()));
                }
            }
        }
        options.0.extend(self.0.clone());
        options
    }

    /// Refuses an option that no other option can make usable.
    pub fn check(&self) -> Result<(), Unprotected> {
        for (name, Given { value, .. }) in self.0.iter().filter(|(_, given)| !given.value.is_empty()) {
            let reason = match name.as_str() {
                "ssl-mode" if self.ssl_mode().is_none() => {
                    "has an invalid value; use DISABLED, PREFERRED, REQUIRED, VERIFY_CA or VERIFY_IDENTITY"
                }
                name if SWITCHES.contains(&name) && self.switch(name).is_none() => {
                    "has an invalid value; use ON or OFF"
                }
                "ssl-mode" | "tls-version" | SERVER_KEY => continue,
                name if FILES.contains(&name) || SWITCHES.contains(&name) => continue,
                "ssl-fips-mode" if value.eq_ignore_ascii_case("OFF") => continue,
                "ssl-cipher" | "tls-ciphersuites" => {
                    "is not supported; remove it, and restrict the ciphers on the server"
                }
                "sslmode" => "is not supported; use ssl-mode, such as ssl-mode=VERIFY_IDENTITY",
                _ => "is not supported; remove it, or give it an empty value in the address",
            };
            return Err(self.refused(name, reason));
        }
        self.only_version().map(drop)
    }

    pub fn protection(&self) -> Result<Protection, Unprotected> {
        self.check()?;
        let paths =
            |names: [&str; 2]| names.iter().filter_map(|name| self.get(name)).map(PathBuf::from).collect::<Vec<_>>();
        let (roots, revocation_lists) = (paths(["ssl-ca", "ssl-capath"]), paths(["ssl-crl", "ssl-crlpath"]));
        let verifies_name = self.switch("ssl-verify-server-cert") == Some(true);
        let mode = self.mode(verifies_name);
        if mode != Mode::Required && self.get(SERVER_KEY).is_some() {
            return Err(self.refused(SERVER_KEY, "is not supported; use ssl-mode=VERIFY_CA, which needs no such key"));
        }
        if mode == Mode::Disabled {
            return Ok(Protection { mode, tls: DatabaseTls::default() });
        }
        // Anyone can obtain a certificate from a CA that the system trusts, so such a certificate proves nothing
        // without a host name check.
        let checks_name = verifies_name
            || self.ssl_mode() == Some("VERIFY_IDENTITY")
            || self.ssl_mode() == Some("VERIFY_CA") && roots.is_empty();
        let verifies = checks_name || !roots.is_empty();
        if let Some(list) = ["ssl-crl", "ssl-crlpath"].iter().find(|list| !verifies && self.get(list).is_some()) {
            return Err(self.refused(list, "needs a root certificate; set ssl-ca"));
        }
        let verification = verifies.then_some(Verification { roots, revocation_lists, checks_name });
        // One file may hold both the certificate and the key.
        let (certificate, key) = (self.get("ssl-cert"), self.get("ssl-key"));
        let identity = certificate.or(key).zip(key.or(certificate));
        let identity =
            identity.map(|(certificate, key)| ClientIdentity { certificate: certificate.into(), key: key.into() });
        Ok(Protection { mode, tls: DatabaseTls { verification, identity, only_version: self.only_version()? } })
    }

    /// As in the standard clients, an option that names a file implies TLS unless the mode says otherwise.
    fn mode(&self, verifies_name: bool) -> Mode {
        let is_in_address = |name: &str| self.0.get(name).is_some_and(|given| given.file.is_none());
        let address_asks =
            FILES.iter().chain(&SWITCHES).any(|name| is_in_address(name) && self.switch(name) != Some(false));
        // An option file cannot disable what the address requires.
        let counts = |name: &str| is_in_address(name) || !address_asks;
        match self.ssl_mode() {
            Some("DISABLED") if counts("ssl-mode") => Mode::Disabled,
            Some("PREFERRED") if counts("ssl-mode") && !verifies_name && self.switch("ssl") != Some(true) => {
                Mode::Preferred
            }
            Some(_) => Mode::Required,
            None if self.switch("ssl") == Some(false) && counts("ssl") => Mode::Disabled,
            None if verifies_name || self.switch("ssl") == Some(true) => Mode::Required,
            None if FILES.iter().any(|name| self.get(name).is_some()) => Mode::Required,
            None => Mode::Preferred,
        }
    }

    fn only_version(&self) -> Result<Option<TlsVersion>, Unprotected> {
        let Some(list) = self.get("tls-version") else { return Ok(None) };
        let has = |version: &str| list.split(',').any(|listed| listed.trim().eq_ignore_ascii_case(version));
        match (has("TLSv1.2"), has("TLSv1.3")) {
            (true, true) => Ok(None),
            (true, false) => Ok(Some(TlsVersion::V1_2)),
            (false, true) => Ok(Some(TlsVersion::V1_3)),
            (false, false) => Err(self.refused("tls-version", "must allow TLSv1.2 or TLSv1.3")),
        }
    }

    /// An empty value selects the default.
    fn get(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(|given| given.value.as_str()).filter(|value| !value.is_empty())
    }

    fn ssl_mode(&self) -> Option<&'static str> {
        let given = self.get("ssl-mode")?;
        MODES.into_iter().find(|mode| mode.eq_ignore_ascii_case(given))
    }

    fn switch(&self, name: &str) -> Option<bool> {
        match self.get(name)?.to_ascii_lowercase().as_str() {
            "1" | "on" | "true" => Some(true),
            "0" | "off" | "false" => Some(false),
            _ => None,
        }
    }

    fn refused(&self, name: &str, reason: &'static str) -> Unprotected {
        let file = self.0.get(name).and_then(|given| given.file.as_ref());
        Unprotected {
            option: file.map_or_else(|| name.to_owned(), |file| format!("{name} in {}", file.display())),
            reason,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::address::MysqlAddress;
    use crate::option_file::parse;

    /// The mode, and whether the name is checked if the certificate is.
    fn asked(query: &str, file: &str) -> Result<(Mode, Option<bool>), String> {
        let address: MysqlAddress = format!("mysql://app@db/shop?{query}").parse().unwrap();
        let entries: Vec<_> = parse(file).into_iter().map(|entry| (PathBuf::from("my.cnf"), entry)).collect();
        let options = address.tls.with_files(&entries, &ResourceName::new("ledger").unwrap(), "db", 3306);
        let Protection { mode, tls } = options.protection().map_err(|refused| refused.option)?;
        Ok((mode, tls.verification.map(|verification| verification.checks_name)))
    }

    #[test]
    fn the_port_in_one_file_does_not_cancel_the_options_of_another() {
        let files = [("system.cnf", "[client]\nport=3306"), ("own.cnf", "[client]\nssl")];
        let of_file = |(file, text)| parse(text).into_iter().map(move |entry| (PathBuf::from(file), entry));
        let entries: Vec<_> = files.into_iter().flat_map(of_file).collect();
        let options = TlsOptions::default().with_files(&entries, &ResourceName::new("ledger").unwrap(), "db", 3307);
        assert_eq!(options.protection().unwrap().mode, Mode::Required);
    }

    #[test]
    fn an_option_is_honoured_or_refused_by_its_name() {
        use Mode::{Disabled, Preferred, Required};
        let table = [
            ("", "", Ok((Preferred, None))),
            ("ssl-mode=required", "", Ok((Required, None))),
            ("ssl-ca=/ca.pem", "", Ok((Required, Some(false)))),
            ("ssl-ca=/ca.pem", "[client]\nskip-ssl\nssl-mode=DISABLED", Ok((Required, Some(false)))),
            ("ssl-mode=VERIFY_CA", "", Ok((Required, Some(true)))),
            ("ssl-mode=VERIFY_CA", "[client]\nssl_ca=/ca.pem", Ok((Required, Some(false)))),
            ("ssl-mode=DISABLED", "[client]\nssl-mode=REQUIRED", Ok((Disabled, None))),
            ("", "[Client-MariaDB]\nloose-ssl-verify-server-cert # yes", Ok((Required, Some(true)))),
            ("", "[client_ledger]\nssl=0\n[client]\nssl", Ok((Disabled, None))),
            ("", "[client]\nuser=other\nssl", Ok((Required, None))),
            ("", "[client]\nhost=other\nssl\n[mysqld]\nssl-ca=/ca.pem", Ok((Preferred, None))),
            ("", "[client]\nssl-cipher=AES256-SHA", Err("ssl-cipher in my.cnf")),
            ("ssl-cipher=", "[client]\nssl-cipher=AES256-SHA", Ok((Preferred, None))),
            ("", "[client]\nssl-fp=00", Err("ssl-fp in my.cnf")),
            ("", "[client]\ntls-version=TLSv1.1", Err("tls-version in my.cnf")),
            ("", "[client]\nserver-public-key-path=/key.pem", Err("server-public-key-path in my.cnf")),
            ("ssl-crl=/crl.pem", "", Err("ssl-crl")),
        ];
        for (query, file, expected) in table {
            assert_eq!(asked(query, file), expected.map_err(str::to_owned), "{query} {file:?}");
        }
    }
}
