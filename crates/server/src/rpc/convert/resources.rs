//! Registration of the databases and services that take part in transactions.

use std::time::Duration;

use bytes::Bytes;
use handfast_coordinator as coordinator;
use handfast_protocol::{CoordinatorId, GlobalId, OutboxView, QueueName, ResourceKind, ResourceName, UserName};
use handfast_wire::v1::replay_lost::Step;
use handfast_wire::{Malformed, v1};
use uuid::Uuid;

use super::Decoded;
use crate::rpc::replay::{ForeignLoss, OrphanChoice};

#[derive(Debug)]
pub struct NewResource {
    pub name: ResourceName,
    pub kind: ResourceKind,
    pub address: String,
    pub dialect: Option<String>,
    pub schema: Option<String>,
    /// `None` keeps the outbox as it is.
    pub outbox: Option<NewOutbox>,
}

#[derive(Debug)]
pub struct NewOutbox {
    /// `None` turns the outbox off.
    pub table: Option<String>,
    pub user: Option<UserName>,
}

pub fn add(wire: v1::AddResource, outbox: Option<NewOutbox>) -> Result<Decoded, Malformed> {
    let v1::AddResource { name, kind, address, dialect, schema } = wire;
    let (name, kind) = (ResourceName::new(name)?, kind.parse()?);
    Ok(Decoded::AddResource(Box::new(NewResource { name, kind, address, dialect, schema, outbox })))
}

pub fn add_with_outbox(wire: v1::AddResourceWithOutbox) -> Result<Decoded, Malformed> {
    let v1::AddResourceWithOutbox { resource, table, user } = wire;
    if table.is_none() && user.is_some() {
        return Err(Malformed::Missing("table"));
    }
    let user = user.as_deref().map(UserName::new).transpose()?;
    add(resource.ok_or(Malformed::Missing("resource"))?, Some(NewOutbox { table, user }))
}

pub fn repair(wire: v1::RepairResource) -> Result<Decoded, Malformed> {
    Ok(Decoded::RepairResource { name: ResourceName::new(wire.name)?, schema: wire.schema })
}

pub fn move_lost(wire: v1::MoveLost, discard_sends: bool) -> Result<Decoded, Malformed> {
    let (journal, to) = (QueueName::to_read(wire.journal)?, QueueName::new(wire.to)?);
    Ok(Decoded::MoveLost { journal, to, resource: ResourceName::new(wire.resource)?, discard_sends })
}

pub fn test(wire: v1::TestResource) -> Result<Decoded, Malformed> {
    Ok(Decoded::TestResource { name: ResourceName::new(wire.name)?, qualify: wire.qualify })
}

pub fn show(wire: v1::ShowResource) -> Result<coordinator::Request, Malformed> {
    Ok(coordinator::Request::ShowResource { name: ResourceName::new(wire.name)? })
}

pub fn adopt(wire: v1::AdoptResource, if_complete: bool) -> Result<coordinator::Request, Malformed> {
    Ok(coordinator::Request::Adopt { name: ResourceName::new(wire.name)?, if_complete })
}

pub fn replay_lost(wire: v1::ReplayLost) -> Result<Decoded, Malformed> {
    let force = wire.force;
    let (name, step, orphans) = replay_step(wire)?;
    Ok(Decoded::ReplayLost { name, step, force, orphans })
}

fn replay_step(wire: v1::ReplayLost) -> Result<(ResourceName, Step, OrphanChoice), Malformed> {
    let step = wire.step.try_into().map_err(|_| Malformed::Missing("step"))?;
    let ids = (!wire.all_orphans).then(|| wire.orphans.into_iter().collect());
    Ok((ResourceName::new(wire.name)?, step, OrphanChoice { ids, without_replay: wire.without_replay }))
}

pub fn repair_loss(wire: v1::RepairLoss) -> Result<Decoded, Malformed> {
    let coordinator =
        Uuid::from_slice(&wire.coordinator).map(CoordinatorId).map_err(|_| Malformed::Missing("coordinator"))?;
    let own = |id: &Bytes| {
        GlobalId::from_bytes(id).filter(|id| id.coordinator == coordinator).ok_or(Malformed::OthersTransaction)
    };
    let (database, step, choice) = replay_step(wire.replay.ok_or(Malformed::Missing("replay"))?)?;
    Ok(Decoded::RepairLoss(Box::new(ForeignLoss {
        coordinator,
        database,
        lost: wire.lost.iter().map(own).collect::<Result<_, _>>()?,
        kept: wire.kept.iter().map(own).collect::<Result<_, _>>()?,
        age: Duration::from_millis(wire.age_ms),
        step,
        choice,
        received_elsewhere: wire.received_elsewhere.iter().map(own).collect::<Result<_, _>>()?,
        awaits_replay: wire.awaits_replay,
    })))
}

pub fn encode_resource(view: coordinator::ResourceView) -> v1::ResourceState {
    v1::ResourceState {
        resource: Some((&view.resource).into()),
        attached: view.attached,
        problem: view.problem.unwrap_or_default(),
        in_doubt: view.in_doubt,
        lost: view.lost.map(|lost| v1::LostCommits { count: lost.count, from_ms: lost.from.0, to_ms: lost.to.0 }),
        outbox: view.outbox.map(|OutboxView { table, user, waiting, error }| v1::Outbox {
            table,
            user,
            waiting_ms: u64::try_from(waiting.as_millis()).unwrap_or(u64::MAX),
            error,
        }),
    }
}
