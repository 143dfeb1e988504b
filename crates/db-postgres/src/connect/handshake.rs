//! The TLS connector for the driver. It records whether the server accepted TLS, which the driver does not report.

use std::convert::Infallible;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use futures_util::future::BoxFuture;
use handfast_tls::database::explain_handshake;
use rustls::ClientConfig;
use tokio_postgres::tls::{MakeTlsConnect, TlsConnect};
use tokio_postgres_rustls::MakeRustlsConnect;

use super::cleartext::CleartextGuard;
use super::socket::Stream;
use super::sync_filter::{FilterSwitch, SyncFilter};

type Secured<S> = SyncFilter<CleartextGuard<<MakeRustlsConnect as MakeTlsConnect<S>>::Stream>>;

#[derive(Debug, Clone)]
pub struct Handshake {
    config: Arc<ClientConfig>,
    host: String,
    /// Whether the server may have the password itself inside the TLS session (S13).
    allows_cleartext: bool,
    has_begun: Arc<AtomicBool>,
    filter: FilterSwitch,
}

impl Handshake {
    pub fn new(config: Arc<ClientConfig>, host: String, allows_cleartext: bool) -> Handshake {
        Handshake { config, host, allows_cleartext, has_begun: Arc::default(), filter: FilterSwitch::default() }
    }

    /// The switch of the filter inside the TLS session.
    pub fn filter(&self) -> FilterSwitch {
        self.filter.clone()
    }

    /// Whether the server agreed to TLS, for this value or a clone of it.
    pub fn has_begun(&self) -> bool {
        self.has_begun.load(Ordering::Relaxed)
    }
}

impl<S: Stream> MakeTlsConnect<S> for Handshake {
    type Stream = Secured<S>;
    type TlsConnect = Handshake;
    type Error = Infallible;

    fn make_tls_connect(&mut self, _: &str) -> Result<Handshake, Infallible> {
        Ok(self.clone())
    }
}

impl<S: Stream> TlsConnect<S> for Handshake {
    type Stream = Secured<S>;
    type Error = io::Error;
    type Future = BoxFuture<'static, io::Result<Secured<S>>>;

    fn connect(self, socket: S) -> Self::Future {
        self.has_begun.store(true, Ordering::Relaxed);
        let Ok(connector) = MakeTlsConnect::<S>::make_tls_connect(&mut super::connector(&self.config), &self.host);
        Box::pin(async move {
            let stream = connector.connect(socket).await.map_err(explain_handshake)?;
            let stream =
                if self.allows_cleartext { CleartextGuard::unwatched(stream) } else { CleartextGuard::new(stream) };
            Ok(SyncFilter::new(stream, &self.filter))
        })
    }
}
