//! Decodes the text of a mail, and allows for the common faults of the programs that send it.

use std::borrow::Cow;

use mail_parser::decoders::charsets::map::charset_decoder;
use mail_parser::decoders::quoted_printable::quoted_printable_decode;

use super::MailError;

/// An equals sign that begins neither an escape nor a soft line break stands for itself (RFC 2045, section 6.7).
pub fn decode_quoted_printable(body: &[u8]) -> Result<Vec<u8>, MailError> {
    let mut pieces = body.split(|byte| *byte == b'=');
    let mut repaired = pieces.next().unwrap_or_default().to_vec();
    let mut rest = &body[repaired.len()..];
    for piece in pieces {
        rest = &rest[1 + piece.len()..];
        let is_escape = piece.get(..2).is_some_and(|digits| digits.iter().all(u8::is_ascii_hexdigit));
        let next = piece.iter().find(|byte| !b" \t\r".contains(byte));
        let is_soft_break = next.map_or(rest.is_empty(), |byte| *byte == b'\n');
        repaired.extend_from_slice(if is_escape || is_soft_break { b"=" } else { b"=3D" });
        repaired.extend_from_slice(piece);
    }
    quoted_printable_decode(&repaired).ok_or(MailError::Encoding("quoted-printable"))
}

/// Mailing lists append plain text to base64. The base64 ends with its padding, or at the line above the footer.
pub fn before_footer(body: &[u8]) -> &[u8] {
    let mut end = 0;
    for line in body.split_inclusive(|byte| *byte == b'\n') {
        if end > 0 && (line.starts_with(b"--") || line.starts_with(b"__")) {
            break;
        }
        end += line.len();
        if line.trim_ascii_end().ends_with(b"=") {
            break;
        }
    }
    &body[..end]
}

pub fn decode<'b>(bytes: &'b [u8], charset: Option<&str>) -> Result<Cow<'b, str>, MailError> {
    let charset = charset.unwrap_or_default().to_ascii_lowercase();
    let name = match charset.as_str() {
        "utf-8" | "utf8" if bytes.utf8_chunks().any(|chunk| !chunk.valid().is_ascii()) => {
            return Ok(String::from_utf8_lossy(bytes));
        }
        // Programs declare ASCII or UTF-8 by default, whatever they send.
        "" | "us-ascii" | "utf-8" | "utf8" | "unknown-8bit" | "x-unknown" => return Ok(undeclared(bytes)),
        "iso-2022-kr" | "csiso2022kr" => return Ok(decode(&to_euc_kr(bytes), Some("euc-kr"))?.into_owned().into()),
        // The library replaces a whole text in these by one U+FFFD.
        "iso-2022-cn" | "iso-2022-cn-ext" | "hz-gb-2312" => return Err(MailError::UnknownCharset),
        "cp932" => "shift_jis",
        "cp949" => "euc-kr",
        "cp950" => "big5",
        name => name,
    };
    match charset_decoder(name.as_bytes()) {
        Some(decode) => Ok(Cow::Owned(decode(bytes))),
        None => str::from_utf8(bytes).map(Cow::Borrowed).map_err(|_| MailError::UnknownCharset),
    }
}

/// ISO-2022-KR has the bytes of EUC-KR without their high bits, between the controls SO and SI (RFC 1557).
fn to_euc_kr(mut rest: &[u8]) -> Vec<u8> {
    let (mut bytes, mut is_shifted) = (Vec::with_capacity(rest.len()), false);
    while let [byte, after @ ..] = rest.strip_prefix(b"\x1b$)C").unwrap_or(rest) {
        match byte {
            0x0e | 0x0f => is_shifted = *byte == 0x0e,
            0x21..=0x7e if is_shifted => bytes.push(byte | 0x80),
            _ => bytes.push(*byte),
        }
        is_shifted &= *byte != b'\n';
        rest = after;
    }
    bytes
}

/// Text without a declared character set is taken for UTF-8 if it is valid, and otherwise for Windows-1252.
pub fn undeclared(bytes: &[u8]) -> Cow<'_, str> {
    let decode = charset_decoder(b"windows-1252").expect("the library has this character set");
    str::from_utf8(bytes).map_or_else(|_| Cow::Owned(decode(bytes)), Cow::Borrowed)
}

/// A line that ends with a space continues in the next one, if that is quoted equally deep (RFC 3676).
pub fn join_flowed(text: &str, deletes_space: bool) -> String {
    let (mut joined, mut open) = (String::with_capacity(text.len()), None);
    for line in text.split_inclusive('\n') {
        let unquoted = line.trim_start_matches('>');
        let (quotes, content) = (&line[..line.len() - unquoted.len()], unquoted.strip_prefix(' ').unwrap_or(unquoted));
        let is_signature = content == "-- \n";
        if open != Some(quotes) || is_signature {
            joined.extend(open.map(|_| '\n'));
            joined.push_str(if quotes.is_empty() { "" } else { &line[..line.len() - content.len()] });
        }
        let flowed = content.strip_suffix(if deletes_space { " \n" } else { "\n" });
        let flowed = flowed.filter(|_| content.ends_with(" \n") && !is_signature);
        joined.push_str(flowed.unwrap_or(content));
        open = flowed.map(|_| quotes);
    }
    joined
}
