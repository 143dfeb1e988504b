//! Store-and-forward: the administration of remotes, and deliveries from other queue managers.

use std::time::Duration;

use handfast_coordinator::Identity;
use handfast_protocol::{CoordinatorId, DeliveryPlace, Incarnation, MessageId, QueueName, RemoteName};
use handfast_queue::leader::{Incoming, IncomingBundle, IncomingMessage, Obstacle, Taken};
use handfast_state_machine::{Approach, Attached, Probed, RemoteRequest, RemoteResponse, RemoteView};
use handfast_wire::v1::change_remote::Change;
use handfast_wire::v1::reply::Answer as Wire;
use handfast_wire::v1::{attach_source, delivery_probed, source_attached};
use handfast_wire::{Malformed, decode_class, decode_options, v1};
use uuid::Uuid;

use super::Decoded;
use super::older::REASONS_SINCE;
use super::sending::{content_of, take_order_key};
use crate::{check_remote_address, wall_clock};

pub fn attach(wire: &v1::AttachSource) -> Result<RemoteRequest, Malformed> {
    let (coordinator_identity, approach) = source(wire)?;
    Ok(RemoteRequest::Attach { coordinator_identity, approach })
}

pub fn probe(wire: v1::ProbeDelivery) -> Result<RemoteRequest, Malformed> {
    let (coordinator_identity, approach) = source(&wire.source.ok_or(Malformed::Missing("source"))?)?;
    Ok(RemoteRequest::Probe { coordinator_identity, approach, queue: wire.queue.map(QueueName::new).transpose()? })
}

pub fn test(wire: v1::TestRemote) -> Result<Decoded, Malformed> {
    Ok(Decoded::TestRemote { name: RemoteName::new(wire.name)?, queue: wire.queue.map(QueueName::new).transpose()? })
}

fn source(wire: &v1::AttachSource) -> Result<(Identity, Approach), Malformed> {
    let approach = match wire.approach() {
        attach_source::Approach::First => Approach::First,
        attach_source::Approach::Again => Approach::Again,
        attach_source::Approach::Adopt => Approach::Adopt,
    };
    let coordinator = CoordinatorId(uuid(&wire.manager_id)?);
    Ok((Identity { coordinator, incarnation: Incarnation(wire.incarnation), epoch: wire.epoch }, approach))
}

pub fn deliver(wire: v1::Deliver) -> Result<RemoteRequest, Malformed> {
    Ok(RemoteRequest::TakeIn(Box::new(incoming(wire)?)))
}

pub fn add(wire: v1::AddRemote) -> Result<RemoteRequest, Malformed> {
    check_remote_address(&wire.address).map_err(Malformed::RemoteAddress)?;
    Ok(RemoteRequest::Add { name: RemoteName::new(wire.name)?, address: wire.address })
}

pub fn remove(wire: v1::RemoveRemote) -> Result<RemoteRequest, Malformed> {
    Ok(RemoteRequest::Remove { name: RemoteName::new(wire.name)? })
}

pub fn change(wire: v1::ChangeRemote) -> Result<RemoteRequest, Malformed> {
    let change = wire.change();
    let name = RemoteName::new(wire.name)?;
    Ok(match change {
        Change::Unspecified => return Err(Malformed::Missing("change")),
        Change::Pause => RemoteRequest::Pause { name, paused: true },
        Change::Resume => RemoteRequest::Pause { name, paused: false },
        Change::Retry => RemoteRequest::Retry { name },
        Change::Adopt => RemoteRequest::Adopt { name },
        Change::TakeBack => RemoteRequest::TakeBack { name },
    })
}

fn uuid(bytes: &[u8]) -> Result<Uuid, Malformed> {
    Uuid::from_slice(bytes).map_err(|_| Malformed::ResourceId(bytes.len()))
}

#[allow(clippy::needless_pass_by_value, reason = "it is what map calls")]
fn place(wire: v1::DeliveryPlace) -> Result<DeliveryPlace, Malformed> {
    Ok(DeliveryPlace { leadership: uuid(&wire.leadership)?, sequence: wire.sequence })
}

fn incoming(wire: v1::Deliver) -> Result<Incoming, Malformed> {
    let message = |wire: v1::DeliveredMessage| {
        let id = wire.id.parse::<MessageId>()?;
        let mut message = wire.message.ok_or(Malformed::Missing("message"))?;
        let order_key = take_order_key(&mut message);
        let options = decode_options(message.options.take())?;
        let (properties, body) = content_of(message)?;
        Ok(IncomingMessage {
            id,
            properties,
            body,
            age: Duration::from_millis(wire.age_ms),
            deliver_in: (wire.deliver_in_ms > 0).then(|| Duration::from_millis(wire.deliver_in_ms)),
            order_key,
            options,
            class: decode_class(&wire.acknowledgment_class)?,
            since_commit: Duration::from_millis(wire.since_commit_ms),
            too_large: usize::try_from(wire.too_large).unwrap_or(usize::MAX),
        })
    };
    let bundle = |wire: v1::DeliveryBundle| {
        let messages = wire.messages.into_iter().map(message).collect::<Result<_, Malformed>>()?;
        Ok(IncomingBundle { first: wire.first, last: wire.last, messages })
    };
    let priority_level = u8::try_from(wire.band)
        .ok()
        .filter(|priority_level| *priority_level < 8)
        .ok_or(Malformed::Priority(wire.band))?;
    Ok(Incoming {
        source: uuid(&wire.manager_id)?,
        queue: QueueName::new(wire.queue)?,
        priority_level,
        leadership: uuid(&wire.leadership)?,
        follows: wire.follows.map(place).transpose()?,
        written: wire.written.map(place).transpose()?,
        knows_full_refusal: wire.version >= REASONS_SINCE,
        bundles: wire.bundles.into_iter().map(bundle).collect::<Result<_, Malformed>>()?,
    })
}

/// Encodes the response to a queue manager that attaches as a source. Coordinators attach through `ResourceManager`.
pub fn encode_attached(attached: Attached) -> Wire {
    Wire::SourceAttached(v1::SourceAttached { result: attach_result(attached).into() })
}

fn attach_result(attached: Attached) -> source_attached::Result {
    use source_attached::Result;
    match attached {
        Attached::Recorded => Result::Recorded,
        Attached::Ahead(_) => Result::Ahead,
        Attached::Unknown => Result::Unknown,
        Attached::TooMany => Result::TooMany,
    }
}

fn encode_probed(Probed { attached, user, obstacle }: Probed) -> Wire {
    Wire::DeliveryProbed(v1::DeliveryProbed {
        attach: attach_result(attached).into(),
        user: user.map(|user| user.to_string()).unwrap_or_default(),
        clock_ms: wall_clock().0,
        obstacle: obstacle.map(|obstacle| match obstacle {
            Obstacle::Permanent(text) => delivery_probed::Obstacle::Refused(text),
            Obstacle::Temporary(text) => delivery_probed::Obstacle::Waits(text),
        }),
    })
}

pub fn encode_delivered(Taken { arrived, waits }: Taken) -> Wire {
    let refused = arrived.refused.into_iter().map(|refused| v1::BundleRefused {
        bundle: refused.bundle,
        reason: refused.refusal.reason.as_str().to_owned(),
        text: refused.refusal.text,
    });
    Wire::Delivered(v1::Delivered {
        through: arrived.through,
        refused: refused.collect(),
        gap: arrived.gap.is_some(),
        reached: arrived.gap.and_then(|gap| gap.reached),
        waits: waits.unwrap_or_default(),
    })
}

pub fn encode_response(response: RemoteResponse) -> Wire {
    match response {
        // No client can ask for the check of a destination.
        RemoteResponse::Done | RemoteResponse::Destination(_) => Wire::Done(v1::Done::default()),
        RemoteResponse::Probed(probed) => encode_probed(*probed),
        RemoteResponse::Remotes(views) => {
            Wire::Remotes(v1::Remotes { remotes: views.into_iter().map(state).collect() })
        }
    }
}

fn state(view: RemoteView) -> v1::RemoteState {
    let RemoteView { name, address, line, queues, delivered: _, refused: _ } = view;
    let queue = |queue: handfast_state_machine::RemoteQueueView| v1::RemoteQueue {
        name: queue.name.as_str().to_owned(),
        waiting: queue.waiting,
        on_the_way: queue.in_flight,
        oldest_age_ms: queue.oldest.map(|age| u64::try_from(age.as_millis()).unwrap_or(u64::MAX)),
        reason: queue.reason.unwrap_or_default(),
    };
    v1::RemoteState {
        name: name.as_str().to_owned(),
        address,
        state: line.phase.as_str().to_owned(),
        problem: line.problem.unwrap_or_default(),
        last_answer_at_ms: line.last_answer.map(|at| at.0),
        next_try_at_ms: line.phase.next_try().map(|at| at.0),
        queues: queues.into_iter().map(queue).collect(),
        events: line.events.into_iter().map(|(at, text)| v1::RemoteEvent { at_ms: at.0, text }).collect(),
    }
}
