//! Reads certificates and private keys, tolerating what tools and editors produce: PEM or DER, byte order marks,
//! UTF-16, indentation, and blocks concatenated without a newline.

use std::fs;
use std::path::Path;

use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use x509_cert::Certificate;
use x509_cert::der::Decode;

use super::tls_error::TlsError;

const BEGIN: &str = "-----BEGIN ";

/// The start of the object identifiers of password-based encryption (PKCS #5), in DER.
const PKCS5: [u8; 8] = [0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 0x01, 0x05];

/// The object identifier of PKCS #7, in which PKCS #12 wraps its content too.
const PKCS7: [u8; 8] = [0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 0x01, 0x07];

enum PemOrDer {
    Pem(String),
    Der(Vec<u8>),
}

/// Returns the certificates of a file in order. Fails if there are none.
pub fn certificates(file: &Path) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    let certificates = match read(file)? {
        PemOrDer::Pem(text) => {
            let all: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(text.as_bytes()).collect();
            all.map_err(|cause| TlsError::Unreadable { file: file.to_owned(), cause })?
        }
        PemOrDer::Der(der) if Certificate::from_der(&der).is_ok() => vec![der.into()],
        PemOrDer::Der(_) => Vec::new(),
    };
    if certificates.is_empty() { Err(TlsError::NoCertificate { file: file.to_owned() }) } else { Ok(certificates) }
}

pub fn private_key(file: &Path) -> Result<PrivateKeyDer<'static>, TlsError> {
    let content = read(file)?;
    let file = file.to_owned();
    match content {
        PemOrDer::Pem(text)
            if text.contains("BEGIN ENCRYPTED PRIVATE KEY") || text.contains("Proc-Type: 4,ENCRYPTED") =>
        {
            Err(TlsError::EncryptedKey { file })
        }
        PemOrDer::Der(der) if contains(&der, &PKCS5) => Err(TlsError::EncryptedKey { file }),
        PemOrDer::Pem(text) => match PrivateKeyDer::pem_slice_iter(text.as_bytes()).next() {
            Some(key) => key.map_err(|cause| TlsError::Unreadable { file, cause }),
            None => Err(TlsError::NoKey { file }),
        },
        PemOrDer::Der(der) => PrivateKeyDer::try_from(der).map_err(|_| TlsError::NoKey { file }),
    }
}

fn read(file: &Path) -> Result<PemOrDer, TlsError> {
    let bytes = fs::read(file).map_err(|cause| TlsError::Read { file: file.to_owned(), cause })?;
    // PEM is ASCII. Any other byte is a byte order mark, the high byte of UTF-16, or part of a comment.
    let ascii: String = bytes.iter().filter(|byte| (1..0x80).contains(*byte)).map(|byte| char::from(*byte)).collect();
    if ascii.contains("BEGIN PKCS7") || !ascii.contains(BEGIN) && contains(&bytes, &PKCS7) {
        return Err(TlsError::Archive { file: file.to_owned() });
    }
    if !ascii.contains(BEGIN) {
        return Ok(PemOrDer::Der(bytes));
    }
    // A block that follows other text on its line is commented out, and stays ignored.
    let separated = ascii.replace(&format!("-----{BEGIN}"), &format!("-----\n{BEGIN}"));
    Ok(PemOrDer::Pem(separated.split(['\r', '\n']).flat_map(|line| [line.trim(), "\n"]).collect()))
}

fn contains(bytes: &[u8], part: &[u8]) -> bool {
    bytes.windows(part.len()).any(|window| window == part)
}
