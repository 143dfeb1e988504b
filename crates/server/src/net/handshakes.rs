//! TLS handshakes for the TCP port (S4), using TLS 1.2 or 1.3 with rustls and ring.

use std::io;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use handfast_protocol::Timestamp;
use handfast_tls::{Reloaded, provider};
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::WebPkiClientVerifier;
use rustls::server::danger::ClientCertVerifier;
use rustls::{AlertDescription, CertificateError, RootCertStore, ServerConfig};
use tokio::net::TcpStream;
use tokio::runtime::{Builder, Handle, Runtime};
use tokio::task::JoinSet;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;
use x509_cert::Certificate;
use x509_cert::der::Decode;

use super::certificates::Certificates;
use super::pem_files;
use super::tls_error::TlsError;
use crate::auth::authenticator::ClientCertificate;
use crate::limits::HANDSHAKE_THREADS;

/// The protocols offered through ALPN.
const PROTOCOLS: [&[u8]; 2] = [b"h2", b"http/1.1"];

/// Performs TLS handshakes. Unauthenticated clients can trigger this work, so it runs on dedicated threads and takes no
/// time from the core thread (S17).
pub struct Handshakes {
    settings: Reloaded<Settings>,
    threads: Handle,
    /// Taken on drop, because a runtime cannot wait for its threads from inside another runtime.
    runtime: Option<Runtime>,
}

/// What depends on the clients' CAs. New settings resume no earlier TLS session, whose CA may have been removed.
#[derive(Clone)]
struct Settings {
    acceptor: TlsAcceptor,
    /// `None` if client certificates are not accepted.
    verifier: Option<Arc<dyn ClientCertVerifier>>,
}

impl Settings {
    fn read(certificates: Arc<Certificates>, client_authority: Option<&Path>) -> Result<Settings, TlsError> {
        let config = ServerConfig::builder_with_provider(provider()).with_safe_default_protocol_versions()?;
        let verifier_of = |file| {
            let verifier = WebPkiClientVerifier::builder_with_provider(Arc::new(authorities(file)?), provider());
            verifier.allow_unauthenticated().build().map_err(|error| unusable(file, &error))
        };
        let verifier = client_authority.map(verifier_of).transpose()?;
        let config =
            config.with_client_cert_verifier(verifier.clone().unwrap_or_else(WebPkiClientVerifier::no_client_auth));
        let mut config = config.with_cert_resolver(certificates);
        config.alpn_protocols = PROTOCOLS.map(<[u8]>::to_vec).into();
        Ok(Settings { acceptor: TlsAcceptor::from(Arc::new(config)), verifier })
    }
}

impl Handshakes {
    /// `client_authority`: a file with the CAs that are trusted to sign client certificates.
    pub fn new(certificates: Arc<Certificates>, client_authority: Option<&Path>) -> Result<Handshakes, TlsError> {
        let settings = match client_authority.map(Path::to_path_buf) {
            Some(file) => Reloaded::new(move || Settings::read(Arc::clone(&certificates), Some(&file)))?,
            None => Reloaded::fixed(Settings::read(certificates, None)?),
        };
        let runtime = Builder::new_multi_thread().worker_threads(HANDSHAKE_THREADS).thread_name("tls").build();
        let runtime = runtime.map_err(TlsError::Thread)?;
        let threads = runtime.handle().clone();
        Ok(Handshakes { settings, threads, runtime: Some(runtime) })
    }

    /// Verifies the chain of a client that has completed its handshake at another member, which may trust other CAs.
    pub fn verify(&self, chain: &[Bytes]) -> Option<Arc<ClientCertificate>> {
        let chain: Vec<CertificateDer<'_>> = chain.iter().map(|der| CertificateDer::from(&der[..])).collect();
        let (own, intermediates) = chain.split_first()?;
        self.settings.current().verifier?.verify_client_cert(own, intermediates, UnixTime::now()).ok()?;
        read(own)
    }

    /// Returns the TLS stream and the client's certificate, or the cause of the failure as a log message.
    pub async fn shake(
        &self,
        stream: TcpStream,
    ) -> Result<(TlsStream<TcpStream>, Option<Arc<ClientCertificate>>), String> {
        // Dropping the set cancels the handshake.
        let mut handshake = JoinSet::new();
        let settings = self.settings.clone();
        handshake.spawn_on(async move { settings.current().acceptor.accept(stream).await }, &self.threads);
        let Some(Ok(shaken)) = handshake.join_next().await else { return Err("its task has ended".to_owned()) };
        let stream = shaken.map_err(|error| cause(&error))?;
        let (_, connection) = stream.get_ref();
        let certificate = connection.peer_certificates().and_then(<[_]>::first).and_then(read);
        Ok((stream, certificate))
    }
}

impl Drop for Handshakes {
    fn drop(&mut self) {
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
        }
    }
}

/// The cause of a failed handshake, with the remedy if there is a usual one.
fn cause(error: &io::Error) -> String {
    let remedy = match error.get_ref().and_then(|inner| inner.downcast_ref()) {
        Some(rustls::Error::InvalidCertificate(CertificateError::UnknownIssuer)) => {
            "no authority in --client-ca has signed the client's certificate, or the client sent no intermediate one"
        }
        // rustls has no dedicated variants for these two errors.
        Some(error) if error.to_string().contains("UnsupportedCertVersion") => {
            "the client's certificate is of X.509 version 1; sign it again with an extension, which makes it version 3: \
             openssl x509 -req -extfile <(echo extendedKeyUsage=clientAuth) ..."
        }
        Some(error) if error.to_string().contains("CaUsedAsEndEntity") => {
            "the client's certificate is that of an authority; make one with basicConstraints=CA:FALSE"
        }
        Some(rustls::Error::InvalidCertificate(_)) => "the client's certificate is not valid",
        Some(rustls::Error::AlertReceived(
            AlertDescription::UnknownCA
            | AlertDescription::BadCertificate
            | AlertDescription::HandshakeFailure
            | AlertDescription::CertificateExpired
            | AlertDescription::CertificateUnknown,
        )) => "the client does not accept the server's certificate; check its CA, its host names and its expiry date",
        Some(rustls::Error::PeerIncompatible(_)) => {
            "the client needs TLS 1.2 or 1.3, with ECDHE and AES-GCM or ChaCha20"
        }
        _ => return error.to_string(),
    };
    format!("{remedy} ({error})")
}

fn authorities(file: &Path) -> Result<RootCertStore, TlsError> {
    let mut roots = RootCertStore::empty();
    for certificate in pem_files::certificates(file)? {
        roots.add(certificate).map_err(|error| unusable(file, &error))?;
    }
    Ok(roots)
}

fn unusable(file: &Path, cause: &dyn std::error::Error) -> TlsError {
    TlsError::ClientAuthority { file: file.to_owned(), cause: cause.to_string() }
}

/// Extracts the subject and the expiry time. The subject is in RFC 4514 form, such as `CN=till,O=Shop`.
fn read(certificate: &CertificateDer<'_>) -> Option<Arc<ClientCertificate>> {
    let certificate = Certificate::from_der(certificate).ok()?.tbs_certificate;
    let ends = certificate.validity.not_after.to_unix_duration();
    let ends = Timestamp(u64::try_from(ends.as_millis()).unwrap_or(u64::MAX));
    Some(Arc::new(ClientCertificate { name: certificate.subject.to_string().into(), ends }))
}
