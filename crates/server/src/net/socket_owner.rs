//! Finds the Unix user who owns the other end of a TCP connection over loopback (S3).
//!
//! A socket that its process has closed has no inode, and the kernel reports root as its owner. It never counts.

use std::fs;
use std::net::{IpAddr, SocketAddr};

use bytes::BufMut;
use nix::libc::{AF_INET, AF_INET6, IPPROTO_TCP, NLM_F_REQUEST};
use rustix::net::{AddressFamily, RecvFlags, SendFlags, SocketFlags, SocketType, netlink};

/// The type of a request to sock_diag(7), and of a response without an error.
const SOCK_DIAG_BY_FAMILY: u16 = 20;
/// The size of `nlmsghdr` and `inet_diag_req_v2`.
const REQUEST_BYTES: u32 = 72;
/// The offsets of `id.idiag_dport`, `idiag_uid` and `idiag_inode` in a response.
const REMOTE_PORT_AT: usize = 22;
const UID_AT: usize = 80;
const INODE_AT: usize = 84;

/// Returns the owner of the open socket on this host that is connected from `client` to `server`.
pub(super) fn owner(client: SocketAddr, server: SocketAddr) -> Option<u32> {
    // The tables take milliseconds to read, but sandboxes and emulators lack sock_diag.
    from_sock_diag(client, server).or_else(|| from_tables(client, server))
}

fn from_sock_diag(client: SocketAddr, server: SocketAddr) -> Option<u32> {
    let mut request = Vec::new();
    request.put_u32_ne(REQUEST_BYTES);
    request.put_u16_ne(SOCK_DIAG_BY_FAMILY);
    request.put_u16_ne(NLM_F_REQUEST as u16);
    // The sequence number and the sender.
    request.put_u64(0);
    request.put_slice(&[if client.is_ipv4() { AF_INET } else { AF_INET6 } as u8, IPPROTO_TCP as u8, 0, 0]);
    // All states.
    request.put_u32(u32::MAX);
    request.put_u16(client.port());
    request.put_u16(server.port());
    for address in [client, server].map(|end| octets(end.ip())) {
        request.put_slice(&address);
        request.put_bytes(0, 16 - address.len());
    }
    // No interface, and no cookie.
    request.put_u32(0);
    request.put_u64(u64::MAX);

    let (kind, flags) = (SocketType::DGRAM, SocketFlags::CLOEXEC);
    let socket = rustix::net::socket_with(AddressFamily::NETLINK, kind, flags, Some(netlink::SOCK_DIAG)).ok()?;
    rustix::net::send(&socket, &request, SendFlags::empty()).ok()?;
    let mut response = [0; INODE_AT + 4];
    rustix::net::recv(&socket, &mut response, RecvFlags::DONTWAIT).ok()?;
    let number = |at: usize| response[at..].first_chunk().copied().map(u32::from_ne_bytes);
    // Without such a connection, the kernel returns a listener on the client's port, which has no remote port.
    let is_connected = response[4..].starts_with(&SOCK_DIAG_BY_FAMILY.to_ne_bytes())
        && response[REMOTE_PORT_AT..].starts_with(&server.port().to_be_bytes());
    number(UID_AT).filter(|_| is_connected && number(INODE_AT) != Some(0))
}

fn from_tables(client: SocketAddr, server: SocketAddr) -> Option<u32> {
    // Java, for one, reaches IPv4 addresses through IPv6 sockets.
    let mapped = |end: SocketAddr| match end.ip() {
        IpAddr::V4(address) => SocketAddr::new(address.to_ipv6_mapped().into(), end.port()),
        IpAddr::V6(_) => end,
    };
    [("tcp", [client, server]), ("tcp6", [client, server].map(mapped))].into_iter().find_map(|(table, ends)| {
        let [client, server] = ends.map(as_in_table);
        fs::read_to_string(format!("/proc/net/{table}")).ok()?.lines().find_map(|line| {
            let [_, local, remote, _, _, _, _, uid, _, inode, ..] = Vec::from_iter(line.split_whitespace())[..] else {
                return None;
            };
            uid.parse().ok().filter(|_| local == client && remote == server && inode != "0")
        })
    })
}

fn as_in_table(end: SocketAddr) -> String {
    let octets = octets(end.ip());
    let words = octets.as_chunks().0.iter().map(|word| format!("{:08X}", u32::from_ne_bytes(*word)));
    format!("{}:{:04X}", String::from_iter(words), end.port())
}

fn octets(address: IpAddr) -> Vec<u8> {
    match address {
        IpAddr::V4(address) => address.octets().into(),
        IpAddr::V6(address) => address.octets().into(),
    }
}

#[cfg(test)]
mod tests {
    use std::net::{TcpListener, TcpStream};

    use super::*;

    #[test]
    fn s3_only_an_open_socket_has_an_owner() {
        let own = Some(rustix::process::geteuid().as_raw());
        let has_ipv6 = TcpListener::bind("[::1]:0").is_ok();
        let hosts = [("127.0.0.1", "127.0.0.1"), ("127.0.0.1", "::ffff:127.0.0.1"), ("::1", "::1")];
        for (listens, connects) in &hosts[..if has_ipv6 { 3 } else { 1 }] {
            let listener = TcpListener::bind((*listens, 0)).unwrap();
            let server = listener.local_addr().unwrap();
            let stream = TcpStream::connect((*connects, server.port())).unwrap();
            let (_accepted, client) = listener.accept().unwrap();
            assert_eq!([owner(client, server), from_tables(client, server)], [own, own], "{connects}");
            assert_eq!(owner(server, SocketAddr::new(server.ip(), 1)), None, "a listener");
            drop(stream);
            assert_eq!(owner(client, server), None, "{connects}, closed");
        }
    }
}
