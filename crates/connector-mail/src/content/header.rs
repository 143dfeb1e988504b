//! Finds the end of a header, and rewrites the forms of its fields that mail-parser would misread.

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use mail_parser::decoders::base64::base64_decode;
use percent_encoding::percent_decode_str;

use super::text;

/// The fields that a message is made from.
const USED: [&str; 8] =
    ["content-disposition", "content-transfer-encoding", "content-type", "date", "from", "message-id", "subject", "to"];

/// The beginnings of other fields that a text is unlikely to have.
const TECHNICAL: [&str; 7] = ["auto-submitted", "content-", "dkim-", "list-", "mime-version", "precedence", "x-"];

/// The length of the header with its empty line. If that line was left out, the body begins with the first line that is
/// no field. Such a line belongs to the header if it continues a list, if a technical field or the first of a used
/// field follows, or if the body is base64 and the line is not.
pub fn length(raw: &[u8]) -> usize {
    let (mut end, mut body, mut unseen, mut continues) = (0, None, USED.to_vec(), false);
    let mut is_base64 = false;
    for line in raw.split_inclusive(|byte| *byte == b'\n') {
        if matches!(line, b"\n" | b"\r\n") {
            let is_body =
                |start: &usize| !is_base64 || raw[end..].trim_ascii().is_empty() || may_be_base64(&raw[*start..end]);
            return body.filter(is_body).unwrap_or(end + line.len());
        }
        if let Some(name) = field_name(line) {
            let count = unseen.len();
            unseen.retain(|used| !name.eq_ignore_ascii_case(used.as_bytes()));
            let field = line.trim_ascii_end().to_ascii_lowercase();
            let is_technical = TECHNICAL.iter().any(|start| field.starts_with(start.as_bytes()));
            is_base64 |= field.starts_with(b"content-transfer-encoding") && field.ends_with(b"base64");
            body = body.filter(|_| unseen.len() == count && !is_technical);
        } else if !(continues || end > 0 && matches!(line, [b' ' | b'\t', ..])) {
            body = body.or(Some(end));
        }
        continues = matches!(line.trim_ascii_end(), [.., b';' | b',']);
        end += line.len();
    }
    body.unwrap_or(end)
}

fn may_be_base64(lines: &[u8]) -> bool {
    lines.iter().all(|byte| byte.is_ascii_alphanumeric() || b"+/=\r\n".contains(byte))
}

fn field_name(line: &[u8]) -> Option<&[u8]> {
    let (name, rest) = line.split_at(line.iter().position(|byte| *byte == b':')?);
    let name = name.trim_ascii_end();
    (!name.is_empty() && name.iter().all(u8::is_ascii_graphic) && !rest.starts_with(b"://")).then_some(name)
}

pub fn normalize(header: &str) -> String {
    let ends = header.match_indices('\n').map(|(at, _)| at + 1).filter(|end| !header[*end..].starts_with([' ', '\t']));
    let (mut normal, mut start) = (String::with_capacity(header.len()), 0);
    for end in ends.chain([header.len()]) {
        let field = &header[std::mem::replace(&mut start, end)..end];
        match field_name(field.as_bytes()).map(<[u8]>::to_ascii_lowercase).as_deref() {
            Some(b"subject" | b"content-type" | b"content-disposition") => normal += &join_words(field),
            Some(b"date") => normal += &complete_date(field),
            _ => normal += field,
        }
    }
    normal
}

/// The library needs seconds before the name of a zone, and takes three bytes for that name even if it is `Z`.
fn complete_date(field: &str) -> String {
    let lacks_seconds = |word: &str| word.starts_with(|c: char| c.is_ascii_digit()) && word.matches(':').count() == 1;
    let words = field.split_ascii_whitespace().flat_map(|word| [word, if lacks_seconds(word) { ":00 " } else { " " }]);
    words.chain([" \r\n"]).collect()
}

/// Replaces each run of encoded words (RFC 2047) by one in UTF-8, because senders split characters between words.
fn join_words(field: &str) -> String {
    let (mut joined, mut rest) = (String::new(), field);
    while let Some(start) = rest.find("=?") {
        let Some((charset, mut bytes, mut after)) = word(&rest[start..]) else {
            joined += &rest[..start + 2];
            rest = &rest[start + 2..];
            continue;
        };
        // A word that begins with an escape sequence or a byte order mark stands alone.
        while let Some((other, more, behind)) = word(after.trim_ascii_start())
            && other.eq_ignore_ascii_case(charset)
            && !matches!(more[..], [0x1b, ..] | [0xfe, 0xff, ..] | [0xff, 0xfe, ..])
        {
            bytes.extend(more);
            after = behind;
        }
        joined.extend([&rest[..start], "=?utf-8?b?", &BASE64_STANDARD.encode(decode(&bytes, charset)), "?="]);
        rest = after;
    }
    joined + rest
}

/// If `text` begins with an encoded word, returns its character set, its bytes, and what follows it.
fn word(text: &str) -> Option<(&str, Vec<u8>, &str)> {
    let mut parts = text.strip_prefix("=?")?.splitn(4, '?');
    let (charset, encoding, data) = (parts.next()?.split('*').next()?, parts.next()?, parts.next()?);
    let bytes = match encoding {
        "b" | "B" => base64_decode(data.as_bytes())?,
        "q" | "Q" if !data.contains('\n') => {
            text::decode_quoted_printable(data.replace(['_', ' '], "=20").as_bytes()).ok()?
        }
        _ => return None,
    };
    Some((charset, bytes, parts.next()?.strip_prefix('=')?))
}

/// Returns a parameter that has several sections and a character set (RFC 2231). A character may span two sections.
pub fn continued_parameter(value: &str, name: &str) -> Option<String> {
    let (mut is_quoted, mut sections) = (false, Vec::new());
    let parameters = value.split(|c| {
        is_quoted ^= c == '"';
        c == ';' && !is_quoted
    });
    for (key, text) in parameters.filter_map(|parameter| parameter.split_once('=')) {
        if let Some((_, number)) = key.trim().split_once('*').filter(|(found, _)| found.eq_ignore_ascii_case(name)) {
            let position: u32 = number.trim_end_matches('*').parse().ok()?;
            sections.push((position, number.ends_with('*'), text.trim().trim_matches('"')));
        }
    }
    sections.sort_unstable();
    let [(0, true, first), rest @ ..] = &sections[..] else { return None };
    let (charset, first) = first.split_once('\'')?;
    let mut bytes: Vec<u8> = percent_decode_str(first.split_once('\'')?.1).collect();
    for (_, is_encoded, text) in rest {
        match is_encoded {
            true => bytes.extend(percent_decode_str(text)),
            false => bytes.extend(text.bytes()),
        }
    }
    Some(decode(&bytes, charset))
}

/// An unknown character set in a subject or a name is no reason to refuse the mail.
fn decode(bytes: &[u8], charset: &str) -> String {
    text::decode(bytes, Some(charset)).unwrap_or_else(|_| String::from_utf8_lossy(bytes)).into_owned()
}
