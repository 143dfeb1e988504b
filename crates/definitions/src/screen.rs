//! Finds the errors of a large file piece by piece, because the TOML parser takes 40 times the size of its input.

use crate::Invalid;

const PIECE_BYTES: usize = 256 << 10;

/// The keys at the top of a file.
pub const SECTIONS: [&str; 7] = ["groups", "users", "permissions", "remotes", "queues", "subscriptions", "resources"];

/// Reads runs of whole tables on their own. In a valid file, each of them is valid.
pub fn screen<T>(text: &str, read: impl Fn(&str) -> Result<T, Invalid>) -> Result<(), Invalid> {
    if text.len() <= PIECE_BYTES {
        return Ok(());
    }
    check_first_key(text)?;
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
