//! Seeds for `wire`: client and server frames.

use std::time::Duration;

use bytes::Bytes;
use handfast_protocol::{DeadLetter, DeadLetterReason, MessageId, Properties, QueueName, Timestamp};
use handfast_state_machine::local_branch;
use handfast_wire::v1;
use handfast_wire::v1::change_access::Change;
use handfast_wire::v1::reply::Answer;
use handfast_wire::v1::request::Ask;
use prost::Message;
use uuid::Uuid;

use super::{Seed, id, seed};

pub fn seeds() -> Vec<Seed> {
    let frame = |ask| v1::ClientFrame { id: 1, request: Some(v1::Request { ask: Some(ask) }) };
    let client = |ask| v1::ClientFrames { frames: vec![frame(ask)] }.encode_to_vec();
    let mut seeds: Vec<Seed> = asks().into_iter().map(|(name, ask)| seed("wire", name, client(ask))).collect();
    let all = v1::ClientFrames { frames: asks().into_iter().map(|(_, ask)| frame(ask)).collect() };
    seeds.push(seed("wire", "asks", all.encode_to_vec()));
    let each = asks().into_iter().map(|(_, ask)| v1::ClientFrames { frames: vec![frame(ask)] });
    let connection: Vec<u8> = each.flat_map(|message| message.encode_length_delimited_to_vec()).collect();
    seeds.push(seed("wire", "connection", connection));
    let frame = |answer| v1::ServerFrame { id: 1, reply: Some(v1::Reply { answer: Some(answer) }) };
    let answers = v1::ServerFrames { frames: answers().into_iter().map(frame).collect() };
    seeds.push(seed("wire", "answers", answers.encode_to_vec()));
    let recovered = v1::RecoverReply { xids: vec![xid()] };
    seeds.push(seed("wire", "recovered", recovered.encode_to_vec()));
    let attach = v1::AttachRequest {
        coordinator: id().coordinator.0.into_bytes().to_vec().into(),
        incarnation: 8,
        epoch: 9,
        adopt: false,
        first: true,
    };
    seeds.push(seed("wire", "attach", attach.encode_to_vec()));
    seeds
}

fn xid() -> v1::Xid {
    (&local_branch(id())).into()
}

fn properties() -> v1::Properties {
    let properties = Properties {
        label: "order 7".to_owned(),
        correlation_id: Bytes::from_static(b"c"),
        response_queue: Some(QueueName::new("Answers").unwrap()),
        time_to_be_received: Some(Duration::from_millis(15_250)),
        drop_expired: true,
        extension: [("trace".to_owned(), Bytes::from_static(b"\x01\x02"))].into_iter().collect(),
        ..Properties::default()
    };
    properties.into()
}

fn key() -> v1::MessageKey {
    v1::MessageKey { queue: 1, band: 3, sequence: 7 }
}

fn message_id() -> String {
    MessageId { manager: Uuid::from_u128(2), ordinal: 1 << 40 }.to_string()
}

fn transaction() -> Option<v1::Transaction> {
    Some(id().into())
}

fn send() -> v1::Send {
    use v1::new_message::Content;
    let message = |content| v1::NewMessage {
        queue: "Orders".to_owned(),
        properties: Some(properties()),
        content: Some(content),
        deliver: None,
        order_key: String::new(),
        options: None,
        reserved_id: String::new(),
        send_row: 1,
    };
    v1::Send {
        transaction: transaction(),
        producer: Some(v1::ProducerSequence { producer: "import".to_owned(), epoch: 1, sequence: 2, mark: 3 }),
        messages: vec![message(Content::Body(Bytes::from_static(b"{}"))), message(Content::StagedBody(9))],
        line: 0,
        once: String::new(),
        express: false,
    }
}

/// One of each shape that a request can have.
fn asks() -> Vec<(&'static str, Ask)> {
    let (queue, gtrid, resource) = ("Orders".to_owned(), id().to_string(), "ledger".to_owned());
    let other = v1::transaction::Name::Xid(v1::Xid { format_id: 1, ..xid() });
    let in_other = Some(v1::Transaction { name: Some(other) });
    let blame = Some(v1::Blame {
        kind: v1::blame::Kind::Message.into(),
        error: "no such customer".to_owned(),
        ..v1::Blame::default()
    });
    let causes = vec![v1::DatabaseError {
        database: "mysql".to_owned(),
        number: "1305".to_owned(),
        message: "SAVEPOINT handfast_begun_2 does not exist".to_owned(),
        step: v1::database_error::Step::Close.into(),
        ..v1::DatabaseError::default()
    }];
    let settings = Some(v1::QueueSettings { max_attempts: Some(3), max_abandoned: None });
    let retry = v1::Setting { name: "retry".to_owned(), value: "1s,10s".to_owned() };
    let mut asks = vec![
        ("hello", Ask::Hello(v1::Hello { version: 1, client: "a client".to_owned(), strict_selectors: false })),
        ("create", Ask::CreateQueue(v1::CreateQueue { name: queue.clone(), settings })),
        (
            "set",
            Ask::SetQueue(v1::SetQueue {
                name: queue.clone(),
                settings: vec![retry],
                create: true,
                trim_journal: false,
            }),
        ),
        ("room", Ask::AskRoom(v1::AskRoom { queue: queue.clone(), messages: 2, bytes: 2_000, wait_ms: 5_000 })),
        ("send", Ask::Send(send())),
        ("stage", Ask::StageBody(v1::StageBody { body: 9, bytes: Bytes::from_static(b"part"), rejected: false })),
        (
            "receive",
            Ask::Receive(v1::Receive {
                transaction: in_other,
                queue: queue.clone(),
                wait_ms: 5_000,
                begin: None,
                passes_failed: false,
            }),
        ),
        (
            "peek",
            Ask::Peek(v1::Peek {
                queue: queue.clone(),
                after: Some(key()),
                limit: 10,
                body_bytes: 80,
                held: true,
                selector: String::new(),
            }),
        ),
        (
            "receive_many",
            Ask::ReceiveMany(v1::ReceiveMany {
                queue: queue.clone(),
                begin: Some(v1::Begin { timeout_ms: 60_000, after: String::new(), hold: false }),
                max: 100,
                order_key: Bytes::from_static(b"customer-7"),
                ..v1::ReceiveMany::default()
            }),
        ),
        (
            "receive_ahead",
            Ask::ReceiveMany(v1::ReceiveMany {
                queue: queue.clone(),
                begin: Some(v1::Begin { timeout_ms: 60_000, after: gtrid.clone(), hold: false }),
                max: 1,
                transactions: 32,
                ..v1::ReceiveMany::default()
            }),
        ),
        ("anchors", Ask::ListAnchors(v1::ListAnchors {})),
        (
            "enlist_within",
            Ask::Enlist(v1::Enlist {
                gtrid: gtrid.clone(),
                resource: resource.clone(),
                dependent: 0,
                marker: v1::enlist::Marker::Within.into(),
                anchor: Some(v1::Anchor { slot: 1, token: "0123456789abcdef".repeat(2) }),
                ..v1::Enlist::default()
            }),
        ),
        ("keys", Ask::ListKeys(v1::ListKeys { queue: queue.clone(), blocked: true, after: Some(7), limit: 100 })),
        ("stall", Ask::ReportStall(v1::ReportStall { queue: queue.clone(), ..Default::default() })),
        (
            "subscribe",
            Ask::Subscribe(v1::Subscribe {
                topic: topic(),
                queue: queue.clone(),
                conditions: conditions(),
                on_demand: false,
            }),
        ),
        (
            "configure",
            Ask::Configure(v1::Configure {
                changes: vec![v1::Request {
                    ask: Some(Ask::CreateQueue(v1::CreateQueue { name: topic(), settings: None })),
                }],
                dry_run: true,
                revision: 1 << 32,
            }),
        ),
        (
            "set-filters",
            Ask::SetFilters(v1::SetFilters {
                subscriptions: vec![v1::SubscriptionFilters {
                    topic: topic(),
                    queue: queue.clone(),
                    filters: vec![v1::Filter { conditions: conditions() }],
                }],
            }),
        ),
        (
            "unsubscribe",
            Ask::Unsubscribe(v1::Unsubscribe { topic: topic(), queue: queue.clone(), conditions: conditions() }),
        ),
        ("subscriptions", Ask::ListSubscriptions(v1::ListSubscriptions { queue: topic(), after: 7 })),
        (
            "connections",
            Ask::ListConnections(v1::ListConnections { after: Some("4-1027".to_owned()), ..Default::default() }),
        ),
        (
            "find",
            Ask::FindMessages(v1::FindMessages {
                wanted: Some(v1::find_messages::Wanted::Text("order".to_owned())),
                queue: Some(queue.clone()),
                after: Some("1.4.17".to_owned()),
                limit: 10,
            }),
        ),
        ("audit", Ask::ReadAudit(v1::ReadAudit { limit: Some(10), ..Default::default() })),
        ("exclusive", Ask::OpenExclusive(v1::OpenExclusive { queue: queue.clone(), wait_ms: 5_000 })),
        ("start", Ask::BranchStart(v1::BranchStart { xid: Some(xid()), timeout_ms: 60_000 })),
        ("join_branch", Ask::BranchJoin(v1::BranchJoin { xid: Some(xid()) })),
        ("resolve_branch", Ask::ResolveBranch(v1::ResolveBranch { xid: Some(xid()), decision: 2, force: true })),
        ("stop_waiting", Ask::StopWaiting(v1::StopWaiting { request: 7 })),
        ("prepare", Ask::BranchPrepare(v1::BranchPrepare { xid: Some(xid()) })),
        ("commit_branch", Ask::BranchCommit(v1::BranchCommit { xid: Some(xid()), one_phase: true })),
        ("roll_back_branch", Ask::BranchRollback(v1::BranchRollback { xid: Some(xid()), blame: blame.clone() })),
        ("recover", Ask::BranchRecover(v1::BranchRecover { after: Some(xid()), limit: 100 })),
        ("show_dead", Ask::ShowDeadLetter(v1::ShowDeadLetter { id: message_id() })),
        ("return_dead", Ask::ReturnDeadLetters(v1::ReturnDeadLetters { ids: vec![message_id()], to: Some(queue) })),
        ("begin", Ask::Begin(v1::Begin { timeout_ms: 60_000, after: String::new(), hold: false })),
        ("export", Ask::ExportTransaction(v1::ExportTransaction { gtrid: gtrid.clone() })),
        ("join_transaction", Ask::JoinTransaction(v1::JoinTransaction { token: format!("hft_{}", "07".repeat(56)) })),
        ("finish", Ask::FinishDependent(v1::FinishDependent { gtrid: gtrid.clone(), dependent: 1, prepared: vec![] })),
        (
            "enlist",
            Ask::Enlist(v1::Enlist {
                gtrid: gtrid.clone(),
                resource: resource.clone(),
                dependent: 0,
                ..v1::Enlist::default()
            }),
        ),
        (
            "commit",
            Ask::Commit(v1::Commit {
                gtrid: gtrid.clone(),
                prepared: vec![resource.clone()],
                messages: Vec::new(),
                send_rows: vec![v1::SendRows { resource: resource.clone(), first: 1, last: 2 }],
                joining: Some(v1::Resource {
                    name: resource.clone(),
                    kind: "postgres-marker".to_owned(),
                    address: "postgres://db/shop".to_owned(),
                    resource_id: Bytes::from_static(&[7; 16]),
                    schema: "handfast".to_owned(),
                    foreign_keys: Some(false),
                    passwords_bound: true,
                    passwords_verified: true,
                }),
            }),
        ),
        (
            "report",
            Ask::ReportOutcome(v1::ReportOutcome { gtrid: gtrid.clone(), committed: true, ahead: true, blame: None }),
        ),
        ("check_marker", Ask::CheckMarker(v1::CheckMarker { gtrid: gtrid.clone(), probes: false })),
        ("classify", Ask::Classify(v1::Classify { blame: Some(v1::Blame { causes, ..v1::Blame::default() }) })),
        ("roll_back", Ask::Rollback(v1::Rollback { gtrid: gtrid.clone(), blame, ..Default::default() })),
        (
            "add_resource",
            Ask::AddResource(v1::AddResource {
                name: resource,
                kind: "postgres-marker".to_owned(),
                address: "postgres://db/shop".to_owned(),
                ..Default::default()
            }),
        ),
        (
            "add_resource_with_outbox",
            Ask::AddResourceWithOutbox(v1::AddResourceWithOutbox {
                resource: Some(v1::AddResource {
                    name: "shop".into(),
                    kind: "mysql-marker".into(),
                    ..Default::default()
                }),
                table: Some("outbox".to_owned()),
                user: Some("app".to_owned()),
            }),
        ),
        ("begin_archive", Ask::BeginArchive(v1::BeginArchive { with_ca: true })),
        ("retry_now", Ask::RetryNow(v1::RetryNow { queue: "orders".to_owned() })),
        (
            "repair_resource",
            Ask::RepairResource(v1::RepairResource { name: "ledger".to_owned(), schema: Some("handfast".to_owned()) }),
        ),
        ("replay_lost", Ask::ReplayLost(v1::ReplayLost { name: "ledger".to_owned(), step: 2, ..Default::default() })),
        (
            "repair_loss",
            Ask::RepairLoss(v1::RepairLoss {
                coordinator: vec![7; 16].into(),
                replay: Some(v1::ReplayLost { name: "ledger".to_owned(), ..Default::default() }),
                lost: vec![vec![7; 40].into()],
                ..Default::default()
            }),
        ),
        (
            "move_lost",
            Ask::MoveLost(v1::MoveLost {
                journal: "orders+journal".to_owned(),
                to: "orders".to_owned(),
                resource: "ledger".to_owned(),
            }),
        ),
        (
            "move_discarding_sends",
            Ask::MoveDiscardingSends(v1::MoveQueue {
                name: "orders+journal".to_owned(),
                to: "orders".to_owned(),
                ..v1::MoveQueue::default()
            }),
        ),
        ("list", Ask::ListTransactions(v1::ListTransactions { in_doubt: true, after: gtrid.clone(), limit: 10 })),
        ("resolve", Ask::ResolveTransaction(v1::ResolveTransaction { gtrid, commit: true, force: false })),
    ];
    asks.extend(asks_about_places());
    asks.extend(asks_about_users());
    asks.extend(asks_about_members());
    asks.extend(asks_about_remotes());
    asks
}

/// Requests about places in a queue, and about messages that move.
fn asks_about_places() -> Vec<(&'static str, Ask)> {
    let queue = "Orders".to_owned();
    let moved = v1::MoveMessage {
        transaction: transaction(),
        id: message_id(),
        key: Some(key()),
        to: Some(v1::move_message::To::Queue("by-hand".to_owned())),
    };
    let rejected = v1::MoveMessage { to: Some(v1::move_message::To::Rejected("unknown".to_owned())), ..moved.clone() };
    vec![
        ("groups", Ask::ListDeadLetterGroups(v1::ListDeadLetterGroups {})),
        (
            "end_group",
            Ask::EndDeadLetterGroup(v1::EndDeadLetterGroup {
                group: "7c1e0a92b3".to_owned(),
                discard: true,
                within: Some("1.3.0.0.0.0.0.53.0.0.0".to_owned()),
                ..v1::EndDeadLetterGroup::default()
            }),
        ),
        ("create_temporary_queue", Ask::CreateTemporaryQueue(v1::CreateTemporaryQueue { settings: Vec::new() })),
        (
            "send_reply",
            Ask::SendReply(v1::SendReply {
                transaction: transaction(),
                request_id: message_id(),
                request_key: Some(key()),
                message: Some(v1::NewMessage {
                    content: Some(v1::new_message::Content::StagedBody(7)),
                    ..v1::NewMessage::default()
                }),
            }),
        ),
        (
            "peek_next",
            Ask::PeekNext(v1::PeekNext {
                queue: queue.clone(),
                after: Some(key()),
                held: true,
                wait_ms: 9,
                in_order: false,
            }),
        ),
        (
            "peek_back",
            Ask::PeekBack(v1::PeekBack {
                queue: queue.clone(),
                before: Some(key()),
                limit: 5,
                body_bytes: 9,
                held: false,
            }),
        ),
        (
            "receive_at",
            Ask::ReceiveAt(v1::ReceiveAt { transaction: transaction(), queue: queue.clone(), place: Some(key()) }),
        ),
        ("discard_sends", Ask::DiscardSends(v1::DiscardSends { transaction: transaction(), ids: vec![message_id()] })),
        ("move", Ask::MoveMessage(moved)),
        ("reject", Ask::MoveMessage(rejected)),
        (
            "move_span",
            Ask::MoveSpan(v1::MoveQueue {
                name: queue,
                to: "by-hand".to_owned(),
                count: Some(3),
                since_ms: Some(1_000),
                before_ms: None,
                within: None,
            }),
        ),
    ]
}

fn asks_about_users() -> Vec<(&'static str, Ask)> {
    let change = |change| Ask::ChangeAccess(v1::ChangeAccess { change: Some(change) });
    let entry = Some(v1::NewKey { label: "till 4".to_owned(), lives_ms: Some(60_000) });
    vec![
        ("renew_token", Ask::RenewToken(v1::RenewToken { token: "e30.e30.AAAA".to_owned() })),
        (
            "set_issuer",
            change(v1::change_access::Change::SetIssuer(v1::Issuer {
                url: "https://id".to_owned(),
                ..Default::default()
            })),
        ),
        (
            "user",
            change(Change::AddUser(v1::AddUser {
                without_key: false,
                name: "ann".to_owned(),
                is_group: false,
                groups: vec!["till".to_owned()],
                key: entry,
            })),
        ),
        (
            "grant",
            change(Change::Grant(v1::Grant {
                queue: Some("Orders".to_owned()),
                to: "ann".to_owned(),
                give: 4,
                take: 1,
            })),
        ),
    ]
}

fn member() -> v1::MemberDescription {
    v1::MemberDescription {
        name: "beta".to_owned(),
        address: "beta:1801".to_owned(),
        url: "https://beta:1801".to_owned(),
        fingerprint: format!("sha256:{}", "0f".repeat(32)),
        replaces: "gamma".to_owned(),
        leaving: false,
        standby: false,
    }
}

fn asks_about_remotes() -> Vec<(&'static str, Ask)> {
    let queue = Some("Orders".to_owned());
    let source = v1::AttachSource {
        manager_id: Bytes::from_static(&[7; 16]),
        incarnation: 2,
        epoch: 3,
        approach: 1,
        name: String::new(),
    };
    let result = Some(v1::fetch::Result::Delivered(v1::Delivered { through: Some(9), ..v1::Delivered::default() }));
    let fetch = v1::Fetch { manager_id: source.manager_id.clone(), version: 10, link: 4, result };
    vec![
        ("test_remote", Ask::TestRemote(v1::TestRemote { name: "berlin".to_owned(), queue: queue.clone() })),
        ("fetch", Ask::Fetch(fetch)),
        ("probe", Ask::ProbeDelivery(v1::ProbeDelivery { source: Some(source), queue })),
    ]
}

fn asks_about_members() -> Vec<(&'static str, Ask)> {
    let (role, manager_name) = ("queue-manager".to_owned(), "plant".to_owned());
    vec![
        ("members", Ask::ListMembers(v1::ListMembers {})),
        ("remove_member", Ask::RemoveMember(v1::RemoveMember { name: member().name })),
        ("transfer", Ask::TransferLeadership(v1::TransferLeadership { name: member().name })),
        ("compare", Ask::CompareMembers(v1::CompareMembers {})),
        ("join", Ask::Join(v1::Join { member: Some(member()), role, level: 10, manager_name })),
    ]
}

fn answers() -> Vec<Answer> {
    let dead = DeadLetter {
        queue: QueueName::new("Orders").unwrap(),
        reason: DeadLetterReason::Rejected,
        error: "no such customer".to_owned(),
        dead_at: Timestamp(1_700_000_000_000),
    };
    let received = v1::Received {
        queue: "Orders".to_owned(),
        id: message_id(),
        key: Some(key()),
        properties: Some(properties()),
        body: Bytes::from_static(b"{}"),
        body_length: 2,
        attempts: 1,
        sent_at_ms: 1_700_000_000_000,
        arrived_at_ms: 1_700_000_000_001,
        dead_letter: Some(dead.into()),
        ..v1::Received::default()
    };
    vec![
        Answer::Begun(v1::Begun { gtrid: id().to_string(), deadline_ms: 1_700_000_060_000, held: false }),
        Answer::Sent(v1::Sent { ids: vec![v1::MessageIds { first: message_id(), count: 2 }], repeated_send: true }),
        Answer::Received(Box::new(received)),
        Answer::Branches(v1::Branches { xids: vec![xid()] }),
        Answer::Voted(v1::Voted { vote: v1::PrepareVote::ReadOnly.into() }),
    ]
}

fn topic() -> String {
    "prices".to_owned()
}

fn conditions() -> Vec<String> {
    vec!["region=emea".to_owned(), "priority>=5".to_owned()]
}
