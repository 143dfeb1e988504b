//! The connections from the source to the destination, each of which preserves order. The source reads responses only
//! from the newest connection; the destination may still read requests from older ones.

use std::collections::VecDeque;

use super::world::{Place, Placed};

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Request {
    Attach,
    /// `follows`: the place before the message, if there ever was one (P36).
    Deliver {
        follows: Option<Place>,
        message: Placed,
    },
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Response {
    Attached,
    /// The message has reached the destination, now or earlier.
    Reached {
        place: Place,
        refused: bool,
    },
    /// The place before the message has not reached the destination, so nothing was taken (P36).
    Gap,
    /// Nothing was taken for now (P38).
    Backpressure,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
struct Link {
    number: u8,
    requests: VecDeque<Request>,
    responses: VecDeque<Response>,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, Default)]
pub struct Links {
    /// The source's present connection.
    open: Option<Link>,
    /// Connections that the source has given up, with the requests that the destination has not read.
    older: Vec<Link>,
    /// The number of connections so far.
    count: u8,
}

impl Links {
    pub(super) fn open(&mut self) {
        self.count += 1;
        let requests = VecDeque::from([Request::Attach]);
        self.open = Some(Link { number: self.count, requests, responses: VecDeque::new() });
    }

    /// The source hears no more answers. Its requests may still arrive.
    pub(super) fn leave(&mut self) {
        let left = self.open.take().filter(|link| !link.requests.is_empty());
        self.older.extend(left.map(|link| Link { responses: VecDeque::new(), ..link }));
    }

    /// The destination reads nothing more from any connection.
    pub(super) fn cut(&mut self) {
        (self.open, self.older) = (None, Vec::new());
    }

    pub(super) fn send(&mut self, request: Request) {
        self.open.iter_mut().for_each(|link| link.requests.push_back(request));
    }

    pub(super) fn response(&mut self, number: u8, response: Response) {
        let heard = self.open.iter_mut().filter(|link| link.number == number);
        heard.for_each(|link| link.responses.push_back(response));
    }

    /// The next request of each connection, with the connection's number.
    pub(super) fn requests(&self) -> impl Iterator<Item = (u8, Request)> {
        let links = self.older.iter().chain(&self.open);
        links.filter_map(|link| Some((link.number, *link.requests.front()?)))
    }

    pub(super) fn read(&mut self, number: u8) -> Option<Request> {
        let link = self.older.iter_mut().chain(&mut self.open).find(|link| link.number == number)?;
        let request = link.requests.pop_front();
        self.older.retain(|link| !link.requests.is_empty());
        request
    }

    pub(super) fn has_response(&self) -> bool {
        self.open.as_ref().is_some_and(|link| !link.responses.is_empty())
    }

    pub(super) fn read_response(&mut self) -> Option<Response> {
        self.open.as_mut()?.responses.pop_front()
    }

    /// Whether every request on the present connection has been answered, and every answer heard.
    pub(super) fn is_answered(&self) -> bool {
        self.open.iter().all(|link| link.requests.is_empty() && link.responses.is_empty())
    }
}
