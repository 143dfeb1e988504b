//! Divides the parts of a mail into its text and its attachments.

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use serde::Serialize;

use super::MailError;
use super::entity::Entity;
use super::html::html_to_text;
use crate::limits::{LEVELS_MAX, PARTS_MAX};

#[derive(Debug, Serialize)]
pub struct Attachment {
    name: Option<String>,
    #[serde(rename = "type")]
    media_type: String,
    base64: String,
}

#[derive(Debug, Default)]
pub struct Text {
    pub text: String,
    is_from_html: bool,
}

/// The parts that have been read so far.
#[derive(Debug, Default)]
pub struct Parts {
    pub attachments: Vec<Attachment>,
    /// The targets of the links in all HTML parts, also in those whose text is not used.
    pub links: Vec<String>,
    count: usize,
}

impl Parts {
    /// Returns the text of an entity, and adds its attachments. An attached mail stays one attachment.
    pub fn read(&mut self, entity: &Entity<'_>, level: usize) -> Result<Text, MailError> {
        let (media_type, parts) = (entity.media_type(), entity.parts());
        if parts.is_empty() {
            return self.read_single(entity, media_type);
        }
        self.count += parts.len();
        if self.count > PARTS_MAX {
            return Err(MailError::TooManyParts);
        } else if level == LEVELS_MAX {
            return Err(MailError::TooDeep);
        }
        let mut texts = Vec::new();
        for part in parts {
            texts.push(self.read(&Entity::parse_part(part, &media_type)?, level + 1)?);
        }
        texts.retain(|part| !part.text.trim().is_empty());
        if media_type == "multipart/alternative" {
            return Ok(texts.into_iter().min_by_key(|part| part.is_from_html).unwrap_or_default());
        }
        let is_from_html = texts.iter().any(|part| part.is_from_html);
        Ok(Text { text: texts.into_iter().map(|part| part.text).collect::<Vec<_>>().join("\n"), is_from_html })
    }

    fn read_single(&mut self, entity: &Entity<'_>, media_type: String) -> Result<Text, MailError> {
        match (media_type.as_str(), entity.is_attachment()) {
            ("text/plain", false) => Ok(Text { text: entity.text()?, is_from_html: false }),
            ("text/html", false) => {
                Ok(Text { text: html_to_text(&entity.text()?, &mut self.links), is_from_html: true })
            }
            _ => {
                let (name, base64) = (entity.file_name(), BASE64_STANDARD.encode(entity.bytes()?));
                self.attachments.push(Attachment { name, media_type, base64 });
                Ok(Text::default())
            }
        }
    }
}
