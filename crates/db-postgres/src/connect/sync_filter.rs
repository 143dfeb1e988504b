//! A stream wrapper that lets several requests of the driver share one `Sync` message.
//!
//! The driver ends each statement with a `Sync`, for which PostgreSQL makes a system call to send its response. Between
//! the queries [`OPEN`] and [`CLOSE`], the filter removes them, and gives the driver the `ReadyForQuery` that it
//! expects for each. After an error PostgreSQL skips the remaining statements, whose responses then have nothing else.
//!
//! ```text
//! driver       OPEN    Bind Execute Sync             Bind Execute Sync             CLOSE
//! socket               Bind Execute                  Bind Execute                  Sync
//! PostgreSQL           BindComplete CommandComplete  BindComplete CommandComplete  ReadyForQuery
//! driver gets  Ready   the same, Ready               the same, Ready               the same
//! ```

use std::collections::VecDeque;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, ready};

use bytes::{Buf, BytesMut};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio_postgres::tls::{ChannelBinding, TlsStream};

use crate::limits::{WRITE_BYTES_MAX, WRITE_BYTES_MIN};

/// The signals to the filter are simple queries, so that they keep their place among the driver's requests. Each
/// request between them must execute one statement to its end, with the extended protocol.
pub const OPEN: &str = "-- handfast: open pipeline";
pub const CLOSE: &str = "-- handfast: close pipeline";

/// A message begins with its tag and its length.
const HEADER_BYTES: usize = 5;

const QUERY_TAG: u8 = b'Q';
const SYNC_TAG: u8 = b'S';
const COMMAND_COMPLETE_TAG: u8 = b'C';
const EMPTY_QUERY_TAG: u8 = b'I';
const READY_TAG: u8 = b'Z';

const SYNC: &[u8] = b"S\0\0\0\x04";
/// The driver ignores the transaction status.
const READY: &[u8] = b"Z\0\0\0\x05T";

/// Turns a filter on. Until then it passes all bytes unread, including those of the login and of TLS.
#[derive(Debug, Clone, Default)]
pub struct FilterSwitch(Arc<AtomicBool>);

impl FilterSwitch {
    /// The connection must be idle. Afterwards it cannot use `copy_in`, which sends a `Sync` that has no response.
    pub fn turn_on(&self) {
        self.0.store(true, Ordering::Release);
    }

    fn is_on(&self) -> bool {
        self.0.load(Ordering::Acquire)
    }
}

#[derive(Debug)]
pub struct SyncFilter<S> {
    stream: S,
    switch: FilterSwitch,
    messages: Messages,
}

/// A request for which the driver expects a `ReadyForQuery`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Request {
    Open,
    /// A statement whose `Sync` was removed.
    Unsynced,
    /// PostgreSQL sends the `ReadyForQuery`.
    Synced,
}

/// Rewrites the messages of both directions, without I/O.
#[derive(Debug, Default)]
struct Messages {
    is_open: bool,
    requests: VecDeque<Request>,
    for_server: BytesMut,
    /// The bytes of the driver's current message that are still to come.
    request_rest: usize,
    /// The beginning of a header, between two reads.
    from_server: BytesMut,
    for_driver: BytesMut,
    /// The bytes of the server's current message that are still to come.
    response_rest: usize,
    /// That message is the last for an [`Request::Unsynced`].
    ends_statement: bool,
}

impl Messages {
    /// Takes the driver's bytes until [`WRITE_BYTES_MAX`] are waiting, and returns their number. The driver offers all
    /// that it has, so `bytes` ends where a message ends.
    fn take_requests(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let mut rest = bytes;
        while !rest.is_empty() && self.for_server.len() < WRITE_BYTES_MAX {
            if self.request_rest == 0 {
                let message = message_bytes(rest).and_then(|size| rest.get(..size));
                let message = message.ok_or_else(|| io::Error::other("the driver wrote a part of a message"))?;
                if !self.note_request(message) {
                    rest.advance(message.len());
                    continue;
                }
                self.request_rest = message.len();
            }
            let size = self.request_rest.min(rest.len()).min(WRITE_BYTES_MAX);
            self.for_server.extend_from_slice(&rest[..size]);
            self.request_rest -= size;
            rest.advance(size);
        }
        Ok(bytes.len() - rest.len())
    }

    /// Returns whether PostgreSQL gets the message.
    fn note_request(&mut self, message: &[u8]) -> bool {
        let is = |query: &str| message[HEADER_BYTES..].strip_suffix(b"\0") == Some(query.as_bytes());
        let (request, is_passed) = match message[0] {
            QUERY_TAG if is(OPEN) => {
                self.is_open = true;
                (Request::Open, false)
            }
            QUERY_TAG if is(CLOSE) => {
                self.is_open = false;
                self.for_server.extend_from_slice(SYNC);
                (Request::Synced, false)
            }
            SYNC_TAG if self.is_open => (Request::Unsynced, false),
            QUERY_TAG | SYNC_TAG => (Request::Synced, true),
            _ => return true,
        };
        self.requests.push_back(request);
        is_passed
    }

    fn take_responses(&mut self, bytes: &[u8]) {
        self.from_server.extend_from_slice(bytes);
        loop {
            let size = self.response_rest.min(self.from_server.len());
            self.for_driver.extend_from_slice(&self.from_server[..size]);
            self.from_server.advance(size);
            self.response_rest -= size;
            if self.response_rest > 0 {
                return;
            }
            if std::mem::take(&mut self.ends_statement) {
                self.end_request();
            }
            let Some(size) = message_bytes(&self.from_server) else { return };
            self.response_rest = size;
            self.note_response(self.from_server[0]);
        }
    }

    /// Runs before the driver gets the message.
    fn note_response(&mut self, tag: u8) {
        while let Some(request) = self.requests.front() {
            match (request, tag) {
                (Request::Open, _) | (Request::Unsynced, READY_TAG) => self.end_request(),
                (Request::Unsynced, COMMAND_COMPLETE_TAG | EMPTY_QUERY_TAG) => {
                    self.ends_statement = true;
                    return;
                }
                (Request::Synced, READY_TAG) => {
                    self.requests.pop_front();
                    return;
                }
                _ => return,
            }
        }
    }

    fn end_request(&mut self) {
        self.requests.pop_front();
        self.for_driver.extend_from_slice(READY);
    }
}

/// The size of the first message in `bytes`, if its header is complete. The driver refuses a length below the header's.
fn message_bytes(bytes: &[u8]) -> Option<usize> {
    let [_, length @ ..] = *bytes.first_chunk::<HEADER_BYTES>()?;
    Some((u32::from_be_bytes(length) as usize).saturating_add(1).max(HEADER_BYTES))
}

impl<S> SyncFilter<S> {
    pub fn new(stream: S, switch: &FilterSwitch) -> SyncFilter<S> {
        SyncFilter { stream, switch: switch.clone(), messages: Messages::default() }
    }
}

impl<S: AsyncWrite + Unpin> SyncFilter<S> {
    fn poll_send(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let unsent = &mut self.messages.for_server;
        while !unsent.is_empty() {
            match ready!(Pin::new(&mut self.stream).poll_write(cx, unsent))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                size => unsent.advance(size),
            }
        }
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for SyncFilter<S> {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let SyncFilter { stream, switch, messages } = self.get_mut();
        if !switch.is_on() {
            return Pin::new(stream).poll_read(cx, buffer);
        }
        let before = buffer.filled().len();
        while messages.for_driver.is_empty() {
            ready!(Pin::new(&mut *stream).poll_read(cx, buffer))?;
            if buffer.filled().len() == before {
                return Poll::Ready(Ok(()));
            }
            messages.take_responses(&buffer.filled()[before..]);
            buffer.set_filled(before);
        }
        let size = messages.for_driver.len().min(buffer.remaining());
        buffer.put_slice(&messages.for_driver[..size]);
        messages.for_driver.advance(size);
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for SyncFilter<S> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        if !self.switch.is_on() {
            return Pin::new(&mut self.stream).poll_write(cx, bytes);
        }
        if self.messages.for_server.len() >= WRITE_BYTES_MAX {
            ready!(self.poll_send(cx))?;
        }
        Poll::Ready(self.messages.take_requests(bytes))
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        // The driver flushes again after `CLOSE`.
        if !self.messages.is_open || self.messages.for_server.len() >= WRITE_BYTES_MIN {
            ready!(self.poll_send(cx))?;
        }
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.poll_send(cx))?;
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}

impl<S: TlsStream + Unpin> TlsStream for SyncFilter<S> {
    fn channel_binding(&self) -> ChannelBinding {
        self.stream.channel_binding()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// One message for each tag. `(` and `)` stand for the two signals.
    fn messages(tags: &str) -> Vec<u8> {
        let message = |tag: u8| {
            let (tag, body) = match tag {
                b'(' => (QUERY_TAG, format!("{OPEN}\0")),
                b')' => (QUERY_TAG, format!("{CLOSE}\0")),
                SYNC_TAG => (tag, String::new()),
                READY_TAG => (tag, "T".to_owned()),
                _ => (tag, "ZSC".to_owned()),
            };
            [&[tag][..], &(body.len() as u32 + 4).to_be_bytes(), body.as_bytes()].concat()
        };
        tags.bytes().flat_map(message).collect()
    }

    #[test]
    fn each_request_gets_its_own_response_however_the_bytes_arrive() {
        let table = [
            // What the driver writes, PostgreSQL reads, PostgreSQL writes, and the driver reads.
            ("QBES", "QBES", "CZ2CZ", "CZ2CZ"),
            ("(BESBES)", "BEBES", "2DDC2IZ", "Z2DDCZ2IZZ"),
            ("(BESBESBES)Q", "BEBEBESQ", "2C2EZCZ", "Z2CZ2EZZZCZ"),
            ("CS(BES)(BES)", "CSBESBES", "3ZN2CNZEZ", "3ZZN2CZNZZEZZ"),
            ("()", "S", "Z", "ZZ"),
        ];
        for (written, sent, answered, read) in table {
            for size in 1..=64 {
                let (mut filter, written) = (Messages::default(), messages(written));
                assert_eq!(filter.take_requests(&written).unwrap(), written.len());
                assert_eq!(filter.for_server, messages(sent), "{sent}");
                messages(answered).chunks(size).for_each(|piece| filter.take_responses(piece));
                assert_eq!(filter.for_driver, messages(read), "{read} in pieces of {size}");
                assert_eq!(filter.requests, []);
            }
        }
    }
}
