//! The way to one remote: its connection, and the lanes of its queues.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use handfast_protocol::{DeliveryPlace, Timestamp};

use crate::lane::{Handed, Lane, LanePhase, StreamId};
use crate::limits::{BYTES_UNDER_WAY_MAX, EVENTS_MAX, MESSAGES_UNDER_WAY_MAX, RETRY_MAX, RETRY_MIN, WAIT_MAX};

/// Queues from which messages may have left. Each has for its bands the first sequence that has not.
pub type Closed = Vec<(u32, [u64; 8])>;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Phase {
    /// The next try comes then.
    Away(Timestamp),
    Connecting,
    Connected,
    Paused,
    /// An operator has to look.
    Stopped,
}

impl Phase {
    /// The word for people.
    pub fn as_str(self) -> &'static str {
        match self {
            Phase::Away(_) => "away",
            Phase::Connecting => "connecting",
            Phase::Connected => "connected",
            Phase::Paused => "paused",
            Phase::Stopped => "stopped",
        }
    }

    pub fn next_try(self) -> Option<Timestamp> {
        match self {
            Phase::Away(next) => Some(next),
            Phase::Connecting | Phase::Connected | Phase::Paused | Phase::Stopped => None,
        }
    }
}

#[derive(Debug, Clone)]
pub struct Line {
    pub phase: Phase,
    /// The number of its connection. Words from other ones are not heard.
    pub link: u64,
    /// Attempts in a row that have failed.
    pub failures: u32,
    pub lanes: BTreeMap<u32, Lane>,
    /// Streams that may have something to send: those with the highest priority first, and then in turns.
    ready: BTreeSet<(Reverse<i32>, u64, StreamId)>,
    turns: u64,
    /// In the order of their answers. `true`: it follows what the remote had confirmed before this connection.
    under_way: VecDeque<(StreamId, Handed, bool)>,
    messages: usize,
    bytes: u64,
    pub last_answer: Option<Timestamp>,
    pub problem: Option<String>,
    pub events: VecDeque<(Timestamp, String)>,
}

/// An answer of a remote to the oldest request without one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Answered {
    /// The last message that has reached it.
    pub through: Option<u64>,
    /// It does not know the place before the first message.
    pub gap: bool,
    /// It takes no more for now.
    pub waits: bool,
}

/// The work that follows an answer.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Heard {
    /// The messages of this stream have reached the remote up to here.
    pub settled: Option<(StreamId, DeliveryPlace)>,
    /// Nothing leaves from this queue for now, and messages from these sequences on have not left.
    pub closed: Option<(u32, [u64; 8])>,
    /// The remote has lost what it had confirmed of this stream (P42).
    pub lost: Option<StreamId>,
}

/// A remote as an operator sees it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LineView {
    pub phase: Phase,
    /// Messages without an answer.
    pub under_way: usize,
    pub last_answer: Option<Timestamp>,
    pub problem: Option<String>,
    pub events: Vec<(Timestamp, String)>,
}

impl Line {
    pub fn new(now: Timestamp, paused: bool) -> Line {
        Line {
            phase: if paused { Phase::Paused } else { Phase::Away(now) },
            link: 0,
            failures: 0,
            lanes: BTreeMap::new(),
            ready: BTreeSet::new(),
            turns: 0,
            under_way: VecDeque::new(),
            messages: 0,
            bytes: 0,
            last_answer: None,
            problem: None,
            events: VecDeque::new(),
        }
    }

    pub fn note(&mut self, now: Timestamp, text: String) {
        if self.events.len() >= EVENTS_MAX {
            self.events.pop_front();
        }
        self.events.push_back((now, text));
    }

    /// The connection is gone. Returns the queues from which messages may have left, and from where on none has.
    pub fn end(&mut self, phase: Phase) -> Closed {
        self.phase = phase;
        self.ready.clear();
        self.under_way.clear();
        (self.messages, self.bytes) = (0, 0);
        let lanes = std::mem::take(&mut self.lanes).into_iter();
        let were_open = lanes.filter(|(_, lane)| !matches!(lane.phase, LanePhase::Waiting(_)));
        were_open.map(|(queue, lane)| (queue, lane.left())).collect()
    }

    /// The time of the next attempt. `spread` differs between servers, so that not all of them come at once.
    pub fn next_try(&mut self, now: Timestamp, spread: u64) -> Timestamp {
        let pause = RETRY_MAX.min(RETRY_MIN * 2_u32.saturating_pow(self.failures.min(16)));
        self.failures += 1;
        let hash = (spread ^ u64::from(self.failures)).wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 56;
        now.after(pause / 2 + pause * u32::try_from(hash).unwrap_or(0) / 512)
    }

    /// The stream may have messages from its next sequence on.
    pub fn get_ready(&mut self, id: StreamId) {
        let Some(lane) = self.lanes.get_mut(&id.queue).filter(|lane| lane.phase == LanePhase::Open) else { return };
        let stream = &mut lane.streams[usize::from(id.band)];
        if stream.turn.is_none() {
            self.turns += 1;
            stream.turn = Some(self.turns);
            self.ready.insert((Reverse(lane.rank - i32::from(id.band)), self.turns, id));
        }
    }

    /// Takes the next stream out of the line.
    pub fn pop_ready(&mut self) -> Option<StreamId> {
        let has_room = self.messages < MESSAGES_UNDER_WAY_MAX && self.bytes < BYTES_UNDER_WAY_MAX;
        if self.phase != Phase::Connected || !has_room {
            return None;
        }
        while let Some((_, _, id)) = self.ready.pop_first() {
            if let Some(lane) = self.lanes.get_mut(&id.queue) {
                lane.streams[usize::from(id.band)].turn = None;
                if lane.phase == LanePhase::Open {
                    return Some(id);
                }
            }
        }
        None
    }

    pub fn handed(&mut self, id: StreamId, handed: Handed) {
        let lane = self.lanes.get_mut(&id.queue).expect("only an open lane hands out");
        let stream = &mut lane.streams[usize::from(id.band)];
        let is_first = stream.next == stream.settled;
        (stream.next, stream.open) = (handed.last + 1, stream.open + 1);
        stream.last = Some(DeliveryPlace { leadership: handed.leadership, sequence: handed.last });
        self.messages += handed.messages;
        self.bytes += handed.bytes;
        self.under_way.push_back((id, handed, is_first));
        self.get_ready(id);
    }

    /// Keeps the reason for which the remote has not accepted the oldest unanswered delivery.
    pub fn note_backpressure(&mut self, reason: String) {
        let lane = self.under_way.front().and_then(|(id, _, _)| self.lanes.get_mut(&id.queue));
        // Deliveries behind the first refused one are refused because of it.
        if let Some(lane) = lane.filter(|lane| lane.phase != LanePhase::Halted) {
            lane.backpressure = Some(reason);
        }
    }

    pub fn answered(&mut self, now: Timestamp, answer: Answered) -> Heard {
        let mut heard = Heard::default();
        let Some((id, handed, is_first)) = self.under_way.pop_front() else { return heard };
        self.messages -= handed.messages;
        self.bytes -= handed.bytes;
        self.last_answer = Some(now);
        let lane = self.lanes.get_mut(&id.queue).expect("a lane stays as long as its connection");
        let stream = &mut lane.streams[usize::from(id.band)];
        stream.open -= 1;
        if let Some(through) = answer.through {
            let place = DeliveryPlace { leadership: handed.leadership, sequence: through };
            (stream.settled, stream.confirmed) = (through + 1, Some(place));
            heard.settled = Some((id, place));
            lane.refusals = 0;
        }
        if answer.gap && is_first {
            heard.lost = Some(id);
            return heard;
        }
        if answer.gap || answer.waits {
            lane.phase = LanePhase::Halted;
        } else if lane.phase != LanePhase::Halted {
            lane.backpressure = None;
        }
        if lane.phase == LanePhase::Halted && lane.is_answered() {
            lane.rewind();
            let pause = WAIT_MAX.min(RETRY_MIN * 2_u32.saturating_pow(lane.refusals.min(16)));
            lane.refusals += 1;
            lane.phase = LanePhase::Waiting(now.after(pause));
            heard.closed = Some((id.queue, lane.left()));
        }
        heard
    }

    /// The queues whose wait is over. They begin again.
    pub fn waited(&mut self, now: Timestamp) -> Vec<u32> {
        let is_over = |lane: &&mut Lane| matches!(lane.phase, LanePhase::Waiting(until) if until <= now);
        let over = self.lanes.iter_mut().filter(|(_, lane)| is_over(lane));
        let begin = |(queue, lane): (&u32, &mut Lane)| {
            lane.phase = LanePhase::Opening;
            *queue
        };
        over.map(begin).collect()
    }

    /// The time at which it wants to be asked again.
    pub fn next_tick(&self) -> Option<Timestamp> {
        let waits = self.lanes.values().filter_map(|lane| match lane.phase {
            LanePhase::Waiting(until) => Some(until),
            LanePhase::Opening | LanePhase::Open | LanePhase::Halted => None,
        });
        match self.phase {
            Phase::Away(next) => Some(next),
            Phase::Connected => waits.min(),
            Phase::Connecting | Phase::Paused | Phase::Stopped => None,
        }
    }

    pub fn view(&self) -> LineView {
        LineView {
            phase: self.phase,
            under_way: self.messages,
            last_answer: self.last_answer,
            problem: self.problem.clone(),
            events: self.events.iter().cloned().collect(),
        }
    }
}

const _: () = assert!(WAIT_MAX.as_millis() < Duration::from_secs(30).as_millis());
