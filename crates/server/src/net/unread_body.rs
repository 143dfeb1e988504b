//! Drains the rest of a request body if the response was sent without reading it, as happens for a refusal.
//!
//! Otherwise hyper would reset the HTTP/2 stream or close the HTTP/1 connection while the client is still sending. Both
//! are allowed, but curl 7.88 and nginx then report a broken connection instead of the response.

use std::future::poll_fn;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use axum::BoxError;
use bytes::Bytes;
use hyper::body::{Body, Frame, Incoming, SizeHint};
use hyper::{Request, Version, header};
use tokio::runtime::Handle;
use tokio::time::timeout;

use crate::limits::{UNREAD_BODY_DISCARDED_FOR, UNREAD_BODY_PAUSE_MAX};

/// A body whose rest is read in the background when it is dropped.
#[derive(Debug)]
pub struct Drained {
    /// `None` after the end of the body.
    body: Option<Incoming>,
    /// False while the client waits for `100 Continue`, which the first read sends.
    is_coming: bool,
    /// A gRPC stream may never end, and gRPC clients expect the reset.
    is_grpc: bool,
    is_http2: bool,
}

pub fn drained(request: Request<Incoming>) -> Request<Drained> {
    let is_coming = !request.headers().contains_key(header::EXPECT);
    let kind = request.headers().get(header::CONTENT_TYPE);
    let is_grpc = kind.is_some_and(|kind| kind.as_bytes().starts_with(b"application/grpc"));
    let is_http2 = request.version() == Version::HTTP_2;
    request.map(|body| Drained { body: Some(body), is_coming, is_grpc, is_http2 })
}

impl Body for Drained {
    type Data = Bytes;
    type Error = BoxError;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, BoxError>>> {
        self.is_coming = true;
        let Some(body) = &mut self.body else { return Poll::Ready(None) };
        let frame = ready!(Pin::new(body).poll_frame(cx));
        // hyper reports an HTTP/2 stream that was reset without an error code like a complete one. A relay would pass
        // the part on as the whole body.
        if frame.is_none() && self.body.take().is_some_and(|body| self.is_http2 && !body.is_end_stream()) {
            return Poll::Ready(Some(Err("the client has cancelled the request".into())));
        }
        Poll::Ready(frame.map(|frame| frame.map_err(BoxError::from)))
    }

    fn is_end_stream(&self) -> bool {
        self.body.as_ref().is_none_or(Incoming::is_end_stream)
    }

    fn size_hint(&self) -> SizeHint {
        self.body.as_ref().map_or_else(|| SizeHint::with_exact(0), Incoming::size_hint)
    }
}

impl Drop for Drained {
    fn drop(&mut self) {
        if self.is_coming
            && !self.is_grpc
            && !self.is_end_stream()
            && let (Some(body), Ok(runtime)) = (self.body.take(), Handle::try_current())
        {
            runtime.spawn(async { timeout(UNREAD_BODY_DISCARDED_FOR, discard(body)).await.ok() });
        }
    }
}

async fn discard(mut body: Incoming) {
    while let Ok(Some(Ok(_))) = timeout(UNREAD_BODY_PAUSE_MAX, poll_fn(|cx| Pin::new(&mut body).poll_frame(cx))).await {
    }
}
