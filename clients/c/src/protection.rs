//! Keys, and the functions that verify and decrypt a received message.

use std::ffi::{c_char, c_int};

use handfast_client::{
    BadEncryption, BadSignature, KeyFileError, PrivateKey, PublicKey, Received, Signer, TrustedKeys, VerifyError,
};
use handfast_protocol::{ENCRYPTION_HEADER, SIGNATURE_HEADER};

use super::client::{Client, lock};
use super::error::{BAD_ENCRYPTION, BAD_SIGNATURE, Error, guard};
use super::message::ReceivedMessage;
use super::pointers::{Array, Out, Terminated, Text, lend, lend_sized, required};
use super::properties::{Properties, set};

/// A signed or encrypted message, with what has been found out about it.
pub struct Protected {
    received: Received,
    encrypted_for: Option<Terminated>,
    verified: Option<Verified>,
    plaintext: Option<Terminated>,
}

struct Verified {
    signer: Terminated,
    key: Terminated,
    nonce: Terminated,
    signed_at_ms: u64,
}

impl Protected {
    pub fn of(received: &Received) -> Option<Box<Protected>> {
        let is_protected =
            [SIGNATURE_HEADER, ENCRYPTION_HEADER].iter().any(|name| received.properties.has_header(name));
        let encrypted_for = received.encrypted_for().map(|key| Terminated::new(key.to_string()));
        is_protected
            .then(|| Box::new(Protected { received: received.clone(), encrypted_for, verified: None, plaintext: None }))
    }
}

fn read<K>(path: Text<'_>, key: Out<'_, Option<Box<K>>>, read: impl FnOnce(&str) -> Result<K, KeyFileError>) -> c_int {
    guard(|| {
        let key = required(key, "the pointer for the result")?.write(None);
        *key = Some(Box::new(read(path.required("the path")?).map_err(Error::invalid)?));
        Ok(())
    })
}

#[unsafe(no_mangle)]
extern "C" fn hf_private_key_read(path: Text<'_>, key: Out<'_, Option<Box<PrivateKey>>>) -> c_int {
    read(path, key, |path| PrivateKey::read(path))
}

#[unsafe(no_mangle)]
extern "C" fn hf_public_key_read(path: Text<'_>, key: Out<'_, Option<Box<PublicKey>>>) -> c_int {
    read(path, key, |path| PublicKey::read(path))
}

#[unsafe(no_mangle)]
extern "C" fn hf_trusted_keys_read(path: Text<'_>, keys: Out<'_, Option<Box<TrustedKeys>>>) -> c_int {
    read(path, keys, |path| TrustedKeys::read(path))
}

#[unsafe(no_mangle)]
extern "C" fn hf_recipient(client: Option<&Client>, queue: Text<'_>, key: Out<'_, Option<Box<PublicKey>>>) -> c_int {
    guard(|| {
        let key = required(key, "the pointer for the result")?.write(None);
        let connection = &lock(client)?.connection;
        *key = Some(Box::new(connection.wait(connection.handfast.recipient(queue.required("the queue")?))?));
        Ok(())
    })
}

#[unsafe(no_mangle)]
extern "C" fn hf_private_key_free(key: Option<Box<PrivateKey>>) {
    drop(key);
}

#[unsafe(no_mangle)]
extern "C" fn hf_public_key_free(key: Option<Box<PublicKey>>) {
    drop(key);
}

#[unsafe(no_mangle)]
extern "C" fn hf_trusted_keys_free(keys: Option<Box<TrustedKeys>>) {
    drop(keys);
}

/// A null key is an error, so that a key that could not be read never leaves a message unprotected.
#[unsafe(no_mangle)]
extern "C" fn hf_properties_set_sign(properties: Option<&mut Properties>, key: Option<&PrivateKey>) -> c_int {
    set(properties, required(key.cloned(), "the key"), |to, key| to.protection.sign = Some(key))
}

#[unsafe(no_mangle)]
extern "C" fn hf_properties_set_encrypt_to(properties: Option<&mut Properties>, key: Option<&PublicKey>) -> c_int {
    set(properties, required(key.cloned(), "the key"), |to, key| to.protection.encrypt_to = Some(key))
}

fn verify(
    message: Option<&mut ReceivedMessage>,
    signed_for: Text<'_>,
    signer: impl FnOnce(&Received, Option<&str>) -> Result<Result<Signer, VerifyError>, Error>,
) -> c_int {
    guard(|| {
        let protected = required(message, "the message")?.protected.as_mut();
        let protected = protected.ok_or_else(|| Error::new(BAD_SIGNATURE, BadSignature::Missing))?;
        protected.verified = None;
        let signer = signer(&protected.received, signed_for.optional("the queue")?)?.map_err(|error| match error {
            VerifyError::Signature(bad) => Error::new(BAD_SIGNATURE, bad),
            VerifyError::Request(error) => error.into(),
        })?;
        protected.verified = Some(Verified {
            signer: Terminated::new(signer.name),
            key: Terminated::new(signer.key.to_string()),
            nonce: Terminated::new(signer.nonce.to_string()),
            signed_at_ms: signer.signed_at.0,
        });
        Ok(())
    })
}

#[unsafe(no_mangle)]
extern "C" fn hf_message_verify(
    message: Option<&mut ReceivedMessage>,
    trusted: Option<&TrustedKeys>,
    signed_for: Text<'_>,
) -> c_int {
    verify(message, signed_for, |received, queue| {
        Ok(received.verify(required(trusted, "the set of trusted keys")?, queue).map_err(VerifyError::from))
    })
}

#[unsafe(no_mangle)]
extern "C" fn hf_message_verify_registered(
    message: Option<&mut ReceivedMessage>,
    client: Option<&Client>,
    signed_for: Text<'_>,
) -> c_int {
    verify(message, signed_for, |received, queue| {
        let connection = &lock(client)?.connection;
        Ok(connection.wait(connection.handfast.verify(received, queue)))
    })
}

#[unsafe(no_mangle)]
extern "C" fn hf_message_decrypt(
    message: Option<&mut ReceivedMessage>,
    keys: Array<'_, Option<&PrivateKey>>,
    count: usize,
) -> c_int {
    guard(|| {
        let keys = keys.read(count, "the array of keys")?.iter().map(|key| required(key.cloned(), "a key"));
        let keys: Vec<PrivateKey> = keys.collect::<Result<_, _>>()?;
        let protected = required(message, "the message")?.protected.as_mut();
        let protected = protected.ok_or_else(|| Error::new(BAD_ENCRYPTION, BadEncryption::Plaintext))?;
        let plaintext = protected.received.decrypt(&keys).map_err(|bad| Error::new(BAD_ENCRYPTION, bad))?;
        // An earlier plaintext stays where it is, because C may still point to it.
        protected.plaintext.get_or_insert_with(|| Terminated::new(plaintext));
        Ok(())
    })
}

fn protected(message: Option<&ReceivedMessage>) -> Option<&Protected> {
    message?.protected.as_deref()
}

fn verified(message: Option<&ReceivedMessage>) -> Option<&Verified> {
    protected(message)?.verified.as_ref()
}

#[unsafe(no_mangle)]
extern "C" fn hf_message_signer(message: Option<&ReceivedMessage>) -> *const c_char {
    lend(verified(message).map(|verified| &verified.signer))
}

#[unsafe(no_mangle)]
extern "C" fn hf_message_signer_key(message: Option<&ReceivedMessage>) -> *const c_char {
    lend(verified(message).map(|verified| &verified.key))
}

#[unsafe(no_mangle)]
extern "C" fn hf_message_nonce(message: Option<&ReceivedMessage>) -> *const c_char {
    lend(verified(message).map(|verified| &verified.nonce))
}

#[unsafe(no_mangle)]
extern "C" fn hf_message_signed_at(message: Option<&ReceivedMessage>) -> u64 {
    verified(message).map_or(0, |verified| verified.signed_at_ms)
}

#[unsafe(no_mangle)]
extern "C" fn hf_message_encrypted_for(message: Option<&ReceivedMessage>) -> *const c_char {
    lend(protected(message).and_then(|protected| protected.encrypted_for.as_ref()))
}

#[unsafe(no_mangle)]
extern "C" fn hf_message_plaintext(message: Option<&ReceivedMessage>, size: Out<'_, usize>) -> *const c_char {
    lend_sized(protected(message).and_then(|protected| protected.plaintext.as_ref()), size)
}
