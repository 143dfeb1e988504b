//! Finds the errors of a large file piece by piece, because the TOML parser takes 40 times the size of its input.

use toml_parser::Source;
use toml_parser::lexer::TokenKind;

use crate::Invalid;

const PIECE_BYTES: usize = 256 << 10;

/// The memory that the parser may take. Nested tables would need hundreds of times the size of their text.
const PARSED_BYTES_MAX: usize = 1 << 30;

/// The keys at the top of a file.
pub const SECTIONS: [&str; 8] =
    ["groups", "users", "issuers", "permissions", "remotes", "queues", "subscriptions", "resources"];

/// Reads runs of whole tables on their own. In a valid file, each of them is valid.
pub fn screen<T>(text: &str, read: impl Fn(&str) -> Result<T, Invalid>) -> Result<(), Invalid> {
    if text.len() <= PIECE_BYTES {
        return Ok(());
    }
    check_first_key(text)?;
    check_memory(text)?;
    // A line of a multi-line string can look like a header.
    if text.contains("\"\"\"") || text.contains("'''") {
        return Ok(());
    }
    let is_header = |at: &usize| text[*at..].trim_start_matches('[').starts_with(char::is_alphabetic);
    let headers = text.match_indices("\n[").map(|(at, _)| at + 1).filter(is_header);
    let mut start = 0;
    for end in headers.chain([text.len()]) {
        if end - start >= PIECE_BYTES || end == text.len() {
            let in_file = |error: Invalid| Invalid { line: error.line + text[..start].lines().count(), ..error };
            read(&text[start..end]).map_err(in_file)?;
            start = end;
        }
    }
    Ok(())
}

/// Estimates the parser's memory from the tokens, which takes none.
fn check_memory(text: &str) -> Result<(), Invalid> {
    let mut bytes = 0;
    for token in Source::new(text).lex() {
        bytes += match token.kind() {
            TokenKind::LeftCurlyBracket | TokenKind::Dot => 1_100,
            TokenKind::LeftSquareBracket => 400,
            _ => 80,
        };
        if bytes > PARSED_BYTES_MAX {
            let line = text[..token.span().start()].split('\n').count();
            return Err(Invalid { line, reason: "the file has too many tables and values; split it".to_owned() });
        }
    }
    Ok(())
}

/// Refuses a file of another kind, such as CSV or JSON, which has no headers to split it at.
fn check_first_key(text: &str) -> Result<(), Invalid> {
    let is_section = |line: &str| {
        let key = line.trim_start_matches(['[', ' ', '\t', '"', '\'']);
        SECTIONS.iter().any(|section| key.starts_with(section))
    };
    match (1..).zip(text.lines().map(str::trim)).find(|(_, line)| !line.is_empty() && !line.starts_with('#')) {
        Some((line, first)) if !is_section(first) => {
            Err(Invalid { line, reason: format!("expected TOML with one of the keys: {}", SECTIONS.join(", ")) })
        }
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Definitions;

    #[test]
    fn a_file_that_would_exhaust_memory_never_reaches_the_parser() {
        let file = format!("groups = [{}]", "{a=1},".repeat(1_000_000));
        assert!(screen::<()>(&file, |_| panic!("it is parsed")).unwrap_err().reason.contains("too many tables"));
    }

    #[test]
    fn a_large_file_is_refused_at_its_line_without_being_parsed_whole() {
        let padding = "#".repeat(1_000);
        let valid: String = (0..1_000).map(|number| format!("[queues.q{number}]\n{padding}\n")).collect();
        let read = |piece: &str| {
            assert!(piece.len() < 2 * PIECE_BYTES);
            Definitions::parse(piece.as_bytes())
        };
        assert_eq!(screen(&valid, read), Ok(()));
        assert_eq!(screen(&(valid + "colour = 1\n"), read).unwrap_err().line, 2_001);
        assert_eq!(screen(&"1,2\n".repeat(PIECE_BYTES), read).unwrap_err().line, 1);
    }
}
