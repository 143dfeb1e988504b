//! The server's calls to a database, which may be late or fail.

use handfast_coordinator::CallId;
use handfast_protocol::{CallFailed, ResourceResponse, Timestamp};
use handfast_state_machine::{Action, Event};
use handfast_wal::disk::SplitMix64;

use super::database::Call;
use crate::member::Member;
use crate::names;

/// The calls that have not completed in the database, and the responses on their way back.
#[derive(Default)]
pub struct Calls {
    pub running: Vec<Call>,
    pub responses: Vec<(CallId, ResourceResponse)>,
}

impl Calls {
    /// Takes the server's calls, and lets its barriers pass.
    pub fn collect(&mut self, server: &mut Member, now: Timestamp) {
        for action in std::mem::take(&mut server.for_resources) {
            match action {
                Action::Call { call, request, .. } => self.running.push(Call::new(call, request)),
                Action::Barrier { barrier } => {
                    while server.commit(now) {}
                    server.step(now, Event::BarrierPassed { barrier });
                }
                _ => {}
            }
        }
    }

    pub fn complete(&mut self, at: usize, response: ResourceResponse) {
        self.responses.extend(self.running.remove(at).id.map(|call| (call, response)));
    }

    pub fn respond(&mut self, server: &mut Member, now: Timestamp, random: &mut SplitMix64) {
        if !self.responses.is_empty() {
            let (call, response) = self.responses.remove(random.below(self.responses.len() as u64) as usize);
            server.step(now, Event::Called { call, result: Ok(response) });
        }
    }

    /// The server gives up its calls, which may still run.
    pub fn abandon(&mut self) -> Vec<CallId> {
        let running = self.running.iter_mut().filter_map(|call| call.id.take());
        running.chain(self.responses.drain(..).map(|(call, _)| call)).collect()
    }

    pub fn fail(&mut self, server: &mut Member, now: Timestamp) {
        for call in self.abandon() {
            server.step(now, Event::Called { call, result: Err(CallFailed::TimedOut { resource: names::ledger() }) });
        }
    }
}
