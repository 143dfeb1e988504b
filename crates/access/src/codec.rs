//! The stored format of commands and records. No other module in this crate uses bincode.
//!
//! Each value is a version byte followed by a private record. The order of fields and variants is part of the format
//! and must never change.

mod issuers;

use bytes::Bytes;
use handfast_protocol::{CoordinatorId, EncodedKey, KeyId, Rights, Timestamp, UserId, UserName};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use self::issuers::ChangeForm;
pub(crate) use self::issuers::{decode_account, decode_issuer, encode_account, encode_issuer};
use crate::command::Command;
use crate::record::{Grant, Key, KeyHash, Kind, Member, NewKey, On, SigningKey};

const VERSION: u8 = 1;

/// Larger than any record, and small enough that a corrupt length cannot cause a large allocation.
const RECORD_BYTES_MAX: usize = 1 << 20;

/// A command or a record that this version cannot read: corruption, or a newer format.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct Unreadable(String);

#[derive(Serialize, Deserialize)]
enum KindForm {
    User,
    Group,
    Foreign,
}

#[derive(Serialize, Deserialize)]
struct NewKeyForm {
    hash: [u8; 32],
    label: String,
    ends: Option<u64>,
}

#[derive(Serialize, Deserialize)]
enum CommandForm {
    Add { name: String, kind: KindForm, groups: Vec<u32>, key: Option<NewKeyForm> },
    Remove { member: u32, heir: Option<u32> },
    Join { member: u32, group: u32 },
    Leave { member: u32, group: u32 },
    AddKey { user: u32, key: NewKeyForm },
    RemoveKey { key: [u8; 32] },
    BindCertificate { name: String, user: Option<u32> },
    Grant { on: u32, to: u32, give: u32, take: u32 },
    SetOwner { on: u32, owner: u32 },
    BindCoordinator { coordinator: [u8; 16], user: u32 },
    AddSigningKey { user: u32, key: Vec<u8> },
    DropSigningKey { user: u32, id: [u8; 8] },
    GrantForeign { on: u32, to: String, give: u32, take: u32 },
    NoteDefinitions { digest: [u8; 32] },
    SetRestrictedOwner { on: u32, owner: u32, withheld: u32 },
    Issuer { name: String, change: ChangeForm },
}

#[derive(Serialize, Deserialize)]
struct MemberForm {
    name: String,
    kind: KindForm,
    groups: Vec<u32>,
    is_gone: bool,
}

#[derive(Serialize, Deserialize)]
struct KeyForm {
    user: u32,
    label: String,
    ends: Option<u64>,
}

#[derive(Serialize, Deserialize)]
struct SigningKeyForm {
    user: u32,
    key: Vec<u8>,
    ended: Option<u64>,
}

#[derive(Serialize, Deserialize)]
struct GrantForm {
    rights: u32,
    owns: bool,
}

impl From<Kind> for KindForm {
    fn from(kind: Kind) -> KindForm {
        match kind {
            Kind::User => KindForm::User,
            Kind::Group => KindForm::Group,
            Kind::Foreign => KindForm::Foreign,
        }
    }
}

impl From<KindForm> for Kind {
    fn from(form: KindForm) -> Kind {
        match form {
            KindForm::User => Kind::User,
            KindForm::Group => Kind::Group,
            KindForm::Foreign => Kind::Foreign,
        }
    }
}

impl From<&NewKey> for NewKeyForm {
    fn from(key: &NewKey) -> NewKeyForm {
        NewKeyForm { hash: key.hash.0, label: key.label.clone(), ends: key.ends.map(|ends| ends.0) }
    }
}

impl From<NewKeyForm> for NewKey {
    fn from(form: NewKeyForm) -> NewKey {
        NewKey { hash: KeyHash(form.hash), label: form.label, ends: form.ends.map(Timestamp) }
    }
}

/// Appends the stored form of `command`.
pub fn encode_command(command: &Command, into: &mut Vec<u8>) {
    let form = match command {
        Command::Add { name, kind, groups, key } => CommandForm::Add {
            name: name.as_str().to_owned(),
            kind: (*kind).into(),
            groups: groups.iter().map(|group| group.0).collect(),
            key: key.as_ref().map(NewKeyForm::from),
        },
        Command::Remove { member, heir } => CommandForm::Remove { member: member.0, heir: heir.map(|heir| heir.0) },
        Command::Join { member, group } => CommandForm::Join { member: member.0, group: group.0 },
        Command::Leave { member, group } => CommandForm::Leave { member: member.0, group: group.0 },
        Command::AddKey { user, key } => CommandForm::AddKey { user: user.0, key: key.into() },
        Command::RemoveKey { key } => CommandForm::RemoveKey { key: key.0 },
        Command::BindCertificate { name, user } => {
            CommandForm::BindCertificate { name: name.clone(), user: user.map(|user| user.0) }
        }
        Command::Grant { on, to, give, take } => CommandForm::Grant { on: on.0, to: to.0, give: give.0, take: take.0 },
        Command::SetOwner { on, owner, withheld: Rights::NONE } => CommandForm::SetOwner { on: on.0, owner: owner.0 },
        Command::SetOwner { on, owner, withheld } => {
            CommandForm::SetRestrictedOwner { on: on.0, owner: owner.0, withheld: withheld.0 }
        }
        Command::BindCoordinator { coordinator, user } => {
            CommandForm::BindCoordinator { coordinator: *coordinator.0.as_bytes(), user: user.0 }
        }
        Command::AddSigningKey { user, key } => CommandForm::AddSigningKey { user: user.0, key: key.der().to_vec() },
        Command::DropSigningKey { user, id } => CommandForm::DropSigningKey { user: user.0, id: id.0 },
        Command::Issuer { name, change } => {
            CommandForm::Issuer { name: name.clone(), change: (**change).clone().into() }
        }
        Command::NoteDefinitions { digest } => CommandForm::NoteDefinitions { digest: *digest },
        Command::GrantForeign { on, to, give, take } => {
            CommandForm::GrantForeign { on: on.0, to: to.as_str().to_owned(), give: give.0, take: take.0 }
        }
    };
    append(VERSION, &form, into);
}

/// Reads what [`encode_command`] wrote.
pub fn decode_command(bytes: &[u8]) -> Result<Command, Unreadable> {
    Ok(match read::<CommandForm>(bytes)? {
        CommandForm::Add { name, kind, groups, key } => Command::Add {
            name: user_name(&name)?,
            kind: kind.into(),
            groups: groups.into_iter().map(UserId).collect(),
            key: key.map(NewKey::from),
        },
        CommandForm::Remove { member, heir } => Command::Remove { member: UserId(member), heir: heir.map(UserId) },
        CommandForm::Join { member, group } => Command::Join { member: UserId(member), group: UserId(group) },
        CommandForm::Leave { member, group } => Command::Leave { member: UserId(member), group: UserId(group) },
        CommandForm::AddKey { user, key } => Command::AddKey { user: UserId(user), key: key.into() },
        CommandForm::RemoveKey { key } => Command::RemoveKey { key: KeyHash(key) },
        CommandForm::BindCertificate { name, user } => Command::BindCertificate { name, user: user.map(UserId) },
        CommandForm::Grant { on, to, give, take } => {
            Command::Grant { on: On(on), to: UserId(to), give: Rights(give), take: Rights(take) }
        }
        CommandForm::SetOwner { on, owner } => {
            Command::SetOwner { on: On(on), owner: UserId(owner), withheld: Rights::NONE }
        }
        CommandForm::SetRestrictedOwner { on, owner, withheld } => {
            Command::SetOwner { on: On(on), owner: UserId(owner), withheld: Rights(withheld) }
        }
        CommandForm::BindCoordinator { coordinator, user } => {
            Command::BindCoordinator { coordinator: CoordinatorId(Uuid::from_bytes(coordinator)), user: UserId(user) }
        }
        CommandForm::AddSigningKey { user, key } => {
            Command::AddSigningKey { user: UserId(user), key: public_key(&key)? }
        }
        CommandForm::DropSigningKey { user, id } => Command::DropSigningKey { user: UserId(user), id: KeyId(id) },
        CommandForm::Issuer { name, change } => Command::Issuer { name, change: Box::new(change.try_into()?) },
        CommandForm::NoteDefinitions { digest } => Command::NoteDefinitions { digest },
        CommandForm::GrantForeign { on, to, give, take } => {
            Command::GrantForeign { on: On(on), to: user_name(&to)?, give: Rights(give), take: Rights(take) }
        }
    })
}

fn public_key(der: &[u8]) -> Result<EncodedKey, Unreadable> {
    EncodedKey::from_der(der).ok_or_else(|| Unreadable("it holds no P-256 public key".to_owned()))
}

fn user_name(name: &str) -> Result<UserName, Unreadable> {
    UserName::new(name).map_err(|error| Unreadable(error.to_string()))
}

pub(crate) fn encode_member(member: &Member) -> Bytes {
    let form = MemberForm {
        name: member.name.as_str().to_owned(),
        kind: member.kind.into(),
        groups: member.groups.iter().map(|group| group.0).collect(),
        is_gone: member.is_gone,
    };
    write(&form)
}

pub(crate) fn decode_member(bytes: &[u8]) -> Result<Member, Unreadable> {
    let MemberForm { name, kind, groups, is_gone } = read(bytes)?;
    let groups = groups.into_iter().map(UserId).collect();
    Ok(Member { name: user_name(&name)?, kind: kind.into(), groups, is_gone })
}

pub(crate) fn encode_key(key: &Key) -> Bytes {
    write(&KeyForm { user: key.user.0, label: key.label.clone(), ends: key.ends.map(|ends| ends.0) })
}

pub(crate) fn decode_key(bytes: &[u8]) -> Result<Key, Unreadable> {
    let KeyForm { user, label, ends } = read(bytes)?;
    Ok(Key { user: UserId(user), label, ends: ends.map(Timestamp) })
}

pub(crate) fn encode_signing_key(SigningKey { user, key, ended }: &SigningKey) -> Bytes {
    write(&SigningKeyForm { user: user.0, key: key.der().to_vec(), ended: ended.map(|ended| ended.0) })
}

pub(crate) fn decode_signing_key(bytes: &[u8]) -> Result<SigningKey, Unreadable> {
    let SigningKeyForm { user, key, ended } = read(bytes)?;
    Ok(SigningKey { user: UserId(user), key: public_key(&key)?, ended: ended.map(Timestamp) })
}

pub(crate) fn encode_grant(line: Grant) -> Bytes {
    write(&GrantForm { rights: line.rights.0, owns: line.owns })
}

pub(crate) fn decode_grant(bytes: &[u8]) -> Result<Grant, Unreadable> {
    let GrantForm { rights, owns } = read(bytes)?;
    Ok(Grant { rights: Rights(rights), owns })
}

/// Encodes a single user id: the next free id, or the user of a certificate or a coordinator.
pub(crate) fn encode_id(id: UserId) -> Bytes {
    write(&id.0)
}

pub(crate) fn decode_id(bytes: &[u8]) -> Result<UserId, Unreadable> {
    read(bytes).map(UserId)
}

pub(crate) fn encode_digests(digests: &[[u8; 32]]) -> Bytes {
    write(&digests)
}

pub(crate) fn decode_digests(bytes: &[u8]) -> Result<Vec<[u8; 32]>, Unreadable> {
    read(bytes)
}

fn append<T: Serialize>(version: u8, form: &T, into: &mut Vec<u8>) {
    into.push(version);
    bincode::serde::encode_into_std_write(form, into, bincode::config::standard())
        .expect("writing plain records to memory does not fail");
}

fn write<T: Serialize>(form: &T) -> Bytes {
    write_version(VERSION, form)
}

fn write_version<T: Serialize>(version: u8, form: &T) -> Bytes {
    let mut bytes = Vec::new();
    append(version, form, &mut bytes);
    bytes.into()
}

fn read<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, Unreadable> {
    read_version(VERSION, bytes)
}

fn read_version<T: DeserializeOwned>(newest: u8, bytes: &[u8]) -> Result<T, Unreadable> {
    let Some((&version, rest)) = bytes.split_first() else { return Err(Unreadable("it is empty".to_owned())) };
    if version != newest {
        return Err(Unreadable(format!("its format version is {version}; this binary supports up to {newest}")));
    }
    let read = bincode::serde::decode_from_slice(rest, bincode::config::standard().with_limit::<RECORD_BYTES_MAX>());
    let (form, length): (T, usize) = read.map_err(|error| Unreadable(error.to_string()))?;
    if length != rest.len() {
        return Err(Unreadable("something follows its end".to_owned()));
    }
    Ok(form)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn commands() -> Vec<Command> {
        let (ann, name) = (UserId(16), UserName::new("ann").unwrap());
        let key = NewKey { hash: KeyHash([7; 32]), label: "till 4".to_owned(), ends: Some(Timestamp(9)) };
        vec![
            Command::Add { name, kind: Kind::User, groups: vec![UserId(2)], key: Some(key.clone()) },
            Command::Remove { member: ann, heir: Some(UserId(17)) },
            Command::Join { member: ann, group: UserId(18) },
            Command::Leave { member: ann, group: UserId(18) },
            Command::AddKey { user: ann, key },
            Command::RemoveKey { key: KeyHash([7; 32]) },
            Command::BindCertificate { name: "CN=ann".to_owned(), user: None },
            Command::Grant { on: On(5), to: ann, give: Rights::WRITE_MESSAGE, take: Rights::NONE },
            Command::SetOwner { on: On::MANAGER, owner: ann, withheld: Rights::NONE },
            Command::BindCoordinator { coordinator: CoordinatorId(Uuid::from_u128(5 << 120)), user: ann },
            Command::AddSigningKey { user: ann, key: EncodedKey::from_point(&[4; 65]).unwrap() },
            Command::DropSigningKey { user: ann, id: KeyId([7; 8]) },
            Command::GrantForeign { on: On(5), to: UserName::new("@b").unwrap(), give: Rights(4), take: Rights::NONE },
            Command::NoteDefinitions { digest: [7; 32] },
            Command::SetOwner { on: On(5), owner: ann, withheld: Rights(4) },
            Command::Issuer { name: "s".to_owned(), change: Box::new(crate::IssuerChange::Remove) },
        ]
    }

    #[test]
    fn a_wrong_length_takes_no_memory() {
        let length = [253, 0, 104, 229, 207, 139, 1, 241, 179];
        assert!(decode_command(&[&[VERSION, 6], length.as_slice()].concat()).is_err());
    }

    /// The first bytes of each command. A released form never changes.
    #[test]
    fn commands_keep_their_form() {
        let written = commands().into_iter().map(|command| {
            let mut bytes = Vec::new();
            encode_command(&command, &mut bytes);
            assert_eq!(decode_command(&bytes).as_ref(), Ok(&command));
            for kept in 0..bytes.len() {
                assert!(decode_command(&bytes[..kept]).is_err(), "{kept} bytes of {command:?}");
            }
            bytes.truncate(5);
            bytes
        });
        let expected: [&[u8]; 16] = [
            &[1, 0, 3, b'a', b'n'],
            &[1, 1, 16, 1, 17],
            &[1, 2, 16, 18],
            &[1, 3, 16, 18],
            &[1, 4, 16, 7, 7],
            &[1, 5, 7, 7, 7],
            &[1, 6, 6, b'C', b'N'],
            &[1, 7, 5, 16, 4],
            &[1, 8, 252, 255, 255],
            &[1, 9, 5, 0, 0],
            &[1, 10, 16, 91, 0x30],
            &[1, 11, 16, 7, 7],
            &[1, 12, 5, 2, b'@'],
            &[1, 13, 7, 7, 7],
            &[1, 14, 5, 16, 4],
            &[1, 15, 1, b's', 1],
        ];
        assert_eq!(written.collect::<Vec<_>>(), expected);
    }
}
