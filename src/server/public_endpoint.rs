//! The server's public endpoint: its host names, TLS configuration and URL.

use std::net::{IpAddr, SocketAddr};
use std::path::Path;
use std::sync::Arc;

use handfast_tls::Fingerprint;

use super::builder::ServerBuilder;
use handfast_server::auth::authenticator::ListenerKind;
use handfast_server::net::builtin_ca::BuiltInCa;
use handfast_server::net::certificates::{Certificates, Source};
use handfast_server::net::handshakes::Handshakes;
use handfast_server::net::host_names::HostNames;
use handfast_server::net::tls_error::TlsError;

/// Names that every certificate from the built-in CA includes, for clients on the same host.
const NEAR: [&str; 3] = ["localhost", "127.0.0.1", "::1"];

pub struct PublicEndpoint {
    pub names: HostNames,
    /// The URL for clients on other hosts. Its fragment is the fingerprint of the built-in CA.
    pub url: String,
    pub tls: Option<Protection>,
}

pub struct Protection {
    pub certificates: Arc<Certificates>,
    pub handshakes: Arc<Handshakes>,
    /// The built-in CA's certificate as PEM, for clients that use a trust store.
    pub authority: Option<Arc<str>>,
    pin: Option<Fingerprint>,
}

impl PublicEndpoint {
    /// A non-loopback address always requires TLS (S4). A loopback address accepts TLS in addition to plain HTTP if the
    /// server has a certificate or verifies client certificates.
    pub fn open(
        data: &Path,
        address: SocketAddr,
        listener_kind: ListenerKind,
        settings: &ServerBuilder,
    ) -> Result<PublicEndpoint, TlsError> {
        let mut names = host_names(settings);
        let speaks_tls = listener_kind == ListenerKind::Network
            || settings.certificate.is_some()
            || settings.client_authority.is_some()
            || BuiltInCa::exists(data);
        let usual = usual_host(address, settings);
        let tls = if speaks_tls { Some(protect(data, &usual, address.ip(), &names, settings)?) } else { None };
        if let Some(tls) = &tls {
            names.follow(Arc::clone(&tls.certificates));
        }
        let pin = tls.as_ref().and_then(|tls| tls.pin).filter(|_| listener_kind == ListenerKind::Network);
        let url = public_url(address, listener_kind, settings)? + &pin.map(|pin| format!("#{pin}")).unwrap_or_default();
        Ok(PublicEndpoint { names, url, tls })
    }
}

/// The URL for clients on other hosts, without a fingerprint. It does not depend on the data directory.
pub fn public_url(
    address: SocketAddr,
    listener_kind: ListenerKind,
    settings: &ServerBuilder,
) -> Result<String, TlsError> {
    let advertised = settings.advertised.as_ref();
    // With an advertised address, a server on loopback is behind a proxy that terminates TLS.
    if listener_kind != ListenerKind::Network && advertised.is_none() {
        return Ok(format!("http://{address}"));
    }
    // A certificate supplied by the operator determines the server's name.
    let in_certificate = match settings.certificate.clone().filter(|_| advertised.is_none()) {
        Some((certificate, key)) => Certificates::new(Source::Files { certificate, key })?.names(),
        None => Vec::new(),
    };
    let host =
        in_certificate.into_iter().find(|name| !name.starts_with('*')).unwrap_or_else(|| usual_host(address, settings));
    let host = if host.parse::<std::net::Ipv6Addr>().is_ok() { format!("[{host}]") } else { host };
    Ok(format!("https://{host}:{}", advertised.and_then(|address| address.port()).unwrap_or(address.port())))
}

fn host_names(settings: &ServerBuilder) -> HostNames {
    let mut names = HostNames::of_machine(settings.host_names.clone());
    names.add(settings.advertised.as_ref().map(|address| address.host()));
    names
}

fn usual_host(address: SocketAddr, settings: &ServerBuilder) -> String {
    match &settings.advertised {
        Some(address) => address.host().to_owned(),
        None if address.ip().is_unspecified() => host_names(settings).of_this_machine().to_owned(),
        None => address.ip().to_string(),
    }
}

fn protect(
    data: &Path,
    host: &str,
    address: IpAddr,
    names: &HostNames,
    settings: &ServerBuilder,
) -> Result<Protection, TlsError> {
    let (source, authority, pin) = match &settings.certificate {
        Some((certificate, key)) => (Source::Files { certificate: certificate.clone(), key: key.clone() }, None, None),
        None => {
            let authority = BuiltInCa::open(data)?;
            let (pem, pin) = (authority.pem(), authority.fingerprint()?);
            let own = (!address.is_unspecified()).then_some(address.to_string());
            let known = names.iter().map(str::to_owned).chain(own).chain(NEAR.map(str::to_owned));
            let mut all = vec![host.to_owned()];
            for name in known {
                if !all.contains(&name) {
                    all.push(name);
                }
            }
            (Source::BuiltInCa { authority: Box::new(authority), names: all }, Some(pem), Some(pin))
        }
    };
    let certificates = Arc::new(Certificates::new(source)?);
    let handshakes = Handshakes::new(Arc::clone(&certificates), settings.client_authority.as_deref())?;
    Ok(Protection { certificates, handshakes: Arc::new(handshakes), authority, pin })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn url(address: &str, settings: &ServerBuilder) -> String {
        let (data, address) = (tempfile::tempdir().unwrap(), address.parse::<SocketAddr>().unwrap());
        let listener_kind = if address.ip().is_loopback() { ListenerKind::Loopback } else { ListenerKind::Network };
        PublicEndpoint::open(data.path(), address, listener_kind, settings).unwrap().url
    }

    #[test]
    fn s4_an_address_beyond_loopback_has_a_url_with_a_pin() {
        let plain = ServerBuilder::default();
        assert_eq!(url("127.0.0.1:1801", &plain), "http://127.0.0.1:1801");
        assert!(url("192.0.2.7:1801", &plain).starts_with("https://192.0.2.7:1801#sha256:"));
        assert!(url("[2001:db8::7]:1801", &plain).starts_with("https://[2001:db8::7]:1801#sha256:"));
        let own = nix::unistd::gethostname().unwrap().into_string().unwrap().to_ascii_lowercase();
        assert!(url("0.0.0.0:1801", &plain).starts_with(&format!("https://{own}:1801#sha256:")));
        let advertised = ServerBuilder::default().advertise("queue.example.org".parse().unwrap());
        assert!(url("0.0.0.0:1801", &advertised).starts_with("https://queue.example.org:1801#sha256:"));
        let behind_a_proxy = ServerBuilder::default().advertise("queue.example.org:443".parse().unwrap());
        assert_eq!(url("127.0.0.1:1801", &behind_a_proxy), "https://queue.example.org:443");
    }
}
