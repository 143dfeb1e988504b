//! The scenario language, with one command per line.
//!
//! `cN VERB ...` is a request on connection N; requests are numbered from 1. Options follow as `word value` pairs.
//! `apply [N|all]` applies commands and reports the results to the leader; `apply-quietly` applies all commands and
//! withholds the results until `tell`. `tx ...` acts as the coordinator in the same server, and `remote ...` as the
//! forwarder. Times are in milliseconds.

use std::collections::VecDeque;
use std::time::Duration;

use bytes::Bytes;
use handfast_protocol::{
    AbortCause, Bqual, Caller, ConnectionId, DeliveryOptions, Filter, Gtrid, MessageId, Outcome, Priority,
    ProducerName, ProducerSequence, Properties, QueueName, RequestId, RollbackReason, Selector, Settings, Timestamp,
    UserId, Xid,
};
use handfast_queue::leader::{
    Action, Batch, Deliver, Event, MoveTarget, NewBody, NewMessage, NewReply, Proposal, Request, Resolved, Space,
    SubscriptionChange, SubscriptionRequest,
};
use handfast_queue::{
    Blame, BodyId, Command, Done, GroupId, Load, MessageKey, QueueId, Refused, SettingsInForce, Work,
};

use crate::leader::world::{MANAGER_ID, World};

/// With one more digit, the name of a temporary queue. Scripts write `tmp.1`.
const TEMPORARY: &str = "tmp.0000000000000000000000000000000";

pub struct Script {
    world: World,
    requests: u64,
    deferred_results: VecDeque<(Proposal, Result<Done, Refused>)>,
    /// The work of branches that the coordinator ended.
    ended: Vec<(String, Work)>,
}

impl Script {
    pub fn new() -> Script {
        Script { world: World::new(), requests: 0, deferred_results: VecDeque::new(), ended: Vec::new() }
    }

    pub fn run(&mut self, line: &str, out: &mut Vec<String>) {
        let before = out.len();
        self.run_line(&line.replace("tmp.", TEMPORARY), out);
        out[before..].iter_mut().for_each(|line| *line = line.replace(TEMPORARY, "tmp."));
    }

    fn run_line(&mut self, line: &str, out: &mut Vec<String>) {
        let words: Vec<&str> = line.split_whitespace().collect();
        let number = |word: &str| word.parse::<u64>().unwrap_or_else(|_| panic!("{word:?} is no number: {line}"));
        let event = match words[..] {
            ["tick"] => Event::Tick,
            ["disconnect", connection] => Event::Disconnected { connection: connection_id(connection) },
            ["keepalive", connection] => Event::KeepAlive { connection: connection_id(connection) },
            ["advance", millis] => {
                self.world.now.0 += number(millis);
                return;
            }
            ["next-tick"] => {
                let next = self.world.manager.next_tick().map(|at| at.since(self.world.now).as_millis());
                return out.push(next.map_or_else(|| "never".to_owned(), |millis| format!("in {millis} ms")));
            }
            ["crash"] => {
                self.deferred_results.clear();
                return self.world.crash();
            }
            ["upgrade", level] => return self.world.restart_at(level.parse().unwrap()),
            ["journal-space", bytes] => return self.world.sizes.default_journals_bytes = number(bytes),
            ["lost", "now"] => {
                let now = self.world.now;
                return self.world.state.set_lost_span(Some((now, now.after(Duration::from_millis(1)))));
            }
            ["lost", "nothing"] => return self.world.state.set_lost_span(None),
            ["gauge", name] => {
                let gauge = self.world.manager.gauges().into_iter().find(|gauge| gauge.name == name).unwrap();
                return out.push(format!("{name}: {}", gauge.value));
            }
            ["upgrade"] => return self.world.restart_at(handfast_queue::limits::ORDER_LEVEL),
            ["level", level] => return self.world.state.set_level(level.parse().unwrap()),
            ["host", last] => return self.world.manager.set_address(Some([192, 0, 2, number(last) as u8].into())),
            ["space", space] => {
                let space = match space {
                    "tight" => Space::Tight,
                    "low" => Space::Low,
                    "exhausted" => Space::Exhausted,
                    _ => Space::Ample,
                };
                return self.world.manager.set_space(space);
            }
            ["idle"] => {
                return out.push(
                    self.world.manager.check_idle().map_or_else(|leak| leak.to_string(), |()| "idle".to_owned()),
                );
            }
            ["settle"] => {
                // Nothing follows it, so nothing is checked.
                let mut actions = Vec::new();
                self.world.manager.settle(&mut actions);
                return self.show(&actions, out);
            }
            ["apply"] => return self.apply(1, out),
            ["apply", "all"] => return self.apply(u64::MAX, out),
            ["apply", count] => return self.apply(number(count), out),
            ["apply-quietly"] => {
                while let Some(result) = self.world.apply() {
                    self.deferred_results.push_back(result);
                }
                return;
            }
            ["tell"] => return self.report_results(out),
            ["tx", ref rest @ ..] => return self.coordinate(rest, out),
            ["remote", ref rest @ ..] => {
                let result = self.world.forward(rest);
                out.push(format!("applied the forwarder's: {}", self.world.show_result(&result)));
                return self.report_results(out);
            }
            ["repeat", count, ref rest @ ..] => {
                (0..number(count)).for_each(|_| self.run_line(&rest.join(" "), out));
                return;
            }
            [connection, ref rest @ ..] => {
                self.requests += 1;
                let request = RequestId(self.requests);
                Event::Request {
                    caller: Caller::administrator(request, connection_id(connection)),
                    request: parse(rest),
                }
            }
            [] => return,
        };
        let actions = self.world.step(event);
        self.show(&actions, out);
    }

    fn apply(&mut self, count: u64, out: &mut Vec<String>) {
        for _ in 0..count {
            let Some((proposal, result)) = self.world.apply() else { return };
            self.deferred_results.push_back((proposal, result));
            self.report_results(out);
        }
    }

    fn report_results(&mut self, out: &mut Vec<String>) {
        while let Some((proposal, result)) = self.deferred_results.pop_front() {
            out.push(format!("applied {}: {}", proposal.0, self.world.show_result(&result)));
            let actions = self.world.step(Event::Applied { proposal, result });
            self.show(&actions, out);
        }
        let actions = self.world.catch_up();
        self.show(&actions, out);
    }

    /// Runs a command of the local coordinator on its branches.
    fn coordinate(&mut self, words: &[&str], out: &mut Vec<String>) {
        let now = self.world.now;
        let mut said = None;
        let actions = match *words {
            ["start", name, timeout] => {
                let deadline = now.after(millis(timeout));
                self.world.work(|manager, _, _, _| {
                    said = Some(format!("{:?}", manager.start(xid(name), UserId::ADMINISTRATOR, now, deadline)))
                })
            }
            ["end", name] => {
                let mut work = None;
                let actions = self
                    .world
                    .work(|manager, state, store, out| work = Some(manager.end(state, store, now, &xid(name), out)));
                match work.unwrap() {
                    Ok(work) => self.ended.push((name.to_owned(), work)),
                    Err(reason) => said = Some(format!("ended: {reason}")),
                }
                actions
            }
            ["commit" | "prepare" | "hold", name] => {
                let place = self.ended.iter().position(|(ended, _)| ended == name).expect("end comes first");
                let work = self.ended.remove(place).1;
                let command = match words[0] {
                    "prepare" => Command::Prepare { xid: xid(name), work },
                    verb => Command::Commit { xid: xid(name), work, hold: verb == "hold" },
                };
                let result = self.world.apply_command(command);
                said = Some(format!("applied its own: {}", self.world.show_result(&result)));
                let how = match result {
                    Ok(Done::Committed(places)) if words[0] != "hold" => Resolved::Committed(places),
                    Ok(Done::Committed(_)) => Resolved::Committed(Vec::new()),
                    Ok(_) => Resolved::Prepared,
                    Err(_) => Resolved::RolledBack,
                };
                self.world.work(|manager, state, store, out| {
                    manager.resolved(state, store, now, &xid(name), how, out).unwrap();
                })
            }
            ["rollback", name] => self.world.work(|manager, state, store, out| {
                let reason = RollbackReason::Operator;
                manager.rollback(state, store, now, &xid(name), reason, None, out).unwrap();
            }),
            ["commit-proposed", name] => self.world.work(|manager, state, store, out| {
                manager.commit_proposed(state, store, now, xid(name), out).unwrap();
            }),
            ["release", name] => {
                let result = self.world.apply_command(Command::Release { xid: xid(name) });
                said = Some(format!("applied its own: {}", self.world.show_result(&result)));
                let Ok(Done::Released(keys)) = result else { panic!("a release always succeeds") };
                self.world
                    .work(|manager, state, store, out| manager.released(state, store, now, &keys, None, out).unwrap())
            }
            _ => panic!("unknown: tx {}", words.join(" ")),
        };
        out.extend(said);
        self.show(&actions, out);
        if self.deferred_results.is_empty() {
            self.report_results(out);
        }
    }

    fn show(&self, actions: &[Action], out: &mut Vec<String>) {
        out.extend(actions.iter().map(|action| match action {
            Action::Propose { proposal, command } => {
                format!("propose {}: {}", proposal.0, self.world.show_command(command))
            }
            Action::Response { request, response } => {
                format!("answer {}: {}", request.0, self.world.show_answer(response))
            }
        }));
    }
}

#[expect(clippy::too_many_lines, reason = "one arm for each command")]
fn parse(words: &[&str]) -> Request {
    let option = |word: &str| words.iter().position(|found| *found == word).map(|place| words[place + 1]);
    let number = |word: &str| option(word).map(|value| value.parse::<u64>().unwrap());
    let flag = |word: &str| words.contains(&word);
    let wait = option("wait").map_or(Duration::ZERO, millis);
    let name = |place: usize| QueueName::to_read(words[place]).unwrap();
    match words[0] {
        "create" => {
            let small = |word| number(word).map(|count| u32::try_from(count).unwrap());
            let default = SettingsInForce::default();
            let max_attempts = small("attempts").unwrap_or(default.max_attempts);
            let max_abandoned = small("abandoned").unwrap_or(default.max_abandoned);
            let mut settings = SettingsInForce::allowing(max_attempts, max_abandoned);
            settings.topic = flag("topic");
            Request::CreateQueue { name: name(1), settings: settings.into() }
        }
        "set" => Request::SetQueue { name: name(1), changes: settings(&words[2..]) },
        "temporary" => Request::CreateTemporaryQueue { name: name(1), changes: settings(&words[2..]) },
        "room" => Request::ReserveCapacity { queue: name(1), load: Load::of(words[2].parse().unwrap()), wait },
        "delete" => Request::DeleteQueue { name: name(1), discard: flag("discard"), journal: flag("journal") },
        "purge" => Request::Purge { name: name(1), to_dead_letter: flag("to-dead-letter"), within: None },
        "list" => Request::ListQueues,
        "show" => Request::ShowQueue { name: name(1) },
        "send" => {
            let count = number("count").unwrap_or(1);
            let producer = option("producer").map(|name| ProducerSequence {
                producer: ProducerName::new(name).unwrap(),
                epoch: number("epoch").unwrap_or(1),
                sequence: number("sequence").unwrap_or(0),
                mark: number("mark").unwrap_or(0),
            });
            let messages = (0..count).map(|_| new_message(words)).collect();
            if let Some((id, xid)) = option("once").zip(option("in").map(xid)) {
                return Request::SendOnceIn { xid, id: ProducerName::new(id).unwrap(), messages };
            }
            if let Some(id) = option("once") {
                return Request::SendOnce {
                    id: ProducerName::new(id).unwrap(),
                    line: number("line").unwrap_or(0),
                    messages,
                };
            }
            if let Some(line) = number("line") {
                return Request::SendPipelined { line, messages };
            }
            Request::Send { xid: option("in").map(xid), producer, messages }
        }
        "stage" => {
            let body = option("body").map(|ordinal| BodyId(1 << 40 | ordinal.parse::<u64>().unwrap()));
            Request::StageBody { body, bytes: Bytes::from(vec![b'x'; words[1].parse().unwrap()]), rejected: false }
        }
        "await" => Request::AwaitReached { id: message_id(words[1]), wait },
        "producer" => Request::ShowProducer { producer: ProducerName::new(words[1]).unwrap() },
        "receive" => {
            Request::Receive { xid: option("in").map(xid), queue: name(1), wait, passes_failed: flag("passing") }
        }
        "peek" => Request::Peek {
            queue: name(1),
            after: None,
            selector: selector(words),
            limit: 10,
            body_bytes: 8,
            held: flag("held"),
        },
        "peek-next" => {
            let after =
                option("after").map(|place| place.split_once('.').unwrap()).map(|(level, sequence)| MessageKey {
                    queue: QueueId(0),
                    priority_level: level.parse().unwrap(),
                    sequence: sequence.parse().unwrap(),
                });
            Request::PeekNext { queue: name(1), after, held: flag("held"), wait, in_order: flag("in-order") }
        }
        "read" => {
            let body = BodyId(1 << 40 | words[1].parse::<u64>().unwrap());
            Request::ReadBody { body, part: words[2].parse().unwrap() }
        }
        "open" => Request::OpenExclusive { queue: name(1), wait },
        "close" => Request::CloseExclusive { queue: name(1) },
        "start" => {
            Request::Start { xid: xid(words[1]), timeout: option("timeout").map_or(Duration::from_secs(60), millis) }
        }
        "join" => Request::Join { xid: xid(words[1]) },
        "end" => Request::End { xid: xid(words[1]) },
        "prepare" => Request::Prepare { xid: xid(words[1]) },
        "commit" => Request::Commit { xid: xid(words[1]), one_phase: flag("one-phase") },
        "rollback" => {
            let failed = option("failed").map(|error| Blame::Message { error: error.to_owned() });
            let rejected = option("rejected").map(|error| Blame::Reject { error: error.to_owned() });
            let unknown = option("unknown").map(|error| Blame::Unknown { error: error.to_owned() });
            let outage = option("outage").map(|error| Blame::Outage { error: error.to_owned() });
            let postponed = option("after")
                .map(|delay| Blame::Postponed { delay: handfast_protocol::parse_duration(delay).unwrap() });
            Request::Rollback { xid: xid(words[1]), blame: failed.or(rejected).or(unknown).or(outage).or(postponed) }
        }
        "recover" => Request::Recover { of: None, after: option("after").map(xid), limit: 2 },
        "forget" => Request::Forget { xid: xid(words[1]) },
        "dead-letter" => Request::ShowDeadLetter { id: message_id(words[1]) },
        "return" => Request::ReturnDeadLetters {
            ids: words[1..].iter().take_while(|word| word.starts_with('m')).map(|word| message_id(word)).collect(),
            to: option("to").map(|name| QueueName::new(name).unwrap()),
        },
        _ => parse_place_or_group(words),
    }
}

/// Parses message moves, batches, requests by position or key, and requests about dead-letter groups.
fn parse_place_or_group(words: &[&str]) -> Request {
    let option = |word: &str| words.iter().position(|found| *found == word).map(|place| words[place + 1]);
    let number = |word: &str| option(word).map(|value| value.parse::<u64>().unwrap());
    let name = |place: usize| QueueName::to_read(words[place]).unwrap();
    match words[0] {
        "move" => {
            let time = |word| number(word).map(Timestamp);
            let (count, since, before) = (number("count"), time("since"), time("before"));
            let discard_sends = words.contains(&"discard-sends");
            let (name, to) = (name(1), name(2));
            Request::MoveQueue { name, to, count, since, before, received_by: None, discard_sends, within: None }
        }
        "pass" => {
            // pass MESSAGE QUEUE/BAND.SEQUENCE in XID to QUEUE | rejected ERROR
            let from = message_key(words[2]);
            let way = match option("to") {
                Some(queue) => MoveTarget::To(QueueName::new(queue).unwrap()),
                None => MoveTarget::Rejected(option("rejected").unwrap().to_owned()),
            };
            Request::MoveReceived { xid: xid(option("in").unwrap()), id: message_id(words[1]), from, way }
        }
        "reply" => {
            // reply MESSAGE BODY at QUEUE/BAND.SEQUENCE in XID [guarded]
            let (xid, request) =
                (xid(option("in").unwrap()), (message_id(words[1]), message_key(option("at").unwrap())));
            let (message, needs_mark) = (new_message(words), words.contains(&"guarded"));
            Request::SendReply(Box::new(NewReply { xid, request, message, needs_mark }))
        }
        "receive-at" => {
            let (priority_level, sequence) = words[2].split_once('.').unwrap();
            let place = (priority_level.parse().unwrap(), sequence.parse().unwrap());
            Request::ReceiveAt { xid: xid(option("in").unwrap()), queue: name(1), place }
        }
        "receive-many" => {
            // receive-many QUEUE MAX in XID [wait MS] [key KEY] [bytes N] [where SELECTOR...]
            let order_key = option("key").map(|key| Bytes::copy_from_slice(key.as_bytes()));
            let bytes_max = number("bytes").map_or(usize::MAX, |bytes| bytes as usize);
            let batch = Batch {
                max: words[2].parse().unwrap(),
                bytes_max,
                order_key,
                selector: selector(words),
                passes_failed: words.contains(&"passing"),
                ids_per_message: 0,
            };
            let wait = option("wait").map_or(Duration::ZERO, millis);
            Request::ReceiveMany { xid: xid(option("in").unwrap()), queue: name(1), wait, batch }
        }
        "keys" => {
            let (blocked, limit) = (words.contains(&"blocked"), number("limit").unwrap_or(10) as usize);
            Request::ListKeys { queue: name(1), blocked, after: number("after"), limit }
        }
        "peek-back" => {
            let (priority_level, sequence) = words[2].split_once('.').unwrap();
            let before = (priority_level.parse().unwrap(), sequence.parse().unwrap());
            let (queue, limit) = (name(1), number("limit").unwrap() as usize);
            Request::PeekBack { queue, before, limit, body_bytes: 8, held: false }
        }
        "cancel" => Request::Cancel { xid: xid(option("in").unwrap()), queue: name(1), id: message_id(words[2]) },
        "stop" => Request::StopWaiting { request: RequestId(words[1].parse().unwrap()) },
        "resolve" => {
            // resolve XID commit|rollback|forget [force]
            let outcome = if words[2] == "commit" { Outcome::Committed } else { Outcome::RolledBack };
            let outcome = (words[2] != "forget").then_some(outcome);
            Request::Resolve { xid: xid(words[1]), outcome, force: words.contains(&"force") }
        }
        "abort" => {
            let blame = option("rejected").map(|error| Blame::Reject { error: error.to_owned() });
            Request::Abort {
                xid: xid(words[1]),
                cause: AbortCause { reason: "it said so".to_owned(), blame, is_outage: false },
            }
        }
        "stalls" => Request::ListStalls { queue: None },
        "retry-now" => Request::RetryNow { queue: name(1) },
        "reject-stalled" => {
            Request::RejectStalled { queue: name(1), ids: [message_id(words[2])].into(), on_return: true }
        }
        "groups" => Request::ListGroups,
        "return-group" => Request::ReturnGroup {
            group: GroupId::of_text(words[1]).unwrap(),
            to: option("to").map(|name| QueueName::new(name).unwrap()),
            part: Default::default(),
        },
        "discard-group" => {
            Request::DiscardGroup { group: GroupId::of_text(words[1]).unwrap(), part: Default::default() }
        }
        "subscribe" | "resubscribe" | "unsubscribe" => {
            // subscribe TOPIC QUEUE [CONDITION...]
            let filter = || Filter::new(&words[3..]).unwrap();
            let change = match words {
                [.., "on-demand"] => SubscriptionChange::OnDemand,
                ["subscribe", ..] => SubscriptionChange::Add(filter()),
                ["resubscribe", ..] => SubscriptionChange::Replace(filter()),
                [_, _, _] => SubscriptionChange::End,
                _ => SubscriptionChange::Remove(filter()),
            };
            Request::Subscription(Box::new(SubscriptionRequest { topic: name(1), queue: name(2), change }))
        }
        verb => panic!("unknown request: {verb}"),
    }
}

/// `send QUEUE BODY [size N] [body N] [priority N] [ttbr MS] [drop yes] [after MS] [key KEY] [correlation ID]
/// [acknowledge EVENTS] [acknowledge-to QUEUE] [ttrq MS] [journal] [awaited] [respond-to QUEUE] [label TEXT]
/// [header NAME] [acknowledge-body] [boundary]`
fn new_message(words: &[&str]) -> NewMessage {
    let option = |word: &str| words.iter().position(|found| *found == word).map(|place| words[place + 1]);
    let body = match (option("size"), option("body")) {
        (Some(size), _) => NewBody::Inline(Bytes::from(vec![b'x'; size.parse().unwrap()])),
        (None, Some(body)) => NewBody::Staged(BodyId(1 << 40 | body.parse::<u64>().unwrap())),
        (None, None) => NewBody::Inline(Bytes::copy_from_slice(words[2].as_bytes())),
    };
    let properties = Properties {
        priority: option("priority")
            .map_or_else(Priority::default, |value| Priority::new(value.parse().unwrap()).unwrap()),
        time_to_be_received: option("ttbr").map(millis),
        correlation_id: option("correlation").map(|id| Bytes::copy_from_slice(id.as_bytes())).unwrap_or_default(),
        label: option("label").map(Into::into).unwrap_or_default(),
        drop_expired: words.contains(&"drop"),
        extension: option("header").map(|name| (name.to_owned(), Bytes::new())).into_iter().collect(),
        response_queue: option("respond-to").map(|name| QueueName::new(name).unwrap()),
    };
    let mut options = DeliveryOptions::default();
    options.acknowledge = option("acknowledge").map(|events| events.parse().unwrap()).unwrap_or_default();
    options.acknowledge_to = option("acknowledge-to").map(|name| QueueName::new(name).unwrap());
    options.time_to_reach_queue = option("ttrq").map(millis);
    (options.journal, options.await_reached) = (words.contains(&"journal"), words.contains(&"awaited"));
    options.acknowledge_body = words.contains(&"acknowledge-body");
    options.boundary = words.contains(&"boundary").then(Default::default);
    let deliver = option("after").map(|duration| Deliver::After(millis(duration)));
    NewMessage {
        queue: QueueName::new(words[1]).unwrap(),
        properties,
        body,
        deliver,
        order_key: option("key").map(str::to_owned),
        options: options.boxed(),
        may_reply: false,
        signature: Default::default(),
        reserved_id: None,
        send_row: None,
    }
}

fn selector(words: &[&str]) -> Option<Selector> {
    words.iter().position(|word| *word == "where").map(|at| words[at + 1..].join(" ").parse().unwrap())
}

fn settings(pairs: &[&str]) -> Settings {
    let set = |settings: Settings, pair: &&str| {
        let (name, text) = pair.split_once('=').unwrap();
        settings.set(name, text).unwrap()
    };
    pairs.iter().fold(Settings::new(), set)
}

/// Parses `QUEUE-ID/BAND.SEQUENCE`.
fn message_key(word: &str) -> MessageKey {
    let (queue, place) = word.split_once('/').unwrap();
    let (priority_level, sequence) = place.split_once('.').unwrap();
    MessageKey {
        queue: QueueId(queue.parse().unwrap()),
        priority_level: priority_level.parse().unwrap(),
        sequence: sequence.parse().unwrap(),
    }
}

fn millis(word: &str) -> Duration {
    Duration::from_millis(word.parse().unwrap())
}

fn message_id(word: &str) -> MessageId {
    let counter: u64 = word.trim_start_matches('m').parse().unwrap();
    MessageId { manager: MANAGER_ID, ordinal: 1 << 40 | counter }
}

fn connection_id(word: &str) -> ConnectionId {
    ConnectionId(word.trim_start_matches('c').parse().unwrap_or_else(|_| panic!("unknown: {word}")))
}

pub fn xid(word: &str) -> Xid {
    let gtrid = Gtrid::new(Bytes::copy_from_slice(word.as_bytes())).unwrap();
    Xid { format_id: 1, gtrid, bqual: Bqual::new(Bytes::new()).unwrap() }
}
