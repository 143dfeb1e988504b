//! Checks that a deposed leader answers no read from its own state (P73). The other members create a queue, and the old
//! leader is then asked for it. It may relay the request or refuse it, but must not say that there is no such queue.
//!
//! The read is a bare HTTP request, because a client would move on to the new leader.

use std::io;
use std::net::SocketAddr;

use handfast_client::{Handfast, QueueSettings};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};

use crate::limits::{MEMBER_ANSWERS_WITHIN, MEMBERS_POLL_INTERVAL};
use crate::worker_recorder::now;

/// Tries until the members at `url` have committed a new queue, and returns its name.
pub async fn create_queue(url: &str) -> String {
    loop {
        let name = format!("failover-{}", now());
        let attempt =
            async { Handfast::connect(url).await.ok()?.create_queue(&name, QueueSettings::default()).await.ok() };
        if let Ok(Some(())) = timeout(MEMBER_ANSWERS_WITHIN, attempt).await {
            return name;
        }
        sleep(MEMBERS_POLL_INTERVAL).await;
    }
}

/// A request for a queue that has been sent.
#[derive(Debug)]
pub struct Read(TcpStream);

impl Read {
    /// This works while the member is stopped: the request waits in its socket.
    pub async fn send(member: SocketAddr, queue: &str) -> io::Result<Read> {
        let mut stream = TcpStream::connect(member).await?;
        let request = format!("GET /v1/queues/{queue} HTTP/1.1\r\nhost: {member}\r\nconnection: close\r\n\r\n");
        stream.write_all(request.as_bytes()).await?;
        Ok(Read(stream))
    }

    /// Whether the member denies that the queue exists. `None` if it does not answer.
    pub async fn into_staleness(self) -> Option<bool> {
        let mut lines = BufReader::new(self.0).lines();
        let status = timeout(MEMBER_ANSWERS_WITHIN, lines.next_line()).await.ok()?.ok()??;
        Some(status.starts_with("HTTP/1.1 404"))
    }
}
