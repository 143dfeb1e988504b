//! Reads and writes the text that a participant stores for a coordinator. It has the resource's id and the coordinator's
//! incarnation and epoch, so the participant need not know how they are compared (P3).

use handfast_db::AttachmentRecord;
use handfast_protocol::{CoordinatorId, Identity};
use hyper::Method;
use uuid::Uuid;

use super::answers::{Answer, Stored};
use super::connection::Connection;
use super::failure::Failure;

pub async fn read(connection: &mut Connection, coordinator: CoordinatorId) -> Result<Option<Stored>, Failure> {
    let request = (Method::GET, &*path(coordinator), String::new());
    connection.ask(request, "the text of the last PUT, or 404 if there was none", Answer::stored).await
}

/// Writes the text, and verifies that the participant returns it.
pub async fn write(connection: &mut Connection, resource: Uuid, identity: Identity) -> Result<(), Failure> {
    let Identity { coordinator, incarnation, epoch } = identity;
    let (path, stored) = (path(coordinator), Stored { resource, record: AttachmentRecord { incarnation, epoch } });
    let is_written = |answer: &Answer| answer.is_success().then_some(());
    connection.ask((Method::PUT, &path, stored.to_string()), "a status of 2xx", is_written).await?;
    let is_same = |answer: &Answer| (answer.stored()? == Some(stored)).then_some(());
    connection.ask((Method::GET, &path, String::new()), "the text of the last PUT", is_same).await
}

fn path(coordinator: CoordinatorId) -> String {
    format!("/coordinators/{}", coordinator.0.simple())
}
