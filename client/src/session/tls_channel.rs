//! A TLS connector for gRPC. tonic's own connector does not support certificate pinning.

use std::future::Future;
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};

use handfast_tls::{Connector, TlsStream};
use hyper::Uri;
use hyper_util::rt::TokioIo;
use tokio::net::TcpStream;
use tonic::codegen::Service;

/// The port of `https` when a URL names none.
pub const HTTPS_PORT: u16 = 443;

/// Connects to the host of a URL.
#[derive(Debug, Clone)]
pub struct TlsChannel(pub Connector);

type Stream = TokioIo<TlsStream<TcpStream>>;

impl Service<Uri> for TlsChannel {
    type Response = Stream;
    type Error = io::Error;
    type Future = Pin<Box<dyn Future<Output = io::Result<Stream>> + Send>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, server: Uri) -> Self::Future {
        let tls = self.0.clone();
        Box::pin(async move {
            let host = server.host().unwrap_or_default();
            let port = server.port_u16().unwrap_or(HTTPS_PORT);
            let stream = TcpStream::connect((host.trim_matches(['[', ']']), port)).await?;
            stream.set_nodelay(true)?;
            Ok(TokioIo::new(tls.connect(host, stream).await?))
        })
    }
}
