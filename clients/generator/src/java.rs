//! Writes Java's named fields and enum values. The type of a field selects the methods that can read and write it.

use crate::schema::{Field, Kind, Schema};

pub fn write(schema: &Schema) -> Vec<String> {
    let mut lines = vec![
        "package handfast;\n".into(),
        "/** The fields of the protocol's messages, and the values of its enums. */".into(),
        "final class Wire {".into(),
        "    private Wire() { }".into(),
    ];
    let mut add = |name: &str, constants: Vec<String>| {
        lines.push(format!("\n    interface {name} {{"));
        lines.extend(constants.iter().map(|constant| format!("        {constant};")));
        lines.push("    }".into());
    };
    for message in schema.messages.iter().filter(|message| !message.fields.is_empty()) {
        add(&message.name, message.fields.iter().map(constant).collect());
    }
    for each in &schema.enums {
        add(&each.name, each.values.iter().map(|(name, number)| format!("int {name} = {number}")).collect());
    }
    lines.push("}".into());
    lines
}

fn constant(field: &Field) -> String {
    let kind = match field.kind {
        Kind::Uint32 | Kind::Uint64 => "Number",
        Kind::Sint32 => "Signed",
        Kind::Bool => "Flag",
        Kind::String => "Text",
        Kind::Bytes => "Bytes",
        Kind::Message(_) => "Message",
    };
    format!("Field.{kind} {} = new Field.{kind}({})", field.name.to_uppercase(), field.number)
}
