//! The IMAP commands that list, download and move mails.

use std::collections::BTreeMap;
use std::time::Duration;

use async_imap::imap_proto::{AttributeValue, MailboxDatum, Response, ResponseCode};
use handfast_connector::SourceError;

use super::Settings;
use super::connection::{Connection, Failure};
use super::folder::Folder;
use crate::limits::{
    COMMAND_WITHIN, DOWNLOAD_BYTES_PER_SECOND_MIN, IDLE_ANSWER_WITHIN, LISTED_MAILS_MAX, MAIL_BYTES_MAX,
};

/// The oldest mails of a folder.
#[derive(Debug)]
pub struct Listing {
    /// The folder's `UIDVALIDITY`. A server that changes it has given the mails new UIDs.
    pub validity: u32,
    /// The number of all mails in the folder.
    pub count: u32,
    /// The size of each listed mail, by its UID.
    pub sizes: BTreeMap<u32, u32>,
}

#[derive(Debug)]
pub struct Session {
    connection: Connection,
}

impl Session {
    /// Logs in, and creates the folders that the mails will be moved to.
    pub async fn open(settings: &Settings, has_worked: bool) -> Result<Session, SourceError> {
        let mut session = Session { connection: Connection::open(&settings.endpoint, has_worked).await? };
        if !session.connection.offers("MOVE").await? {
            return Err(SourceError::Stop("the server lacks the IMAP extension MOVE".to_owned()));
        }
        // A wrong source folder must stop the trigger before it has created anything.
        session.select(&settings.folder).await?;
        for folder in [&settings.done, &settings.failed] {
            session
                .create(folder)
                .await
                .map_err(|failure| failure.stop(&format!("create the folder {folder}"), has_worked))?;
        }
        Ok(session)
    }

    /// Does nothing if the folder exists.
    async fn create(&mut self, folder: &Folder) -> Result<(), Failure> {
        let (name, connection) = (folder.argument(), &mut self.connection);
        let status = format!("STATUS {name} (UIDVALIDITY)");
        match connection.run(&status, |_| ()).await {
            Err(Failure::Refused(_)) => {}
            result => return result,
        }
        match connection.run(&format!("CREATE {name}"), |_| ()).await {
            // Another trigger may have been faster.
            Err(Failure::Refused(_)) if connection.run(&status, |_| ()).await.is_ok() => return Ok(()),
            result => result?,
        }
        tracing::warn!("created the folder {folder}");
        // Many mail programs show only the folders that are subscribed.
        match connection.run(&format!("SUBSCRIBE {name}"), |_| ()).await {
            Err(Failure::Refused(_)) => Ok(()),
            result => result,
        }
    }

    /// Returns a listing without mails.
    async fn select(&mut self, folder: &Folder) -> Result<Listing, SourceError> {
        let (mut validity, mut count, mut is_read_only) = (None, None, false);
        let command = format!("SELECT {}", folder.argument());
        let selected = self.connection.run(&command, |response| match response {
            Response::MailboxData(MailboxDatum::Exists(exists)) => count = Some(*exists),
            Response::Data { outcome, .. } | Response::Done { outcome, .. } => match outcome.code {
                Some(ResponseCode::UidValidity(value)) => validity = Some(value),
                Some(ResponseCode::ReadOnly) => is_read_only = true,
                _ => {}
            },
            _ => {}
        });
        selected.await.map_err(|failure| failure.stop("open the folder", self.connection.has_worked))?;
        match (validity, count) {
            _ if is_read_only => Err(SourceError::Stop("the folder is read-only, so no mail can be moved".to_owned())),
            (Some(validity), Some(count)) => Ok(Listing { validity, count, sizes: BTreeMap::new() }),
            _ => Err(SourceError::Stop("the server reports no UIDVALIDITY or no number of mails".to_owned())),
        }
    }

    /// Lists by position. A search would return the whole folder, and a range of UIDs such as `9:*` always includes the
    /// last mail.
    pub async fn list(&mut self, folder: &Folder) -> Result<Listing, SourceError> {
        let mut listing = self.select(folder).await?;
        if listing.count == 0 {
            return Ok(listing);
        }
        let command = format!("FETCH 1:{} (UID RFC822.SIZE)", listing.count.min(LISTED_MAILS_MAX));
        let sizes = &mut listing.sizes;
        let listed = self.connection.run(&command, |response| {
            if let Some((uid, attributes)) = fetched(response) {
                for attribute in attributes {
                    if let AttributeValue::Rfc822Size(size) = attribute
                        && sizes.len() < LISTED_MAILS_MAX as usize
                    {
                        sizes.insert(uid, *size);
                    }
                }
            }
        });
        listed.await.map_err(|failure| failure.wait("list the mails"))?;
        Ok(listing)
    }

    /// Returns `None` if another client has removed the mail. It does not mark the mail as read.
    pub async fn download(&mut self, uid: u32, size: u32) -> Result<Option<Vec<u8>>, Failure> {
        // Some servers only estimate the size.
        let command = format!("UID FETCH {uid} (BODY.PEEK[]<0.{}>)", MAIL_BYTES_MAX + 1);
        let limit = COMMAND_WITHIN + Duration::from_secs((size / DOWNLOAD_BYTES_PER_SECOND_MIN).into());
        let mut raw = None;
        let downloaded = self.connection.run_within(limit, &command, |response| {
            if let Some((_, attributes)) = fetched(response).filter(|(found, _)| *found == uid) {
                for attribute in attributes {
                    if let AttributeValue::BodySection { data: Some(data), .. } = attribute {
                        raw = Some(data.to_vec());
                    }
                }
            }
        });
        downloaded.await?;
        // A server may answer with an empty text for a mail that is gone (RFC 2180, section 4.1.3).
        Ok(raw.filter(|raw| !raw.is_empty() || size == 0))
    }

    pub async fn move_to(&mut self, folder: &Folder, uids: &[u32]) -> Result<(), SourceError> {
        let uids: Vec<String> = uids.iter().map(u32::to_string).collect();
        let command = format!("UID MOVE {} {}", uids.join(","), folder.argument());
        let doing = format!("move mails to {folder}");
        self.connection.run(&command, |_| ()).await.map_err(|failure| match &failure {
            Failure::Refused(text) if text.starts_with("[NOPERM]") || text.starts_with("[CANNOT]") => {
                failure.stop(&doing, true)
            }
            _ => failure.wait(&doing),
        })
    }

    pub async fn log_out(mut self) {
        // Nothing depends on the answer.
        self.connection.run_within(IDLE_ANSWER_WITHIN, "LOGOUT", |_| ()).await.ok();
    }
}

/// The UID and the attributes in a response to `FETCH`. Servers also send such responses unasked, for changed flags.
fn fetched<'r, 'a>(response: &'r Response<'a>) -> Option<(u32, &'r [AttributeValue<'a>])> {
    let Response::Fetch(_, attributes) = response else { return None };
    attributes.iter().find_map(|attribute| match attribute {
        AttributeValue::Uid(uid) => Some((*uid, attributes.as_slice())),
        _ => None,
    })
}
