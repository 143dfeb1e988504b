//! Converts a certificate subject from the formats that OpenSSL prints to RFC 4514, which the server uses for matching.
//!
//! | form | example | order |
//! |---|---|---|
//! | RFC 4514 | `CN=till,O=Shop` | last part first |
//! | OpenSSL 3.0 | `subject=O = Shop, CN = till` | as in the certificate |
//! | OpenSSL 3.2 | `subject=O=Shop, CN=till` | as in the certificate |
//! | `-subj`, `-nameopt compat` | `/O=Shop/CN=till` | as in the certificate |
//! | `-nameopt multiline` | `commonName = till`, one part per line | as in the certificate |

use x509_cert::attr::AttributeTypeAndValue;
use x509_cert::name::{RdnSequence, RelativeDistinguishedName};

const REMEDY: &str = "give it as this prints it: openssl x509 -noout -subject -nameopt RFC2253 -in FILE";

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum SubjectError {
    #[error("not a certificate subject such as CN=till,O=Shop; {REMEDY}")]
    Malformed,
    #[error(
        "{0} is not a known subject attribute; connect with the certificate once, and copy its name from the server's refusal"
    )]
    UnknownAttribute(String),
    /// The order of the parts is ambiguous. Accepting both orders would also authenticate a different subject.
    #[error("tools print this form in either order, so the subject is '{0}' or '{1}'; {REMEDY}")]
    Ambiguous(String, String),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Layout {
    Commas,
    Slashes,
    Lines,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Token {
    /// An unescaped character, which may be a separator or padding.
    Plain(char),
    /// An escaped or quoted character.
    Literal(char),
    /// A hexadecimal escape, which is either a UTF-8 byte or a Latin-1 character.
    Byte(u8),
}

const SPACE: Token = Token::Plain(' ');

/// Converts a subject to the canonical RFC 4514 form that the server uses.
pub fn canonical_subject(text: &str) -> Result<String, SubjectError> {
    let text = text.trim();
    let by_openssl = text.strip_prefix("subject=");
    let text = by_openssl.or_else(|| text.strip_prefix("Subject:")).unwrap_or(text);
    let (layout, separators): (_, &[char]) = match text {
        _ if text.contains('\n') => (Layout::Lines, &['\n']),
        _ if text.trim().starts_with('/') => (Layout::Slashes, &['/']),
        _ => (Layout::Commas, &[',', ';']),
    };
    let tokens = tokens(text.trim().trim_start_matches('/'), layout).ok_or(SubjectError::Malformed)?;
    let parts: Vec<&[Token]> =
        tokens.split(|token| matches!(token, Token::Plain(c) if separators.contains(c))).collect();
    let names: Vec<_> = parts.iter().map(|part| relative_name(part, layout)).collect::<Result<_, _>>()?;
    let in_order = RdnSequence(names.clone()).to_string();
    let reversed = RdnSequence(names.into_iter().rev().collect()).to_string();
    let pads_equals =
        tokens.split(|token| *token == Token::Plain('=')).next().is_some_and(|key| key.ends_with(&[SPACE]));
    let pads_commas = parts.iter().any(|part| part.starts_with(&[SPACE]));
    if layout != Layout::Commas || pads_equals || pads_commas && by_openssl.is_some() {
        Ok(in_order)
    } else if pads_commas {
        // Java and Windows print the last part first, and openssl prints it last.
        Err(SubjectError::Ambiguous(in_order, reversed))
    } else {
        Ok(reversed)
    }
}

/// Tokenizes a subject. Returns `None` if a quoted string or an escape sequence is unterminated.
fn tokens(mut rest: &str, layout: Layout) -> Option<Vec<Token>> {
    let (mut tokens, mut is_quoted) = (Vec::new(), false);
    while let Some(c) = take(&mut rest) {
        match c {
            '"' if layout == Layout::Commas => is_quoted = !is_quoted,
            '\\' => tokens.push(escape(&mut rest, layout)?),
            _ if is_quoted => tokens.push(Token::Literal(c)),
            // Some forms leave a plus in a value unescaped.
            '+' if !begins_with_attribute(rest) => tokens.push(Token::Literal(c)),
            '\r' => {}
            _ => tokens.push(Token::Plain(c)),
        }
    }
    (!is_quoted).then_some(tokens)
}

fn begins_with_attribute(text: &str) -> bool {
    text.split_once('=').is_some_and(|(key, _)| key.trim().chars().all(|c| c.is_ascii_alphanumeric() || c == '.'))
}

fn take(rest: &mut &str) -> Option<char> {
    let c = rest.chars().next()?;
    *rest = &rest[c.len_utf8()..];
    Some(c)
}

/// Parses the escape sequence that follows a backslash.
fn escape(rest: &mut &str, layout: Layout) -> Option<Token> {
    let mut number = |prefix: &str, digits: usize| {
        let (number, behind) = rest.strip_prefix(prefix)?.split_at_checked(digits)?;
        let number = u32::from_str_radix(number, 16).ok().filter(|_| !number.starts_with('+'))?;
        *rest = behind;
        Some(number)
    };
    if let Some(byte) = number(if layout == Layout::Slashes { "x" } else { "" }, 2) {
        return u8::try_from(byte).ok().map(Token::Byte);
    }
    if layout == Layout::Slashes {
        return Some(Token::Literal(if rest.starts_with(['/', '+']) { take(rest)? } else { '\\' }));
    }
    match number("U", 4).or_else(|| number("W", 8)) {
        Some(code) => char::from_u32(code).map(Token::Literal),
        None => take(rest).map(Token::Literal),
    }
}

fn relative_name(part: &[Token], layout: Layout) -> Result<RelativeDistinguishedName, SubjectError> {
    let attributes = part.split(|token| *token == Token::Plain('+')).map(|tokens| attribute(tokens, layout));
    attributes.collect::<Result<Vec<_>, _>>()?.try_into().map_err(|_| SubjectError::Malformed)
}

fn attribute(tokens: &[Token], layout: Layout) -> Result<AttributeTypeAndValue, SubjectError> {
    let equals = tokens.iter().position(|token| *token == Token::Plain('=')).ok_or(SubjectError::Malformed)?;
    let (key, value) = (text(trimmed(&tokens[..equals])), &tokens[equals + 1..]);
    let value = if layout == Layout::Slashes { value } else { trimmed(value) };
    // The parser of object identifiers overflows on a longer number.
    if key.split(|c: char| !c.is_ascii_digit()).any(|digits| digits.len() > 9) {
        return Err(SubjectError::UnknownAttribute(key));
    }
    let known = match key.as_str() {
        "GN" => "givenName",
        "E" => "emailAddress",
        "S" => "ST",
        key => key,
    };
    if layout == Layout::Commas && value.starts_with(&[Token::Plain('#')]) {
        return format!("{known}={}", text(value)).parse().map_err(|_| SubjectError::Malformed);
    }
    let value: String = text(value).bytes().map(|byte| format!("\\{byte:02x}")).collect();
    let attribute = format!("{known}={value}").parse::<AttributeTypeAndValue>().ok();
    // The server identifies an unnamed attribute by its DER encoding, whose string type cannot be derived from text.
    attribute
        .filter(|attribute| !attribute.to_string().starts_with(|c: char| c.is_ascii_digit()))
        .ok_or(SubjectError::UnknownAttribute(key))
}

fn trimmed(mut tokens: &[Token]) -> &[Token] {
    while let [SPACE, rest @ ..] | [rest @ .., SPACE] = tokens {
        tokens = rest;
    }
    tokens
}

fn text(tokens: &[Token]) -> String {
    let (mut utf8, mut latin1) = (Vec::new(), String::new());
    for token in tokens {
        match *token {
            Token::Plain(c) | Token::Literal(c) => {
                utf8.extend(c.encode_utf8(&mut [0; 4]).bytes());
                latin1.push(c);
            }
            Token::Byte(byte) => {
                utf8.push(byte);
                latin1.push(char::from(byte));
            }
        }
    }
    String::from_utf8(utf8).unwrap_or(latin1)
}
