//! TLS as the clients of servers and of databases speak it: the authorities that they trust, and how they check a server.
//!
//! All of it uses `ring`, which every function here names itself. So an application may choose another library for its own
//! connections.

pub mod database;
mod fingerprint;
mod subject;
mod trust;
mod verifier;

use std::io;
use std::sync::Arc;

use rustls::crypto::CryptoProvider;
use rustls::pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_rustls::TlsConnector;

pub use fingerprint::{Fingerprint, NotAFingerprint, sha256};
pub use subject::{SubjectError, canonical_subject};
pub use tokio_rustls::client::TlsStream;
pub use trust::{Trust, TrustError};

/// The cryptography of all our connections.
#[expect(deprecated, reason = "aws-lc-rs has an exchange against quantum computers, and takes much longer to build")]
pub fn provider() -> Arc<CryptoProvider> {
    Arc::new(rustls::crypto::ring::default_provider())
}

/// Makes protected connections. Copies share the settings.
#[derive(Clone)]
pub struct Connector(TlsConnector);

impl std::fmt::Debug for Connector {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Connector(..)")
    }
}

impl Connector {
    pub fn new(trust: &Trust) -> Result<Connector, TrustError> {
        Ok(Connector(TlsConnector::from(Arc::new(trust.client_config()?))))
    }

    /// Protects a connection to `host`. An error tells what is wrong with the server's certificate.
    pub async fn connect<S>(&self, host: &str, stream: S) -> io::Result<TlsStream<S>>
    where
        S: AsyncRead + AsyncWrite + Unpin,
    {
        let host = host.trim_matches(['[', ']']).to_owned();
        let name = ServerName::try_from(host).map_err(|error| io::Error::new(io::ErrorKind::InvalidInput, error))?;
        self.0.connect(name, stream).await.map_err(plain)
    }
}

/// The text of our own verifier, without the words that rustls puts before it.
fn plain(error: io::Error) -> io::Error {
    let inner = error.get_ref().and_then(|inner| inner.downcast_ref::<rustls::Error>());
    match inner {
        Some(rustls::Error::General(text)) => io::Error::new(io::ErrorKind::InvalidData, text.clone()),
        _ => error,
    }
}
