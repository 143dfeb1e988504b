//! Serialization of the store's records. `state/keys.rs` lists their keys.

use bytes::Bytes;
use handfast_protocol::{
    CoordinatorId, GlobalId, Heuristic, Incarnation, Outcome, PasswordPolicy, ResourceName, Timestamp,
};
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::{
    IdForm, RecordUnreadable, decode, decode_version, encode_whole, encode_whole_version, heuristic, heuristic_number,
    kind, kind_number, name, outcome, outcome_number,
};
use crate::state::{Received, RecordedBranch, Transaction};
use crate::{Identity, Resource};

#[derive(Debug, Serialize, Deserialize)]
struct IdentityForm {
    coordinator: u128,
    incarnation: u64,
    epoch: u64,
}

pub(crate) fn encode_identity(identity: &Identity) -> Bytes {
    encode_whole(&IdentityForm {
        coordinator: identity.coordinator.0.as_u128(),
        incarnation: identity.incarnation.0,
        epoch: identity.epoch,
    })
}

pub(crate) fn decode_identity(bytes: &[u8]) -> Result<Identity, RecordUnreadable> {
    let form: IdentityForm = decode(bytes)?;
    Ok(Identity {
        coordinator: CoordinatorId(Uuid::from_u128(form.coordinator)),
        incarnation: Incarnation(form.incarnation),
        epoch: form.epoch,
    })
}

/// A resource at feature level 1, without its name, which is in the key. The command that adds a resource also uses
/// this type.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct ResourceRecord {
    kind: u8,
    address: String,
    resource_id: u128,
    schema: String,
    cleared: Option<IdForm>,
}

impl ResourceRecord {
    /// `cleared` is the id up to which the resource's marker rows are deleted (P14).
    pub fn new(resource: &Resource, cleared: Option<GlobalId>) -> ResourceRecord {
        ResourceRecord {
            kind: kind_number(resource.kind),
            address: resource.address.clone(),
            resource_id: resource.id.as_u128(),
            schema: resource.schema.clone(),
            cleared: cleared.map(IdForm::from),
        }
    }

    pub fn resource(self, name: ResourceName) -> Result<Resource, RecordUnreadable> {
        Ok(Resource {
            name,
            kind: kind(self.kind)?,
            address: self.address,
            id: Uuid::from_u128(self.resource_id),
            schema: self.schema,
            foreign_keys: true,
            passwords: PasswordPolicy::Unbound,
        })
    }
}

/// A resource at feature level 2, which adds its settings.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct ResourceRecordV2 {
    first: ResourceRecord,
    foreign_keys: bool,
    passwords_bound: bool,
}

impl ResourceRecordV2 {
    const VERSION: u8 = 2;

    /// Returns `None` if the level 1 format is sufficient.
    pub fn if_needed(resource: &Resource, cleared: Option<GlobalId>) -> Option<ResourceRecordV2> {
        (!resource.foreign_keys || resource.passwords.is_bound()).then(|| ResourceRecordV2::new(resource, cleared))
    }

    pub fn new(resource: &Resource, cleared: Option<GlobalId>) -> ResourceRecordV2 {
        let (foreign_keys, passwords_bound) = (resource.foreign_keys, resource.passwords.is_bound());
        ResourceRecordV2 { first: ResourceRecord::new(resource, cleared), foreign_keys, passwords_bound }
    }

    pub fn resource(self, name: ResourceName) -> Result<Resource, RecordUnreadable> {
        let ResourceRecordV2 { first, foreign_keys, passwords_bound } = self;
        let passwords = if passwords_bound { PasswordPolicy::Bound } else { PasswordPolicy::Unbound };
        Ok(Resource { foreign_keys, passwords, ..first.resource(name)? })
    }
}

/// A resource with [`PasswordPolicy::Verified`], from feature level 34.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct ResourceRecordV3 {
    first: ResourceRecord,
    foreign_keys: bool,
}

impl ResourceRecordV3 {
    const VERSION: u8 = 3;

    /// Returns `None` if an older format is sufficient.
    pub fn if_needed(resource: &Resource, cleared: Option<GlobalId>) -> Option<ResourceRecordV3> {
        (resource.passwords == PasswordPolicy::Verified).then(|| ResourceRecordV3 {
            first: ResourceRecord::new(resource, cleared),
            foreign_keys: resource.foreign_keys,
        })
    }

    pub fn resource(self, name: ResourceName) -> Result<Resource, RecordUnreadable> {
        let ResourceRecordV3 { first, foreign_keys } = self;
        Ok(Resource { foreign_keys, passwords: PasswordPolicy::Verified, ..first.resource(name)? })
    }
}

pub(crate) fn encode_resource(resource: &Resource, cleared: Option<GlobalId>) -> Bytes {
    if let Some(record) = ResourceRecordV3::if_needed(resource, cleared) {
        return encode_whole_version(ResourceRecordV3::VERSION, &record);
    }
    match ResourceRecordV2::if_needed(resource, cleared) {
        Some(record) => encode_whole_version(ResourceRecordV2::VERSION, &record),
        None => encode_whole(&ResourceRecord::new(resource, cleared)),
    }
}

pub(crate) fn decode_resource(
    name: ResourceName,
    bytes: &[u8],
) -> Result<(Resource, Option<GlobalId>), RecordUnreadable> {
    if bytes.first() == Some(&ResourceRecordV3::VERSION) {
        let record: ResourceRecordV3 = decode_version(ResourceRecordV3::VERSION, bytes)?;
        let cleared = record.first.cleared.map(GlobalId::from);
        return Ok((record.resource(name)?, cleared));
    }
    if bytes.first() == Some(&ResourceRecordV2::VERSION) {
        let record: ResourceRecordV2 = decode_version(ResourceRecordV2::VERSION, bytes)?;
        let cleared = record.first.cleared.map(GlobalId::from);
        return Ok((record.resource(name)?, cleared));
    }
    let record: ResourceRecord = decode(bytes)?;
    let cleared = record.cleared.map(GlobalId::from);
    Ok((record.resource(name)?, cleared))
}

#[derive(Debug, Serialize, Deserialize)]
struct TransactionForm {
    delegated_to: Option<String>,
    outcome: Option<u8>,
    decision: u64,
    since: u64,
    branches: Vec<BranchForm>,
}

/// From feature level 16, a transaction in a chain has this version, and ends with the chain's sequence number.
const IN_CHAIN_VERSION: u8 = 2;

/// From feature level 31, a transaction has this version, and ends with its optional chain and its received messages.
const COUNTED_VERSION: u8 = 3;

/// From feature level 37, a transaction with send rows has this version, and ends with both options and their numbers.
const SEND_ROWS_VERSION: u8 = 4;

#[derive(Debug, Serialize, Deserialize)]
struct BranchForm {
    resource: String,
    acknowledged: bool,
    heuristic: Option<u8>,
}

pub(crate) fn encode_transaction(transaction: &Transaction) -> Bytes {
    let branch = |branch: &RecordedBranch| BranchForm {
        resource: branch.resource.to_string(),
        acknowledged: branch.acknowledged,
        heuristic: branch.heuristic.map(heuristic_number),
    };
    let form = TransactionForm {
        delegated_to: transaction.delegated_to.as_ref().map(ResourceName::to_string),
        outcome: transaction.outcome.map(outcome_number),
        decision: transaction.decision,
        since: transaction.since.0,
        branches: transaction.branches.iter().map(branch).collect(),
    };
    match (transaction.chain.map(|chain| chain.sequence), &transaction.received) {
        (chain, received) if !transaction.send_rows.is_empty() => {
            encode_whole_version(SEND_ROWS_VERSION, &(form, chain, received, &transaction.send_rows))
        }
        (chain, Some(received)) => encode_whole_version(COUNTED_VERSION, &(form, chain, received)),
        (Some(chain), None) => encode_whole_version(IN_CHAIN_VERSION, &(form, chain)),
        (None, None) => encode_whole(&form),
    }
}

pub(crate) fn decode_transaction(id: GlobalId, bytes: &[u8]) -> Result<Transaction, RecordUnreadable> {
    let (form, chain, received, send_rows): (TransactionForm, Option<u64>, Option<Received>, _) = match bytes.first() {
        Some(&SEND_ROWS_VERSION) => decode_version(SEND_ROWS_VERSION, bytes)?,
        Some(&COUNTED_VERSION) => {
            decode_version(COUNTED_VERSION, bytes).map(|(form, chain, received)| (form, chain, Some(received), 0..0))?
        }
        Some(&IN_CHAIN_VERSION) => {
            decode_version(IN_CHAIN_VERSION, bytes).map(|(form, chain)| (form, Some(chain), None, 0..0))?
        }
        _ => (decode(bytes)?, None, None, 0..0),
    };
    let branch = |form: BranchForm| {
        Ok(RecordedBranch {
            resource: name(form.resource)?,
            acknowledged: form.acknowledged,
            heuristic: form.heuristic.map(heuristic).transpose()?,
        })
    };
    Ok(Transaction {
        id,
        delegated_to: form.delegated_to.map(name).transpose()?,
        outcome: form.outcome.map(outcome).transpose()?,
        chain: chain.map(|sequence| GlobalId { sequence, ..id }),
        received,
        send_rows,
        decision: form.decision,
        since: Timestamp(form.since),
        branches: form.branches.into_iter().map(branch).collect::<Result<_, _>>()?,
    })
}

/// The retained outcome of a finished transaction (P20).
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct OutcomeRecord {
    pub outcome: Outcome,
    pub heuristic: Option<Heuristic>,
    /// The last resource that decided the transaction, in case a client later reports a different result.
    pub delegated_to: Option<ResourceName>,
    /// The outcome's position in expiry order. An entry with another ordinal is from an earlier completion of the same
    /// transaction.
    pub ordinal: u64,
}

#[derive(Debug, Serialize, Deserialize)]
struct OutcomeForm {
    outcome: u8,
    heuristic: Option<u8>,
    delegated_to: Option<String>,
    ordinal: u64,
}

pub(crate) fn encode_outcome(record: &OutcomeRecord) -> Bytes {
    encode_whole(&OutcomeForm {
        outcome: outcome_number(record.outcome),
        heuristic: record.heuristic.map(heuristic_number),
        delegated_to: record.delegated_to.as_ref().map(ResourceName::to_string),
        ordinal: record.ordinal,
    })
}

pub(crate) fn decode_outcome(bytes: &[u8]) -> Result<OutcomeRecord, RecordUnreadable> {
    let form: OutcomeForm = decode(bytes)?;
    Ok(OutcomeRecord {
        outcome: outcome(form.outcome)?,
        heuristic: form.heuristic.map(heuristic).transpose()?,
        delegated_to: form.delegated_to.map(name).transpose()?,
        ordinal: form.ordinal,
    })
}

/// An entry in the expiry order of outcomes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct OrderRecord {
    pub ended_at: Timestamp,
    pub id: GlobalId,
}

#[derive(Debug, Serialize, Deserialize)]
struct OrderForm {
    ended_at: u64,
    id: IdForm,
}

pub(crate) fn encode_order(record: &OrderRecord) -> Bytes {
    encode_whole(&OrderForm { ended_at: record.ended_at.0, id: record.id.into() })
}

pub(crate) fn decode_order(bytes: &[u8]) -> Result<OrderRecord, RecordUnreadable> {
    let form: OrderForm = decode(bytes)?;
    Ok(OrderRecord { ended_at: Timestamp(form.ended_at), id: form.id.into() })
}

/// The summary that remains of expired outcomes (P20).
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct HorizonRecord {
    /// The highest id whose outcome has expired.
    pub highest: Option<GlobalId>,
    /// The lowest ordinal that has not expired.
    pub oldest: u64,
}

#[derive(Debug, Serialize, Deserialize)]
struct HorizonForm {
    highest: Option<IdForm>,
    oldest: u64,
}

pub(crate) fn encode_horizon(record: &HorizonRecord) -> Bytes {
    encode_whole(&HorizonForm { highest: record.highest.map(IdForm::from), oldest: record.oldest })
}

pub(crate) fn decode_horizon(bytes: &[u8]) -> Result<HorizonRecord, RecordUnreadable> {
    let form: HorizonForm = decode(bytes)?;
    Ok(HorizonRecord { highest: form.highest.map(GlobalId::from), oldest: form.oldest })
}
