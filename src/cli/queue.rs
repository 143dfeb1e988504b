//! `handfast queue`: creates, configures, inspects, purges and deletes queues.

use std::convert::Infallible;
use std::time::Duration;

use handfast_admin::MoveOptions;
use handfast_admin::prelude::*;
use handfast_client::{Fate, Handfast, QueuePurge, QueueView, RefusalCode, RequestError};
pub use handfast_client::{queue_name, queue_to_read};
use handfast_json::{
    QueueCreated, QueueDeleted, QueueMovedRecord, QueuePaused, QueuePurged, QueueRecord, QueueRetried, QueueSet,
};
use handfast_protocol::settings::{SettingRow, WebForm};
use handfast_protocol::{QueueName, Settings, SettingsInForce, Timestamp};

use super::form;
use super::order_key::KeysArgs;
use super::output::{counted, print_done, print_list, print_note, print_set_fields};
use super::progress::Progress;
use super::public_queues::PublicAction;
use super::rights::RightsAction;
use super::settings::{SettingFlags, other_limit};
use super::{CommandError, Ended, Options, OutputFormat, connection, stalls, subscriptions, terminal};

/// Interval at which the bar's progress is read from a queue that is being emptied.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

const LIST_COLUMNS: &[&str] = &[
    "name",
    "messages",
    "bytes",
    "locked",
    "in_doubt",
    "max_attempts",
    "max_abandoned",
    "full",
    "paused",
    "scheduled",
    "journaled",
];

#[derive(Debug, clap::Subcommand)]
#[command(after_help = "\
Examples:
  handfast queue create orders --order strict --max-failures 10
  handfast queue pause orders
  handfast queue set orders --quota 1GiB --retry 1s,10s,30s
  handfast queue list --output json
  handfast queue keys orders --blocked
  handfast queue purge orders --to-dead-letter
  handfast queue move orders-old orders --from 2026-12-23T08:00Z --to 2026-12-23T09:00Z
  handfast queue form tickets --origin https://shop.example --then https://shop.example/thanks")]
pub enum Action {
    /// Create a queue
    Create {
        /// Name of the queue
        #[arg(value_parser = queue_name)]
        queue: QueueName,
        #[command(flatten)]
        settings: SettingFlags,
        /// Succeed without changing the queue if it already exists
        #[arg(long)]
        if_not_exists: bool,
    },
    /// Change a queue's settings; unspecified settings keep their values
    #[command(arg_required_else_help = true)]
    Set {
        /// Name of the queue
        #[arg(value_parser = queue_name)]
        queue: QueueName,
        #[command(flatten)]
        settings: SettingFlags,
        /// Permanently delete what exceeds a lower --journal or --journal-quota, without asking
        #[arg(long)]
        trim_journal: bool,
    },
    /// Stop delivering a queue's messages; sends and running transactions go on
    Pause {
        /// Name of the queue
        #[arg(value_parser = queue_name)]
        queue: QueueName,
    },
    /// Deliver the messages of a paused queue again
    Resume {
        /// Name of the queue
        #[arg(value_parser = queue_name)]
        queue: QueueName,
    },
    /// Deliver the messages that wait for a retry now
    Retry {
        /// Name of the queue
        #[arg(value_parser = queue_name)]
        queue: QueueName,
    },
    #[command(flatten)]
    Stalls(stalls::Action),
    /// List all queues
    List {
        /// Only list queues of this type
        #[arg(long = "type", value_name = "TEXT")]
        r#type: Option<String>,
        /// Start after the queue with this name, in list order
        #[arg(long, value_name = "QUEUE", value_parser = queue_name)]
        after: Option<QueueName>,
        /// Maximum number of queues to list
        #[arg(long, value_name = "N")]
        count: Option<usize>,
    },
    /// Show a queue's settings, its message counts, and the error of a message that is being retried
    Show {
        /// Name of the queue
        #[arg(value_parser = queue_to_read)]
        queue: QueueName,
    },
    /// List the order keys that have messages in a queue, and what each is waiting for
    Keys(KeysArgs),
    /// List the messages that transactions hold, with who holds each and since when
    Held {
        /// Name of the queue
        #[arg(value_parser = queue_to_read)]
        queue: QueueName,
    },
    /// List the subscribers of a topic, and the topics to which a queue is subscribed
    Subscriptions {
        /// Name of the topic or queue
        #[arg(value_parser = queue_name)]
        queue: QueueName,
    },
    /// Delete a queue and dead-letter its messages
    Delete {
        /// Name of the queue
        #[arg(value_parser = queue_name)]
        queue: QueueName,
        /// Permanently delete the messages instead of dead-lettering them
        #[arg(long)]
        discard: bool,
        /// Permanently delete the messages in the queue's journal
        #[arg(long)]
        journal: bool,
    },
    /// Permanently delete all messages in a queue
    ///
    /// Without a flag, it asks at a terminal, and first offers to dead-letter them, which you can undo.
    Purge {
        /// Name of the queue
        #[arg(value_parser = queue_to_read)]
        queue: QueueName,
        /// Dead-letter the messages instead of deleting them
        #[arg(long)]
        to_dead_letter: bool,
        /// Permanently delete the messages without asking
        #[arg(long, conflicts_with = "to_dead_letter")]
        discard: bool,
    },
    /// Move messages to the end of another queue
    ///
    /// Each message is in exactly one of the two queues at all times. If the command is interrupted, run it again.
    /// Messages locked by a transaction are not moved.
    Move {
        /// Name of the queue
        #[arg(value_parser = queue_to_read)]
        queue: QueueName,
        /// Name of the destination queue
        #[arg(value_parser = queue_name)]
        to: QueueName,
        /// Move only the first N messages
        #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
        count: Option<u64>,
        /// Only move messages that arrived at or after this time, such as 2026-12-23T08:00Z
        #[arg(long = "from", value_name = "TIME")]
        since: Option<Timestamp>,
        /// Only move messages that arrived before this time
        #[arg(long = "to", id = "to_time", value_name = "TIME")]
        before: Option<Timestamp>,
        /// Only move those messages of a journal whose commits this database has lost
        #[arg(long, value_name = "RESOURCE", conflicts_with_all = ["count", "since", "to_time"])]
        lost_at: Option<String>,
        /// In a replay from a journal, discard what the consumers send for these messages; for administrators
        #[arg(long)]
        discard_sends: bool,
    },
    /// Allow an HTML form to send to a queue
    ///
    /// The form's fields become a JSON object, and the browser is redirected to the --then URL. Add a hidden field
    /// `_once` with a random value to deduplicate double submissions. To disable the form, run `handfast queue set
    /// QUEUE --form none`.
    Form {
        /// Name of the queue
        #[arg(value_parser = queue_name)]
        queue: QueueName,
        /// Origin (scheme and host) of the page with the form, such as https://shop.example
        #[arg(long)]
        origin: String,
        /// URL to redirect to after a submission, such as https://shop.example/thanks
        #[arg(long, value_name = "ADDRESS")]
        then: String,
    },
    #[command(flatten)]
    Public(PublicAction),
    #[command(flatten)]
    Rights(RightsAction),
}

impl Action {
    pub async fn run(self, options: &Options) -> Result<Ended, CommandError> {
        let (handfast, output) = (options.connect().await?, options.output);
        match self {
            Action::Create { queue, settings, if_not_exists } => {
                create(&handfast, output, queue.as_str(), settings.0, if_not_exists).await?;
            }
            Action::Form { queue, origin, then } => {
                form::open(&handfast, output, &queue, &WebForm::new(&origin, &then)?).await?;
            }
            Action::Set { queue, settings, trim_journal } => {
                set(&handfast, output, &queue, settings.0, trim_journal).await?
            }
            Action::Pause { queue } => set_paused(&handfast, output, queue.as_str(), true).await?,
            Action::Resume { queue } => set_paused(&handfast, output, queue.as_str(), false).await?,
            Action::Retry { queue } => retry(&handfast, output, queue.as_str()).await?,
            Action::Stalls(action) => action.run(&handfast, output).await?,
            Action::List { r#type, after, count } => {
                let views = handfast.queues().await?;
                let is_behind = |name: &str| {
                    after.as_ref().is_none_or(|after| QueueName::new(name).is_ok_and(|name| name > *after))
                };
                let is_of_type =
                    |queue: &QueueView| r#type.as_ref().is_none_or(|r#type| queue.settings.r#type == *r#type);
                let listed = views.into_iter().filter(|queue| is_behind(&queue.name) && is_of_type(queue));
                let records: Vec<QueueRecord> =
                    listed.take(count.unwrap_or(usize::MAX)).map(QueueRecord::from).collect();
                print_list(output, &records, LIST_COLUMNS)?;
            }
            Action::Show { queue } => {
                print_set_fields(output, &QueueRecord::from(existing(&handfast, &queue).await?))?;
            }
            Action::Keys(keys) => keys.run(&handfast, output).await?,
            Action::Held { queue } => connection::list_held(&handfast, output, &queue).await?,
            Action::Subscriptions { queue } => subscriptions::list(&handfast, output, &queue).await?,
            Action::Delete { queue, discard, journal } => {
                let fate = if discard { Fate::Discard } else { Fate::DeadLetter };
                with_progress(&handfast, &queue, handfast.delete_queue(queue.as_str(), fate, journal)).await?;
                let deleted = QueueDeleted { queue: queue.as_str(), deleted: true };
                print_done(output, &deleted, &format!("queue {queue} deleted"))?;
            }
            Action::Purge { queue, to_dead_letter, discard } => {
                let (fate, extent) = confirm_purge(&handfast, &queue, to_dead_letter, discard).await?;
                let purge = handfast.purge_queue(queue.as_str(), fate, extent.as_deref());
                let QueuePurge { removed, on_their_way, .. } = with_progress(&handfast, &queue, purge).await?;
                let purged = QueuePurged { queue: queue.as_str(), removed, on_their_way };
                let left = match on_their_way {
                    0 => String::new(),
                    count => format!("; {count} are in flight and may still be delivered"),
                };
                let removed = counted(removed, "message");
                print_done(output, &purged, &format!("{removed} removed from queue {queue}{left}"))?;
                if fate == Fate::DeadLetter && terminal::is_interactive() {
                    print_note("to undo this, see `handfast dead-letter groups`, and use `dead-letter return --group`");
                }
            }
            Action::Move { queue, to, count, since, before, lost_at, discard_sends } => {
                let options =
                    count.into_iter().fold(MoveOptions::new().discard_sends(discard_sends), MoveOptions::count);
                let options = since.map_or(options, |since| options.since(since));
                let options = before.map_or(options, |before| options.before(before));
                let moving = async {
                    match &lost_at {
                        Some(resource) => {
                            handfast.move_lost(queue.as_str(), to.as_str(), resource, discard_sends).await
                        }
                        None => handfast.move_queue(queue.as_str(), to.as_str(), options).await,
                    }
                };
                let moved = with_progress(&handfast, &queue, moving).await?;
                let (moved, held, scheduled) = (moved.moved, moved.held, moved.scheduled);
                let record = QueueMovedRecord { queue: queue.as_str(), to: to.as_str(), moved, held, scheduled };
                let stayed = match held {
                    0 => String::new(),
                    1 => "; 1 was not moved because it is locked by a transaction".to_owned(),
                    held => format!("; {held} were not moved because a transaction has locked them or their key"),
                };
                let later = match scheduled {
                    0 => String::new(),
                    count => format!("; {} stayed in {queue}+later", counted(count, "scheduled message")),
                };
                let moved = counted(moved, "message");
                print_done(output, &record, &format!("{moved} moved from queue {queue} to {to}{stayed}{later}"))?;
            }
            Action::Public(action) => action.run(&handfast, output).await?,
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

/// Asks for confirmation unless a flag has chosen the fate. A purge skips locked messages (P17) and includes scheduled
/// ones. The purge that can be undone is offered first. Also returns the extent of the messages that
/// the question has counted (Q83).
async fn confirm_purge(
    handfast: &Handfast,
    queue: &QueueName,
    to_dead_letter: bool,
    discard: bool,
) -> Result<(Fate, Option<String>), CommandError> {
    if to_dead_letter {
        return Ok((Fate::DeadLetter, None));
    }
    let view = if_permitted(handfast, queue).await?;
    let extent = view.as_ref().map(|view| view.extent.clone());
    let free = |view: QueueView| view.messages.saturating_sub(view.locked + view.in_doubt) + view.scheduled;
    let messages = match view.map(free) {
        _ if discard => return Ok((Fate::Discard, None)),
        // A script must not pass only while its queue is empty.
        Some(0) if terminal::is_interactive() => return Ok((Fate::Discard, extent)),
        Some(free) => counted(free, "message"),
        None => "all messages".to_owned(),
    };
    let offer = format!("Dead-letter {messages} from queue {queue}, so that you can undo the purge?");
    if queue.can_purge_to_dead_letter() && terminal::agrees(&offer)? {
        return Ok((Fate::DeadLetter, extent));
    }
    let question = format!("Permanently delete {messages} from queue {queue}?");
    if terminal::confirm(&question, "--discard")? {
        Ok((Fate::Discard, extent))
    } else {
        Err(CommandError::NotConfirmed)
    }
}

/// Like [`existing`], for a command that does not need `GetQueueProperties`. `None` if the user lacks it.
async fn if_permitted(handfast: &Handfast, queue: &QueueName) -> Result<Option<QueueView>, CommandError> {
    match existing(handfast, queue).await {
        Err(CommandError::Request(error)) if error.code() == Some(RefusalCode::AccessDenied) => Ok(None),
        found => found.map(Some),
    }
}

/// Shows a progress bar while `removal` empties the queue.
async fn with_progress<T>(
    handfast: &Handfast,
    queue: &QueueName,
    removal: impl Future<Output = Result<T, RequestError>>,
) -> Result<T, CommandError> {
    let Some(total) = if_permitted(handfast, queue).await?.map(|view| view.messages) else {
        return Ok(removal.await?);
    };
    let progress = Progress::of_messages(total);
    if progress.is_hidden() {
        return Ok(removal.await?);
    }
    let watch = async {
        // Errors end the bar's updates. `removal` reports the result.
        while let Ok(view) = handfast.queue(queue.as_str()).await {
            let removed = total.saturating_sub(view.messages);
            progress.update(removed, removed);
            tokio::time::sleep(POLL_INTERVAL).await;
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
    let created = match handfast.create_queue(queue, settings.clone()).await {
        Ok(()) => true,
        Err(error) if if_not_exists && error.code() == Some(RefusalCode::QueueExists) => {
            let kept = handfast.queue(queue).await?;
            ignored_settings(&settings, &kept).iter().for_each(|note| print_note(note));
            false
        }
        Err(error) => return Err(error.into()),
    };
    let other = other_limit(&settings, &SettingsInForce::default());
    let sentence =
        if created { format!("queue {queue} created{other}") } else { format!("queue {queue} already exists") };
    Ok(print_done(output, &QueueCreated { queue, created }, &sentence)?)
}

/// Returns a note for each requested setting that differs from the existing queue's.
fn ignored_settings(requested: &Settings, queue: &QueueView) -> Vec<String> {
    let others = requested.changes().map(|(row, requested)| (row.name, requested, row.text(&queue.settings)));
    let others = others.filter(|(_, requested, kept)| requested != kept);
    let note = |(name, requested, kept)| format!("queue {} keeps --{name} {kept}; {requested} was ignored", queue.name);
    others.map(note).collect()
}

async fn set_paused(handfast: &Handfast, output: OutputFormat, queue: &str, paused: bool) -> Result<(), CommandError> {
    handfast.set_paused(queue, paused).await?;
    let sentence = format!("queue {queue} {}", if paused { "paused" } else { "resumed" });
    Ok(print_done(output, &QueuePaused { queue, paused }, &sentence)?)
}

async fn retry(handfast: &Handfast, output: OutputFormat, queue: &str) -> Result<(), CommandError> {
    let retried = handfast.retry_now(queue).await?;
    let sentence = format!("ended the retry delay of {} in {queue}", counted(retried, "message"));
    Ok(print_done(output, &QueueRetried { queue, retried }, &sentence)?)
}

async fn set(
    handfast: &Handfast,
    output: OutputFormat,
    queue: &QueueName,
    settings: Settings,
    trim_journal: bool,
) -> Result<(), CommandError> {
    if settings.is_empty() {
        return Err(CommandError::NothingToSet { queue: queue.clone() });
    }
    let before = existing(handfast, queue).await?.settings;
    if let Err(error) = handfast.set_queue(queue.as_str(), settings.clone()).await {
        let messages = counted(error.trimmed_messages().ok_or(error)?, "message");
        let question = format!("Permanently delete about {messages} from {queue}+journal?");
        if !trim_journal && !terminal::confirm(&question, "--trim-journal")? {
            return Err(CommandError::NotConfirmed);
        }
        handfast.set_queue_trimming_journal(queue.as_str(), settings.clone()).await?;
    }
    let after = before.changed(&settings).unwrap_or_else(|_| before.clone());
    let change =
        |(row, _): (&SettingRow, &str)| format!("{} {} (was {})", row.name, row.shown(&after), row.shown(&before));
    let changes: Vec<String> = settings.changes().map(change).collect();
    let record = QueueSet { queue: queue.as_str(), set: settings.changes().map(|(row, _)| row.field()).collect() };
    Ok(print_done(
        output,
        &record,
        &format!("queue {queue}: {}{}", changes.join(", "), other_limit(&settings, &after)),
    )?)
}
