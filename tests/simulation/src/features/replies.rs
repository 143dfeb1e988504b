//! A caller, and a responder in an XA branch. The response queues are closed and deleted at any time, and the caller's
//! connection breaks (A44).

use std::time::Duration;

use handfast_checker::history::{EventKind, Fact, Op};
use handfast_protocol::{Acknowledge, DeliveryOptions, MessageId, QueueName, RequestId, Settings, Xid};
use handfast_queue::leader::{self, NewReply, Received};
use handfast_state_machine::Request;
use handfast_test_requests::receive_request;

use super::sends::{keyed, message, number_of};
use super::world::{Client, OPERATOR, USERS, World, create_queue, delete_queue, name, set_queue};
use super::{EXPRESS, PARTIES, REPLIES, Workload};

pub const REQUESTS: &str = "requests";
/// An ordinary response queue that comes and goes.
const RESPONSES: &str = "responses";
/// The caller may not send to this queue.
pub const FORBIDDEN: &str = "payments";

/// The id of a request, and the number of its reply.
type Reply = (MessageId, usize);

/// The responder's progress with its transaction.
enum Phase {
    Idle,
    Received(Box<Received>),
    Replied(Reply),
    Prepared(Reply),
    Committing(Reply, RequestId),
}

struct Replies {
    caller: Client,
    /// The names of the caller's temporary queues are numbered from 1.
    temporaries: u128,
    responder: Client,
    xid: Xid,
    phase: Phase,
}

pub fn start(world: &mut World) -> Box<dyn Workload> {
    world.operate(create_queue(FORBIDDEN, &[]));
    world.create(REQUESTS, &[("max-attempts", "1000"), ("max-abandoned", "1000")]);
    world.create(RESPONSES, &[]);
    let (caller, responder, xid) = (world.connect(Some(USERS[0])), world.connect(None), world.new_xid());
    let mut replies = Replies { caller, temporaries: 0, responder, xid, phase: Phase::Idle };
    replies.create_temporary(world);
    Box::new(replies)
}

impl Replies {
    fn create_temporary(&mut self, world: &mut World) {
        self.temporaries += 1;
        let (name, changes) = (QueueName::temporary(self.temporaries), Settings::new());
        world.request(self.caller, Request::Queue(leader::Request::CreateTemporaryQueue { name, changes }));
    }

    fn request(&self, world: &mut World) {
        let queue = match world.draw(8) {
            0 => name(FORBIDDEN),
            1..=4 => name(world.destination(RESPONSES)),
            _ => QueueName::temporary(self.temporaries),
        };
        let (mut request, mut options) = (message(name(REQUESTS)), DeliveryOptions::default());
        if queue.looks_temporary() && world.draw(2) == 0 {
            (options.acknowledge, options.acknowledge_to) = (Acknowledge::ALL, Some(queue.clone()));
        }
        (request.properties.response_queue, request.options) = (Some(queue), options.boxed());
        let features = world.sometimes_express();
        world.send(self.caller, request, features);
    }

    fn respond(&mut self, world: &mut World) {
        self.phase = match std::mem::replace(&mut self.phase, Phase::Idle) {
            Phase::Idle => self.receive(world),
            Phase::Received(request) => self.reply(world, &request),
            Phase::Replied(reply) => match world.draw(8) {
                0 => self.roll_back(world, Some(reply)),
                1..=3 => self.start_commit(world, reply, true),
                _ => match world.ask(self.responder, leader::Request::Prepare { xid: self.xid.clone() }) {
                    Some(_) => Phase::Prepared(reply),
                    None => self.refused(world, reply),
                },
            },
            Phase::Prepared(reply) if world.draw(8) == 0 => self.roll_back(world, Some(reply)),
            Phase::Prepared(reply) => self.start_commit(world, reply, false),
            Phase::Committing(reply @ (_, number), commit) => {
                world.commit();
                match world.server.answer(commit) {
                    None => Phase::Committing(reply, commit),
                    Some(Err(_)) => self.refused(world, reply),
                    Some(Ok(_)) => {
                        // A topic makes no copy of a reply that it has dead-lettered.
                        let is_dead = world.sends.all[number].is_dead;
                        world.end_send(number, if is_dead { EventKind::Unknown } else { EventKind::Ok });
                        Phase::Idle
                    }
                }
            }
        };
    }

    fn receive(&mut self, world: &mut World) -> Phase {
        self.xid = world.new_xid();
        world.ask(self.responder, leader::Request::Start { xid: self.xid.clone(), timeout: Duration::from_hours(9) });
        let (xid, queue) = (Some(self.xid.clone()), name(REQUESTS));
        match world.ask(self.responder, receive_request(xid, queue, Duration::ZERO)) {
            Some(leader::Response::Received(request)) => {
                let (queue, message) = (REQUESTS.to_owned(), Some(keyed(&request.message.properties.label)));
                world.record("responder", EventKind::Ok(Op::Receive { transaction: None, queue, message }));
                Phase::Received(request)
            }
            _ => self.roll_back(world, None),
        }
    }

    /// In a run with parties, another connection may join the branch and reply.
    fn reply(&self, world: &mut World, request: &Received) -> Phase {
        let (id, xid, joins) = (request.message.id, self.xid.clone(), world.has(PARTIES) && world.draw(2) == 0);
        let (by, features) = if joins { (world.connect(None), REPLIES | PARTIES) } else { (self.responder, REPLIES) };
        if joins {
            world.ask(by, leader::Request::Join { xid: xid.clone() });
            world.ask(self.responder, leader::Request::End { xid: xid.clone() });
        }
        let mut message = message(request.message.properties.response_queue.clone().expect("each request has one"));
        message.properties.correlation_id = id.to_string().into();
        let asked = number_of(&request.message.properties).expect("each message has a number");
        let number = world.begin_send(by, &mut message, features | (world.sends.all[asked].features & EXPRESS), false);
        // The leader has to choose the queue.
        message.queue = name(REQUESTS);
        let reply = NewReply { xid: xid.clone(), request: (id, request.key), message, needs_mark: true };
        if world.ask(by, leader::Request::SendReply(Box::new(reply))).is_none() {
            world.note(Fact::ReplyRefused { request: id.to_string() });
        }
        world.ask(by, leader::Request::End { xid });
        Phase::Replied((id, number))
    }

    fn start_commit(&self, world: &mut World, reply: Reply, one_phase: bool) -> Phase {
        let commit = leader::Request::Commit { xid: self.xid.clone(), one_phase };
        Phase::Committing(reply, world.request(self.responder, Request::Queue(commit)))
    }

    fn roll_back(&self, world: &mut World, reply: Option<Reply>) -> Phase {
        world.ask(self.responder, leader::Request::Rollback { xid: self.xid.clone(), blame: None });
        reply.into_iter().for_each(|(_, number)| world.end_send(number, EventKind::Fail));
        Phase::Idle
    }

    /// An ordinary queue that is deleted after the reply rolls the transaction back once, as for any send.
    fn refused(&self, world: &mut World, reply @ (request, number): Reply) -> Phase {
        if world.sends.all[number].queue != name(RESPONSES) {
            world.note(Fact::ReplyRefused { request: request.to_string() });
        }
        self.roll_back(world, Some(reply))
    }

    fn disconnect_caller(&mut self, world: &mut World) {
        world.disconnect(self.caller);
        self.caller = world.connect(self.caller.user);
    }
}

impl Workload for Replies {
    fn step(&mut self, world: &mut World) {
        match world.draw(56) {
            0..=11 => self.request(world),
            12..=14 => self.create_temporary(world),
            15 | 16 => self.disconnect_caller(world),
            17 => _ = world.operate(delete_queue(QueueName::temporary(self.temporaries))),
            18 | 19 => _ = world.operate(delete_queue(name(RESPONSES))),
            20 | 21 => world.create(RESPONSES, &[]),
            22 => _ = world.operate(set_queue(RESPONSES, "closed", "sends")),
            23 => world.pass(1_000),
            _ => self.respond(world),
        }
    }

    fn restarted(&mut self, world: &mut World) {
        self.caller = world.connect(self.caller.user);
        let found = world.ask(OPERATOR, leader::Request::Recover { of: None, after: None, limit: 100 });
        let is_prepared = matches!(found, Some(leader::Response::Branches(xids)) if xids.contains(&self.xid));
        self.phase = match self.phase {
            Phase::Prepared(reply) | Phase::Committing(reply, _) if is_prepared => Phase::Prepared(reply),
            Phase::Replied((_, number)) | Phase::Prepared((_, number)) | Phase::Committing((_, number), _) => {
                world.end_send(number, EventKind::Unknown);
                Phase::Idle
            }
            Phase::Idle | Phase::Received(_) => Phase::Idle,
        };
    }

    fn finish(&mut self, world: &mut World) {
        self.disconnect_caller(world);
        while !matches!(self.phase, Phase::Idle) {
            self.respond(world);
        }
        world.settle();
        world.pass(1_000);
        world.settle();
        let state = &world.server.node.state().queue;
        let mut temporaries = world.observer.queues.keys().filter(|queue| queue.is_temporary());
        let left = temporaries.find_map(|queue| Some(state.queue(*queue)?.name.clone()));
        world.require(left.is_none(), "invariant", || format!("{left:?} outlasts its connection"));
    }
}
