//! Writes .NET's named fields and enum values. The type of a field selects the methods that can read and write it.

use crate::schema::{Field, Kind, Schema, pascal_case};

pub fn write(schema: &Schema) -> Vec<String> {
    let messages = schema.messages.iter().filter(|message| !message.fields.is_empty());
    let messages = messages.map(|each| class(&each.name, each.fields.iter().map(|field| constant(&each.name, field))));
    let enums = schema.enums.iter().map(|each| {
        class(&each.name, each.values.iter().map(|(name, number)| format!("int {} = {number}", pascal_case(name))))
    });
    vec![
        "namespace Handfast;\n".into(),
        "/// <summary>The fields of the protocol's messages, and the values of its enums.</summary>".into(),
        "internal static class Wire\n{".into(),
        messages.chain(enums).collect::<Vec<_>>().join("\n\n"),
        "}".into(),
    ]
}

fn class(name: &str, constants: impl Iterator<Item = String>) -> String {
    let members: String = constants.map(|constant| format!("        public const {constant};\n")).collect();
    format!("    internal static class {name}\n    {{\n{members}    }}")
}

fn constant(message: &str, field: &Field) -> String {
    let kind = match field.kind {
        Kind::Uint32 | Kind::Uint64 => "NumberField",
        Kind::Sint32 => "SignedField",
        Kind::Bool => "FlagField",
        Kind::String => "TextField",
        Kind::Bytes => "BytesField",
        Kind::Message(_) => "MessageField",
    };
    let name = pascal_case(&field.name);
    // C# forbids a member with the name of its class.
    let suffix = if name == message { "Field" } else { "" };
    format!("{kind} {name}{suffix} = ({kind}){}", field.number)
}
