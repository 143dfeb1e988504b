//! The section `[from.srmp]` of a trigger file.

use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;

use handfast_connector::{Endpoint, EndpointKeys, Schemes, SettingError, Spanned, read_pem};
use handfast_protocol::{QueueName, ResourceName};
use handfast_tls::{Reloaded, provider};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{InconsistentKeys, ServerConfig};
use serde::Deserialize;

use crate::limits::{HOST_BYTES_MAX, SENDERS_MAX};
use crate::senders::Sender;
use crate::source::SrmpSource;

#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SourceSection {
    listen: Spanned<String>,
    certificate: Option<Spanned<String>>,
    key: Option<Spanned<String>>,
    senders: Spanned<Vec<Spanned<String>>>,
    ca_file: Option<Spanned<String>>,
    queues: Spanned<Vec<Spanned<String>>>,
    resource: Spanned<String>,
}

impl SourceSection {
    /// Checks all values and reads the certificates, but does not listen yet. Paths are relative to `directory`.
    pub fn open(&self, directory: &Path) -> Result<SrmpSource, SettingError> {
        let listen = self.listen.get_ref().parse().ok().filter(|address: &SocketAddr| address.port() != 0);
        let resource = ResourceName::new(self.resource.get_ref().as_str());
        Ok(SrmpSource {
            listen: listen.ok_or_else(|| {
                SettingError::at(&self.listen, "listen must be an IP address and a port, such as 0.0.0.0:80")
            })?,
            tls: self.tls(directory)?,
            senders: self.senders(directory)?,
            queues: self.queues()?,
            resource: resource.map_err(|error| SettingError::at(&self.resource, error.to_string()))?,
        })
    }

    fn queues(&self) -> Result<Vec<QueueName>, SettingError> {
        if self.queues.get_ref().is_empty() {
            return Err(SettingError::at(&self.queues, "queues is empty; name the queues that senders may post to"));
        }
        let parse = |name: &Spanned<String>| {
            handfast_client::queue_name(name.get_ref()).map_err(|error| SettingError::at(name, error.to_string()))
        };
        self.queues.get_ref().iter().map(parse).collect()
    }

    fn senders(&self, directory: &Path) -> Result<Vec<Sender>, SettingError> {
        let urls = self.senders.get_ref();
        if !(1..=SENDERS_MAX).contains(&urls.len()) {
            return Err(SettingError::at(&self.senders, format!("senders must have 1 to {SENDERS_MAX} URLs")));
        }
        let is_https = |url: &Spanned<String>| url.get_ref().to_ascii_lowercase().starts_with("https:");
        if let Some(file) = self.ca_file.as_ref().filter(|_| !urls.iter().any(is_https)) {
            return Err(SettingError::at(file, "ca_file has no effect without a sender that begins with https://"));
        }
        let mut senders: Vec<Sender> = Vec::new();
        for url in urls {
            let ca_file = self.ca_file.as_ref().filter(|_| is_https(url));
            let keys = EndpointKeys { url, password_env: None, token_env: None, token_file: None, ca_file };
            let endpoint = Endpoint::new(keys, Schemes::HTTP, directory)?;
            let has_more = endpoint.url().path() != "/" || endpoint.url().query().or(endpoint.user()).is_some();
            if has_more || endpoint.host().len() > HOST_BYTES_MAX {
                return Err(SettingError::at(
                    url,
                    "a sender is only a scheme, a host and a port, such as http://plant7",
                ));
            }
            if senders.iter().any(|other| other.host() == endpoint.host()) {
                return Err(SettingError::at(url, "another sender has this host, and only the host tells them apart"));
            }
            senders.push(Sender::new(endpoint));
        }
        Ok(senders)
    }

    fn tls(&self, directory: &Path) -> Result<Option<Reloaded<Arc<ServerConfig>>>, SettingError> {
        let (certificate, key) = match (&self.certificate, &self.key) {
            (None, None) => return Ok(None),
            (Some(certificate), Some(key)) => (certificate.clone(), key.clone()),
            (Some(one), None) | (None, Some(one)) => {
                return Err(SettingError::at(one, "HTTPS needs both certificate and key"));
            }
        };
        let directory = directory.to_owned();
        Reloaded::new(move || server_config(&certificate, &key, &directory)).map(Some)
    }
}

fn server_config(
    certificate: &Spanned<String>,
    key: &Spanned<String>,
    directory: &Path,
) -> Result<Arc<ServerConfig>, SettingError> {
    let chain = read_pem(certificate, directory, |pem| {
        let chain = CertificateDer::pem_slice_iter(pem).collect::<Result<Vec<_>, _>>()?;
        if chain.is_empty() { Err("it has no certificate in PEM format".into()) } else { Ok(chain) }
    })?;
    read_pem(key, directory, |pem| {
        let key = PrivateKeyDer::from_pem_slice(pem).map_err(|_| "it has no PEM key without a passphrase")?;
        let certified = CertifiedKey::new(chain, provider().key_provider.load_private_key(key)?);
        // The check also fails for a certificate of version 1, which a client may accept.
        if certified.keys_match() == Err(InconsistentKeys::KeyMismatch.into()) {
            return Err("it is not the key of the first certificate".into());
        }
        let config = ServerConfig::builder_with_provider(provider()).with_safe_default_protocol_versions()?;
        let config = config.with_no_client_auth().with_cert_resolver(Arc::new(SingleCertAndKey::from(certified)));
        Ok(Arc::new(config))
    })
}
