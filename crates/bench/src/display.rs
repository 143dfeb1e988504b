//! A progress spinner on standard error, shown only on a terminal.

use std::io::IsTerminal;

use indicatif::{ProgressBar, ProgressStyle};

use crate::limits::DISPLAY_EVERY;

/// A progress spinner that is cleared when dropped.
#[derive(Debug)]
pub struct Display {
    bar: ProgressBar,
}

impl Display {
    pub fn start() -> Display {
        if !std::io::stderr().is_terminal() {
            return Display { bar: ProgressBar::hidden() };
        }
        let style = ProgressStyle::with_template("{spinner} {msg}").expect("the template is well formed");
        let bar = ProgressBar::new_spinner().with_style(style);
        bar.enable_steady_tick(DISPLAY_EVERY);
        Display { bar }
    }

    pub fn show(&self, what: impl FnOnce() -> String) {
        if !self.bar.is_hidden() {
            self.bar.set_message(what());
        }
    }
}

impl Drop for Display {
    fn drop(&mut self) {
        self.bar.finish_and_clear();
    }
}
