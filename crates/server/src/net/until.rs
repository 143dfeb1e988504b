//! A stream that fails once an event has happened. It ends a connection whatever protocol runs on it by then.

use std::io;
use std::pin::Pin;
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll, ready};

use futures_util::future::BoxFuture;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

pub(crate) struct Until<S> {
    stream: S,
    /// `None` after the event. Only reads wait for it, and writes fail once a read has seen it.
    event: Option<BoxFuture<'static, ()>>,
    health: StreamHealth,
}

/// Tells whether a stream has failed. Errors after its orderly end do not count.
#[derive(Debug, Clone, Default)]
pub(crate) struct StreamHealth(Arc<OnceLock<bool>>);

impl StreamHealth {
    pub fn has_failed(&self) -> bool {
        self.0.get() == Some(&true)
    }

    fn end(&self, has_failed: bool) {
        self.0.get_or_init(|| has_failed);
    }
}

impl<S: Unpin> Until<S> {
    pub fn new(stream: S, event: impl Future<Output = ()> + Send + 'static) -> Until<S> {
        Until { stream, event: Some(Box::pin(event)), health: StreamHealth::default() }
    }

    pub fn health(&self) -> StreamHealth {
        self.health.clone()
    }

    fn poll<T>(&mut self, poll: impl FnOnce(Pin<&mut S>) -> Poll<io::Result<T>>) -> Poll<io::Result<T>> {
        let polled = match self.event {
            Some(_) => poll(Pin::new(&mut self.stream)),
            None => Poll::Ready(Err(io::ErrorKind::ConnectionAborted.into())),
        };
        if matches!(polled, Poll::Ready(Err(_))) {
            self.health.end(true);
        }
        polled
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Until<S> {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        self.event.take_if(|event| event.as_mut().poll(cx).is_ready());
        let space = buffer.remaining();
        ready!(self.poll(|stream| stream.poll_read(cx, buffer)))?;
        if space > 0 && buffer.remaining() == space {
            self.health.end(false);
        }
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Until<S> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.poll(|stream| stream.poll_write(cx, bytes))
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.poll(|stream| stream.poll_flush(cx))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.poll(|stream| stream.poll_shutdown(cx))
    }
}
