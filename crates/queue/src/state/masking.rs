//! Replaces the values in an error text with `#`, so that errors with the same cause have the same text. Names of
//! tables, columns and constraints are kept, because they distinguish causes.
//!
//! Stored group ids are derived from the result, so these rules must never change: different rules need a new
//! [`crate::Grouping`] (P31). The rules avoid Unicode tables, which differ between compiler versions.

/// Quoted text that follows one of these words is a name or a message.
const BEFORE_NAMES: [&str; 27] = [
    "attribute",
    "code",
    "column",
    "constraint",
    "database",
    "domain",
    "enum",
    "err",
    "error",
    "field",
    "function",
    "index",
    "member",
    "message",
    "named",
    "parameter",
    "procedure",
    "property",
    "queue",
    "reason",
    "relation",
    "schema",
    "sequence",
    "table",
    "trigger",
    "type",
    "view",
];

/// PostgreSQL lists the values of a key or a row after these strings.
const BEFORE_ROWS: [&str; 2] = [")=(", "row contains ("];

/// Quoted text with more words than this is treated as a message rather than a value, unless it follows one of
/// [`BEFORE_VALUES`] or PostgreSQL's `invalid input`.
const VALUE_WORDS_MAX: usize = 3;
const BEFORE_VALUES: [&str; 2] = ["entry", "value"];

/// Python and JavaScript name a missing field after these strings.
const BEFORE_FIELDS: [&str; 2] = ["KeyError: '", "(reading '"];
const LOCATION_BYTES_MAX: usize = 100;

/// If the first line ends with a source location, as in `KeyError: 'id' (at tasks.py:12)`, returns the text before it,
/// and the location.
pub(super) fn split_location(error: &str) -> (&str, &str) {
    let line = prefix(error, |character| character != '\n');
    let is_location = |(_, location): &(&str, &str)| {
        let number = location.strip_suffix(')').and_then(|inner| inner.rsplit_once(':'));
        location.len() <= LOCATION_BYTES_MAX && number.is_some_and(|(_, number)| number.parse::<u32>().is_ok())
    };
    line.rfind(" (at ").map(|at| line.split_at(at)).filter(is_location).unwrap_or((error, ""))
}

/// Returns the length up to and including the quoted name of a missing field. A key that looks like no name is a value.
pub(super) fn missing_field(error: &str) -> Option<usize> {
    let start = BEFORE_FIELDS.iter().find_map(|before| Some(error.find(before)? + before.len()))?;
    let name = prefix(&error[start..], |character| character.is_ascii_alphabetic() || character == '_');
    let end = start + name.len();
    (name.starts_with(|first: char| first.is_ascii_lowercase()) && error[end..].starts_with('\'')).then_some(end + 1)
}

pub(super) fn mask_values(error: &str) -> String {
    let (mut masked, mut at) = (String::new(), 0);
    while let Some(first) = error[at..].chars().next() {
        let (before, rest) = error.split_at(at);
        let length = if BEFORE_ROWS.iter().any(|start| before.ends_with(start)) && first != ')' {
            masked.push('#');
            row_length(rest)
        } else if let Some(length) = quoted_value_length(before, rest) {
            masked.extend([first, '#', first]);
            length
        } else if let Some(length) = uuid_length(rest).or_else(|| address_length(before, rest)) {
            masked.push('#');
            length
        } else if first.is_ascii_alphanumeric() {
            let word = prefix(rest, |character| character.is_ascii_alphanumeric());
            masked.push_str(if is_id(word) { "#" } else { word });
            word.len()
        } else {
            masked.push(first);
            first.len_utf8()
        };
        at += length;
    }
    masked
}

fn prefix(text: &str, fits: impl Fn(char) -> bool) -> &str {
    text.split(|character| !fits(character)).next().unwrap_or_default()
}

fn is_in_word(character: char) -> bool {
    character.is_ascii_alphanumeric() || !character.is_ascii()
}

/// Returns the length up to the parenthesis that closes a row. Truncated text may lack that parenthesis.
fn row_length(rest: &str) -> usize {
    let mut depth = 1_usize;
    let closes = |character| {
        match character {
            '(' => depth += 1,
            ')' => depth -= 1,
            _ => {}
        }
        depth == 0
    };
    rest.find(closes).unwrap_or(rest.len())
}

/// Returns the length of a quoted value, including both quotes. An apostrophe inside a word is not a quote.
fn quoted_value_length(before: &str, rest: &str) -> Option<usize> {
    let mark = rest.chars().next().filter(|mark| matches!(mark, '"' | '\''))?;
    // A quote after any other character closes a name that was kept.
    if !before.is_empty() && !before.ends_with([' ', '\n', '\t', '(', '[', '{', '=', ':', ',']) {
        return None;
    }
    let inner = &rest[1..];
    let closes = |(at, _): &(usize, &str)| !inner[..*at].ends_with('\\') && !inner[at + 1..].starts_with(is_in_word);
    let (end, _) = inner.match_indices(mark).find(closes)?;
    let (value, after) = (&inner[..end], &inner[end + 1..]);
    let mut words = before
        .rsplit(|character: char| !character.is_ascii_alphabetic() && character != '_')
        .filter(|word| !word.is_empty());
    // If an error starts with quoted text, nothing else identifies its cause.
    let word = words.next()?.to_ascii_lowercase();
    // MySQL writes `for key 'name'`, and JSON `"name": 1`.
    let is_name = BEFORE_NAMES.contains(&word.as_str()) || before.ends_with("for key ") || after.starts_with(':');
    let is_announced = BEFORE_VALUES.contains(&word.as_str()) || before.contains("invalid input");
    let is_message = value.split(' ').count() > VALUE_WORDS_MAX && !is_announced;
    (!is_name && !is_message).then_some(end + 2)
}

fn uuid_length(rest: &str) -> Option<usize> {
    const LENGTH: usize = 36;
    let fits = |(at, byte): (usize, &u8)| match at {
        8 | 13 | 18 | 23 => *byte == b'-',
        _ => byte.is_ascii_hexdigit(),
    };
    rest.as_bytes().get(..LENGTH)?.iter().enumerate().all(fits).then_some(LENGTH)
}

/// Returns the length of an e-mail address. `QUEUE@REMOTE` is not one, because a remote's name has no dot.
fn address_length(before: &str, rest: &str) -> Option<usize> {
    let is_in_user = |character| is_in_word(character) || "._+-%".contains(character);
    if before.ends_with(is_in_user) {
        return None;
    }
    let user = prefix(rest, is_in_user);
    let domain =
        prefix(rest[user.len()..].strip_prefix('@')?, |character| is_in_word(character) || ".-".contains(character));
    let domain = domain.trim_end_matches('.');
    (!user.is_empty() && domain.contains('.')).then_some(user.len() + 1 + domain.len())
}

/// Whether a word is hexadecimal, or mixes letters and digits as generated ids do. `address2` and `utf8mb4` are names.
fn is_id(word: &str) -> bool {
    let is_hex = |text: &str| !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_hexdigit());
    let numbers = word.split(|character: char| !character.is_ascii_digit()).filter(|number| !number.is_empty()).count();
    match (word.len(), numbers) {
        _ if word.strip_prefix("0x").is_some_and(is_hex) => true,
        (8.., _) | (6.., 1..) if is_hex(word) => true,
        (8.., 2..) | (14.., 1..) => true,
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn values_are_masked_and_names_stay() {
        let table = [
            (
                r#"violates constraint "to_client": Key (client)=(Ann (old), 7) is not present in table "client"."#,
                r#"violates constraint "to_client": Key (client)=(#) is not present in table "client"."#,
            ),
            (
                r#"null value in column "city" of relation "a": Failing row contains (Ann, null, cut"#,
                r#"null value in column "city" of relation "a": Failing row contains (#"#,
            ),
            (r#"invalid input syntax for type uuid: "x y""#, r##"invalid input syntax for type uuid: "#""##),
            ("Duplicate entry 'O'Brien and her two sons' for key 'name'", "Duplicate entry '#' for key 'name'"),
            ("Column 'city' can't be null, it's needed", "Column 'city' can't be null, it's needed"),
            ("no order cfbff0d1-abcd-5685-968c-48ce8b15ae17.", "no order #."),
            ("commit a3f9c1e, deadbeef, 0xff, cus_9s6XKzkNRiz8i3", "commit #, #, #, cus_#"),
            ("address2 is not utf8mb4, decade", "address2 is not utf8mb4, decade"),
            ("<jörg.m+x@mail.example.org> bounced from mails@berlin.", "<#> bounced from mails@berlin."),
            (r#"said {"error": "locked", "user": "ann"}"#, r##"said {"error": "locked", "user": "#"}"##),
            (r#"it said "the card of 'Ann' has expired""#, r#"it said "the card of '#' has expired""#),
            ("'locked'", "'locked'"),
        ];
        for (error, masked) in table {
            assert_eq!(mask_values(error), masked);
        }
    }

    proptest! {
        #[test]
        fn any_text_is_masked_and_hardly_grows(error in r#"(\)=\(|[a-f0-9ö@.'"\\() :-]){0,80}"#) {
            prop_assert!(mask_values(&error).len() <= 2 * error.len());
        }
    }
}
