//! Opens the socket of a connection. The driver can do that too, but lets no stream wrapper onto its own sockets.

use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::task::{Context, Poll};

use socket2::{SockRef, TcpKeepalive};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio_postgres::Config;
use tracing::debug;

pub trait Stream: AsyncRead + AsyncWrite + Unpin + Send + 'static {}

impl<S: AsyncRead + AsyncWrite + Unpin + Send + 'static> Stream for S {}

/// A TCP or Unix socket. With the bare box, the compiler cannot prove that the driver's futures are `Send`.
pub struct Socket(Box<dyn Stream>);

impl AsyncRead for Socket {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_read(cx, buffer)
    }
}

impl AsyncWrite for Socket {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.0).poll_write(cx, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_shutdown(cx)
    }
}

/// Where a server accepts connections.
#[derive(Debug, Clone)]
pub enum Endpoint {
    Tcp(SocketAddr),
    #[cfg(unix)]
    Unix(std::path::PathBuf),
}

impl Endpoint {
    pub async fn open(&self, config: &Config) -> io::Result<Socket> {
        match self {
            Endpoint::Tcp(address) => {
                let stream = TcpStream::connect(address).await?;
                prepare(&stream, config);
                Ok(Socket(Box::new(stream)))
            }
            #[cfg(unix)]
            Endpoint::Unix(path) => Ok(Socket(Box::new(tokio::net::UnixStream::connect(path).await?))),
        }
    }
}

/// As the driver prepares its own sockets. A socket that does not take a setting works without it.
fn prepare(stream: &TcpStream, config: &Config) {
    let socket = SockRef::from(stream);
    let mut results = vec![stream.set_nodelay(true)];
    #[cfg(target_os = "linux")]
    if let Some(timeout) = config.get_tcp_user_timeout() {
        results.push(socket.set_tcp_user_timeout(Some(*timeout)));
    }
    if config.get_keepalives() {
        let mut keepalive = TcpKeepalive::new().with_time(config.get_keepalives_idle());
        if let Some(interval) = config.get_keepalives_interval() {
            keepalive = keepalive.with_interval(interval);
        }
        if let Some(retries) = config.get_keepalives_retries() {
            keepalive = keepalive.with_retries(retries);
        }
        results.push(socket.set_tcp_keepalive(&keepalive));
    }
    for error in results.into_iter().filter_map(Result::err) {
        debug!(%error, "cannot set a socket option");
    }
}
