//! Bulk import for `handfast send`. A thread reads the input, and each batch is sent in one transaction.
//!
//! - With a producer, several batches are in flight, in order. A record's index is its sequence number, so nothing is
//!   duplicated or skipped even if this process or the server is killed (P24).
//! - Without a producer, each batch waits for the previous one to be acknowledged, so an error can name the lines that
//!   may have been sent.

use std::ops::Range;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesOrdered;
use handfast_client::{Handfast, Message, Producer, RefusalCode, RequestError, SendError, SendOptions, Sent, WhenFull};
use handfast_import::{BATCH_MESSAGES_MAX, Batch, Batches, Digest, ImportError, Resume};
use handfast_protocol::{ENCRYPTION_HEADER, QueueList};
use tokio::time::timeout;

use super::progress::Progress;
use super::send_reader::{Read, Reader, Records};
use super::stop_signal::stop_signal;
use super::{CommandError, Options};

/// Maximum batches in flight, so that the next ones are transmitted while the server fsyncs one.
const BATCHES_IN_FLIGHT: usize = 8;

/// Maximum messages in flight. The server remembers this many results per producer, so it can deduplicate a batch that
/// is resent after a lost connection (P24).
const MESSAGES_IN_FLIGHT: usize = BATCH_MESSAGES_MAX;

/// The settings of an import.
#[derive(Debug)]
pub struct Import<'a> {
    pub queue: &'a QueueList,
    /// The properties shared by all messages.
    pub template: Message,
    /// Messages of one transaction.
    pub batch: usize,
    pub express: bool,
    pub producer: Option<&'a str>,
    /// How long to retry while the server is unavailable.
    pub retry_for: Duration,
    /// How long each batch waits for capacity in the queue.
    pub wait: Duration,
    /// A delivery time for all messages, and no other option. `None`: each has the one that the input gives it.
    pub when: Option<SendOptions>,
    /// If not empty, these replace the options of the input.
    pub delivery: handfast_protocol::DeliveryOptions,
    pub protection: handfast_client::Protection,
    /// The length of the input, if that is a file.
    pub file_bytes: Option<u64>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Totals {
    pub sent: u64,
    /// Messages that an earlier run had sent.
    pub skipped: u64,
}

/// An import that ended before its input did.
#[derive(Debug, thiserror::Error)]
#[error("{cause}; {}", what_was_sent(totals, maybe))]
pub struct ImportFailed {
    pub totals: Totals,
    /// The lines of the batch whose response was lost.
    pub maybe: Option<(u64, u64)>,
    pub cause: ImportCause,
}

#[derive(Debug, thiserror::Error)]
pub enum ImportCause {
    #[error(transparent)]
    Input(#[from] ImportError),
    #[error("lines {} to {}: {cause}{}", lines.0, lines.1, smaller_batches(lines, cause))]
    Send { lines: (u64, u64), cause: SendError },
    #[error("no response from {server} for {within:?}; run the same command again to resume")]
    Away { server: String, within: Duration },
    #[error(
        "producer {producer} has already sent {known} messages, but this input has {found}: it differs from the \
         input sent under this name; choose another --producer"
    )]
    OtherInput { producer: String, known: u64, found: u64 },
    #[error(
        "an unfinished import of this file has sent {records} records, but those have changed since, or their queue was \
         purged or deleted; to send all of the file, pass --from-start"
    )]
    CannotResume { records: u64 },
    #[error("another process is importing this file into this queue; wait for it, or end it and repeat the command")]
    Running,
    #[error("interrupted")]
    Interrupted,
    #[error("cannot start the input thread: {0}")]
    Thread(std::io::Error),
    #[error("the input thread exited unexpectedly")]
    ReaderEnded,
}

/// Suggests `--batch` if a batch of several lines was too large.
fn smaller_batches(lines: &(u64, u64), cause: &SendError) -> &'static str {
    if lines.0 < lines.1 && is_too_large(cause) { " (--batch N sends fewer messages at a time)" } else { "" }
}

fn is_too_large(error: &SendError) -> bool {
    matches!(error, SendError::Request(error) if error.code() == Some(RefusalCode::TooLarge))
}

fn what_was_sent(totals: &Totals, maybe: &Option<(u64, u64)>) -> String {
    let Totals { sent, skipped } = totals;
    let mut text = if *sent == 1 { "1 message was sent".to_owned() } else { format!("{sent} messages were sent") };
    if *skipped > 0 {
        text.push_str(&format!(", and {skipped} in an earlier run"));
    }
    if let Some((first, last)) = maybe {
        text.push_str(&format!(", and lines {first} to {last} may have been sent"));
    }
    text
}

impl ImportFailed {
    /// A failure before anything was sent.
    pub fn refused(cause: impl Into<ImportCause>) -> ImportFailed {
        ImportFailed { totals: Totals::default(), maybe: None, cause: cause.into() }
    }
}

/// Encrypting a ciphertext would replace its header, and the receiver would take the inner ciphertext for the text.
fn refuse_ciphertexts(records: Records) -> Records {
    Box::new(records.map(|record| {
        let record = record?;
        let is_encrypted = record.properties.as_ref().is_some_and(|given| given.has_header(ENCRYPTION_HEADER));
        if is_encrypted { Err(ImportError::Encrypted { line: record.line }) } else { Ok(record) }
    }))
}

impl Import<'_> {
    /// `open` begins to read the input. A file is read twice.
    pub async fn run(
        &self,
        handfast: &Handfast,
        options: &Options,
        open: impl Fn() -> Result<Records, ImportError>,
    ) -> Result<Totals, CommandError> {
        let progress = Progress::of_bytes(self.file_bytes);
        let encrypts = self.protection.encrypt_to.is_some();
        let open = || open().map(|records| if encrypts { refuse_ciphertexts(records) } else { records });
        let open = || {
            if self.file_bytes.is_some() {
                open()?.try_for_each(|record| record.map(drop))?;
            }
            open()
        };
        match self.producer {
            None => {
                let records = open().map_err(ImportFailed::refused)?;
                let input = self.read(records, Resume { first: 0, mark: 0 })?;
                let stopped = stop_signal().map_err(CommandError::Process)?;
                Ok(self.send_one_by_one(handfast, input, stopped, &progress).await?)
            }
            Some(name) => {
                let open_producer = || async { Ok(handfast.producer(name).await?) };
                let producer = options.patiently(self.retry_for, open_producer).await?;
                let resume = Resume { first: producer.next(), mark: producer.mark() };
                let records = open().map_err(ImportFailed::refused)?;
                let input = self.read(records, resume)?;
                let totals = Pipeline::new(self, &producer, options.server()).run(input, &progress).await?;
                let now = options.patiently(self.retry_for, open_producer).await?;
                Ok(check_no_concurrent_sender(totals, &now)?)
            }
        }
    }

    fn read(&self, records: Records, resume: Resume) -> Result<Reader, ImportFailed> {
        let reader = Reader::start(Batches::new(records, self.batch, resume, Digest::of(self.queue.first())));
        reader.map_err(|error| ImportFailed::refused(ImportCause::Thread(error)))
    }

    async fn send_one_by_one(
        &self,
        handfast: &Handfast,
        mut input: Reader,
        stopped: impl Future<Output = ()>,
        progress: &Progress,
    ) -> Result<Totals, ImportFailed> {
        tokio::pin!(stopped);
        let mut totals = Totals::default();
        loop {
            let batch = tokio::select! {
                biased;
                () = &mut stopped => return Err(failed(totals, ImportCause::Interrupted)),
                read = input.next() => match read {
                    Some(Read::Batch(batch)) => batch,
                    Some(Read::End { .. }) => return Ok(totals),
                    Some(Read::Failed(error)) => return Err(failed(totals, error)),
                    None => return Err(failed(totals, ImportCause::ReaderEnded)),
                },
            };
            let lines = batch.lines;
            let send = async |part: Range<usize>| {
                let (messages, options) = (self.messages(&batch, part.clone()), self.waiting_options(&batch, part));
                let sent = handfast.send_all(self.queue.as_str(), messages, options).await;
                sent.map_err(|cause| ImportCause::Send { lines, cause })
            };
            let sent = tokio::select! {
                sent = self.send_in_parts(&batch, &mut totals, send) => Some(sent),
                () = &mut stopped => None,
            };
            let sent = sent.ok_or(ImportFailed { totals, maybe: Some(lines), cause: ImportCause::Interrupted })?;
            if let Err(cause) = sent {
                let is_unknown = matches!(&cause, ImportCause::Send { cause, .. } if may_have_happened(cause));
                return Err(ImportFailed { totals, maybe: is_unknown.then_some(lines), cause });
            }
            progress.update(batch.offset, totals.sent);
        }
    }

    /// Sends a batch in one transaction. If it is too large for its queue and the import may wait, it goes in smaller parts.
    async fn send_in_parts(
        &self,
        batch: &Batch,
        totals: &mut Totals,
        send: impl AsyncFn(Range<usize>) -> Result<Sent, ImportCause>,
    ) -> Result<(), ImportCause> {
        let (mut start, mut size) = (0, batch.bodies.len());
        while start < batch.bodies.len() {
            let count = size.min(batch.bodies.len() - start);
            match send(start..start + count).await {
                Err(ImportCause::Send { cause, .. }) if is_too_large(&cause) && count > 1 && !self.wait.is_zero() => {
                    size = count / 2;
                }
                sent => {
                    sent?;
                    start += count;
                    totals.sent += count as u64;
                }
            }
        }
        Ok(())
    }

    fn away(&self, server: &str) -> ImportCause {
        ImportCause::Away { server: server.to_owned(), within: self.retry_for }
    }

    /// The delivery times, delivery options, order keys and protection of a part of a batch.
    fn options(&self, batch: &Batch, part: Range<usize>) -> SendOptions {
        let when = self.when.clone().unwrap_or_else(|| SendOptions::new().each_at(&batch.deliver_at[part.clone()]));
        let options = when.delivery(self.delivery.clone()).each_delivery(batch.delivery[part.clone()].to_vec());
        options.each_key(batch.order_keys[part].to_vec()).protection(self.protection.clone())
    }

    /// The send options for a part of a batch that waits for queue capacity.
    fn waiting_options(&self, batch: &Batch, part: Range<usize>) -> SendOptions {
        let options = self.options(batch, part).when_full(WhenFull::Wait(self.wait));
        if self.express { options.express() } else { options }
    }

    fn messages(&self, batch: &Batch, part: Range<usize>) -> Vec<Message> {
        let properties = |index: usize| batch.properties.get(index).unwrap_or(&self.template.properties).clone();
        part.map(|index| Message { body: batch.bodies[index].clone(), properties: properties(index) }).collect()
    }
}

/// Sends a producer's batches, several at a time and in order.
///
/// A batch that overtakes another is refused with a sequence gap and has no effect. It is resent once all earlier
/// batches are acknowledged. So is a batch that finds its queue full or is too large for it.
struct Pipeline<'a> {
    import: &'a Import<'a>,
    producer: &'a Producer,
    server: &'a str,
    totals: Totals,
    messages_in_flight: usize,
    /// The number of records in the input, once its end is known.
    end: Option<u64>,
}

impl<'a> Pipeline<'a> {
    fn new(import: &'a Import<'a>, producer: &'a Producer, server: &'a str) -> Pipeline<'a> {
        let totals = Totals { sent: 0, skipped: producer.next() };
        Pipeline { import, producer, server, totals, messages_in_flight: 0, end: None }
    }

    async fn run(mut self, mut input: Reader, progress: &Progress) -> Result<Totals, ImportFailed> {
        let mut in_flight = FuturesOrdered::new();
        // Batches that were read before the error are still sent.
        let mut input_error = None;
        loop {
            let is_open = self.end.is_none() && input_error.is_none();
            let has_capacity = in_flight.len() < BATCHES_IN_FLIGHT && self.messages_in_flight < MESSAGES_IN_FLIGHT;
            tokio::select! {
                biased;
                Some(completed) = next_within(&mut in_flight, self.import.retry_for), if !in_flight.is_empty() => {
                    let (batch, result) = completed.map_err(|()| failed(self.totals, self.import.away(self.server)))?;
                    self.finish(&batch, result).await?;
                    progress.update(batch.offset, self.totals.sent);
                }
                read = input.next(), if is_open && has_capacity => match read {
                    Some(Read::Batch(batch)) => {
                        self.messages_in_flight += batch.bodies.len();
                        in_flight.push_back(self.send(batch));
                    }
                    Some(Read::End { records }) => self.end = Some(records),
                    Some(Read::Failed(error)) => input_error = Some(ImportCause::Input(error)),
                    None => input_error = Some(ImportCause::ReaderEnded),
                },
                else => break,
            }
        }
        match (input_error, self.end) {
            (Some(cause), _) => Err(failed(self.totals, cause)),
            (None, Some(found)) if found < self.producer.next() => {
                let (producer, known) = (self.producer.name().to_string(), self.producer.next());
                Err(failed(Totals::default(), ImportCause::OtherInput { producer, known, found }))
            }
            (None, _) => Ok(self.totals),
        }
    }

    fn send(&self, batch: Batch) -> impl Future<Output = (Batch, Result<Sent, SendError>)> + use<'a> {
        let (producer, queue) = (self.producer, self.import.queue);
        let all = 0..batch.bodies.len();
        let (messages, options) = (self.import.messages(&batch, all.clone()), self.import.options(&batch, all));
        async move {
            let mark = batch.digest.mark();
            let result = producer.send_as_with(batch.first, mark, queue.as_str(), messages, options).await;
            (batch, result)
        }
    }

    /// Handles the response to a batch. All earlier batches have completed.
    async fn finish(&mut self, batch: &Batch, result: Result<Sent, SendError>) -> Result<(), ImportFailed> {
        let (import, producer, server, lines) = (self.import, self.producer, self.server, batch.lines);
        match result {
            Ok(_) => self.totals.sent += batch.bodies.len() as u64,
            Err(SendError::Request(RequestError::Refused(refused))) if may_succeed_when_resent(refused.code) => {
                let send = async |part: Range<usize>| {
                    let (first, mark) = (batch.first + part.start as u64, batch.mark_after(part.end));
                    let (messages, options) =
                        (import.messages(batch, part.clone()), import.waiting_options(batch, part));
                    let again = producer.send_as_with(first, mark, import.queue.as_str(), messages, options);
                    let sent = timeout(import.retry_for + import.wait, again).await.map_err(|_| import.away(server))?;
                    sent.map_err(|cause| ImportCause::Send { lines, cause })
                };
                let sent = import.send_in_parts(batch, &mut self.totals, send).await;
                sent.map_err(|cause| failed(self.totals, cause))?;
            }
            Err(cause) => return Err(failed(self.totals, ImportCause::Send { lines, cause })),
        }
        self.messages_in_flight -= batch.bodies.len();
        Ok(())
    }
}

/// Whether a refused batch should be resent once all earlier batches have completed. A new producer is unknown until
/// its first batch arrives.
fn may_succeed_when_resent(code: RefusalCode) -> bool {
    use RefusalCode::{ProducerGap, ProducerUnknown, QueueFull, TooLarge};
    matches!(code, ProducerGap | ProducerUnknown | QueueFull | TooLarge)
}

/// Checks that no other process sent a different input under the same producer name concurrently, in which case our
/// messages may have been dropped as duplicates. The server would then count more messages than we have (P24).
fn check_no_concurrent_sender(totals: Totals, producer: &Producer) -> Result<Totals, ImportFailed> {
    let (known, found) = (producer.next(), totals.skipped + totals.sent);
    if known <= found {
        return Ok(totals);
    }
    Err(failed(totals, ImportCause::OtherInput { producer: producer.name().to_string(), known, found }))
}

fn failed(totals: Totals, cause: impl Into<ImportCause>) -> ImportFailed {
    ImportFailed { totals, maybe: None, cause: cause.into() }
}

/// Returns the next response in order, or an error on timeout.
async fn next_within<F: Future>(in_flight: &mut FuturesOrdered<F>, within: Duration) -> Option<Result<F::Output, ()>> {
    match timeout(within, in_flight.next()).await {
        Ok(completed) => completed.map(Ok),
        Err(_) => Some(Err(())),
    }
}

fn may_have_happened(error: &SendError) -> bool {
    matches!(error, SendError::Request(error) if error.may_have_happened())
}
