//! Triggers: consumers that are configured in a TOML file instead of being written as code. For each message, a trigger
//! runs SQL statements or an outside action and forwards the message, all in one transaction. A trigger can also bring
//! messages from another system into a queue.
//!
//! ```text
//! file        parses a trigger file
//! condition   the conditions of its rules
//! parameters  the values in a message's JSON body, to which `xml` converts an XML body
//! field_types what a file says about the types of those values
//! message_parts  the values of a message's other parts, such as `:@label`
//! runner      runs a trigger that reads a queue
//! outside     its actions at other systems
//! source      runs a trigger that reads another system
//! schedule    the source of periodic messages
//! telemetry   exports their spans
//! trigger     starts a trigger of either kind
//! ```

mod condition;
mod encoding;
mod field_types;
mod file;
mod limits;
mod message_parts;
mod outside;
mod parameters;
pub mod runner;
mod schedule;
mod source;
mod table;
mod telemetry;
mod trigger;
mod xml;

pub use condition::{Condition, ConditionError, Subject};
pub use file::{
    Actions, BodyFormat, Database, KeyFiles, Outside, ParsedFile, Rule, SendKeys, SendTo, SourceFile, TriggerFile,
    TriggerFileError, Verification,
};
pub use handfast_protocol::{DurationError, parse_duration};
pub use parameters::{ParameterError, Parameters};
pub use telemetry::Telemetry;
pub use trigger::Trigger;
pub use xml::{XmlError, xml_to_json};
