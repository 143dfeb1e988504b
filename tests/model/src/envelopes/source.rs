//! The source's steps: it sends envelopes, judges their answers, and repeats.

use std::collections::BTreeSet;

use super::world::{Envelope, Place, Placed, Reference, Source, Verdict, World};
use super::{EnvelopeMutant as Mutant, Envelopes, Step};

impl Envelopes {
    pub(super) fn source_steps(&self, world: &World, steps: &mut Vec<Step>) {
        let source = &world.source;
        if world.sent < self.configuration.messages {
            steps.push(Step::Commit);
        }
        if self.configuration.expiry && source.queue.last().is_some_and(|last| last.place.sequence >= source.routed) {
            steps.push(Step::Expire);
        }
        if source.is_stopped {
            return;
        }
        if !source.uses_router && (world.is_link_cut || !world.destination_runs) {
            if !self.is(if world.is_link_cut { Mutant::WaitsForHop } else { Mutant::WaitsForDestination }) {
                steps.push(Step::Reroute);
            }
            return;
        }
        if world.routers.len() >= self.configuration.capacity {
            return;
        }
        if self.next_to_leave(source).is_some() {
            steps.push(Step::Send);
        }
        let may_ask = !world.is_round_under_way() || world.faults_left.early_timers > 0;
        if source.cursor() > source.settled() && may_ask && !self.is(Mutant::NeverAsks) {
            steps.push(Step::Ask);
        }
    }

    /// The destination must remember the confirmed leadership and all that are in flight (P95).
    fn next_to_leave(&self, source: &Source) -> Option<Placed> {
        let at = source.queue.iter().position(|waiting| waiting.place.sequence >= source.cursor())?;
        let leaderships: BTreeSet<u8> = source.queue[..=at].iter().map(|waiting| waiting.place.leadership).collect();
        let is_remembered = leaderships.len() < self.configuration.leaderships_remembered;
        (is_remembered || self.is(Mutant::OutrunsMemory)).then_some(source.queue[at])
    }

    pub(super) fn send(&self, world: &mut World) {
        let source = &mut world.source;
        let Some(placed) = self.next_to_leave(source) else { return };
        let follows = source.last.or(source.anchor);
        let follows_confirmed = source.confirmed.is_some() && follows == source.confirmed;
        let reference = Reference { follows_confirmed, ..source.reference() };
        world.routers.insert(Envelope::Delivery { reference, follows, placed });
        source.last = Some(placed.place);
        source.routed = source.routed.max(placed.place.sequence + 1);
        if self.is(Mutant::TrustsRouters) {
            source.confirm(placed.place, false);
        }
    }

    /// Begins a new round, which sends everything again that is not confirmed.
    pub(super) fn repeat(&self, world: &mut World) {
        let source = &mut world.source;
        source.last = source.confirmed;
        if self.is(Mutant::TakesBackRouted) {
            source.routed = source.settled();
        }
        world.routers = world.routers.iter().filter_map(|envelope| envelope.outdated()).collect();
    }

    pub(super) fn read_answer(&self, world: &mut World, reference: Reference, verdict: Verdict) {
        let source = &mut world.source;
        let is_first = reference.from <= source.settled();
        let repeats = match verdict {
            Verdict::Reached { place, .. } if !self.waits(source, place) => false,
            // The answers before this one may have refusals (P94).
            Verdict::Reached { .. } if !is_first && !self.is(Mutant::ConfirmsOutOfOrder) => true,
            Verdict::Reached { place, is_refused } => {
                source.confirm(place, is_refused);
                false
            }
            Verdict::Gap => {
                let is_loss = reference.follows_confirmed && reference.from == source.settled();
                if reference.is_current && is_loss && self.is(Mutant::SkipsLoss) {
                    source.confirmed = None;
                } else if reference.is_current {
                    source.is_stopped |= is_loss || self.is(Mutant::TakesGapForLoss);
                    source.anchor = source.anchor.filter(|_| !is_first);
                }
                true
            }
            Verdict::BeginBehind(place) => {
                source.anchor = source.confirmed.is_none().then_some(place);
                true
            }
            Verdict::Full => true,
            Verdict::Passed => !is_first,
            Verdict::Ahead => {
                source.is_stopped |= reference.is_current || self.is(Mutant::StopsForOldEpochs);
                false
            }
        };
        if repeats && reference.is_current {
            self.repeat(world);
        }
    }

    /// Whether the message with this place is in the outgoing queue (P94).
    fn waits(&self, source: &Source, place: Place) -> bool {
        let is_it = |waiting: Place| {
            waiting == place || self.is(Mutant::ConfirmsBySequence) && waiting.sequence == place.sequence
        };
        source.queue.iter().any(|waiting| is_it(waiting.place))
    }
}

impl World {
    pub(super) fn commit(&mut self) {
        let source = &mut self.source;
        let place = Place { leadership: source.leadership, sequence: source.next_sequence };
        source.queue.push(Placed { place, message: self.sent });
        source.next_sequence += 1;
        self.sent += 1;
    }

    pub(super) fn ask(&mut self) {
        self.faults_left.early_timers -= u8::from(self.is_round_under_way());
        self.routers.insert(Envelope::Question { reference: self.source.reference() });
    }

    fn is_round_under_way(&self) -> bool {
        self.routers.iter().any(|envelope| envelope.reference().is_current)
    }
}

impl Source {
    pub(super) fn reference(&self) -> Reference {
        Reference { epoch: self.epoch, is_current: true, from: self.cursor(), follows_confirmed: false }
    }

    /// The first sequence that this round has not sent.
    fn cursor(&self) -> u8 {
        self.last.map_or(0, |place| place.sequence + 1)
    }

    /// The first sequence that is not confirmed.
    fn settled(&self) -> u8 {
        self.confirmed.map_or(0, |place| place.sequence + 1)
    }

    pub(super) fn expire(&mut self) {
        self.dead.extend(self.queue.pop().map(|last| last.message));
    }

    /// Everything up to this place leaves the queue. A refused message becomes a dead letter.
    fn confirm(&mut self, place: Place, is_refused: bool) {
        let refused = self.queue.iter().filter(|waiting| is_refused && waiting.place == place);
        self.dead.extend(refused.map(|waiting| waiting.message));
        self.queue.retain(|waiting| waiting.place.sequence > place.sequence);
        (self.confirmed, self.anchor) = (Some(place), None);
        if self.cursor() <= place.sequence {
            self.last = Some(place);
        }
    }
}
