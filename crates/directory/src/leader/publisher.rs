//! Publishes this machine's listing whenever it differs from the stored one. A later version of it that arrives from
//! another machine is stored like any other, so a server that was set back goes on above it (P47).

use std::sync::Arc;

use handfast_protocol::Timestamp;

use super::{Context, Leader};
use crate::directory::Directory;
use crate::document::{Body, Document, Draft, Owner};
use crate::event::{Action, Order, Ticket};
use crate::limits::PUBLISH_EVERY;
use crate::listing::Listing;
use crate::state::Command;

#[derive(Debug, Clone, Default)]
pub(super) struct Publisher {
    wanted: Option<Wanted>,
    /// The revision of the catalog with which the stored listing was last compared.
    compared: Option<u64>,
    not_before: Timestamp,
    /// Set while a comparison waits for `not_before`.
    pub due: Option<Timestamp>,
    /// The numbers of comparisons that have begun and that have ended. They differ while a listing is signed and
    /// stored.
    pub begun: u64,
    pub ended: u64,
}

/// The listing as it should be.
#[derive(Debug, Clone)]
pub(super) struct Wanted {
    revision: u64,
    pub listing: Listing,
    /// The number of queues and keys that do not fit.
    pub omitted: usize,
}

impl Publisher {
    /// Notes a change of something other than the catalog.
    pub fn invalidate(&mut self) {
        (self.wanted, self.compared) = (None, None);
    }

    pub fn signed(&mut self, document: Option<Arc<Document>>, out: &mut Vec<Action>) {
        match document {
            Some(document) => out.push(Action::Propose { command: Command::Store(document), ticket: Ticket::Listing }),
            None => self.finish(),
        }
    }

    /// Ends a publication. The next comparison finds out whether it has had an effect.
    pub fn finish(&mut self) {
        (self.ended, self.compared) = (self.begun, None);
    }
}

impl Leader {
    /// Returns the listing that this machine has published or is about to; `None` if it cannot publish.
    pub(super) fn wanted_listing(&mut self, context: Context<'_>, directory: &Directory) -> Option<&Wanted> {
        self.check_publishing(context, directory).ok()?;
        let (host, revision) = (self.host.as_ref()?, context.catalog_revision);
        self.publisher.wanted.take_if(|wanted| wanted.revision != revision);
        Some(self.publisher.wanted.get_or_insert_with(|| {
            let key = directory.membership().keys.encryption;
            let (listing, omitted) = Listing::new(&context.state.placement, host, key, (context.catalog)());
            Wanted { revision, listing, omitted }
        }))
    }

    pub(super) fn publish(&mut self, context: Context<'_>, out: &mut Vec<Action>) {
        let publisher = &mut self.publisher;
        publisher.due = None;
        let Some(directory) = context.state.get() else { return };
        if publisher.compared == Some(context.catalog_revision) || publisher.begun != publisher.ended {
            return;
        }
        if context.now < publisher.not_before {
            publisher.due = Some(publisher.not_before);
            return;
        }
        let owner = Owner::Machine(directory.here().clone());
        let stored = directory.document(&owner);
        let Some(Wanted { listing, .. }) = self.wanted_listing(context, directory) else { return };
        let is_current = stored.is_some_and(|stored| {
            stored.listing() == Some(listing) && stored.header().adopted_at == directory.membership().adopted_at
        });
        if !is_current {
            let number = stored.map_or(0, |stored| stored.header().number).saturating_add(1);
            let header = directory.membership().header(owner, number, context.date);
            let draft = Draft { header, body: Body::Listing(listing.clone()) };
            out.push(Action::Order(Order::Sign { epoch: context.epoch, draft }));
        }
        let publisher = &mut self.publisher;
        (publisher.compared, publisher.not_before) = (Some(context.catalog_revision), context.now.after(PUBLISH_EVERY));
        publisher.begun += 1;
        publisher.ended += u64::from(is_current);
    }
}
