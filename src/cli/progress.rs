//! A progress bar for long work, on standard error if that is a terminal.

use std::io::IsTerminal;
use std::time::{Duration, Instant};

use handfast_protocol::show_byte_count;
use indicatif::{ProgressBar, ProgressStyle};

use super::output::print_note;

const NOTED_EVERY: Duration = Duration::from_secs(10);
const BAR_TEMPLATE: &str = "{bar:30} {percent:>3}%  {msg}  {elapsed}";
const SPINNER_TEMPLATE: &str = "{spinner} {bytes}  {msg}  {elapsed}";

/// Shown while it lives, cleared when it is dropped.
#[derive(Debug)]
pub struct Progress {
    bar: ProgressBar,
}

impl Progress {
    /// Progress through an input of `total` bytes, or of unknown length.
    pub fn of_bytes(total: Option<u64>) -> Progress {
        match total {
            Some(total) => Progress::shown(|| ProgressBar::new(total), BAR_TEMPLATE),
            None => Progress::shown(ProgressBar::no_length, SPINNER_TEMPLATE),
        }
    }

    /// Progress through `total` messages.
    pub fn of_messages(total: u64) -> Progress {
        Progress::shown(|| ProgressBar::new(total), BAR_TEMPLATE)
    }

    fn shown(bar: impl FnOnce() -> ProgressBar, template: &str) -> Progress {
        if !std::io::stderr().is_terminal() {
            return Progress { bar: ProgressBar::hidden() };
        }
        let style = ProgressStyle::with_template(template).expect("the templates above are well formed");
        Progress { bar: bar().with_style(style) }
    }

    /// Whether the bar is hidden, in which case callers can skip the requests that feed it.
    pub fn is_hidden(&self) -> bool {
        self.bar.is_hidden()
    }

    /// Hides the bar while `print` writes to the terminal.
    pub fn suspend(&self, print: impl FnOnce()) {
        self.bar.suspend(print);
    }

    /// Sets the position, and the text beside the bar.
    pub fn set(&self, position: u64, what: String) {
        self.bar.set_position(position);
        self.bar.set_message(what);
    }

    /// Sets the position, and the number of messages that are done.
    pub fn update(&self, position: u64, messages: u64) {
        self.bar.set_position(position);
        if !self.is_hidden() {
            self.bar.set_message(format!("{messages} messages"));
        }
    }
}

impl Drop for Progress {
    fn drop(&mut self) {
        self.bar.finish_and_clear();
    }
}

/// The progress of a copy that often runs unattended. Without a terminal, it prints a line now and then.
#[derive(Debug)]
pub struct Transfer {
    progress: Progress,
    total: Option<u64>,
    done: u64,
    noted: Instant,
}

impl Transfer {
    pub fn of_bytes(total: Option<u64>) -> Transfer {
        Transfer { progress: Progress::of_bytes(total), total, done: 0, noted: Instant::now() }
    }

    pub fn advance(&mut self, bytes: usize) {
        self.done += bytes as u64;
        let of = self.total.map(|total| format!("of {} ", show_byte_count(total))).unwrap_or_default();
        if self.progress.is_hidden() && self.noted.elapsed() >= NOTED_EVERY {
            print_note(&format!("{} {of}copied", show_byte_count(self.done)));
            self.noted = Instant::now();
        }
        self.progress.set(self.done, of);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_styles_are_well_formed() {
        for progress in [Progress::of_bytes(Some(10)), Progress::of_bytes(None), Progress::of_messages(10)] {
            progress.update(5, 1);
        }
        for template in [BAR_TEMPLATE, SPINNER_TEMPLATE] {
            assert!(ProgressStyle::with_template(template).is_ok());
        }
    }
}
