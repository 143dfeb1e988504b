//! `handfast queue`.

use std::convert::Infallible;
use std::time::Duration;

use handfast_client::{Fate, Handfast, MoveOptions, QueuePurge, QueueView, RefusalCode, RequestError};
use handfast_json::{QueueCreated, QueueDeleted, QueueMovedRecord, QueuePurged, QueueRecord, QueueSet};
use handfast_protocol::settings::{SettingRow, WebForm};
use handfast_protocol::{QueueName, Settings, Timestamp};

use super::form;
use super::output::{print_done, print_list, print_note, print_one};
use super::progress::Progress;
use super::rights::RightsAction;
use super::settings::SettingFlags;
use super::{CommandError, Ended, Options, OutputFormat, terminal};

/// Interval at which the bar's progress is read from a queue that is being emptied.
const LOOK_EVERY: Duration = Duration::from_millis(200);

const LIST_COLUMNS: &[&str] =
    &["name", "messages", "bytes", "locked", "in_doubt", "max_attempts", "full", "scheduled", "journaled"];

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  handfast queue create orders --max-attempts 3
  handfast queue set orders --quota 1GiB --retry 1s,10s,30s
  handfast queue list --output json
  handfast queue purge orders --to-dead-letter
  handfast queue move orders-old orders --from 2026-12-23T08:00Z --to 2026-12-23T09:00Z
  handfast queue form tickets --origin https://shop.example --then https://shop.example/thanks")]
pub struct Args {
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, clap::Subcommand)]
enum Action {
    /// Create a queue
    Create {
        #[arg(value_parser = queue_name)]
        queue: QueueName,
        #[command(flatten)]
        settings: SettingFlags,
        /// Leave a queue as it is if it exists already
        #[arg(long)]
        if_not_exists: bool,
    },
    /// Change settings of a queue; those that are not named stay as they are
    #[command(arg_required_else_help = true)]
    Set {
        #[arg(value_parser = queue_name)]
        queue: QueueName,
        #[command(flatten)]
        settings: SettingFlags,
    },
    /// List all queues
    List {
        /// Only queues of this type
        #[arg(long = "type", value_name = "TEXT")]
        r#type: Option<String>,
        /// Begin behind the queue of this name, in the order of the list
        #[arg(long, value_name = "QUEUE", value_parser = queue_name)]
        after: Option<QueueName>,
        /// List at most this many
        #[arg(long, value_name = "N")]
        count: Option<usize>,
    },
    /// Show one queue
    Show {
        #[arg(value_parser = queue_to_read)]
        queue: QueueName,
    },
    /// Delete a queue; its messages become dead letters
    Delete {
        #[arg(value_parser = queue_name)]
        queue: QueueName,
        /// Remove its messages for good
        #[arg(long)]
        discard: bool,
        /// Remove the messages of its journal for good
        #[arg(long)]
        journal: bool,
    },
    /// Remove all messages of a queue for good
    Purge {
        #[arg(value_parser = queue_to_read)]
        queue: QueueName,
        /// Turn the messages into dead letters
        #[arg(long)]
        to_dead_letter: bool,
    },
    /// Move the messages of a queue to the end of another one
    ///
    /// Each message is always in one of both queues. If the command is interrupted, run it again. Messages that a transaction
    /// holds stay where they are.
    Move {
        #[arg(value_parser = queue_to_read)]
        queue: QueueName,
        #[arg(value_parser = queue_name)]
        to: QueueName,
        /// Move only the first ones
        #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
        count: Option<u64>,
        /// Move only those that came to the queue at this time or later, such as 2026-12-23T08:00Z
        #[arg(long = "from", value_name = "TIME")]
        since: Option<Timestamp>,
        /// Move only those that came before this time
        #[arg(long = "to", id = "to_time", value_name = "TIME")]
        before: Option<Timestamp>,
    },
    /// Let a form on a web page send to a queue
    ///
    /// Its fields become a JSON object, and the browser goes on to the address that you name. A hidden field `_once` with a
    /// random value makes a double click one message. To end this: handfast queue set QUEUE --form none
    Form {
        #[arg(value_parser = queue_name)]
        queue: QueueName,
        /// Scheme and host of the page, such as https://shop.example
        #[arg(long)]
        origin: String,
        /// The address that follows, such as https://shop.example/thanks
        #[arg(long, value_name = "ADDRESS")]
        then: String,
    },
    #[command(flatten)]
    Rights(RightsAction),
}

/// Parses a queue's name in an argument, so that an invalid name is wrong usage.
pub fn queue_name(text: &str) -> Result<QueueName, handfast_protocol::QueueNameError> {
    QueueName::new(text)
}

/// The same for a command that only reads the queue: the name may be that of a part, such as `orders+later`.
pub fn queue_to_read(text: &str) -> Result<QueueName, handfast_protocol::QueueNameError> {
    QueueName::to_read(text)
}

impl Args {
    pub async fn run(self, options: &Options) -> Result<Ended, CommandError> {
        let (handfast, output) = (options.connect().await?, options.output);
        match self.action {
            Action::Create { queue, settings, if_not_exists } => {
                create(&handfast, output, queue.as_str(), settings.0, if_not_exists).await?;
            }
            Action::Form { queue, origin, then } => {
                form::open(&handfast, output, &queue, &WebForm::new(&origin, &then)?).await?;
            }
            Action::Set { queue, settings } => set(&handfast, output, &queue, settings.0).await?,
            Action::List { r#type, after, count } => {
                let views = handfast.queues().await?;
                let is_behind =
                    |name: &str| after.as_ref().is_none_or(|after| queue_name(name).is_ok_and(|name| name > *after));
                let is_of_type =
                    |queue: &QueueView| r#type.as_ref().is_none_or(|r#type| queue.settings.r#type == *r#type);
                let listed = views.into_iter().filter(|queue| is_behind(&queue.name) && is_of_type(queue));
                let records: Vec<QueueRecord> =
                    listed.take(count.unwrap_or(usize::MAX)).map(QueueRecord::from).collect();
                print_list(output, &records, LIST_COLUMNS)?;
            }
            Action::Show { queue } => {
                print_one(output, &QueueRecord::from(existing(&handfast, &queue).await?))?;
            }
            Action::Delete { queue, discard, journal } => {
                let fate = if discard { Fate::Discard } else { Fate::DeadLetter };
                watched(&handfast, &queue, handfast.delete_queue_and_journal(queue.as_str(), fate, journal)).await?;
                let deleted = QueueDeleted { queue: queue.as_str(), deleted: true };
                print_done(output, &deleted, &format!("queue {queue} is deleted"))?;
            }
            Action::Purge { queue, to_dead_letter } => {
                let fate = if to_dead_letter { Fate::DeadLetter } else { Fate::Discard };
                if fate == Fate::Discard {
                    confirm_purge(&handfast, &existing(&handfast, &queue).await?).await?;
                }
                let QueuePurge { removed, on_their_way, .. } =
                    watched(&handfast, &queue, handfast.purge(queue.as_str(), fate)).await?;
                let purged = QueuePurged { queue: queue.as_str(), removed, on_their_way };
                let left = match on_their_way {
                    0 => String::new(),
                    count => format!("; {count} are on their way and may arrive"),
                };
                print_done(output, &purged, &format!("{removed} messages removed from queue {queue}{left}"))?;
            }
            Action::Move { queue, to, count, since, before } => {
                let options = count.map_or(MoveOptions::new(), |count| MoveOptions::new().count(count));
                let options = since.map_or(options, |since| options.since(since));
                let options = before.map_or(options, |before| options.before(before));
                let moving = handfast.move_queue_with(queue.as_str(), to.as_str(), options);
                let moved = watched(&handfast, &queue, moving).await?;
                let (moved, held) = (moved.moved, moved.held);
                let record = QueueMovedRecord { queue: queue.as_str(), to: to.as_str(), moved, held };
                let stayed = match held {
                    0 => String::new(),
                    held => format!("; {held} stay because a transaction holds them"),
                };
                print_done(output, &record, &format!("{moved} messages moved from queue {queue} to {to}{stayed}"))?;
            }
            Action::Rights(action) => action.run(&handfast, output).await?,
        }
        Ok(Ended::Done)
    }
}

/// The queue that a command reads or empties. The error for a missing queue does not propose to create it, as it would
/// be empty.
async fn existing(handfast: &Handfast, queue: &QueueName) -> Result<QueueView, CommandError> {
    handfast.queue(queue.as_str()).await.map_err(|error| match error.code() {
        Some(RefusalCode::QueueNotFound) => CommandError::NoQueue { queue: queue.clone() },
        _ => error.into(),
    })
}

/// Asks the person at the terminal, if there is one and messages would be lost. A purge leaves out messages that a
/// transaction holds (P17), and takes those that wait for their time.
async fn confirm_purge(handfast: &Handfast, queue: &QueueView) -> Result<(), CommandError> {
    let of = |view: &QueueView| view.messages.saturating_sub(view.locked + view.in_doubt);
    let later = match terminal::is_there() {
        true => handfast.queue(&format!("{}+later", queue.name)).await.map_or(0, |later| of(&later)),
        false => 0,
    };
    let free = of(queue) + later;
    let question = format!("This destroys {free} messages of queue {}. Go on?", queue.name);
    if free == 0 || terminal::confirm(&question)? { Ok(()) } else { Err(CommandError::NotConfirmed) }
}

/// Shows how the queue empties while `removal` is under way.
async fn watched<T>(
    handfast: &Handfast,
    queue: &QueueName,
    removal: impl Future<Output = Result<T, RequestError>>,
) -> Result<T, CommandError> {
    let total = existing(handfast, queue).await?.messages;
    let progress = Progress::of_messages(total);
    if progress.is_hidden() {
        return Ok(removal.await?);
    }
    let watch = async {
        // Errors end the bar's updates. `removal` reports the result.
        while let Ok(view) = handfast.queue(queue.as_str()).await {
            let removed = total.saturating_sub(view.messages);
            progress.update(removed, removed);
            tokio::time::sleep(LOOK_EVERY).await;
        }
        std::future::pending::<Infallible>().await
    };
    tokio::select! {
        biased;
        removed = removal => Ok(removed?),
        never = watch => match never {},
    }
}

async fn create(
    handfast: &Handfast,
    output: OutputFormat,
    queue: &str,
    settings: Settings,
    if_not_exists: bool,
) -> Result<(), CommandError> {
    let created = match handfast.create_queue_with(queue, settings.clone()).await {
        Ok(()) => true,
        Err(error) if if_not_exists && error.code() == Some(RefusalCode::QueueExists) => {
            let kept = handfast.queue(queue).await?;
            not_taken(&settings, &kept).iter().for_each(|note| print_note(note));
            false
        }
        Err(error) => return Err(error.into()),
    };
    let sentence =
        if created { format!("queue {queue} is created") } else { format!("queue {queue} is there already") };
    Ok(print_done(output, &QueueCreated { queue, created }, &sentence)?)
}

/// A note for each setting that was asked for, but that the existing queue does not have.
fn not_taken(asked: &Settings, queue: &QueueView) -> Vec<String> {
    let others = asked.changes().map(|(row, asked)| (row.name, asked, row.text(&queue.settings)));
    let others = others.filter(|(_, asked, kept)| asked != kept);
    let note = |(name, asked, kept)| format!("queue {} keeps --{name} {kept}; {asked} is not taken", queue.name);
    others.map(note).collect()
}

async fn set(
    handfast: &Handfast,
    output: OutputFormat,
    queue: &QueueName,
    settings: Settings,
) -> Result<(), CommandError> {
    if settings.is_empty() {
        return Err(CommandError::NothingToSet { queue: queue.clone() });
    }
    let before = existing(handfast, queue).await?.settings;
    handfast.set_queue(queue.as_str(), settings.clone()).await?;
    let after = before.changed(&settings).unwrap_or_else(|_| before.clone());
    let change =
        |(row, _): (&SettingRow, &str)| format!("{} {} (was {})", row.name, row.shown(&after), row.shown(&before));
    let changes: Vec<String> = settings.changes().map(change).collect();
    let record = QueueSet { queue: queue.as_str(), set: settings.changes().map(|(row, _)| row.field()).collect() };
    Ok(print_done(output, &record, &format!("queue {queue}: {}", changes.join(", ")))?)
}
