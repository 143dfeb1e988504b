//! Writes Python's message classes. `Request` and `Reply` have none: the class of each member has its number in them.

use crate::schema::{Enum, Field, Kind, Message, Presence, REPLY, REQUEST, Schema, refuse};

const HEAD: &str = r#""""The protocol messages that this client uses."""

from __future__ import annotations

import builtins
import dataclasses

from . import _protobuf as protobuf
from ._protobuf import Answer as Answer
from ._protobuf import Ask as Ask"#;

/// Python's keywords, and the names that the classes need themselves.
const RESERVED: &str = "and as assert async await break class continue def del elif else except finally for from global
    if import in is lambda nonlocal not or pass raise return try while with yield
    bool builtins decode encode int list protobuf str";

pub fn write(schema: &Schema) -> Result<Vec<String>, String> {
    let mut lines = vec![HEAD.to_owned()];
    for each in schema.enums.iter().filter(|each| each.parent.is_none()) {
        lines.push(format!("\n\nclass {}:", each.name));
        lines.extend(values(each));
    }
    for message in schema.messages.iter().filter(|message| !is_envelope(&message.name)) {
        lines.extend(class(schema, message)?);
    }
    Ok(lines)
}

fn is_envelope(message: &str) -> bool {
    message == REQUEST || message == REPLY
}

fn class(schema: &Schema, message: &Message) -> Result<Vec<String>, String> {
    let (name, kind) = (&message.name, Kind::Message(message.name.clone()));
    let numbers_in = |envelope: &str| -> Vec<u32> {
        let members = schema.messages.iter().filter(|each| each.name == envelope).flat_map(|each| &each.fields);
        members.filter(|member| member.kind == kind).map(|member| member.number).collect()
    };
    let (asks, answers) = (numbers_in(REQUEST), numbers_in(REPLY));
    refuse(asks.len() + answers.len() > 1, name, "in Python, a message for several members of Request and Reply")?;
    let (base, number) = match (asks.first(), answers.first()) {
        (Some(number), _) => ("Ask", Some(format!("    ASKS = {number}"))),
        (_, Some(number)) => ("Answer", Some(format!("    ANSWERS = {number}"))),
        _ => ("protobuf.Message", None),
    };
    let mut lines = vec![format!("\n\n@dataclasses.dataclass\nclass {name}({base}):")];
    lines.extend(number);
    lines.extend(schema.enums.iter().filter(|each| each.parent.as_ref() == Some(name)).flat_map(values));
    let mut fields: Vec<&Field> = message.fields.iter().collect();
    // The codec writes fields in the order of the class, and released clients write a producer after its messages.
    fields.sort_by_key(|field| name == "Send" && field.name != "transaction" && field.name != "messages");
    for field in fields {
        let is_reserved = RESERVED.split_whitespace().any(|word| word == field.name);
        refuse(is_reserved, &format!("{name}.{}", field.name), "in Python, this name")?;
        if field.kind == Kind::Sint32 {
            lines.push("    # In the zigzag encoding of a signed number.".into());
        }
        lines.push(attribute(message, field));
    }
    if lines.len() == 1 {
        lines.push("    pass".into());
    }
    Ok(lines)
}

fn values(declared: &Enum) -> impl Iterator<Item = String> {
    declared.values.iter().map(|(name, number)| format!("    {name} = {number}"))
}

fn attribute(message: &Message, field: &Field) -> String {
    // A field of that name hides the type.
    let bytes = if message.fields.iter().any(|field| field.name == "bytes") { "builtins.bytes" } else { "bytes" };
    let kind = match &field.kind {
        Kind::Uint32 | Kind::Uint64 | Kind::Sint32 => "int",
        Kind::Bool => "bool",
        Kind::String => "str",
        Kind::Message(name) if !is_envelope(name) => name,
        Kind::Bytes | Kind::Message(_) => bytes,
    };
    let (annotation, function) = match field.presence {
        Presence::Plain => (kind.to_owned(), "plain"),
        Presence::Optional => (format!("{kind} | None"), "optional"),
        Presence::Repeated => (format!("list[{kind}]"), "repeated"),
    };
    format!("    {}: {annotation} = protobuf.{function}({}, {kind})", field.name, field.number)
}
