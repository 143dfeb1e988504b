//! The further cores get their events, and the leader carries out their actions.

use bytes::Bytes;
use handfast_protocol::Caller;
use handfast_store::StoreError;

use super::Leader;
use super::continuation::Continuation;
use crate::command::Command;
use crate::event::Action;
use crate::further_core::{CoreAction, CoreEvent};
use crate::request::{Answer, Refusal};
use crate::scene::Scene;

impl Leader {
    pub(super) fn ask_further(
        &mut self,
        scene: Scene<'_>,
        caller: Caller,
        number: u8,
        ask: Bytes,
        out: &mut Vec<Action>,
    ) -> Result<(), StoreError> {
        let request = caller.request;
        if !self.further.contains_key(&number) {
            out.push(Action::Answer { request, answer: Err(Refusal::NoCore { number }) });
            return Ok(());
        }
        self.asked_further.insert(request);
        self.step_further(scene, number, CoreEvent::Request { caller, ask }, out)
    }

    /// An event for all of them.
    pub(super) fn tell_further(
        &mut self,
        scene: Scene<'_>,
        event: &CoreEvent,
        out: &mut Vec<Action>,
    ) -> Result<(), StoreError> {
        let mut cores = scene.state.further_cores().iter();
        cores.try_for_each(|core| self.step_further(scene, core.number(), event.clone(), out))
    }

    pub(super) fn step_further(
        &mut self,
        scene: Scene<'_>,
        number: u8,
        event: CoreEvent,
        out: &mut Vec<Action>,
    ) -> Result<(), StoreError> {
        let core = self.further.get_mut(&number).expect("every core of the list leads with the leader");
        let mut actions = Vec::new();
        core.step(scene.store, scene.now, event, &mut actions)?;
        for action in actions {
            match action {
                CoreAction::Propose { proposal, command } => {
                    let continuation = Continuation::Core { number, proposal };
                    self.propose(scene, Command::Core { number, command }, continuation, out);
                }
                CoreAction::Answer { request, answer } => {
                    assert!(self.asked_further.remove(&request), "every request is answered once");
                    out.push(Action::Answer { request, answer: Ok(Answer::Core(answer)) });
                }
            }
        }
        Ok(())
    }
}
