//! The server's TLS certificate. It is renewed or reloaded while the server runs, because an expired certificate would
//! lock out every client.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, SystemTime};

use handfast_tls::provider;
use rcgen::{CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, KeyPair, KeyUsagePurpose};
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;
use x509_cert::Certificate;
use x509_cert::der::oid::db::rfc4519::COMMON_NAME;
use x509_cert::der::{Decode, Encode};
use x509_cert::ext::pkix::SubjectAltName;
use x509_cert::ext::pkix::name::GeneralName;

use super::builtin_ca::{BuiltInCa, date};
use super::host_names::HostName;
use super::log_throttle::LogThrottle;
use super::pem_files;
use super::tls_error::TlsError;

const DAY: Duration = Duration::from_secs(24 * 3600);

/// The lifetime of a certificate from the built-in CA, and the remaining time at which it is renewed.
const LIFE: Duration = Duration::from_secs(365 * 24 * 3600);
const RENEWED_BEFORE: Duration = Duration::from_secs(30 * 24 * 3600);

/// The delay before files that failed to load are read again, even if they have not changed.
const RETRIED_AFTER: Duration = Duration::from_secs(1);

/// The maximum length of an X.509 common name.
const COMMON_NAME_BYTES_MAX: usize = 64;

pub enum Source {
    /// The built-in CA issues a certificate for these names at each start.
    BuiltInCa { authority: Box<BuiltInCa>, names: Vec<String> },
    /// The operator provides these files, and replaces them before the certificate expires.
    Files { certificate: PathBuf, key: PathBuf },
}

#[derive(derive_more::Debug)]
#[debug("Certificates(..)")]
pub struct Certificates {
    source: Source,
    current: Mutex<Current>,
    warnings: LogThrottle,
}

#[derive(Clone)]
struct Current {
    shown: Arc<CertifiedKey>,
    ends: SystemTime,
    /// The files as they were at the last attempt to read them.
    changed: [Option<FileVersion>; 2],
    /// The time of that attempt, if it failed.
    failed_at: Option<SystemTime>,
}

/// The inode, length and ctime of a file. Unlike mtime, ctime also changes with `chown` and `cp -p`.
type FileVersion = (u64, u64, i64, i64);

impl Certificates {
    pub fn new(source: Source) -> Result<Certificates, TlsError> {
        let current = source.read(SystemTime::now())?;
        Ok(Certificates { source, current: Mutex::new(current), warnings: LogThrottle::default() })
    }

    /// When the current certificate expires.
    pub fn ends(&self) -> SystemTime {
        self.at(SystemTime::now()).ends
    }

    /// The host names in the certificate: its alternative names, or without any its common name.
    pub fn names(&self) -> Vec<String> {
        let shown = self.at(SystemTime::now()).shown;
        let Some(Ok(certificate)) = shown.cert.first().map(|der| Certificate::from_der(der)) else { return Vec::new() };
        let dns = |name| match name {
            GeneralName::DnsName(name) => Some(name.to_string()),
            _ => None,
        };
        if let Ok(Some((_, SubjectAltName(names)))) = certificate.tbs_certificate.get() {
            return names.into_iter().filter_map(dns).collect();
        }
        let parts = certificate.tbs_certificate.subject.0.iter().flat_map(|part| part.0.iter());
        let common = parts.filter(|part| part.oid == COMMON_NAME);
        let common = common.filter_map(|part| String::from_utf8(part.value.value().to_vec()).ok());
        common.filter(|name| name.trim_start_matches("*.").parse::<HostName>().is_ok()).collect()
    }

    /// Returns the certificate to present at this time. If renewing or reloading fails, the previous one stays in use.
    fn at(&self, now: SystemTime) -> Current {
        let mut current = self.current.lock().unwrap_or_else(PoisonError::into_inner);
        if self.source.is_due(&current, now) {
            match self.source.read(now) {
                Ok(next) => *current = next,
                Err(error) => {
                    // Certificate and key are often replaced one after the other, so the update may be incomplete.
                    if self.warnings.pass(&error.to_string()).is_some() {
                        tracing::warn!(%error, "could not renew or reload the certificate; the old one stays in use");
                    }
                    (current.changed, current.failed_at) = (self.source.changed(), Some(now));
                }
            }
        }
        current.clone()
    }
}

impl ResolvesServerCert for Certificates {
    fn resolve(&self, _: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        Some(self.at(SystemTime::now()).shown)
    }
}

impl Source {
    fn is_due(&self, current: &Current, now: SystemTime) -> bool {
        match self {
            // A certificate that was issued while the clock was ahead is not valid yet.
            Source::BuiltInCa { .. } => now + RENEWED_BEFORE > current.ends || now + LIFE + DAY / 2 < current.ends,
            Source::Files { .. } => {
                self.changed() != current.changed
                    || current.failed_at.is_some_and(|failed| now >= failed + RETRIED_AFTER)
            }
        }
    }

    fn changed(&self) -> [Option<FileVersion>; 2] {
        let changed =
            |file: &Path| fs::metadata(file).ok().map(|file| (file.ino(), file.len(), file.ctime(), file.ctime_nsec()));
        match self {
            Source::BuiltInCa { .. } => [None, None],
            Source::Files { certificate, key } => [changed(certificate), changed(key)],
        }
    }

    fn read(&self, now: SystemTime) -> Result<Current, TlsError> {
        // If a file changes while it is read, it is read again.
        let changed = self.changed();
        let (shown, ends) = match self {
            Source::BuiltInCa { authority, names } => issue(authority, names, now)?,
            Source::Files { certificate, key } => read(certificate, key)?,
        };
        Ok(Current { shown: Arc::new(shown), ends, changed, failed_at: None })
    }
}

fn issue(authority: &BuiltInCa, names: &[String], now: SystemTime) -> Result<(CertifiedKey, SystemTime), TlsError> {
    let (key, ends) = (KeyPair::generate()?, now + LIFE);
    let mut params = CertificateParams::new(names.to_vec())?;
    let mut subject = DistinguishedName::new();
    if let Some(name) = names.iter().find(|name| name.len() <= COMMON_NAME_BYTES_MAX) {
        subject.push(DnType::CommonName, name.as_str());
    }
    params.distinguished_name = subject;
    params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
    params.use_authority_key_identifier_extension = true;
    // Backdated, because the clocks of clients may be behind.
    (params.not_before, params.not_after) = (date(now - DAY)?, date(ends)?);
    let certificate = params.signed_by(&key, authority.issuer())?;
    // The chain includes the CA's certificate, because clients pin its key.
    let chain = vec![certificate.der().clone(), authority.certificate().clone()];
    Ok((CertifiedKey::from_der(chain, PrivateKeyDer::from(key), &provider())?, ends))
}

/// Loads a certificate chain and its key. The leaf is the certificate that matches the key, wherever it is in the file.
fn read(certificate: &Path, key: &Path) -> Result<(CertifiedKey, SystemTime), TlsError> {
    let signer = provider().key_provider.load_private_key(pem_files::private_key(key)?);
    let signer = signer.map_err(|_| TlsError::UnsupportedKey { file: key.to_owned() })?;
    let mut chain = pem_files::certificates(certificate)?;
    let parsed = |der: &CertificateDer<'_>| Certificate::from_der(der).ok().map(|parsed| parsed.tbs_certificate);
    let own = chain.iter().enumerate().find_map(|(place, der)| {
        let parsed = parsed(der)?;
        let public = parsed.subject_public_key_info.to_der().ok()?;
        (*signer.public_key()? == *public).then_some((place, parsed))
    });
    let mismatch = || TlsError::KeyMismatch { certificate: certificate.to_owned(), key: key.to_owned() };
    let (place, own) = own.ok_or_else(mismatch)?;
    chain[..=place].rotate_right(1);
    // TLS 1.2 requires each certificate to be followed by its issuer's.
    for next in 1..chain.len() {
        let issuer = parsed(&chain[next - 1]).map(|signed| signed.issuer);
        if let Some(distance) = chain[next..].iter().position(|der| parsed(der).map(|found| found.subject) == issuer) {
            chain[next..=next + distance].rotate_right(1);
        }
    }
    Ok((CertifiedKey::new(chain, signer), own.validity.not_after.to_system_time()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn own(names: &[&str]) -> (tempfile::TempDir, Certificates) {
        let data = tempfile::tempdir().unwrap();
        let authority = Box::new(BuiltInCa::open(data.path()).unwrap());
        let names = names.iter().map(ToString::to_string).collect();
        (data, Certificates::new(Source::BuiltInCa { authority, names }).unwrap())
    }

    #[test]
    fn a_certificate_is_renewed_before_it_expires() {
        let (_data, certificates) = own(&["queue.example.org", "127.0.0.1"]);
        assert_eq!(certificates.names(), ["queue.example.org"]);
        let now = SystemTime::now();
        let first = certificates.at(now);
        let shown = |at: SystemTime| certificates.at(at).shown.cert[0].clone();
        assert_eq!(shown(first.ends - RENEWED_BEFORE - DAY), first.shown.cert[0]);
        let next = shown(first.ends - DAY);
        assert_ne!(next, first.shown.cert[0]);
        assert_eq!(shown(first.ends), next);
        assert!(certificates.at(first.ends).ends > first.ends);
        assert_eq!(certificates.at(now).ends, now + LIFE, "the clock was corrected");
    }

    #[test]
    fn files_are_read_again_when_they_have_changed() {
        let directory = tempfile::tempdir().unwrap();
        let [certificate, key] = ["server.crt", "server.key"].map(|name| directory.path().join(name));
        let put = |name: &str| {
            let pair = rcgen::generate_simple_self_signed(vec![name.to_owned()]).unwrap();
            for (file, text) in [(&certificate, pair.cert.pem()), (&key, pair.signing_key.serialize_pem())] {
                fs::write(directory.path().join("next"), text).unwrap();
                fs::rename(directory.path().join("next"), file).unwrap();
            }
        };
        put("one.example.org");
        let source = Source::Files { certificate: certificate.clone(), key: key.clone() };
        let certificates = Arc::new(Certificates::new(source).unwrap());
        assert_eq!(certificates.names(), ["one.example.org"]);
        let mut hosts = crate::net::host_names::HostNames::default();
        hosts.follow(Arc::clone(&certificates));
        put("two.example.org");
        assert!(hosts.include("two.example.org") && !hosts.include("three.example.org"));
        assert_eq!(certificates.names(), ["two.example.org"]);
        // The update is incomplete, so the old pair stays in use.
        fs::write(&key, "x").unwrap();
        assert_eq!(certificates.names(), ["two.example.org"]);
        put("three.example.org");
        assert_eq!(certificates.names(), ["three.example.org"]);
        fs::write(&key, "x").unwrap();
        let refused = Certificates::new(Source::Files { certificate, key }).unwrap_err().to_string();
        assert!(refused.contains("server.key has no private key"), "{refused}");
    }

    #[test]
    fn files_that_could_not_be_read_are_tried_again_without_a_change() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let pair = rcgen::generate_simple_self_signed(vec!["one.example.org".to_owned()]).unwrap();
        fs::write(&file, pair.cert.pem() + &pair.signing_key.serialize_pem()).unwrap();
        let (source, now) =
            (Source::Files { certificate: file.path().into(), key: file.path().into() }, SystemTime::now());
        let read = source.read(now).unwrap();
        assert!(!source.is_due(&read, now + DAY));
        let failed = Current { failed_at: Some(now), ..read };
        assert_eq!([now, now + RETRIED_AFTER].map(|at| source.is_due(&failed, at)), [false, true]);
    }
}
