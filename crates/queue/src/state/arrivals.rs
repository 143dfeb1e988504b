//! Applies deliveries from other queue managers. Each stream records which sequences have arrived and which were
//! refused, for deduplication (P35 to P37).

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use handfast_mutants::{Mutant, is};
use handfast_protocol::{DeadLetterReason, DeliveryPlace, QueueName, Timestamp, shell_word};
use handfast_store::{Overlay, StoreError};
use uuid::Uuid;

use super::State;
use super::keys::{Key, KeyKind};
use super::records;
use crate::codec::{self, StoredRefusal};
use crate::limits::{LEADERSHIPS_MAX, MACHINES_LEVEL, QUOTED_REFUSALS_LEVEL, REFUSALS_RETAINED};
use crate::remote::{Arrived, Bundle, BundleRefused, Delivery, Gap, Refusal};
use crate::{Body, Done, More, OutgoingMessage, QueueId, Refused};

/// Identifies a stream by source, case-folded queue name and priority level.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct StreamKey {
    pub source: Uuid,
    pub priority_level: u8,
    pub queue: String,
}

#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(super) struct Stream {
    /// The last sequence received from each leadership, most recently active last.
    reached: Vec<(Uuid, u64)>,
    /// The refusals in ascending order of their numbers.
    refusals: VecDeque<(u64, StoredRefusal)>,
}

#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(super) struct Arrivals(BTreeMap<StreamKey, Stream>);

impl StreamKey {
    fn of(delivery: &Delivery) -> StreamKey {
        let Delivery { source, queue, priority_level, .. } = delivery;
        StreamKey { source: *source, priority_level: *priority_level, queue: queue.folded().to_owned() }
    }
}

impl Stream {
    fn reached(&self, leadership: Uuid) -> Option<u64> {
        self.reached.iter().find(|(known, _)| *known == leadership).map(|(_, sequence)| *sequence)
    }

    fn has(&self, place: DeliveryPlace) -> bool {
        self.reached(place.leadership).is_some_and(|reached| reached >= place.sequence)
    }

    fn reach(&mut self, leadership: Uuid, sequence: u64) {
        let reached = self.reached(leadership).map_or(sequence, |reached| reached.max(sequence));
        self.reached.retain(|(known, _)| *known != leadership);
        self.reached.push((leadership, reached));
        if self.reached.len() > LEADERSHIPS_MAX {
            self.reached.remove(0);
        }
    }

    fn refusal(&self, leadership: Uuid, bundle: u64) -> Option<&Refusal> {
        let mut refusals = self.refusals.iter().rev().map(|(_, refusal)| refusal);
        let found = refusals.find(|refusal| refusal.leadership == leadership && refusal.refused.bundle == bundle);
        found.map(|found| &found.refused.refusal)
    }
}

impl Arrivals {
    pub(super) fn open(overlay: &Overlay<'_>) -> Result<Arrivals, StoreError> {
        let mut arrivals = Arrivals::default();
        for (key, value) in records::all(overlay, KeyKind::Stream)? {
            let reached = codec::decode_stream(&value).map_err(|cause| records::unreadable(&key, &cause))?;
            let Key::Stream(stream) = key else { unreachable!("the range holds only keys of its kind") };
            arrivals.0.insert(stream, Stream { reached, refusals: VecDeque::new() });
        }
        for (key, value) in records::all(overlay, KeyKind::Refusal)? {
            let refusal = codec::decode_refusal(&value).map_err(|cause| records::unreadable(&key, &cause))?;
            let Key::Refusal(stream, number) = key else { unreachable!("the range holds only keys of its kind") };
            arrivals.0.entry(stream).or_default().refusals.push_back((number, refusal));
        }
        Ok(arrivals)
    }
}

impl State {
    /// The number of streams that are known.
    pub fn streams(&self) -> usize {
        self.arrivals.0.len()
    }

    /// Whether the bundle has reached this queue manager, in any of its deliveries.
    pub fn has_reached(&self, delivery: &Delivery, bundle: &Bundle) -> bool {
        let place = DeliveryPlace { leadership: delivery.leadership, sequence: bundle.last };
        self.arrivals.0.get(&StreamKey::of(delivery)).is_some_and(|stream| stream.has(place))
    }

    pub fn has_stream(&self, delivery: &Delivery) -> bool {
        self.arrivals.0.contains_key(&StreamKey::of(delivery))
    }

    /// Returns the last place of a stream that may have forgotten a leadership, or may do so before a command that is
    /// proposed now is applied (P95).
    pub fn end_of_forgetful_stream(
        &self,
        source: Uuid,
        queue: &QueueName,
        priority_level: u8,
    ) -> Option<DeliveryPlace> {
        let stream = self.arrivals.0.get(&StreamKey { source, priority_level, queue: queue.folded().to_owned() })?;
        let (leadership, sequence) = *stream.reached.last().filter(|_| stream.reached.len() >= LEADERSHIPS_MAX / 2)?;
        Some(DeliveryPlace { leadership, sequence })
    }

    /// The number of the stream's refusals that its source has not recorded yet. A source that starts over has
    /// forgotten the refusals of earlier leaderships.
    pub fn refusals_unwritten(&self, delivery: &Delivery) -> usize {
        let written = delivery.written.map_or(0, |place| place.sequence.saturating_add(1));
        let begins_anew =
            delivery.written.is_none() && delivery.follows.is_none_or(|place| place.leadership != delivery.leadership);
        let is_known = |refusal: &StoredRefusal| !begins_anew || refusal.leadership == delivery.leadership;
        let refusals = self.arrivals.0.get(&StreamKey::of(delivery)).into_iter().flat_map(|stream| &stream.refusals);
        refusals.filter(|(_, refusal)| refusal.refused.bundle >= written && is_known(refusal)).count()
    }

    /// Accepts or refuses each bundle and records the stream's position, all in one record. Duplicate bundles are
    /// skipped and get their original response.
    pub(super) fn apply_arrive(
        &mut self,
        overlay: &mut Overlay<'_>,
        now: Timestamp,
        delivery: Delivery,
    ) -> Result<Result<Done, Refused>, StoreError> {
        let key = StreamKey::of(&delivery);
        let mut stream = self.arrivals.0.remove(&key).unwrap_or_default();
        let arrived = self.arrive(overlay, now, &key, &mut stream, delivery)?;
        if stream != Stream::default() {
            self.arrivals.0.insert(key, stream);
        }
        Ok(arrived.map(Done::Arrived))
    }

    fn arrive(
        &mut self,
        overlay: &mut Overlay<'_>,
        now: Timestamp,
        key: &StreamKey,
        stream: &mut Stream,
        delivery: Delivery,
    ) -> Result<Result<Arrived, Refused>, StoreError> {
        if let Some(follows) = delivery.follows.filter(|place| !stream.has(*place) && !is(Mutant::TakesGaps)) {
            let messages = delivery.bundles.iter().flat_map(|bundle| &bundle.messages);
            messages.for_each(|message| self.drop_body_of(overlay, message));
            let gap = Some(Gap { reached: stream.reached(follows.leadership) });
            return Ok(Ok(Arrived { gap, ..Arrived::default() }));
        }
        if let Err(refused) = self.validate_arriving(&delivery, stream) {
            return Ok(Err(refused));
        }
        forget_refusals(overlay, key, stream, delivery.written);
        let (leadership, mut arrived) = (delivery.leadership, Arrived::default());
        for Bundle { first, last, messages, refused } in delivery.bundles {
            arrived.through = Some(last);
            if stream.has(DeliveryPlace { leadership, sequence: last }) && !is(Mutant::TakesDeliveredForNew) {
                messages.iter().for_each(|message| self.drop_body_of(overlay, message));
                let late = refused.as_ref().filter(|_| is(Mutant::RefusesLateRepetition));
                // The leader's refusal of a check has the digest of the topic's subscribers (P42).
                let is_check =
                    messages.is_empty() && delivery.follows == Some(DeliveryPlace { leadership, sequence: last });
                let digest = refused.as_ref().filter(|_| is_check);
                if let Some(refusal) = digest.or(stream.refusal(leadership, first)).or(late) {
                    arrived.refused.push(BundleRefused { bundle: first, refusal: refusal.clone() });
                }
                continue;
            }
            let target = self.unless_refused(self.target_of(&delivery.queue, &messages), refused);
            match target.and_then(|queue| self.take_requests(overlay, now, queue, &messages)) {
                Ok(queue) => {
                    for mut message in messages {
                        if let (true, Body::Inline(body)) = (message.is_notice(), &message.body) {
                            self.take_notice(overlay, now, key.source, body)?;
                        }
                        if message.request_mark().is_some() || message.is_notice() {
                            self.drop_body_of(overlay, &message);
                            continue;
                        }
                        // Its notice may have come first.
                        let mark = message.more.as_ref().and_then(|more| more.sent_by);
                        self.promoted.has_changed_senders |= self.lost_sender(overlay, mark, None)?.is_some();
                        let is_withheld = message.more.as_mut().and_then(|more| more.undeliverable.take()).is_some();
                        arrived.places.extend(match message.more.as_mut().and_then(|more| more.returned.take()) {
                            None if queue == QueueId::NOWHERE => self.place_or_drop(overlay, now, message)?,
                            None if is_withheld => {
                                let copy = self.stored_form(overlay, now, message);
                                self.withhold(overlay, queue, copy)?
                            }
                            None => Some(self.place_send(overlay, now, OutgoingMessage { queue, ..message })?),
                            Some(letter) => Some(self.place_returned(overlay, now, message, *letter)?),
                        });
                    }
                }
                Err(refusal) => {
                    messages.iter().for_each(|message| self.drop_body_of(overlay, message));
                    let refused = BundleRefused { bundle: first, refusal };
                    keep_refusal(overlay, key, stream, StoredRefusal { leadership, refused: refused.clone() });
                    arrived.refused.push(refused);
                }
            }
            stream.reach(leadership, last);
        }
        if !is(Mutant::ArrivesInTwo) {
            records::put(overlay, &Key::Stream(key.clone()), codec::encode_stream(&stream.reached));
        }
        Ok(Ok(arrived))
    }

    /// Returns the permanent refusal that a new bundle would get, given the leader's own refusal, if any.
    pub(crate) fn refusal_at(&self, queue: &QueueName, refused: Option<Refusal>) -> Option<Refusal> {
        self.unless_refused(self.target_of(queue, &[]), refused).err()
    }

    fn unless_refused(&self, target: Result<QueueId, Refusal>, refused: Option<Refusal>) -> Result<QueueId, Refusal> {
        match refused {
            Some(refusal) if target.is_ok() || self.hides_target(&refusal) => Err(refusal),
            _ => target,
        }
    }

    /// Whether the leader's refusal applies even if the queue is missing. Its text does not reveal whether the queue
    /// exists (S7).
    fn hides_target(&self, refusal: &Refusal) -> bool {
        const SINCE_LEVEL: u16 = 8;
        match refusal.reason {
            DeadLetterReason::BadDestinationQueue => self.level >= SINCE_LEVEL,
            DeadLetterReason::AccessDenied | DeadLetterReason::BodyTooLarge => self.level >= MACHINES_LEVEL,
            _ => false,
        }
    }

    /// Returns the named queue, or the reason why it cannot accept the messages. The dead-letter queue accepts only
    /// returned dead letters. An outgoing queue accepts only acknowledgments, for a message that was moved on from
    /// here.
    fn target_of(&self, name: &QueueName, messages: &[OutgoingMessage]) -> Result<QueueId, Refusal> {
        let all = |is_it: fn(&More) -> bool| {
            !messages.is_empty() && messages.iter().all(|message| message.more.as_deref().is_some_and(is_it))
        };
        // The leader has chosen a queue for each message, and a notice needs none.
        if !messages.is_empty() && messages.iter().all(|message| message.queue.is_temporary() || message.is_notice()) {
            return Ok(QueueId::NOWHERE);
        }
        let found = self.queues.named(name).filter(|id| match *id {
            QueueId::DEAD_LETTER => all(|more| more.returned.is_some()),
            id => !id.is_outgoing() || all(|more| more.class.is_some()),
        });
        // The text is stored, so all members must write the same.
        let word = || if self.level >= QUOTED_REFUSALS_LEVEL { shell_word(name) } else { name.to_string() };
        let text = || format!("there is no queue {name}; create it there with: handfast queue create {}", word());
        found.ok_or_else(|| Refusal { reason: DeadLetterReason::BadDestinationQueue, text: text() })
    }

    /// Checks that the large bodies of a delivery are completely staged.
    fn validate_arriving(&self, delivery: &Delivery, stream: &Stream) -> Result<(), Refused> {
        let leadership = delivery.leadership;
        let is_new = |bundle: &&Bundle| {
            self.target_of(&delivery.queue, &bundle.messages).is_ok()
                && bundle.refused.is_none()
                && !stream.has(DeliveryPlace { leadership, sequence: bundle.last })
        };
        let mut named = BTreeSet::new();
        for message in delivery.bundles.iter().filter(is_new).flat_map(|bundle| &bundle.messages) {
            if let Body::Apart { body, .. } = &message.body
                && !named.insert(*body)
            {
                return Err(Refused::StageGone);
            }
            self.staging.validate_bodies(std::slice::from_ref(message))?;
        }
        Ok(())
    }

    fn drop_body_of(&mut self, overlay: &mut Overlay<'_>, message: &OutgoingMessage) {
        if let Body::Apart { body, .. } = message.body {
            self.staging.drop_body(overlay, body);
        }
    }
}

fn keep_refusal(overlay: &mut Overlay<'_>, key: &StreamKey, stream: &mut Stream, refusal: StoredRefusal) {
    let number = stream.refusals.back().map_or(0, |(number, _)| number + 1);
    if !is(Mutant::ForgetsRefusals) {
        records::put(overlay, &Key::Refusal(key.clone(), number), codec::encode_refusal(&refusal));
        stream.refusals.push_back((number, refusal));
    }
}

/// Evicts the oldest refusals that the source has recorded, once there are too many.
fn forget_refusals(overlay: &mut Overlay<'_>, key: &StreamKey, stream: &mut Stream, written: Option<DeliveryPlace>) {
    while stream.refusals.len() > REFUSALS_RETAINED
        && let Some((number, oldest)) = stream.refusals.front()
        && written.is_some_and(|place| oldest.refused.bundle <= place.sequence)
    {
        records::delete(overlay, &Key::Refusal(key.clone(), *number));
        stream.refusals.pop_front();
    }
}
