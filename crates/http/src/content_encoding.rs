//! Decompresses request bodies according to `Content-Encoding`.

use std::io::Read;

use axum::http::{HeaderMap, header};
use bytes::Bytes;
use flate2::bufread::{MultiGzDecoder, ZlibDecoder};

use super::Problem;

/// Values that mean "not compressed". Some libraries put the character set in this header.
const PLAIN: [&str; 8] = ["", "identity", "none", "binary", "utf-8", "utf8", "us-ascii", "iso-8859-1"];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Compression {
    Gzip,
    Deflate,
}

impl Compression {
    /// Reads `Content-Encoding`. `None`: the body is not compressed.
    pub fn of(headers: &HeaderMap) -> Result<Option<Compression>, Problem> {
        let lines = headers.get_all(header::CONTENT_ENCODING).iter();
        let lines: Vec<String> = lines.map(|line| String::from_utf8_lossy(line.as_bytes()).to_lowercase()).collect();
        let codings = lines.iter().flat_map(|line| line.split(',')).map(str::trim);
        let codings: Vec<&str> = codings.filter(|coding| !PLAIN.contains(coding)).collect();
        match codings[..] {
            [] => Ok(None),
            ["gzip" | "x-gzip"] => Ok(Some(Compression::Gzip)),
            ["deflate"] => Ok(Some(Compression::Deflate)),
            _ => Err(Problem::unsupported(format!(
                "unsupported Content-Encoding {:?}; use gzip or deflate, or omit the header to store the bytes \
                 unchanged",
                codings.join(", ")
            ))),
        }
    }

    /// Decompresses at most `bytes_max` bytes. Runs on a blocking thread, because requests may share a thread with the
    /// state machine.
    pub async fn decompress(self, compressed: Bytes, bytes_max: usize) -> Result<Bytes, Problem> {
        let decompress = move || {
            let (mut rest, mut plain) = (&compressed[..], Vec::new());
            match self {
                Compression::Gzip => MultiGzDecoder::new(&mut rest).take(bytes_max as u64).read_to_end(&mut plain)?,
                Compression::Deflate => ZlibDecoder::new(&mut rest).take(bytes_max as u64).read_to_end(&mut plain)?,
            };
            if plain.len() < bytes_max && !rest.is_empty() {
                return Err(std::io::Error::other("trailing data after the compressed stream"));
            }
            Ok(Bytes::from(plain))
        };
        let plain = tokio::task::spawn_blocking(decompress).await.unwrap_or_else(|error| Err(error.into()));
        plain.map_err(|error| Problem::malformed(format!("the body does not match its Content-Encoding: {error}")))
    }
}
