//! Sends the rows of one batch. Each becomes a message or a dead letter, or stays in the table (O4).

use handfast_client::{RefusalCode, RequestError, SendError, SendOptions, Transaction};
use handfast_protocol::{OUTBOX_ROW_HEADER, QueueName, shell_word};

use super::row::{Outgoing, Row};
use super::waiting::{Cause, Waiting, queues_of};
use crate::failure::Failure;

pub struct Sends<'a> {
    transaction: &'a mut Transaction,
    waiting: &'a mut Waiting,
    user: Option<&'a str>,
    /// Whether a message of this transaction counts towards a limit.
    has_sent: bool,
}

/// Why a send had no effect.
enum Refusal {
    Malformed(String),
    /// The limit may be that of a whole transaction.
    TooLarge(String),
    /// No message would enter the queue now.
    Queue(Cause, String),
}

enum Fate {
    Sent,
    Waits,
    /// The batch ends before this row.
    Deferred,
}

impl<'a> Sends<'a> {
    pub fn new(transaction: &'a mut Transaction, waiting: &'a mut Waiting, user: Option<&'a str>) -> Sends<'a> {
        Sends { transaction, waiting, user, has_sent: false }
    }

    /// Sends the rows that are not `done`, and marks those that can be deleted. Without `knows_zone`, a row with a
    /// time waits.
    pub async fn send(mut self, rows: &[Row], done: &mut [bool], knows_zone: bool) -> Result<(), Failure> {
        for mut group in groups(rows, done) {
            for index in group.extract_if(.., |index| !knows_zone && rows[*index].has_time()) {
                self.waiting.add_time(&rows[index].listed);
            }
            let Some(first) = group.first().map(|index| &rows[*index].listed) else { continue };
            if self.waiting.includes_queue(first) {
                continue;
            }
            let all: Vec<Outgoing> = group.iter().map(|index| rows[*index].outgoing()).collect();
            if all.len() > 1
                && all.iter().all(|it| it.fault.is_none())
                && self.request(&first.route, all).await?.is_ok()
            {
                group.iter().for_each(|index| done[*index] = true);
                continue;
            }
            for index in group {
                match self.send_alone(&rows[index]).await? {
                    Fate::Sent => done[index] = true,
                    Fate::Waits if self.waiting.includes_queue(first) => break,
                    Fate::Waits => {}
                    Fate::Deferred => return Ok(()),
                }
            }
        }
        Ok(())
    }

    async fn send_alone(&mut self, row: &Row) -> Result<Fate, Failure> {
        let (outgoing, route) = (row.outgoing(), &row.listed.route);
        let mut refusal = match outgoing.fault.clone() {
            Some(fault) => Refusal::Malformed(fault),
            None => match self.request(route, vec![outgoing.clone()]).await? {
                Ok(()) => return Ok(Fate::Sent),
                Err(Refusal::TooLarge(_)) if self.has_sent => return Ok(Fate::Deferred),
                Err(refusal) => refusal,
            },
        };
        if let Refusal::Malformed(why) | Refusal::TooLarge(why) = refusal {
            let mut sent = self.request(route, vec![outgoing.rejected(&why)]).await?;
            if let Err(Refusal::Malformed(_)) = sent {
                sent = self.request(route, vec![row.encoded(&why)]).await?;
            }
            let Err(last) = sent else { return Ok(Fate::Sent) };
            refusal = last;
        }
        match refusal {
            Refusal::Queue(cause, why) => self.waiting.add_queue(&row.listed, cause, &why),
            Refusal::Malformed(why) | Refusal::TooLarge(why) => self.waiting.add_row(&row.listed, &why),
        }
        Ok(Fate::Waits)
    }

    /// Sends messages, or one dead letter. After the outer error, the transaction can only roll back.
    async fn request(&mut self, route: &str, all: Vec<Outgoing>) -> Result<Result<(), Refusal>, Failure> {
        use RefusalCode::{
            AccessDenied, BadEncryption, BadSignature, Closed, NoSpace, QueueFull, QueueNotFound, TooMuch,
        };
        if let Err(invalid) = handfast_client::queue_list(route) {
            return Ok(Err(Refusal::Queue(Cause::Queue, invalid.to_string())));
        }
        let fault = all.first().and_then(|first| first.fault.clone());
        let times: Vec<_> = all.iter().map(|it| it.send_at).collect();
        let with_digest = |Outgoing { mut message, order_key, row, .. }| {
            message.properties.extension.extend(row.map(|row| (OUTBOX_ROW_HEADER.to_owned(), row.0.to_vec().into())));
            (message, order_key)
        };
        let (messages, keys) = all.into_iter().map(with_digest).unzip();
        let options = fault.iter().fold(SendOptions::new().each_key(keys).each_at(&times), SendOptions::rejected);
        let Err(error) = self.transaction.try_send_batch(route, messages, options).await else {
            self.has_sent |= fault.is_none();
            return Ok(Ok(()));
        };
        let text = error.to_string();
        Ok(Err(match error {
            SendError::Message { cause, .. } => Refusal::Malformed(cause.to_string()),
            SendError::TooLarge { .. } => Refusal::TooLarge(text),
            SendError::Request(RequestError::Refused(refused)) => match refused.code {
                RefusalCode::Invalid => Refusal::Malformed(text),
                RefusalCode::TooLarge => Refusal::TooLarge(text),
                QueueNotFound => Refusal::Queue(Cause::Queue, not_found(self.user, route, text)),
                NoSpace | QueueFull | TooMuch => Refusal::Queue(Cause::Full, text),
                AccessDenied | BadEncryption | BadSignature | Closed => Refusal::Queue(Cause::Queue, text),
                _ => return Err(Failure::Wait(text)),
            },
            _ => return Err(Failure::Wait(text)),
        }))
    }
}

/// To a user without any permission for a queue, the server says that it does not exist (S7).
fn not_found(user: Option<&str>, route: &str, text: String) -> String {
    let Some(user) = user else { return text };
    let queues = queues_of(route);
    let queue = if let [queue] = &queues[..] { queue.as_str() } else { "QUEUE" };
    format!(
        "user {user} lacks a permission (run: handfast queue grant {} {} WriteMessage), or else {text}",
        shell_word(queue),
        shell_word(user)
    )
}

/// Returns the indexes of the rows that can share a send. The rows of each queue stay in their order.
fn groups(rows: &[Row], done: &[bool]) -> Vec<Vec<usize>> {
    let mut groups: Vec<(&str, Vec<QueueName>, Vec<usize>)> = Vec::new();
    for (index, row) in rows.iter().enumerate().filter(|(index, _)| !done[*index]) {
        let route = row.listed.route.as_str();
        let same = groups.iter().rposition(|(other, ..)| *other == route).filter(|&same| {
            let mut later = groups[same + 1..].iter().flat_map(|(_, queues, _)| queues);
            !later.any(|queue| groups[same].1.contains(queue))
        });
        match same {
            Some(same) => groups[same].2.push(index),
            None => groups.push((route, queues_of(route), vec![index])),
        }
    }
    groups.into_iter().map(|(.., indexes)| indexes).collect()
}
