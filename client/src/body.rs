//! Transfers bodies larger than 256 KiB in chunks, interleaved with other requests. The client uploads (stages) such a
//! body before the send that refers to it, and downloads it after the receive.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use handfast_protocol::limits::{BODY_BYTES_MAX, CHUNK_BYTES_MAX};
use handfast_wire::v1;
use memmap2::MmapMut;

use crate::error::{Cause, RequestError, Unreadable};
use crate::limits::{MAPPED_BODY_BYTES_MIN, READ_WINDOW};
use crate::session::{Answer, Ask, Connection, Pending, Session, expect_response};

/// Uploads a body in chunks, with at most the server's staging window in flight. Returns the body's id, which is valid
/// only for a send on the same connection. `rejected` says that the message has that delivery option.
pub async fn stage(
    session: &Session,
    connection: &Connection,
    mut body: Bytes,
    rejected: bool,
) -> Result<u64, RequestError> {
    let first = body.split_to(body.len().min(CHUNK_BYTES_MAX));
    let id = {
        let _permit = permit(session, connection).await?;
        staged(session, start(session, connection, 0, first, rejected).await?.await)?
    };
    let mut unanswered = VecDeque::new();
    while !body.is_empty() {
        let part = body.split_to(body.len().min(CHUNK_BYTES_MAX));
        // If there is no permit, wait for the oldest part of this body. Wait for other bodies only while this one holds no
        // permit: else two bodies could wait for each other for ever.
        let permit = loop {
            match connection.staging.try_acquire() {
                Ok(permit) => break permit,
                Err(_) if unanswered.is_empty() => break permit(session, connection).await?,
                Err(_) => take_oldest(session, &mut unanswered).await?,
            }
        };
        unanswered.push_back((start(session, connection, id, part, rejected).await?, permit));
    }
    while !unanswered.is_empty() {
        take_oldest(session, &mut unanswered).await?;
    }
    Ok(id)
}

type Part<'a> = (Pending, tokio::sync::SemaphorePermit<'a>);

async fn take_oldest(session: &Session, unanswered: &mut VecDeque<Part<'_>>) -> Result<(), RequestError> {
    let Some((pending, _permit)) = unanswered.pop_front() else {
        return Ok(());
    };
    staged(session, pending.await).map(drop)
}

async fn permit<'a>(
    session: &Session,
    connection: &'a Connection,
) -> Result<tokio::sync::SemaphorePermit<'a>, RequestError> {
    let lost = |_| RequestError::Lost { server: Arc::clone(session.server()), cause: Cause::Replaced };
    connection.staging.acquire().await.map_err(lost)
}

async fn start(
    session: &Session,
    connection: &Connection,
    body: u64,
    bytes: Bytes,
    rejected: bool,
) -> Result<Pending, RequestError> {
    session.start_ask(Ask::StageBody(v1::StageBody { body, bytes, rejected }), Some(connection.generation)).await
}

fn staged(session: &Session, answer: Result<Answer, RequestError>) -> Result<u64, RequestError> {
    expect_response!(session, answer?, Staged, "stage body").map(|staged| staged.body)
}

/// Downloads a separately stored body. The length announced by the server is checked against the limit before any
/// memory is allocated.
pub async fn read(session: &Session, body: u64, length: u64) -> Result<Bytes, RequestError> {
    let announced = usize::try_from(length).ok().filter(|length| *length <= BODY_BYTES_MAX);
    let Some(announced) = announced else {
        return Err(session.unreadable(Unreadable::BodyLength { announced: length, found: 0 }));
    };
    if announced >= MAPPED_BODY_BYTES_MIN
        && let Ok(mut whole) = MmapMut::map_anon(announced)
    {
        return fill(session, body, &mut whole).await.map(|()| Bytes::from_owner(whole));
    }
    let mut whole = vec![0; announced];
    fill(session, body, &mut whole).await.map(|()| whole.into())
}

/// Reads a body that must have the length of `whole`, prefetching several chunks.
async fn fill(session: &Session, body: u64, whole: &mut [u8]) -> Result<(), RequestError> {
    let parts = u32::try_from(whole.len().div_ceil(CHUNK_BYTES_MAX)).expect("64 MiB have 256 parts");
    let mut asked = VecDeque::with_capacity(READ_WINDOW);
    let (mut next, mut filled) = (0, 0);
    loop {
        while next < parts && asked.len() < READ_WINDOW {
            asked.push_back(session.start_ask(Ask::ReadBody(v1::ReadBody { body, part: next }), None).await?);
            next += 1;
        }
        let Some(part) = asked.pop_front() else { break };
        let part = expect_response!(session, part.await?, BodyPart, "read body")?;
        let end = filled + part.bytes.len();
        if end > whole.len() {
            return Err(body_length(session, whole.len(), end));
        }
        whole[filled..end].copy_from_slice(&part.bytes);
        filled = end;
    }
    if filled == whole.len() { Ok(()) } else { Err(body_length(session, whole.len(), filled)) }
}

fn body_length(session: &Session, announced: usize, found: usize) -> RequestError {
    session.unreadable(Unreadable::BodyLength { announced: announced as u64, found: found as u64 })
}
