//! The administration of remotes.

use handfast_protocol::{QueueName, RemoteName, UserName};
use handfast_state_machine::{Probed, RemoteRequest, RemoteResponse, RemoteView};
use handfast_wire::v1::change_remote::Change;
use handfast_wire::v1::reply::Answer as Wire;
use handfast_wire::{Malformed, v1};

use super::Decoded;
use super::deliveries::{attach_result, encode_fetched, encode_obstacle, source};
use crate::{check_remote_address, wall_clock};

pub fn probe(wire: v1::ProbeDelivery) -> Result<RemoteRequest, Malformed> {
    let (coordinator_identity, approach) = source(&wire.source.ok_or(Malformed::Missing("source"))?)?;
    Ok(RemoteRequest::Probe { coordinator_identity, approach, queue: wire.queue.map(QueueName::new).transpose()? })
}

pub fn test(wire: v1::TestRemote) -> Result<Decoded, Malformed> {
    Ok(Decoded::TestRemote { name: RemoteName::new(wire.name)?, queue: wire.queue.map(QueueName::new).transpose()? })
}

pub fn add(wire: v1::AddRemote) -> Result<RemoteRequest, Malformed> {
    if !wire.address.is_empty() {
        check_remote_address(&wire.address).map_err(Malformed::RemoteAddress)?;
    }
    let user = Some(wire.user).filter(|user| !user.is_empty()).map(|user| UserName::new(&user)).transpose()?;
    Ok(RemoteRequest::Add { name: RemoteName::new(wire.name)?, address: wire.address, user })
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

fn encode_probed(Probed { attached, user, obstacle }: Probed) -> Wire {
    Wire::DeliveryProbed(v1::DeliveryProbed {
        attach: attach_result(attached).into(),
        user: user.map(|user| user.to_string()).unwrap_or_default(),
        clock_ms: wall_clock().0,
        obstacle: obstacle.map(encode_obstacle),
    })
}

pub fn encode_response(response: RemoteResponse) -> Wire {
    match response {
        // Only the server itself asks for these two, when it tests a remote.
        RemoteResponse::Done | RemoteResponse::Destination(_) | RemoteResponse::Tested(_) => {
            Wire::Done(v1::Done::default())
        }
        RemoteResponse::Probed(probed) => encode_probed(*probed),
        RemoteResponse::Fetched { link, request } => Wire::Fetched(encode_fetched(link, request)),
        RemoteResponse::Remotes(views) => {
            Wire::Remotes(v1::Remotes { remotes: views.into_iter().map(state).collect() })
        }
    }
}

fn state(view: RemoteView) -> v1::RemoteState {
    let RemoteView { name, address, user, is_machine, next_hop, line, warning, queues, delivered: _, refused: _ } =
        view;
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
        user: user.map(|user| user.to_string()).unwrap_or_default(),
        machine: is_machine,
        next_hop: next_hop.map(|hop| hop.to_string()).unwrap_or_default(),
        state: line.phase.as_str().to_owned(),
        problem: line.problem.or(warning).unwrap_or_default(),
        last_answer_at_ms: line.last_answer.map(|at| at.0),
        next_try_at_ms: line.phase.next_try().filter(|_| !is_machine).map(|at| at.0),
        queues: queues.into_iter().map(queue).collect(),
        events: line.events.into_iter().map(|(at, text)| v1::RemoteEvent { at_ms: at.0, text }).collect(),
    }
}
