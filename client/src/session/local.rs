//! Connects to a server on the same host over a Unix socket, which is cheaper than TCP (see
//! `docs/internals/design.md`).

use std::net::SocketAddr;
use std::os::unix::fs::MetadataExt;
use std::{fs, io};

use handfast_wire::local_name;
use tokio::net::UnixStream;

/// The id that the system shows for every user that a container does not know.
const NOBODY: u32 = 65_534;

/// The socket of the packaged service, for those who belong to its group.
const OF_PACKAGE: &str = "/run/handfast/socket";

/// `None` if the address is not on this host, or the listener cannot be trusted.
pub async fn connect(place: SocketAddr) -> io::Result<Option<UnixStream>> {
    if !place.ip().is_loopback() {
        return Ok(None);
    }
    let stream = UnixStream::connect(local_name(place)).await?;
    let (listens, asks) = (stream.peer_cred()?.uid(), fs::metadata("/proc/self")?.uid());
    if is_believed(listens, asks) {
        return Ok(Some(stream));
    }
    // The packaged service runs as a user of its own. Only root can have put that user's file there.
    match fs::metadata(OF_PACKAGE) {
        Ok(file) if file.uid() == listens => {
            let Ok(packaged) = UnixStream::connect(OF_PACKAGE).await else { return Ok(None) };
            // Another server of the same user may listen at this address.
            let is_same =
                packaged.peer_cred()?.pid().is_some_and(|pid| stream.peer_cred().is_ok_and(|it| it.pid() == Some(pid)));
            Ok(is_same.then_some(packaged))
        }
        Ok(_) | Err(_) => Ok(None),
    }
}

/// Any user can listen on the local name that belongs to a port, even if the port is a tunnel to another host. So the client
/// trusts only a listener that runs as its own user or as root.
fn is_believed(listens: u32, asks: u32) -> bool {
    listens == 0 || (listens == asks && asks != NOBODY)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn another_user_is_not_believed() {
        let users = [(0, 0), (0, 1000), (1000, 1000), (1000, 0), (1000, 1001), (NOBODY, NOBODY)];
        assert_eq!(users.map(|(listens, asks)| is_believed(listens, asks)), [true, true, true, false, false, false]);
    }
}
