//! The sections of a trigger file as TOML has them, with the position of each value.

use handfast_connector::SettingError;
use handfast_db::Wanted;
use serde::Deserialize;
use toml::Spanned;

use super::TWO_FILES;
use super::database::DatabaseContent;
use super::protection::{DecryptContent, VerifyContent};
use crate::outside::{self, command, webhook};
use crate::source::{self, FromContent};

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Content {
    pub queue: Option<Spanned<String>>,
    pub timeout: Option<Spanned<String>>,
    pub batch: Option<Spanned<toml::Value>>,
    pub prefetch: Option<Spanned<toml::Value>>,
    database: Option<Spanned<DatabaseContent>>,
    pub send: Option<Spanned<SendContent>>,
    #[serde(rename = "move")]
    move_to: Option<Spanned<MoveContent>>,
    reply: Option<Spanned<ReplyContent>>,
    pub verify: Option<Spanned<VerifyContent>>,
    pub decrypt: Option<Spanned<DecryptContent>>,
    #[serde(default, rename = "rule")]
    pub rules: Vec<Spanned<RuleContent>>,
    from: Option<FromContent>,
    amqp: Option<Spanned<handfast_connector_amqp::Section>>,
    webhook: Option<Spanned<webhook::Section>>,
    command: Option<Spanned<command::Section>>,
    mail: Option<Spanned<handfast_connector_mail::ActionSection>>,
}

/// A rule, or the actions outside the rules. `#[serde(flatten)]` would lose the positions, so [`Content`] repeats these
/// fields.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RuleContent {
    pub when: Option<Spanned<Vec<Spanned<String>>>>,
    pub database: Option<Spanned<DatabaseContent>>,
    pub send: Option<Spanned<SendContent>>,
    #[serde(rename = "move")]
    pub move_to: Option<Spanned<MoveContent>>,
    pub reply: Option<Spanned<ReplyContent>>,
    amqp: Option<Spanned<handfast_connector_amqp::Section>>,
    webhook: Option<Spanned<webhook::Section>>,
    command: Option<Spanned<command::Section>>,
    mail: Option<Spanned<handfast_connector_mail::ActionSection>>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SendContent {
    pub queue: Spanned<String>,
    pub key: Option<Spanned<String>>,
    pub sign: Option<String>,
    pub encrypt_to: Option<String>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct MoveContent {
    pub queue: Spanned<String>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ReplyContent {
    pub rows: Option<Spanned<Wanted>>,
    pub sign: Option<String>,
    pub encrypt_to: Option<String>,
}

impl Content {
    pub fn parse(text: &str) -> Result<Content, SettingError> {
        toml::from_str(text).map_err(|error| SettingError {
            offset: error.span().map_or(0, |span| span.start),
            what: syntax_error(error.message()),
        })
    }

    pub fn take_source(&mut self) -> Result<Option<Spanned<source::Section>>, SettingError> {
        at_most_one(self.from.take().map(FromContent::sections).unwrap_or_default(), "the file has two sources")
    }

    pub fn into_actions(self) -> RuleContent {
        RuleContent {
            when: None,
            database: self.database,
            send: self.send,
            move_to: self.move_to,
            reply: self.reply,
            amqp: self.amqp,
            webhook: self.webhook,
            command: self.command,
            mail: self.mail,
        }
    }

    /// The position of the first value that has not been taken.
    pub fn first_offset(self) -> Option<usize> {
        let rule = self.rules.first().map(|rule| rule.span().start);
        let settings = [
            start(&self.timeout),
            start(&self.batch),
            start(&self.prefetch),
            start(&self.verify),
            start(&self.decrypt),
            rule,
        ];
        let mut rest = self.into_actions();
        let actions = [start(&rest.database), start(&rest.send), start(&rest.move_to), start(&rest.reply)];
        let outside = rest.outside().into_iter().map(|section| start(&section));
        settings.into_iter().chain(actions).chain(outside).flatten().min()
    }
}

impl RuleContent {
    pub fn take_outside(&mut self) -> Result<Option<Spanned<outside::Section>>, SettingError> {
        at_most_one(self.outside(), "a message would get two outside actions")
    }

    fn outside(&mut self) -> Vec<Option<Spanned<outside::Section>>> {
        vec![
            tagged(self.amqp.take(), outside::Section::Amqp),
            tagged(self.webhook.take(), outside::Section::Webhook),
            tagged(self.command.take(), outside::Section::Command),
            tagged(self.mail.take(), outside::Section::Mail),
        ]
    }
}

/// Puts a section into its variant of an enum, and keeps its position.
pub fn tagged<T, S>(section: Option<Spanned<T>>, variant: fn(T) -> S) -> Option<Spanned<S>> {
    section.map(|section| Spanned::new(section.span(), variant(section.into_inner())))
}

fn at_most_one<S>(sections: Vec<Option<Spanned<S>>>, conflict: &str) -> Result<Option<Spanned<S>>, SettingError> {
    let mut sections: Vec<_> = sections.into_iter().flatten().collect();
    sections.sort_by_key(|section| section.span().start);
    match sections.get(1) {
        Some(second) => Err(SettingError::at(second, format!("{conflict}; {TWO_FILES}"))),
        None => Ok(sections.pop()),
    }
}

fn start<T>(value: &Option<Spanned<T>>) -> Option<usize> {
    value.as_ref().map(|value| value.span().start)
}

/// A path name in double quotes is the usual cause of a bad escape.
fn syntax_error(message: &str) -> String {
    let advice = if message.contains("escape") { "; put a text with backslashes in single quotes" } else { "" };
    message.replace('\n', "; ") + advice
}
