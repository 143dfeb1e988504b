//! The measured paths. Messages go through a path in groups, as they would with many concurrent clients.

use std::time::Duration;

use bytes::Bytes;
use handfast_coordinator::{self as coordinator, Report, Resource, Votes};
use handfast_protocol::{GlobalId, PasswordPolicy, Properties, QueueName, ResourceKind, ResourceName};
use handfast_queue::leader::{self, NewBody, NewMessage};
use handfast_state_machine::{Request, Response, decode_batch, encode_batch};
use handfast_wal::disk::SimulatedDisk;
use handfast_wal::{Log, LogOptions, Record};
use uuid::Uuid;

use crate::member::Member;

/// Requests that are under way at a time.
const IN_FLIGHT: u64 = 64;
const BODY_BYTES: usize = 1024;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Path {
    /// A message into a queue.
    Send,
    /// Messages into a queue, with all that are under way at a time in one request.
    Batch,
    /// A message out of a queue, in a transaction of its own.
    Receive,
    /// A message from one queue to another, in one transaction.
    Transfer,
    /// The same beside a database that is prepared and committed.
    TwoPhase,
    /// The same beside a database whose marker row decides.
    Marker,
    /// The entries of sends, applied by a member that only follows.
    Apply,
    /// A log entry of sends written and read.
    Codec,
    /// Log entries of 64 KiB into a log on a disk in memory, synced one by one.
    Log,
}

impl Path {
    pub const ALL: [Path; 9] = [
        Path::Send,
        Path::Batch,
        Path::Receive,
        Path::Transfer,
        Path::TwoPhase,
        Path::Marker,
        Path::Apply,
        Path::Codec,
        Path::Log,
    ];

    pub fn name(self) -> &'static str {
        match self {
            Path::Send => "send",
            Path::Batch => "batch",
            Path::Receive => "receive",
            Path::Transfer => "transfer",
            Path::TwoPhase => "two-phase",
            Path::Marker => "marker",
            Path::Apply => "apply",
            Path::Codec => "codec",
            Path::Log => "log",
        }
    }

    pub fn find(name: &str) -> Option<Path> {
        Path::ALL.into_iter().find(|path| path.name() == name)
    }

    /// Prepares the path for at most this many messages. The returned function takes messages through it, some at a time.
    pub fn prepare(self, messages: u64) -> Box<dyn FnMut(u64)> {
        match self {
            Path::Send => {
                let mut member = with_queues();
                Box::new(move |count| send(&mut member, &source(), count))
            }
            Path::Batch => {
                let mut member = with_queues();
                Box::new(move |count| in_steps(count, |some| send_together(&mut member, &source(), some)))
            }
            Path::Receive | Path::Transfer | Path::TwoPhase | Path::Marker => {
                let mut member = with_queues();
                send(&mut member, &source(), messages);
                match self {
                    Path::TwoPhase => member.add(database(ResourceKind::PostgresTwoPhase)),
                    Path::Marker => member.add(database(ResourceKind::PostgresMarker)),
                    _ => {}
                }
                Box::new(move |count| in_steps(count, |some| self.transactions(&mut member, some)))
            }
            Path::Apply => {
                let mut leader = with_queues_and_log();
                send(&mut leader, &source(), messages);
                let mut entries = leader.take_log().into_iter();
                let mut member = Member::following();
                // The epoch and the queues.
                entries.by_ref().take(3).for_each(|entry| member.apply(entry));
                Box::new(move |count| {
                    let entries = entries.by_ref().take((count / IN_FLIGHT) as usize);
                    entries.for_each(|entry| member.apply(entry));
                })
            }
            Path::Codec => {
                let mut leader = with_queues_and_log();
                send(&mut leader, &source(), IN_FLIGHT);
                let entry = leader.take_log().pop().expect("the sends are committed");
                Box::new(move |count| {
                    in_steps(count, |_| {
                        let batch = decode_batch(&entry).expect("it was written by the same code");
                        assert_eq!(encode_batch(&batch).len(), entry.len(), "it is written as it was read");
                    });
                })
            }
            Path::Log => {
                let mut log = Log::open(SimulatedDisk::new(), LogOptions::default()).expect("a new log opens");
                let payload = Bytes::from(vec![0x5a; BODY_BYTES * IN_FLIGHT as usize]);
                let mut index = 0;
                Box::new(move |count| {
                    in_steps(count, |_| {
                        index += 1;
                        log.append(&[Record::Entry { index, payload: payload.clone() }]).expect("the disk has room");
                        log.sync().expect("the disk does not fail");
                    });
                })
            }
        }
    }

    /// Runs `count` concurrent transactions to completion.
    fn transactions(self, member: &mut Member, count: u64) {
        for _ in 0..count {
            member.request(Request::BeginReceive {
                timeout: Duration::ZERO,
                queue: source(),
                wait: Duration::ZERO,
                passes_failed: false,
                hold: false,
            });
        }
        let ids: Vec<GlobalId> = member.responses().into_iter().map(begun).collect();
        if self == Path::TwoPhase {
            ids.iter().for_each(|id| member.request(coordinator::Request::Enlist { id: *id, resource: ledger() }));
        }
        for id in ids.iter().copied() {
            let mut votes = Votes::default();
            match self {
                Path::TwoPhase => votes.prepared.push(ledger()),
                Path::Marker => votes.joining = Some(database(ResourceKind::PostgresMarker)),
                _ => {}
            }
            match self {
                Path::Receive => member.request(coordinator::Request::Commit { id, votes }),
                _ => member.request(Request::SendCommit { id, votes, messages: vec![message(&target())] }),
            }
        }
        member.settle();
        match self {
            Path::TwoPhase => {
                member.complete_resource_calls();
                member.settle();
            }
            Path::Marker => {
                for id in &ids {
                    member.request(coordinator::Request::Report { id: *id, report: Report::Committed });
                }
                member.settle();
            }
            _ => {}
        }
        member.responses();
    }
}

fn source() -> QueueName {
    QueueName::new("source").expect("a queue's name")
}

fn target() -> QueueName {
    QueueName::new("target").expect("a queue's name")
}

fn ledger() -> ResourceName {
    ResourceName::new("ledger").expect("a resource's name")
}

fn database(kind: ResourceKind) -> Resource {
    let (address, schema, resource_id) = ("somewhere".to_owned(), String::new(), Uuid::from_u128(99));
    let name = ledger();
    Resource { name, kind, address, id: resource_id, schema, foreign_keys: true, passwords: PasswordPolicy::Unbound }
}

fn with_queues() -> Member {
    with_queues_of(Member::following())
}

/// The same, with its log kept.
fn with_queues_and_log() -> Member {
    let mut member = Member::following();
    member.keep_log();
    with_queues_of(member)
}

fn with_queues_of(mut member: Member) -> Member {
    member.lead();
    member.create(&source());
    member.create(&target());
    member
}

fn begun(response: Response) -> GlobalId {
    match response {
        Response::Begun { id, .. } => id,
        other => panic!("not begun: {other:?}"),
    }
}

fn message(queue: &QueueName) -> NewMessage {
    let body = NewBody::Inline(Bytes::from_static(&[0x5a; BODY_BYTES]));
    NewMessage {
        queue: queue.clone(),
        properties: Properties::default(),
        body,
        deliver: None,
        order_key: None,
        options: None,
        may_reply: false,
        signature: Default::default(),
        reserved_id: None,
        send_row: None,
    }
}

fn send(member: &mut Member, queue: &QueueName, count: u64) {
    in_steps(count, |some| {
        for _ in 0..some {
            member.request(leader::Request::Send { xid: None, producer: None, messages: vec![message(queue)] });
        }
        member.settle();
        member.responses();
    });
}

fn send_together(member: &mut Member, queue: &QueueName, count: u64) {
    let messages = (0..count).map(|_| message(queue)).collect();
    member.request(leader::Request::Send { xid: None, producer: None, messages });
    member.settle();
    member.responses();
}

fn in_steps(count: u64, mut step: impl FnMut(u64)) {
    let mut left = count;
    while left > 0 {
        let some = left.min(IN_FLIGHT);
        step(some);
        left -= some;
    }
}
