//! TLS between two servers that know each other by their keys: the members of a cluster, and the machines of a
//! directory. Both ends present a self-signed certificate, and TLS proves only that each has its private key.

use std::io;
use std::sync::Arc;

use handfast_tls::provider;
use rustls::client::Resumption;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::server::{Acceptor, ClientHello};
use rustls::version::TLS13;
use rustls::{ClientConfig, DigitallySignedStruct, DistinguishedName, ServerConfig, SignatureScheme};
use tokio::net::TcpStream;
use tokio_rustls::{TlsAcceptor, TlsConnector, TlsStream};

pub(crate) type PeerStream = TlsStream<TcpStream>;

pub(crate) struct PeerTls {
    acceptor: TlsAcceptor,
    connector: TlsConnector,
}

impl PeerTls {
    /// `protocol` is the ALPN name by which the listener recognizes such a peer.
    pub fn new(
        protocol: &[u8],
        certificate: CertificateDer<'static>,
        key: PrivateKeyDer<'static>,
    ) -> Result<PeerTls, rustls::Error> {
        let verifier = Arc::new(AnyKey(provider().signature_verification_algorithms));

        let server = ServerConfig::builder_with_provider(provider()).with_protocol_versions(&[&TLS13])?;
        let server = server.with_client_cert_verifier(verifier.clone());
        let mut server = server.with_single_cert(vec![certificate.clone()], key.clone_key())?;
        (server.alpn_protocols, server.send_tls13_tickets) = (vec![protocol.to_vec()], 0);

        let client = ClientConfig::builder_with_provider(provider()).with_protocol_versions(&[&TLS13])?;
        let client = client.dangerous().with_custom_certificate_verifier(verifier);
        let mut client = client.with_client_auth_cert(vec![certificate], key)?;
        (client.alpn_protocols, client.resumption) = (vec![protocol.to_vec()], Resumption::disabled());
        Ok(PeerTls { acceptor: Arc::new(server).into(), connector: Arc::new(client).into() })
    }

    /// The caller must judge the stream's [`certificate_of`].
    pub async fn accept(&self, stream: TcpStream) -> io::Result<PeerStream> {
        Ok(self.acceptor.accept(stream).await?.into())
    }

    /// The caller must judge the stream's [`certificate_of`]. `name` is never checked.
    pub async fn connect(&self, name: &'static str, stream: TcpStream) -> io::Result<PeerStream> {
        Ok(self.connector.connect(ServerName::try_from(name).map_err(io::Error::other)?, stream).await?.into())
    }
}

/// The certificate whose key the other end has proved to have.
pub(crate) fn certificate_of(stream: &PeerStream) -> io::Result<&CertificateDer<'static>> {
    let certificate = stream.get_ref().1.peer_certificates().and_then(<[_]>::first);
    certificate.ok_or_else(|| io::Error::other("the peer has no certificate"))
}

/// Whether the first bytes of a connection are a peer's TLS hello. It is small enough to arrive in one segment.
pub(crate) fn is_hello_for(protocol: &[u8], first: &[u8]) -> bool {
    is_hello_with(first, |hello| hello.alpn().is_some_and(|mut offered| offered.any(|name| name == protocol)))
}

pub(crate) fn is_hello_with(mut first: &[u8], condition: impl FnOnce(ClientHello<'_>) -> bool) -> bool {
    let mut acceptor = Acceptor::default();
    let Ok(Ok(Some(accepted))) = acceptor.read_tls(&mut first).map(|_| acceptor.accept()) else { return false };
    condition(accepted.client_hello())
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
