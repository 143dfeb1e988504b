//! Interprets the answers of a participant. Each function returns `None` for an answer that the contract does not allow.

use std::fmt;

use handfast_db::{AttachmentRecord, attachment_record, incarnation_text};
use handfast_protocol::{Heuristic, Outcome, PrepareVote, PreparedName, ResourceResponse};
use hyper::StatusCode;
use serde_json::Value;
use uuid::Uuid;

use crate::limits::ANSWER_SHOWN_MAX;

#[derive(Debug, Clone)]
pub struct Answer {
    pub status: u16,
    pub body: Vec<u8>,
}

/// What a participant stores for a coordinator.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Stored {
    pub resource: Uuid,
    pub record: AttachmentRecord,
}

impl Answer {
    pub fn is_success(&self) -> bool {
        (200..300).contains(&self.status)
    }

    /// Reads the answer to a prepare.
    pub fn vote(&self) -> Option<PrepareVote> {
        match self.json()?.get("vote")?.as_str()? {
            "commit" => Some(PrepareVote::Commit),
            "read-only" => Some(PrepareVote::ReadOnly),
            "rollback" => Some(PrepareVote::Rollback),
            _ => None,
        }
    }

    /// Reads the answer to a commit or a rollback (P7).
    pub fn ended(&self, outcome: Outcome) -> Option<ResourceResponse> {
        match (self.status, outcome) {
            (409, Outcome::Committed) => Some(ResourceResponse::Heuristic(Heuristic::Rollback)),
            (409, Outcome::RolledBack) => Some(ResourceResponse::Heuristic(Heuristic::Commit)),
            _ => self.is_success().then_some(ResourceResponse::Done),
        }
    }

    /// Reads the list of prepared branches, and leaves out the names that no Handfast coordinator has made.
    pub fn branches(&self) -> Option<Vec<PreparedName>> {
        let list = self.json()?;
        let names: Option<Vec<&str>> = list.as_array()?.iter().map(Value::as_str).collect();
        Some(names?.into_iter().filter_map(|name| name.parse().ok()).collect())
    }

    /// Reads the text of a coordinator. The inner `None` means that the participant has none.
    pub fn stored(&self) -> Option<Option<Stored>> {
        if self.status == 404 {
            return Some(None);
        }
        let text = std::str::from_utf8(&self.body).ok().filter(|_| self.is_success())?;
        let (resource, rest) = text.trim().strip_prefix("resource ")?.split_once(" incarnation ")?;
        let (incarnation, epoch) = rest.split_once(" epoch ")?;
        Some(Some(Stored { resource: Uuid::try_parse(resource).ok()?, record: attachment_record(incarnation, epoch)? }))
    }

    fn json(&self) -> Option<Value> {
        serde_json::from_slice(&self.body).ok().filter(|_| self.is_success())
    }
}

/// The status and the beginning of the body, on one line.
impl fmt::Display for Answer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let reason = StatusCode::from_u16(self.status).ok().and_then(|status| status.canonical_reason());
        write!(f, "{}", self.status)?;
        reason.iter().try_for_each(|reason| write!(f, " {reason}"))?;
        let body = String::from_utf8_lossy(&self.body);
        let mut characters = body.trim().chars().map(|c| if c.is_control() { ' ' } else { c });
        let shown: String = characters.by_ref().take(ANSWER_SHOWN_MAX).collect();
        match (shown.is_empty(), characters.next()) {
            (true, _) => f.write_str(" and no body"),
            (false, None) => write!(f, " and `{shown}`"),
            (false, Some(_)) => write!(f, " and `{shown}...`"),
        }
    }
}

impl fmt::Display for Stored {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let AttachmentRecord { incarnation, epoch } = self.record;
        write!(f, "resource {} incarnation {} epoch {epoch}", self.resource, incarnation_text(incarnation))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn answer(status: u16, body: &str) -> Answer {
        Answer { status, body: body.into() }
    }

    #[test]
    fn only_a_vote_in_a_successful_answer_counts() {
        assert_eq!(answer(201, r#"{"vote": "commit", "more": 1}"#).vote(), Some(PrepareVote::Commit));
        assert_eq!(answer(200, r#"{"vote":"read-only"}"#).vote(), Some(PrepareVote::ReadOnly));
        for (status, body) in
            [(500, r#"{"vote":"commit"}"#), (200, r#"{"vote":"Commit"}"#), (200, r#"["commit"]"#), (204, "")]
        {
            assert_eq!(answer(status, body).vote(), None, "{status} {body}");
        }
    }

    #[test]
    fn a_stored_text_is_read_back() {
        let text = "resource 00000000-0000-0000-0000-000000000007 incarnation 0000000000000abc epoch 5";
        assert_eq!(answer(200, &format!("{text}\n")).stored().unwrap().unwrap().to_string(), text);
        assert_eq!(answer(404, "<html>").stored(), Some(None));
        assert_eq!(answer(200, &format!("{text:?}")).stored(), None);
    }
}
