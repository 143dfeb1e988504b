//! A raw protocol session, so that a test can stop at points where the client library would not. It runs over gRPC or
//! over an upgraded HTTP connection.

use std::pin::Pin;

use futures_util::{Stream, StreamExt, stream};
use handfast_wire::v1::handfast_client::HandfastClient;
use handfast_wire::v1::reply::Answer;
use handfast_wire::v1::request::Ask;
use handfast_wire::{Delimited, v1};
use prost::Message;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;

/// The request that turns an HTTP connection into a session.
pub const UPGRADE: &[u8] = b"GET /session HTTP/1.1\r\nhost: x\r\nconnection: upgrade\r\nupgrade: handfast\r\n\r\n";

pub struct Session {
    frames: mpsc::Sender<v1::ClientFrames>,
    answers: Pin<Box<dyn Stream<Item = v1::ServerFrame> + Send>>,
    next_id: u64,
}

impl Session {
    pub async fn open(url: String) -> Session {
        let mut client = HandfastClient::connect(url).await.expect("the server listens");
        let (frames, outbound) = mpsc::channel(1);
        frames.send(hello()).await.expect("the stream is held");
        let answers = client.session(ReceiverStream::new(outbound)).await.expect("it takes sessions").into_inner();
        Session::welcomed(frames, answers.map(|message| message.expect("the session lives"))).await
    }

    /// On a connection of its own.
    pub async fn upgraded(address: &str) -> Session {
        Session::upgraded_with(address, "").await
    }

    /// `headers`: further lines of the request, each with its line end.
    pub async fn upgraded_with(address: &str, headers: &str) -> Session {
        let request = [&UPGRADE[..UPGRADE.len() - 2], headers.as_bytes(), b"\r\n"].concat();
        let mut stream = TcpStream::connect(address).await.expect("the server listens");
        stream.write_all(&request).await.expect("the server listens");
        let mut head = Vec::new();
        while !head.ends_with(b"\r\n\r\n") {
            head.push(stream.read_u8().await.expect("it answers"));
        }
        assert!(head.starts_with(b"HTTP/1.1 101 "), "{}", head.escape_ascii());
        let (reading, mut writing) = stream.into_split();
        let (frames, mut outbound) = mpsc::channel::<v1::ClientFrames>(1);
        frames.send(hello()).await.expect("the stream is held");
        tokio::spawn(async move {
            while let Some(message) = outbound.recv().await {
                writing.write_all(&message.encode_length_delimited_to_vec()).await.expect("the session lives");
            }
        });
        let incoming = (reading, Delimited::new(64 << 20));
        let answers = stream::unfold(incoming, async |(mut reading, mut incoming)| {
            let message = incoming.next(&mut reading).await.expect("the session lives");
            message.map(|message| (message, (reading, incoming)))
        });
        Session::welcomed(frames, answers).await
    }

    /// A client that has received from the queue `orders`, and was told to commit at the database `ledger`. It has not done so yet.
    /// Returns the transaction's id too.
    pub async fn at_commit_point(url: String) -> (Session, String) {
        let mut session = Session::open(url).await;
        let gtrid = session.begin(60_000).await;
        session.enlist(&gtrid).await;
        session.receive(&gtrid).await;
        assert!(matches!(session.request(commit(&gtrid, &[])).await, Answer::Go(_)));
        (session, gtrid)
    }

    /// Returns the id of the new transaction.
    pub async fn begin(&mut self, timeout_ms: u64) -> String {
        let begin = v1::Begin { timeout_ms, ..v1::Begin::default() };
        let Answer::Begun(begun) = self.request(Ask::Begin(begin)).await else { panic!("it begins") };
        begun.gtrid
    }

    /// Enlists the database `ledger`.
    pub async fn enlist(&mut self, gtrid: &str) {
        let enlist = v1::Enlist { gtrid: gtrid.to_owned(), resource: "ledger".to_owned(), ..v1::Enlist::default() };
        assert!(matches!(self.request(Ask::Enlist(enlist)).await, Answer::Enlisted(_)));
    }

    /// Receives a message of the queue `orders`.
    pub async fn receive(&mut self, gtrid: &str) {
        let transaction = Some(v1::Transaction { name: Some(v1::transaction::Name::Gtrid(gtrid.to_owned())) });
        let receive = v1::Receive { transaction, queue: "orders".to_owned(), ..v1::Receive::default() };
        assert!(matches!(self.request(Ask::Receive(receive)).await, Answer::Received(_)));
    }

    async fn welcomed(
        frames: mpsc::Sender<v1::ClientFrames>,
        answers: impl Stream<Item = v1::ServerFrames> + Send + 'static,
    ) -> Session {
        let answers = answers.flat_map(|message| stream::iter(message.frames));
        let mut session = Session { frames, answers: Box::pin(answers), next_id: 2 };
        assert!(matches!(session.response().await, Answer::Welcome(_)));
        session
    }

    pub async fn request(&mut self, ask: Ask) -> Answer {
        self.frames.send(frame(self.next_id, ask)).await.expect("the stream is held");
        self.next_id += 1;
        self.response().await
    }

    /// Sends a request without reading the response.
    pub async fn send(&mut self, ask: Ask) {
        self.frames.send(frame(self.next_id, ask)).await.expect("the stream is held");
        self.next_id += 1;
    }

    /// The frame id of the latest request.
    pub fn last_id(&self) -> u64 {
        self.next_id - 1
    }

    /// Waits until the server closes the session.
    pub async fn closed(mut self) {
        let next = tokio::time::timeout(std::time::Duration::from_secs(60), self.answers.next()).await;
        assert_eq!(next, Ok(None));
    }

    /// Reads the next response.
    pub async fn response(&mut self) -> Answer {
        let frame = self.answers.next().await.expect("it is answered");
        frame.reply.and_then(|reply| reply.answer).expect("a frame has an answer")
    }
}

pub fn commit(gtrid: &str, prepared: &[&str]) -> Ask {
    let prepared = prepared.iter().map(ToString::to_string).collect();
    Ask::Commit(v1::Commit { gtrid: gtrid.to_owned(), prepared, ..v1::Commit::default() })
}

/// With the lowest version that a server accepts.
fn hello() -> v1::ClientFrames {
    frame(1, Ask::Hello(v1::Hello { version: 17, client: "a test".to_owned(), strict_selectors: false }))
}

fn frame(id: u64, ask: Ask) -> v1::ClientFrames {
    v1::ClientFrames { frames: vec![v1::ClientFrame { id, request: Some(v1::Request { ask: Some(ask) }) }] }
}
