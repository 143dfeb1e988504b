//! The response side of a session. Pending responses are batched into one wire message. The connection polls for the
//! next message when the client can accept it, so no extra task or queue is needed.

use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use handfast_state_machine::{Refusal, Response};
use handfast_wire::v1;
use prost::Message;
use tokio::sync::{Semaphore, mpsc};
use tokio_stream::Stream;
use tonic::Status;

use super::blame::Verdict;
use super::convert;
use super::convert::script::{self, ScriptRequest};
use crate::limits::{RESPONSE_BYTES_TARGET, RESPONSES_PER_MESSAGE};

/// A response that is queued for a session.
#[derive(Debug)]
pub struct SessionResponse {
    /// The id that the client gave its request.
    pub frame: u64,
    /// Units of the session's window that the request took.
    pub units: u32,
    /// Boxed to keep this type small, because even an idle session allocates space for several responses.
    pub response: Box<ResponseBody>,
}

/// A response from the state machine, or one that the server produced itself.
#[derive(Debug)]
pub enum ResponseBody {
    StateMachine(Result<Response, Refusal>, Option<Box<Addition>>),
    Shell(v1::Reply),
}

/// What the server adds to a response of the state machine.
#[derive(Debug)]
pub enum Addition {
    Script(ScriptRequest),
    Verdict(Verdict),
}

impl Addition {
    fn reply(&self, response: Response) -> v1::Reply {
        use handfast_coordinator::Response::{Enlisted, Opening};
        let enlisted = |wire| v1::Reply { answer: Some(v1::reply::Answer::Enlisted(wire)) };
        match (self, response) {
            (Addition::Script(request), Response::Coordinator(Enlisted(join))) => {
                enlisted(script::enlisted(&join, Some(request)))
            }
            (Addition::Script(request), Response::Coordinator(Opening(within))) => {
                enlisted(script::opening(&within, Some(request)))
            }
            (Addition::Script(_), response) => convert::reply(response),
            (Addition::Verdict(verdict), response) => {
                let mut reply = convert::reply(response);
                if let Some(v1::reply::Answer::Outcome(outcome)) = &mut reply.answer {
                    verdict.add_to(outcome);
                }
                reply
            }
        }
    }
}

/// The stream of responses to one client. `window` limits the client's open requests, and each sent response releases
/// its units. Dropping the stream closes the window, which ends the task that reads requests.
#[derive(Debug)]
pub struct ResponseStream {
    responses: mpsc::Receiver<SessionResponse>,
    taken: Vec<SessionResponse>,
    /// Encoded batches, each with the window units that its requests hold.
    messages: VecDeque<(v1::ServerFrames, usize)>,
    /// The units of the last message, which are released at the next poll.
    units: usize,
    window: Arc<Semaphore>,
}

impl ResponseStream {
    pub fn new(responses: mpsc::Receiver<SessionResponse>, window: Arc<Semaphore>) -> ResponseStream {
        ResponseStream { responses, taken: Vec::new(), messages: VecDeque::new(), units: 0, window }
    }
}

impl Stream for ResponseStream {
    type Item = Result<v1::ServerFrames, Status>;

    fn poll_next(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let this = self.get_mut();
        this.window.add_permits(std::mem::take(&mut this.units));
        if this.messages.is_empty() {
            if ready!(this.responses.poll_recv_many(context, &mut this.taken, RESPONSES_PER_MESSAGE)) == 0 {
                return Poll::Ready(None);
            }
            cut(this.taken.drain(..).map(frame), &mut this.messages);
        }
        let next = this.messages.pop_front();
        Poll::Ready(next.map(|(message, units)| {
            this.units = units;
            Ok(message)
        }))
    }
}

impl Drop for ResponseStream {
    fn drop(&mut self) {
        self.window.close();
    }
}

/// Encodes a response, and returns it with the units of its request.
fn frame(SessionResponse { frame: id, units, response }: SessionResponse) -> (v1::ServerFrame, usize) {
    let reply = match *response {
        ResponseBody::StateMachine(Ok(response), Some(addition)) => addition.reply(response),
        ResponseBody::StateMachine(Ok(response), None) => convert::reply(response),
        ResponseBody::StateMachine(Err(refusal), _) => convert::refusal(&refusal),
        ResponseBody::Shell(reply) => reply,
    };
    (v1::ServerFrame { id, reply: Some(reply) }, units as usize)
}

/// Groups responses into messages of at most [`RESPONSE_BYTES_TARGET`]. A single larger response gets its own message,
/// which clients still accept.
fn cut(responses: impl Iterator<Item = (v1::ServerFrame, usize)>, messages: &mut VecDeque<(v1::ServerFrames, usize)>) {
    let (mut message, mut units) = (v1::ServerFrames::default(), 0);
    let mut bytes = 0;
    for (frame, taken) in responses {
        let length = frame.encoded_len();
        if bytes + length > RESPONSE_BYTES_TARGET && bytes > 0 {
            messages.push_back((std::mem::take(&mut message), std::mem::take(&mut units)));
            bytes = 0;
        }
        bytes += length;
        units += taken;
        message.frames.push(frame);
    }
    messages.push_back((message, units));
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use tokio_stream::StreamExt;

    use super::*;

    fn response(frame: u64, units: u32, bytes: usize) -> SessionResponse {
        let welcome = v1::Welcome { manager_id: Bytes::from(vec![0; bytes]), ..v1::Welcome::default() };
        let reply = v1::Reply { answer: Some(v1::reply::Answer::Welcome(welcome)) };
        SessionResponse { frame, units, response: Box::new(ResponseBody::Shell(reply)) }
    }

    #[tokio::test]
    async fn responses_are_batched_and_release_their_units_once_sent() {
        let (responses, receiver) = mpsc::channel(8);
        let window = Arc::new(Semaphore::new(0));
        let mut messages = ResponseStream::new(receiver, Arc::clone(&window));
        for (frame, bytes) in [(1, 10), (2, RESPONSE_BYTES_TARGET - 10), (3, 2 * RESPONSE_BYTES_TARGET), (4, 0), (5, 0)]
        {
            responses.try_send(response(frame, 3, bytes)).unwrap();
        }
        let mut seen = Vec::new();
        for _ in 0..4 {
            let message = messages.next().await.unwrap().unwrap();
            seen.push((message.frames.iter().map(|frame| frame.id).collect::<Vec<_>>(), window.available_permits()));
        }
        assert_eq!(seen, [(vec![1], 0), (vec![2], 3), (vec![3], 6), (vec![4, 5], 9)]);

        responses.try_send(response(6, 1, 0)).unwrap();
        drop(responses);
        assert_eq!(messages.next().await.unwrap().unwrap().frames[0].id, 6);
        assert_eq!(window.available_permits(), 15);
        assert!(messages.next().await.is_none());
        assert_eq!(window.available_permits(), 16);
    }

    #[test]
    fn a_client_that_is_gone_closes_the_window() {
        let (_answers, receiver) = mpsc::channel(1);
        let window = Arc::new(Semaphore::new(1));
        drop(ResponseStream::new(receiver, Arc::clone(&window)));
        assert!(window.is_closed());
    }
}
