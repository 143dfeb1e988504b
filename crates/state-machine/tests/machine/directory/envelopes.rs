//! Delivery between machines. In most tests `a` sends to the queue `orders` at `c`, over its router `r`.

mod upgrade;

use std::time::Duration;

use handfast_access as access;
use handfast_coordinator::Identity;
use handfast_directory::routing::HOPS_MAX;
use handfast_protocol::directory::{DirectoryChange, MachineChange};
use handfast_protocol::{
    Acknowledge, CoordinatorId, DeadLetterReason, DeliveryOptions, DeliveryPlace, Incarnation, Message, QueueName,
    Rights, SENDER_HEADER, SIGNATURE_HEADER, Settings, UserName, Xid,
};
use handfast_queue::leader::{self, NewBody, NewMessage, Received};
use handfast_queue::limits::INLINE_BODY_BYTES_MAX;
use handfast_state_machine::{
    Approach, Attached, Contents, Event, Header, LinkAction, LinkEvent, Purpose, RemoteRequest, RemoteResponse,
    RemoteView, Request, Response, Sizes, Trace, Verdict, local_branch,
};

use super::sealing::Letter;
use super::{Network, key, manager, name};
use crate::rights::{add, grant};
use crate::world::{message, queue};

/// Longer than the time after which a source asks for a missing answer.
const QUESTION_SECONDS: u64 = 35;

fn routed() -> Network {
    let mut network = Network::of(&["a", "r", "c"]);
    network.put_behind("a", "r");
    network.server("c").create("orders");
    network
}

fn with(options: impl FnOnce(&mut DeliveryOptions)) -> NewMessage {
    let mut chosen = DeliveryOptions::default();
    options(&mut chosen);
    NewMessage { options: chosen.boxed(), ..message("orders@c", "x") }
}

fn is_answer(contents: &Contents) -> bool {
    matches!(contents.purpose, Purpose::Answer { .. })
}

impl Network {
    fn put_behind(&mut self, machine: &str, router: &str) {
        self.make_router(router);
        let routers = Some(vec![name(router)]);
        let change = MachineChange { in_routers: routers.clone(), out_routers: routers, ..MachineChange::default() };
        self.change("hub", DirectoryChange::SetMachine(name(machine), change)).unwrap();
        self.pass(2);
    }

    fn submit(&mut self, host: &str, message: NewMessage) {
        self.server(host).queues(leader::Request::Send { xid: None, producer: None, messages: vec![message] }).unwrap();
        self.pass(1);
    }

    /// Sends each body in an envelope of its own.
    fn send(&mut self, bodies: &[&str]) {
        bodies.iter().for_each(|body| self.submit("a", message("orders@c", body)));
    }

    fn stored(&self, host: &str, name: &QueueName) -> u64 {
        self.servers[host].node.state().queue.queue_named(name).map_or(0, |record| record.messages)
    }

    fn unconfirmed(&self) -> u64 {
        self.stored("a", &queue("orders@c"))
    }

    fn in_transit(&self, host: &str, to: &str) -> u64 {
        self.stored(host, &QueueName::transit(&name(to)))
    }

    #[track_caller]
    fn until_confirmed(&mut self) {
        self.until("all is confirmed", |network| network.unconfirmed() == 0);
        self.servers.values().for_each(|world| world.check());
    }

    fn peek(&mut self, host: &str, queue: QueueName) -> Vec<Received> {
        self.server(host).peek(queue, 100, 100)
    }

    fn each<T>(&mut self, host: &str, queue: QueueName, of: impl Fn(Message) -> T) -> Vec<T> {
        self.peek(host, queue).into_iter().map(|received| of(received.message)).collect()
    }

    fn arrived(&mut self) -> Vec<String> {
        self.each("c", queue("orders"), |message| String::from_utf8(message.body.to_vec()).unwrap())
    }

    fn dead_letters(&mut self) -> Vec<DeadLetterReason> {
        self.each("a", QueueName::dead_letter(), |message| message.dead_letter.unwrap().reason)
    }

    fn remote(&mut self, request: RemoteRequest) -> RemoteResponse {
        let id = self.server("a").send_request(Request::Remote(request));
        self.until("there is a response", |network| network.servers["a"].responses.iter().any(|(to, _)| *to == id));
        let Some(Ok(Response::Remote(response))) = self.server("a").response(id) else { panic!("refused") };
        response
    }

    fn view_of_c(&mut self) -> RemoteView {
        let RemoteResponse::Remotes(views) = self.remote(RemoteRequest::List) else { panic!("no list") };
        views.into_iter().find(|view| view.name == name("c")).unwrap()
    }

    fn restart(&mut self, host: &str) {
        self.disconnect(host);
        let world = self.servers.remove(host).unwrap();
        self.start(host, world.crash(0));
    }

    fn resize(&mut self, host: &str, change: fn(&mut leader::Sizes)) {
        let mut sizes = Sizes::default();
        change(&mut sizes.queues);
        self.disconnect(host);
        let world = self.servers.remove(host).unwrap();
        self.start(host, world.with_sizes(sizes));
    }

    /// The deliveries that have been sealed so far.
    fn deliveries(&self) -> Vec<Letter> {
        self.letters.iter().filter(|letter| letter.delivery.is_some()).cloned().collect()
    }

    /// Leaves these messages in envelopes at `r`.
    fn strand(&mut self, bodies: &[&str]) {
        self.cut("c");
        self.send(bodies);
        assert_eq!([self.in_transit("r", "c"), self.unconfirmed()], [bodies.len() as u64; 2]);
    }

    fn purge_transit(&mut self) {
        let name = QueueName::transit(&name("c"));
        self.server("r").queues(leader::Request::Purge { name, to_dead_letter: false, within: None }).unwrap();
    }
}

#[test]
fn messages_pass_a_router_in_order_and_leave_nothing_there() {
    let mut network = routed();
    network.send(&["1", "2", "3"]);
    network.until_confirmed();
    assert_eq!(network.arrived(), ["1", "2", "3"]);
    assert_eq!(network.view_of_c().next_hop, Some(name("r")));
    assert_eq!([network.in_transit("r", "c"), network.in_transit("r", "a"), network.in_transit("c", "a")], [0; 3]);
    assert_eq!(network.deliveries().len(), 3);
}

#[test]
fn a_misspelt_machine_is_refused_with_the_command_that_lists_them() {
    let mut network = Network::of(&["a"]);
    let send = leader::Request::Send { xid: None, producer: None, messages: vec![message("orders@hubb", "x")] };
    assert!(network.server("a").queues(send).unwrap_err().to_string().contains("handfast machine list"));
}

#[test]
fn p46_the_two_ends_need_never_run_together() {
    let mut network = routed();
    network.strand(&["1", "2"]);
    network.cut("a");
    network.restart("r");
    network.cut.remove("c");
    network.until("the answers wait", |network| network.in_transit("r", "a") == 2);
    assert_eq!(network.arrived(), ["1", "2"]);
    network.cut("c");
    network.restart("a");
    network.cut.remove("a");
    network.until_confirmed();
    network.cut.clear();
    network.until("the router is empty", |network| network.in_transit("r", "c") == 0);
    assert_eq!(network.arrived(), ["1", "2"]);
}

#[test]
fn p46_what_a_router_has_lost_is_sent_again() {
    for trigger in ["a question", "a retry", "a later envelope"] {
        let mut network = routed();
        network.strand(&["1", "2"]);
        network.purge_transit();
        network.cut.clear();
        match trigger {
            "a question" => network.pass(QUESTION_SECONDS),
            "a retry" => drop(network.remote(RemoteRequest::Retry { name: name("c") })),
            _ => network.send(&["3"]),
        }
        network.until_confirmed();
        assert_eq!(network.arrived()[..2], ["1", "2"], "after {trigger}");
        assert_eq!(network.arrived().len(), 2 + usize::from(trigger == "a later envelope"));
    }
}

#[test]
fn p46_an_absent_destination_costs_its_router_questions_but_no_copies() {
    let mut network = routed();
    network.strand(&["1"]);
    network.pass(4 * QUESTION_SECONDS);
    assert_eq!(network.deliveries().len(), 1);
    assert!((2..=5).contains(&network.in_transit("r", "c")));
}

#[test]
fn p94_a_lost_refusal_is_not_confirmed() {
    let mut network = routed();
    let changes = Settings::new().max_body(3);
    network.server("c").queues(leader::Request::SetQueue { name: queue("orders"), changes }).unwrap();
    network.send(&["1"]);
    network.is_lost = is_answer;
    network.send(&["too long"]);
    network.is_lost = |_| false;
    network.send(&["2"]);
    network.until_confirmed();
    assert_eq!(network.arrived(), ["1", "2"]);
    assert_eq!(network.dead_letters(), [DeadLetterReason::BodyTooLarge]);
}

#[test]
fn p90_a_message_at_a_router_expires_only_by_the_word_of_its_destination() {
    let mut network = routed();
    network.cut("c");
    network.submit("a", with(|options| options.time_to_reach_queue = Some(Duration::from_secs(5))));
    network.pass(3);
    network.cut("r");
    network.restart("a");
    network.pass(10);
    assert_eq!((network.unconfirmed(), network.dead_letters()), (1, Vec::new()));
    network.cut.clear();
    network.until_confirmed();
    assert_eq!((network.arrived(), network.dead_letters()), (Vec::new(), vec![DeadLetterReason::ReachQueueTimeout]));
}

#[test]
fn p90_a_message_at_a_router_stays_in_flight_when_its_machine_becomes_a_remote() {
    let mut network = routed();
    network.cut("c");
    network.submit("a", with(|options| options.time_to_reach_queue = Some(Duration::from_secs(5))));
    network.remote(RemoteRequest::Add { name: name("c"), address: "http://c".to_owned(), user: None });
    for word in [
        LinkEvent::Met { manager: manager(&key("c")) },
        LinkEvent::Attached(Attached::Recorded),
        LinkEvent::Answered { through: None, refused: Vec::new(), gap: None, waits: Some("full".to_owned()) },
        LinkEvent::Lost { problem: "closed".to_owned() },
    ] {
        network.advance(10);
        let (link, order) = network.server("a").orders.last().cloned().unwrap();
        assert!(matches!(order, LinkAction::Deliver(_)) || !matches!(word, LinkEvent::Answered { .. }), "{order:?}");
        network.server("a").step(Event::Remote { remote: name("c"), link, word });
    }
    network.pass(10);
    assert_eq!((network.in_transit("r", "c"), network.unconfirmed(), network.dead_letters()), (1, 1, Vec::new()));
}

#[test]
fn a_dead_letter_returns_however_long_a_router_keeps_it() {
    let mut network = routed();
    let mut message = with(|options| {
        (options.time_to_reach_queue, options.dead_letter_at_source) = (Some(Duration::from_secs(5)), true);
    });
    message.properties.time_to_be_received = Some(Duration::from_secs(5));
    network.submit("a", message);
    network.until_confirmed();
    network.cut("a");
    network.pass(20);
    assert_eq!(network.in_transit("r", "a"), 1);
    network.cut.clear();
    network.until("the letter has returned", |network| network.stored("a", &QueueName::dead_letter()) == 1);
    assert_eq!(network.dead_letters(), [DeadLetterReason::ReceiveTimeout]);
}

#[test]
fn p91_only_the_destination_can_confirm() {
    let mut network = routed();
    network.strand(&["1"]);
    let Letter { contents, delivery, .. } = network.deliveries().remove(0);
    let (Purpose::Delivery { reference, .. }, Some(delivery)) = (contents.purpose, delivery) else { panic!() };
    let through = Some(DeliveryPlace { leadership: delivery.leadership, sequence: delivery.bundles[0].last });
    let purpose = Purpose::Answer { reference, verdict: Verdict::Taken { through, refused: Vec::new(), waits: None } };
    for (source, signer, unconfirmed) in [("c", "r", 1), ("r", "r", 1), ("c", "c", 0)] {
        let answer = Letter {
            header: Header::new(name(source), name("a"), 0, Trace::default()),
            recipient: key("a"),
            signer: key(signer),
            contents: Contents { source: name(source), destination: manager(&key("a")), purpose: purpose.clone() },
            delivery: None,
        };
        network.hand_over("r", "a", answer);
        network.pass(1);
        assert_eq!(network.unconfirmed(), unconfirmed, "from {source}, signed by {signer}");
    }
}

#[test]
fn p91_an_envelope_counts_only_at_its_destination_and_in_the_name_of_its_signer() {
    let mut network = routed();
    network.server("hub").create("orders");
    network.is_lost = |_| true;
    network.send(&["1"]);
    network.is_lost = |_| false;
    let letter = network.deliveries().remove(0);
    let header = Header { destination: name("hub"), ..letter.header.clone() };
    network.hand_over("r", "hub", Letter { header, recipient: key("hub"), ..letter.clone() });
    network.hand_over("r", "c", Letter { signer: key("r"), ..letter.clone() });
    let header = Header { source: name("r"), ..letter.header.clone() };
    let contents = Contents { source: name("r"), ..letter.contents.clone() };
    network.hand_over("r", "c", Letter { header, contents, signer: key("r"), ..letter.clone() });
    assert_eq!((network.stored("hub", &queue("orders")), network.arrived()), (0, Vec::new()));
    network.hand_over("r", "c", letter);
    assert_eq!(network.arrived(), ["1"]);
}

#[test]
fn p91_what_a_removed_machine_has_left_at_a_router_is_not_delivered() {
    let mut network = routed();
    network.strand(&["1"]);
    network.change("hub", DirectoryChange::RemoveMachine(name("a"))).unwrap();
    network.cut.clear();
    network.pass(5);
    assert_eq!(network.in_transit("r", "c"), 0);
    network.hand_over("r", "c", network.deliveries().remove(0));
    assert!(network.arrived().is_empty());
}

#[test]
fn p91_a_message_has_the_permissions_of_its_sender_and_not_those_of_everyone_or_the_router() {
    let mut network = routed();
    let [ann, bob] = ["ann", "bob"].map(|user| add(network.server("a"), user));
    network.send(&["without users"]);
    ["ann", "bob"]
        .iter()
        .for_each(|user| grant(network.server("a"), Some("orders@c"), user, Rights::WRITE_MESSAGE, Rights::NONE));
    add(network.server("c"), "ann");
    for to in ["everyone", "ann", "@r", "ann@a", "@a", "machines"] {
        grant(network.server("c"), Some("orders"), to, Rights::WRITE_MESSAGE, Rights::NONE);
        for user in [ann, bob] {
            let send = leader::Request::Send { xid: None, producer: None, messages: vec![message("orders@c", to)] };
            network.server("a").get_as(user, Request::Queue(send)).unwrap();
        }
        network.until_confirmed();
        grant(network.server("c"), Some("orders"), to, Rights::NONE, Rights::WRITE_MESSAGE);
    }
    assert_eq!(network.arrived(), ["without users", "ann@a", "@a", "@a", "machines", "machines"]);
    let senders = network.each("c", queue("orders"), |message| {
        message.properties.extension.into_iter().find(|(header, _)| header == SENDER_HEADER).unwrap().1
    });
    assert_eq!(senders, ["@a", "ann@a", "ann@a", "bob@a", "ann@a", "bob@a"]);
    assert_eq!(network.dead_letters(), [DeadLetterReason::AccessDenied; 7]);
}

#[test]
fn p91_a_server_without_users_needs_grants_if_other_hosts_can_call_it() {
    let mut network = routed();
    ["a", "c"].iter().for_each(|host| network.listen(host, false));
    network.send(&["refused"]);
    network.until_confirmed();
    assert_eq!(network.dead_letters(), [DeadLetterReason::AccessDenied]);

    grant(network.server("c"), Some("orders"), "@a", Rights::WRITE_MESSAGE, Rights::NONE);
    network.server("a").create("acks");
    network.submit("a", with(|it| (it.acknowledge, it.acknowledge_to) = (Acknowledge::REACH, Some(queue("acks")))));
    network.until("the acknowledgment is back", |network| network.stored("a", &queue("acks")) == 1);
    assert_eq!(network.arrived(), ["x"]);
}

#[test]
fn p92_a_user_cannot_attach_in_the_place_of_a_machine() {
    let mut network = routed();
    let [eve, a] = ["eve", "a"].map(|user| add(network.server("c"), user));
    grant(network.server("c"), Some("orders"), "@a", Rights::WRITE_MESSAGE, Rights::NONE);
    let coordinator = CoordinatorId(manager(&key("a")));
    let coordinator_identity = Identity { coordinator, incarnation: Incarnation(9), epoch: 9 };
    let attach = Request::Remote(RemoteRequest::Attach { coordinator_identity, approach: Approach::Adopt, name: None });
    let refusal = network.server("c").get_as(eve, attach.clone()).unwrap_err();
    assert!(refusal.to_string().starts_with("eve may not act for a machine"), "{refusal}");
    network.send(&["1"]);
    assert_eq!(network.arrived(), ["1"]);
    assert_eq!(network.server("c").get_as(a, attach), Ok(Response::Attached(Attached::Recorded)));
}

#[test]
fn p91_a_message_waits_for_the_document_with_its_signing_key() {
    let mut network = routed();
    let changes = Settings::new().set("require", "signed").unwrap();
    network.server("c").queues(leader::Request::SetQueue { name: queue("orders"), changes }).unwrap();
    add(network.server("a"), "ann");
    network.send(&["unsigned"]);
    // The next document, which has the key, must wait for `PUBLISH_EVERY`.
    network.publish("a", "prices", Settings::new());
    let register = access::Request::AddSigningKey { user: UserName::new("ann").unwrap(), key: key("ann") };
    network.server("a").get(Request::Access(register)).unwrap();
    for signer in ["ann", "a stranger"] {
        let header = format!("1 {} 0 {} {} orders", key(signer).id(), "0".repeat(32), "A".repeat(86));
        let mut signed = message("orders@c", signer);
        signed.properties.extension.push((SIGNATURE_HEADER.to_owned(), header.into()));
        network
            .server("a")
            .queues(leader::Request::Send { xid: None, producer: None, messages: vec![signed] })
            .unwrap();
    }
    network.advance(50);
    assert!(network.deliveries().len() > 1 && network.directory("c").listing(&name("a")).unwrap().user_keys.is_empty());
    network.until_confirmed();
    assert_eq!(network.arrived(), ["ann"]);
    assert_eq!(network.dead_letters(), [DeadLetterReason::BadSignature; 2]);
}

#[test]
fn p87_only_a_router_passes_on_a_request_for_reports() {
    let mut network = routed();
    network.server("a").create("reports");
    network.submit("a", with(|options| options.trace_to = Some(queue("reports"))));
    network.until("all have reported", |network| network.stored("a", &queue("reports")) == 4);
    network.hand_over("hub", "r", network.deliveries().remove(0));
    network.pass(2);
    assert_eq!(network.stored("a", &queue("reports")), 4);
}

#[test]
fn p92_an_old_envelope_is_not_taken_after_its_leadership_is_forgotten() {
    let mut network = routed();
    for _ in 0..70 {
        network.restart("a");
        network.server("a").send(None, "orders@c", "x");
        network.until_confirmed();
    }
    network.deliveries().into_iter().for_each(|letter| network.hand_over("r", "c", letter));
    network.send(&["last"]);
    network.until_confirmed();
    assert_eq!(network.arrived().len(), 71);
    assert!(!network.view_of_c().is_stopped());
}

#[test]
fn p95_many_leaderships_arrive_once() {
    let mut network = routed();
    network.cut("a");
    let bodies = Vec::from_iter((0..70).map(|number| number.to_string()));
    for body in &bodies {
        network.restart("a");
        network.server("a").send(None, "orders@c", body);
    }
    network.is_lost = is_answer;
    network.cut.clear();
    network.pass(5);
    network.is_lost = |_| false;
    network.restart("a");
    network.until_confirmed();
    network.deliveries().into_iter().for_each(|letter| network.hand_over("r", "c", letter));
    assert_eq!(network.arrived(), bodies);
}

#[test]
fn p93_a_destination_that_has_lost_confirmed_messages_stops_delivery_until_it_is_adopted() {
    let mut network = routed();
    network.send(&["1"]);
    let backup = network.servers["c"].copy(Incarnation(2));
    network.send(&["2"]);
    network.until_confirmed();
    network.start("c", backup);
    network.change("c", DirectoryChange::Adopt).unwrap();
    network.send(&["3"]);
    network.pass(5);
    assert!(network.view_of_c().is_stopped());
    assert_eq!(network.arrived(), ["1"]);
    network.remote(RemoteRequest::Adopt { name: name("c") });
    network.until_confirmed();
    assert_eq!(network.arrived(), ["1", "3"]);
}

#[test]
fn p92_a_restored_source_delivers_only_after_it_is_adopted() {
    let mut network = routed();
    network.send(&["1"]);
    let backup = network.servers["a"].copy(Incarnation(2));
    network.send(&["2"]);
    network.start("a", backup);
    network.send(&["3"]);
    network.pass(5);
    assert_eq!(network.arrived(), ["1", "2"]);
    network.change("a", DirectoryChange::Adopt).unwrap();
    network.restart("a");
    network.until_confirmed();
    network.deliveries().into_iter().for_each(|letter| network.hand_over("r", "c", letter));
    network.send(&["4"]);
    network.until_confirmed();
    assert_eq!(network.arrived(), ["1", "2", "3", "4"]);
}

#[test]
fn p92_a_source_that_is_set_back_to_an_earlier_epoch_stops_until_its_remote_is_adopted() {
    let mut network = routed();
    let snapshot = network.servers["a"].copy(Incarnation(1));
    (0..3).for_each(|_| network.restart("a"));
    network.send(&["1"]);
    network.until_confirmed();
    network.start("a", snapshot);
    network.send(&["2"]);
    network.pass(5);
    assert!(network.view_of_c().is_stopped());
    network.remote(RemoteRequest::Adopt { name: name("c") });
    network.until_confirmed();
    assert_eq!(network.arrived(), ["1", "2"]);
}

#[test]
fn p93_the_adoption_of_a_source_does_not_hide_a_loss_at_its_destination() {
    let mut network = routed();
    let early = network.servers["c"].copy(Incarnation(2));
    network.send(&["1"]);
    network.until_confirmed();
    for (host, backup) in [("a", network.servers["a"].copy(Incarnation(2))), ("c", early)] {
        network.start(host, backup);
        network.change(host, DirectoryChange::Adopt).unwrap();
    }
    network.send(&["2"]);
    network.pass(5);
    assert!(network.view_of_c().is_stopped());
    assert!(network.arrived().is_empty());
}

#[test]
fn messages_for_a_removed_machine_reach_the_next_holder_of_its_name_only_if_it_is_adopted() {
    for source in ["hears of the removal", "sees only the last topology", "is restored"] {
        let mut network = Network::of(&["a", "c"]);
        network.cut("c");
        network.send(&["1"]);
        if source != "hears of the removal" {
            network.cut("a");
        }
        network.change("hub", DirectoryChange::RemoveMachine(name("c"))).unwrap();
        network.pass(1);
        network.servers.remove("c");
        network.cut.remove("c");
        network.join_as("c", "another c", "plant", "hub");
        network.server("c").create("orders");
        network.cut.clear();
        if source == "is restored" {
            network.start("a", network.servers["a"].copy(Incarnation(2)));
            network.change("a", DirectoryChange::Adopt).unwrap();
        }
        network.pass(QUESTION_SECONDS);
        assert!(network.arrived().is_empty() && network.view_of_c().is_stopped(), "if the source {source}");
        network.remote(RemoteRequest::Adopt { name: name("c") });
        network.until_confirmed();
        assert_eq!(network.arrived(), ["1"]);
    }
}

#[test]
fn two_routers_that_are_full_of_envelopes_for_each_other_do_not_wait_forever() {
    let mut network = Network::of(&["a", "r", "s", "c"]);
    for (machine, router) in [("a", "r"), ("c", "s")] {
        network.put_behind(machine, router);
        network.server(machine).create("orders");
        network.resize(router, |sizes| sizes.stored_bytes_max = 3_000);
    }
    for (from, router, other, to) in [("a", "r", "s", "c"), ("c", "s", "r", "a")] {
        network.cut(other);
        network.cut.remove(router);
        network.pass(3);
        (0..8).for_each(|_| network.submit(from, message(&format!("orders@{to}"), &"x".repeat(1_000))));
        assert_eq!(network.in_transit(router, to), 2);
    }
    network.cut.clear();
    network.pass(QUESTION_SECONDS);
    network.until_confirmed();
    assert_eq!(["a", "c"].map(|host| network.stored(host, &queue("orders"))), [8, 8]);
}

#[test]
fn a_full_destination_takes_the_rest_in_order_when_it_has_room() {
    let mut network = routed();
    let changes = Settings::new().quota_messages(2);
    network.server("c").queues(leader::Request::SetQueue { name: queue("orders"), changes }).unwrap();
    network.send(&["1", "2", "3", "4"]);
    assert_eq!(network.unconfirmed(), 2);
    assert!(network.view_of_c().queues[0].reason.as_ref().is_some_and(|reason| reason.contains("quota")));
    (0..2).for_each(|_| drop(network.server("c").receive(None, "orders")));
    network.until_confirmed();
    assert_eq!(network.arrived(), ["3", "4"]);
}

#[test]
fn r8_a_router_keeps_messages_for_a_neighbour_that_stays_down() {
    let mut network = Network::of(&["a", "r", "c"]);
    network.make_router("r");
    network.server("c").create("orders");
    network.cut("c");
    network.send(&["1"]);
    assert_eq!(network.in_transit("r", "c"), 0);
    network.pass(handfast_directory::limits::HAND_OVER_AFTER.as_secs() + 1);
    assert_eq!(network.in_transit("r", "c"), 1);
    network.cut.clear();
    network.until_confirmed();
    network.pass(5);
    assert_eq!(network.arrived(), ["1"]);
}

#[test]
fn an_envelope_is_dropped_at_the_limit_of_hops_and_its_source_is_told() {
    let mut network = routed();
    network.strand(&["1"]);
    let mut letter = network.deliveries().remove(0);
    letter.header.hops = HOPS_MAX - 1;
    network.hand_over("hub", "r", letter);
    network.pass(1);
    assert_eq!(network.in_transit("r", "c"), 1);
    assert!(network.view_of_c().line.events.iter().any(|(_, event)| event.contains("r has dropped an envelope")));
}

#[test]
fn a_large_body_passes_a_router_and_a_transaction_above_the_limit_becomes_dead_letters() {
    let mut network = routed();
    let large = |bytes| NewMessage { body: NewBody::Inline(vec![7; bytes].into()), ..message("orders@c", "") };
    network.resize("a", |sizes| sizes.body_bytes_max = 64 << 20);
    let send = leader::Request::Send { xid: None, producer: None, messages: vec![large((60 << 20) + 1)] };
    assert!(network.server("a").queues(send).unwrap_err().to_string().contains("at most 60 MiB"));
    let id = network.server("a").begin();
    for _ in 0..16 {
        let send =
            leader::Request::Send { xid: Some(local_branch(id)), producer: None, messages: vec![large(4 << 20)] };
        network.server("a").queues(send).unwrap();
    }
    network.server("a").coordinator(handfast_coordinator::Request::Commit { id, votes: Default::default() }).unwrap();
    network.submit("a", large(600_000));
    network.until_confirmed();
    assert_eq!(Vec::from_iter(network.peek("c", queue("orders")).iter().map(|it| it.body_length)), [600_000]);
    assert_eq!(network.dead_letters(), [DeadLetterReason::BodyTooLarge; 16]);
}

#[test]
fn a_transaction_that_the_destination_could_never_log_does_not_hold_up_its_queue() {
    let mut network = routed();
    let id = network.server("a").begin();
    for _ in 0..100 {
        let stage =
            leader::Request::StageBody { body: None, bytes: vec![7; INLINE_BODY_BYTES_MAX].into(), rejected: false };
        let Ok(leader::Response::Staged { body }) = network.server("a").queues(stage) else { panic!("not staged") };
        let messages = vec![NewMessage { body: NewBody::Staged(body), ..message("orders@c", "") }];
        let send = leader::Request::Send { xid: Some(local_branch(id)), producer: None, messages };
        network.server("a").queues(send).unwrap();
    }
    network.server("a").coordinator(handfast_coordinator::Request::Commit { id, votes: Default::default() }).unwrap();
    network.send(&["next"]);
    network.until_confirmed();
    assert_eq!(network.arrived(), ["next"]);
    assert_eq!(network.stored("a", &QueueName::dead_letter()), 100);
}

#[test]
fn acknowledgments_and_the_reports_of_a_traced_message_come_back() {
    let mut network = routed();
    ["acknowledgments", "reports"].iter().for_each(|name| network.server("a").create(name));
    add(network.server("a"), "ann");
    let traced = with(|options| {
        (options.acknowledge, options.acknowledge_to) = (Acknowledge::ALL, Some(queue("acknowledgments")));
        options.trace_to = Some(queue("reports"));
    });
    network.submit("a", traced);
    network.until_confirmed();
    assert_eq!(network.server("c").receive(None, "orders").as_deref(), Some("x"));
    network.until("both are back", |network| network.stored("a", &queue("acknowledgments")) == 2);
    let mut reports = network.each("a", queue("reports"), |message| message.properties.label);
    reports.sort_unstable();
    assert_eq!(reports, ["received at c", "received at r", "sent from a to r", "sent from r to c"]);
}

#[test]
fn a_test_of_a_machine_names_each_hop_and_what_a_delivery_would_meet() {
    let mut network = routed();
    let mut test = |name_of_queue| {
        let request = RemoteRequest::TestMachine { name: name("c"), queue: Some(queue(name_of_queue)) };
        let RemoteResponse::Tested(test) = network.remote(request) else { panic!("no result") };
        (Vec::from_iter(test.reports.into_iter().map(|(label, _)| label)), test.result.unwrap().1)
    };
    let (reports, obstacle) = test("orders");
    assert_eq!(reports, ["sent from a to r", "received at r", "sent from r to c", "received at c"]);
    assert_eq!(obstacle, None);
    assert!(test("missing").1.is_some());
}

#[test]
fn a_machine_does_not_leave_while_a_prepared_branch_sends_to_another() {
    let (mut network, xid) = (routed(), || "7:01:".parse::<Xid>().unwrap());
    for request in [
        leader::Request::Start { xid: xid(), timeout: Duration::ZERO },
        leader::Request::Send { xid: Some(xid()), producer: None, messages: vec![message("orders@c", "1")] },
        leader::Request::End { xid: xid() },
        leader::Request::Prepare { xid: xid() },
    ] {
        network.server("a").queues(request).unwrap();
    }
    let refused = network.change("a", DirectoryChange::Leave).unwrap_err();
    assert_eq!(refused, handfast_directory::Refused::MessagesWait(1));
    network.server("a").queues(leader::Request::Commit { xid: xid(), one_phase: false }).unwrap();
    network.until_confirmed();
    assert_eq!(network.arrived(), ["1"]);
}
