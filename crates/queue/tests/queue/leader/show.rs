//! Formats commands, results and responses as single lines for the scenario files.

use handfast_protocol::{Filter, MessageId, QueueName, Xid};
use handfast_queue::command::RemovalFate;
use handfast_queue::leader::{Blocked, KeyView, Received, RequestRefused, Response, Stall};
use handfast_queue::state::DeadLetterGroup;
use handfast_queue::topic::{Recipients, SubscriptionId, TopicCommand};
use handfast_queue::{
    Blame, Body, Command, Done, ForeignCommand, GroupId, MessageKey, OutgoingMessage, QueueId, Refused, Work,
};

use crate::leader::world::World;

impl World {
    pub fn show_command(&self, command: &Command) -> String {
        match command {
            Command::CreateQueue { name, .. } => format!("CreateQueue {name}"),
            Command::CreateTemporaryQueue { name, .. } => format!("CreateTemporaryQueue {name}"),
            Command::SetQueue { queue, changes } => {
                let pairs: Vec<String> =
                    changes.changes().map(|(row, value)| format!("{}={value}", row.name)).collect();
                format!("SetQueue {} {}", self.queue(*queue), pairs.join(" "))
            }
            Command::DeleteQueue { queue, fate } => {
                format!("DeleteQueue {} {}", self.queue(*queue), self.show_fate(*fate))
            }
            Command::Sweep { queue: _, from, through, limit, locked, fate } => format!(
                "Sweep {}..={} limit {limit} locked {} {}",
                self.key(from),
                self.key(through),
                self.keys(locked),
                self.show_fate(*fate)
            ),
            Command::Expire { messages } => format!("Expire {}", self.keys(messages)),
            Command::Send { producer, sends } => {
                let producer = producer.as_ref().map(|p| format!(" by {} {}/{}", p.producer, p.epoch, p.sequence));
                format!("Send {}{}", self.sends(sends), producer.unwrap_or_default())
            }
            Command::StageBody { body, part, bytes } => {
                format!("StageBody {} part {part} ({} bytes)", ordinal(body.0), bytes.len())
            }
            Command::StageWork { stage, part, work } => {
                format!("StageWork {} part {part} {}", ordinal(stage.0), self.show_work(work))
            }
            Command::UndoSends { rows, .. } => format!("UndoSends rows {rows:?}"),
            Command::DiscardStaged { stage, ids } => format!("DiscardStaged {} sends {}", ordinal(stage.0), ids.len()),
            Command::Unstage { stages, bodies } => {
                let list = |ordinals: Vec<String>| format!("[{}]", ordinals.join(" "));
                let stages = list(stages.iter().map(|stage| ordinal(stage.0)).collect());
                let bodies = list(bodies.iter().map(|body| ordinal(body.0)).collect());
                format!("Unstage stages {stages} bodies {bodies}")
            }
            Command::Commit { xid, work, hold } => {
                format!("Commit {} {}{}", show_xid(xid), self.show_work(work), held(*hold))
            }
            Command::Prepare { xid, work } => {
                format!("Prepare {} without user {}", show_xid(xid), self.show_work(work))
            }
            Command::CommitPrepared { xid, hold } => format!("CommitPrepared {}{}", show_xid(xid), held(*hold)),
            Command::RollbackPrepared { xid } => format!("RollbackPrepared {}", show_xid(xid)),
            Command::Release { xid } => format!("Release {}", show_xid(xid)),
            Command::Return { messages, blame } => format!("Return {} {}", self.keys(messages), show_blame(blame)),
            Command::ReturnDelayed { messages, blame, delay } => {
                let blame = blame.as_ref().map_or_else(|| "uncounted".to_owned(), show_blame);
                format!("Return {} {blame}, {delay:?} later", self.keys(messages))
            }
            Command::Due { messages } => format!("Due {}", self.keys(messages)),
            Command::EndDelays { messages } => format!("EndDelays {}", self.keys(messages)),
            Command::ForgetSenders => "ForgetSenders".to_owned(),
            Command::AwaitSchema { message, .. } => format!("AwaitSchema {}", self.keys(&[*message])),
            Command::IndexKeys { .. } => "IndexKeys".to_owned(),
            Command::Unblock { message, .. } => format!("Unblock {}", self.keys(&[*message])),
            Command::SetAside { messages } => format!("SetAside {}", self.keys(messages)),
            Command::SendOnce { once, sends } => format!("SendOnce {} {}", once.id, self.sends(sends)),
            Command::ReturnDeadLetters { messages, to } => {
                let to = to.map_or_else(|| "its origin".to_owned(), |queue| self.queue(queue));
                format!("ReturnDeadLetters {} to {to}", self.keys(messages))
            }
            Command::Remote(command) => format!("{command:?}"),
            Command::Foreign(ForeignCommand::Prepare { xid, work, .. }) => {
                format!("Prepare {} {}", show_xid(xid), self.show_work(work))
            }
            Command::Foreign(ForeignCommand::Force { xid, outcome }) => format!("Force {} {outcome}", show_xid(xid)),
            Command::Foreign(ForeignCommand::Forget { xid }) => format!("Forget {}", show_xid(xid)),
            Command::Replay(command) => format!("{command:?}"),
            Command::By { command, .. } => self.show_command(command),
            Command::Topic(command) => self.show_topic_command(command),
        }
    }

    fn show_topic_command(&self, command: &TopicCommand) -> String {
        let show = |verb: &str, id: &SubscriptionId, filter: &Option<Filter>| {
            let filter = filter.as_ref().map(|filter| format!(" {filter}")).unwrap_or_default();
            format!("{verb} {} {}{filter}", self.queue(id.topic), self.queue(id.queue))
        };
        let names = |queues: &[QueueId]| queues.iter().map(|queue| self.queue(*queue)).collect::<Vec<_>>().join(" ");
        match command {
            TopicCommand::Subscribe { id, filter, .. } => show("Subscribe", id, filter),
            TopicCommand::Resubscribe { id, filter, .. } => show("Resubscribe", id, &Some(filter.clone())),
            TopicCommand::SetFilters { filters, .. } => format!("SetFilters {filters:?}"),
            TopicCommand::Unsubscribe { id, filter } => show("Unsubscribe", id, filter),
            TopicCommand::Distribute { messages, .. } if messages.len() > 8 => {
                format!("Distribute {}", self.keys(&messages.iter().map(|to| to.message).collect::<Vec<_>>()))
            }
            TopicCommand::Distribute { messages, .. } => {
                let show = |Recipients { message, accepting, refusing, .. }: &Recipients| {
                    let refused =
                        if refusing.is_empty() { String::new() } else { format!(" not [{}]", names(refusing)) };
                    format!("{} to [{}]{refused}", self.key(message), names(accepting))
                };
                format!("Distribute {}", messages.iter().map(show).collect::<Vec<_>>().join(", "))
            }
        }
    }

    pub fn show_result(&self, result: &Result<Done, Refused>) -> String {
        match result {
            Ok(Done::Created(queue)) => format!("Created {}", self.queue(*queue)),
            Ok(Done::Set) => "Set".to_owned(),
            Ok(Done::Deleting) => "Deleting".to_owned(),
            Ok(Done::Swept { removed, next }) => {
                format!("Swept {removed} next {}", next.map_or_else(|| "none".to_owned(), |key| self.key(&key)))
            }
            Ok(Done::Removed(keys)) => format!("Removed {}", self.keys(keys)),
            Ok(Done::Sent(keys)) => format!("Sent {}", self.keys(keys)),
            Ok(Done::Repeated(ids)) => format!("Repeated {}", show_ids(ids)),
            Ok(Done::Staged) => "Staged".to_owned(),
            Ok(Done::Committed(keys)) => format!("Committed {}", self.keys(keys)),
            Ok(Done::Prepared) => "Prepared".to_owned(),
            Ok(Done::RolledBack(keys)) => format!("RolledBack {}", self.keys(keys)),
            Ok(Done::Released(keys)) => format!("Released {}", self.keys(keys)),
            Ok(done @ (Done::Remote | Done::Arrived(_))) => format!("{done:?}"),
            Err(refused) => format!("refused: {refused}"),
        }
    }

    pub fn show_answer(&self, response: &Result<Response, RequestRefused>) -> String {
        match response {
            Ok(Response::Queues(queues)) => {
                queues.iter().map(|view| view.name.to_string()).collect::<Vec<_>>().join(" ")
            }
            Ok(Response::Queue(view)) => format!(
                "{} messages {} bytes {} locked {} in_doubt {} waiting {} exclusive {}{}",
                view.name,
                view.messages,
                view.bytes,
                view.locked,
                view.in_doubt,
                view.waiting_receives,
                view.exclusive_reader,
                if view.full { " full" } else { "" }
            ),
            Ok(Response::Sent { ids, repeated }) => {
                format!("Sent {}{}", show_ids(ids), if *repeated { " repeated" } else { "" })
            }
            Ok(Response::TemporaryQueue(name)) => name.to_string(),
            Ok(Response::Reached(None)) => "pending".to_owned(),
            Ok(Response::Reached(Some(settled))) => format!("{} {:?}", settled.class, settled.text),
            Ok(Response::Staged { body }) => format!("Staged {}", ordinal(body.0)),
            Ok(Response::Received(received)) => format!("Received {}", self.received(received)),
            Ok(Response::Peeked(page)) => {
                let page: Vec<String> = page.iter().map(|received| self.received(received)).collect();
                format!("Peeked [{}]", page.join(", "))
            }
            Ok(Response::Searched(key)) => format!("Searched through {}", self.key(key)),
            Ok(Response::ReceivedMany(batch)) => {
                let batch: Vec<String> = batch.iter().map(|received| self.received(received)).collect();
                format!("Received [{}]", batch.join(", "))
            }
            Ok(Response::Stalls(stalls)) => {
                let show = |Stall { report, .. }: &Stall| {
                    let ids: Vec<MessageId> = report.messages.iter().map(|(id, _)| *id).collect();
                    format!("{} {} {:?}", report.queue, show_ids(&ids), report.error)
                };
                format!("Stalls [{}]", stalls.iter().map(show).collect::<Vec<_>>().join(", "))
            }
            Ok(Response::Keys { keys, next }) => {
                let show = |key: &KeyView| {
                    let blocked = match &key.blocked {
                        None => String::new(),
                        Some(Blocked::Held(xid)) => format!(" held by {}", show_xid(xid)),
                        Some(Blocked::InDoubt(xid)) => format!(" in doubt with {}", show_xid(xid)),
                        Some(Blocked::Retry(at)) => format!(" retry in {:?}", at.since(self.now)),
                    };
                    format!("{} {}{blocked}", String::from_utf8_lossy(&key.key), key.messages)
                };
                format!("Keys [{}] next {next:?}", keys.iter().map(show).collect::<Vec<_>>().join(", "))
            }
            Ok(Response::Groups { groups, older }) => {
                let show = |(id, group, rests_in, _): &(GroupId, DeadLetterGroup, QueueName, _)| {
                    let place =
                        if group.rests_in == QueueId::DEAD_LETTER { String::new() } else { format!(" in {rests_in}") };
                    format!("{id} {} {} {:?} {}{place}", group.queue, group.reason, group.error, group.letters)
                };
                format!("Groups [{}] older {older}", groups.iter().map(show).collect::<Vec<_>>().join(", "))
            }
            Ok(Response::Forced { xid, outcome }) => format!("Forced {} {outcome}", show_xid(xid)),
            Ok(Response::BodyPart(bytes)) => format!("BodyPart of {} bytes", bytes.len()),
            Ok(Response::Committed(results)) => format!("Committed {results:?}"),
            Ok(Response::Branches(xids)) => {
                format!("Branches [{}]", xids.iter().map(show_xid).collect::<Vec<_>>().join(" "))
            }
            Ok(Response::NoMessage(None)) => "NoMessage".to_owned(),
            Ok(Response::NoMessage(Some(id))) => format!("NoMessage, {} is held up", show_ids(&[*id])),
            Ok(response) => format!("{response:?}"),
            Err(RequestRefused::BodyNotStaged { body }) => format!("refused: body {} is not staged", ordinal(body.0)),
            Err(refused) => format!("refused: {refused}"),
        }
    }

    fn received(&self, received: &Received) -> String {
        let message = &received.message;
        let acknowledged = String::from_utf8_lossy(&message.properties.correlation_id).parse::<MessageId>();
        let answered = acknowledged.as_ref().ok().map(|id| format!(" answers m{}", ordinal(id.ordinal)));
        let body = match received.apart {
            Some((body, length)) => format!("apart {} of {length} bytes", ordinal(body.0)),
            None if message.body.len() > 40 => format!("{} bytes", message.body.len()),
            None => format!("{:?}", String::from_utf8_lossy(&message.body)),
        };
        if let (Some(class), Ok(id)) = (received.class, acknowledged) {
            let body = if received.body_length > 0 { format!(" with {body}") } else { String::new() };
            return format!("{class} of m{}{body}", ordinal(id.ordinal));
        }
        let body = received.options.as_ref().and_then(|options| options.boundary).map_or(body.clone(), |it| {
            let word = |is_set, word| if is_set { word } else { "" };
            format!(
                "{body} in m{}{}{}",
                ordinal(it.transaction),
                word(it.is_first, " first"),
                word(it.is_last, " last")
            )
        });
        let count = |word: &str, count: u32| if count > 0 { format!(" {word} {count}") } else { String::new() };
        let dead = message.dead_letter.as_ref();
        let dead = dead.map(|dead| format!(" dead from {} by {} {:?}", dead.queue, dead.reason, dead.error));
        let held = received.held_by.as_ref().map(|xid| format!(" held by {}", show_xid(xid)));
        format!(
            "{} m{} {body}{}{}{}{}{}{}{}",
            self.key(&received.key),
            ordinal(message.id.ordinal),
            answered.unwrap_or_default(),
            received.topic.as_ref().map(|topic| format!(" of {topic}")).unwrap_or_default(),
            count("attempts", message.attempts),
            count("abandoned", message.abandoned),
            dead.unwrap_or_default(),
            held.unwrap_or_default(),
            if received.journaled.is_some() { " received" } else { "" }
        )
    }

    fn show_work(&self, work: &Work) -> String {
        let stage = work.stage.map(|stage| format!("stage {} ", ordinal(stage.0))).unwrap_or_default();
        format!("{stage}receives {} sends {}", self.keys(&work.receives), self.sends(&work.sends))
    }

    fn sends(&self, sends: &[OutgoingMessage]) -> String {
        let show = |send: &OutgoingMessage| {
            let apart = match &send.body {
                Body::Inline(_) => String::new(),
                Body::Apart { body, length } => format!(" apart {} of {length}", ordinal(body.0)),
            };
            let moved = send.moved.as_ref().map(|moved| {
                let way = moved.rejected.as_ref().map_or_else(String::new, |error| format!(" rejected {error:?}"));
                format!(" from {}{way}", self.key(&moved.from))
            });
            let moved = moved.unwrap_or_default();
            format!("{}:m{}{apart}{moved}", self.queue(send.queue), ordinal(send.id.ordinal))
        };
        if sends.len() > 8 {
            return format!("[{} .. {}: {}]", show(&sends[0]), show(&sends[sends.len() - 1]), sends.len());
        }
        format!("[{}]", sends.iter().map(show).collect::<Vec<_>>().join(" "))
    }

    fn keys(&self, keys: &[MessageKey]) -> String {
        if keys.len() > 8 {
            return format!("[{} .. {}: {}]", self.key(&keys[0]), self.key(&keys[keys.len() - 1]), keys.len());
        }
        format!("[{}]", keys.iter().map(|key| self.key(key)).collect::<Vec<_>>().join(" "))
    }

    fn key(&self, key: &MessageKey) -> String {
        let part = |value: u64, max: u64| if value == max { "max".to_owned() } else { value.to_string() };
        format!(
            "{}/{}.{}",
            self.queue(key.queue),
            part(key.priority_level.into(), u8::MAX.into()),
            part(key.sequence, u64::MAX)
        )
    }

    fn show_fate(&self, fate: RemovalFate) -> String {
        match fate {
            RemovalFate::Discard => "discard".to_owned(),
            RemovalFate::DeadLetter(reason) => format!("to dead letters: {reason}"),
            RemovalFate::MoveTo(queue) => format!("to {}", self.queue(queue)),
            RemovalFate::ReplayTo(queue) => format!("to {}, discarding sends", self.queue(queue)),
            RemovalFate::ReturnGroup { group, to } => {
                let to = to.map_or_else(|| "their queues".to_owned(), |queue| self.queue(queue));
                format!("group {group} to {to}")
            }
            RemovalFate::DiscardGroup(group) => format!("discard group {group}"),
        }
    }

    fn queue(&self, id: QueueId) -> String {
        self.state.queue(id).map_or_else(|| format!("#{}", id.0), |record| record.name.to_string())
    }
}

/// The counter of the first epoch, or epoch and counter. An ordinal that apply has made begins with a plus.
pub fn ordinal(ordinal: u64) -> String {
    if ordinal >> 63 == 1 {
        return format!("+{}", ordinal ^ 1 << 63);
    }
    let (epoch, counter) = (ordinal >> 40, ordinal & ((1 << 40) - 1));
    if epoch == 1 { counter.to_string() } else { format!("{epoch}:{counter}") }
}

fn show_ids(ids: &[MessageId]) -> String {
    let ids: Vec<String> = ids.iter().map(|id| format!("m{}", ordinal(id.ordinal))).collect();
    if ids.len() > 8 {
        return format!("[{} .. {}: {}]", ids[0], ids[ids.len() - 1], ids.len());
    }
    format!("[{}]", ids.join(" "))
}

/// Scripts use words as xids. The leader's internal xids end with an ordinal.
fn show_xid(xid: &Xid) -> String {
    match std::str::from_utf8(xid.gtrid.as_bytes()) {
        Ok(word) if xid.format_id == 1 => word.to_owned(),
        _ => {
            let gtrid = xid.gtrid.as_bytes();
            let last: [u8; 8] = gtrid[gtrid.len() - 8..].try_into().unwrap();
            format!("own-{}", ordinal(u64::from_be_bytes(last)))
        }
    }
}

fn show_blame(blame: &Blame) -> String {
    match blame {
        Blame::Message { error } => format!("failed: {error}"),
        Blame::Reject { error } => format!("rejected: {error}"),
        Blame::Vanished => "vanished".to_owned(),
        Blame::Unknown { error } | Blame::Outage { error } | Blame::Schema { error } | Blame::Conflict { error } => {
            format!("unknown: {error}")
        }
        Blame::Postponed { .. } => unreachable!("only its delay is logged"),
        Blame::Dropped => unreachable!("it is logged as unknown"),
    }
}

fn held(hold: bool) -> &'static str {
    if hold { " held" } else { "" }
}
