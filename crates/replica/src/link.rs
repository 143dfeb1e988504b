//! Frames over a byte stream between two members. Each frame follows its length, as four bytes in little-endian order.

use std::io::{self, ErrorKind};
use std::time::Duration;

use bytes::{Buf, Bytes, BytesMut};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, ReadHalf, WriteHalf};
use tokio::time::{Instant, timeout};

use crate::limits::{FRAME_BYTES_MAX, PROGRESS_REPORTED_EVERY};

const LENGTH_BYTES: usize = size_of::<u32>();

/// The least space that a read offers.
const READ_BYTES: usize = 16 << 10;

/// A reliable byte stream in both directions.
pub trait Duplex: AsyncRead + AsyncWrite + Send + Unpin + 'static {}

impl<S: AsyncRead + AsyncWrite + Send + Unpin + 'static> Duplex for S {}

/// A connection to another member. Every error means that the member is unreachable, and ends the link.
#[derive(derive_more::Debug)]
#[debug("Link(..)")]
pub struct Link {
    pub(crate) reader: FrameReader,
    pub(crate) writer: FrameWriter,
}

impl Link {
    /// A send fails if the stream takes no byte for `stalled_after`.
    pub fn new(stream: impl Duplex, stalled_after: Duration) -> Link {
        let (read, write) = tokio::io::split(Box::new(stream) as Box<dyn Duplex>);
        let reader = FrameReader { read, buffer: BytesMut::new(), reported: None };
        Link { reader, writer: FrameWriter { write, stalled_after } }
    }

    /// Lets [`crate::Member::serve`] send empty frames while a request is arriving. The sender cannot tell a slow link
    /// from a broken one by itself, because the buffers between them hold megabytes.
    #[must_use]
    pub fn reporting_progress(mut self) -> Link {
        self.reader.reported = Some(Instant::now());
        self
    }

    pub async fn send(&mut self, frame: Bytes) -> io::Result<()> {
        self.writer.send(frame).await
    }

    /// Waits for the next frame, without a timeout. It is cancel safe.
    pub async fn receive(&mut self) -> io::Result<Bytes> {
        self.reader.receive().await
    }
}

pub(crate) struct FrameReader {
    read: ReadHalf<Box<dyn Duplex>>,
    buffer: BytesMut,
    /// When progress was last reported, if this link reports it.
    reported: Option<Instant>,
}

impl FrameReader {
    pub(crate) async fn receive(&mut self) -> io::Result<Bytes> {
        loop {
            if let Some(frame) = self.receive_or_progress().await? {
                return Ok(frame);
            }
        }
    }

    /// Returns `None` if a part of a frame has arrived, and it is time to report that. It is cancel safe.
    pub(crate) async fn receive_or_progress(&mut self) -> io::Result<Option<Bytes>> {
        let buffered = self.buffer.len();
        loop {
            let length = self.buffer.first_chunk().map(|length| u32::from_le_bytes(*length) as usize);
            if length.is_some_and(|length| length > FRAME_BYTES_MAX) {
                return Err(io::Error::new(ErrorKind::InvalidData, "a frame exceeds the size limit"));
            }
            let missing = (LENGTH_BYTES + length.unwrap_or(0)).saturating_sub(self.buffer.len());
            if let (Some(length), 0) = (length, missing) {
                self.buffer.advance(LENGTH_BYTES);
                return Ok(Some(self.buffer.split_to(length).freeze()));
            }
            if self.buffer.len() > buffered && self.reported.is_some_and(|at| at.elapsed() >= PROGRESS_REPORTED_EVERY) {
                self.reported = Some(Instant::now());
                return Ok(None);
            }
            if self.buffer.capacity() - self.buffer.len() < missing {
                self.buffer.reserve(missing.max(READ_BYTES));
            }
            if self.read.read_buf(&mut self.buffer).await? == 0 {
                return Err(io::Error::new(ErrorKind::UnexpectedEof, "the member closed the connection"));
            }
        }
    }
}

pub(crate) struct FrameWriter {
    write: WriteHalf<Box<dyn Duplex>>,
    stalled_after: Duration,
}

impl FrameWriter {
    pub(crate) async fn send(&mut self, frame: Bytes) -> io::Result<()> {
        self.write(frame).await?;
        self.flush().await
    }

    /// Writes a frame that may stay in the stream's buffer until the next flush.
    pub(crate) async fn write(&mut self, frame: Bytes) -> io::Result<()> {
        let length = u32::try_from(frame.len()).map_err(io::Error::other)?.to_le_bytes();
        let mut bytes = Buf::chain(&length[..], frame);
        while bytes.has_remaining() {
            if timeout(self.stalled_after, self.write.write_buf(&mut bytes)).await?? == 0 {
                return Err(ErrorKind::WriteZero.into());
            }
        }
        Ok(())
    }

    pub(crate) async fn flush(&mut self) -> io::Result<()> {
        timeout(self.stalled_after, self.write.flush()).await?
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn frames_arrive_whole_and_an_oversized_one_is_refused() {
        let (near, far) = tokio::io::duplex(7);
        let [mut near, mut far] = [near, far].map(|stream| Link::new(stream, Duration::from_secs(60)));
        let frames = [Bytes::new(), Bytes::from(vec![1; 3 * READ_BYTES]), Bytes::from_static(b"x")];
        for frame in frames {
            let (sent, received) = tokio::join!(near.send(frame.clone()), far.receive());
            assert_eq!((sent.unwrap(), received.unwrap()), ((), frame));
        }
        near.writer.write.write_all(&[0xff; 4]).await.unwrap();
        assert_eq!(far.receive().await.unwrap_err().kind(), ErrorKind::InvalidData);
    }
}
