//! `[from.mailbox]`: makes a message of each mail in a folder, and then moves the mail away.
//!
//! The folder is the only state. A mail that was sent but not moved is fetched again, and has the same idempotency key.

mod connection;
mod folder;
mod section;
mod session;

use std::collections::VecDeque;
use std::time::Duration;

use handfast_connector::limits::FETCH_BYTES_MAX;
use handfast_connector::{Endpoint, Guarantee, Incoming, Source, SourceError, Verdict, async_trait, once_id};
use tokio::task::spawn_blocking;

pub use section::SourceSection;

use crate::content::{MailError, mail_to_message};
use crate::limits::{DOWNLOAD_REFUSALS_MAX, MAIL_BYTES_MAX};
use folder::Folder;
use session::{Listing, Session};

#[derive(Debug)]
struct Settings {
    endpoint: Endpoint,
    folder: Folder,
    done: Folder,
    failed: Folder,
    interval: Duration,
}

impl Settings {
    /// The key must stay the same in later versions.
    fn once_id(&self, validity: u32, uid: u32) -> String {
        let (host, user) = (self.endpoint.host().to_ascii_lowercase(), self.endpoint.user().unwrap_or_default());
        let numbers = format!("{} {validity} {uid}", self.endpoint.port());
        once_id("mail", &[host.as_bytes(), user.as_bytes(), self.folder.to_string().as_bytes(), numbers.as_bytes()])
    }
}

#[derive(Debug)]
pub struct Mailbox {
    settings: Settings,
    /// Each call takes the session, and returns it if all went well. An error or a cancellation thus ends it.
    session: Option<Session>,
    /// The `UIDVALIDITY` to which the UIDs below belong.
    validity: Option<u32>,
    unsettled: VecDeque<u32>,
    /// The mails of the last batch that the server claims to have moved.
    moved: Vec<u32>,
    /// The UID whose download was refused last, and how often that has happened.
    refusals: (u32, u32),
}

impl Mailbox {
    fn new(settings: Settings) -> Mailbox {
        Mailbox {
            settings,
            session: None,
            validity: None,
            unsettled: VecDeque::new(),
            moved: Vec::new(),
            refusals: (0, 0),
        }
    }

    async fn list(&mut self) -> Result<(Session, Listing), SourceError> {
        // Servers end idle sessions and those whose token has expired, so only the error of a new session counts.
        if let Some(mut session) = self.session.take()
            && let Ok(listing) = session.list(&self.settings.folder).await
        {
            return Ok((session, listing));
        }
        let mut session = Session::open(&self.settings, self.validity.is_some()).await?;
        let listing = session.list(&self.settings.folder).await?;
        Ok((session, listing))
    }

    /// Counts a refused download. Returns whether to give up on the mail.
    fn count_refusal(&mut self, uid: u32) -> bool {
        let earlier = if self.refusals.0 == uid { self.refusals.1 } else { 0 };
        self.refusals = (uid, earlier + 1);
        self.refusals.1 >= DOWNLOAD_REFUSALS_MAX
    }

    /// Compares a listing with the last batch, and forgets that batch.
    fn advance(&mut self, listing: &Listing) -> Result<(), SourceError> {
        self.unsettled.clear();
        let moved = std::mem::take(&mut self.moved);
        if self.validity.replace(listing.validity).is_some_and(|earlier| earlier != listing.validity) {
            let folder = &self.settings.folder;
            tracing::warn!("{folder} has a new UIDVALIDITY; a mail that was sent but not yet moved is sent again");
        } else if let Some(uid) = moved.iter().find(|uid| listing.sizes.contains_key(uid)) {
            return Err(SourceError::Stop(format!(
                "the mail with UID {uid} is still there after it was moved; the user must be allowed to delete mails"
            )));
        }
        Ok(())
    }
}

#[async_trait]
impl Source for Mailbox {
    fn origin(&self) -> String {
        format!("{}/{}", self.settings.endpoint, self.settings.folder)
    }

    fn guarantee(&self) -> Guarantee {
        Guarantee::Deduplicated
    }

    fn interval(&self) -> Duration {
        self.settings.interval
    }

    async fn fetch(&mut self) -> Result<Vec<Incoming>, SourceError> {
        let (mut session, listing) = self.list().await?;
        self.advance(&listing)?;
        let (mut batch, mut bytes) = (Vec::new(), 0);
        for (&uid, &size) in &listing.sizes {
            if size as usize > MAIL_BYTES_MAX {
                batch.push(Incoming::Unusable(MailError::TooLarge.to_string()));
            } else {
                match session.download(uid, size).await {
                    Ok(None) => continue,
                    Ok(Some(raw)) => {
                        bytes += raw.len();
                        batch.push(incoming(raw, self.settings.once_id(listing.validity, uid)).await);
                    }
                    Err(failure) if failure.may_last() && !batch.is_empty() => break,
                    Err(failure) => {
                        let gives_up = failure.may_last() && self.count_refusal(uid);
                        let error = failure.wait(&format!("download the mail with UID {uid}"));
                        if !gives_up {
                            return Err(error);
                        }
                        batch.push(Incoming::Unusable(error.to_string()));
                    }
                }
            }
            self.unsettled.push_back(uid);
            if bytes >= FETCH_BYTES_MAX {
                break;
            }
        }
        if batch.is_empty() && listing.count > 0 {
            return Err(SourceError::Wait("the listed mails are gone; another client may have moved them".to_owned()));
        }
        self.session = Some(session);
        Ok(batch)
    }

    async fn settle(&mut self, verdicts: Vec<Verdict>) -> Result<(), SourceError> {
        let mut session = self.session.take().ok_or_else(|| SourceError::Wait("the session has ended".to_owned()))?;
        let (mut done, mut failed) = (Vec::new(), Vec::new());
        for (verdict, uid) in verdicts.iter().zip(std::iter::from_fn(|| self.unsettled.pop_front())) {
            match verdict {
                Verdict::Accept => done.push(uid),
                Verdict::Reject(_) => failed.push(uid),
            }
        }
        for (folder, uids) in [(&self.settings.done, done), (&self.settings.failed, failed)] {
            if !uids.is_empty() {
                session.move_to(folder, &uids).await?;
                self.moved.extend(uids);
            }
        }
        self.session = Some(session);
        Ok(())
    }

    async fn close(&mut self) {
        if let Some(session) = self.session.take() {
            session.log_out().await;
        }
    }
}

/// Converts a mail on another thread, where a large one delays nothing and a panic fails only that mail.
async fn incoming(raw: Vec<u8>, once: String) -> Incoming {
    match spawn_blocking(move || mail_to_message(&raw)).await {
        Ok(Ok(message)) => Incoming::Message { message, once: Some(once), order_key: None, original: None },
        Ok(Err(error)) => Incoming::Unusable(error.to_string()),
        Err(_) => Incoming::Unusable("it cannot be parsed".to_owned()),
    }
}
