//! What a trigger file, or one of its rules, does with a message.

use handfast_client::{queue_list, queue_name};
use handfast_connector::{Action, Field, SettingError, parse_field};
use handfast_db::Wanted;
use handfast_protocol::{QueueList, QueueName};
use toml::Spanned;

use super::content::{RuleContent, SendContent};
use super::protection::DecryptContent;
use super::{Database, Lines, SendKeys, TWO_FILES, TriggerFileError};
use crate::limits::CONDITIONS_MAX;
use crate::{Condition, outside};

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Rule {
    /// The rule takes a message if all of these hold.
    pub when: Vec<Condition>,
    pub actions: Actions,
}

/// Without any action, the message is only removed from its queue.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Actions {
    pub database: Option<Database>,
    pub outside: Option<Outside>,
    pub send: Option<SendTo>,
    /// The queue that the message itself moves to.
    pub move_to: Option<QueueName>,
    /// Set if the trigger replies: with these rows of its last statement, or without statements with the request's body.
    pub reply: Option<Wanted>,
    pub reply_keys: SendKeys,
}

/// The section `[send]`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SendTo {
    /// The queues that receive a copy of the message, as a new message.
    pub queues: QueueList,
    /// The field whose value becomes the order key of that copy. Without it, the copy has the original's key.
    pub key: Option<Field>,
    pub keys: SendKeys,
}

/// The section of an outside action. Its values are checked when it is opened.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Outside {
    section: outside::Section,
    lines: Lines,
}

/// The parts of a file on which its actions depend.
#[derive(Clone, Copy)]
pub(super) struct Context<'c> {
    pub lines: &'c Lines,
    /// The queue that the file reads.
    pub source: Option<&'c QueueName>,
    pub decrypt: Option<&'c DecryptContent>,
}

impl Rule {
    pub(super) fn new(rule: Spanned<RuleContent>, context: Context<'_>) -> Result<Rule, SettingError> {
        let Some(when) = &rule.get_ref().when else {
            return Err(SettingError::at(&rule, "the rule has no conditions; add a line such as when = [\"label=a\"]"));
        };
        let count = when.get_ref().len();
        if count == 0 || count > CONDITIONS_MAX {
            let what = format!("the list has {count} conditions; between 1 and {CONDITIONS_MAX} are allowed");
            return Err(SettingError::at(when, what));
        }
        let condition = |text: &Spanned<String>| {
            Condition::parse(text.get_ref()).map_err(|error| SettingError::at(text, error.to_string()))
        };
        let when = when.get_ref().iter().map(condition).collect::<Result<_, _>>()?;
        Ok(Rule { when, actions: Actions::new(rule.into_inner(), context)? })
    }
}

impl Actions {
    pub(super) fn new(mut content: RuleContent, context: Context<'_>) -> Result<Actions, SettingError> {
        let outside = content.take_outside()?;
        if let Some(section) = outside.as_ref().filter(|_| content.database.is_some()) {
            let what = format!("beside [database], this action would hold the database's locks; {TWO_FILES}");
            return Err(SettingError::at(section, what));
        }
        let database = content.database.map(|database| Database::new(database.into_inner(), context.lines));
        let database = database.transpose()?;
        let reply = content.reply.map(Spanned::into_inner);
        let rows = reply.as_ref().and_then(|reply| reply.rows.as_ref());
        if let Some(rows) = rows.filter(|_| !database.as_ref().is_some_and(Database::has_statements)) {
            let what = "rows refers to the last statement, but there is none; add one, or remove rows";
            return Err(SettingError::at(rows, what));
        }
        let reply_keys = reply.as_ref().map(|reply| SendKeys::new("reply", [&reply.sign, &reply.encrypt_to], context));
        let move_to = content.move_to.map(|to| {
            let name = &to.get_ref().queue;
            queue(name).and_then(|target| check_target(name, &target, context).map(|()| target))
        });
        Ok(Actions {
            database,
            outside: outside.map(|section| Outside { section: section.into_inner(), lines: context.lines.clone() }),
            send: content.send.map(|send| SendTo::new(send.get_ref(), context)).transpose()?,
            move_to: move_to.transpose()?,
            reply_keys: reply_keys.transpose()?.unwrap_or_default(),
            reply: reply.map(|reply| reply.rows.map(Spanned::into_inner).unwrap_or_default()),
        })
    }

    pub fn is_empty(&self) -> bool {
        *self == Actions::default()
    }
}

impl SendTo {
    pub(super) fn new(content: &SendContent, context: Context<'_>) -> Result<SendTo, SettingError> {
        let names = &content.queue;
        let queues = queue_list(names.get_ref()).map_err(|error| SettingError::at(names, error.to_string()))?;
        queues.queues().iter().try_for_each(|target| check_target(names, target, context))?;
        let key = content.key.as_ref().map(|key| {
            let text = key.get_ref();
            let what = format!("key {text:?} is not a field of the message; write it like key = \":customer\"");
            parse_field(text).ok_or_else(|| SettingError::at(key, what))
        });
        let keys = SendKeys::new("send", [&content.sign, &content.encrypt_to], context)?;
        if let Some(key) = content.key.as_ref().filter(|_| context.decrypt.is_some() && keys.encrypt_to.is_some()) {
            let what = "order keys are not encrypted, so this would reveal a field of each body; remove key";
            return Err(SettingError::at(key, what));
        }
        Ok(SendTo { queues, key: key.transpose()?, keys })
    }
}

impl Outside {
    /// Reads the secrets and files that the section names, but does not connect.
    pub fn open(&self) -> Result<Box<dyn Action>, TriggerFileError> {
        self.section.open(self.lines.directory()).map_err(|error| self.lines.error(error))
    }
}

pub(super) fn queue(name: &Spanned<String>) -> Result<QueueName, SettingError> {
    queue_name(name.get_ref()).map_err(|error| SettingError::at(name, error.to_string()))
}

fn check_target(text: &Spanned<String>, target: &QueueName, context: Context<'_>) -> Result<(), SettingError> {
    let why = if *target == QueueName::dead_letter() {
        "a trigger cannot send to the dead-letter queue".to_owned()
    } else if let Some(source) = context.source.filter(|source| *source == target) {
        format!("the trigger reads from {source}, so each message would loop forever")
    } else {
        return Ok(());
    };
    Err(SettingError::at(text, format!("{why}; choose another queue")))
}
