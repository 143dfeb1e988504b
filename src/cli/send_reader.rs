//! Reads and parses the input of an import in a thread of its own.

use std::io;
use std::time::Duration;

use handfast_import::{Batch, Batches, ImportError, OpenBatch, Record};
use tokio::sync::mpsc;
use tokio::time::timeout;

/// Batches read ahead of those in flight.
const BATCHES_READ_AHEAD: usize = 4;

/// How long an import waits for a batch to fill. The next line of a pipe may come hours later.
const BATCH_WAIT: Duration = Duration::from_secs(1);

/// The records of an input.
pub type Records = Box<dyn Iterator<Item = Result<Record, ImportError>> + Send>;

/// A report of the reading thread.
pub enum Read {
    Batch(Batch),
    /// The input has ended. `records` is their number.
    End {
        records: u64,
    },
    Failed(ImportError),
}

pub struct Reader {
    reports: mpsc::Receiver<Read>,
    open: OpenBatch,
}

impl Reader {
    /// The thread ends with its input, or when it has a batch and the reader is dropped.
    pub fn start(mut batches: Batches<Records>) -> io::Result<Reader> {
        let (sender, reports) = mpsc::channel(BATCHES_READ_AHEAD);
        let open = batches.open_batch();
        let read = move || {
            for batch in &mut batches {
                let (read, is_last) = match batch {
                    Ok(batch) => (Read::Batch(batch), false),
                    Err(error) => (Read::Failed(error), true),
                };
                if sender.blocking_send(read).is_err() || is_last {
                    return;
                }
            }
            // This fails only if the import has failed.
            sender.blocking_send(Read::End { records: batches.read() }).ok();
        };
        std::thread::Builder::new().name("input".to_owned()).spawn(read)?;
        Ok(Reader { reports, open })
    }

    /// Returns `None` if the thread has exited. Cancel safe.
    pub async fn next(&mut self) -> Option<Read> {
        loop {
            if let Ok(read) = timeout(BATCH_WAIT, self.reports.recv()).await {
                return read;
            }
            // The thread reports a batch before it opens the next, so any earlier batch is among the reports.
            if let Some(batch) = self.open.take_if(|| self.reports.is_empty()) {
                return Some(Read::Batch(batch));
            }
        }
    }
}
