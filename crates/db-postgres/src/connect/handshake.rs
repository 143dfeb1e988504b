//! The TLS connector for the driver. It records whether the server accepted TLS, which the driver does not report.

use std::convert::Infallible;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use futures_util::future::BoxFuture;
use handfast_tls::database::explain_handshake;
use rustls::ClientConfig;
use tokio_postgres::Socket;
use tokio_postgres::tls::{MakeTlsConnect, TlsConnect};
use tokio_postgres_rustls::MakeRustlsConnect;

use super::cleartext::CleartextGuard;

type Stream = CleartextGuard<<MakeRustlsConnect as MakeTlsConnect<Socket>>::Stream>;

#[derive(Debug, Clone)]
pub struct Handshake {
    config: Arc<ClientConfig>,
    host: String,
    /// Whether the server may have the password itself inside the TLS session (S13).
    allows_cleartext: bool,
    has_begun: Arc<AtomicBool>,
}

impl Handshake {
    pub fn new(config: Arc<ClientConfig>, allows_cleartext: bool) -> Handshake {
        Handshake { config, host: String::new(), allows_cleartext, has_begun: Arc::default() }
    }

    /// Whether the server agreed to TLS, for this value or a clone of it.
    pub fn has_begun(&self) -> bool {
        self.has_begun.load(Ordering::Relaxed)
    }
}

impl MakeTlsConnect<Socket> for Handshake {
    type Stream = Stream;
    type TlsConnect = Handshake;
    type Error = Infallible;

    fn make_tls_connect(&mut self, host: &str) -> Result<Handshake, Infallible> {
        Ok(Handshake { host: host.to_owned(), ..self.clone() })
    }
}

impl TlsConnect<Socket> for Handshake {
    type Stream = Stream;
    type Error = io::Error;
    type Future = BoxFuture<'static, io::Result<Stream>>;

    fn connect(self, socket: Socket) -> Self::Future {
        self.has_begun.store(true, Ordering::Relaxed);
        let Ok(connector) = MakeTlsConnect::<Socket>::make_tls_connect(&mut super::connector(&self.config), &self.host);
        Box::pin(async move {
            let stream = connector.connect(socket).await.map_err(explain_handshake)?;
            Ok(if self.allows_cleartext { CleartextGuard::unwatched(stream) } else { CleartextGuard::new(stream) })
        })
    }
}
