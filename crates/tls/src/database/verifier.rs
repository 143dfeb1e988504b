//! Implements the rustls certificate verifier for database connections.

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls13_signature_with_raw_key};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::{DigitallySignedStruct, Error, SignatureScheme};
use x509_cert::der::{self, Encode};

use super::certificate::Certificate;
use super::chain::Checks;

#[derive(Debug)]
pub struct DatabaseVerifier {
    /// `None` accepts any certificate. The server must still prove that it holds the private key.
    pub checks: Option<Checks>,
    pub algorithms: WebPkiSupportedAlgorithms,
}

impl ServerCertVerifier for DatabaseVerifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        server_name: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        if let Some(checks) = &self.checks {
            let server = Certificate::parse(end_entity).map_err(unreadable)?;
            let sent: Vec<_> = intermediates.iter().filter_map(|sent| Certificate::parse(sent).ok()).collect();
            checks.verify(&server, &sent, server_name, now, self.algorithms.all).map_err(Error::General)?;
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let server = Certificate::parse(cert).map_err(unreadable)?;
        let mut of_scheme = self.algorithms.mapping.iter().filter(|(scheme, _)| *scheme == dss.scheme);
        let is_signed = of_scheme.any(|(_, algorithms)| server.has_signed(message, dss.signature(), algorithms));
        if is_signed { Ok(HandshakeSignatureValid::assertion()) } else { Err(bad_signature()) }
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let server = Certificate::parse(cert).map_err(unreadable)?;
        let key = server.fields.subject_public_key_info.to_der().map_err(unreadable)?;
        verify_tls13_signature_with_raw_key(message, &key.into(), dss, &self.algorithms).map_err(|_| bad_signature())
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

fn unreadable(cause: der::Error) -> Error {
    Error::General(format!("the server's certificate cannot be read ({cause}); give the server a new one"))
}

fn bad_signature() -> Error {
    let text = "the server's signature does not fit its certificate; it needs a key of RSA with 2048 bits or more, P-256, \
                P-384 or Ed25519";
    Error::General(text.to_owned())
}
