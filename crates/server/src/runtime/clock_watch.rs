//! The periodic work for the log's time: tells the core thread the other members' clocks, keeps the file `clock`, and
//! reports a clock that disagrees with the log.

use std::path::PathBuf;
use std::time::Duration;

use handfast_protocol::Gauge;
use handfast_state_machine::ClockStatus;
use tokio::task::spawn_blocking;
use tokio::time::sleep;

use super::core_thread::{Core, Stopped};
use crate::cluster::Cluster;
use crate::limits::CLOCK_CHECK_EVERY;
use crate::storage::clock_file;

/// Runs until the core thread ends. Each round also wakes that thread, whose timers do not count a suspend.
pub async fn watch_clock(core: Core, cluster: &Cluster, data: PathBuf) -> Result<(), Stopped> {
    let (mut reported, mut written, mut has_failed) = ([false; 2], None, false);
    loop {
        let (status, saved) = core.compare_clock(cluster.clock_reference()).await?;
        let problems = [status.jump, status.ahead].map(|difference| !difference.is_zero());
        if std::mem::replace(&mut reported, problems) != problems {
            match problem(status) {
                Some(problem) => tracing::warn!("{problem}"),
                None => tracing::info!("the alert about the clock has ended"),
            }
        }
        if written.is_none_or(|written| clock_file::is_outdated(written, saved)) {
            let data = data.clone();
            match spawn_blocking(move || clock_file::write(&data, saved)).await.map_err(|_| Stopped)? {
                Ok(()) => (written, has_failed) = (Some(saved), false),
                Err(_) if has_failed => {}
                Err(error) => {
                    has_failed = true;
                    tracing::warn!(%error, "cannot save the time, so the next start believes the host's clock");
                }
            }
        }
        sleep(CLOCK_CHECK_EVERY).await;
    }
}

/// Says what is wrong and what to do about it.
pub(crate) fn problem(ClockStatus { jump, follows_in, ahead, .. }: ClockStatus) -> Option<String> {
    match follows_in {
        _ if !ahead.is_zero() => Some(format!(
            "the log's time is {} ahead of the clock, so sends for a fixed time are refused; correct the clock or, if \
             it is right, run: handfast clock repair",
            show_difference(ahead)
        )),
        _ if jump.is_zero() => None,
        Some(left) => Some(format!(
            "the host's clock has jumped ahead by {}, and timers follow it in {}; correct the clock or, if it is \
             right, run: handfast clock confirm",
            show_difference(jump),
            show_difference(left)
        )),
        None => Some(format!(
            "the host's clock is {} ahead of the log's time, which follows only a majority of the voters; \
             synchronize their clocks",
            show_difference(jump)
        )),
    }
}

pub(crate) fn show_difference(difference: Duration) -> String {
    let seconds = difference.as_secs_f64();
    match difference.as_secs() {
        ..120 => format!("{seconds:.0} s"),
        120..7_000 => format!("{:.0} minutes", seconds / 60.0),
        7_000..172_000 => format!("{:.0} hours", seconds / 3_600.0),
        _ => format!("{:.0} days", seconds / 86_400.0),
    }
}

pub(crate) fn gauges(ClockStatus { jump, ahead, .. }: ClockStatus) -> [Gauge; 2] {
    [
        Gauge::new("clock_jump_seconds", "How far the host's clock is ahead without being followed", jump.as_secs()),
        Gauge::new("clock_log_ahead_seconds", "How far the log's time is ahead of the clock", ahead.as_secs()),
    ]
}
