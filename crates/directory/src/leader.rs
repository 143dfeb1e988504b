//! The directory's in-memory state for one epoch.
//!
//! | module | decides |
//! |---|---|
//! | `changes` | the changes that administrators and new machines ask for, one at a time |
//! | `publisher` | when this machine's listing is published |
//! | `uplinks` | which connections the exchange of documents needs, and when a machine roams |
//! | `links` | whom to call, which connection counts, and who is down |
//! | `exchange` | which documents are sent and taken |
//! | `petitions` | how a join gets to the founder |
//! | `queries` | the answers to requests that change nothing |

mod changes;
mod exchange;
mod links;
mod petitions;
mod publisher;
mod queries;
mod uplinks;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::{fmt, mem};

use handfast_protocol::directory::MachineName;
use handfast_protocol::{Incarnation, RequestId, Timestamp};

use crate::directory::Directory;
use crate::document::{Document, Owner};
use crate::event::{Action, Event, Host, Link, Notice, Order, Ticket};
use crate::frame::Frame;
use crate::listing::Catalog;
use crate::request::{Refused, Request};
use crate::state::State;
use changes::{Change, Changes};
pub use links::Failure;
use links::{Connection, Peer};
use petitions::Petitions;
use publisher::Publisher;

/// What the leader sees of the rest of the state machine during one step.
#[derive(Clone, Copy)]
pub struct Context<'a> {
    pub state: &'a State,
    pub now: Timestamp,
    /// The date of `now`, for other machines (P109).
    pub date: Timestamp,
    pub incarnation: Incarnation,
    pub epoch: u64,
    /// Changes whenever the result of `catalog` may have.
    pub catalog_revision: u64,
    pub catalog: &'a dyn Fn() -> Catalog,
    pub has_users: &'a dyn Fn() -> bool,
    /// Counts the messages and envelopes that wait for other machines.
    pub messages_waiting: &'a dyn Fn() -> u64,
}

impl fmt::Debug for Context<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Context").field("now", &self.now).finish_non_exhaustive()
    }
}

impl<'a> Context<'a> {
    fn directory(&self) -> Result<&'a Directory, Refused> {
        self.state.get().ok_or(Refused::NoDirectory)
    }
}

#[derive(Debug, Clone, Default)]
pub struct Leader {
    host: Option<Host>,
    changes: Changes,
    publisher: Publisher,
    petitions: Petitions,
    links: BTreeMap<Link, Connection>,
    /// The machines that are connected, wanted or down.
    peers: BTreeMap<MachineName, Peer>,
    uplinks: BTreeSet<MachineName>,
    /// The latest document of each owner that has been received and proposed, and is not applied yet.
    proposed: BTreeMap<Owner, Arc<Document>>,
    review_at: Option<Timestamp>,
    /// Whether connections have documents to send that they have not been offered.
    has_news: bool,
    /// Whether a [`Notice::Changed`] is due.
    has_changed: bool,
}

impl Leader {
    /// Whether [`Leader::drive`] has anything to do. It has not on a server without a directory.
    #[inline]
    pub fn is_active(&self, state: &State) -> bool {
        state.get().is_some() || self.review_at.is_some() || !self.changes.is_empty()
    }

    /// `None` until the server has reported it in this epoch.
    pub fn host(&self) -> Option<&Host> {
        self.host.as_ref()
    }

    pub fn request(&mut self, context: Context<'_>, id: RequestId, request: Request, out: &mut Vec<Action>) {
        let response = match request {
            Request::Show => self.status(context),
            Request::ListMachines { after, limit } => self.machines(context, after.as_ref(), limit),
            Request::Route { from, to } => self.route(context, from.as_ref(), &to),
            Request::Find(query) => self.find(context, &query),
            request => match self.changes.push(context.now, Change::Request(id, request)) {
                Ok(()) => return self.drive(context, out),
                Err(refused) => Err(refused),
            },
        };
        out.push(Action::Response { request: id, response });
    }

    pub fn event(&mut self, context: Context<'_>, event: Event, out: &mut Vec<Action>) {
        let now = context.now;
        match event {
            Event::Host(host) => {
                self.host = Some(host);
                self.publisher.invalidate();
                self.review_soon(now);
            }
            Event::Signed { epoch, .. } if epoch != context.epoch => {}
            Event::Signed { owner: Owner::Topology, document, .. } => self.topology_signed(document, out),
            Event::Signed { document, .. } => self.publisher.signed(document, out),
            Event::Connected { link, machine, key, is_outbound } => {
                self.connected(context, link, Connection::new(machine, key, is_outbound, now), out);
            }
            Event::DialFailed { machine, problem, is_not_listed } => {
                self.dial_failed(&machine, Failure { since: now, problem, is_not_listed }, out);
            }
            Event::Closed { link, problem, is_silent } => self.closed(now, link, problem, is_silent, out),
            Event::Received { link, frame } => self.received(context, link, frame, out),
            Event::Presented(document) => drop(self.take(context, document, None, out)),
            Event::Petition { link, petition, candidate } => self.petition(context, link, petition, candidate, out),
        }
        self.drive(context, out);
    }

    fn received(&mut self, context: Context<'_>, link: Link, frame: Frame, out: &mut Vec<Action>) {
        let (Some(connection), Some(directory)) = (self.links.get_mut(&link), context.state.get()) else { return };
        match (frame, connection.greeted.is_some()) {
            (Frame::Greeting(greeting), false) => self.greeted(context, directory, link, greeting, out),
            (Frame::Document(document), true) => self.document_received(context, link, document, out),
            (Frame::Taken, true) => connection.exchange.confirmed(directory, link, out),
            (Frame::Verdict { petition, result }, true) => self.petitions.answered(link, petition, result, out),
            (Frame::Payload(bytes), true) => {
                connection.used_at = context.now;
                let machine = connection.machine.clone();
                if self.link_to(&machine) == Some(link) {
                    out.push(Action::Notice(Notice::Payload { machine, link, bytes }));
                }
            }
            (Frame::KeepAlive, _) => {}
            _ => self.close(context.now, link, out),
        }
    }

    /// Takes the result of a proposed command. The state may already show later commands, so the consequences are left
    /// to the next [`Leader::drive`].
    pub fn applied(&mut self, context: Context<'_>, ticket: Ticket, has_effect: bool, out: &mut Vec<Action>) {
        let stored = match ticket {
            Ticket::Change(_) | Ticket::Admission(_) => {
                self.change_applied(context, has_effect, out).map(|owner| (owner, None))
            }
            Ticket::Listing => {
                self.publisher.finish();
                context.state.get().map(|directory| (Owner::Machine(directory.here().clone()), None))
            }
            Ticket::Received { owner, version, from } => {
                if self.proposed.get(&owner).is_some_and(|latest| latest.version() == version) {
                    self.proposed.remove(&owner);
                }
                self.document_applied(context, &owner, from, out);
                Some((owner, from))
            }
        };
        if has_effect {
            if let Some((owner, from)) = stored {
                self.spread(&owner, from);
                self.redial_soon(context.now, &owner);
            }
            self.has_changed = true;
            self.review_soon(context.now);
        }
    }

    /// Does what is due. Call it when an epoch begins, at each tick, and when all results of an apply are delivered.
    pub fn drive(&mut self, context: Context<'_>, out: &mut Vec<Action>) {
        self.pass_petitions_on(context, out);
        if self.review_at.take_if(|due| *due <= context.now).is_some() {
            self.review(context, out);
        }
        self.publish(context, out);
        self.advance_changes(context, out);
        if let Some(directory) = context.state.get().filter(|_| mem::take(&mut self.has_news)) {
            self.links.iter_mut().for_each(|(link, connection)| connection.exchange.send(directory, *link, out));
        }
        if mem::take(&mut self.has_changed) {
            out.push(Action::Notice(Notice::Changed));
        }
    }

    /// When [`Leader::drive`] is due next. Changes and petitions that wait are looked at with each review.
    #[inline]
    pub fn next_tick(&self) -> Option<Timestamp> {
        let review = self.review_at?;
        Some(self.publisher.due.map_or(review, |due| due.min(review)))
    }

    /// Ends the epoch. Returns the orders that close the connections, and the open requests, each with whether it may
    /// have taken effect.
    pub fn settle(self) -> (Vec<Order>, Vec<(RequestId, bool)>) {
        (self.links.into_keys().map(|link| Order::Close { link }).collect(), self.changes.into_requests())
    }

    fn review_soon(&mut self, at: Timestamp) {
        self.review_at = Some(self.review_at.map_or(at, |due| due.min(at)));
    }

    /// Checks that this server may sign for its machine.
    fn check_publishing(&self, context: Context<'_>, directory: &Directory) -> Result<(), Refused> {
        if directory.is_removed() {
            return Err(Refused::Removed(directory.here().clone()));
        }
        if let Some(problem) = self.host.as_ref().and_then(|host| host.key_problem.clone()) {
            return Err(Refused::NoKeys(problem));
        }
        if directory.is_copy(context.incarnation) { Err(Refused::IsCopy(directory.here().clone())) } else { Ok(()) }
    }
}
