//! Connects to a host name that resolves to several addresses. Each address gets an equal share of the timeout, so an
//! unresponsive address cannot prevent attempts on the others.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use tokio::net::lookup_host;
use tokio::time::{Instant, timeout_at};

/// Returns the deadline for the next of `left` addresses, dividing the time until `end` equally among them.
pub fn share(end: Instant, left: usize) -> Instant {
    let now = Instant::now();
    now + end.saturating_duration_since(now) / u32::try_from(left).unwrap_or(u32::MAX)
}

/// Calls `open` for each address of `HOST:PORT` in turn, and returns the first success or the last failure. The second
/// argument of `open` is true if there is only one address.
///
/// # Errors
///
/// Returns the error of `open`, or an I/O error if the name does not resolve or an address times out.
pub async fn open_first<T, E, F>(
    host_and_port: &str,
    within: Duration,
    open: impl Fn(SocketAddr, bool) -> F,
) -> Result<T, E>
where
    E: From<io::Error>,
    F: Future<Output = Result<T, E>>,
{
    let end = Instant::now() + within;
    let found = timeout_at(end, lookup_host(host_and_port)).await.map_err(io::Error::from)?;
    open_first_of(&found?.collect::<Vec<_>>(), end, open).await
}

/// Like [`open_first`], for addresses that are already resolved.
///
/// # Errors
///
/// See [`open_first`].
pub async fn open_first_of<T, E, F>(
    addresses: &[SocketAddr],
    end: Instant,
    open: impl Fn(SocketAddr, bool) -> F,
) -> Result<T, E>
where
    E: From<io::Error>,
    F: Future<Output = Result<T, E>>,
{
    let mut failure = io::Error::new(io::ErrorKind::NotFound, "the host name does not resolve to any address").into();
    for (at, address) in addresses.iter().enumerate() {
        let (began, end) = (Instant::now(), share(end, addresses.len() - at));
        match timeout_at(end, open(*address, addresses.len() == 1)).await {
            Ok(Ok(opened)) => return Ok(opened),
            Ok(Err(error)) => failure = error,
            Err(_) => {
                let silent = format!("{address} did not respond within {:?}", end - began);
                failure = io::Error::new(io::ErrorKind::TimedOut, silent).into();
            }
        }
    }
    Err(failure)
}

/// Whether `address` is a loopback address.
pub fn is_local(address: &SocketAddr) -> bool {
    address.ip().to_canonical().is_loopback()
}

/// Whether the host of a URL, with or without brackets, is `localhost` or a loopback address.
pub fn is_local_host(host: &str) -> bool {
    let address = host.trim_matches(['[', ']']).parse::<IpAddr>();
    host == "localhost" || address.is_ok_and(|address| address.to_canonical().is_loopback())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn an_address_that_is_silent_or_refuses_leaves_time_for_the_next_one() {
        let [silent, refuses, answers] = [1, 2, 3].map(|port| SocketAddr::from(([127, 0, 0, 1], port)));
        let open = async |address: SocketAddr, is_only: bool| {
            if address == silent {
                std::future::pending::<()>().await;
            }
            match address == refuses {
                true => Err(io::Error::from(io::ErrorKind::ConnectionRefused)),
                false => Ok((address, is_only)),
            }
        };
        let began = Instant::now();
        let first_of = async |addresses: &[SocketAddr]| {
            open_first_of(addresses, Instant::now() + Duration::from_secs(6), open).await
        };
        assert_eq!(first_of(&[silent, refuses, answers]).await.unwrap(), (answers, false));
        assert_eq!(began.elapsed(), Duration::from_secs(2));
        assert_eq!(first_of(&[answers]).await.unwrap(), (answers, true));
        let error = first_of(&[refuses, silent]).await.unwrap_err();
        assert_eq!(error.to_string(), "127.0.0.1:1 did not respond within 6s");
        assert_eq!(first_of(&[silent, refuses]).await.unwrap_err().kind(), io::ErrorKind::ConnectionRefused);
        assert_eq!(first_of(&[]).await.unwrap_err().to_string(), "the host name does not resolve to any address");
    }

    #[test]
    fn loopback_is_local() {
        for (ip, here) in [("127.0.0.1", true), ("127.9.9.9", true), ("::1", true), ("::ffff:127.0.0.1", true)]
            .into_iter()
            .chain([("10.0.0.7", false), ("::ffff:10.0.0.7", false), ("fe80::1", false)])
        {
            assert_eq!(is_local(&SocketAddr::new(ip.parse().unwrap(), 1)), here, "{ip}");
        }
    }
}
