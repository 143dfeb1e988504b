//! The bytes of documents, frames, commands and stored records. `docs/internals/formats.md` describes them. The order
//! of fields and the numbers of variants must never change.
//!
//! Other machines choose these bytes, so nothing is allocated for a length before its bytes have been seen.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use handfast_protocol::directory::{Admission, DirectoryName, JoinToken, MachineName, NetworkName, SiteName};
use handfast_protocol::{EncodedKey, Incarnation, KeyId, QueueName, Timestamp, UserName};
use uuid::Uuid;

use crate::directory::{Contact, Membership, PublicKeys};
use crate::document::{Document, Header, Owner, Version};
use crate::frame::{Application, Greeting, Handshake, Petition};
use crate::limits::QUEUES_MAX;
use crate::listing::{Listing, Placement, PublicQueue, UserKey};
use crate::state::{Command, Invited, TokenHash};
use crate::topology::{Machine, Site, Topology};

/// The first byte of a command and of a stored record.
const VERSION: u8 = 1;

/// No list may be longer than that of a machine's queues.
const ITEMS_MAX: usize = QUEUES_MAX;

/// Why bytes are not the document, frame, command or record that was expected.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum Unreadable {
    #[error("it ends in the middle")]
    Short,
    #[error("it exceeds its size limit")]
    TooLarge,
    #[error("its signature is not valid")]
    Signature,
    #[error("{0} is not valid")]
    Invalid(&'static str),
}

/// A value with a fixed encoding.
pub(crate) trait Form: Sized {
    fn put(&self, out: &mut Vec<u8>);
    fn take(reader: &mut Reader<'_>) -> Result<Self, Unreadable>;
}

/// The bytes that have not been read yet.
pub(crate) struct Reader<'a>(pub &'a [u8]);

impl<'a> Reader<'a> {
    pub fn take<T: Form>(&mut self) -> Result<T, Unreadable> {
        T::take(self)
    }

    fn bytes(&mut self) -> Result<&'a [u8], Unreadable> {
        let length = self.take::<u32>()? as usize;
        self.0.split_off(..length).ok_or(Unreadable::Short)
    }

    fn text(&mut self) -> Result<&'a str, Unreadable> {
        str::from_utf8(self.bytes()?).map_err(|_| Unreadable::Invalid("a text"))
    }

    fn items<T: Form, C: FromIterator<T>>(&mut self) -> Result<C, Unreadable> {
        match self.take::<u32>()? as usize {
            count @ 0..=ITEMS_MAX => (0..count).map(|_| self.take()).collect(),
            _ => Err(Unreadable::TooLarge),
        }
    }
}

fn put_length(length: usize, out: &mut Vec<u8>) {
    u32::try_from(length).unwrap_or(u32::MAX).put(out);
}

fn put_bytes(bytes: &[u8], out: &mut Vec<u8>) {
    put_length(bytes.len(), out);
    out.extend_from_slice(bytes);
}

pub(crate) fn encode(value: &impl Form) -> Vec<u8> {
    let mut bytes = Vec::new();
    value.put(&mut bytes);
    bytes
}

pub(crate) fn size_of(value: &impl Form) -> usize {
    encode(value).len()
}

pub(crate) fn encode_record(value: &impl Form) -> Vec<u8> {
    let mut bytes = vec![VERSION];
    value.put(&mut bytes);
    bytes
}

pub(crate) fn decode_record<T: Form>(bytes: &[u8]) -> Result<T, Unreadable> {
    Reader(bytes.strip_prefix(&[VERSION]).ok_or(Unreadable::Invalid("the format"))?).take()
}

/// Appends the stored form of `command`.
pub fn encode_command(command: &Command, into: &mut Vec<u8>) {
    into.push(VERSION);
    command.put(into);
}

/// Reads what [`encode_command`] wrote.
pub fn decode_command(bytes: &[u8]) -> Result<Command, Unreadable> {
    decode_record(bytes)
}

impl<const N: usize> Form for [u8; N] {
    fn put(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(self);
    }

    fn take(reader: &mut Reader<'_>) -> Result<[u8; N], Unreadable> {
        let (bytes, rest) = reader.0.split_first_chunk().ok_or(Unreadable::Short)?;
        reader.0 = rest;
        Ok(*bytes)
    }
}

/// Implements [`Form`] for types that are written as another type.
macro_rules! written_as {
    ($($type:ty: $write:expr, $read:expr;)+) => {$(
        impl Form for $type {
            fn put(&self, out: &mut Vec<u8>) {
                converted(self, $write).put(out);
            }

            fn take(reader: &mut Reader<'_>) -> Result<$type, Unreadable> {
                reader.take().map($read)
            }
        }
    )+};
}

/// Lets the compiler infer the argument of `convert`.
fn converted<T, U>(value: &T, convert: impl FnOnce(&T) -> U) -> U {
    convert(value)
}

written_as! {
    u8: |number| number.to_le_bytes(), u8::from_le_bytes;
    i16: |number| number.to_le_bytes(), i16::from_le_bytes;
    u32: |number| number.to_le_bytes(), u32::from_le_bytes;
    u64: |number| number.to_le_bytes(), u64::from_le_bytes;
    bool: |flag| u8::from(*flag), |byte: u8| byte != 0;
    Uuid: |id| id.into_bytes(), Uuid::from_bytes;
    Timestamp: |time| time.0, Timestamp;
    Incarnation: |incarnation| incarnation.0, Incarnation;
    KeyId: |id| id.0, KeyId;
    TokenHash: |hash| hash.0, TokenHash;
}

/// Implements [`Form`] for types that are a checked text.
macro_rules! texts {
    ($($type:ident: $text:ident, $what:literal;)+) => {$(
        impl Form for $type {
            fn put(&self, out: &mut Vec<u8>) {
                put_bytes(self.$text().as_bytes(), out);
            }

            fn take(reader: &mut Reader<'_>) -> Result<$type, Unreadable> {
                $type::new(reader.text()?).map_err(|_| Unreadable::Invalid($what))
            }
        }
    )+};
}

texts! {
    DirectoryName: as_str, "the name of a directory";
    MachineName: as_str, "the name of a machine";
    NetworkName: as_str, "the name of a network";
    QueueName: as_str, "the name of a queue";
    SiteName: as_str, "the name of a site";
    UserName: as_str, "the name of a user";
    JoinToken: reveal, "a token";
}

impl Form for String {
    fn put(&self, out: &mut Vec<u8>) {
        put_bytes(self.as_bytes(), out);
    }

    fn take(reader: &mut Reader<'_>) -> Result<String, Unreadable> {
        reader.text().map(str::to_owned)
    }
}

impl Form for Bytes {
    fn put(&self, out: &mut Vec<u8>) {
        put_bytes(self, out);
    }

    fn take(reader: &mut Reader<'_>) -> Result<Bytes, Unreadable> {
        reader.bytes().map(Bytes::copy_from_slice)
    }
}

impl Form for EncodedKey {
    fn put(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(self.point());
    }

    fn take(reader: &mut Reader<'_>) -> Result<EncodedKey, Unreadable> {
        EncodedKey::from_point(&reader.take::<[u8; 65]>()?).ok_or(Unreadable::Invalid("a key"))
    }
}

/// Only commands hold a document in this form. Its signature was checked before it entered the log.
impl Form for Arc<Document> {
    fn put(&self, out: &mut Vec<u8>) {
        put_bytes(self.bytes(), out);
    }

    fn take(reader: &mut Reader<'_>) -> Result<Arc<Document>, Unreadable> {
        Document::read(reader.bytes()?, |_, _, _| true).map(Arc::new)
    }
}

impl<T: Form> Form for Box<T> {
    fn put(&self, out: &mut Vec<u8>) {
        T::put(self, out);
    }

    fn take(reader: &mut Reader<'_>) -> Result<Box<T>, Unreadable> {
        reader.take().map(Box::new)
    }
}

impl<T: Form> Form for Option<T> {
    fn put(&self, out: &mut Vec<u8>) {
        self.is_some().put(out);
        self.iter().for_each(|value| value.put(out));
    }

    fn take(reader: &mut Reader<'_>) -> Result<Option<T>, Unreadable> {
        reader.take::<bool>()?.then(|| reader.take()).transpose()
    }
}

impl<A: Form, B: Form> Form for (A, B) {
    fn put(&self, out: &mut Vec<u8>) {
        self.0.put(out);
        self.1.put(out);
    }

    fn take(reader: &mut Reader<'_>) -> Result<(A, B), Unreadable> {
        Ok((reader.take()?, reader.take()?))
    }
}

impl<T: Form> Form for Vec<T> {
    fn put(&self, out: &mut Vec<u8>) {
        put_length(self.len(), out);
        self.iter().for_each(|item| item.put(out));
    }

    fn take(reader: &mut Reader<'_>) -> Result<Vec<T>, Unreadable> {
        let mut items = reader.items::<T, Vec<T>>()?;
        items.shrink_to_fit();
        Ok(items)
    }
}

impl<T: Form + Ord> Form for BTreeSet<T> {
    fn put(&self, out: &mut Vec<u8>) {
        put_length(self.len(), out);
        self.iter().for_each(|item| item.put(out));
    }

    fn take(reader: &mut Reader<'_>) -> Result<BTreeSet<T>, Unreadable> {
        reader.items::<T, _>()
    }
}

impl<K: Form + Ord, V: Form> Form for BTreeMap<K, V> {
    fn put(&self, out: &mut Vec<u8>) {
        put_length(self.len(), out);
        for (key, value) in self {
            key.put(out);
            value.put(out);
        }
    }

    fn take(reader: &mut Reader<'_>) -> Result<BTreeMap<K, V>, Unreadable> {
        reader.items::<(K, V), _>()
    }
}

/// Implements [`Form`] for structs, as their fields in this order.
macro_rules! records {
    ($($type:ident { $($field:ident),+ })+) => {$(
        impl Form for $type {
            fn put(&self, out: &mut Vec<u8>) {
                $(self.$field.put(out);)+
            }

            fn take(reader: &mut Reader<'_>) -> Result<$type, Unreadable> {
                Ok($type { $($field: reader.take()?),+ })
            }
        }
    )+};
}

records! {
    Header { directory, owner, signer, number, incarnation, adopted_at, published_at }
    Topology { name, founder, sites, machines }
    Site { gates, links }
    Machine { manager, signing_key, site, is_router, in_routers, out_routers }
    Listing { addresses, site, version, encryption_key, queues, user_keys }
    PublicQueue { name, label, r#type, base_priority, recipient }
    UserKey { user, key, ended }

    Membership { directory, founder_keys, machine, keys, contact, incarnation, adopted_at }
    PublicKeys { signing, encryption }
    Contact { machine, url }
    Placement { uses_own_url, addresses, site }
    Invited { machine, site, ends }

    Greeting { incarnation, epoch, adopted_at, is_copy, versions }
    Version { signer, number, tie_break }
    Petition { id, hops, key, sealed }
    Application { machine, manager, key, admission }
}

/// Implements [`Form`] for enums, as the number of the variant and then its fields.
macro_rules! variants {
    ($($type:ident { $($number:literal => $variant:ident $(($only:ident))? $({ $($field:ident),+ })?,)+ })+) => {$(
        impl Form for $type {
            fn put(&self, out: &mut Vec<u8>) {
                match self {
                    $($type::$variant $(($only))? $({ $($field),+ })? => {
                        out.push($number);
                        $($only.put(out);)?
                        $($($field.put(out);)+)?
                    })+
                }
            }

            fn take(reader: &mut Reader<'_>) -> Result<$type, Unreadable> {
                match reader.take::<u8>()? {
                    $($number => {
                        $(let $only = reader.take()?;)?
                        Ok($type::$variant $(($only))? $({ $($field: reader.take()?),+ })?)
                    })+
                    _ => Err(Unreadable::Invalid("the number of a variant")),
                }
            }
        }
    )+};
}

variants! {
    Owner {
        0 => Topology,
        1 => Machine(name),
    }
    Command {
        0 => Enter { membership, topology },
        1 => Leave,
        2 => Adopt { incarnation },
        3 => Place(placement),
        4 => Invite { token, invited },
        5 => Store(document),
    }
    Handshake {
        0 => Hello { directory, machine, topology },
        1 => ShowTopology,
        2 => Welcome,
        3 => NotListed,
        4 => Applicant,
        5 => Founder { keys, contact },
        6 => Apply(sealed),
    }
    Admission {
        0 => Token(token),
        1 => Site(site),
    }
}
