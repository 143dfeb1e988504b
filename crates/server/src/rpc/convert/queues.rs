//! Queue administration: creating, configuring, purging, moving and listing queues.

use std::sync::Arc;

use handfast_protocol::{QueueName, Timestamp};
use handfast_queue::SettingsInForce;
use handfast_queue::leader::{self, QueueView};
use handfast_wire::{Malformed, v1};

pub fn create(wire: v1::CreateQueue) -> Result<leader::Request, Malformed> {
    Ok(leader::Request::CreateQueue { name: QueueName::new(wire.name)?, settings: Arc::new(settings(wire.settings)) })
}

fn settings(wire: Option<v1::QueueSettings>) -> SettingsInForce {
    let (default, wire) = (SettingsInForce::default(), wire.unwrap_or_default());
    let max_attempts = wire.max_attempts.unwrap_or(default.max_attempts);
    SettingsInForce::allowing(max_attempts, wire.max_abandoned.unwrap_or(default.max_abandoned))
}

pub fn set(wire: v1::SetQueue) -> Result<leader::Request, Malformed> {
    let (name, changes) = (QueueName::new(wire.name)?, v1::Setting::read(&wire.settings)?);
    if !wire.create && wire.trim_journal {
        return Ok(leader::Request::SetQueueTrimming { name, changes });
    }
    if !wire.create {
        return Ok(leader::Request::SetQueue { name, changes });
    }
    let default = SettingsInForce::default();
    let settings = Arc::new(default.changed(&changes.completed(&default))?);
    Ok(leader::Request::CreateQueue { name, settings })
}

/// The client does not choose the name, so it cannot take over that of an earlier queue and get its late replies.
pub fn create_temporary(wire: &v1::CreateTemporaryQueue) -> Result<leader::Request, Malformed> {
    let mut random = [0; 16];
    getrandom::fill(&mut random).expect("the system has supplied random numbers since the server started");
    let name = QueueName::temporary(u128::from_be_bytes(random));
    Ok(leader::Request::CreateTemporaryQueue { name, changes: v1::Setting::read(&wire.settings)? })
}

pub fn delete(wire: v1::DeleteQueue) -> Result<leader::Request, Malformed> {
    Ok(leader::Request::DeleteQueue { name: QueueName::new(wire.name)?, discard: wire.discard, journal: wire.journal })
}

pub fn purge(wire: v1::PurgeQueue) -> Result<leader::Request, Malformed> {
    let (name, within) = (QueueName::to_read(wire.name)?, extent(wire.within)?);
    Ok(leader::Request::Purge { name, to_dead_letter: wire.to_dead_letter, within })
}

pub fn extent(text: Option<String>) -> Result<Option<Box<leader::Extent>>, Malformed> {
    text.map(|text| leader::Extent::of_text(&text).map(Box::new).ok_or(Malformed::Extent(text))).transpose()
}

pub fn move_messages(wire: v1::MoveQueue, discard_sends: bool) -> Result<leader::Request, Malformed> {
    Ok(leader::Request::MoveQueue {
        name: QueueName::to_read(wire.name)?,
        to: QueueName::new(wire.to)?,
        count: wire.count,
        since: wire.since_ms.map(Timestamp),
        before: wire.before_ms.map(Timestamp),
        received_by: None,
        discard_sends,
        within: extent(wire.within)?,
    })
}

pub fn encode_queue(view: &QueueView) -> v1::Queue {
    v1::Queue {
        name: view.name.as_str().to_owned(),
        messages: view.messages,
        bytes: view.bytes,
        locked: view.locked,
        in_doubt: view.in_doubt,
        max_attempts: view.settings.max_attempts,
        max_abandoned: view.settings.max_abandoned,
        created_at_ms: view.created_at.0,
        waiting_receives: view.waiting_receives,
        exclusive_reader: view.exclusive_reader,
        settings: v1::Setting::all(&view.settings.differences()),
        modified_at_ms: view.modified_at.0,
        arrived: view.arrived,
        oldest_at_ms: view.oldest.map(|at| at.0),
        full: view.full,
        scheduled: view.scheduled,
        journaled: view.journaled,
        temporary: view.temporary,
        failures: view.failures,
        unmatched: view.tally.unmatched,
        extent: view.extent.as_ref().map(ToString::to_string).unwrap_or_default(),
        retrying_id: view.retrying.as_deref().map(|(id, _)| id.to_string()).unwrap_or_default(),
        retrying: view.retrying.as_deref().map(|(_, retry)| super::receiving::encode_retry(retry.clone())),
    }
}
