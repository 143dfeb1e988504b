//! Interactive prompts and hints. Without a terminal, the answer to a question is no.

use std::io::{self, IsTerminal, Read, Write};

use super::CommandError;
use super::escape::one_line;

/// Standard input and standard error are both terminals.
pub fn is_interactive() -> bool {
    io::stdin().is_terminal() && io::stderr().is_terminal()
}

/// Asks for confirmation. Without a terminal it fails, and names the `flag` that replaces the question.
pub fn confirm(question: &str, flag: &'static str) -> Result<bool, CommandError> {
    if !is_interactive() {
        return Err(CommandError::NeedsFlag { question: question.to_owned(), flag });
    }
    agrees(question)
}

/// Whether a user at a terminal declines a step that destroys nothing, and that a script therefore takes unasked.
pub fn declines(question: &str) -> Result<bool, CommandError> {
    Ok(is_interactive() && !agrees(question)?)
}

/// Whether a user at a terminal accepts an offer.
pub fn agrees(question: &str) -> Result<bool, CommandError> {
    Ok(is_interactive() && is_yes(&ask(&format!("{question} [y/N]")).map_err(CommandError::Input)?))
}

/// Prints a prompt and reads one line, even if there is no terminal.
pub fn ask(prompt: &str) -> io::Result<String> {
    let mut terminal = io::stderr().lock();
    write!(terminal, "{} ", one_line(prompt))?;
    terminal.flush()?;
    let mut answer = String::new();
    io::stdin().read_line(&mut answer)?;
    if !is_interactive() || !answer.ends_with('\n') {
        // No terminal has echoed a line end.
        writeln!(terminal)?;
    }
    Ok(answer)
}

/// A reader that stays at end of file once it gets there. A terminal would deliver more input after Ctrl-D.
#[derive(Debug)]
pub struct UntilEnd<R> {
    input: R,
    is_over: bool,
}

impl<R: Read> UntilEnd<R> {
    pub fn new(input: R) -> UntilEnd<R> {
        UntilEnd { input, is_over: false }
    }
}

impl<R: Read> Read for UntilEnd<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.is_over {
            return Ok(0);
        }
        let length = self.input.read(buffer)?;
        self.is_over = length == 0 && !buffer.is_empty();
        Ok(length)
    }
}

fn is_yes(answer: &str) -> bool {
    ["y", "yes"].iter().any(|yes| answer.trim().eq_ignore_ascii_case(yes))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_yes_is_yes() {
        assert!(["y\n", "Y\r\n", " yes \n"].iter().all(|answer| is_yes(answer)));
        assert!(!["", "\n", "n\n", "no\n", "yep\n", "yes please\n"].iter().any(|answer| is_yes(answer)));
    }
}
