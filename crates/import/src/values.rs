//! Converts JSON values into messages. The input may have one value per line, values that span several lines, or one
//! top-level array.

use std::io::BufRead;

use bytes::Bytes;
use serde_json::value::RawValue;

use super::compact::Compact;
use super::limits::RECORD_BYTES_MAX;
use super::source::Source;
use super::{ImportError, Record, check_json};

/// A value on a single line is kept verbatim. Any other value is stripped of its formatting whitespace.
#[derive(Debug)]
pub struct Values<R> {
    source: Source<R>,
    state: ValuesState,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum ValuesState {
    Begin,
    Between,
    /// Inside the top-level array.
    FirstElement,
    NextElement,
    AfterArray,
}

/// The role of a line.
enum LineRole {
    Value,
    /// The start of a value that continues on the next line.
    Begin,
    /// The start of the top-level array.
    Array,
}

impl<R: BufRead> Values<R> {
    pub fn new(input: R) -> Result<Values<R>, ImportError> {
        Ok(Values { source: Source::new(input)?, state: ValuesState::Begin })
    }

    fn read(&mut self) -> Result<Option<Record>, ImportError> {
        match self.state {
            ValuesState::Begin | ValuesState::Between => self.read_value(),
            ValuesState::FirstElement | ValuesState::NextElement => self.read_element(),
            ValuesState::AfterArray if self.source.is_at_end()? => Ok(None),
            ValuesState::AfterArray => Err(ImportError::AfterArray { line: self.source.line }),
        }
    }

    fn read_value(&mut self) -> Result<Option<Record>, ImportError> {
        let (line, text) = self.source.read_text_line()?;
        if text.is_empty() {
            return Ok(None);
        }
        let value = text.strip_suffix(b"\n").map_or(text.as_slice(), |text| text.strip_suffix(b"\r").unwrap_or(text));
        let found = self.classify(line, value)?;
        self.state = ValuesState::Between;
        match found {
            LineRole::Value => Ok(Some(self.record(line, Bytes::copy_from_slice(value)))),
            LineRole::Begin => {
                self.source.unread(&text);
                let (value, _) = Compact::read(&mut self.source, false)?;
                check_json(&value).map_err(|cause| ImportError::NotJson { line, cause })?;
                Ok(Some(self.record(line, Bytes::from(value))))
            }
            LineRole::Array => {
                self.source.unread(&text);
                self.source.pass_over(b'[')?;
                self.state = ValuesState::FirstElement;
                self.read_element()
            }
        }
    }

    fn classify(&mut self, line: u64, value: &[u8]) -> Result<LineRole, ImportError> {
        let may_be_the_array = self.state == ValuesState::Begin && value.trim_ascii_start().starts_with(b"[");
        if value.len() > RECORD_BYTES_MAX {
            return if may_be_the_array { Ok(LineRole::Array) } else { Err(ImportError::LineTooLong { line }) };
        }
        match check_json(value) {
            // A single line with an array of objects is a list of messages. If more lines follow, each line is a
            // message.
            Ok(()) if may_be_the_array && holds_objects(value) && self.source.is_at_end()? => Ok(LineRole::Array),
            Ok(()) => Ok(LineRole::Value),
            Err(_) if value.contains(&b'\r') => Err(ImportError::ReturnsInJson { line }),
            Err(cause) if cause.is_eof() => Ok(if may_be_the_array { LineRole::Array } else { LineRole::Begin }),
            Err(cause) => Err(ImportError::NotJson { line, cause }),
        }
    }

    fn read_element(&mut self) -> Result<Option<Record>, ImportError> {
        self.source.pass_over_spaces()?;
        let line = self.source.line;
        let (value, end) = Compact::read(&mut self.source, true)?;
        let is_empty_array = self.state == ValuesState::FirstElement && value.is_empty() && end == Some(b']');
        self.state = match end {
            Some(b']') => ValuesState::AfterArray,
            Some(_) => ValuesState::NextElement,
            None => return Err(ImportError::OpenArray { line }),
        };
        if is_empty_array {
            return self.read();
        }
        check_json(&value).map_err(|cause| ImportError::NotJson { line, cause })?;
        Ok(Some(self.record(line, Bytes::from(value))))
    }

    fn record(&self, line: u64, body: Bytes) -> Record {
        Record::plain(line, body, self.source.offset)
    }
}

fn holds_objects(array: &[u8]) -> bool {
    let elements = serde_json::from_slice::<Vec<&RawValue>>(array).unwrap_or_default();
    !elements.is_empty() && elements.iter().all(|element| element.get().starts_with('{'))
}

impl<R: BufRead> Iterator for Values<R> {
    type Item = Result<Record, ImportError>;

    fn next(&mut self) -> Option<Self::Item> {
        self.read().transpose()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(input: &str) -> (Vec<(u64, String)>, Option<String>) {
        let (mut found, mut refused) = (Vec::new(), None);
        for record in Values::new(std::io::BufReader::with_capacity(1, input.as_bytes())).unwrap() {
            match record {
                Ok(record) => found.push((record.line, String::from_utf8(record.body.to_vec()).unwrap())),
                Err(error) => {
                    refused = Some(error.to_string());
                    break;
                }
            }
        }
        (found, refused)
    }

    #[test]
    fn each_layout_gives_the_same_values() {
        let values = [r#"{"id":1,"name":"A [\"x\", ] b"}"#, r#"{"id":2,"tags":[1,{}]}"#];
        let one_a_line = format!("{}\n{}\n", values[0], values[1]);
        let layouts = [
            one_a_line.clone(),
            one_a_line.replace('\n', "\r\n"),
            format!("\u{feff}{one_a_line}\n\n"),
            one_a_line.trim_end().to_owned(),
            one_a_line.replace('\n', "\n\n"),
            format!("[{},{}]", values[0], values[1]),
            format!("[\n  {},\n  {}\n]\n", values[0], values[1]),
            format!(" [{}\n,{}] \n\n", values[0], values[1]),
            "{\n  \"id\" : 1,\n  \"name\": \"A [\\\"x\\\", ] b\"\n}\n{\n  \"id\": 2,\n  \"tags\": [ 1, { } ]\n}\n"
                .to_owned(),
            "[{\n  \"id\": 1,\n  \"name\": \"A [\\\"x\\\", ] b\"\n}, {\n  \"id\": 2,\n  \"tags\": [ 1, { } ]\n}]"
                .to_owned(),
        ];
        for layout in layouts {
            let (found, refused) = read(&layout);
            let found: Vec<&str> = found.iter().map(|(_, value)| value.as_str()).collect();
            assert_eq!((found.as_slice(), refused), (&values[..], None), "{layout}");
        }
    }

    #[test]
    fn a_value_that_is_a_line_keeps_its_text() {
        let lines = [" {\"a\" : 1.10} ", "[1, 2]", "\"x\"", "7", "null"];
        let expected: Vec<_> = (1..).zip(lines.map(str::to_owned)).collect();
        assert_eq!(read(&lines.join("\n")), (expected, None));
        // An array alone is a list only if it holds objects.
        assert_eq!(read("[1, 2]\n"), (vec![(1, "[1, 2]".to_owned())], None));
        assert_eq!(read("[{}]\n[{}]\n").0.len(), 2);
        assert_eq!(read("[\n]\n"), (vec![], None));
        assert_eq!(read(""), (vec![], None));
    }

    #[test]
    fn what_is_no_json_is_refused_with_its_line() {
        let table = [
            ("{\"a\": 1}\nbad\n", 1, "line 2 is not JSON: expected value at column 1"),
            ("{\"a\":1}\n{\"a\":\n", 1, "line 2 is not JSON: EOF"),
            ("{}\n{}{}\n", 1, "line 2 is not JSON: trailing characters"),
            ("{}\r{}\r", 0, "line 1 has carriage returns without line feeds"),
            ("[\n{},\n\nbad]", 1, "line 4 is not JSON"),
            ("[\n{},\n]", 1, "line 3 is not JSON"),
            ("[\n1 2]", 0, "line 2 is not JSON"),
            ("[\n{}\n", 0, "line 2 belongs to an array that is never closed"),
            ("[\n{}\n]\n{}\n", 1, "line 4 has text after the top-level array"),
        ];
        for (text, count, refusal) in table {
            let (found, refused) = read(text);
            let refused = refused.unwrap_or_default();
            assert!(found.len() == count && refused.starts_with(refusal), "{text:?}: {} {refused}", found.len());
        }
    }
}
