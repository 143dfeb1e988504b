//! Two users of `plant` pass messages on in every way, there and over a router to `berlin`. Before each message, a
//! random part of their permissions is revoked. The checker judges where the message ends (A53).

use std::time::Duration;

use handfast_access as access;
use handfast_checker::check_history;
use handfast_checker::history::{EventKind, Fact, History};
use handfast_protocol::{ConnectionId, Filter, Rights, RightsOn, Settings, SettingsInForce, UserId, UserName, Xid};
use handfast_queue::leader::{
    self, MoveTarget, NewMessage, NewReply, Received, SubscriptionChange, SubscriptionRequest,
};
use handfast_state_machine::{Request, Response};
use handfast_test_requests::move_request;

use super::Machines;
use super::maps::Map;
use super::servers::Server::{self, Berlin, Plant};
use crate::delivery::Violation;
use crate::delivery::ends::{message, queue, xid};

/// The user whose permissions must count, and the one whose permissions must not.
const ACTOR: &str = "intern";
const OTHER: &str = "cashier";
const ADMINISTRATOR: &str = "administrator";

type Permission = (Server, &'static str, Rights);

const WRITE_REFUNDS: Permission = (Berlin, "refunds", Rights::WRITE_MESSAGE);
const WRITE_PAYOUTS: Permission = (Plant, "payouts", Rights::WRITE_MESSAGE);
const WRITE_MINE: Permission = (Plant, "mine", Rights::WRITE_MESSAGE);
const READ_NEWS: Permission = (Plant, "news", Rights::RECEIVE_MESSAGE);
const CONFIGURE_NEWS: Permission = (Plant, "news", Rights::SET_QUEUE_PROPERTIES);
const READ_PRICES: Permission = (Berlin, "prices", Rights::RECEIVE_MESSAGE);
const READ_REMOTE_PRICES: Permission = (Plant, "prices@berlin", Rights::RECEIVE_MESSAGE);
const REFUNDS: &str = "refunds@berlin";

/// A way to pass a message on, with the queue that it leads to and the permissions that it needs.
struct Way(&'static str, &'static [Permission], fn(&mut Users, &Way) -> Result<(), Violation>);

const WAYS: [Way; 13] = [
    Way(REFUNDS, &[WRITE_REFUNDS], Users::move_queue),
    Way(REFUNDS, &[WRITE_REFUNDS], Users::move_received),
    Way(REFUNDS, &[WRITE_REFUNDS], Users::return_dead_letter),
    Way(REFUNDS, &[WRITE_REFUNDS], Users::retry_as_administrator),
    Way(REFUNDS, &[WRITE_REFUNDS], Users::dead_letter),
    Way("payouts", &[WRITE_PAYOUTS], Users::dead_letter),
    Way(REFUNDS, &[READ_NEWS, WRITE_REFUNDS], |users, way| users.copy(way, "news")),
    Way("mine", &[READ_NEWS, WRITE_MINE], |users, way| users.copy(way, "news")),
    Way("mine", &[READ_PRICES, READ_REMOTE_PRICES, WRITE_MINE], |users, way| users.copy(way, "prices@berlin")),
    Way("payouts", &[READ_NEWS, CONFIGURE_NEWS, WRITE_PAYOUTS], Users::move_topic),
    Way("payouts", &[WRITE_PAYOUTS], |users, way| users.reply(way, "back")),
    Way(REFUNDS, &[WRITE_REFUNDS], |users, way| users.reply(way, "back")),
    Way(REFUNDS, &[WRITE_REFUNDS], |users, way| users.reply(way, "back@berlin")),
];

struct Users {
    world: Machines,
    history: History,
    /// The label of the current message.
    label: String,
    transactions: u64,
}

/// Plays each way twice. In every fourth run, the two ends are clusters.
pub fn play(seed: u64) -> Result<(), Violation> {
    let world = Machines::new(seed, Map::ALL[(seed % Map::ALL.len() as u64) as usize], seed % 4 == 3, None)?;
    let mut users = Users { world, history: History::default(), label: String::new(), transactions: 0 };
    users.set_up();
    for (number, way @ Way(to, needs, pass_on)) in WAYS.iter().chain(&WAYS).enumerate() {
        users.label = format!("message-{number}");
        for user in [ACTOR, OTHER] {
            needs.iter().for_each(|permission| users.permit(user, *permission, true));
        }
        pass_on(&mut users, way)?;
        let (message, needs, found) = (users.label.clone(), needs.iter().map(describe).collect(), users.found());
        users.record(Fact::PassedOn { message, user: ACTOR.to_owned(), queue: (*to).to_owned(), needs, found });
    }
    users.world.check_servers()?;
    let report = check_history(&users.history);
    let wrong: Vec<String> = report.violations().filter(|it| it.id == "A53").map(|it| it.what).collect();
    if wrong.is_empty() { Ok(()) } else { Err(Violation { property: "A53", fact: wrong.join("; ") }) }
}

fn describe((server, queue, rights): &Permission) -> String {
    format!("{} on {queue} at {}", rights.to_names(RightsOn::Queue).concat(), server.name())
}

fn user_name(name: &str) -> UserName {
    UserName::new(name).expect("it is a name")
}

/// The server of a queue, and its name there.
fn locate(name: &str) -> (Server, &str) {
    name.strip_suffix("@berlin").map_or((Plant, name), |name| (Berlin, name))
}

fn move_all(from: &str, to: &str) -> leader::Request {
    move_request(queue(from), queue(to), None)
}

fn purge(name: &str) -> leader::Request {
    leader::Request::Purge { name: queue(name), to_dead_letter: true, within: None }
}

fn set(name: &str, setting: &str, value: &str) -> leader::Request {
    leader::Request::SetQueue { name: queue(name), changes: Settings::new().set(setting, value).expect("it is valid") }
}

/// The ways. Each begins with all its permissions, and ends when the servers are idle.
impl Users {
    fn move_queue(&mut self, way: &Way) -> Result<(), Violation> {
        self.revoke_some(way);
        self.send(Plant, OTHER, self.message("inbox"));
        self.ask(Plant, ACTOR, move_all("inbox", way.0));
        self.settle()
    }

    fn move_received(&mut self, way: &Way) -> Result<(), Violation> {
        self.revoke_some(way);
        self.send(Plant, OTHER, self.message("inbox"));
        self.consume("inbox", ACTOR, |xid, Received { message, key, .. }| leader::Request::MoveReceived {
            xid,
            id: message.id,
            from: key,
            way: MoveTarget::To(queue(way.0)),
        });
        self.settle()
    }

    /// The dead letter is one of the target itself, or of another queue.
    fn return_dead_letter(&mut self, way: &Way) -> Result<(), Violation> {
        let origin = self.world.pick(&["inbox", way.0]);
        self.permit(OTHER, WRITE_REFUNDS, false);
        self.send(Plant, OTHER, self.message(origin));
        self.ask(Plant, ACTOR, purge("inbox"));
        self.settle()?;
        self.permit(OTHER, WRITE_REFUNDS, true);
        self.revoke_some(way);
        self.return_last(ACTOR, way)
    }

    fn retry_as_administrator(&mut self, way: &Way) -> Result<(), Violation> {
        self.permit(ACTOR, WRITE_REFUNDS, false);
        self.move_queue(way)?;
        self.permit(ACTOR, WRITE_REFUNDS, true);
        self.revoke_some(way);
        self.return_last(ADMINISTRATOR, way)
    }

    fn dead_letter(&mut self, way: &Way) -> Result<(), Violation> {
        self.ask(Plant, ACTOR, set("work", "dead-letter", way.0));
        self.revoke_some(way);
        self.send(Plant, OTHER, self.message("work"));
        self.ask(Plant, OTHER, purge("work"));
        self.settle()
    }

    fn copy(&mut self, way: &Way, topic: &str) -> Result<(), Violation> {
        let request = |change| {
            leader::Request::Subscription(Box::new(SubscriptionRequest {
                topic: queue(topic),
                queue: queue(way.0),
                change,
            }))
        };
        self.ask(Plant, ACTOR, request(SubscriptionChange::Add(Filter::default())));
        self.settle()?;
        self.revoke_some(way);
        let (server, topic) = locate(topic);
        self.send(server, OTHER, self.message(topic));
        self.settle()?;
        self.ask(Plant, ACTOR, request(SubscriptionChange::End));
        self.settle()
    }

    fn move_topic(&mut self, way: &Way) -> Result<(), Violation> {
        self.revoke_some(way);
        self.ask(Plant, ADMINISTRATOR, set("news", "closed", "receives"));
        self.send(Plant, OTHER, self.message("news"));
        self.ask(Plant, ACTOR, move_all("news", way.0));
        self.ask(Plant, ADMINISTRATOR, purge("news"));
        self.ask(Plant, ADMINISTRATOR, set("news", "closed", "none"));
        self.settle()
    }

    /// The other user forwards the request to `back`, and replies from there.
    fn reply(&mut self, way: &Way, back: &str) -> Result<(), Violation> {
        self.revoke_some(way);
        let (mut request, message) = (self.message("inbox"), self.message("nowhere"));
        request.properties.response_queue = Some(queue(way.0));
        let messages = vec![NewMessage { queue: queue(back), ..request.clone() }];
        self.send(Plant, ACTOR, request);
        self.consume("inbox", OTHER, |xid, _| leader::Request::Send { xid: Some(xid), producer: None, messages });
        self.settle()?;
        self.consume(back, OTHER, |xid, received| {
            let request = (received.message.id, received.key);
            leader::Request::SendReply(Box::new(NewReply { xid, request, message, needs_mark: true }))
        });
        self.settle()
    }
}

impl Users {
    fn set_up(&mut self) {
        for (server, topic) in [(Plant, "news"), (Berlin, "prices")] {
            for name in [ACTOR, OTHER].map(user_name) {
                self.administer(
                    server,
                    access::Request::Add { name, kind: access::Kind::User, groups: Vec::new(), key: None },
                );
            }
            let settings =
                SettingsInForce::default().changed(&Settings::new().topic(true)).expect("it is valid").into();
            self.ask(server, ADMINISTRATOR, leader::Request::CreateQueue { name: queue(topic), settings });
            for name in ["inbox", "work", "back", "mine", "payouts", "refunds"] {
                self.world.create_queue(server, name);
            }
            let shared = ["inbox", "work", "back"].map(|name| (Some(name), Rights::FULL_CONTROL));
            let more = [(Some(topic), Rights::WRITE_MESSAGE), (None, Rights::COORDINATE | Rights::RECEIVE_DEAD_LETTER)];
            shared.into_iter().chain(more).for_each(|(on, rights)| self.grant(server, on, "everyone", rights, true));
        }
        for name in [REFUNDS, "back@berlin"] {
            self.grant(Plant, Some(name), "everyone", Rights::WRITE_MESSAGE, true);
        }
        self.world.grant_at_berlin("back", Plant, Rights::WRITE_MESSAGE);
    }

    fn revoke_some(&mut self, Way(_, needs, _): &Way) {
        for user in [ACTOR, OTHER] {
            if self.world.pick(&[true, false]) {
                let permission = self.world.pick(needs);
                self.permit(user, permission, false);
            }
        }
    }

    fn permit(&mut self, user: &str, permission @ (server, on, rights): Permission, held: bool) {
        let to = if server == Plant { user.to_owned() } else { format!("{user}@plant") };
        self.grant(server, Some(on), &to, rights, held);
        self.record(Fact::Permission { user: user.to_owned(), permission: describe(&permission), held });
    }

    fn grant(&mut self, server: Server, on: Option<&str>, to: &str, rights: Rights, held: bool) {
        let (give, take) = if held { (rights, Rights::NONE) } else { (Rights::NONE, rights) };
        self.administer(server, access::Request::Grant { on: on.map(queue), to: user_name(to), give, take });
    }

    fn administer(&mut self, server: Server, request: access::Request) {
        let request = self.world.ask(server, Request::Access(request));
        self.world.complete(server, request);
    }

    /// Returns `None` for a refusal.
    fn ask(&mut self, server: Server, user: &str, request: leader::Request) -> Option<Response> {
        let now = self.world.ends.now;
        let member = self.world.member_mut(server);
        let user = member.node.state().access.id_of(&user_name(user)).unwrap_or(UserId::ADMINISTRATOR);
        let request = member.ask_as(user, now, ConnectionId(1_000 + u64::from(user.0)), Request::Queue(request));
        while member.commit(now) {}
        member.answer(request).expect("the server has nothing left to commit").ok()
    }

    fn message(&self, to: &str) -> NewMessage {
        let mut message = message(to, 0);
        message.properties.label.clone_from(&self.label);
        message
    }

    fn send(&mut self, server: Server, user: &str, message: NewMessage) {
        self.ask(server, user, leader::Request::Send { xid: None, producer: None, messages: vec![message] });
    }

    /// Receives a message and makes one more request, in two phases.
    fn consume(&mut self, from: &str, user: &str, work: impl FnOnce(Xid, Received) -> leader::Request) {
        use leader::Request::{Commit, End, Prepare, Receive, Start};
        self.transactions += 1;
        let ((server, from), number) = (locate(from), self.transactions);
        let xid = || xid(number);
        self.ask(server, user, Start { xid: xid(), timeout: Duration::from_secs(60) });
        let received = self.ask(
            server,
            user,
            Receive { xid: Some(xid()), queue: queue(from), wait: Duration::ZERO, passes_failed: false },
        );
        if let Some(Response::Queue(leader::Response::Received(received))) = received {
            self.ask(server, user, work(xid(), *received));
        }
        for request in [End { xid: xid() }, Prepare { xid: xid() }, Commit { xid: xid(), one_phase: false }] {
            self.ask(server, user, request);
        }
    }

    fn return_last(&mut self, user: &str, way: &Way) -> Result<(), Violation> {
        let ids = self.world.member(Plant).messages("dead-letter").last().map(|last| last.id).into_iter().collect();
        self.ask(Plant, user, leader::Request::ReturnDeadLetters { ids, to: Some(queue(way.0)) });
        self.settle()
    }

    fn settle(&mut self) -> Result<(), Violation> {
        self.world.run_for(Duration::from_secs(2))
    }

    /// The queues that have the current message.
    fn found(&self) -> Vec<String> {
        let has_it = |name: &&str| {
            let (server, name) = locate(name);
            self.world.member(server).messages(name).iter().any(|message| message.properties.label == self.label)
        };
        ["mine", "payouts", REFUNDS, "dead-letter", "dead-letter@berlin"]
            .into_iter()
            .filter(has_it)
            .map(str::to_owned)
            .collect()
    }

    fn record(&mut self, fact: Fact) {
        self.history.push(1_000 * self.world.ends.now.0, "users", EventKind::Info(fact));
    }
}
