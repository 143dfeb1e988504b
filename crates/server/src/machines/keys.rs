//! A machine's two keys. The signing key signs its documents and envelopes, and identifies it in TLS. The encryption
//! key opens what others have sealed for it.

use std::io;
use std::sync::Arc;

use bytes::Bytes;
use handfast_crypto::{PrivateKey, PublicKey};
use handfast_directory::{Document, Draft, PublicKeys};
use handfast_protocol::EncodedKey;
use rcgen::{CertificateParams, KeyPair, PKCS_ECDSA_P256_SHA256};
use rustls::server::ParsedCertificate;
use tokio::net::TcpStream;

use super::{Machines, key_file};
use crate::mutex::lock;
use crate::net::peer_tls::{PeerStream, PeerTls, certificate_of, is_hello_for, is_hello_with};

/// The ALPN name by which the listener recognizes a machine.
const PROTOCOL: &[u8] = b"handfast-machine";

/// The name in every machine's certificate. It is never checked.
pub(super) const NAME: &str = "machine.handfast.invalid";

/// The server name in the TLS hello of a server that wants to join, by which a follower knows to relay it.
pub(super) const JOIN_NAME: &str = "join.handfast.invalid";

pub struct MachineKeys {
    pub signing: PrivateKey,
    pub encryption: PrivateKey,
    tls: PeerTls,
    /// Both keys as PEM, the signing key first.
    file: Bytes,
}

impl MachineKeys {
    fn generate() -> io::Result<MachineKeys> {
        let pem = || {
            KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).map(|pair| pair.serialize_pem()).map_err(io::Error::other)
        };
        MachineKeys::parse(Bytes::from([pem()?, pem()?].concat()))
            .ok_or_else(|| io::Error::other("new keys cannot be read"))
    }

    fn parse(file: Bytes) -> Option<MachineKeys> {
        let text = str::from_utf8(&file).ok()?;
        let (first, second) = text.split_at(text.rfind("-----BEGIN ")?);
        let (signing, encryption) = (PrivateKey::from_pem(first).ok()?, PrivateKey::from_pem(second).ok()?);
        let pair = KeyPair::from_pem(first).ok()?;
        let certificate = CertificateParams::new([NAME.to_owned()]).ok()?.self_signed(&pair).ok()?;
        let tls = PeerTls::new(PROTOCOL, certificate.der().clone(), pair.into()).ok()?;
        Some(MachineKeys { signing, encryption, tls, file })
    }

    pub fn public(&self) -> PublicKeys {
        PublicKeys { signing: self.signing.public_key().encoded(), encryption: self.encryption.public_key().encoded() }
    }

    pub(super) fn sign(&self, draft: Draft) -> Arc<Document> {
        Arc::new(draft.sign(|bytes| self.signing.sign(bytes)))
    }

    /// Returns the stream, and the key that its other end has proved to have.
    pub(super) async fn accept(&self, stream: TcpStream) -> io::Result<(PeerStream, EncodedKey)> {
        with_key(self.tls.accept(stream).await?)
    }

    pub(super) async fn connect(&self, name: &'static str, stream: TcpStream) -> io::Result<(PeerStream, EncodedKey)> {
        with_key(self.tls.connect(name, stream).await?)
    }
}

fn with_key(stream: PeerStream) -> io::Result<(PeerStream, EncodedKey)> {
    let certificate = ParsedCertificate::try_from(certificate_of(&stream)?).map_err(io::Error::other)?;
    let key = EncodedKey::from_der(&certificate.subject_public_key_info());
    Ok((stream, key.ok_or_else(|| io::Error::other("the peer has no P-256 key"))?))
}

/// Whether the first bytes of a connection are a machine's TLS hello.
pub(crate) fn is_machine_hello(first: &[u8]) -> bool {
    is_hello_for(PROTOCOL, first)
}

pub(super) fn is_applicant_hello(first: &[u8]) -> bool {
    is_hello_with(first, |hello| hello.server_name() == Some(JOIN_NAME))
}

/// Checks the signature of a document.
pub(super) fn has_signed(key: &EncodedKey, bytes: &[u8], signature: &[u8; 64]) -> bool {
    PublicKey::from_der(key.der()).is_ok_and(|key| key.has_signed(bytes, signature))
}

impl Machines {
    /// The keys with which this machine is in its directory; `None` without a directory, or while they are missing.
    pub fn keys(&self) -> Option<Arc<MachineKeys>> {
        let wanted = self.directory.borrow().as_ref()?.membership().keys;
        lock(&self.keys).clone().filter(|keys| keys.public() == wanted)
    }

    /// Loads the keys that the membership names. The error says what the operator can do.
    pub(super) async fn load_keys(&self, wanted: PublicKeys) -> Result<(), String> {
        if self.keys().is_some() {
            return Ok(());
        }
        let file = key_file::path(&self.profile.data);
        match self.find_keys(|keys| keys == wanted).await {
            Ok(Some(_)) => Ok(()),
            Ok(None) => Err(format!(
                "{} is missing or has other keys, so this server cannot act as its machine; restore that file, or run: \
                 handfast directory leave",
                file.display()
            )),
            Err(error) => Err(format!("the machine's keys cannot be stored: {error}")),
        }
    }

    /// Returns the keys for creating or joining a directory. They are durable before anybody has seen them, so that an
    /// interrupted join is repeated with the same keys. `former` is the key with which the machine has left a
    /// directory.
    pub(super) async fn prepare_keys(&self, former: Option<EncodedKey>) -> io::Result<Arc<MachineKeys>> {
        let keys = match self.find_keys(|keys| Some(keys.signing) != former).await? {
            Some(keys) => keys,
            None => self.keep(MachineKeys::generate()?).await?,
        };
        if !self.cluster.share_machine_keys(&keys.file).await {
            return Err(io::Error::other("too few members have stored them; see: handfast member list"));
        }
        Ok(keys)
    }

    /// Looks in this server's file, and then in those of the other members.
    async fn find_keys(&self, fits: impl Fn(PublicKeys) -> bool) -> io::Result<Option<Arc<MachineKeys>>> {
        let parse = |file| MachineKeys::parse(file).filter(|keys| fits(keys.public()));
        if let Some(keys) = key_file::read(&self.profile.data).await.ok().and_then(parse) {
            return Ok(Some(self.remember(keys)));
        }
        match self.cluster.fetch_machine_keys().await.into_iter().find_map(parse) {
            Some(keys) => self.keep(keys).await.map(Some),
            None => Ok(None),
        }
    }

    async fn keep(&self, keys: MachineKeys) -> io::Result<Arc<MachineKeys>> {
        key_file::write(&self.profile.data, keys.file.clone()).await?;
        Ok(self.remember(keys))
    }

    fn remember(&self, keys: MachineKeys) -> Arc<MachineKeys> {
        Arc::clone(lock(&self.keys).insert(Arc::new(keys)))
    }
}
