//! The scenario harness: one coordinator and its state, with a scripted clock, log and resources.

mod display;
mod parse;

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use handfast_coordinator::state::State;
use handfast_coordinator::{
    Action, CallFailed, CallId, Command, Coordinator, Done, Event, Identity, Proposal, Refused, Report, Request,
    Resource, ResourceRequest, ResourceResponse, Votes,
};
use handfast_protocol::{
    Caller, ConnectionId, CoordinatorId, CountedBlame, GlobalId, Incarnation, Outcome, RequestId, ResourceName,
    Timestamp, Xid,
};
use handfast_store::{MemStore, Overlay, Store};
use uuid::Uuid;

pub const COORDINATOR: CoordinatorId = CoordinatorId(Uuid::from_u128(0xC0));
pub const INCARNATION: Incarnation = Incarnation(1);
/// The incarnation of another data directory. Its ids start with F.
pub const OTHER_INCARNATION: Incarnation = Incarnation(2);

pub struct Harness {
    store: MemStore,
    state: State,
    coordinator: Coordinator,
    epoch: u64,
    now: Timestamp,
    proposals: VecDeque<(Proposal, Command)>,
    calls: BTreeMap<CallId, (Resource, ResourceRequest)>,
    barriers: VecDeque<u64>,
    requests: BTreeMap<RequestId, String>,
    last_request: u64,
    shown: Vec<String>,
}

impl Default for Harness {
    fn default() -> Harness {
        let mut store = MemStore::default();
        let mut state = State::open(&store).unwrap();
        let coordinator = lead(&mut store, &mut state, 1, 0);
        let mut harness = Harness {
            store,
            state,
            coordinator,
            epoch: 1,
            now: Timestamp(1_000_000),
            proposals: VecDeque::new(),
            calls: BTreeMap::new(),
            barriers: VecDeque::new(),
            requests: BTreeMap::new(),
            last_request: 0,
            shown: Vec::new(),
        };
        let mut out = Vec::new();
        harness.coordinator.start(&harness.state, harness.now, &mut out);
        harness.take(out);
        harness
    }
}

fn lead(store: &mut MemStore, state: &mut State, epoch: u64, before_first: u64) -> Coordinator {
    let identity = Identity { coordinator: COORDINATOR, incarnation: INCARNATION, epoch };
    let mut overlay = Overlay::new(store);
    state.begin_epoch(&mut overlay, identity).unwrap();
    State::record_epoch(&mut overlay, epoch, before_first);
    let batch = overlay.into_batch();
    store.write(batch).unwrap();
    Coordinator::new(identity, before_first)
}

impl Harness {
    /// The actions since the last call.
    pub fn actions(&mut self) -> Vec<String> {
        std::mem::take(&mut self.shown)
    }

    pub fn perform(&mut self, line: &str) {
        let words: Vec<&str> = line.split_whitespace().collect();
        match words.as_slice() {
            ["resource", name, kind] => self.register(name, kind, None),
            ["resource", name, kind, "slots", slots] => self.register(name, kind, Some(slots.parse().unwrap())),
            ["after", duration] => self.pass(parse::duration(duration)),
            ["apply"] => self.apply_next(),
            ["apply", "all"] => {
                while !self.proposals.is_empty() {
                    self.apply_next();
                }
            }
            ["apply", "refused", why] => self.refuse_next(why),
            ["called", resource, transaction, response @ ..] if transaction.starts_with(['T', 'F']) => {
                self.call_back(resource, Some(transaction), response);
            }
            ["called", resource, response @ ..] => self.call_back(resource, None, response),
            ["blame", transaction] => {
                self.shown.push(format!("<{line}> {:?}", self.coordinator.blame_of(parse::id(transaction))));
            }
            ["follow", after] => self.follow(line, parse::id(after), ConnectionId(1)),
            ["follow", after, "on", connection] => self.follow(line, parse::id(after), parse::connection(connection)),
            ["barrier"] => {
                let barrier = self.barriers.pop_front().expect("a barrier is awaited");
                self.event(Event::BarrierPassed { barrier });
            }
            ["disconnect", connection] => self.event(Event::Disconnected { connection: parse::connection(connection) }),
            ["crash"] => self.crash(0, 0),
            ["crash", "keeping", kept] => self.crash(kept.parse().unwrap(), 0),
            ["crash", "beginning", "after", before_first] => self.crash(0, before_first.parse().unwrap()),
            ["received", transaction] => self.coordinator.note_receives(parse::id(transaction), || true),
            ["settle"] => {
                let mut out = Vec::new();
                self.coordinator.settle(&mut out);
                self.take(out);
            }
            _ => self.request(line, &words),
        }
    }

    /// Begins a transaction in a chain, as the host does for a receive ahead.
    fn follow(&mut self, line: &str, after: GlobalId, connection: ConnectionId) {
        let room = self.coordinator.room_after(&self.state, &self.store, self.now, (after, connection)).unwrap();
        let begun = room.map(|room| {
            let (id, deadline) = self.coordinator.begin(self.now, connection, Duration::ZERO).unwrap();
            room.members.last().into_iter().for_each(|end| self.coordinator.follow(self.now, *end, id, 0));
            handfast_coordinator::Response::Begun { id, deadline }
        });
        self.shown.push(format!("<{line}> {}", display::answer(&begun)));
    }

    fn request(&mut self, line: &str, words: &[&str]) {
        let (words, connection) = match words {
            [words @ .., "on", connection] => (words, parse::connection(connection)),
            words => (words, ConnectionId(1)),
        };
        self.last_request += 1;
        let request = RequestId(self.last_request);
        self.requests.insert(request, line.to_owned());
        let caller = Caller::administrator(request, connection);
        let event = parse::request(words).map(|request| Event::Request { caller, request });
        self.event(event.or(parse::rollback(caller, words)).unwrap_or_else(|| panic!("no such command: {line}")));
    }

    fn event(&mut self, event: Event) {
        let mut out = Vec::new();
        self.coordinator.step(&self.state, &self.store, self.now, event, &mut out).unwrap();
        self.coordinator.check_invariants().unwrap();
        self.take(out);
    }

    fn take(&mut self, actions: Vec<Action>) {
        for action in actions {
            let shown = match &action {
                Action::Response { request, response } => {
                    let line = self.requests.remove(request).expect("every request is answered once");
                    format!("<{line}> {}", display::answer(response))
                }
                action => display::action(action),
            };
            self.shown.push(shown);
            match action {
                Action::Propose { proposal, command } => self.proposals.push_back((proposal, command)),
                Action::Call { call, resource, request: req } => {
                    self.calls.insert(call, (resource, req));
                }
                Action::Barrier { barrier } => self.barriers.push_back(barrier),
                Action::Response { .. }
                | Action::RollbackLocal { .. }
                | Action::HoldLocal { .. }
                | Action::DelayLocal { .. }
                | Action::UndoLocal { .. }
                | Action::LogLocks { .. }
                | Action::CloseLocal { .. }
                | Action::Note(_) => {}
            }
        }
    }

    fn apply_next(&mut self) {
        let (proposal, command) = self.proposals.pop_front().expect("a command is proposed");
        let result = self.apply(command);
        self.event(Event::Applied { proposal, result });
    }

    fn apply(&mut self, command: Command) -> Result<Done, Refused> {
        let mut overlay = Overlay::new(&self.store);
        let validated = self.state.check(&overlay, &command).unwrap();
        let result = self.state.apply(&mut overlay, self.now, command).unwrap();
        assert_eq!(validated.is_ok(), result.is_ok(), "check says what apply does");
        let batch = overlay.into_batch();
        assert!(result.is_ok() || batch.is_empty(), "a refused command changes nothing");
        self.store.write(batch).unwrap();
        self.state.check_invariants(&self.store).unwrap().unwrap();
        result
    }

    /// Refuses the next command as if its local branch had failed, so nothing is applied.
    fn refuse_next(&mut self, why: &str) {
        let (proposal, command) = self.proposals.pop_front().expect("a command is proposed");
        let (Command::Delegate { id, .. } | Command::Decide { id, .. }) = command else {
            panic!("only first records are refused by the host")
        };
        let refused = match why {
            "local-branch" => Refused::LocalBranch { id },
            "no-space" => Refused::NoSpace { id },
            other => panic!("no such refusal: {other}"),
        };
        self.event(Event::Applied { proposal, result: Err(refused) });
    }

    /// Responds to the resource's oldest call that fits the response and, if one is given, the transaction.
    fn call_back(&mut self, resource: &str, transaction: Option<&str>, response: &[&str]) {
        let fits = |(_, (found, req)): &(&CallId, &(Resource, ResourceRequest))| {
            found.name.as_str() == resource
                && parse::fits(req, response[0])
                && transaction.is_none_or(|transaction| parse::is_about(req, transaction))
        };
        let found = self.calls.iter().find(fits);
        let call = *found.unwrap_or_else(|| panic!("no call to {resource} awaits {response:?}: {:?}", self.calls)).0;
        let (resource, req) = self.calls.remove(&call).expect("it was found above");
        let result = parse::told(&resource.name, &req, response);
        self.event(Event::Called { call, result });
    }

    /// Advances the clock, and delivers each tick that is due.
    fn pass(&mut self, duration: Duration) {
        let end = self.now.after(duration);
        while let Some(at) = self.coordinator.next_tick().filter(|at| *at <= end) {
            self.now = self.now.max(at);
            self.event(Event::Tick);
        }
        self.now = end;
    }

    /// Crashes the leader. The first `kept` in-flight commands survive in the log. In-flight calls remain, but their
    /// responses are dropped. The ids of the next epoch start after `before_first`.
    fn crash(&mut self, kept: usize, before_first: u64) {
        for _ in 0..kept {
            let (_, command) = self.proposals.pop_front().expect("so many commands are proposed");
            // The leader has crashed, so a refusal is ignored.
            self.apply(command).ok();
        }
        self.proposals.clear();
        self.calls.clear();
        self.barriers.clear();
        self.requests.clear();
        let reopened = State::open(&self.store).unwrap();
        assert_eq!(reopened, self.state, "the store holds the whole state");
        self.epoch += 1;
        self.coordinator = lead(&mut self.store, &mut self.state, self.epoch, before_first);
        let mut out = Vec::new();
        self.coordinator.start(&self.state, self.now, &mut out);
        self.take(out);
    }

    /// Registers a resource and responds to its first calls, without adding output to the scenario.
    fn register(&mut self, name: &str, kind: &str, slots: Option<u32>) {
        let shown = self.shown.len();
        self.request(&format!("add {name} {kind}"), &["add", name, kind]);
        self.apply_next();
        let own = |(_, (of, _)): &(&CallId, &(Resource, ResourceRequest))| of.name.as_str() == name;
        while let Some(call) = self.calls.iter().find(own).map(|(call, _)| *call) {
            let told = match self.calls.remove(&call).expect("it was found above").1 {
                ResourceRequest::Attach { .. } => ResourceResponse::Attached { slots },
                ResourceRequest::Scan { .. } => ResourceResponse::Scanned(Vec::new()),
                ResourceRequest::ClearMarkers { .. } => ResourceResponse::Done,
                req => panic!("not expected of a new resource: {req:?}"),
            };
            self.event(Event::Called { call, result: Ok(told) });
        }
        while !self.proposals.is_empty() {
            self.apply_next();
        }
        self.shown.truncate(shown);
        self.shown.push(format!("{name} is attached"));
    }
}
