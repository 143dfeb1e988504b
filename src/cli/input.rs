//! Standard input as messages: the forms that it can have, and the flags that choose one.

use std::fs::File;
use std::io::{self, BufRead, BufReader};
use std::os::fd::AsFd;

use handfast_import::{
    Content, CsvOptions, CsvRows, Delimiter, Edition, ImportError, Lines, Messages, Values, refuse_binary,
};

use super::send_many::Records;
use super::terminal::UntilEnd;

/// Input is read in pieces of this size.
const READ_BYTES: usize = 256 << 10;

#[derive(Debug, Clone, clap::Args)]
pub struct InputArgs {
    /// One message for each line of standard input
    #[arg(long)]
    pub lines: bool,
    /// One message for each row of CSV on standard input: a JSON object with the header's names as keys
    #[arg(long, conflicts_with = "lines")]
    pub csv: bool,
    /// Whole messages on standard input, as receive --output json writes them, with their properties
    #[arg(long, conflicts_with_all = ["lines", "csv", "json"])]
    pub messages: bool,
    /// Refuse input that is not JSON; with --lines, each JSON value is a message: on one line, on several, or in an
    /// array
    #[arg(long, conflicts_with = "csv")]
    pub json: bool,
    /// Put the line number of each row first in its message, under this key
    #[arg(long, value_name = "KEY", requires = "csv")]
    line_key: Option<String>,
    /// The character between the columns, such as ';' or tab [default: detected from the file]
    #[arg(long, value_name = "CHARACTER", requires = "csv")]
    delimiter: Option<Delimiter>,
    /// Read 9,90 as the number 9.90, and 1.250 as 1250; with =no, 9,90 is text and points are decimal
    #[arg(long, value_name = "yes|no", requires = "csv", num_args = 0..=1, require_equals = true)]
    #[arg(default_missing_value = "yes", value_parser = ["yes", "no"])]
    decimal_comma: Option<String>,
    /// Lines to skip above the names of the columns
    #[arg(long, value_name = "LINES", requires = "csv", default_value_t = 0, hide_default_value = true)]
    skip: u64,
}

impl InputArgs {
    pub fn is_many(&self) -> bool {
        self.lines || self.csv || self.messages
    }

    /// Opens the input. Returns its records, and a text that describes the recognised form.
    pub fn open(&self, input: File, edition: Edition) -> Result<(Records, String), ImportError> {
        let input = BufReader::with_capacity(READ_BYTES, UntilEnd::new(input));
        if edition >= Edition::Third { self.read(refuse_binary(input)?, edition) } else { self.read(input, edition) }
    }

    fn read(&self, input: impl BufRead + Send + 'static, edition: Edition) -> Result<(Records, String), ImportError> {
        if self.csv {
            let rows = CsvRows::with(input, &self.csv_options(edition))?;
            let recognised = rows.recognised();
            return Ok((Box::new(rows), recognised));
        }
        let (records, form): (Records, &str) = match (edition, self.json) {
            _ if self.messages => (Box::new(Messages::new(input, edition)?), "whole messages"),
            (Edition::Second | Edition::Third, true) => (Box::new(Values::new(input)?), "JSON values"),
            (Edition::First, true) => (Box::new(Lines::new(input, Content::Json, edition)?), "lines of JSON"),
            (_, false) => (Box::new(Lines::new(input, Content::Any, edition)?), "lines"),
        };
        Ok((records, form.to_owned()))
    }

    fn csv_options(&self, edition: Edition) -> CsvOptions {
        CsvOptions {
            line_key: self.line_key.clone(),
            delimiter: self.delimiter,
            decimal_comma: self.decimal_comma.as_ref().map(|choice| choice == "yes"),
            skip: self.skip,
            edition,
        }
    }
}

/// Standard input as a separate file, so that another thread can read it with a larger buffer.
pub fn stdin_file() -> io::Result<File> {
    Ok(File::from(io::stdin().as_fd().try_clone_to_owned()?))
}
