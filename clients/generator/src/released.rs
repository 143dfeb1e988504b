//! Keeps the list of released field numbers and enum values. prost regenerates the Rust code in every build, so the
//! server and the Rust and C clients would follow a changed number together, and pass all their other tests.

use std::collections::BTreeSet;

use protox::prost_reflect::{FieldDescriptor, Kind};

use crate::Sources;

/// The list, from the root of the repository.
pub const PATH: &str = "protocol/wire/released.txt";

const HEADER: &str = "# Generated from the .proto files by: UPDATE=1 cargo test -p handfast-generator\n\
                      # That command only adds lines. A released line must never change.\n";

/// Returns the list with the new definitions added. Fails if one of its definitions has changed or is gone.
pub fn extend(list: &str, sources: &Sources) -> Result<String, String> {
    let pool = sources.compile()?;
    let mut lines = BTreeSet::new();
    for message in pool.all_messages() {
        lines.extend(message.fields().map(|field| line(&field)));
    }
    for each in pool.all_enums() {
        let name = short(each.full_name());
        lines.extend(each.values().map(|value| format!("{name}.{} = {}", value.name(), value.number())));
    }
    let gone: Vec<&str> = list.lines().filter(|line| !line.starts_with('#') && !lines.contains(*line)).collect();
    if !gone.is_empty() {
        return Err(format!("released clients depend on these definitions; restore them:\n{}", gone.join("\n")));
    }
    Ok(lines.iter().fold(HEADER.to_owned(), |list, line| list + line + "\n"))
}

fn line(field: &FieldDescriptor) -> String {
    let kind = match field.kind() {
        Kind::Message(message) => short(message.full_name()).to_owned(),
        Kind::Enum(declared) => short(declared.full_name()).to_owned(),
        scalar => format!("{scalar:?}"),
    };
    let label = match field.containing_oneof() {
        Some(_) if field.field_descriptor_proto().proto3_optional() => " optional".to_owned(),
        Some(oneof) => format!(" in {}", oneof.name()),
        None if field.is_list() || field.is_map() => " repeated".to_owned(),
        None => String::new(),
    };
    format!("{} = {} {kind}{label}", short(field.full_name()), field.number())
}

fn short(name: &str) -> &str {
    name.strip_prefix("handfast.v1.").unwrap_or(name)
}
