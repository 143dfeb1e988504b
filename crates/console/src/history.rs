//! In-memory metrics history for the charts: the last hour at five-second intervals, and the last day at one-minute
//! intervals. It takes less than 1 MiB; use Prometheus for anything longer.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use handfast_protocol::QueueName;
use handfast_queue::leader::{QueueView, Request as QueueRequest, Response as QueueResponse};
use handfast_state_machine::{Request, Response};

use super::chart::{Chart, Unit};
use super::limits::{
    MINUTES_MAX, QUEUES_DRAWN, QUEUES_READ_MAX, RATES_MAX, SAMPLE_EVERY, SAMPLES_MAX, SAMPLES_PER_MINUTE,
};
use super::notable;
use handfast_server::{Role, Sessions};

/// Sampling takes at most 1/200 of the core thread's time, so a server with very many queues is sampled less often.
const SHARE_OF_CORE: u32 = 200;

#[derive(Debug, Default)]
pub struct History(Mutex<Rings>);

#[derive(Debug, Default)]
struct Rings {
    /// The epoch in which the samples were taken.
    epoch: Option<u64>,
    /// By queue; `None` for the whole server.
    rings: BTreeMap<Option<QueueName>, BTreeMap<Measure, Ring>>,
    rates: BTreeMap<QueueName, QueueCount>,
    /// The number of finished transactions at the previous sample, and the time of that sample.
    ended: Option<(u64, Instant)>,
    counted_at: Option<Instant>,
    /// The number of further intervals that the current sample stands for, because sampling was slowed down.
    skipped: u32,
    notable: Option<BTreeMap<QueueName, u64>>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Measure {
    Messages,
    Sent,
    Received,
    DeadLetters,
    Ended,
}

/// Messages per second.
#[derive(Debug, Clone, Copy, PartialEq, Default)]
pub struct Rates {
    pub sent: f32,
    pub received: f32,
}

#[derive(Debug, Clone, Copy, Default)]
struct QueueCount {
    sent: u64,
    received: u64,
    rates: Rates,
}

/// The period that a chart covers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Past {
    Hour,
    Day,
}

#[derive(Debug, Default)]
struct Ring {
    samples: VecDeque<f32>,
    minutes: VecDeque<f32>,
    /// Samples since the last minute.
    since: usize,
}

impl Ring {
    fn push(&mut self, value: f32) {
        push(&mut self.samples, value, SAMPLES_MAX);
        self.since += 1;
        if self.since == SAMPLES_PER_MINUTE {
            let sum: f32 = self.samples.iter().rev().take(SAMPLES_PER_MINUTE).sum();
            push(&mut self.minutes, sum / SAMPLES_PER_MINUTE as f32, MINUTES_MAX);
            self.since = 0;
        }
    }
}

fn push(values: &mut VecDeque<f32>, value: f32, most: usize) {
    if values.len() == most {
        values.pop_front();
    }
    values.push_back(value);
}

impl Measure {
    fn title(self) -> &'static str {
        match self {
            Measure::Messages => "Messages",
            Measure::Sent => "Sent per second",
            Measure::Received => "Received per second",
            Measure::DeadLetters => "Dead letters",
            Measure::Ended => "Transactions per second",
        }
    }

    fn unit(self) -> Unit {
        match self {
            Measure::Messages | Measure::DeadLetters => Unit::Count,
            Measure::Sent | Measure::Received | Measure::Ended => Unit::PerSecond,
        }
    }
}

impl History {
    /// Returns the charts of a queue, or of the whole server for `None`. Only the busiest queues have charts.
    pub fn charts(&self, of: Option<&QueueName>, past: Past) -> Vec<Chart> {
        let rings = self.lock();
        let found = rings.rings.get(&of.cloned());
        let curve = |(measure, ring): (&Measure, &Ring)| {
            let (values, per_minute, spans) = match past {
                Past::Hour => (&ring.samples, SAMPLES_PER_MINUTE, [2, 10, 30, 60]),
                Past::Day => (&ring.minutes, 1, [120, 360, 720, MINUTES_MAX]),
            };
            let values: Vec<f32> = values.iter().copied().collect();
            // A recently started server shows a shorter period.
            let minutes = spans.into_iter().find(|span| span * per_minute >= values.len()).unwrap_or(spans[3]);
            Chart::new(measure.title(), measure.unit(), &values, minutes * per_minute, minutes)
        };
        found.into_iter().flatten().map(curve).collect()
    }

    /// Returns each queue's rate in thousandths, omitting rates that round to zero.
    pub fn thousandths(&self, of: impl Fn(Rates) -> f32) -> BTreeMap<QueueName, u64> {
        let rings = self.lock();
        let rates = rings.rates.iter().map(|(queue, counted)| (queue, (of(counted.rates) * 1000.0) as u64));
        rates.filter(|(_, rate)| *rate > 0).map(|(queue, rate)| (queue.clone(), rate)).collect()
    }

    pub fn rates(&self, queue: &QueueName) -> Rates {
        self.lock().rates.get(queue).map(|counted| counted.rates).unwrap_or_default()
    }

    /// Returns the notable queues of the latest sample, or `None` if there are so few queues that all can be read.
    pub fn notable(&self) -> Option<BTreeMap<QueueName, u64>> {
        self.lock().notable.clone()
    }

    fn lock(&self) -> MutexGuard<'_, Rings> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Rings {
    /// Discards the samples of another epoch, because the time since then was not sampled and its counters are gone.
    fn continue_in(&mut self, epoch: Option<u64>) {
        if self.epoch != epoch {
            *self = Rings { epoch, ..Rings::default() };
        }
    }

    fn put(&mut self, of: Option<&QueueName>, values: &[(Measure, f32)]) {
        let rings = self.rings.entry(of.cloned()).or_default();
        for (measure, value) in values {
            let ring = rings.entry(*measure).or_default();
            (0..=self.skipped).for_each(|_| ring.push(*value));
        }
    }

    fn take_queues(&mut self, mut queues: Vec<QueueView>, now: Instant) {
        let seconds = self.counted_at.map(|then| (now - then).as_secs_f32());
        self.counted_at = Some(now);
        let intervals = seconds.map_or(1.0, |seconds| seconds / SAMPLE_EVERY.as_secs_f32());
        self.skipped = (intervals.round() as u32).saturating_sub(1).min(SAMPLES_MAX as u32);
        queues.sort_unstable_by_key(|queue| std::cmp::Reverse(queue.tally.sent + queue.tally.received));
        let dead = QueueName::dead_letter();
        let waiting = |is_dead: bool| {
            let counted = queues.iter().filter(|queue| (queue.name == dead) == is_dead);
            counted.map(|queue| queue.messages).sum::<u64>() as f32
        };
        let (messages, letters) = (waiting(false), waiting(true));
        let before = std::mem::take(&mut self.rates);
        let mut all = Rates::default();
        for queue in queues.iter().take(RATES_MAX) {
            let (sent, received) = (queue.tally.sent, queue.tally.received);
            if sent + received == 0 {
                break;
            }
            // A queue missing from the previous sample has only become active since then.
            let then = before.get(&queue.name).copied().unwrap_or_default();
            let rate = |now: u64, then: u64| seconds.map_or(0.0, |seconds| now.saturating_sub(then) as f32 / seconds);
            let rates = Rates { sent: rate(sent, then.sent), received: rate(received, then.received) };
            (all.sent, all.received) = (all.sent + rates.sent, all.received + rates.received);
            self.rates.insert(queue.name.clone(), QueueCount { sent, received, rates });
        }
        let rates = |queue: &QueueName| self.rates.get(queue).map(|counted| counted.rates).unwrap_or_default();
        self.notable = (queues.len() > QUEUES_READ_MAX).then(|| notable::select(&queues, rates));
        let rates_of = |rates: Rates| [(Measure::Sent, rates.sent), (Measure::Received, rates.received)];
        self.put(None, &[(Measure::Messages, messages), (Measure::DeadLetters, letters)]);
        self.put(None, &rates_of(all));
        queues.retain(|queue| queue.name != dead && self.rates.contains_key(&queue.name));
        queues.truncate(QUEUES_DRAWN);
        self.rings.retain(|of, _| of.as_ref().is_none_or(|name| queues.iter().any(|queue| queue.name == *name)));
        for queue in &queues {
            let rates = self.rates.get(&queue.name).map(|counted| counted.rates).unwrap_or_default();
            self.put(Some(&queue.name), &[(Measure::Messages, queue.messages as f32)]);
            self.put(Some(&queue.name), &rates_of(rates));
        }
    }

    fn take_ended(&mut self, ended: u64, now: Instant) {
        if let Some((before, then)) = self.ended.replace((ended, now)) {
            self.put(None, &[(Measure::Ended, ended.saturating_sub(before) as f32 / (now - then).as_secs_f32())]);
        }
    }
}

/// Records samples until the server stops.
pub async fn keep(history: Arc<History>, sessions: Sessions, role: Role) {
    let mut stopping = sessions.stopping.clone();
    let mut pause = SAMPLE_EVERY;
    loop {
        tokio::select! {
            _ = stopping.wait_for(|stopping| *stopping) => return,
            () = tokio::time::sleep(pause) => {}
        }
        history.lock().continue_in(sessions.core.epoch());
        let began = Instant::now();
        match role {
            Role::QueueManager => {
                let query = sessions.core.send_request(Request::Queue(QueueRequest::ListQueues)).await;
                if let Ok(Ok(Response::Queue(QueueResponse::Queues(queues)))) = query {
                    history.lock().take_queues(queues, began);
                }
            }
            Role::Coordinator => {
                if let Ok(Some((_, ended))) = sessions.core.counts().await {
                    history.lock().take_ended(ended.committed + ended.rolled_back, began);
                }
            }
        }
        pause = SAMPLE_EVERY.max(began.elapsed() * SHARE_OF_CORE).min(Duration::from_secs(60));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn charts_begin_anew_in_each_epoch() {
        let (history, began) = (History::default(), Instant::now());
        let charts_after = |epoch, ended, seconds| {
            history.lock().continue_in(epoch);
            history.lock().take_ended(ended, began + Duration::from_secs(seconds));
            Vec::from_iter(history.charts(None, Past::Hour).into_iter().map(|chart| chart.now))
        };
        charts_after(Some(1), 0, 0);
        assert_eq!(charts_after(Some(1), 500, 5), ["100"]);
        assert!(charts_after(Some(3), 10, 600).is_empty());
        assert_eq!(charts_after(Some(3), 110, 605), ["20"]);
    }

    #[test]
    fn twelve_samples_make_a_minute() {
        let mut ring = Ring::default();
        for value in 0..24_u8 {
            ring.push(f32::from(value));
        }
        assert_eq!((ring.samples.len(), ring.minutes), (24, VecDeque::from([5.5, 17.5])));
    }
}
