//! Tests of outgoing queues, whose messages are forwarded to a remote.

use std::time::Duration;

use bytes::Bytes;
use handfast_protocol::{Caller, ConnectionId, DeliveryPlace, MessageId, Properties, QueueName, RemoteName, RequestId};
use handfast_queue::leader::{
    Action, Event, Incoming, IncomingBundle, IncomingMessage, NewBody, Request, RequestRefused,
};
use handfast_queue::remote::{BundleRefused, Clear, Refusal, RemoteCommand, ReturnPath};
use handfast_queue::{Body, Command, Done, OutgoingMessage, QueueId, Refused, Work};
use uuid::Uuid;

use crate::leader::script::xid;
use crate::leader::world::World;

const QUEUE: QueueId = QueueId::outgoing(1);

impl World {
    /// Applies a command of the forwarder, for the first outgoing queue and the default priority:
    /// `add`, `remove`, `clear SEQUENCE`, `take-back` or `confirm SEQUENCE [BUNDLE REASON]`.
    pub fn forward(&mut self, words: &[&str]) -> Result<Done, Refused> {
        let (name, queue) = (RemoteName::new("berlin").unwrap(), QUEUE);
        let sequence = |word: &str| (1 << 33) + word.parse::<u64>().unwrap();
        let command = match *words {
            ["add"] => RemoteCommand::Add { name, address: "http://127.0.0.1:1811".to_owned(), user: None },
            ["remove"] => RemoteCommand::Remove { name },
            ["clear", end] => RemoteCommand::Clear { queue, clear: Clear::Open([sequence(end); 8]) },
            ["take-back"] => RemoteCommand::Clear { queue, clear: Clear::TakeBack },
            ["confirm", through, ref refused @ ..] => {
                let refusal = |pair: &[&str]| BundleRefused {
                    bundle: sequence(pair[0]),
                    refusal: Refusal { reason: pair[1].parse().unwrap(), text: "no".to_owned() },
                };
                let through = DeliveryPlace { leadership: Uuid::nil(), sequence: sequence(through) };
                RemoteCommand::Confirm {
                    queue,
                    priority_level: 4,
                    through,
                    refused: refused.chunks(2).map(refusal).collect(),
                }
            }
            _ => panic!("unknown: remote {}", words.join(" ")),
        };
        let result = self.apply_command(Command::Remote(command));
        self.manager.marks_moved(&self.state, queue, true);
        result
    }
}

fn commit(world: &mut World, ordinal: u64, hold: bool) {
    let send = OutgoingMessage {
        queue: QUEUE,
        id: MessageId { manager: Uuid::from_u128(7), ordinal },
        properties: Properties::default(),
        body: Body::Inline(Bytes::from_static(b"ship it")),
        sent_at: world.now,
        moved: None,
        more: None,
    };
    let work = Work { sends: vec![send], receives: Vec::new(), stage: None };
    world.apply_command(Command::Commit { xid: xid(&ordinal.to_string()), work, hold }).unwrap();
}

/// Returns the ordinals of the messages that can be forwarded now.
fn leaving(world: &World) -> Vec<u64> {
    let priority_level = 4;
    let departing = world.state.departing(&world.store, QUEUE, priority_level, 0, (10, 1 << 20)).unwrap();
    departing.messages.iter().map(|(_, message)| message.id.ordinal).collect()
}

#[test]
fn p43_a_held_send_keeps_those_behind_it() {
    let mut world = World::new();
    let berlin = RemoteName::new("berlin").unwrap();
    let name = QueueName::new("shipments@berlin").unwrap();
    for command in [
        RemoteCommand::Add { name: berlin, address: "http://127.0.0.1:1811".to_owned(), user: None },
        RemoteCommand::Open { queue: QUEUE, name, principal: String::new() },
    ] {
        world.apply_command(Command::Remote(command)).unwrap();
    }
    commit(&mut world, 1, false);
    commit(&mut world, 2, true);
    commit(&mut world, 3, false);
    let clear = Clear::Open([u64::MAX; 8]);
    world.apply_command(Command::Remote(RemoteCommand::Clear { queue: QUEUE, clear })).unwrap();
    assert_eq!(leaving(&world), [1]);
    world.apply_command(Command::Release { xid: xid("2") }).unwrap();
    assert_eq!(leaving(&world), [1, 2, 3]);
}

/// An outgoing queue was refused, and later ones have higher numbers.
#[test]
fn outgoing_queue_numbers_may_have_gaps() {
    let mut world = World::new();
    let mut open = |number, name: &str| {
        let (queue, name) = (QueueId::outgoing(number), QueueName::new(name).unwrap());
        world.apply_command(Command::Remote(RemoteCommand::Open { queue, name, principal: String::new() }))
    };
    assert!(open(1, "a@berlin").is_err());
    let add = RemoteCommand::Add { name: RemoteName::new("berlin").unwrap(), address: String::new(), user: None };
    world.apply_command(Command::Remote(add)).unwrap();
    let mut open = |number, name: &str| {
        let (queue, name) = (QueueId::outgoing(number), QueueName::new(name).unwrap());
        world.apply_command(Command::Remote(RemoteCommand::Open { queue, name, principal: String::new() }))
    };
    assert!(open(2, "b@berlin").is_ok() && open(2, "c@berlin").is_err() && open(1, "c@berlin").is_err());
    assert!(open(4, "c@berlin").is_ok());
}

/// The log would refuse such an entry.
#[test]
fn a_delivery_is_bounded() {
    let mut world = World::new();
    let message = |_| IncomingMessage {
        id: MessageId { manager: Uuid::from_u128(9), ordinal: 1 },
        properties: Properties::default(),
        body: NewBody::Inline(Bytes::from(vec![0; 65_536])),
        age: Duration::ZERO,
        deliver_in: None,
        due_date: None,
        order_key: None,
        options: None,
        class: None,
        since_commit: Duration::ZERO,
        path: ReturnPath::default(),
        addressee: None,
        topic: handfast_queue::topic::TopicRole::None,
        is_moved: false,
        orphan: Default::default(),
        too_large: 0,
        signature: Default::default(),
    };
    let incoming = Incoming {
        source: Uuid::from_u128(9),
        queue: QueueName::new("none").unwrap(),
        priority_level: 4,
        leadership: Uuid::from_u128(8),
        follows: None,
        written: None,
        bundles: vec![IncomingBundle { first: 0, last: 139, messages: (0..140).map(message).collect(), denied: None }],
    };
    let request = Request::TakeIn { incoming: Box::new(incoming), denied: None, source_name: None };
    let caller = Caller::administrator(RequestId(1), ConnectionId(1));
    let actions = world.step(Event::Request { caller, request });
    let refused = |response: &Result<_, RequestRefused>| matches!(response, Err(RequestRefused::SendTooLarge { .. }));
    assert!(matches!(&actions[..], [Action::Response { response, .. }] if refused(response)), "{actions:?}");
}
