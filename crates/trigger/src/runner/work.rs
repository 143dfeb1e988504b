//! The work of one transaction: the statements, replies, sends, moves and outside action for each of its messages.

use std::time::Duration;

use handfast_client::{Protection, Received, Transaction};
use handfast_connector::Action;
use handfast_db::Wanted;
use serde_json::value::RawValue;

use crate::parameters::is_about_signature;
use crate::runner::act::{Acted, act};
use crate::runner::failure::{Failure, FailureKind};
use crate::runner::forward::Targets;
use crate::runner::observer::{Reporter, WorkerStep};
use crate::runner::opening::require_plaintext;
use crate::runner::reply::reply;
use crate::runner::statements::{Limit, Statements};
use crate::xml::typed_xml_to_json;
use crate::{BodyFormat, ParameterError, Parameters, XmlError};

/// The actions of a rule or a file, with their statements parsed for their database.
#[derive(Debug)]
pub struct Work {
    pub format: BodyFormat,
    pub database: Option<Statements>,
    /// There is none beside a database, and a batch then has one message.
    pub outside: Option<Box<dyn Action>>,
    pub targets: Targets,
    pub reply: Option<Wanted>,
    pub reply_protection: Protection,
    pub verifies: bool,
    pub decrypts: bool,
}

/// How a transaction does its work.
#[derive(Debug, Clone, Copy)]
pub struct Plan {
    /// The time that the statements or the outside action of one message may take.
    pub timeout: Duration,
    /// The previous attempt did not finish, so this attempt diagnoses the cause.
    pub is_careful: bool,
    /// The work is expected to succeed quickly. The sends go with the commit request, and the server persists them while
    /// the statements run. Otherwise each step waits for the one before, so that a failure shows its exact cause.
    pub overlaps: bool,
    /// The destination of an outside action may still be working on an earlier try.
    pub is_repeat: bool,
}

/// How far the statements of a batch got.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Progress {
    /// The messages whose statements all finished.
    pub messages: usize,
    pub elapsed: Duration,
}

impl Work {
    /// `verified` has the value of `:handfast` for each message, if the trigger verifies. An outside action is the last
    /// step, and the caller judges its outcome.
    pub async fn process(
        &self,
        transaction: &mut Transaction,
        (batch, verified): (&[Received], &[Box<RawValue>]),
        plan: Plan,
        progress: &mut Option<Progress>,
        reporter: &Reporter,
    ) -> Result<Option<Acted>, Failure> {
        let (id, is_ahead) = (transaction.id(), transaction.is_delegated());
        let fields = self.outside.as_ref().map_or(&[][..], |action| action.fields());
        let of_statements = self.database.iter().flat_map(Statements::parameters);
        let mut parameters = self.targets.send_key.iter().chain(fields).chain(of_statements);
        let needs_body = parameters.any(|parameter| !self.verifies || !is_about_signature(parameter));
        let needs_plaintext = needs_body || self.outside.is_some() || self.reply.is_some() && self.database.is_none();
        let marks = self.database.as_ref().map(|database| database.marks(id, batch, reporter)).transpose()?;
        let converted = if needs_body && self.format == BodyFormat::Xml { self.convert(batch)? } else { Vec::new() };
        let (mut bound, mut values, mut forwarding) = (Vec::new(), Vec::new(), self.targets.forwarding());
        // All values are looked up before the database gets any statement.
        for (index, message) in batch.iter().enumerate() {
            let mut add = || {
                if needs_plaintext {
                    require_plaintext(message)?;
                }
                let json = converted.get(index).map_or(&message.body[..], String::as_bytes);
                let body = needs_body.then(|| Parameters::parse(json)).transpose()?;
                let verified = verified.get(index).map(Box::as_ref);
                let body =
                    body.or_else(|| verified.map(|_| Parameters::none())).map(|body| body.with_verified(verified));
                if !is_ahead {
                    self.targets.add(&mut forwarding, (message, body.as_ref()), id, reporter)?;
                }
                for (field, body) in fields.iter().zip(body.iter().cycle()) {
                    values.push(body.value(field)?.text().to_owned());
                }
                match self.database.as_ref().zip(marks.as_ref()) {
                    Some((database, marks)) => database.bind((message, body), marks[index].as_ref(), &mut bound),
                    None => Ok(()),
                }
            };
            add().map_err(|kind: FailureKind| kind.at(index))?;
        }
        let Some((database, marks)) = self.database.as_ref().zip(marks.as_ref()) else {
            for (index, request) in batch.iter().enumerate().filter(|_| self.reply.is_some()) {
                reply(transaction, (&self.reply_protection, reporter), request, Some(request.body.clone()))
                    .await
                    .map_err(|kind| kind.at(index))?;
            }
            // The action cannot be undone, so it waits until the server has accepted everything else.
            forwarding.run(transaction, plan.overlaps && self.outside.is_none(), reporter).await?;
            *progress = Some(Progress { messages: batch.len(), elapsed: Duration::ZERO });
            let Some(action) = &self.outside else { return Ok(None) };
            let trace = reporter.spans.as_ref().and_then(|spans| spans.headers(id));
            return Ok(Some(act(action.as_ref(), &batch[0], &values, trace.as_ref(), plan).await));
        };
        let resource = database.resource();
        let (mut later, mut is_delegated) = ((!is_ahead).then_some(forwarding), is_ahead);
        // A reply needs the rows, so the commit cannot be requested ahead of the statements.
        if let Some(forwarding) = later.take_if(|_| plan.overlaps && self.reply.is_none()) {
            forwarding.run(transaction, true, reporter).await?;
            is_delegated = transaction.request_commit_ahead(resource.as_str()).await?;
        }
        let limit = Limit::new(plan, batch.len(), is_delegated);
        let pair = |message| [WorkerStep::Writes { resource, message }, WorkerStep::Wrote { resource, message }];
        let mut steps = reporter.steps(batch.iter().map(pair));
        let work = (batch, bound.as_slice(), marks.as_slice());
        // The wait for a connection leaves time for `go` to arrive.
        database.join(transaction).await?;
        let is_last = plan.overlaps && transaction.has_go();
        if is_last {
            // The database may commit before it responds.
            steps.drain(..).chain([WorkerStep::Commits]).for_each(|step| reporter.report(id, step));
        }
        let running = async {
            match self.reply {
                Some(wanted) => {
                    let replies = (wanted, &self.reply_protection, reporter);
                    database.run_and_reply(transaction, work, replies, limit, progress).await
                }
                None => database.run(transaction, work, (limit, is_last), progress).await,
            }
        };
        reporter.around(id, steps, running).await?;
        match later {
            Some(forwarding) => forwarding.run(transaction, plan.overlaps, reporter).await.map(|()| None),
            None => Ok(None),
        }
    }

    /// Does the part of [`Self::process`] that precedes the statements, if there are any.
    pub async fn delegate_ahead(
        &self,
        transaction: &mut Transaction,
        batch: &[Received],
        reporter: &Reporter,
    ) -> Result<bool, Failure> {
        let Some(database) = &self.database else { return Ok(false) };
        let has_key = self.targets.send_key.is_some();
        let converted = if has_key && self.format == BodyFormat::Xml { self.convert(batch)? } else { Vec::new() };
        let mut forwarding = self.targets.forwarding();
        for (index, message) in batch.iter().enumerate() {
            let json = converted.get(index).map_or(&message.body[..], String::as_bytes);
            let mut add = || {
                let body = has_key.then(|| Parameters::parse(json)).transpose()?;
                self.targets.add(&mut forwarding, (message, body.as_ref()), transaction.id(), reporter)
            };
            add().map_err(|kind: FailureKind| kind.at(index))?;
        }
        forwarding.run(transaction, true, reporter).await?;
        if transaction.delegate_ahead(database.resource()).await { Ok(true) } else { Err(FailureKind::Shortcut.into()) }
    }

    /// Returns the JSON of each XML body.
    pub fn convert(&self, batch: &[Received]) -> Result<Vec<String>, Failure> {
        // The error goes to the server, which must not see plaintext (S24).
        let reported = |error: XmlError| if self.decrypts { error.without_cause() } else { error };
        let json = |message: &Received| -> Result<String, FailureKind> {
            require_plaintext(message)?;
            let json = typed_xml_to_json(&message.body, self.database.as_ref().map(Statements::types));
            Ok(json.map_err(|error| ParameterError::NotXml(reported(error)))?)
        };
        batch.iter().enumerate().map(|(index, message)| json(message).map_err(|kind| kind.at(index))).collect()
    }
}
