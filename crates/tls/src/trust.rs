//! Defines which servers a client trusts: those certified by a system CA, or those with a pinned CA key.

use std::sync::{Arc, OnceLock};

use rustls::{ClientConfig, RootCertStore};

use crate::fingerprint::Fingerprint;
use crate::verifier::{Check, Verifier};
use crate::{NoProvider, client_provider};

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Trust {
    /// Trusts servers that have a certificate for their host name from a CA in the system trust store. `SSL_CERT_FILE`
    /// overrides the trust store.
    Authorities,
    /// Trusts only the server, or group of servers, whose CA has this public key. Host names are not checked.
    Pinned(Fingerprint),
}

#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum TrustError {
    #[error("this host has no trusted CA certificates; name a file of them in SSL_CERT_FILE")]
    NoSystem,
    #[error(transparent)]
    NoProvider(#[from] NoProvider),
    #[error(transparent)]
    Tls(#[from] rustls::Error),
}

impl Trust {
    /// Builds a rustls client configuration that trusts these servers.
    pub fn client_config(&self) -> Result<ClientConfig, TrustError> {
        let check = match self {
            Trust::Authorities => Check::Authorities(of_machine()?),
            Trust::Pinned(fingerprint) => Check::Pinned(*fingerprint),
        };
        let provider = client_provider()?;
        let verifier = Verifier { check, algorithms: provider.signature_verification_algorithms };
        let config = ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions()?;
        let config = config.dangerous().with_custom_certificate_verifier(Arc::new(verifier));
        Ok(config.with_no_client_auth())
    }
}

/// Returns the system's trusted CAs. The list is large, so it is loaded only once.
fn of_machine() -> Result<Arc<RootCertStore>, TrustError> {
    static ROOTS: OnceLock<Arc<RootCertStore>> = OnceLock::new();
    let roots = ROOTS.get_or_init(|| {
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
        Arc::new(roots)
    });
    if roots.is_empty() { Err(TrustError::NoSystem) } else { Ok(Arc::clone(roots)) }
}
