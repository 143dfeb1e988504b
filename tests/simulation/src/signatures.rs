//! Simulates users who try to get messages into a queue that requires signatures: with their own, stolen, dropped and
//! unknown keys, through another queue, and as dead letters. The power fails at any time. The checker judges the
//! history (A52).
//!
//! Nothing is really signed. The simulation plays the part of the server that verifies, and says what it would find.

use std::collections::BTreeSet;

use bytes::Bytes;
use handfast_access as access;
use handfast_checker::check_history;
use handfast_checker::history::{EventKind, Fact, History};
use handfast_protocol::{
    ConnectionId, EncodedKey, Nonce, Properties, QueueName, Rights, SIGNATURE_HEADER, Settings, SettingsInForce,
    SignatureHeader, Timestamp, UserId, UserName,
};
use handfast_queue::leader::{self, NewBody, NewMessage};
use handfast_queue::{GroupId, SignatureCheck};
use handfast_state_machine::{Event, Request};
use handfast_wal::disk::SplitMix64;

use crate::delivery::Violation;
use crate::member::Member;

const STEPS: u64 = 150;

/// It requires signatures.
const ORDERS: &str = "orders";
const INBOX: &str = "inbox";
const USERS: [&str; 2] = ["shop", "clerk"];

struct World {
    server: Member,
    now: Timestamp,
    random: SplitMix64,
    history: History,
    /// The owner of each key that was registered, unless it was dropped.
    keys: Vec<Option<&'static str>>,
    sent: u64,
    admitted: BTreeSet<String>,
}

/// Plays the run of this seed, and returns the number of messages that were admitted. An odd seed runs on a cluster.
pub fn play(seed: u64) -> Result<u64, Violation> {
    let now = Timestamp(1_000);
    let server = if seed.is_multiple_of(2) { Member::new(1, now) } else { Member::of_cluster(1, now, seed) };
    let (random, history) = (SplitMix64::new(seed), History::default());
    let mut world = World { server, now, random, history, keys: Vec::new(), sent: 0, admitted: BTreeSet::new() };
    world.set_up();
    (0..STEPS).for_each(|_| world.step());
    world.settle();
    let checked = world.server.node.check_invariants();
    checked.map_err(|broken| Violation { property: "invariant", fact: broken.to_string() })?;
    match check_history(&world.history).violations().find(|violation| violation.id == "A52") {
        Some(violation) => Err(Violation { property: "A52", fact: violation.what }),
        None => Ok(world.admitted.len() as u64),
    }
}

fn name(queue: &str) -> QueueName {
    QueueName::new(queue).expect("it is a name")
}

fn user(name: &str) -> UserName {
    UserName::new(name).expect("it is a name")
}

fn key(number: usize) -> EncodedKey {
    EncodedKey::from_point(&[&[4][..], &[number as u8; 64]].concat()).expect("it has the length of a point")
}

impl World {
    fn set_up(&mut self) {
        for queue in [ORDERS, INBOX] {
            let settings = SettingsInForce::default().into();
            self.administer(Request::Queue(leader::Request::CreateQueue { name: name(queue), settings }));
        }
        let changes = Settings::new().set("require", "signed").expect("it is a setting");
        self.administer(Request::Queue(leader::Request::SetQueue { name: name(ORDERS), changes }));
        for owner in USERS {
            let add =
                access::Request::Add { name: user(owner), kind: access::Kind::User, groups: Vec::new(), key: None };
            self.administer(Request::Access(add));
            for queue in [ORDERS, INBOX] {
                let (on, give, take) = (Some(name(queue)), Rights::WRITE_MESSAGE, Rights::NONE);
                self.administer(Request::Access(access::Request::Grant { on, to: user(owner), give, take }));
            }
            self.add_key(owner);
        }
    }

    fn step(&mut self) {
        let owner = self.pick(&USERS);
        let to = self.pick(&[None, Some(ORDERS)]).map(name);
        let request = match self.random.below(40) {
            0..=19 => return self.send(),
            20..=27 => return self.commit(),
            28 => return self.add_key(owner),
            29 => return self.drop_key(),
            30 => return self.crash(),
            31 | 32 => leader::Request::MoveQueue {
                name: name(INBOX),
                to: name(ORDERS),
                count: None,
                since: None,
                before: None,
            },
            33..=35 => leader::Request::Purge { name: name(self.pick(&[ORDERS, INBOX])), to_dead_letter: true },
            36 | 37 => {
                let groups = self.server.node.state().queue.groups().0.map(|(id, _)| id);
                let groups: Vec<_> = groups.chain([GroupId::OTHERS]).collect();
                leader::Request::ReturnGroup { group: self.pick(&groups), to }
            }
            _ => {
                let letters = self.server.messages(QueueName::dead_letter().as_str());
                leader::Request::ReturnDeadLetters { ids: letters.last().map(|last| last.id).into_iter().collect(), to }
            }
        };
        self.server.queues(self.now, request);
    }

    fn pick<T: Copy>(&mut self, choices: &[T]) -> T {
        choices[self.random.below(choices.len() as u64) as usize]
    }

    fn administer(&mut self, request: Request) {
        self.server.send_request(self.now, ConnectionId(1), request);
        self.settle();
    }

    fn add_key(&mut self, owner: &'static str) {
        self.administer(Request::Access(access::Request::AddSigningKey {
            user: user(owner),
            key: key(self.keys.len()),
        }));
        self.keys.push(Some(owner));
    }

    fn drop_key(&mut self) {
        let number = self.random.below(self.keys.len() as u64) as usize;
        if let Some(owner) = self.keys[number].take() {
            self.administer(Request::Access(access::Request::DropSigningKey {
                user: user(owner),
                id: key(number).id(),
            }));
        }
    }

    /// The label of a message is its name in the history.
    fn send(&mut self) {
        self.sent += 1;
        let sender = self.pick(&[Some(USERS[0]), Some(USERS[1]), None]);
        let mut properties = Properties { label: format!("message-{}", self.sent), ..Properties::default() };
        let signature =
            if self.random.below(6) == 0 { SignatureCheck::Unverified } else { self.sign(sender, &mut properties) };
        let messages = vec![NewMessage {
            queue: name(self.pick(&[ORDERS, ORDERS, INBOX])),
            properties,
            body: NewBody::Inline(Bytes::new()),
            deliver: None,
            order_key: None,
            options: None,
            may_reply: false,
            signature,
        }];
        let request = match self.random.below(3) {
            0 => leader::Request::SendExpress { messages },
            1 => leader::Request::SendPipelined { line: self.sent, messages },
            _ => leader::Request::Send { xid: None, producer: None, messages },
        };
        let id = sender.and_then(|sender| self.server.node.state().access.id_of(&user(sender)));
        let connection = ConnectionId(1 + self.sent);
        self.server.ask_as(id.unwrap_or(UserId::ADMINISTRATOR), self.now, connection, Request::Queue(request));
    }

    /// Adds a signature, and returns what verifying it would find. The key after the last one is not registered.
    fn sign(&mut self, sender: Option<&str>, properties: &mut Properties) -> SignatureCheck {
        let number = self.random.below(self.keys.len() as u64 + 1) as usize;
        let (queue, intact) = (self.pick(&[ORDERS, ORDERS, ORDERS, INBOX]).to_owned(), self.random.below(6) > 0);
        let (signed_at, nonce) = (self.now, Nonce([0; 16]));
        let header = SignatureHeader { key: key(number).id(), signed_at, nonce, signature: [0; 64], queue };
        properties.extension.push((SIGNATURE_HEADER.to_owned(), header.to_string().into()));
        let owner = self.keys.get(number).copied();
        let (sender, signer) = (sender.map(str::to_owned), owner.flatten().map(str::to_owned));
        self.record(Fact::Signed { message: properties.label.clone(), sender, signer, queue: header.queue, intact });
        match owner {
            None => SignatureCheck::Unverified,
            Some(_) if intact => SignatureCheck::Matches,
            Some(_) => SignatureCheck::Mismatch,
        }
    }

    fn crash(&mut self) {
        let (more, kept) = (self.random.below(3) as usize, self.random.below(8) as usize);
        self.server.crash(self.now, more, kept);
        self.observe();
    }

    fn commit(&mut self) {
        self.now.0 += 100;
        self.server.step(self.now, Event::Tick);
        self.server.commit(self.now);
        self.observe();
    }

    fn settle(&mut self) {
        while self.server.commit(self.now) {
            self.observe();
        }
    }

    fn record(&mut self, fact: Fact) {
        self.history.push(1_000 * self.now.0, "users", EventKind::Info(fact));
    }

    fn observe(&mut self) {
        for message in self.server.messages(ORDERS) {
            if self.admitted.insert(message.properties.label.clone()) {
                self.record(Fact::Admitted { message: message.properties.label, queue: ORDERS.to_owned() });
            }
        }
    }
}
