//! Sessions on a dedicated connection, opened with an HTTP upgrade (D11). Handfast's own clients use this transport;
//! other clients open sessions over gRPC.

use axum::extract::{Extension, Request, State};
use axum::http::StatusCode;
use axum::http::header::{CONNECTION, UPGRADE};
use axum::response::{IntoResponse, Response};
use futures_util::stream;
use handfast_wire::{Delimited, HEARTBEAT, SESSION_PROTOCOL, v1};
use hyper::upgrade::Upgraded;
use hyper_util::rt::TokioIo;
use prost::Message;
use tokio::io::{AsyncWrite, AsyncWriteExt};
use tokio::time::{Instant, interval_at};
use tokio_stream::StreamExt;
use tonic::Status;

use super::responses::ResponseStream;
use super::session::Sessions;
use crate::auth::authenticator::Principal;
use crate::limits::MESSAGE_BYTES_MAX;

/// Accepts the upgrade, and hands the connection to a session once the response is sent. A web page cannot make a
/// browser request this upgrade.
pub async fn upgrade(
    State(sessions): State<Sessions>,
    Extension(principal): Extension<Principal>,
    mut request: Request,
) -> Response {
    let upgrade = [(CONNECTION, "upgrade"), (UPGRADE, SESSION_PROTOCOL)];
    if request.headers().get(UPGRADE).is_none_or(|protocol| protocol != SESSION_PROTOCOL) {
        return (StatusCode::UPGRADE_REQUIRED, upgrade, "this path is for the session upgrade of Handfast clients\n")
            .into_response();
    }
    let upgraded = hyper::upgrade::on(&mut request);
    tokio::spawn(async move {
        let served = match upgraded.await {
            Ok(upgraded) => serve(TokioIo::new(upgraded), &sessions, principal).await,
            Err(error) => Err(Status::unavailable(error.to_string())),
        };
        if let Err(error) = served {
            tracing::debug!(%error, "session lost");
        }
    });
    (StatusCode::SWITCHING_PROTOCOLS, upgrade).into_response()
}

/// Serves a session until it ends.
async fn serve(stream: TokioIo<Upgraded>, sessions: &Sessions, principal: Principal) -> Result<(), Status> {
    let (reading, mut writing) = tokio::io::split(stream);
    let incoming = (reading, Delimited::new(MESSAGE_BYTES_MAX));
    let incoming = stream::try_unfold(incoming, async |(mut reading, mut incoming)| {
        let message = incoming.next(&mut reading).await?;
        Ok(message.map(|message| (message, (reading, incoming))))
    });
    let answered = write(sessions.open(Box::pin(incoming), principal), &mut writing).await;
    // Signal the end to the client now. The read half keeps the connection open until its task has finished.
    writing.shutdown().await?;
    answered
}

async fn write(mut replies: ResponseStream, writing: &mut (impl AsyncWrite + Unpin)) -> Result<(), Status> {
    let mut heartbeat = interval_at(Instant::now() + HEARTBEAT, HEARTBEAT);
    loop {
        let message = tokio::select! {
            message = replies.next() => match message {
                Some(message) => message?,
                None => return Ok(()),
            },
            _ = heartbeat.tick() => v1::ServerFrames::default(),
        };
        writing.write_all(&message.encode_length_delimited_to_vec()).await?;
        // A TLS stream buffers what a full socket does not take, and sends it only on a flush or the next write.
        writing.flush().await?;
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use tokio::io::{AsyncReadExt, BufWriter};
    use tokio::sync::{Semaphore, mpsc};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_message_does_not_stay_in_the_buffer_of_the_stream() {
        let (server, mut client) = tokio::io::duplex(64);
        let (_session, responses) = mpsc::channel(1);
        let responses = ResponseStream::new(responses, Arc::new(Semaphore::new(1)), Arc::default());
        tokio::spawn(async move { write(responses, &mut BufWriter::new(server)).await });
        let heartbeat = tokio::time::timeout(HEARTBEAT * 10, client.read_u8()).await;
        assert_eq!(heartbeat.unwrap().unwrap(), 0, "the length of the empty message");
    }
}
