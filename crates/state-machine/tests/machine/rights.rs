//! Makes every request as the owner, as a user with exactly the required permission, as another user, and as a removed
//! user.

use std::sync::Arc;
use std::time::Duration;

use handfast_access::{self as access, Kind};
use handfast_coordinator::{self as coordinator, Identity, Votes};
use handfast_directory as directory;
use handfast_protocol::directory::DirectoryChange;
use handfast_protocol::{
    Bqual, CoordinatorId, GlobalId, Gtrid, Incarnation, MessageId, Outcome, ProducerName, QueueName, RemoteName,
    RequestId, ResourceKind, ResourceName, Rights, Settings, UserId, UserName, Xid,
};
use handfast_queue::leader::{self, MessageSearch, QueueSearch, RequestRefused};
use handfast_queue::{Blame, BodyId, Load};
use handfast_state_machine::inspection::Inspection;
use handfast_state_machine::{
    Approach, AuditRequest, OutboxRequest, Refusal, RemoteRequest, Request, Response, local_branch,
};
use handfast_test_requests::{begin_receive_request, peek_request};
use uuid::Uuid;

use crate::world::{World, message, queue, resource};

const WAIT: Duration = Duration::ZERO;

/// The permission that the second user gets.
enum Given {
    Queue(Rights),
    Manager(Rights),
    Nothing,
}

/// Things that belong to the owner.
struct Things {
    id: GlobalId,
    xid: Xid,
    letter: MessageId,
}

type Row = (&'static str, Given, Request, [&'static str; 3]);

fn name(text: &str) -> UserName {
    UserName::new(text).unwrap()
}

pub fn add(world: &mut World, text: &str) -> UserId {
    let add = access::Request::Add { name: name(text), kind: Kind::User, groups: Vec::new(), key: None };
    world.get(Request::Access(add)).unwrap();
    world.node.state().access.id_of(&name(text)).unwrap()
}

pub fn grant(world: &mut World, on: Option<&str>, to: &str, give: Rights, take: Rights) {
    let grant = access::Request::Grant { on: on.map(queue), to: name(to), give, take };
    world.get(Request::Access(grant)).unwrap();
}

/// A queue with a message and a dead letter, a transaction, and a branch of another coordinator. All are this user's.
fn belongings(world: &mut World, owner: UserId) -> Things {
    let create = leader::Request::CreateQueue { name: queue("orders"), settings: Arc::default() };
    world.get_as(owner, Request::Queue(create)).unwrap();
    world.now.0 += 1;
    let send = |body| leader::Request::Send { xid: None, producer: None, messages: vec![message("orders", body)] };
    world.get_as(owner, Request::Queue(send("bad"))).unwrap();
    let begin = begin_receive_request(Duration::from_secs(60), queue("orders"), WAIT);
    let id = match world.get_as(owner, begin) {
        Ok(Response::Begun { id, .. }) => id,
        other => panic!("{other:?}"),
    };
    let blame = Some(Blame::Reject { error: "no".to_owned() });
    world.get_as(owner, Request::Rollback { id, blame }).unwrap();
    let peek = peek_request(QueueName::dead_letter(), 1, 9);
    let letter = match world.queues(peek) {
        Ok(leader::Response::Peeked(page)) => page[0].message.id,
        other => panic!("{other:?}"),
    };
    world.get_as(owner, Request::Queue(send("good"))).unwrap();
    let begin = coordinator::Request::Begin { timeout: Duration::from_secs(60) };
    let id = match world.get_as(owner, Request::Coordinator(begin)) {
        Ok(Response::Coordinator(coordinator::Response::Begun { id, .. })) => id,
        other => panic!("{other:?}"),
    };
    let xid = Xid { format_id: 9, gtrid: Gtrid::new(&b"java"[..]).unwrap(), bqual: Bqual::new(&b"1"[..]).unwrap() };
    let start = leader::Request::Start { xid: xid.clone(), timeout: Duration::from_secs(60) };
    let leader = world.node.state().access.name_of(owner).to_string();
    grant(world, None, &leader, Rights::COORDINATE, Rights::NONE);
    world.get_as(owner, Request::Queue(start)).unwrap();
    grant(world, None, &leader, Rights::NONE, Rights::COORDINATE);
    Things { id, xid, letter }
}

#[expect(clippy::too_many_lines, reason = "a table with a row for each request")]
fn of_queues(things: &Things) -> Vec<Row> {
    use leader::Request as Q;
    let orders = || queue("orders");
    let xid = || things.xid.clone();
    let send = |xid| Q::Send { xid, producer: None, messages: vec![message("orders", "x")] };
    let receive = |xid| Q::Receive { xid, queue: orders(), wait: WAIT, passes_failed: false };
    let create = Q::CreateQueue { name: queue("new"), settings: Arc::default() };
    let line = Q::SendPipelined { line: 1, messages: vec![message("orders", "x")] };
    let express = Q::SendExpress { messages: vec![message("orders", "x")] };
    let once = Q::SendOnceIn {
        xid: local_branch(things.id),
        id: ProducerName::new("job").unwrap(),
        messages: vec![message("orders", "x")],
    };
    let room = Q::ReserveCapacity { queue: orders(), load: Load::default(), wait: WAIT };
    let replay = |discard_sends| Q::MoveQueue {
        name: QueueName::to_read("orders+journal").unwrap(),
        to: orders(),
        count: None,
        since: None,
        before: None,
        received_by: None,
        discard_sends,
        within: None,
    };
    let to_replay = || Given::Queue(Rights::DELETE_JOURNAL_MESSAGE | Rights::WRITE_MESSAGE);
    let all = [
        ("replay", to_replay(), replay(false), Q_ONLY),
        ("replay and discard sends", to_replay(), replay(true), ADMINISTRATORS),
        (
            "ordered replay",
            to_replay(),
            Q::Replay(Box::new(handfast_queue::leader::ReplayRequest::Show)),
            ADMINISTRATORS,
        ),
        ("create-queue", Given::Manager(Rights::CREATE_QUEUE), create, ["yes", "yes", "yes"]),
        (
            "set-queue",
            Given::Queue(Rights::SET_QUEUE_PROPERTIES),
            Q::SetQueue { name: orders(), changes: Settings::default() },
            Q_ONLY,
        ),
        (
            "delete-queue",
            Given::Queue(Rights::DELETE_QUEUE),
            Q::DeleteQueue { name: orders(), discard: true, journal: false },
            Q_ONLY,
        ),
        (
            "purge",
            Given::Queue(Rights::RECEIVE_MESSAGE),
            Q::Purge { name: orders(), to_dead_letter: false, within: None },
            Q_ONLY,
        ),
        ("list-queues", Given::Nothing, Q::ListQueues, ALL),
        ("find-queues", Given::Nothing, Q::FindQueues(QueueSearch::default()), ALL),
        ("show-queue", Given::Queue(Rights::GET_QUEUE_PROPERTIES), Q::ShowQueue { name: orders() }, Q_ONLY),
        ("send", Given::Queue(Rights::WRITE_MESSAGE), send(None), Q_ONLY),
        ("send in a line", Given::Queue(Rights::WRITE_MESSAGE), line, Q_ONLY),
        ("send express", Given::Queue(Rights::WRITE_MESSAGE), express, Q_ONLY),
        ("ask-room", Given::Queue(Rights::WRITE_MESSAGE), room, Q_ONLY),
        ("send once in a transaction", Given::Queue(Rights::WRITE_MESSAGE), once, OWN),
        ("send in a transaction", Given::Queue(Rights::WRITE_MESSAGE), send(Some(local_branch(things.id))), OWN),
        ("stage-body", Given::Nothing, Q::StageBody { body: None, bytes: Default::default(), rejected: false }, ALL),
        ("show-producer", Given::Nothing, Q::ShowProducer { producer: ProducerName::new("import").unwrap() }, ALL),
        ("receive", Given::Queue(Rights::RECEIVE_MESSAGE), receive(None), Q_ONLY),
        ("receive in a branch", Given::Queue(Rights::RECEIVE_MESSAGE), receive(Some(xid())), OWN),
        (
            "receive-many",
            Given::Queue(Rights::RECEIVE_MESSAGE),
            Q::ReceiveMany { xid: xid(), queue: orders(), wait: WAIT, batch: leader::Batch::of(2) },
            OWN,
        ),
        (
            "list-keys",
            Given::Queue(Rights::PEEK_MESSAGE),
            Q::ListKeys { queue: orders(), blocked: false, after: None, limit: 1 },
            Q_ONLY,
        ),
        ("retry-now", Given::Queue(Rights::RECEIVE_MESSAGE), Q::RetryNow { queue: orders() }, Q_ONLY),
        ("list-stalls", Given::Queue(Rights::PEEK_MESSAGE), Q::ListStalls { queue: Some(orders()) }, Q_ONLY),
        (
            "reject-stalled",
            Given::Queue(Rights::RECEIVE_MESSAGE),
            Q::RejectStalled { queue: orders(), ids: [].into(), on_return: true },
            Q_ONLY,
        ),
        (
            "report-stall",
            Given::Queue(Rights::RECEIVE_MESSAGE),
            Q::ReportStall(Box::new(leader::StallReport {
                queue: orders(),
                error: String::new(),
                messages: Vec::new(),
                checkpoint: "".into(),
            })),
            Q_ONLY,
        ),
        ("peek", Given::Queue(Rights::PEEK_MESSAGE), peek(orders()), Q_ONLY),
        ("peek-next", Given::Queue(Rights::PEEK_MESSAGE), peek_next(orders()), Q_ONLY),
        (
            "peek-next at dead letters",
            Given::Manager(Rights::PEEK_DEAD_LETTER),
            peek_next(QueueName::dead_letter()),
            GIVEN,
        ),
        ("peek at dead letters", Given::Nothing, peek(QueueName::dead_letter()), ALL),
        ("read-body", Given::Nothing, Q::ReadBody { body: BodyId(1), part: 0 }, ["hidden"; 3]),
        (
            "open-exclusive",
            Given::Queue(Rights::RECEIVE_MESSAGE),
            Q::OpenExclusive { queue: orders(), wait: WAIT },
            Q_ONLY,
        ),
        ("close-exclusive", Given::Queue(Rights::RECEIVE_MESSAGE), Q::CloseExclusive { queue: orders() }, Q_ONLY),
        (
            "branch-start",
            Given::Manager(Rights::COORDINATE),
            Q::Start { xid: Xid { format_id: 8, ..xid() }, timeout: WAIT },
            GIVEN,
        ),
        ("branch-join", Given::Manager(Rights::COORDINATE), Q::Join { xid: xid() }, OWN),
        (
            "resolve-branch",
            Given::Manager(Rights::RESOLVE),
            Q::Resolve { xid: xid(), outcome: None, force: true },
            GIVEN,
        ),
        ("stop-waiting", Given::Nothing, Q::StopWaiting { request: RequestId(0) }, ALL),
        ("branch-end", Given::Nothing, Q::End { xid: xid() }, OWN),
        ("branch-prepare", Given::Manager(Rights::COORDINATE), Q::Prepare { xid: xid() }, STARTER),
        ("branch-commit", Given::Manager(Rights::COORDINATE), Q::Commit { xid: xid(), one_phase: true }, STARTER),
        ("branch-rollback", Given::Manager(Rights::COORDINATE), Q::Rollback { xid: xid(), blame: None }, STARTER),
        ("branch-recover", Given::Manager(Rights::COORDINATE), Q::Recover { of: None, after: None, limit: 1 }, GIVEN),
        ("branch-forget", Given::Manager(Rights::COORDINATE), Q::Forget { xid: xid() }, STARTER),
        ("undo-sends", Given::Manager(Rights::COORDINATE), Q::UndoSends { xid: xid(), rows: [1].into() }, STARTER),
        ("show-dead-letter", Given::Queue(Rights::PEEK_MESSAGE), Q::ShowDeadLetter { id: things.letter }, Q_ONLY),
        (
            "return-dead-letters",
            Given::Queue(Rights::RECEIVE_MESSAGE),
            Q::ReturnDeadLetters { ids: vec![things.letter], to: None },
            Q_ONLY,
        ),
    ];
    all.map(|(name, given, ask, expected)| (name, given, Request::Queue(ask), expected)).into()
}

/// The expected results for the owner, for a user with the permission, and for any other user.
const ALL: [&str; 3] = ["yes", "yes", "yes"];
const OWN: [&str; 3] = ["yes", "hidden", "hidden"];
const Q_ONLY: [&str; 3] = ["yes", "yes", "hidden"];
const STARTER: [&str; 3] = ["yes", "no", "no"];
const GIVEN: [&str; 3] = ["no", "yes", "no"];
const ADMINISTRATORS: [&str; 3] = ["no", "no", "no"];

fn peek(queue: QueueName) -> leader::Request {
    peek_request(queue, 10, 10)
}

fn peek_next(queue: QueueName) -> leader::Request {
    leader::Request::PeekNext { queue, after: None, held: false, wait: WAIT, in_order: false }
}

fn of_coordinator(things: &Things) -> Vec<Row> {
    use coordinator::Request as C;
    let (id, name) = (things.id, || ResourceName::new("ledger").unwrap());
    let all = [
        ("begin", Given::Nothing, C::Begin { timeout: WAIT }, ALL),
        ("enlist", Given::Nothing, C::Enlist { id, resource: name() }, OWN),
        ("commit", Given::Nothing, C::Commit { id, votes: Votes::default() }, OWN),
        ("report-outcome", Given::Nothing, C::Report { id, report: coordinator::Report::Uncertain }, OWN),
        ("rollback", Given::Nothing, C::Rollback { id }, OWN),
        ("check-marker", Given::Nothing, C::CheckMarker { id, probes: true }, OWN),
        ("ask-outcome", Given::Nothing, C::Outcome { id, wait: WAIT }, OWN),
        (
            "add-resource",
            Given::Manager(Rights::SET_PROPERTIES),
            C::AddResource { resource: resource("ledger", ResourceKind::SqliteMarker) },
            GIVEN,
        ),
        ("remove-resource", Given::Manager(Rights::SET_PROPERTIES), C::RemoveResource { name: name() }, GIVEN),
        ("list-resources", Given::Manager(Rights::GET_PROPERTIES), C::ListResources, GIVEN),
        ("list-anchors", Given::Nothing, C::ListAnchors, ALL),
        ("show-resource", Given::Nothing, C::ShowResource { name: name() }, ALL),
        (
            "adopt-resource",
            Given::Manager(Rights::SET_PROPERTIES),
            C::Adopt { name: name(), if_complete: false },
            GIVEN,
        ),
        ("repair", Given::Manager(Rights::SET_PROPERTIES), C::BeginRepair { name: name(), recreates: false }, GIVEN),
        ("list-lost", Given::Manager(Rights::GET_PROPERTIES), C::ListLost { name: name(), first: 0 }, GIVEN),
        ("show-loss", Given::Manager(Rights::SET_PROPERTIES), C::ShowLoss { name: name() }, ADMINISTRATORS),
        (
            "list-commits",
            Given::Manager(Rights::SET_PROPERTIES),
            C::ListCommits { name: name(), before: 1 },
            ADMINISTRATORS,
        ),
        ("confirm-loss", Given::Manager(Rights::SET_PROPERTIES), C::ConfirmLoss { name: name() }, GIVEN),
        (
            "list-transactions",
            Given::Manager(Rights::GET_PROPERTIES),
            C::ListTransactions { in_doubt: false, after: None, limit: 1 },
            GIVEN,
        ),
        ("show-transaction", Given::Manager(Rights::GET_PROPERTIES), C::ShowTransaction { id }, GIVEN),
        (
            "resolve-transaction",
            Given::Manager(Rights::RESOLVE),
            C::Resolve { id, outcome: Outcome::Committed, force: true },
            GIVEN,
        ),
        ("forget-transaction", Given::Manager(Rights::RESOLVE), C::Forget { id }, GIVEN),
    ];
    all.map(|(name, given, ask, expected)| (name, given, Request::Coordinator(ask), expected)).into()
}

fn of_machine(things: &Things) -> Vec<Row> {
    let id = things.id;
    let coordinator = CoordinatorId(Uuid::from_u128(3));
    let coordinator_identity = Identity { coordinator, incarnation: Incarnation(1), epoch: 1 };
    let (timeout, messages) = (WAIT, vec![message("orders", "x")]);
    vec![
        (
            "begin-receive",
            Given::Queue(Rights::RECEIVE_MESSAGE),
            begin_receive_request(timeout, queue("orders"), WAIT),
            Q_ONLY,
        ),
        (
            "begin-receive-many",
            Given::Queue(Rights::RECEIVE_MESSAGE),
            Request::BeginReceiveMany {
                timeout,
                queue: queue("orders"),
                wait: WAIT,
                batch: leader::Batch::of(2),
                hold: false,
            },
            Q_ONLY,
        ),
        (
            "begin-ahead",
            Given::Queue(Rights::RECEIVE_MESSAGE),
            Request::BeginAhead {
                after: id,
                transactions: 1,
                timeout,
                queue: queue("orders"),
                batch: leader::Batch::of(1),
                hold: false,
            },
            Q_ONLY,
        ),
        (
            "send-commit",
            Given::Queue(Rights::WRITE_MESSAGE),
            Request::SendCommit { id, votes: Votes::default(), messages },
            OWN,
        ),
        ("report-ahead", Given::Nothing, Request::ReportAhead { id }, OWN),
        ("rollback with blame", Given::Nothing, Request::Rollback { id, blame: None }, OWN),
        (
            "attach",
            Given::Manager(Rights::COORDINATE),
            Request::Attach { coordinator_identity, approach: Approach::First },
            GIVEN,
        ),
        (
            "probe-delivery",
            Given::Nothing,
            Request::Remote(RemoteRequest::Probe { coordinator_identity, approach: Approach::First, queue: None }),
            ALL,
        ),
        (
            "check-destination",
            Given::Manager(Rights::SET_PROPERTIES),
            Request::Remote(RemoteRequest::CheckDestination {
                name: RemoteName::new("berlin").unwrap(),
                manager: coordinator.0,
            }),
            GIVEN,
        ),
        ("recover", Given::Manager(Rights::COORDINATE), Request::Recover { coordinator, after: None, limit: 1 }, GIVEN),
        (
            "leave-directory",
            Given::Nothing,
            Request::Directory(Box::new(directory::Request::Change(DirectoryChange::Leave))),
            ADMINISTRATORS,
        ),
        (
            "repair-clock",
            Given::Nothing,
            Request::RepairClock { ahead: Duration::ZERO, offset: Duration::ZERO },
            ADMINISTRATORS,
        ),
        (
            "outbox",
            Given::Nothing,
            Request::Outbox(Box::new(OutboxRequest::Connected { name: ResourceName::new("ledger").unwrap() })),
            ADMINISTRATORS,
        ),
        (
            "read-audit",
            Given::Manager(Rights::GET_PERMISSIONS),
            Request::Audit(Box::new(AuditRequest::Read(Default::default()))),
            GIVEN,
        ),
        (
            "list-foreign",
            Given::Manager(Rights::GET_PROPERTIES),
            Request::ListForeign { unprepared: true, after: None, limit: 1 },
            GIVEN,
        ),
    ]
}

fn of_operation(things: &Things) -> Vec<Row> {
    let inspect = |inspection| Request::Inspect(Box::new(inspection));
    let held = |name| inspect(Inspection::Held { queue: queue(name), from: (0, 0), limit: 1 });
    let find = |queue| {
        inspect(Inspection::Messages(MessageSearch { wanted: Default::default(), queue, from: None, limit: 1 }))
    };
    let remove = |place| Request::Queue(leader::Request::RemoveMessage { id: things.letter, place });
    let sees = || Given::Manager(Rights::GET_PROPERTIES);
    vec![
        ("activity", sees(), inspect(Inspection::Activity { connections: Vec::new(), first: None }), GIVEN),
        (
            "consumers",
            sees(),
            inspect(Inspection::Consumers { queue: None, held_for: None, near_timeout: false }),
            GIVEN,
        ),
        ("longest hold", sees(), inspect(Inspection::LongestHold), GIVEN),
        ("list-held", Given::Queue(Rights::PEEK_MESSAGE), held("orders"), Q_ONLY),
        ("list held dead letters", Given::Manager(Rights::PEEK_DEAD_LETTER), held("dead-letter"), GIVEN),
        ("find in a queue", Given::Queue(Rights::PEEK_MESSAGE), find(Some(queue("orders"))), Q_ONLY),
        ("find anywhere", Given::Nothing, find(None), ALL),
        ("page-queues", Given::Nothing, inspect(Inspection::Queues { after: None, limit: 1 }), ALL),
        ("remove", Given::Queue(Rights::RECEIVE_MESSAGE), remove(Some((queue("orders"), (4, 1)))), Q_ONLY),
        ("remove a dead letter", Given::Queue(Rights::RECEIVE_MESSAGE), remove(None), Q_ONLY),
    ]
}

fn of_access() -> Vec<Row> {
    use access::Request as A;
    let (users, orders) = (Given::Manager(Rights::SET_PERMISSIONS), || Some(queue("orders")));
    let grant = |on| A::Grant { on, to: name("eve"), give: Rights::WRITE_MESSAGE, take: Rights::NONE };
    let add = A::Add { name: name("new"), kind: Kind::User, groups: Vec::new(), key: None };
    let key = handfast_protocol::EncodedKey::from_point(&[4; 65]).unwrap();
    let settings =
        handfast_access::IssuerSettings { url: "https://id".into(), audience: "queues".into(), ..Default::default() };
    let issuer = A::Issuer { name: "staff".into(), change: Box::new(handfast_access::IssuerChange::Set(settings)) };
    let all = [
        ("add-user", users, add, GIVEN),
        ("remove-user", Given::Manager(Rights::SET_PERMISSIONS), A::Remove { name: name("eve"), heir: None }, GIVEN),
        ("grant", Given::Queue(Rights::CHANGE_QUEUE_PERMISSIONS), grant(orders()), Q_ONLY),
        ("grant on the queue manager", Given::Manager(Rights::SET_PERMISSIONS), grant(None), ADMINISTRATORS),
        (
            "set-owner",
            Given::Queue(Rights::TAKE_QUEUE_OWNERSHIP),
            A::SetOwner { queue: queue("orders"), owner: name("bob"), withheld: Rights::NONE },
            Q_ONLY,
        ),
        ("signing-key", Given::Manager(Rights::SET_PERMISSIONS), A::AddSigningKey { user: name("eve"), key }, GIVEN),
        ("signing-keys", Given::Manager(Rights::GET_PERMISSIONS), A::ListSigningKeys { id: None }, GIVEN),
        ("add-issuer", Given::Manager(Rights::SET_PERMISSIONS), issuer, ADMINISTRATORS),
        ("list-users", Given::Manager(Rights::GET_PERMISSIONS), A::ListMembers, GIVEN),
        ("show-rights", Given::Queue(Rights::GET_QUEUE_PERMISSIONS), A::ShowRights { on: orders() }, Q_ONLY),
        (
            "status",
            Given::Manager(Rights::GET_PROPERTIES),
            A::May { rights: Rights::GET_PROPERTIES, verb: "see the status" },
            GIVEN,
        ),
    ];
    all.map(|(name, given, ask, expected)| (name, given, Request::Access(ask), expected)).into()
}

fn rows(things: &Things) -> Vec<Row> {
    [of_queues(things), of_coordinator(things), of_machine(things), of_operation(things), of_access()]
        .into_iter()
        .flatten()
        .collect()
}

/// Whether the request was authorized. It may still have been refused for another reason.
fn authorization_result(response: &Result<Response, Refusal>) -> &'static str {
    match response {
        Err(Refusal::Denied(_) | Refusal::OtherUsers) => "no",
        Err(Refusal::NoUser) => "gone",
        Err(Refusal::Queue(
            RequestRefused::QueueNotFound { .. }
            | RequestRefused::TransactionNotActive { .. }
            | RequestRefused::DeadLetterNotFound { .. }
            | RequestRefused::BodyNotStaged { .. },
        )) => "hidden",
        Err(Refusal::Coordinator(refused)) if matches!(**refused, coordinator::RequestRefused::NotActive { .. }) => {
            "hidden"
        }
        _ => "yes",
    }
}

/// Each request runs on a fresh state, because many requests change it.
fn ask(row: usize, who: &str) -> &'static str {
    let mut world = World::new();
    let (ann, bob, eve, gone) =
        (add(&mut world, "ann"), add(&mut world, "bob"), add(&mut world, "eve"), add(&mut world, "gone"));
    world.get(Request::Access(access::Request::Remove { name: name("gone"), heir: None })).unwrap();
    let things = belongings(&mut world, ann);
    let (_, given, ask, _) = rows(&things).swap_remove(row);
    match given {
        Given::Queue(rights) => grant(&mut world, Some("orders"), "bob", rights, Rights::NONE),
        Given::Manager(rights) => grant(&mut world, None, "bob", rights, Rights::NONE),
        Given::Nothing => {}
    }
    let user = [("ann", ann), ("bob", bob), ("eve", eve), ("gone", gone)].into_iter().find(|(name, _)| *name == who);
    authorization_result(&world.get_as(user.unwrap().1, ask))
}

#[test]
fn s6_each_request_requires_its_permission() {
    let mut world = World::new();
    let ann = add(&mut world, "ann");
    let things = belongings(&mut world, ann);
    let mut wrong = Vec::new();
    for (at, (name, _, _, [owner, granted, everyone])) in rows(&things).into_iter().enumerate() {
        for (who, expected) in [("ann", owner), ("bob", granted), ("eve", everyone), ("gone", "gone")] {
            let found = ask(at, who);
            if found != expected {
                wrong.push(format!("{name} by {who}: {found}, expected {expected}"));
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}
