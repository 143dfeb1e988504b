//! Prints messages to standard output, as raw bodies or as JSON records.

use std::io::{self, BufWriter, IsTerminal, Stdout, Write};

use handfast_client::{QueuePosition, Received, Retry, Signer};
use handfast_json::MessageRecord;

use super::OutputFormat;
use super::escape::{self, SafeJson};
use super::output::{JsonArray, counted, print_note};
use super::protection::Opened;

/// Prints messages one after the other. Text is followed by a line end; other bodies are written as they are. A
/// terminal gets control characters and bytes that are no text as escapes.
#[derive(Debug)]
pub enum MessagePrinter {
    Text { out: BufWriter<Stdout>, places: bool, is_terminal: bool },
    Json(JsonArray<SafeJson<BufWriter<Stdout>>>),
}

impl MessagePrinter {
    pub fn begin(format: OutputFormat) -> io::Result<MessagePrinter> {
        let (out, is_terminal) = (BufWriter::new(io::stdout()), io::stdout().is_terminal());
        Ok(match format {
            OutputFormat::Text => MessagePrinter::Text { out, places: false, is_terminal },
            OutputFormat::Json => MessagePrinter::Json(JsonArray::begin(SafeJson::new(out, is_terminal))?),
        })
    }

    /// Prints each message's queue position before its body. JSON output always includes the position.
    pub fn with_places(self, places: bool) -> MessagePrinter {
        match self {
            MessagePrinter::Text { out, is_terminal, .. } => MessagePrinter::Text { out, places, is_terminal },
            json @ MessagePrinter::Json(_) => json,
        }
    }

    pub fn print(&mut self, message: &Received) -> io::Result<()> {
        self.print_with(message, None, None, None, None)
    }

    pub fn print_opened(&mut self, opened: &Opened) -> io::Result<()> {
        self.print_with(&opened.message, None, opened.signer.as_ref(), None, None)
    }

    /// Also prints who holds the message, and why it is retried. As text, the latter goes to standard error.
    pub fn print_peeked(
        &mut self,
        opened: &Opened,
        holder: Option<&str>,
        retry: Option<&Retry>,
        follows: Option<QueuePosition>,
    ) -> io::Result<()> {
        self.print_with(&opened.message, holder, opened.signer.as_ref(), retry, follows)?;
        if let (MessagePrinter::Text { out, .. }, Some(Retry { error, failures, next_try_at, .. })) = (self, retry) {
            out.flush()?;
            let next = next_try_at.map_or_else(|| "now".to_owned(), |at| format!("at {at}"));
            print_note(&format!("  {}, next try {next}: {error}", counted((*failures).into(), "failure")));
        }
        Ok(())
    }

    fn print_with(
        &mut self,
        message: &Received,
        holder: Option<&str>,
        signer: Option<&Signer>,
        retry: Option<&Retry>,
        follows: Option<QueuePosition>,
    ) -> io::Result<()> {
        match self {
            MessagePrinter::Text { out, places, is_terminal } => {
                if *places {
                    write!(out, "{}  ", message.place)?;
                }
                if let Some(transaction) = holder {
                    write!(out, "held by {}  ", escape::one_line(transaction))?;
                }
                if let Some(class) = message.acknowledgment_class.filter(|_| message.body.is_empty()) {
                    let of = escape::bytes(&message.properties.correlation_id, escape::one_line);
                    return writeln!(out, "{class} {of}");
                }
                if let Some(key) = message.encrypted_for() {
                    return writeln!(out, "encrypted for key {key}");
                }
                if *is_terminal {
                    // In a listing, a line of a body must not pass for another message.
                    let escape = if *places || holder.is_some() { escape::one_line } else { escape::lines };
                    return writeln!(out, "{}", escape::bytes(&message.body, escape));
                }
                out.write_all(&message.body)?;
                if message.text().is_ok() {
                    out.write_all(b"\n")?;
                }
                Ok(())
            }
            MessagePrinter::Json(array) => {
                let record = MessageRecord::from(message).held_by(holder).signed_by(signer);
                array.push(&record.retrying(retry.cloned()).following(follows))
            }
        }
    }

    /// Writes out everything that was printed so far.
    pub fn flush(&mut self) -> io::Result<()> {
        match self {
            MessagePrinter::Text { out, .. } => out.flush(),
            MessagePrinter::Json(array) => array.flush(),
        }
    }

    pub fn end(self) -> io::Result<()> {
        match self {
            MessagePrinter::Text { mut out, .. } => out.flush(),
            MessagePrinter::Json(array) => array.end(),
        }
    }
}
