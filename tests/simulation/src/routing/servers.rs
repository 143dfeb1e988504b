//! The machines of the simulation, and the part of the server that drives each one's state machine.

use handfast_directory::{self as directory, Directory, Host};
use handfast_protocol::directory::{DirectoryChange, MachineName};
use handfast_protocol::{ConnectionId, RequestId};
use handfast_state_machine::{Action, EnvelopeTask, Event, Request, Seal};

use super::Machines;
use crate::member::Member;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Server {
    Plant,
    Berlin,
    /// The founder. It is a router, and never loses its disk.
    Hub,
    /// The router that cheats.
    Relay,
    /// A third router.
    Spare,
    /// A second source, which may be removed.
    Shop,
    /// The former leader of a cluster, which has not learned of its successor.
    Deposed,
}

impl Server {
    pub const MACHINES: [Server; 6] =
        [Server::Plant, Server::Berlin, Server::Hub, Server::Relay, Server::Spare, Server::Shop];
    pub const ROUTERS: [Server; 3] = [Server::Hub, Server::Relay, Server::Spare];
    const NAMES: [&str; 6] = ["plant", "berlin", "hub", "relay", "spare", "shop"];

    pub fn name(self) -> MachineName {
        MachineName::new(Server::NAMES[self as usize]).expect("it is a name")
    }

    pub fn named(name: &MachineName) -> Server {
        Server::MACHINES[Server::NAMES.iter().position(|own| *own == name.as_str()).expect("it is a machine")]
    }

    pub fn url(self) -> String {
        format!("https://{}", self.name())
    }
}

impl Machines {
    pub(super) fn member(&self, server: Server) -> &Member {
        match server {
            Server::Plant => &self.ends.plant,
            Server::Berlin => &self.ends.berlin,
            other => &self.others[&other],
        }
    }

    pub(super) fn member_mut(&mut self, server: Server) -> &mut Member {
        match server {
            Server::Plant => &mut self.ends.plant,
            Server::Berlin => &mut self.ends.berlin,
            other => self.others.get_mut(&other).expect("it exists"),
        }
    }

    /// The machine for which a server acts.
    pub(super) fn machine_of(&self, server: Server) -> Server {
        self.deposed.filter(|_| server == Server::Deposed).unwrap_or(server)
    }

    pub(super) fn running(&self) -> Vec<Server> {
        let servers = Server::MACHINES.into_iter().chain(self.deposed.map(|_| Server::Deposed));
        servers.filter(|server| !self.stopped.contains(server)).collect()
    }

    pub(super) fn directory(&self, server: Server) -> Option<&Directory> {
        self.member(server).node.state().directory.get()
    }

    pub(super) fn feed(&mut self, server: Server, event: Event) {
        let now = self.ends.now;
        self.member_mut(server).step(now, event);
    }

    pub(super) fn report(&mut self, server: Server, event: directory::Event) {
        self.note_event(server, &event);
        self.feed(server, Event::Machine(Box::new(event)));
    }

    /// Tells a new leader what only its server knows.
    pub(super) fn report_host(&mut self, server: Server) {
        let host = Host { url: server.url(), is_loopback_only: true, version: "1".to_owned(), key_problem: None };
        self.report(server, directory::Event::Host(host));
    }

    pub(super) fn ask(&mut self, server: Server, request: Request) -> RequestId {
        self.note(server, format_args!("{request:?}"));
        let now = self.ends.now;
        self.member_mut(server).send_request(now, ConnectionId(1), request)
    }

    pub(super) fn change(&mut self, server: Server, change: DirectoryChange) -> RequestId {
        self.ask(server, Request::Directory(Box::new(directory::Request::Change(change))))
    }

    /// Commits the next entry; `false` if there is none. A deposed leader has no quorum.
    pub(super) fn commit(&mut self, server: Server) -> bool {
        let now = self.ends.now;
        server != Server::Deposed && self.slow_disk != Some(server) && self.member_mut(server).commit(now)
    }

    /// Ticks if that is due, and carries out the actions of the state machine. Returns whether it did either.
    pub(super) fn serve(&mut self, server: Server) -> bool {
        let is_due = self.member(server).node.next_tick().is_some_and(|due| due <= self.ends.now);
        if is_due {
            self.feed(server, Event::Tick);
        }
        let actions = std::mem::take(&mut self.member_mut(server).for_machines);
        let has_acted = is_due || !actions.is_empty();
        for action in actions {
            match action {
                Action::Machine(order) => self.carry_out(server, *order),
                Action::Envelope(task) => {
                    if let EnvelopeTask::Seal(Seal { delivery: Some(outbound), .. }) = &*task
                        && self.machine_of(server) == Server::Plant
                    {
                        self.ends.note_departure(outbound);
                    }
                    self.tasks.entry(server).or_default().push_back(*task);
                }
                other => unreachable!("{other:?} is not for machines"),
            }
        }
        has_acted
    }
}
