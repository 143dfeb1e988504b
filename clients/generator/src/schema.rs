//! The part of the protocol that one client uses, in the subset of protobuf that the clients' codecs support. Any other
//! construct in that part is an error.

use protox::prost_reflect::{self as reflect, DescriptorPool, DynamicMessage, Syntax};

pub const REQUEST: &str = "Request";
pub const REPLY: &str = "Reply";

#[derive(Debug, Default)]
pub struct Schema {
    /// Each message follows those that it contains.
    pub messages: Vec<Message>,
    pub enums: Vec<Enum>,
}

#[derive(Debug)]
pub struct Message {
    pub name: String,
    /// In the order of their numbers.
    pub fields: Vec<Field>,
}

#[derive(Debug)]
pub struct Field {
    pub name: String,
    pub number: u32,
    pub kind: Kind,
    pub presence: Presence,
}

#[derive(Debug, PartialEq)]
pub enum Kind {
    /// Also an enum.
    Uint32,
    Uint64,
    Sint32,
    Bool,
    String,
    Bytes,
    Message(String),
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Presence {
    /// An absent field has the default value of its type.
    Plain,
    /// A message, a member of a `oneof`, or a field that is declared `optional`.
    Optional,
    Repeated,
}

#[derive(Debug)]
pub struct Enum {
    /// The message in which the enum is declared.
    pub parent: Option<String>,
    /// Begins with the parent's name, as in `RefusalCode`.
    pub name: String,
    /// The names do not repeat the enum's name: `PREPARE_VOTE_COMMIT` is `COMMIT`.
    pub values: Vec<(String, u32)>,
}

impl Schema {
    /// Returns the frames with these members of `Request` and `Reply`, and all that they contain.
    pub fn select(pool: &DescriptorPool, requests: &[&str], replies: &[&str]) -> Result<Schema, String> {
        let mut selection = Selection { requests, replies, enclosing: Vec::new(), schema: Schema::default() };
        for root in ["handfast.v1.ClientFrames", "handfast.v1.ServerFrames"] {
            selection.add_message(&pool.get_message_by_name(root).ok_or_else(|| format!("{root} is not defined"))?)?;
        }
        Ok(selection.schema)
    }
}

struct Selection<'a> {
    requests: &'a [&'a str],
    replies: &'a [&'a str],
    /// The messages whose fields are being added.
    enclosing: Vec<String>,
    schema: Schema,
}

impl Selection<'_> {
    fn add_message(&mut self, message: &reflect::MessageDescriptor) -> Result<(), String> {
        let (name, place) = (message.name().to_owned(), message.full_name());
        refuse(message.parent_file().syntax() != Syntax::Proto3, place, "proto2")?;
        refuse(message.parent_message().is_some(), place, "a nested message")?;
        refuse(self.enclosing.contains(&name), place, "a recursive message")?;
        refuse_options(&message.options(), place)?;
        message.oneofs().try_for_each(|oneof| refuse_options(&oneof.options(), oneof.full_name()))?;
        if self.schema.messages.iter().any(|known| known.name == name) {
            return Ok(());
        }
        let used = match name.as_str() {
            REQUEST => Some(self.requests),
            REPLY => Some(self.replies),
            _ => None,
        };
        if let Some(missing) = used.unwrap_or_default().iter().find(|name| message.get_field_by_name(name).is_none()) {
            return Err(format!("{place} has no field {missing}"));
        }
        self.enclosing.push(name.clone());
        let fields = message.fields().filter(|field| used.is_none_or(|used| used.contains(&field.name())));
        let fields = fields.map(|field| self.add_field(&field)).collect::<Result<_, _>>()?;
        self.enclosing.pop();
        self.schema.messages.push(Message { name, fields });
        Ok(())
    }

    fn add_field(&mut self, field: &reflect::FieldDescriptor) -> Result<Field, String> {
        let place = field.full_name();
        refuse_options(&field.options(), place)?;
        refuse(field.is_map(), place, "a map")?;
        refuse(field.is_packed(), place, "a repeated number")?;
        let kind = match field.kind() {
            reflect::Kind::Uint32 => Kind::Uint32,
            reflect::Kind::Uint64 => Kind::Uint64,
            reflect::Kind::Sint32 => Kind::Sint32,
            reflect::Kind::Bool => Kind::Bool,
            reflect::Kind::String => Kind::String,
            reflect::Kind::Bytes => Kind::Bytes,
            reflect::Kind::Enum(inner) => self.add_enum(&inner).map(|()| Kind::Uint32)?,
            reflect::Kind::Message(inner) => self.add_message(&inner).map(|()| Kind::Message(inner.name().into()))?,
            other => return Err(unsupported(place, &format!("the type {other:?}"))),
        };
        let presence = match (field.is_list(), field.supports_presence()) {
            (true, _) => Presence::Repeated,
            (false, true) => Presence::Optional,
            (false, false) => Presence::Plain,
        };
        Ok(Field { name: field.name().into(), number: field.number(), kind, presence })
    }

    fn add_enum(&mut self, declared: &reflect::EnumDescriptor) -> Result<(), String> {
        refuse_options(&declared.options(), declared.full_name())?;
        let parent = declared.parent_message().map(|parent| parent.name().to_owned());
        let name = format!("{}{}", parent.as_deref().unwrap_or_default(), declared.name());
        if self.schema.enums.iter().any(|known| known.name == name) {
            return Ok(());
        }
        let mut values = Vec::new();
        for value in declared.values() {
            let (full, place) = (value.name(), value.full_name());
            refuse_options(&value.options(), place)?;
            let number = value.number().try_into().map_err(|_| unsupported(place, "a negative value"))?;
            let prefix = full.match_indices('_').find(|(at, _)| pascal_case(&full[..*at]) == declared.name());
            values.push((prefix.map_or(full, |(at, _)| &full[at + 1..]).to_owned(), number));
        }
        self.schema.enums.push(Enum { parent, name, values });
        Ok(())
    }
}

fn refuse_options(options: &DynamicMessage, place: &str) -> Result<(), String> {
    refuse(options.fields().next().is_some() || options.extensions().next().is_some(), place, "an option")
}

pub fn refuse(is_used: bool, place: &str, construct: &str) -> Result<(), String> {
    if is_used { Err(unsupported(place, construct)) } else { Ok(()) }
}

fn unsupported(place: &str, construct: &str) -> String {
    format!("{place}: {construct} is not supported; avoid it, or add it to the generator and the clients' codecs")
}

/// Converts `wait_ms` or `WAIT_MS` to `WaitMs`.
pub fn pascal_case(name: &str) -> String {
    let words = name.split('_').filter_map(|word| word.split_at_checked(1));
    words.map(|(first, rest)| first.to_uppercase() + &rest.to_lowercase()).collect()
}
