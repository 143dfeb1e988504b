//! `handfast dead-letter`: lists, returns and discards dead letters.

use std::collections::BTreeSet;
use std::convert::Infallible;

use handfast_admin::prelude::*;
use handfast_admin::{DeadLetterGroup, GroupPart, QueueMoved};
use handfast_client::{Handfast, PeekedMessage, Received};
use handfast_json::{DeadLetterGroupRecord, DeadLettersDiscarded, DeadLettersReturned, MessageRecord};
use handfast_protocol::{MessageId, QueueName};

use super::messages::MessagePrinter;
use super::output::{counted, print_done, print_list, print_one};
use super::peek::{Bodies, Pages, whole};
use super::progress::Progress;
use super::queue::queue_name;
use super::{CommandError, Ended, Options, OutputFormat, terminal};

/// The default dead-letter queue (P27).
const DEAD_LETTERS: &str = "dead-letter";

const RETURNED_AT_ONCE: usize = 100;

#[derive(Debug, clap::Subcommand)]
#[command(after_help = "\
Examples:
  handfast dead-letter list --queue orders
  handfast dead-letter show ID --output json
  handfast dead-letter return ID
  handfast dead-letter discard ID
  handfast dead-letter groups
  handfast dead-letter return --group 7c1e0a92b3
  handfast dead-letter return --all --queue orders --to orders-again")]
pub enum Action {
    /// List dead letters, oldest first
    List {
        /// Only list dead letters from this source queue
        #[arg(long, value_name = "QUEUE", value_parser = queue_name)]
        queue: Option<QueueName>,
        /// Dead-letter queue to read, as configured by a queue's --dead-letter setting
        #[arg(long, value_name = "QUEUE", value_parser = queue_name, default_value = DEAD_LETTERS)]
        r#in: QueueName,
    },
    /// Count dead letters by source queue, reason and error text, ignoring numbers in the text
    Groups,
    /// Show a dead letter, including its body
    Show {
        /// Message ID of the dead letter, or the id of its outbox row
        #[arg(value_parser = letter_id)]
        id: MessageId,
    },
    /// Return dead letters to their source queues
    ///
    /// A returned message takes its old position, ahead of later messages. With --to, it joins the end of that queue.
    Return {
        /// IDs of the dead letters or of their outbox rows; they are returned atomically
        #[arg(required_unless_present_any = ["all", "group"], value_name = "ID", value_parser = letter_id)]
        ids: Vec<MessageId>,
        /// Send the dead letters to this queue instead of their source queues
        #[arg(long, value_name = "QUEUE", value_parser = queue_name)]
        to: Option<QueueName>,
        /// Return all dead letters, 100 per transaction
        #[arg(long, conflicts_with = "ids")]
        all: bool,
        /// Return the dead letters of this group, as listed by `handfast dead-letter groups`
        #[arg(long, value_name = "GROUP", conflicts_with_all = ["ids", "all"])]
        group: Option<String>,
        /// With --all, only return dead letters from this source queue
        #[arg(long, value_name = "QUEUE", value_parser = queue_name, requires = "all")]
        queue: Option<QueueName>,
        /// With --all, the dead-letter queue to read
        #[arg(long, value_name = "QUEUE", value_parser = queue_name, requires = "all", default_value = DEAD_LETTERS)]
        r#in: QueueName,
    },
    /// Permanently delete one dead letter, or a group
    Discard {
        /// Message ID of the dead letter, or the id of its outbox row
        #[arg(required_unless_present = "group", conflicts_with = "group", value_parser = letter_id)]
        id: Option<MessageId>,
        /// Group to delete, as listed by `handfast dead-letter groups`
        #[arg(long, value_name = "GROUP")]
        group: Option<String>,
        /// Delete the group without asking
        #[arg(long, conflicts_with = "id")]
        yes: bool,
    },
}

fn letter_id(text: &str) -> Result<MessageId, Infallible> {
    Ok(MessageId::of_dead_letter(text))
}

impl Action {
    pub async fn run(self, options: &Options) -> Result<Ended, CommandError> {
        let (handfast, output) = (options.connect().await?, options.output);
        match self {
            Action::List { queue, r#in } => {
                list(output, DeadLetterPages::new(&handfast, r#in.as_str(), queue.as_ref())).await?;
            }
            Action::Show { id } => {
                print_one(output, &MessageRecord::from(&handfast.dead_letter(id).await?))?;
            }
            Action::Groups => groups(&handfast, output).await?,
            Action::Discard { id: Some(id), .. } => {
                handfast.remove_dead_letter(id).await?;
                let which = if id.is_of_row() { String::new() } else { format!(" {id}") };
                print_done(output, &DeadLettersDiscarded { discarded: 1 }, &format!("dead letter{which} discarded"))?;
            }
            Action::Discard { group, yes, .. } => {
                let group = group.unwrap_or_default();
                let found = handfast.dead_letter_groups().await?.groups.into_iter().find(|found| found.group == group);
                let shown = found.as_ref().filter(|_| !yes);
                if let Some(DeadLetterGroup { messages, .. }) = shown {
                    let question = format!("Permanently delete {} of group {group}?", dead_letters(*messages));
                    if !terminal::confirm(&question, "--yes")? {
                        return Err(CommandError::NotConfirmed);
                    }
                }
                let part = GroupPart { within: shown.map(|shown| shown.extent.as_str()), beyond: None };
                let ended = handfast.discard_dead_letter_group(&group, part).await?;
                let sentence = format!("{} discarded{}", dead_letters(ended.moved), remaining_note(ended));
                print_done(output, &DeadLettersDiscarded { discarded: ended.moved }, &sentence)?;
            }
            Action::Return { group: Some(group), to, .. } => {
                let to = to.as_ref().map(QueueName::as_str);
                let ended = handfast.return_dead_letter_group(&group, GroupPart::default(), to).await?;
                let sentence = format!("{} returned{}", dead_letters(ended.moved), remaining_note(ended));
                print_done(output, &DeadLettersReturned { returned: ended.moved }, &sentence)?;
            }
            Action::Return { mut ids, to, all, queue, r#in, group: None } => {
                let to = to.as_ref().map(QueueName::as_str);
                let returned = if all {
                    return_all(DeadLetterPages::new(&handfast, r#in.as_str(), queue.as_ref()), to).await?
                } else {
                    // An id that is given twice counts once.
                    let mut named = BTreeSet::new();
                    ids.retain(|id| named.insert(*id));
                    handfast.return_dead_letters(&ids, to).await?;
                    ids.len() as u64
                };
                print_done(output, &DeadLettersReturned { returned }, &format!("{} returned", dead_letters(returned)))?;
            }
        }
        Ok(Ended::Done)
    }
}

fn dead_letters(number: u64) -> String {
    counted(number, "dead letter")
}

fn remaining_note(ended: QueueMoved) -> String {
    match ended.held {
        0 => String::new(),
        held => format!("; {held} remain because they are locked by a transaction or have just arrived"),
    }
}

async fn groups(handfast: &Handfast, output: OutputFormat) -> Result<(), CommandError> {
    let found = handfast.dead_letter_groups().await?;
    let mut rows: Vec<DeadLetterGroupRecord> = Vec::new();
    let mut groups = found.groups;
    groups.sort_by_key(|group| std::cmp::Reverse(group.messages));
    let groups_rest_apart = groups.iter().any(|group| group.rests_in.as_str() != DEAD_LETTERS);
    rows.extend(groups.into_iter().map(DeadLetterGroupRecord::from));
    let columns = ["group", "queue", "reason", "error", "messages", "first_at", "last_at", "rests_in"];
    print_list(output, &rows, if groups_rest_apart { &columns } else { &columns[..columns.len() - 1] })?;
    if found.older > 0 {
        eprintln!(
            "{} more dead letters are from an older version and are not grouped; see: handfast dead-letter list",
            found.older
        );
    }
    Ok(())
}

async fn list(output: OutputFormat, mut letters: DeadLetterPages<'_>) -> Result<(), CommandError> {
    match output {
        OutputFormat::Json => {
            letters.pages = letters.pages.with(Bodies::Shown);
            let mut page = letters.next().await?;
            let mut printer = MessagePrinter::begin(output)?;
            while let Some(found) = page {
                for peeked in found {
                    if let Some(letter) = whole(letters.handfast, peeked).await? {
                        printer.print(&letter)?;
                    }
                }
                printer.flush()?;
                page = letters.next().await?;
            }
            printer.end()?;
        }
        OutputFormat::Text => {
            // The columns are as wide as their widest cells, so all rows are read first, without their bodies.
            let (mut rows, mut has_keys) = (Vec::new(), false);
            while let Some(found) = letters.next().await? {
                has_keys |= found.iter().any(|peeked| peeked.message.order_key.is_some());
                rows.extend(found.iter().map(|peeked| MessageRecord::from(&peeked.message)));
            }
            let mut columns = vec!["id", "queue", "key", "reason", "attempts", "dead_at", "label", "error"];
            columns.retain(|column| has_keys || *column != "key");
            print_list(output, &rows, &columns)?;
        }
    }
    Ok(())
}

/// Returns the dead letters in their old order, so that a running consumer gets none before an earlier one.
async fn return_all(mut letters: DeadLetterPages<'_>, to: Option<&str>) -> Result<u64, CommandError> {
    let mut all = Vec::new();
    while let Some(found) = letters.next().await? {
        all.extend(found.iter().map(|letter| (letter.old_rank, letter.message.id)));
    }
    all.sort_by_key(|(rank, _)| *rank);
    let (progress, mut returned) = (Progress::of_messages(all.len() as u64), 0);
    for batch in all.chunks(RETURNED_AT_ONCE) {
        letters.handfast.return_dead_letters(&Vec::from_iter(batch.iter().map(|(_, id)| *id)), to).await?;
        returned += batch.len() as u64;
        progress.update(returned, returned);
    }
    Ok(returned)
}

/// The dead letters that came from a queue, or all of them, page by page and without their bodies.
struct DeadLetterPages<'a> {
    handfast: &'a Handfast,
    pages: Pages<'a>,
    queue: Option<&'a QueueName>,
}

impl<'a> DeadLetterPages<'a> {
    fn new(handfast: &'a Handfast, rest_in: &'a str, queue: Option<&'a QueueName>) -> DeadLetterPages<'a> {
        DeadLetterPages { handfast, pages: Pages::new(handfast, rest_in, Bodies::Left), queue }
    }

    /// Returns the matching dead letters of the next page, which may be empty, or `None` at the end.
    async fn next(&mut self) -> Result<Option<Vec<PeekedMessage>>, CommandError> {
        let mut page = self.pages.next(u64::MAX).await?;
        if page.is_empty() {
            return Ok(None);
        }
        // A dead-letter queue can also contain ordinary messages.
        page.retain(|peeked| self.matches_source_queue(&peeked.message));
        Ok(Some(page))
    }

    fn matches_source_queue(&self, letter: &Received) -> bool {
        match (self.queue, &letter.message.dead_letter) {
            (None, letter) => letter.is_some(),
            (Some(queue), Some(letter)) => letter.queue == *queue,
            (Some(_), None) => false,
        }
    }
}
