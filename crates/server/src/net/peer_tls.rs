//! TLS between two servers that know each other by their keys: the members of a cluster, and the machines of a
//! directory. Both ends present a self-signed certificate, and TLS proves only that each has its private key.

use std::io;
use std::sync::Arc;

use futures_util::FutureExt;
use handfast_tls::provider;
use rustls::client::Resumption;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::server::{Acceptor, ClientHello};
use rustls::version::TLS13;
use rustls::{ClientConfig, DigitallySignedStruct, DistinguishedName, ServerConfig, SignatureScheme};
use tokio::io::Interest;
use tokio::net::TcpStream;
use tokio::task::unconstrained;
use tokio_rustls::{TlsAcceptor, TlsConnector, TlsStream};

use crate::limits::TLS_HELLO_PEEKED_BYTES;

/// The first byte of every TLS connection.
pub(crate) const HANDSHAKE: u8 = 0x16;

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

/// Returns the first bytes of a connection, and leaves them unread. If they begin a TLS hello, it waits for the rest,
/// up to [`TLS_HELLO_PEEKED_BYTES`] or the end of the stream. The caller limits the time. After a cancelled call, the
/// stream is not readable until more bytes arrive.
pub(crate) async fn peek_first_bytes(stream: &TcpStream) -> io::Result<Vec<u8>> {
    loop {
        let is_closed = stream.ready(Interest::READABLE).await?.is_read_closed();
        // `peek` alone would return the same bytes again at once. `WouldBlock` makes `ready` wait for new ones.
        let peeked = stream.try_io(Interest::READABLE, || {
            let mut buffer = [0; TLS_HELLO_PEEKED_BYTES];
            let length = unconstrained(stream.peek(&mut buffer)).now_or_never().ok_or(io::ErrorKind::WouldBlock)??;
            let waits = !is_closed && length < buffer.len() && is_partial_hello(&buffer[..length]);
            if waits { Err(io::ErrorKind::WouldBlock.into()) } else { Ok(buffer[..length].to_vec()) }
        });
        if !peeked.as_ref().is_err_and(|error| error.kind() == io::ErrorKind::WouldBlock) {
            return peeked;
        }
    }
}

fn is_partial_hello(mut first: &[u8]) -> bool {
    let mut acceptor = Acceptor::default();
    first.starts_with(&[HANDSHAKE]) && acceptor.read_tls(&mut first).is_ok() && matches!(acceptor.accept(), Ok(None))
}

/// Whether the result of [`peek_first_bytes`] is a peer's TLS hello.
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

#[cfg(test)]
mod tests {
    use std::pin::pin;
    use std::time::Duration;

    use futures_util::future::poll_fn;
    use rustls::{ClientConnection, RootCertStore};
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;
    use tokio::time::timeout;

    use super::*;

    /// The header of a record of 16 KiB, and of a hello that fills it.
    const LONG_HELLO: [u8; 9] = [HANDSHAKE, 3, 1, 0x40, 0, 1, 0, 0x3f, 0xfc];

    async fn after_sending(bytes: &[u8]) -> (TcpStream, TcpStream) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let mut near = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        near.write_all(bytes).await.unwrap();
        (near, listener.accept().await.unwrap().0)
    }

    #[tokio::test]
    async fn a_hello_that_arrives_in_pieces_is_recognized_and_stays_unread() {
        let config = ClientConfig::builder_with_provider(provider()).with_protocol_versions(&[&TLS13]).unwrap();
        let mut config = config.with_root_certificates(RootCertStore::empty()).with_no_client_auth();
        config.alpn_protocols = vec![b"peer".to_vec()];
        // With a limit, the hello is also split into several TLS records.
        for record_bytes in [None, Some(64)] {
            config.max_fragment_size = record_bytes;
            let mut tls = ClientConnection::new(Arc::new(config.clone()), "peer.invalid".try_into().unwrap()).unwrap();
            let mut hello = Vec::new();
            tls.write_tls(&mut hello).unwrap();

            let (mut near, mut far) = after_sending(&hello[..1]).await;
            for piece in [&hello[1..5], &hello[5..64], &hello[64..]] {
                timeout(Duration::from_millis(20), peek_first_bytes(&far)).await.unwrap_err();
                near.write_all(piece).await.unwrap();
            }
            assert!(is_hello_for(b"peer", &peek_first_bytes(&far).await.unwrap()));
            let mut read = vec![0; hello.len()];
            far.read_exact(&mut read).await.unwrap();
            assert_eq!(read, hello);
        }
    }

    #[tokio::test]
    async fn a_partial_hello_is_awaited_without_polling_until_its_stream_ends() {
        let (near, far) = after_sending(&LONG_HELLO).await;
        let (mut peeking, mut polls) = (pin!(peek_first_bytes(&far)), 0);
        let counted = poll_fn(|context| {
            polls += 1;
            peeking.as_mut().poll(context)
        });
        timeout(Duration::from_millis(100), counted).await.unwrap_err();
        assert!(polls <= 3, "{polls}");
        drop(near);
        assert_eq!(peeking.await.unwrap(), LONG_HELLO);
    }

    #[tokio::test]
    async fn neither_another_protocol_nor_the_end_of_a_long_hello_is_awaited() {
        let long = [&LONG_HELLO[..], &[0; TLS_HELLO_PEEKED_BYTES]].concat();
        for (sent, peeked) in [(&b"G"[..], 1), (&long, TLS_HELLO_PEEKED_BYTES)] {
            let (_near, far) = after_sending(sent).await;
            assert_eq!(peek_first_bytes(&far).await.unwrap(), sent[..peeked]);
        }
    }
}
