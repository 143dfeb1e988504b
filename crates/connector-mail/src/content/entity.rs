//! A MIME entity, which is a mail or one of its parts.
//!
//! mail-parser reads the header and decodes the body, but does not find the parts. It would follow any depth of
//! nesting, with which a sender could overflow the stack, and it would change the bytes of attached text files.

use std::borrow::Cow;

use mail_parser::decoders::base64::base64_decode;
use mail_parser::decoders::quoted_printable::quoted_printable_decode;
use mail_parser::{ContentType, Message, MessageParser, MimeHeaders};

use super::{MailError, header, text};
use crate::limits::{HEADER_BYTES_MAX, PARTS_MAX};

#[derive(Debug)]
pub struct Entity<'r> {
    /// `None` if the header has no field.
    pub header: Option<Message<'static>>,
    body: &'r [u8],
    /// The media type if the header has none.
    default_type: &'static str,
}

impl<'r> Entity<'r> {
    pub fn parse(raw: &'r [u8]) -> Result<Entity<'r>, MailError> {
        let (header, body) = raw.split_at(header::length(raw));
        if header.len() > HEADER_BYTES_MAX {
            return Err(MailError::HeaderTooLarge);
        }
        let text = header::normalize(&text::undeclared(header));
        let header = MessageParser::default().parse_headers(text.as_bytes()).map(Message::into_owned);
        Ok(Entity { header, body, default_type: "text/plain" })
    }

    /// Parses a part of an entity of this media type. The parts of a digest are mails (RFC 2046, section 5.1.5).
    pub fn parse_part(raw: &'r [u8], of: &str) -> Result<Entity<'r>, MailError> {
        let part = Entity::parse(raw)?;
        Ok(if of == "multipart/digest" { Entity { default_type: "message/rfc822", ..part } } else { part })
    }

    /// The first word of a header field, in lower case.
    pub fn keyword(&self, field: &'static str) -> Option<String> {
        let value = self.header.as_ref()?.header_raw(field)?;
        value.trim().split([' ', '\t', '\r', '\n', ';', '(']).next().map(str::to_ascii_lowercase)
    }

    /// The type and the subtype, such as `text/plain`.
    pub fn media_type(&self) -> String {
        let declared = self.header.as_ref().and_then(|header| header.content_type());
        let declared = declared.and_then(|declared| Some(format!("{}/{}", declared.ctype(), declared.subtype()?)));
        declared.unwrap_or_else(|| self.default_type.to_owned())
    }

    fn parameter(&self, name: &str) -> Option<&str> {
        self.header.as_ref()?.content_type()?.attribute(name)
    }

    pub fn file_name(&self) -> Option<String> {
        let fields = self.header.as_ref()?;
        let name = |field: &'static str, parameter, parsed: Option<&ContentType<'_>>| {
            let continued = header::continued_parameter(fields.header_raw(field)?, parameter);
            continued.or_else(|| parsed?.attribute(parameter).map(str::to_owned))
        };
        name("Content-Disposition", "filename", fields.content_disposition())
            .or_else(|| name("Content-Type", "name", fields.content_type()))
    }

    pub fn is_attachment(&self) -> bool {
        self.file_name().is_some() || self.keyword("Content-Disposition").is_some_and(|value| value == "attachment")
    }

    /// The raw parts of a multipart entity, up to one more than the limit. Any other entity has none.
    pub fn parts(&self) -> Vec<&'r [u8]> {
        let boundary = self.parameter("boundary").filter(|_| self.media_type().starts_with("multipart/"));
        let Some(delimiter) = boundary.map(|boundary| format!("--{boundary}")) else { return Vec::new() };
        let (mut parts, mut open) = (Vec::new(), None);
        for (start, line) in lines(self.body) {
            let is_last = match line.strip_prefix(delimiter.as_bytes()).map(<[u8]>::trim_ascii_end) {
                Some(b"") => false,
                Some(b"--") => true,
                _ => continue,
            };
            // The line break before a delimiter belongs to the delimiter.
            parts.extend(open.map(|open| without_line_end(&self.body[open..start])));
            if is_last || parts.len() > PARTS_MAX {
                return parts;
            }
            open = Some(start + line.len());
        }
        parts.extend(open.map(|open| &self.body[open..]));
        parts
    }

    /// The body without its transfer encoding.
    pub fn bytes(&self) -> Result<Cow<'r, [u8]>, MailError> {
        let (name, decoded) = match self.keyword("Content-Transfer-Encoding").as_deref() {
            Some("base64") => ("base64", base64_decode(self.body)),
            Some("quoted-printable") => ("quoted-printable", quoted_printable_decode(self.body)),
            _ => return Ok(Cow::Borrowed(self.body)),
        };
        decoded.map(Cow::Owned).ok_or(MailError::Encoding(name))
    }

    /// The body as text, with LF at the ends of its lines.
    pub fn text(&self) -> Result<String, MailError> {
        let bytes = match (self.bytes(), self.keyword("Content-Transfer-Encoding").as_deref()) {
            (_, Some("quoted-printable")) => Cow::Owned(text::decode_quoted_printable(self.body)?),
            (Err(error), _) => Cow::Owned(base64_decode(text::before_footer(self.body)).ok_or(error)?),
            (Ok(bytes), _) => bytes,
        };
        let text = text::decode(&bytes, self.parameter("charset"))?.replace("\r\n", "\n");
        let has = |name, value: &str| self.parameter(name).is_some_and(|found| found.eq_ignore_ascii_case(value));
        Ok(if has("format", "flowed") { text::join_flowed(&text, has("delsp", "yes")) } else { text })
    }
}

/// Each line with its offset and its line break.
fn lines(bytes: &[u8]) -> impl Iterator<Item = (usize, &[u8])> {
    let lines = bytes.split_inclusive(|byte| *byte == b'\n');
    lines.scan(0, |end: &mut usize, line| {
        *end += line.len();
        Some((*end - line.len(), line))
    })
}

fn without_line_end(bytes: &[u8]) -> &[u8] {
    bytes.strip_suffix(b"\r\n").or_else(|| bytes.strip_suffix(b"\n")).unwrap_or(bytes)
}
