//! The forwarder: the links to all remotes during one leadership.

use std::collections::BTreeMap;

use handfast_protocol::{DeliveryPlace, RemoteName, Timestamp};

use crate::lane::{Handed, Lane, LanePhase, StreamId};
use crate::limits::{DELIVERY_BYTES, DELIVERY_MESSAGES};
use crate::line::{Answered, Closed, Heard, Line, LineView, Phase};

#[derive(Debug, Clone)]
pub struct Courier {
    lines: BTreeMap<RemoteName, Line>,
    /// The id of the most recent connection. Ids include the epoch, so they are unique across leaderships.
    links: u64,
    spread: u64,
}

/// The next delivery to send: the messages of a stream from sequence `from` on, up to the limits.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Hand {
    pub remote: RemoteName,
    pub link: u64,
    pub stream: StreamId,
    pub from: u64,
    /// The position of the preceding message (P36).
    pub follows: Option<DeliveryPlace>,
    pub messages_max: usize,
    pub bytes_max: u64,
}

impl Courier {
    /// `spread`: a number specific to this server, which seeds the jitter of reconnects.
    pub fn new(epoch: u64, spread: u64) -> Courier {
        Courier { lines: BTreeMap::new(), links: epoch << 32, spread }
    }

    pub fn is_empty(&self) -> bool {
        self.lines.is_empty()
    }

    /// Adds a remote, or resets its link after it was changed, paused or resumed. For a known remote, returns the
    /// connection to close and the queues that stop sending.
    pub fn keep(&mut self, now: Timestamp, name: &RemoteName, paused: bool) -> Option<(u64, Closed)> {
        let Some(line) = self.lines.get_mut(name) else {
            self.lines.insert(name.clone(), Line::new(now, paused));
            return None;
        };
        line.note(now, if paused { "paused".to_owned() } else { "connects".to_owned() });
        (line.failures, line.problem) = (0, None);
        let closed = line.end(if paused { Phase::Paused } else { Phase::Away(now) });
        Some((std::mem::take(&mut line.link), closed))
    }

    /// Removes a remote and returns the id of its connection.
    pub fn forget(&mut self, name: &RemoteName) -> Option<u64> {
        self.lines.remove(name).map(|line| line.link)
    }

    /// Returns the remotes to connect to now, each with a new connection id.
    pub fn due(&mut self, now: Timestamp) -> Vec<(RemoteName, u64)> {
        let mut due = Vec::new();
        for (name, line) in &mut self.lines {
            if matches!(line.phase, Phase::Away(next) if next <= now) {
                self.links += 1;
                (line.phase, line.link) = (Phase::Connecting, self.links);
                due.push((name.clone(), self.links));
            }
        }
        due
    }

    /// Whether `link` is the remote's current connection.
    pub fn hears(&self, name: &RemoteName, link: u64) -> bool {
        self.lines.get(name).is_some_and(|line| line.link == link)
    }

    /// Records that the remote has accepted this queue manager's attach.
    pub fn attached(&mut self, now: Timestamp, name: &RemoteName) {
        if let Some(line) = self.lines.get_mut(name) {
            (line.phase, line.failures, line.problem) = (Phase::Connected, 0, None);
            line.last_answer = Some(now);
            line.note(now, "connected".to_owned());
        }
    }

    /// Records that the connection was lost or could not be established. Returns the queues that stop sending.
    pub fn lost(&mut self, now: Timestamp, name: &RemoteName, problem: String) -> Vec<(u32, [u64; 8])> {
        let Some(line) = self.lines.get_mut(name) else { return Vec::new() };
        if line.problem.as_ref() != Some(&problem) {
            line.note(now, problem.clone());
        }
        line.problem = Some(problem);
        line.link = 0;
        let next = line.next_try(now, self.spread);
        line.end(Phase::Away(next))
    }

    /// Stops delivery to the remote until an operator intervenes.
    pub fn stop(&mut self, now: Timestamp, name: &RemoteName, problem: String) -> Vec<(u32, [u64; 8])> {
        let Some(line) = self.lines.get_mut(name) else { return Vec::new() };
        line.note(now, problem.clone());
        line.problem = Some(problem);
        line.link = 0;
        line.end(Phase::Stopped)
    }

    /// Notes a change in an outgoing queue, whose priority levels end at `ends`. Returns whether the queue's messages
    /// must first be cleared for sending through the log.
    pub fn stirred(&mut self, name: &RemoteName, queue: u32, rank: i32, ends: [u64; 8]) -> bool {
        let Some(line) = self.lines.get_mut(name).filter(|line| line.phase == Phase::Connected) else { return false };
        let Some(lane) = line.lanes.get_mut(&queue) else {
            line.lanes.insert(queue, Lane::new(rank));
            return true;
        };
        lane.rank = rank;
        if lane.phase == LanePhase::Open {
            let next = lane.left();
            let bands = (0..8).filter(|band| next[usize::from(*band)] < ends[usize::from(*band)]);
            bands.for_each(|band| line.get_ready(StreamId { queue, band }));
        }
        false
    }

    /// Records that the queue's messages are cleared for sending. `starts` has the first sequence of each priority
    /// level and the last confirmed position before it.
    pub fn opened(
        &mut self,
        name: &RemoteName,
        link: u64,
        queue: u32,
        starts: [(u64, Option<DeliveryPlace>); 8],
    ) -> bool {
        let line = self.lines.get_mut(name).filter(|line| line.link == link && line.phase == Phase::Connected);
        let lane = line.and_then(|line| line.lanes.get_mut(&queue));
        let Some(lane) = lane.filter(|lane| lane.phase == LanePhase::Opening) else { return false };
        lane.open(starts);
        true
    }

    /// Whether the stream has no deliveries in flight.
    pub fn is_answered(&self, name: &RemoteName, stream: StreamId) -> bool {
        let lane = self.lines.get(name).and_then(|line| line.lanes.get(&stream.queue));
        lane.is_some_and(|lane| lane.streams[usize::from(stream.band)].open == 0)
    }

    /// Selects the next delivery to send.
    pub fn next_hand(&mut self) -> Option<Hand> {
        for (name, line) in &mut self.lines {
            if let Some(stream) = line.pop_ready() {
                let found = line.lanes[&stream.queue].streams[usize::from(stream.band)];
                return Some(Hand {
                    remote: name.clone(),
                    link: line.link,
                    stream,
                    from: found.next,
                    follows: found.last,
                    messages_max: DELIVERY_MESSAGES,
                    bytes_max: DELIVERY_BYTES,
                });
            }
        }
        None
    }

    /// Records that a delivery is in flight.
    pub fn handed(&mut self, hand: &Hand, handed: Handed) {
        if let Some(line) = self.lines.get_mut(&hand.remote) {
            line.handed(hand.stream, handed);
        }
    }

    pub fn answered(&mut self, now: Timestamp, name: &RemoteName, answer: Answered) -> Heard {
        self.lines.get_mut(name).map(|line| line.answered(now, answer)).unwrap_or_default()
    }

    /// Records why the remote is applying backpressure. Call this before [`Courier::answered`].
    pub fn note_backpressure(&mut self, name: &RemoteName, reason: String) {
        if let Some(line) = self.lines.get_mut(name) {
            line.note_backpressure(reason);
        }
    }

    /// Returns why the remote currently accepts no messages from this queue.
    pub fn backpressure(&self, name: &RemoteName, queue: u32) -> Option<&str> {
        self.lines.get(name)?.lanes.get(&queue)?.backpressure.as_deref()
    }

    /// Returns the queues whose backoff has expired.
    pub fn waited(&mut self, now: Timestamp) -> Vec<u32> {
        self.lines.values_mut().flat_map(|line| line.waited(now)).collect()
    }

    pub fn next_tick(&self) -> Option<Timestamp> {
        self.lines.values().filter_map(Line::next_tick).min()
    }

    /// Returns the connections that are open or being established.
    pub fn links(&self) -> impl Iterator<Item = (&RemoteName, u64)> {
        let is_open = |line: &&Line| matches!(line.phase, Phase::Connecting | Phase::Connected);
        self.lines.iter().filter(move |(_, line)| is_open(line)).map(|(name, line)| (name, line.link))
    }

    pub fn view(&self, name: &RemoteName) -> Option<LineView> {
        self.lines.get(name).map(Line::view)
    }
}
