//! Users who try to get messages into a queue that requires signatures: with their own, stolen, dropped and unknown
//! keys, through another queue or a topic, and as dead letters (A52).
//!
//! Nothing is really signed. The simulation plays the part of the server that verifies, and says what it would find.

use handfast_access as access;
use handfast_checker::history::Fact;
use handfast_protocol::{EncodedKey, Nonce, SIGNATURE_HEADER, SignatureHeader};
use handfast_queue::leader::{self, NewMessage, SubscriptionChange};
use handfast_queue::{GroupId, SignatureCheck};
use handfast_state_machine::Request;
use handfast_test_requests::move_request;

use super::sends::message;
use super::topics::{change_of, filter};
use super::world::{Client, OPERATOR, USERS, World, name, set_queue, user};
use super::{EXPRESS, Workload};

/// It requires signatures.
const CONTRACTS: &str = "contracts";
const INBOX: &str = "inbox";

/// The operator purges these queues, and returns their dead letters.
pub const PURGED: [&str; 2] = [CONTRACTS, INBOX];

struct Signatures;

pub fn start(world: &mut World) -> Box<dyn Workload> {
    PURGED.iter().for_each(|queue| world.create(queue, &[]));
    world.ask(OPERATOR, set_queue(CONTRACTS, "require", "signed"));
    world.signed.push(CONTRACTS);
    world.shared.extend(PURGED);
    USERS.iter().for_each(|owner| add_key(world, owner));
    Box::new(Signatures)
}

fn key(number: usize) -> EncodedKey {
    EncodedKey::from_point(&[&[4][..], &[number as u8; 64]].concat()).expect("it has the length of a point")
}

fn add_key(world: &mut World, owner: &'static str) {
    let add = access::Request::AddSigningKey { user: user(owner), key: key(world.sends.keys.len()) };
    world.call(OPERATOR, Request::Access(add)).expect("the key is new");
    world.sends.keys.push(Some(owner));
}

fn drop_key(world: &mut World) {
    let number = world.draw(world.sends.keys.len());
    if let Some(owner) = world.sends.keys[number].take() {
        let drop = access::Request::DropSigningKey { user: user(owner), id: key(number).id() };
        world.call(OPERATOR, Request::Access(drop)).expect("the key is registered");
    }
}

/// Adds a signature, and what verifying it would find. The key after the last one is not registered.
pub fn sign(world: &mut World, by: Client, message: &mut NewMessage) {
    let (number, intact) = (world.draw(world.sends.keys.len() + 1), world.draw(6) > 0);
    let meant = if message.queue.as_str() == INBOX { CONTRACTS } else { message.queue.as_str() };
    let queue = world.pick(&[meant, meant, meant, INBOX]).to_owned();
    let (signed_at, nonce) = (world.now(), Nonce([0; 16]));
    let header = SignatureHeader { key: key(number).id(), signed_at, nonce, signature: [0; 64], queue };
    let (properties, owner) = (&mut message.properties, world.sends.keys.get(number).copied());
    properties.extension.push((SIGNATURE_HEADER.to_owned(), header.to_string().into()));
    let (sender, signer) = (by.user.map(str::to_owned), owner.flatten().map(str::to_owned));
    world.note(Fact::Signed { message: properties.label.clone(), sender, signer, queue: header.queue, intact });
    message.signature = match owner {
        None => SignatureCheck::Unverified,
        Some(_) if intact => SignatureCheck::Matches,
        // A reply is signed without its correlation id, which the leader sets after the verification.
        Some(_) if !std::mem::take(&mut properties.correlation_id).is_empty() => SignatureCheck::Matches,
        Some(_) => SignatureCheck::Mismatch,
    };
}

impl Workload for Signatures {
    fn step(&mut self, world: &mut World) {
        let (owner, to) = (world.pick(&USERS), world.pick(&[None, Some(CONTRACTS)]).map(name));
        // The dead letters of other workloads are only offered to the queue that has to refuse them.
        let may_return = |origin: &str| to.is_some() || PURGED.contains(&origin);
        let request = match world.draw(33) {
            0 => return add_key(world, owner),
            1 => return drop_key(world),
            2 => return world.pass(100),
            3 | 4 => {
                let (name, to) = (name(INBOX), name(CONTRACTS));
                move_request(name, to, None)
            }
            5..=7 => leader::Request::Purge { name: name(world.pick(&PURGED)), to_dead_letter: true, within: None },
            8 | 9 => {
                let groups = world.server.node.state().queue.groups().0;
                let groups = groups.filter(|(_, group)| may_return(group.queue.as_str())).map(|(id, _)| id);
                let groups: Vec<_> = groups.chain([GroupId::OTHERS]).collect();
                leader::Request::ReturnGroup { group: world.pick(&groups), to, part: Default::default() }
            }
            10 | 11 => {
                let mut letters = world.server.messages("dead-letter").into_iter();
                let last = letters.rfind(|it| it.dead_letter.iter().all(|letter| may_return(letter.queue.as_str())));
                leader::Request::ReturnDeadLetters { ids: last.map(|last| last.id).into_iter().collect(), to }
            }
            12 => change_of(CONTRACTS, SubscriptionChange::Add(filter(""))),
            _ => {
                let (sender, queue) = (world.connect_anybody(), world.destination(CONTRACTS));
                let features = world.pick(&[EXPRESS, 0, 0]);
                return world.send(sender, message(name(queue)), features);
            }
        };
        world.operate(request);
    }
}
