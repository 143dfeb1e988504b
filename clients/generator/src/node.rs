//! Writes Node's message types, its enums, and the layouts by which its codec reads and writes the messages.

use crate::schema::{Field, Kind, Presence, Schema, pascal_case};

/// The fields whose values can need all 64 bits. Times and counts fit into a `number`.
const WIDE: [&str; 8] = ["sequence", "epoch", "next", "mark", "after", "body", "staged_body", "apart_body"];

pub fn write(schema: &Schema) -> Vec<String> {
    let mut lines = Vec::new();
    for message in &schema.messages {
        lines.push(format!("\nexport interface {} {{", message.name));
        lines.extend(message.fields.iter().map(member));
        lines.push("}".into());
    }
    for each in &schema.enums {
        lines.push(format!("\nexport const {} = {{", each.name));
        lines.extend(each.values.iter().map(|(name, number)| format!("  {name}: {number},")));
        lines.push("} as const;".into());
    }
    let row = "[number: number, name: string, kind: string, presence: string]";
    lines.push(format!("\nexport const LAYOUTS: Record<string, {row}[]> = {{"));
    for message in &schema.messages {
        lines.push(format!("  {}: [", message.name));
        lines.extend(message.fields.iter().map(layout));
        lines.push("  ],".into());
    }
    lines.push("};".into());
    lines
}

fn member(field: &Field) -> String {
    let (name, kind) = (name(field), kind(field));
    let note = if field.kind == Kind::Sint32 { "  /** In the zigzag encoding of a signed number. */\n" } else { "" };
    match field.presence {
        Presence::Plain => format!("{note}  {name}: {kind};"),
        Presence::Optional => format!("{note}  {name}?: {kind};"),
        Presence::Repeated => format!("{note}  {name}: {kind}[];"),
    }
}

fn layout(field: &Field) -> String {
    let presence = match field.presence {
        Presence::Plain => "plain",
        Presence::Optional => "optional",
        Presence::Repeated => "repeated",
    };
    format!(r#"    [{}, "{}", "{}", "{presence}"],"#, field.number, name(field), kind(field))
}

fn name(field: &Field) -> String {
    let (first, rest) = field.name.split_once('_').unwrap_or((&field.name, ""));
    format!("{first}{}", pascal_case(rest))
}

fn kind(field: &Field) -> &str {
    match &field.kind {
        Kind::Uint64 if WIDE.contains(&field.name.as_str()) => "bigint",
        Kind::Uint32 | Kind::Uint64 | Kind::Sint32 => "number",
        Kind::Bool => "boolean",
        Kind::String => "string",
        Kind::Bytes => "Buffer",
        Kind::Message(name) => name,
    }
}
