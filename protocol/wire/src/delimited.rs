//! Framing for sessions that use a dedicated connection instead of gRPC.
//!
//! The connection starts as an HTTP upgrade request. After the upgrade it carries only session messages, each prefixed
//! with its length, in protobuf's length-delimited format. A message without frames is a heartbeat.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use bytes::{Buf, BytesMut};
use prost::Message;
use tokio::io::{AsyncRead, AsyncReadExt};
use tonic::metadata::MetadataValue;
use tonic::{Request, Status};

/// The path of the upgrade request.
pub const SESSION_PATH: &str = "/session";
pub const SESSION_PROTOCOL: &str = "handfast";

/// A header that Handfast's own clients send with gRPC requests. Browsers do not let scripts set headers that start
/// with `sec-`, so the header proves that the request did not come from a web page.
pub const NO_PAGE_HEADER: &str = "sec-handfast";

/// Adds [`NO_PAGE_HEADER`] to a request.
pub fn from_no_page<T>(mut request: Request<T>) -> Request<T> {
    request.metadata_mut().insert(NO_PAGE_HEADER, MetadataValue::from_static("1"));
    request
}

/// Returns the name of the Unix socket on which local clients can reach the server that listens on `address`. The name
/// is in the abstract namespace, which only Linux supports.
pub fn local_name(address: SocketAddr) -> String {
    format!("\0{SESSION_PROTOCOL} {address}")
}

/// The interval between a server's heartbeats.
pub const HEARTBEAT: Duration = Duration::from_secs(10);

/// The read size while the next message's length is unknown. An idle connection keeps a buffer of this size.
const READ_BYTES: usize = 8 << 10;

/// The maximum length of a 64-bit varint, which has 7 bits per byte.
const LENGTH_BYTES_MAX: usize = 10;

/// A read buffer that splits a byte stream into length-delimited messages.
#[derive(Debug)]
pub struct Delimited {
    read: BytesMut,
    message_bytes_max: usize,
}

impl Delimited {
    pub fn new(message_bytes_max: usize) -> Delimited {
        Delimited { read: BytesMut::with_capacity(READ_BYTES), message_bytes_max }
    }

    /// Reads the next message, or returns `None` if the stream ends at a message boundary. This method is cancel safe.
    ///
    /// # Errors
    ///
    /// See [`Self::read`] and [`Self::take`].
    pub async fn next<M: Message + Default>(
        &mut self,
        stream: &mut (impl AsyncRead + Unpin),
    ) -> Result<Option<M>, Status> {
        loop {
            if let Some(message) = self.take()? {
                return Ok(Some(message));
            }
            if !self.read(stream).await? {
                return Ok(None);
            }
        }
    }

    /// Waits for data and appends it to the buffer. Returns `false` if the stream ends at a message boundary. This
    /// method is cancel safe.
    ///
    /// # Errors
    ///
    /// Fails if the connection is lost or ends in the middle of a message.
    pub async fn read(&mut self, stream: &mut (impl AsyncRead + Unpin)) -> Result<bool, Status> {
        match stream.read_buf(&mut self.read).await? {
            0 if self.read.is_empty() => Ok(false),
            0 => Err(io::Error::from(io::ErrorKind::UnexpectedEof).into()),
            _ => Ok(true),
        }
    }

    /// Returns the buffer, for callers that read from the connection themselves. If the next message's length is known,
    /// the buffer has capacity for the rest of that message.
    pub fn buffer(&mut self) -> &mut BytesMut {
        &mut self.read
    }

    /// Removes and returns the next message if it is completely buffered.
    ///
    /// # Errors
    ///
    /// Fails if the message is too long or malformed. The connection is then unusable, because the next message
    /// boundary is unknown.
    pub fn take<M: Message + Default>(&mut self) -> Result<Option<M>, Status> {
        let Some(end) = self.read.iter().take(LENGTH_BYTES_MAX).position(|byte| *byte < 0x80) else {
            let is_length = self.read.len() < LENGTH_BYTES_MAX;
            return if is_length { Ok(None) } else { Err(Status::internal("no length of a message")) };
        };
        let (behind, malformed) = (end + 1, |error: prost::DecodeError| Status::internal(error.to_string()));
        let length = prost::decode_length_delimiter(&self.read[..behind]).map_err(malformed)?;
        if length > self.message_bytes_max {
            let text = format!("a message of {length} bytes, where {} are allowed", self.message_bytes_max);
            return Err(Status::out_of_range(text));
        }
        if self.read.len() < behind + length {
            // Reserve more than the message needs. A read that leaves spare capacity shows that no more data is
            // waiting, which saves another read.
            self.read.reserve(behind + length - self.read.len() + READ_BYTES);
            return Ok(None);
        }
        self.read.advance(behind);
        let message = self.read.split_to(length).freeze();
        if self.read.is_empty() {
            // The message keeps the whole buffer alive, so allocate a new buffer for the next read.
            self.read = BytesMut::with_capacity(READ_BYTES);
        }
        M::decode(message).map(Some).map_err(malformed)
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::AsyncWriteExt;

    use super::*;
    use crate::v1;

    fn message(bytes: usize) -> v1::ClientFrames {
        let part = v1::StageBody { bytes: vec![7; bytes].into(), ..Default::default() };
        let request = Some(v1::Request { ask: Some(v1::request::Ask::StageBody(part)) });
        v1::ClientFrames { frames: vec![v1::ClientFrame { id: 1, request }] }
    }

    #[tokio::test]
    async fn messages_come_whole_however_their_bytes_do() {
        let sent = [message(0), v1::ClientFrames::default(), message(100), message(3 * READ_BYTES), message(1)];
        let bytes: Vec<u8> = sent.iter().flat_map(Message::encode_length_delimited_to_vec).collect();
        for (at_a_time, end) in [(1, 0), (7, 0), (READ_BYTES, 0), (bytes.len(), 0), (READ_BYTES, 1)] {
            let (mut far, mut near) = tokio::io::duplex(at_a_time);
            let written = bytes[..bytes.len() - end].to_vec();
            tokio::spawn(async move { far.write_all(&written).await });
            let (mut stream, mut taken) = (Delimited::new(4 * READ_BYTES), Vec::new());
            let ended = loop {
                match stream.next::<v1::ClientFrames>(&mut near).await {
                    Ok(Some(message)) => taken.push(message),
                    Ok(None) => break None,
                    Err(error) => break Some(error.message().to_owned()),
                }
            };
            assert_eq!(taken, sent[..sent.len() - end], "{at_a_time} bytes at a time");
            assert_eq!(ended, (end > 0).then(|| "unexpected end of file".to_owned()));
        }
    }

    #[test]
    fn an_invalid_message_is_refused_before_space_is_reserved() {
        let refused = [
            (&[0xff; 10][..], "no length of a message"),
            (&[0xe9, 0x07], "a message of 1001 bytes, where 1000 are allowed"),
            (&[0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0x01], "a message of 18446744073709551615 bytes"),
            (&[0x01, 0x07], "wire type"),
        ];
        for (bytes, why) in refused {
            let mut stream = Delimited::new(1000);
            stream.buffer().extend_from_slice(bytes);
            let error = stream.take::<v1::ClientFrames>().unwrap_err();
            assert!(error.message().contains(why), "{bytes:?}: {error}");
        }
    }

    #[test]
    fn a_silent_connection_keeps_no_large_buffer() {
        let large = message(1 << 20);
        let mut stream = Delimited::new(2 << 20);
        stream.buffer().extend_from_slice(&large.encode_length_delimited_to_vec());
        assert!(stream.take::<v1::ClientFrames>().unwrap().is_some());
        assert_eq!(stream.buffer().capacity(), READ_BYTES);
    }
}
