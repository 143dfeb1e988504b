//! Proxies between the members of a cluster, which can hold back the bytes to or from one member.
//!
//! Each member has a loopback address of its own and connects from it, which tells a proxy the source of a connection.
//! Held bytes are delivered when the cut ends, as TCP would retransmit them.

use std::io;
use std::net::{IpAddr, SocketAddr};

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{ReadHalf, WriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::task::JoinSet;

use crate::limits::{POLL_INTERVAL, PROXY_BUFFER_BYTES};

/// The members whose bytes are held back.
#[derive(Debug, Clone, Copy, Default)]
pub struct Cut {
    pub from: Option<IpAddr>,
    pub to: Option<IpAddr>,
}

impl Cut {
    fn passes(&self, from: IpAddr, to: IpAddr) -> bool {
        self.from != Some(from) && self.to != Some(to)
    }
}

/// Dropping it closes the proxies and their connections.
#[derive(Debug, Default)]
pub struct Network {
    cut: watch::Sender<Cut>,
    proxies: JoinSet<()>,
}

impl Network {
    /// Starts a proxy for the member that listens at `member`, and returns the proxy's address.
    pub async fn proxy(&mut self, member: SocketAddr) -> io::Result<SocketAddr> {
        let listener = TcpListener::bind((member.ip(), 0)).await?;
        let address = listener.local_addr()?;
        self.proxies.spawn(accept(listener, member, self.cut.subscribe()));
        Ok(address)
    }

    pub fn set(&self, cut: Cut) {
        self.cut.send_replace(cut);
    }
}

async fn accept(listener: TcpListener, member: SocketAddr, cut: watch::Receiver<Cut>) {
    let mut connections = JoinSet::new();
    loop {
        match listener.accept().await {
            Ok((stream, source)) => drop(connections.spawn(relay(stream, source.ip(), member, cut.clone()))),
            Err(_) => tokio::time::sleep(POLL_INTERVAL).await,
        }
        while connections.try_join_next().is_some() {}
    }
}

async fn relay(
    mut near: TcpStream,
    source: IpAddr,
    member: SocketAddr,
    mut cut: watch::Receiver<Cut>,
) -> io::Result<()> {
    let target = member.ip();
    // TCP's handshake needs both directions.
    cut.wait_for(|cut| cut.passes(source, target) && cut.passes(target, source)).await.map_err(io::Error::other)?;
    let mut far = TcpStream::connect(member).await?;
    near.set_nodelay(true)?;
    far.set_nodelay(true)?;
    let ((near_in, near_out), (far_in, far_out)) = (near.split(), far.split());
    let there = copy(near_in, far_out, (source, target), cut.clone());
    let back = copy(far_in, near_out, (target, source), cut);
    let (there, back) = tokio::join!(there, back);
    there.and(back)
}

/// Copies one direction of a connection. Its end is held back like its bytes.
async fn copy(
    mut input: ReadHalf<'_>,
    mut output: WriteHalf<'_>,
    (from, to): (IpAddr, IpAddr),
    mut cut: watch::Receiver<Cut>,
) -> io::Result<()> {
    let mut buffer = vec![0; PROXY_BUFFER_BYTES];
    loop {
        let length = input.read(&mut buffer).await.unwrap_or(0);
        cut.wait_for(|cut| cut.passes(from, to)).await.map_err(io::Error::other)?;
        if length == 0 {
            return output.shutdown().await;
        }
        output.write_all(&buffer[..length]).await?;
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tokio::net::TcpSocket;

    use super::*;

    #[tokio::test]
    async fn a_cut_holds_one_direction_until_it_ends() {
        let (source, target): (IpAddr, IpAddr) = ([127, 0, 0, 2].into(), [127, 0, 0, 3].into());
        let (mut network, member) = (Network::default(), TcpListener::bind((target, 0)).await.unwrap());
        let proxy = network.proxy(member.local_addr().unwrap()).await.unwrap();
        let socket = TcpSocket::new_v4().unwrap();
        socket.bind((source, 0).into()).unwrap();
        let mut near = socket.connect(proxy).await.unwrap();
        let (mut far, _) = member.accept().await.unwrap();

        network.set(Cut { from: None, to: Some(source) });
        far.write_u8(1).await.unwrap();
        near.write_u8(2).await.unwrap();
        assert_eq!(far.read_u8().await.unwrap(), 2);
        assert!(tokio::time::timeout(Duration::from_millis(100), near.read_u8()).await.is_err());
        network.set(Cut::default());
        assert_eq!(near.read_u8().await.unwrap(), 1);
    }
}
