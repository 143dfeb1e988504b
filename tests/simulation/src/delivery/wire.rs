//! The connections from `plant` to `berlin`. They carry `plant`'s deliveries, and the fetches with which it asks for
//! `berlin`'s.

use std::collections::{BTreeMap, VecDeque};

use handfast_protocol::{ConnectionId, RemoteName, RequestId};
use handfast_queue::leader::{self};
use handfast_state_machine::{
    Attached, Event, Fetched, LinkAction, LinkEvent, Outbound, Refusal, RemoteRequest, RemoteResponse, Request,
    Response,
};
use handfast_test_requests::incoming;
use uuid::Uuid;

use super::TwoServers;
use super::ends::berlin;

/// Few, so that `berlin` often has to wait for one.
const FETCHES_OPEN: usize = 2;

/// A connection. `berlin` may read its words after `plant` has given it up.
#[derive(Debug, Clone, Default)]
pub(super) struct Wire {
    pub is_open: bool,
    /// The connection ends at the deposed leader of `berlin`.
    pub is_misled: bool,
    pub to_berlin: VecDeque<RemoteRequest>,
    to_plant: VecDeque<Word>,
    /// Responses that wait for earlier ones, because the server reports them in the order of its requests.
    early: BTreeMap<RequestId, LinkEvent>,
    /// The fetched requests that `plant` is handling, each with `berlin`'s link.
    fetched: VecDeque<(RequestId, u64)>,
}

#[derive(Debug, Clone)]
enum Word {
    Answer(LinkEvent),
    Fetched(u64, Fetched<Outbound>),
}

impl Wire {
    /// Whether anybody will read a word of it.
    pub fn is_busy(&self) -> bool {
        !self.to_berlin.is_empty() || self.is_open && !self.to_plant.is_empty()
    }
}

/// The id under which each side knows a connection.
fn connection(link: u64) -> ConnectionId {
    ConnectionId(1_000 + link)
}

pub(super) fn plant() -> RemoteName {
    RemoteName::new("plant").expect("it is a name")
}

pub(super) fn fetch(source: u128, result: Option<(u64, LinkEvent)>) -> RemoteRequest {
    RemoteRequest::Fetch { source: Uuid::from_u128(source), result }
}

impl TwoServers {
    pub(super) fn lose_all(&mut self) {
        let open: Vec<u64> = self.wires.iter().filter(|(_, wire)| wire.is_open).map(|(link, _)| *link).collect();
        open.into_iter().for_each(|link| self.lose(link));
    }

    pub(super) fn lose_wire(&mut self) {
        if let Some(link) = self.pick(|wire| wire.is_open) {
            self.lose(link);
        }
    }

    pub(super) fn lose(&mut self, link: u64) {
        if let Some(wire) = self.wires.get_mut(&link) {
            wire.is_open = false;
        }
        self.say(link, LinkEvent::Lost { problem: "lost".to_owned() });
    }

    fn say(&mut self, link: u64, word: LinkEvent) {
        // Each leader ignores the links of the other.
        if let Some(deposed) = &mut self.deposed_plant {
            deposed.step(self.ends.now, Event::Remote { remote: berlin(), link, word: word.clone() });
        }
        self.ends.plant.step(self.ends.now, Event::Remote { remote: berlin(), link, word });
    }

    fn pick(&mut self, is_it: impl Fn(&Wire) -> bool) -> Option<u64> {
        let found: Vec<u64> = self.wires.iter().filter(|(_, wire)| is_it(wire)).map(|(link, _)| *link).collect();
        let at = if found.is_empty() { return None } else { self.ends.draw(found.len() as u64) };
        found.get(at as usize).copied()
    }

    /// `berlin` notices that a connection has ended.
    pub(super) fn hang_up(&mut self) {
        if let Some(link) = self.pick(|wire| !wire.is_open && wire.to_berlin.is_empty()) {
            self.wires.remove(&link);
            self.ends.berlin.step(self.ends.now, Event::Disconnected { connection: connection(link) });
        }
    }

    /// `berlin` reads the next words of any connection, also of one that `plant` has given up.
    pub(super) fn read_at_berlin(&mut self) {
        let Some(link) = self.pick(|wire| !wire.to_berlin.is_empty()) else { return };
        while let Some(req) = self.wires.get_mut(&link).and_then(|wire| wire.to_berlin.pop_front()) {
            let is_fetch = matches!(req, RemoteRequest::Fetch { .. });
            let deposed = self.deposed_berlin.as_mut().filter(|_| self.wires[&link].is_misled);
            let request = deposed.unwrap_or(&mut self.ends.berlin).send_request(
                self.ends.now,
                connection(link),
                Request::Remote(req),
            );
            self.open.insert(request, (link, is_fetch));
            if !is_fetch {
                break;
            }
        }
    }

    pub(super) fn read_at_plant(&mut self) {
        let Some(link) = self.pick(|wire| wire.is_open && !wire.to_plant.is_empty()) else { return };
        let Some(wire) = self.wires.get_mut(&link) else { return };
        match wire.to_plant.pop_front() {
            Some(Word::Answer(word)) => {
                if word == LinkEvent::Attached(Attached::Recorded) {
                    wire.to_berlin.extend(std::iter::repeat_n(fetch(1, None), FETCHES_OPEN));
                }
                wire.is_open = !matches!(word, LinkEvent::Lost { .. });
                self.say(link, word);
            }
            Some(Word::Fetched(of_berlin, request)) => {
                let request = match request {
                    Fetched::Attach { coordinator_identity, approach } => {
                        Fetched::Attach { coordinator_identity, approach }
                    }
                    Fetched::Deliver(outbound) => Fetched::Deliver(Box::new(incoming(*outbound))),
                };
                // A link of the deposed leader is refused here, where the deposed leader would never answer.
                let take = RemoteRequest::TakeFetched { remote: berlin(), link, request };
                let request = self.ends.plant.send_request(self.ends.now, connection(link), Request::Remote(take));
                wire.fetched.push_back((request, of_berlin));
            }
            None => {}
        }
    }

    pub(super) fn carry_orders(&mut self) {
        let of_deposed = self.deposed_plant.as_mut().map(|deposed| std::mem::take(&mut deposed.orders));
        for (link, order) in
            std::mem::take(&mut self.ends.plant.orders).into_iter().chain(of_deposed.unwrap_or_default())
        {
            let is_misled = self.deposed_berlin.is_some() && self.ends.draw(2) == 0;
            if let LinkAction::Deliver(outbound) = &order {
                self.ends.note_departure(outbound);
            }
            let wire = self.wires.entry(link).or_default();
            match order {
                LinkAction::Connect { .. } => {
                    (wire.is_open, wire.is_misled) = (true, is_misled);
                    let met = LinkEvent::Met { manager: Uuid::from_u128(2) };
                    wire.to_plant.push_back(Word::Answer(met));
                }
                LinkAction::Attach { coordinator_identity, approach } => {
                    wire.to_berlin.push_back(RemoteRequest::Attach {
                        coordinator_identity,
                        approach,
                        name: Some(plant()),
                    });
                }
                LinkAction::Deliver(outbound) => {
                    wire.to_berlin.push_back(RemoteRequest::TakeIn(Box::new(incoming(*outbound))));
                }
                LinkAction::Leave => wire.is_open = false,
            }
        }
    }

    pub(super) fn carry_answers(&mut self) {
        let mut responses = std::mem::take(&mut self.ends.berlin.responses);
        if let Some(deposed) = &mut self.deposed_berlin {
            // A deposed leader goes on delivering, as it would over a connection of its own.
            let is_fetch =
                |(request, _): &mut (RequestId, _)| self.open.get(request).is_some_and(|(_, is_fetch)| *is_fetch);
            responses.extend(deposed.responses.extract_if(.., is_fetch));
        }
        for (request, response) in responses {
            let Some(wire) = self.open.remove(&request).and_then(|(link, _)| self.wires.get_mut(&link)) else {
                continue;
            };
            match response {
                Ok(Response::Remote(RemoteResponse::Fetched { link, request })) => {
                    wire.to_plant.push_back(Word::Fetched(link, request));
                }
                response => drop(wire.early.insert(request, result(response))),
            }
        }
        for (link, wire) in self.wires.iter_mut().filter(|(_, wire)| wire.is_open) {
            let is_next = |request| self.open.range(..request).all(|(_, open)| *open != (*link, false));
            while let Some(response) = wire.early.first_entry().filter(|response| is_next(*response.key())) {
                wire.to_plant.push_back(Word::Answer(response.remove()));
            }
            while let Some((request, link)) = wire.fetched.front().copied()
                && let Some(response) = self.ends.plant.answer(request)
            {
                wire.fetched.pop_front();
                wire.to_berlin.push_back(fetch(1, Some((link, result(response)))));
            }
        }
        self.ends.note_commits();
    }
}

fn result(response: Result<Response, Refusal>) -> LinkEvent {
    match response {
        Ok(Response::Attached(attached)) => LinkEvent::Attached(attached),
        Ok(Response::Queue(leader::Response::Taken(taken))) => (*taken).into(),
        Ok(other) => unreachable!("no remote asks for {other:?}"),
        Err(refusal) => LinkEvent::Lost { problem: refusal.to_string() },
    }
}
