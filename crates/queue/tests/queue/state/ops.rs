//! Generates random commands. An operation is turned into a command only when it runs, so most commands refer to things
//! that exist and some do not.

use std::time::Duration;

use bytes::Bytes;
use handfast_protocol::{
    DeadLetterReason, Priority, ProducerName, ProducerSequence, Properties, QueueName, QueuePart, Settings, Timestamp,
    Xid,
};
use handfast_queue::command::RemovalFate;
use handfast_queue::{
    Blame, Body, BodyId, Command, MessageKey, More, Moved, Once, OutgoingMessage, QueueId, SettingsInForce, StageId,
    Work,
};
use proptest::prelude::*;
use proptest::sample::Index;

use crate::state::model::Model;
use crate::state::world::{Entry, id, xid};

#[derive(Debug, Clone)]
pub enum Op {
    Command(CommandOp),
    /// Several commands in one log entry.
    Several(Vec<CommandOp>),
    BeginEpoch,
    Pass {
        millis: u16,
    },
    Flush,
}

#[derive(Debug, Clone)]
pub enum CommandOp {
    Create { name: u8, strict: bool },
    Set { queue: u8, setting: u8 },
    Delete { queue: u8, fate: RemovalFate },
    Sweep { queue: u8, priority_level: Option<u8>, from: u8, limit: u32, locked: Vec<Index>, fate: RemovalFate },
    Expire { messages: Vec<Index> },
    Send { sends: Vec<Draft> },
    Produce { name: u8, epoch: Epoch, back: u8, sends: Vec<Draft> },
    StageBody { body: u8, part: u8, full: bool },
    StageWork { stage: u8, work: Draw },
    Unstage { stage: u8, body: u8 },
    Commit { xid: u8, work: Draw, hold: bool },
    Prepare { xid: u8, work: Draw },
    CommitPrepared { xid: u8, hold: bool },
    RollbackPrepared { xid: u8 },
    Release { xid: u8 },
    Return { messages: Vec<Index>, blame: Blame },
    ReturnDelayed { messages: Vec<Index>, blame: Option<Blame>, millis: u64 },
    ReturnDeadLetters { messages: Vec<Index>, to: Option<u8> },
    Due { messages: Vec<Index> },
    SetAside { messages: Vec<Index> },
    EndDelays { messages: Vec<Index> },
    SendOnce { name: u8, digest: u8, send: Draft },
}

#[derive(Debug, Clone)]
pub struct Draft {
    queue: u8,
    priority: u8,
    ttbr: Option<u16>,
    drop_expired: bool,
    /// Milliseconds until it can be received.
    later: Option<u16>,
    size: Size,
}

#[derive(Debug, Clone, Copy)]
pub enum Epoch {
    Older,
    Same,
    Newer,
}

#[derive(Debug, Clone)]
enum Size {
    Bytes(usize),
    Staged(u8),
}

#[derive(Debug, Clone)]
pub struct Draw {
    sends: Vec<Draft>,
    receives: Vec<Index>,
    /// The first receive moves to this queue, or is rejected.
    moves: Option<(u8, bool)>,
    stage: Option<u8>,
}

/// Allocates the ordinals that log entries need.
#[derive(Debug, Default)]
pub struct Drawer {
    ordinal: u64,
    /// The current body of each number. No id is ever given twice.
    bodies: [u64; 3],
}

pub fn ops() -> impl Strategy<Value = Vec<Op>> {
    let op = prop_oneof![
        30 => command_op().prop_map(Op::Command),
        4 => prop::collection::vec(command_op(), 2..5).prop_map(Op::Several),
        1 => Just(Op::BeginEpoch),
        3 => any::<u16>().prop_map(|millis| Op::Pass { millis }),
        1 => Just(Op::Flush),
    ];
    let create = |name| Op::Command(CommandOp::Create { name, strict: name == 1 });
    prop::collection::vec(op, 1..80).prop_map(move |ops| (1..4).map(create).chain(ops).collect())
}

fn command_op() -> impl Strategy<Value = CommandOp> {
    let indexes = || prop::collection::vec(any::<Index>(), 0..4);
    let drafts = || prop::collection::vec(draft(), 0..4);
    prop_oneof![
        2 => (0..4u8, any::<bool>()).prop_map(|(name, strict)| CommandOp::Create { name, strict }),
        1 => (0..5u8, fate()).prop_map(|(queue, fate)| CommandOp::Delete { queue, fate }),
        2 => (0..5u8, 0..6u8).prop_map(|(queue, setting)| CommandOp::Set { queue, setting }),
        2 => (0..5u8, prop::option::of(0..8u8), 0..3u8, 0..5u32, indexes(), sweep_fate()).prop_map(
            |(queue, priority_level, from, limit, locked, fate)| CommandOp::Sweep { queue, priority_level, from, limit, locked, fate }
        ),
        2 => indexes().prop_map(|messages| CommandOp::Expire { messages }),
        6 => drafts().prop_map(|sends| CommandOp::Send { sends }),
        3 => (0..3u8, epoch(), 0..4u8, drafts())
            .prop_map(|(name, epoch, back, sends)| CommandOp::Produce { name, epoch, back, sends }),
        2 => (0..3u8, 0..3u8, any::<bool>()).prop_map(|(body, part, full)| CommandOp::StageBody { body, part, full }),
        2 => (0..3u8, draw()).prop_map(|(stage, work)| CommandOp::StageWork { stage, work }),
        1 => (0..3u8, 0..3u8).prop_map(|(stage, body)| CommandOp::Unstage { stage, body }),
        5 => (0..4u8, draw(), any::<bool>()).prop_map(|(xid, work, hold)| CommandOp::Commit { xid, work, hold }),
        5 => (0..4u8, draw()).prop_map(|(xid, work)| CommandOp::Prepare { xid, work }),
        3 => (0..4u8, any::<bool>()).prop_map(|(xid, hold)| CommandOp::CommitPrepared { xid, hold }),
        2 => (0..4u8).prop_map(|xid| CommandOp::RollbackPrepared { xid }),
        3 => (0..4u8).prop_map(|xid| CommandOp::Release { xid }),
        4 => (indexes(), blame()).prop_map(|(messages, blame)| CommandOp::Return { messages, blame }),
        1 => (indexes(), prop::option::of(blame()), 1..2_000u64)
            .prop_map(|(messages, blame, millis)| CommandOp::ReturnDelayed { messages, blame, millis }),
        2 => (indexes(), prop::option::of(0..5u8)).prop_map(|(messages, to)| CommandOp::ReturnDeadLetters { messages, to }),
        3 => indexes().prop_map(|messages| CommandOp::Due { messages }),
        2 => indexes().prop_map(|messages| CommandOp::SetAside { messages }),
        1 => indexes().prop_map(|messages| CommandOp::EndDelays { messages }),
        2 => (0..2u8, 0..4u8, draft()).prop_map(|(name, digest, send)| CommandOp::SendOnce { name, digest, send }),
    ]
}

fn epoch() -> impl Strategy<Value = Epoch> {
    prop_oneof![1 => Just(Epoch::Older), 16 => Just(Epoch::Same), 2 => Just(Epoch::Newer)]
}

fn fate() -> impl Strategy<Value = RemovalFate> {
    prop_oneof![
        Just(RemovalFate::Discard),
        Just(RemovalFate::DeadLetter(DeadLetterReason::Purged)),
        Just(RemovalFate::DeadLetter(DeadLetterReason::QueueDeleted)),
    ]
}

fn sweep_fate() -> impl Strategy<Value = RemovalFate> {
    prop_oneof![3 => fate(), 1 => (0..5u32).prop_map(|queue| RemovalFate::MoveTo(QueueId(queue)))]
}

fn blame() -> impl Strategy<Value = Blame> {
    prop_oneof![
        3 => "[a-z]{0,5}".prop_map(|error| Blame::Message { error }),
        1 => "[a-z]{0,5}".prop_map(|error| Blame::Reject { error }),
        2 => Just(Blame::Vanished),
        2 => "[a-z]{0,5}".prop_map(|error| Blame::Unknown { error }),
    ]
}

fn draft() -> impl Strategy<Value = Draft> {
    let size = prop_oneof![
        12 => (0..20usize).prop_map(Size::Bytes),
        2 => Just(Size::Bytes(5_000)),
        1 => Just(Size::Bytes(70_000)),
        1 => (0..3u8).prop_map(Size::Staged),
    ];
    let queue = prop_oneof![60 => 1..5u8, 1 => Just(0u8)];
    let time = |share| prop::option::weighted(share, any::<u16>());
    (queue, 2..5u8, time(0.3), any::<bool>(), time(0.2), size).prop_map(
        |(queue, priority, ttbr, drop_expired, later, size)| Draft { queue, priority, ttbr, drop_expired, later, size },
    )
}

fn draw() -> impl Strategy<Value = Draw> {
    let receives = prop::collection::vec(any::<Index>(), 0..3);
    let moves = prop::option::weighted(0.3, (1..5u8, any::<bool>()));
    (prop::collection::vec(draft(), 0..4), receives, moves, prop::option::weighted(0.1, 0..3u8))
        .prop_map(|(sends, receives, moves, stage)| Draw { sends, receives, moves, stage })
}

impl Drawer {
    pub fn entry(&mut self, model: &Model, operations: &[CommandOp]) -> Entry {
        Entry::Commands(operations.iter().map(|command_op| self.command(model, command_op)).collect())
    }

    fn command(&mut self, model: &Model, command_op: &CommandOp) -> Command {
        match command_op.clone() {
            CommandOp::Create { name, strict } => {
                let settings = if strict { SettingsInForce::allowing(2, 2) } else { SettingsInForce::default() };
                let name = QueueName::new(["Orders", "orders", "shipments", "ledger"][usize::from(name)]).unwrap();
                Command::CreateQueue { name, settings: settings.into(), principal: "somebody".to_owned() }
            }
            CommandOp::Set { queue, setting } => {
                let changes = match setting {
                    0 => Settings::new().max_attempts(1),
                    1 => Settings::new().max_abandoned(1),
                    2 => Settings::new().retry("5ms,1s".parse().unwrap()),
                    3 => Settings::new().dead_letter("shipments"),
                    4 => Settings::new().dead_letter("ledger"),
                    // The state does not enforce the quota; only the leader does (Q1).
                    _ => Settings::new().quota(1).max_attempts(5),
                };
                Command::SetQueue { queue: pick_queue(model, queue), changes }
            }
            CommandOp::Delete { queue, fate } => Command::DeleteQueue { queue: pick_queue(model, queue), fate },
            CommandOp::Sweep { queue, priority_level, from, limit, locked, fate } => {
                let whole = pick_queue(model, queue);
                let later = whole.with(QueuePart::Later);
                let queue = if from == 2 && model.queues.contains_key(&later) { later } else { whole };
                // A move from a queue to itself is never requested.
                let fate = if fate == RemovalFate::MoveTo(queue) { RemovalFate::Discard } else { fate };
                let low = MessageKey { queue, priority_level: priority_level.unwrap_or(0), sequence: u64::from(from) };
                let high = MessageKey { queue, priority_level: priority_level.unwrap_or(7), sequence: u64::MAX };
                let locked = pick_keys(model, &locked);
                Command::Sweep { queue, from: low, through: high, limit, locked, fate }
            }
            CommandOp::Expire { messages } => Command::Expire { messages: pick_keys(model, &messages) },
            CommandOp::Send { sends } => Command::Send { producer: None, sends: self.messages(model, &sends) },
            CommandOp::Produce { name, epoch, back, sends } => {
                let producer = ProducerName::new(["a", "b", "ab"][usize::from(name)]).unwrap();
                let known = model.producers.get(&producer);
                let next = known.map_or(0, |known| known.results.len() as u64);
                let now = known.map_or(1, |known| known.epoch);
                let (epoch, sequence) = match epoch {
                    Epoch::Older => (now.saturating_sub(1), next),
                    Epoch::Same => (now, (next + 1).saturating_sub(u64::from(back))),
                    Epoch::Newer => (now + 1, 0),
                };
                let at = ProducerSequence { producer, epoch, sequence, mark: 0 };
                Command::Send { producer: Some(at), sends: self.messages(model, &sends) }
            }
            CommandOp::StageBody { body, part, full } => {
                let length = if full { handfast_queue::limits::BODY_PART_BYTES } else { 3 };
                if part == 0 {
                    self.bodies[usize::from(body)] = self.ordinal();
                }
                Command::StageBody { body: self.body(body), part: u32::from(part), bytes: vec![body; length].into() }
            }
            CommandOp::StageWork { stage, work } => {
                let stage = StageId(u64::from(stage));
                let part = model.stages.get(&stage).map_or(0, Vec::len) as u32;
                Command::StageWork { stage, part, work: self.work(model, &work) }
            }
            CommandOp::Unstage { stage, body } => {
                Command::Unstage { stages: vec![StageId(u64::from(stage))], bodies: vec![self.body(body)] }
            }
            CommandOp::Commit { xid: number, work, hold } => {
                Command::Commit { xid: xid(number), work: self.work(model, &work), hold }
            }
            CommandOp::Prepare { xid: number, work } => {
                Command::Prepare { xid: xid(number), work: self.work(model, &work) }
            }
            CommandOp::CommitPrepared { xid: number, hold } => {
                Command::CommitPrepared { xid: pick_xid(model, number), hold }
            }
            CommandOp::RollbackPrepared { xid: number } => Command::RollbackPrepared { xid: pick_xid(model, number) },
            CommandOp::Release { xid: number } => Command::Release { xid: xid(number) },
            CommandOp::Return { messages, blame } => Command::Return { messages: pick_keys(model, &messages), blame },
            CommandOp::ReturnDelayed { messages, blame, millis } => Command::ReturnDelayed {
                messages: pick_keys(model, &messages),
                blame,
                delay: Duration::from_millis(millis),
            },
            CommandOp::ReturnDeadLetters { messages, to } => {
                let all = model.queues.values().flat_map(|queue| &queue.letters);
                let dead: Vec<MessageKey> =
                    all.filter(|stored| stored.dead.is_some()).map(|stored| stored.key).collect();
                let picked = messages.iter().filter(|_| !dead.is_empty()).map(|at| *at.get(&dead)).collect();
                Command::ReturnDeadLetters { messages: picked, to: to.map(|queue| pick_queue(model, queue)) }
            }
            CommandOp::Due { messages } => Command::Due { messages: pick_keys(model, &messages) },
            CommandOp::EndDelays { messages } => Command::EndDelays { messages: pick_keys(model, &messages) },
            CommandOp::SetAside { messages } => Command::SetAside { messages: pick_keys(model, &messages) },
            CommandOp::SendOnce { name, digest, send } => {
                let id = ProducerName::new(["a", "b"][usize::from(name)]).unwrap();
                let body = Body::Inline(Bytes::from_static(b"once"));
                let send = OutgoingMessage { body, ..self.message(model, &send) };
                Command::SendOnce { once: Once { id, digest: u64::from(digest / 3) }, sends: vec![send] }
            }
        }
    }

    fn ordinal(&mut self) -> u64 {
        self.ordinal += 1;
        self.ordinal
    }

    fn body(&self, number: u8) -> BodyId {
        BodyId(self.bodies[usize::from(number)])
    }

    fn work(&mut self, model: &Model, draw: &Draw) -> Work {
        let (mut sends, receives) = (self.messages(model, &draw.sends), pick_keys(model, &draw.receives));
        if let (Some((queue, rejected)), Some(from)) = (draw.moves, receives.first()) {
            sends.push(moved(model, from, pick_queue(model, queue), rejected));
        }
        Work { sends, receives, stage: draw.stage.map(|stage| StageId(u64::from(stage))) }
    }

    fn messages(&mut self, model: &Model, drafts: &[Draft]) -> Vec<OutgoingMessage> {
        drafts.iter().map(|draft| self.message(model, draft)).collect()
    }

    fn message(&mut self, model: &Model, draft: &Draft) -> OutgoingMessage {
        let ordinal = self.ordinal();
        let body = match draft.size {
            Size::Bytes(length) => Body::Inline(Bytes::from(vec![ordinal as u8; length])),
            Size::Staged(number) => {
                let body = self.body(number);
                Body::Apart { body, length: model.bodies.get(&body).map_or(9, |bytes| bytes.len() as u64) }
            }
        };
        let properties = Properties {
            label: "x".repeat(usize::from(draft.priority)),
            priority: Priority::new(draft.priority).unwrap(),
            time_to_be_received: draft.ttbr.map(|millis| Duration::from_millis(u64::from(millis))),
            drop_expired: draft.drop_expired,
            extension: vec![("k".to_owned(), Bytes::from_static(b"v"))],
            ..Properties::default()
        };
        let sent_at = Timestamp(model.now.0.saturating_sub(50));
        let queue = pick_queue(model, draft.queue);
        let deliver_at = draft.later.map(|millis| model.now.after(Duration::from_millis(u64::from(millis))));
        let more = More { deliver_at, ..More::default() }.boxed();
        OutgoingMessage { queue, id: id(ordinal), properties, body, sent_at, moved: None, more }
    }
}

/// Builds the move of a received message to another queue, or its rejection if it is not a dead letter yet.
fn moved(model: &Model, from: &MessageKey, queue: QueueId, rejected: bool) -> OutgoingMessage {
    let rejected = (rejected && from.queue != QueueId::DEAD_LETTER).then(|| "rejected".to_owned());
    let queue = if rejected.is_some() { QueueId::DEAD_LETTER } else { queue };
    let stored = model.stored(from);
    let size = stored.map_or(0, |stored| stored.properties.size() + stored.body.len() as u64);
    let (properties, body) = (Properties::default(), Body::Inline(Bytes::new()));
    let moved = Some(Box::new(Moved { from: *from, size, rejected, by: None }));
    let id = stored.map_or(id(0), |stored| stored.id);
    OutgoingMessage { queue, id, properties, body, sent_at: Timestamp(0), moved, more: None }
}

/// 0 is the dead-letter queue. Other numbers pick a queue that exists, or the id of one that does not.
fn pick_queue(model: &Model, number: u8) -> QueueId {
    let open: Vec<QueueId> = model.queues.keys().copied().filter(|queue| *queue != QueueId::DEAD_LETTER).collect();
    let open: Vec<QueueId> = open.into_iter().filter(|queue| queue.part().is_none()).collect();
    match usize::from(number).checked_sub(1) {
        None => QueueId::DEAD_LETTER,
        Some(at) => open.get(at).or(open.first()).copied().unwrap_or(QueueId(u32::from(number))),
    }
}

/// Usually picks a prepared branch, if there is one.
fn pick_xid(model: &Model, number: u8) -> Xid {
    model.branches.keys().nth(usize::from(number)).cloned().unwrap_or_else(|| xid(number))
}

/// Usually picks existing messages, and occasionally a missing one.
fn pick_keys(model: &Model, at: &[Index]) -> Vec<MessageKey> {
    let mut keys = model.all_keys();
    keys.push(MessageKey { queue: QueueId(1), priority_level: 4, sequence: 0 });
    at.iter().map(|at| *at.get(&keys)).collect()
}
