//! Verifies the certificate that a Handfast server presents.

use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{CertificateError, DigitallySignedStruct, Error, RootCertStore, SignatureScheme};

use crate::Reloaded;
use crate::fingerprint::Fingerprint;

#[derive(Debug)]
pub enum Check {
    Authorities(Reloaded<Arc<RootCertStore>>),
    Pinned(Fingerprint),
}

#[derive(Debug)]
pub struct Verifier {
    pub check: Check,
    pub algorithms: WebPkiSupportedAlgorithms,
}

impl Verifier {
    /// Checks that the chain includes the CA with the pinned key, and that this CA signed the server certificate. Host
    /// names are not checked, because this CA signs only for its own servers.
    fn check_pin(
        &self,
        pin: Fingerprint,
        server: &CertificateDer<'_>,
        others: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<(), Error> {
        let mut shown = None;
        for authority in others {
            let found = Fingerprint::of(authority)?;
            if found == pin {
                let mut roots = RootCertStore::empty();
                roots.add(authority.clone())?;
                return self.check_signature(server, &roots, others, now);
            }
            shown = Some(found);
        }
        let shown = shown.map_or_else(|| Fingerprint::of(server), Ok)?;
        Err(Error::General(format!(
            "the server's fingerprint is {shown}, not {pin}: this is a different server, or the connection is intercepted"
        )))
    }

    fn check_signature(
        &self,
        server: &CertificateDer<'_>,
        roots: &RootCertStore,
        others: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<(), Error> {
        let certificate = ParsedCertificate::try_from(server).map_err(|error| match is_version_1(&error) {
            true => Error::General(VERSION_1.to_owned()),
            false => error,
        })?;
        match verify_server_cert_signed_by_trust_anchor(&certificate, roots, others, now, self.algorithms.all) {
            Err(Error::InvalidCertificate(CertificateError::UnknownIssuer)) => Err(Error::General(UNKNOWN.to_owned())),
            Err(error) if is_authority(&error) && has_key_of(roots, &certificate) => Ok(()),
            Err(error) if is_authority(&error) => Err(Error::General(UNKNOWN.to_owned())),
            signed => signed,
        }
    }
}

const UNKNOWN: &str = "this machine does not know the authority that signed the server's certificate; SSL_CERT_FILE names a \
                       list that has it, and the address of a Handfast server can end with #FINGERPRINT";

const VERSION_1: &str = "the server's certificate is of X.509 version 1; sign it again with its host name, which makes it \
                         version 3: openssl x509 -req -extfile <(echo subjectAltName=DNS:HOST) ...";

/// rustls has no dedicated variant for this error.
fn is_version_1(error: &Error) -> bool {
    error.to_string().contains("UnsupportedCertVersion")
}

/// Detects the error for a server certificate that is also a CA, as produced by `openssl req -x509`. Such a certificate
/// has no other defect, because its validity period is checked first. rustls has no dedicated variant for this error.
fn is_authority(error: &Error) -> bool {
    matches!(error, Error::InvalidCertificate(CertificateError::Other(_)))
        && format!("{error:?}").contains("CaUsedAsEndEntity")
}

/// Returns whether the certificate's own key is in the trust store, which holds keys without their outer DER header.
fn has_key_of(roots: &RootCertStore, certificate: &ParsedCertificate<'_>) -> bool {
    let key = certificate.subject_public_key_info();
    let is_same = |listed: &[u8]| key.as_ref().strip_suffix(listed).is_some_and(|header| header.len() <= 4);
    roots.roots.iter().any(|root| is_same(root.subject_public_key_info.as_ref()))
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        server_name: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        match &self.check {
            Check::Authorities(roots) => {
                self.check_signature(end_entity, &roots.current(), intermediates, now)?;
                verify_server_name(&ParsedCertificate::try_from(end_entity)?, server_name)?;
            }
            Check::Pinned(pin) => self.check_pin(*pin, end_entity, intermediates, now)?,
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12_signature(message, cert, dss, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, cert, dss, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

#[cfg(test)]
mod tests {
    use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair, KeyUsagePurpose};

    use super::*;
    use crate::provider;

    /// Returns a server certificate for `queue.example.org` and the certificate of its CA.
    fn server(name: &str) -> [CertificateDer<'static>; 2] {
        let mut authority = CertificateParams::default();
        authority.distinguished_name.push(DnType::CommonName, name);
        authority.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        authority.key_usages = vec![KeyUsagePurpose::KeyCertSign];
        let (signs, own) = (KeyPair::generate().unwrap(), KeyPair::generate().unwrap());
        let shown = authority.self_signed(&signs).unwrap().der().clone();
        let certificate = CertificateParams::new(vec!["queue.example.org".to_owned()]).unwrap();
        let certificate = certificate.signed_by(&own, &Issuer::new(authority, signs)).unwrap();
        [certificate.der().clone(), shown]
    }

    fn checked(check: Check, [server, authority]: &[CertificateDer<'static>; 2], host: &str) -> Result<(), String> {
        let verifier = Verifier { check, algorithms: provider().signature_verification_algorithms };
        let (name, now) = (ServerName::try_from(host.to_owned()).unwrap(), UnixTime::now());
        let checked = verifier.verify_server_cert(server, std::slice::from_ref(authority), &name, &[], now);
        checked.map(drop).map_err(|error| error.to_string())
    }

    #[test]
    fn a_pin_accepts_one_ca_under_every_name() {
        let (own, other) = (server("own"), server("other"));
        let [pin, seen] = [&own, &other].map(|chain| Fingerprint::of(&chain[1]).unwrap());
        assert_eq!(pin.to_string().parse(), Ok(pin));
        assert_eq!(checked(Check::Pinned(pin), &own, "10.0.0.7"), Ok(()));
        let refused = checked(Check::Pinned(pin), &other, "10.0.0.7").unwrap_err();
        assert!(refused.contains(&pin.to_string()) && refused.contains(&seen.to_string()), "{refused}");
        // The peer presents the pinned CA together with a certificate that this CA did not sign.
        let mixed = [other[0].clone(), own[1].clone()];
        assert!(checked(Check::Pinned(pin), &mixed, "queue.example.org").is_err());
    }

    #[test]
    fn without_a_pin_the_ca_and_the_name_are_checked() {
        let (own, other) = (server("own"), server("other"));
        let mut roots = RootCertStore::empty();
        roots.add(own[1].clone()).unwrap();
        let roots = Arc::new(roots);
        let check = || Check::Authorities(Reloaded::fixed(Arc::clone(&roots)));
        assert_eq!(checked(check(), &own, "queue.example.org"), Ok(()));
        assert!(checked(check(), &own, "other.example.org").is_err());
        let unknown = checked(check(), &other, "queue.example.org").unwrap_err();
        assert!(unknown.contains("does not know the authority"), "{unknown}");
    }

    /// Uses a certificate created as in the PostgreSQL manual, with `openssl req -new -x509`.
    #[test]
    fn a_self_signed_certificate_is_trusted_if_it_is_in_the_list() {
        let own = |years| {
            let mut params = CertificateParams::new(vec!["queue.example.org".to_owned()]).unwrap();
            params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
            params.not_after = rcgen::date_time_ymd(2020 + years, 1, 1);
            let certificate = params.self_signed(&KeyPair::generate().unwrap()).unwrap().der().clone();
            [certificate.clone(), certificate]
        };
        let (listed, other, ended) = (own(70), own(70), own(0));
        let mut roots = RootCertStore::empty();
        roots.add(listed[0].clone()).unwrap();
        roots.add(ended[0].clone()).unwrap();
        let roots = Arc::new(roots);
        let check = || Check::Authorities(Reloaded::fixed(Arc::clone(&roots)));
        assert_eq!(checked(check(), &listed, "queue.example.org"), Ok(()));
        assert!(checked(check(), &listed, "other.example.org").is_err());
        let unknown = checked(check(), &other, "queue.example.org").unwrap_err();
        assert!(unknown.contains("does not know the authority"), "{unknown}");
        assert!(checked(check(), &ended, "queue.example.org").unwrap_err().contains("expired"));
    }
}
