//! A follower passes the connection of a server that wants to join the directory on to the leader. TLS runs from end to
//! end. The relay is short, because the new machine learns the addresses of all members with the first documents.

use std::io;

use tokio::io::copy_bidirectional;
use tokio::net::TcpStream;

use super::Machines;
use super::keys::is_applicant_hello;
use crate::net::peer_tls::peek_first_bytes;

impl Machines {
    pub(super) async fn relay_applicant(&self, stream: std::net::TcpStream) -> io::Result<()> {
        let mut stream = TcpStream::from_std(stream)?;
        if !is_applicant_hello(&peek_first_bytes(&stream).await?) {
            return Ok(());
        }
        let leader = self.cluster.other_leader().ok_or_else(|| io::Error::other("there is no leader"))?;
        let mut upstream = TcpStream::connect(&leader.address).await?;
        // Such a leader admits local callers without a token, and would take this member for the caller.
        let needs_no_token =
            leader.url.starts_with("http://") && upstream.peer_addr()?.ip().to_canonical().is_loopback();
        if needs_no_token && !self.may_waive_token(&stream).await {
            return Err(io::Error::other("the leader would waive the token, and this member would not"));
        }
        upstream.set_nodelay(true)?;
        copy_bidirectional(&mut stream, &mut upstream).await.map(drop)
    }
}
