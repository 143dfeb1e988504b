//! The servers that a client believes.

use std::sync::{Arc, OnceLock};

use rustls::{ClientConfig, RootCertStore};

use crate::fingerprint::Fingerprint;
use crate::provider;
use crate::verifier::{Check, Verifier};

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Trust {
    /// Those with a certificate for their name, from an authority that this machine trusts. `SSL_CERT_FILE` names another list.
    Authorities,
    /// The one server, or group of servers, whose authority has this key. Its names do not matter.
    Pinned(Fingerprint),
}

#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum TrustError {
    #[error("this host has no trusted CA certificates; name a file of them in SSL_CERT_FILE")]
    NoSystem,
    #[error(transparent)]
    Tls(#[from] rustls::Error),
}

impl Trust {
    /// The settings of a client that believes these servers.
    pub fn client_config(&self) -> Result<ClientConfig, TrustError> {
        let check = match self {
            Trust::Authorities => Check::Authorities(of_machine()?),
            Trust::Pinned(fingerprint) => Check::Pinned(*fingerprint),
        };
        let provider = provider();
        let verifier = Verifier { check, algorithms: provider.signature_verification_algorithms };
        let config = ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions()?;
        let config = config.dangerous().with_custom_certificate_verifier(Arc::new(verifier));
        Ok(config.with_no_client_auth())
    }
}

/// The machine's own list. It is long, so it is read once.
fn of_machine() -> Result<Arc<RootCertStore>, TrustError> {
    static ROOTS: OnceLock<Arc<RootCertStore>> = OnceLock::new();
    let roots = ROOTS.get_or_init(|| {
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
        Arc::new(roots)
    });
    if roots.is_empty() { Err(TrustError::NoSystem) } else { Ok(Arc::clone(roots)) }
}
