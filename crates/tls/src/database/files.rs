//! Loads the certificates, private keys and revocation lists that the TLS settings refer to.

use std::fmt::Display;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};

use rustls::crypto::CryptoProvider;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, CertificateRevocationListDer, PrivateKeyDer};
use rustls::sign::CertifiedKey;
use x509_cert::der::Encode;

use super::certificate::Certificate;
use super::chain::Checks;
use super::revocation::RevocationList;
use super::{ClientIdentity, Verification};
use crate::{NoProvider, Reloaded};

/// The file size limit, which exceeds the largest revocation lists of public CAs.
const FILE_BYTES_MAX: u64 = 64 << 20;

#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum TlsSettingError {
    #[error("{} cannot be read: {cause}", path.display())]
    Unreadable { path: PathBuf, cause: String },
    #[error("{place} has no {wanted}")]
    Missing { place: String, wanted: &'static str },
    #[error("{} is not the key of the certificate {}", identity.key.display(), identity.certificate.display())]
    OtherKey { identity: ClientIdentity },
    #[error(transparent)]
    NoProvider(#[from] NoProvider),
    #[error(transparent)]
    Tls(#[from] rustls::Error),
}

/// The name of the system's trusted CAs in errors.
const OF_MACHINE: &str = "this machine's list (SSL_CERT_FILE names another)";

fn of_machine() -> Result<Reloaded<Arc<[Certificate]>>, TlsSettingError> {
    static ROOTS: OnceLock<Reloaded<Arc<[Certificate]>>> = OnceLock::new();
    Reloaded::shared(&ROOTS, || parsable(&rustls_native_certs::load_native_certs().certs, OF_MACHINE))
}

fn parsable(certificates: &[CertificateDer<'_>], place: &str) -> Result<Arc<[Certificate]>, TlsSettingError> {
    let roots: Arc<[Certificate]> = certificates.iter().filter_map(|der| Certificate::parse(der).ok()).collect();
    if roots.is_empty() {
        return Err(TlsSettingError::Missing { place: place.to_owned(), wanted: "certificate in PEM form" });
    }
    Ok(roots)
}

pub fn checks(verification: &Verification) -> Result<Checks, TlsSettingError> {
    let (roots, roots_from) = match verification.roots.as_slice() {
        [] => (of_machine()?.current(), OF_MACHINE.to_owned()),
        paths => (parsable(&read_all(paths)?, &shown(paths))?, shown(paths)),
    };
    let mut revocation_lists = Vec::new();
    for path in &verification.revocation_lists {
        for list in read::<CertificateRevocationListDer<'_>>(path)? {
            revocation_lists.push(RevocationList::parse(&list).map_err(|cause| unreadable(path, cause))?);
        }
    }
    if revocation_lists.is_empty() && !verification.revocation_lists.is_empty() {
        let place = shown(&verification.revocation_lists);
        return Err(TlsSettingError::Missing { place, wanted: "revocation list (CRL) in PEM form" });
    }
    Ok(Checks { roots, roots_from, revocation_lists, checks_name: verification.checks_name })
}

/// Loads a client certificate and its key. The rustls constructor is not used because it rejects version 1
/// certificates.
pub fn identity(identity: &ClientIdentity, provider: &CryptoProvider) -> Result<CertifiedKey, TlsSettingError> {
    let missing = |path: &Path, wanted| TlsSettingError::Missing { place: path.display().to_string(), wanted };
    let chain: Vec<CertificateDer<'_>> = read(&identity.certificate)?;
    let own = chain.first().ok_or_else(|| missing(&identity.certificate, "certificate in PEM form"))?;
    let public = Certificate::parse(own).and_then(|own| own.fields.subject_public_key_info.to_der());
    let public = public.map_err(|cause| unreadable(&identity.certificate, cause))?;
    let no_key =
        || missing(&identity.key, "private key in PEM form without a passphrase; openssl pkey removes a passphrase");
    let key = PrivateKeyDer::from_pem_slice(&bytes(&identity.key)?).map_err(|_| no_key())?;
    let key = provider.key_provider.load_private_key(key).map_err(|cause| unreadable(&identity.key, cause))?;
    if key.public_key().is_some_and(|of_key| of_key.as_ref() != public) {
        return Err(TlsSettingError::OtherKey { identity: identity.clone() });
    }
    Ok(CertifiedKey::new(chain, key))
}

fn read_all<T: PemObject>(paths: &[PathBuf]) -> Result<Vec<T>, TlsSettingError> {
    let mut all = Vec::new();
    for path in paths {
        all.extend(read(path)?);
    }
    Ok(all)
}

/// Reads the PEM objects in a file or directory. As in OpenSSL, files in a directory are read only if they are named as
/// by `openssl rehash`.
fn read<T: PemObject>(path: &Path) -> Result<Vec<T>, TlsSettingError> {
    if !path.is_dir() {
        return T::pem_slice_iter(&bytes(path)?).collect::<Result<_, _>>().map_err(|cause| unreadable(path, cause));
    }
    let entries = fs::read_dir(path).and_then(Iterator::collect::<Result<Vec<_>, _>>);
    let files = entries.map_err(|cause| unreadable(path, cause))?.into_iter().map(|entry| entry.path());
    let files: Vec<_> = files.filter(|file| is_hashed(file) && file.is_file()).collect();
    if files.is_empty() {
        let wanted = "file that is named by its hash; run openssl rehash there";
        return Err(TlsSettingError::Missing { place: path.display().to_string(), wanted });
    }
    read_all(&files)
}

/// Returns whether the file has a hashed name, such as `5ed36f99.0` (certificate) or `5ed36f99.r0` (revocation list).
fn is_hashed(file: &Path) -> bool {
    let name = file.file_name().and_then(|name| name.to_str()?.split_once('.'));
    name.is_some_and(|(hash, number)| {
        hash.len() == 8
            && u32::from_str_radix(hash, 16).is_ok()
            && number.trim_start_matches('r').parse::<u32>().is_ok()
    })
}

/// Reads a file and strips any byte order mark.
fn bytes(path: &Path) -> Result<Vec<u8>, TlsSettingError> {
    let metadata = fs::metadata(path).map_err(|cause| unreadable(path, cause))?;
    if !metadata.is_file() || metadata.len() > FILE_BYTES_MAX {
        return Err(unreadable(path, "it is no plain file of at most 64 MiB"));
    }
    let bytes = fs::read(path).map_err(|cause| unreadable(path, cause))?;
    Ok(bytes.strip_prefix("\u{feff}".as_bytes()).unwrap_or(&bytes).to_vec())
}

fn unreadable(path: &Path, cause: impl Display) -> TlsSettingError {
    TlsSettingError::Unreadable { path: path.to_owned(), cause: cause.to_string() }
}

fn shown(paths: &[PathBuf]) -> String {
    paths.iter().map(|path| path.display().to_string()).collect::<Vec<_>>().join(" or ")
}
