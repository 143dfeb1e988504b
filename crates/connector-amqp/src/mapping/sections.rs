//! Splits an encoded message into its sections, and puts one together (AMQP 1.0, section 3.2).

use fe2o3_amqp_types::messaging::{Header, Properties};
use percent_encoding::{NON_ALPHANUMERIC, percent_encode};
use serde_amqp::Value;

use super::annotations;
use crate::encoding::{self, BINARY_32, Entry, Malformed, decode, described, is_scalar, next_value, put_map, put_size};
use crate::limits::SECTION_BYTES_MAX;

const HEADER: u8 = 0x70;
const ANNOTATIONS: u8 = 0x72;
const PROPERTIES: u8 = 0x73;
const APPLICATION_PROPERTIES: u8 = 0x74;
const DATA: u8 = 0x75;
const SEQUENCE: u8 = 0x76;
const VALUE: u8 = 0x77;

/// The descriptors as symbols, in the order of their numbers from [`HEADER`] on.
const NAMES: [&str; 9] = [
    "amqp:header:list",
    "amqp:delivery-annotations:map",
    "amqp:message-annotations:map",
    "amqp:properties:list",
    "amqp:application-properties:map",
    "amqp:data:binary",
    "amqp:amqp-sequence:list",
    "amqp:amqp-value:*",
    "amqp:footer:map",
];

/// A message without its delivery annotations and footer. Brokers change those with each delivery.
#[derive(Debug, Default)]
pub struct Sections<'m> {
    pub header: Option<Header>,
    pub annotations: Vec<Entry<'m>>,
    pub properties: Properties,
    pub application: Vec<Entry<'m>>,
    /// All sections of the body, still encoded.
    pub body: &'m [u8],
}

/// The content of a message's body sections.
#[derive(Debug)]
pub enum Body<'m> {
    Text(&'m [u8]),
    Bytes(&'m [u8]),
    /// The content of several `data` sections.
    Joined(Vec<u8>),
    Other,
}

impl<'m> Sections<'m> {
    pub fn parse(message: &'m [u8]) -> Result<Sections<'m>, Malformed> {
        let (mut sections, mut rest, mut last) = (Sections::default(), message, 0);
        while !rest.is_empty() {
            let section = next_value(&mut rest)?;
            let (code, value) = open(section)?;
            let is_more_body = code == last && matches!(code, DATA | SEQUENCE);
            if !is_more_body && (code <= last || matches!(code, DATA..=VALUE) && !sections.body.is_empty()) {
                return Err(Malformed::new("the sections are out of order"));
            }
            if matches!(code, HEADER | ANNOTATIONS..=APPLICATION_PROPERTIES) && section.len() > SECTION_BYTES_MAX {
                return Err(Malformed(format!("the properties have more than {SECTION_BYTES_MAX} bytes")));
            }
            match code {
                HEADER => sections.header = Some(decode(section)?),
                ANNOTATIONS => sections.annotations = encoding::entries(value)?,
                PROPERTIES => {
                    sections.properties = decode(section).or_else(|error| with_binary_texts(value).ok_or(error))?
                }
                APPLICATION_PROPERTIES => sections.application = encoding::entries(value)?,
                DATA..=VALUE => {
                    let end = message.len() - rest.len();
                    sections.body = &message[end - section.len() - sections.body.len()..end];
                }
                _ => {}
            }
            last = code;
        }
        Ok(sections)
    }

    pub fn body(&self) -> Result<Body<'m>, Malformed> {
        let (mut rest, mut body) = (self.body, Body::Bytes(&[]));
        while !rest.is_empty() {
            let (code, value) = open(next_value(&mut rest)?)?;
            let text = encoding::string(value).filter(|text| code == VALUE && str::from_utf8(text).is_ok());
            body = match (body, encoding::binary(value).filter(|_| code != SEQUENCE)) {
                (Body::Bytes([]), Some(bytes)) => Body::Bytes(bytes),
                (Body::Bytes(first), Some(bytes)) => Body::Joined([first, bytes].concat()),
                (Body::Joined(mut joined), Some(bytes)) => {
                    joined.extend_from_slice(bytes);
                    Body::Joined(joined)
                }
                _ => return Ok(text.map_or(Body::Other, Body::Text)),
            };
        }
        Ok(body)
    }

    /// Encodes the sections that are not empty.
    pub fn encode(&self) -> Result<Vec<u8>, Malformed> {
        let mut output = self.header.as_ref().map(serde_amqp::to_vec).transpose()?.unwrap_or_default();
        if !self.annotations.is_empty() {
            output.extend(descriptor(ANNOTATIONS));
            put_map(&mut output, &self.annotations);
        }
        if self.properties != Properties::default() {
            output.extend(serde_amqp::to_vec(&self.properties)?);
        }
        if !self.application.is_empty() {
            output.extend(descriptor(APPLICATION_PROPERTIES));
            put_map(&mut output, &self.application);
        }
        output.extend_from_slice(self.body);
        Ok(output)
    }
}

/// Decodes properties with strings that are not UTF-8, which RabbitMQ passes on from AMQP 0-9-1. Ids become binary, and
/// the other strings are percent-encoded.
fn with_binary_texts(list: &[u8]) -> Option<Properties> {
    const MESSAGE_ID: usize = 0;
    const CORRELATION_ID: usize = 5;
    let (mut rest, mut fields, mut count) = (encoding::elements(list)?, Vec::new(), 0);
    while !rest.is_empty() {
        let field = next_value(&mut rest).ok()?;
        let escaped = |bytes| percent_encode(bytes, NON_ALPHANUMERIC).to_string();
        let is_binary = |bytes: &&[u8]| str::from_utf8(bytes).is_err();
        let value = match (encoding::string(field).filter(is_binary), count) {
            (Some(id), MESSAGE_ID | CORRELATION_ID) => Some(Value::Binary(id.to_vec().into())),
            (Some(text), _) => Some(Value::String(escaped(text))),
            (None, _) => encoding::symbol(field).filter(is_binary).map(|name| Value::Symbol(escaped(name).into())),
        };
        fields.extend(value.map_or_else(|| Ok(field.to_vec()), |value| serde_amqp::to_vec(&value)).ok()?);
        count += 1;
    }
    let mut section = [&descriptor(PROPERTIES)[..], &[encoding::LIST_32]].concat();
    put_size(&mut section, 4 + fields.len());
    put_size(&mut section, count);
    section.extend(fields);
    (section.len() <= SECTION_BYTES_MAX).then(|| decode(&section).ok())?
}

/// Returns the parts that each delivery of an unreadable message has, if a `message-id` can be found in it.
pub fn identity(message: &[u8]) -> Option<Vec<&[u8]>> {
    let (mut rest, mut stable) = (message, Vec::new());
    loop {
        let from_here = rest;
        match open(next_value(&mut rest).ok()?).ok()? {
            (ANNOTATIONS, map) if map.len() <= SECTION_BYTES_MAX => stable = encoding::entries(map).ok()?,
            (PROPERTIES, list) => {
                let id = next_value(&mut encoding::elements(list)?).ok()?;
                let is_empty = encoding::string(id).or(encoding::binary(id)).is_some_and(<[u8]>::is_empty);
                annotations::retain_stable(&mut stable);
                let parts = stable.into_iter().flat_map(<[&[u8]; 2]>::from).chain([from_here]);
                return (id != [encoding::NULL] && !is_empty).then(|| parts.collect());
            }
            (..ANNOTATIONS, _) => {}
            _ => return None,
        }
    }
}

/// Appends a `data` section.
pub fn put_data(output: &mut Vec<u8>, bytes: &[u8]) {
    output.extend(descriptor(DATA));
    output.push(BINARY_32);
    put_size(output, bytes.len());
    output.extend_from_slice(bytes);
}

fn descriptor(code: u8) -> [u8; 3] {
    [0x00, 0x53, code]
}

/// Returns the number of a section, and its value.
fn open(section: &[u8]) -> Result<(u8, &[u8]), Malformed> {
    let (descriptor, value) = described(section)?;
    let index = match is_scalar(descriptor).then(|| decode(descriptor)).transpose()? {
        Some(Value::Ulong(code)) => code.checked_sub(HEADER.into()).and_then(|index| usize::try_from(index).ok()),
        Some(Value::Symbol(name)) => NAMES.iter().position(|known| *known == name.as_str()),
        _ => None,
    };
    let code = index.filter(|index| *index < NAMES.len()).and_then(|index| u8::try_from(index).ok());
    Ok((HEADER + code.ok_or_else(|| Malformed::new("a section is of an unknown kind"))?, value))
}
