//! A further core joins by a line in `world.rs`, and keeps its state across a restart.

use bytes::Bytes;
use handfast_protocol::{RequestId, Timestamp};
use handfast_state_machine::{Answer, CoreAction, CoreEvent, Event, FurtherCore, LeadingCore, Refusal, Request};
use handfast_store::{Family, Overlay, Store, StoreError};

use crate::world::World;

const NUMBER: u8 = 0xE0;

/// Appends each request to one text, and answers with the whole text.
#[derive(Debug)]
pub struct Diary;

impl FurtherCore for Diary {
    fn number(&self) -> u8 {
        NUMBER
    }

    fn apply(&self, overlay: &mut Overlay<'_>, _now: Timestamp, command: Bytes) -> Result<Bytes, StoreError> {
        let before = overlay.get(Family::State, &[NUMBER])?.unwrap_or_default();
        let text = Bytes::from([before, command].concat());
        overlay.put(Family::State, vec![NUMBER], text.clone());
        Ok(text)
    }

    fn lead(&self, _epoch: u64) -> Box<dyn LeadingCore> {
        Box::new(Diary)
    }
}

impl LeadingCore for Diary {
    fn step(
        &mut self,
        _store: &dyn Store,
        _now: Timestamp,
        event: CoreEvent,
        out: &mut Vec<CoreAction>,
    ) -> Result<(), StoreError> {
        out.extend(match event {
            CoreEvent::Request { caller, ask } => {
                Some(CoreAction::Propose { proposal: caller.request.0, command: ask })
            }
            CoreEvent::Applied { proposal, result } => {
                Some(CoreAction::Answer { request: RequestId(proposal), answer: result })
            }
            CoreEvent::Disconnected { .. } | CoreEvent::Tick => None,
        });
        Ok(())
    }

    fn boxed(&self) -> Box<dyn LeadingCore> {
        Box::new(Diary)
    }
}

fn write(text: &'static str) -> Request {
    Request::Core { number: NUMBER, ask: Bytes::from_static(text.as_bytes()) }
}

fn whole(text: &'static str) -> Result<Answer, Refusal> {
    Ok(Answer::Core(Bytes::from_static(text.as_bytes())))
}

#[test]
fn it_answers_and_remembers_across_a_restart() {
    let mut world = World::new();
    assert_eq!(world.get(write("one")), whole("one"));
    // The store has lost everything, and the log is applied again.
    let mut world = world.crash(0);
    assert_eq!(world.get(write(" two")), whole("one two"));
    // The store has everything.
    let kept = world.node.store().unflushed();
    assert_eq!(world.crash(kept).get(write(" three")), whole("one two three"));
}

#[test]
fn its_open_requests_are_answered_when_the_leadership_ends() {
    let mut world = World::new();
    let request = world.ask(write("one"));
    world.step(Event::Follow);
    assert_eq!(world.answer(request), Some(Err(Refusal::Unknown)));
}

#[test]
fn a_core_that_the_program_lacks_is_refused() {
    let mut world = World::new();
    let ask = Request::Core { number: NUMBER + 1, ask: Bytes::new() };
    assert_eq!(world.get(ask), Err(Refusal::NoCore { number: NUMBER + 1 }));
}
