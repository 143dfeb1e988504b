//! The key with which a member authenticates to the others, and the TLS configuration of their connections.
//!
//! Both ends present a self-signed certificate. TLS proves only that each has its private key. `transport` then
//! compares the key's fingerprint with the membership, so no CA is involved, and a removed member's key opens nothing.

use std::path::Path;
use std::sync::Arc;
use std::{fs, io};

use handfast_tls::{Fingerprint, provider};
use rustls::client::Resumption;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::server::Acceptor;
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::version::TLS13;
use rustls::{ClientConfig, CommonState, DigitallySignedStruct, DistinguishedName, ServerConfig, SignatureScheme};
use tokio::net::TcpStream;
use tokio_rustls::{TlsAcceptor, TlsConnector, TlsStream};

use crate::net::tls_error::TlsError;
use crate::storage::data_directory::{MEMBER_KEY, TLS, failed, make_private, write_private};

/// The ALPN name by which the listener recognizes a member.
const PROTOCOL: &[u8] = b"handfast-member";

/// The name in every member's certificate. It is never checked.
const NAME: &str = "member.handfast.invalid";

pub(super) struct MemberKey {
    pub fingerprint: String,
    acceptor: TlsAcceptor,
    connector: TlsConnector,
}

impl MemberKey {
    /// Loads the key, or creates it if there is none.
    pub fn create(data: &Path) -> Result<MemberKey, TlsError> {
        let directory = data.join(TLS);
        if !directory.join(MEMBER_KEY).exists() {
            make_private(&directory)?;
            let pair = rcgen::generate_simple_self_signed([NAME.to_owned()])?;
            write_private(&directory, MEMBER_KEY, |_| Ok(pair.signing_key.serialize_pem() + &pair.cert.pem()))?;
        }
        MemberKey::open(data)
    }

    pub fn open(data: &Path) -> Result<MemberKey, TlsError> {
        let file = data.join(TLS).join(MEMBER_KEY);
        let text = fs::read(&file).map_err(failed("read", &file))?;
        let unreadable = |cause| TlsError::Unreadable { file: file.clone(), cause };
        let key = PrivateKeyDer::from_pem_slice(&text).map_err(unreadable)?;
        let certificate = CertificateDer::from_pem_slice(&text).map_err(unreadable)?;
        let fingerprint = Fingerprint::of(&certificate)?.to_string();
        let verifier = Arc::new(AnyKey(provider().signature_verification_algorithms));

        let server = ServerConfig::builder_with_provider(provider()).with_protocol_versions(&[&TLS13])?;
        let server = server.with_client_cert_verifier(verifier.clone());
        let mut server = server.with_single_cert(vec![certificate.clone()], key.clone_key())?;
        (server.alpn_protocols, server.send_tls13_tickets) = (vec![PROTOCOL.to_vec()], 0);

        let client = ClientConfig::builder_with_provider(provider()).with_protocol_versions(&[&TLS13])?;
        let client = client.dangerous().with_custom_certificate_verifier(verifier);
        let mut client = client.with_client_auth_cert(vec![certificate], key)?;
        (client.alpn_protocols, client.resumption) = (vec![PROTOCOL.to_vec()], Resumption::disabled());
        Ok(MemberKey { fingerprint, acceptor: Arc::new(server).into(), connector: Arc::new(client).into() })
    }

    /// Returns the stream, and the fingerprint of the key at its other end.
    pub async fn accept(&self, stream: TcpStream) -> io::Result<(TlsStream<TcpStream>, String)> {
        let stream = self.acceptor.accept(stream).await?;
        let fingerprint = fingerprint_of(stream.get_ref().1)?;
        Ok((stream.into(), fingerprint))
    }

    /// Fails unless the other end has the key with this fingerprint.
    pub async fn connect(&self, stream: TcpStream, fingerprint: &str) -> io::Result<TlsStream<TcpStream>> {
        let stream = self.connector.connect(ServerName::try_from(NAME).map_err(io::Error::other)?, stream).await?;
        if fingerprint_of(stream.get_ref().1)? != fingerprint {
            return Err(io::Error::other("another server answers at this member's address"));
        }
        Ok(stream.into())
    }
}

fn fingerprint_of(connection: &CommonState) -> io::Result<String> {
    let certificate = connection.peer_certificates().and_then(<[_]>::first);
    let certificate = certificate.ok_or_else(|| io::Error::other("the peer has no certificate"))?;
    Ok(Fingerprint::of(certificate).map_err(io::Error::other)?.to_string())
}

/// Whether the first bytes of a connection are a member's TLS hello. It is small enough to arrive in one segment.
pub(crate) fn is_member_hello(mut first: &[u8]) -> bool {
    let mut acceptor = Acceptor::default();
    let Ok(Ok(Some(accepted))) = acceptor.read_tls(&mut first).map(|_| acceptor.accept()) else { return false };
    accepted.client_hello().alpn().is_some_and(|mut offered| offered.any(|name| name == PROTOCOL))
}

/// Accepts every certificate whose owner proves that it has the key.
#[derive(Debug)]
struct AnyKey(WebPkiSupportedAlgorithms);

type Verified<T> = Result<T, rustls::Error>;

/// The methods that the verifiers of both ends have in common.
macro_rules! verify_signatures {
    () => {
        fn verify_tls12_signature(
            &self,
            message: &[u8],
            certificate: &CertificateDer<'_>,
            signature: &DigitallySignedStruct,
        ) -> Verified<HandshakeSignatureValid> {
            verify_tls12_signature(message, certificate, signature, &self.0)
        }

        fn verify_tls13_signature(
            &self,
            message: &[u8],
            certificate: &CertificateDer<'_>,
            signature: &DigitallySignedStruct,
        ) -> Verified<HandshakeSignatureValid> {
            verify_tls13_signature(message, certificate, signature, &self.0)
        }

        fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
            self.0.supported_schemes()
        }
    };
}

impl ServerCertVerifier for AnyKey {
    fn verify_server_cert(
        &self,
        _certificate: &CertificateDer<'_>,
        _intermediates: &[CertificateDer<'_>],
        _name: &ServerName<'_>,
        _ocsp_response: &[u8],
        _now: UnixTime,
    ) -> Verified<ServerCertVerified> {
        Ok(ServerCertVerified::assertion())
    }

    verify_signatures!();
}

impl ClientCertVerifier for AnyKey {
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &[]
    }

    fn verify_client_cert(
        &self,
        _certificate: &CertificateDer<'_>,
        _intermediates: &[CertificateDer<'_>],
        _now: UnixTime,
    ) -> Verified<ClientCertVerified> {
        Ok(ClientCertVerified::assertion())
    }

    verify_signatures!();
}
