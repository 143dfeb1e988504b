//! The simulated network. Like TCP, a connection delivers its bytes in order, or breaks.

use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use handfast_wal::disk::SplitMix64;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::mpsc::error::TryRecvError;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};

use super::trace::Trace;
use crate::Channel;

/// One end of a connection.
pub(super) struct Stream {
    outgoing: UnboundedSender<Bytes>,
    incoming: UnboundedReceiver<Bytes>,
    unread: Bytes,
}

impl AsyncRead for Stream {
    fn poll_read(mut self: Pin<&mut Self>, context: &mut Context<'_>, out: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        if self.unread.is_empty() {
            self.unread = ready!(self.incoming.poll_recv(context)).unwrap_or_default();
        }
        let length = self.unread.len().min(out.remaining());
        out.put_slice(&self.unread.split_to(length));
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Stream {
    fn poll_write(self: Pin<&mut Self>, _: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let sent = self.outgoing.send(Bytes::copy_from_slice(bytes));
        Poll::Ready(sent.map(|()| bytes.len()).map_err(|_| io::ErrorKind::BrokenPipe.into()))
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }
}

/// One direction of a connection.
struct Pipe {
    from: u64,
    to: u64,
    written: UnboundedReceiver<Bytes>,
    /// Each piece with the earliest tick of its arrival. An empty piece is the end of the stream.
    in_flight: VecDeque<(u64, Bytes)>,
    /// `None` once the end of the stream has arrived.
    arrived: Option<UnboundedSender<Bytes>>,
    is_closed: bool,
}

impl Pipe {
    fn new(from: u64, to: u64, written: UnboundedReceiver<Bytes>, arrived: UnboundedSender<Bytes>) -> Pipe {
        Pipe { from, to, written, in_flight: VecDeque::new(), arrived: Some(arrived), is_closed: false }
    }

    /// Puts the bytes of the last tick on their way, sometimes in two pieces.
    fn send(&mut self, now: u64, delay_max: u64, random: &mut SplitMix64) {
        let mut written = Vec::new();
        let is_closed = loop {
            match self.written.try_recv() {
                Ok(bytes) => written.extend_from_slice(&bytes),
                Err(error) => break error == TryRecvError::Disconnected,
            }
        };
        let mut bytes = Bytes::from(written);
        while !bytes.is_empty() {
            let is_split = delay_max > 1 && random.below(8) == 0;
            let length = bytes.len() - if is_split { random.below(bytes.len() as u64) as usize } else { 0 };
            self.in_flight.push_back((now + random.below(delay_max), bytes.split_to(length)));
        }
        if is_closed && !std::mem::replace(&mut self.is_closed, true) {
            self.in_flight.push_back((now, Bytes::new()));
        }
    }

    /// Returns whether bytes have arrived.
    fn deliver(&mut self, now: u64, trace: &mut Trace) -> bool {
        let mut has_delivered = false;
        while let Some((_, bytes)) = self.in_flight.pop_front_if(|(due, _)| *due <= now) {
            trace.note(&(now, self.from, self.to, &bytes));
            if bytes.is_empty() {
                self.arrived = None;
            } else {
                has_delivered |= self.arrived.as_ref().is_some_and(|arrived| arrived.send(bytes).is_ok());
            }
        }
        has_delivered
    }
}

pub(super) struct Connection {
    /// From the member that opened it, and back.
    pipes: [Pipe; 2],
    /// The far end, until the first byte has arrived there.
    unaccepted: Option<(Channel, Stream)>,
    /// A host has lost power, so the other end hears nothing, not even that the connection is closed.
    is_dead: bool,
}

impl Connection {
    /// Also returns the near end.
    pub fn new(from: u64, to: u64, channel: Channel) -> (Connection, Stream) {
        let end = || {
            let ((outgoing, written), (arrived, incoming)) = (unbounded_channel(), unbounded_channel());
            (Stream { outgoing, incoming, unread: Bytes::new() }, written, arrived)
        };
        let ((near, near_written, near_arrived), (far, far_written, far_arrived)) = (end(), end());
        let pipes = [Pipe::new(from, to, near_written, far_arrived), Pipe::new(to, from, far_written, near_arrived)];
        (Connection { pipes, unaccepted: Some((channel, far)), is_dead: false }, near)
    }

    fn ends_at(&self, member: u64) -> bool {
        self.pipes.iter().any(|pipe| pipe.to == member)
    }
}

#[derive(Default)]
pub(super) struct Network {
    connections: Vec<Connection>,
    /// The directions in which nothing arrives, and the tick at which each cut ends. Bytes wait for that.
    cuts: BTreeMap<(u64, u64), u64>,
    /// The last tick at which bytes arrived in each direction.
    heard: BTreeMap<(u64, u64), u64>,
}

impl Network {
    pub fn add(&mut self, opened: Vec<Connection>) {
        self.connections.extend(opened);
    }

    /// Moves the bytes of one tick. Returns the connections that have reached their hosts, each with its far end.
    pub fn carry(
        &mut self,
        now: u64,
        delay_max: u64,
        random: &mut SplitMix64,
        trace: &mut Trace,
    ) -> Vec<(u64, (Channel, Stream))> {
        let mut reached = Vec::new();
        for connection in self.connections.iter_mut().filter(|connection| !connection.is_dead) {
            for pipe in &mut connection.pipes {
                pipe.send(now, delay_max, random);
                let direction = (pipe.from, pipe.to);
                if self.cuts.get(&direction).is_none_or(|&until| until <= now) && pipe.deliver(now, trace) {
                    self.heard.insert(direction, now);
                    reached.extend(connection.unaccepted.take().map(|end| (pipe.to, end)));
                }
            }
        }
        self.connections.retain(|connection| connection.pipes.iter().any(|pipe| pipe.arrived.is_some()));
        reached
    }

    pub fn last_heard(&self, from: u64, to: u64) -> u64 {
        self.heard.get(&(from, to)).copied().unwrap_or(0)
    }

    pub fn cut(&mut self, from: u64, to: u64, until: u64) {
        self.cuts.insert((from, to), until);
    }

    pub fn heal(&mut self) {
        self.cuts.clear();
    }

    /// Breaks a connection, if there is one, and loses the bytes that are on their way.
    pub fn break_any(&mut self, random: &mut SplitMix64) -> bool {
        let count = self.connections.len() as u64;
        (count > 0).then(|| self.connections.remove(random.below(count) as usize)).is_some()
    }

    pub fn power_off(&mut self, member: u64) {
        self.connections.iter_mut().for_each(|connection| connection.is_dead |= connection.ends_at(member));
    }

    /// Resets the connections that the host had before it lost power.
    pub fn power_on(&mut self, member: u64) {
        self.connections.retain(|connection| !(connection.is_dead && connection.ends_at(member)));
    }
}
