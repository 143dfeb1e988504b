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
        let advertised = settings.advertised.as_ref();
        let mut names = HostNames::of_machine(settings.host_names.clone());
        names.add(advertised.map(|address| address.host()));
        let speaks_tls = listener_kind == ListenerKind::Network
            || settings.certificate.is_some()
            || settings.client_authority.is_some()
            || BuiltInCa::exists(data);
        let usual = match advertised {
            Some(address) => address.host().to_owned(),
            None if address.ip().is_unspecified() => names.of_this_machine().to_owned(),
            None => address.ip().to_string(),
        };
        let tls = if speaks_tls { Some(protect(data, &usual, address.ip(), &names, settings)?) } else { None };
        let in_certificate = tls.as_ref().map(|tls| tls.certificates.names()).unwrap_or_default();
        names.add(in_certificate.iter().map(String::as_str));
        // A certificate supplied by the operator determines the server's name.
        let foreign = in_certificate.into_iter().find(|name| !name.starts_with('*'));
        let host = foreign.filter(|_| advertised.is_none() && settings.certificate.is_some()).unwrap_or(usual);
        let host = if host.parse::<std::net::Ipv6Addr>().is_ok() { format!("[{host}]") } else { host };
        let port = advertised.and_then(|address| address.port()).unwrap_or(address.port());
        let url = match (listener_kind, &tls) {
            (ListenerKind::Network, Some(Protection { pin: Some(pin), .. })) => format!("https://{host}:{port}#{pin}"),
            (ListenerKind::Network, _) => format!("https://{host}:{port}"),
            // The server is behind a proxy that terminates TLS.
            (ListenerKind::Own | ListenerKind::Loopback, _) if advertised.is_some() => format!("https://{host}:{port}"),
            (ListenerKind::Own | ListenerKind::Loopback, _) => format!("http://{address}"),
        };
        Ok(PublicEndpoint { names, url, tls })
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
            let own = Some(address.to_string()).filter(|_| !address.is_unspecified());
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
