//! Defines which servers a client trusts: those certified by a system CA, or those with a pinned CA key.

use std::sync::{Arc, OnceLock};

use rustls::client::Resumption;
use rustls::{ClientConfig, RootCertStore};

use crate::fingerprint::Fingerprint;
use crate::verifier::{Check, Verifier};
use crate::{NoProvider, Reloaded, client_provider};

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Trust {
    /// Trusts servers that have a certificate for their host name from a CA in the system trust store. `SSL_CERT_FILE`
    /// overrides the trust store. A change of it also applies to existing configurations.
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
        let mut config = config.with_no_client_auth();
        if *self == Trust::Authorities {
            // A resumed session is not verified, so it would outlast the removal of its CA.
            config.resumption = Resumption::disabled();
        }
        Ok(config)
    }
}

/// Returns the system's trusted CAs.
fn of_machine() -> Result<Reloaded<Arc<RootCertStore>>, TrustError> {
    static ROOTS: OnceLock<Reloaded<Arc<RootCertStore>>> = OnceLock::new();
    Reloaded::shared(&ROOTS, || {
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
        if roots.is_empty() { Err(TrustError::NoSystem) } else { Ok(Arc::new(roots)) }
    })
}
