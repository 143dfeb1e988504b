//! Seeds for `log_entry`: encoded log entries and commands.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use handfast_access as access;
use handfast_coordinator as coordinator;
use handfast_protocol::{
    DeadLetterReason, Filter, Heuristic, Incarnation, MessageId, Outcome, PasswordPolicy, ProducerName,
    ProducerSequence, Properties, QueueName, ResourceKind, ResourceName, Rights, RowDigest, Timestamp, UserId,
    UserName,
};
use handfast_queue as queue;
use handfast_queue::command::RemovalFate;
use handfast_queue::topic::{Recipients, SubscriptionId, TopicCommand};
use handfast_queue::{BodyId, MessageKey, OutgoingMessage, QueueId, StageId, Work};
use handfast_state_machine::{
    Approach, Batch, Command, Gap, LoggedLocks, Outbox, OutboxCommand, encode_batch, local_branch,
};
use uuid::Uuid;

use super::{Seed, id, seed};

pub fn seeds() -> Vec<Seed> {
    let batch = |commands| Batch { epoch: 4, now: Timestamp(1_700_000_000_000), number: 6, commands };
    let queues = queue_commands().into_iter().map(Command::Queue);
    let coordinators = coordinator_commands().into_iter().map(Command::Coordinator);
    let gap = Gap { start: Timestamp(7), millis: 9 };
    let messages = vec![MessageKey { queue: QueueId(1), priority_level: 4, sequence: 2 }];
    let locks = LoggedLocks { id: id(), part: 0, resource: ResourceName::new("ledger").unwrap(), messages };
    let batches = [
        ("machine", batch(machine_commands())),
        ("queues", batch(queues.collect())),
        ("coordinator", batch(coordinators.collect())),
        ("access", batch(access_commands().into_iter().map(Command::Access).collect())),
        ("audit", batch(audit_commands())),
        ("clock", batch(vec![Command::RepairClock { offset: Duration::ZERO, gap }])),
        ("locks", batch(vec![Command::KeepLocks(Box::new(locks)), Command::ForgetLocks { id: id(), parts: 1 }])),
        ("outbox", batch(outbox_commands())),
        ("nothing", batch(Vec::new())),
    ];
    let mut seeds: Vec<Seed> =
        batches.iter().map(|(name, batch)| seed("log_entry", name, encode_batch(batch))).collect();
    for (number, command) in queue_commands().iter().enumerate() {
        let mut bytes = Vec::new();
        queue::encode_command(command, &mut bytes);
        seeds.push(seed("log_entry", &format!("queue_{number:02}"), bytes));
    }
    for (number, command) in coordinator_commands().iter().enumerate() {
        let mut bytes = Vec::new();
        coordinator::encode_command(command, &mut bytes);
        seeds.push(seed("log_entry", &format!("coordinator_{number}"), bytes));
    }
    for (number, command) in access_commands().iter().enumerate() {
        let mut bytes = Vec::new();
        access::encode_command(command, &mut bytes);
        seeds.push(seed("log_entry", &format!("access_{number}"), bytes));
    }
    seeds
}

fn outbox_commands() -> Vec<Command> {
    let (name, database) = (ResourceName::new("ledger").unwrap(), Uuid::from_u128(1));
    let set = OutboxCommand::Set { name, database, outbox: Some(Outbox { table: "outbox".into(), user: UserId(2) }) };
    let batch = OutboxCommand::Batch { database, id: id(), rows: vec![RowDigest([3; 16])], kept: 4 };
    [set, batch].map(|command| Command::Outbox(Box::new(command))).into()
}

fn machine_commands() -> Vec<Command> {
    let coordinator_identity =
        coordinator::Identity { coordinator: id().coordinator, incarnation: Incarnation(8), epoch: 9 };
    vec![
        Command::BeginEpoch {
            leadership: Uuid::from_u128(1),
            manager_id: Uuid::from_u128(2),
            incarnation: Incarnation(3),
            level: 1,
        },
        Command::Attach { coordinator_identity, approach: Approach::Again },
        Command::Together {
            queue: queue::Command::Commit { xid: local_branch(id()), work: work(), hold: true },
            coordinator: coordinator::Command::Decide { id: id(), branches: Vec::new() },
        },
    ]
}

fn audit_commands() -> Vec<Command> {
    use handfast_state_machine::{AuditCommand, AuditEntry};
    let [user, action, object, detail] = ["ann", "queue.set", "orders", "quota: none -> 1024"].map(str::to_owned);
    let queues = vec![object.clone()];
    let entry = AuditEntry { user, address: Some([192, 0, 2, 7].into()), action, object, detail, queues };
    let commands = [
        AuditCommand::Change(entry.clone()),
        AuditCommand::Action(entry.clone()),
        AuditCommand::Refusal { entry, count: 2 },
        AuditCommand::Repeat { position: 0, count: 3 },
    ];
    commands.map(|command| Command::Audit(Box::new(command))).into()
}

fn key(sequence: u64) -> MessageKey {
    MessageKey { queue: QueueId(1), priority_level: 3, sequence }
}

fn message(body: queue::Body) -> OutgoingMessage {
    let properties = Properties {
        label: "order 7".to_owned(),
        correlation_id: Bytes::from_static(b"c"),
        response_queue: Some(QueueName::new("Answers").unwrap()),
        time_to_be_received: Some(Duration::from_millis(15_250)),
        extension: [("trace".to_owned(), Bytes::from_static(b"\x01\x02"))].into_iter().collect(),
        ..Properties::default()
    };
    let id = MessageId { manager: Uuid::from_u128(2), ordinal: 1 << 40 };
    OutgoingMessage {
        queue: QueueId(1),
        id,
        properties,
        body,
        sent_at: Timestamp(1_700_000_000_000),
        moved: None,
        more: None,
    }
}

fn work() -> Work {
    let inline = queue::Body::Inline(Bytes::from_static(b"{\"amount\": 12.50}"));
    let apart = queue::Body::Apart { body: BodyId(9), length: 300_000 };
    Work { sends: vec![message(inline), message(apart)], receives: vec![key(7), key(300)], stage: Some(StageId(5)) }
}

fn queue_commands() -> Vec<queue::Command> {
    use queue::Command;
    let xid = local_branch(id());
    let name = QueueName::new("Orders").unwrap();
    let fate = RemovalFate::DeadLetter(DeadLetterReason::Purged);
    let producer = ProducerName::new("import").unwrap();
    let producer = Some(ProducerSequence { producer, epoch: 1, sequence: 2, mark: 3 });
    let (subscription, filter) = (SubscriptionId { topic: QueueId(1), queue: QueueId(2) }, Filter::new(&["a=b"]).ok());
    let recipients =
        Recipients { message: key(7), accepting: vec![QueueId(2)], refusing: vec![QueueId(3)], suspended: Vec::new() };
    vec![
        Command::CreateQueue { name, settings: Arc::default(), principal: "ann".to_owned() },
        Command::DeleteQueue { queue: QueueId(1), fate: RemovalFate::Discard },
        Command::Sweep { queue: QueueId(1), from: key(0), through: key(99), limit: 10, locked: vec![key(7)], fate },
        Command::Expire { messages: vec![key(7)] },
        Command::Send { producer, sends: work().sends },
        Command::StageBody { body: BodyId(9), part: 1, bytes: Bytes::from_static(b"part") },
        Command::StageWork { stage: StageId(5), part: 0, work: work() },
        Command::Unstage { stages: vec![StageId(5)], bodies: vec![BodyId(9)] },
        Command::Commit { xid: xid.clone(), work: work(), hold: false },
        Command::Prepare { xid: xid.clone(), work: work() },
        Command::CommitPrepared { xid: xid.clone(), hold: true },
        Command::RollbackPrepared { xid: xid.clone() },
        Command::Release { xid },
        Command::Return {
            messages: vec![key(7)],
            blame: queue::Blame::Message { error: "no such customer".to_owned() },
        },
        Command::ReturnDeadLetters { messages: vec![key(7)], to: Some(QueueId(2)) },
        Command::Topic(TopicCommand::SetFilters {
            filters: [(subscription, filter.iter().cloned().collect())].into(),
            user: UserId(16),
        }),
        Command::Topic(TopicCommand::Subscribe { id: subscription, filter: filter.clone(), user: UserId(16) }),
        Command::Topic(TopicCommand::Unsubscribe { id: subscription, filter }),
        Command::Topic(TopicCommand::Distribute { xid: local_branch(id()), messages: vec![recipients] }),
    ]
}

fn access_commands() -> Vec<access::Command> {
    use access::{Command, KeyHash, Kind, NewKey, On};
    let ann = UserId(16);
    let key = NewKey { hash: KeyHash([7; 32]), label: "till 4".to_owned(), ends: Some(Timestamp(9)) };
    let name = UserName::new("ann").unwrap();
    vec![
        Command::Add { name, kind: Kind::User, groups: vec![UserId::ADMINISTRATORS], key: Some(key) },
        Command::Remove { member: ann, heir: Some(UserId(17)) },
        Command::Grant { on: On(1), to: ann, give: Rights::WRITE_MESSAGE, take: Rights::NONE },
        Command::Issuer { name: "staff".to_owned(), change: Box::new(access::IssuerChange::Set(Default::default())) },
        Command::BindCertificate { name: "CN=ann".to_owned(), user: Some(ann) },
    ]
}

fn coordinator_commands() -> Vec<coordinator::Command> {
    use coordinator::Command;
    let name = |name: &str| ResourceName::new(name).unwrap();
    let branches = || vec![coordinator::Branch { resource: name("stock") }];
    let resource = coordinator::Resource {
        name: name("ledger"),
        kind: ResourceKind::PostgresTwoPhase,
        address: "postgres://db/shop".to_owned(),
        id: Uuid::from_u128(7),
        schema: "public".to_owned(),
        foreign_keys: true,
        passwords: PasswordPolicy::Unbound,
    };
    vec![
        Command::AddResource { resource },
        Command::RemoveResource { name: name("ledger") },
        Command::Delegate { id: id(), resource: name("ledger"), branches: branches(), chain: None, send_rows: 0..0 },
        Command::Decide { id: id(), branches: branches() },
        Command::Conclude {
            id: id(),
            outcome: Outcome::RolledBack,
            forced: Some(handfast_coordinator::Forced::Unreachable),
        },
        Command::Acknowledge { id: id(), resource: name("stock"), heuristic: Some(Heuristic::Hazard) },
        Command::Forget { id: id() },
        Command::ForgetOutcomes { before: Timestamp(5) },
        Command::MarkersCleared { resource: name("ledger"), through: id() },
    ]
}
