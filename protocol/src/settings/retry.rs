//! Retry delays: how long a message waits after a failed attempt before redelivery.

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use crate::limits::{DELAY_MAX, RETRY_DELAYS_MAX};
use crate::{duration_text, parse_duration};

/// A retry schedule, in one of three forms:
///
/// - `30s`: the same delay after every failure.
/// - `1s,10s,30s`: a list of delays, of which the last repeats.
/// - `100ms*4..60s`: exponential backoff that starts at 100 ms and multiplies by 4, up to 60 s.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct RetryDelays(Form);

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Form {
    /// Never empty.
    Listed(Vec<Duration>),
    Growing {
        first: Duration,
        factor: u32,
        most: Duration,
    },
}

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum RetryDelaysError {
    #[error("not a list of times, such as 1s,10s,30s")]
    NoList,
    #[error("at most {}", duration_text(DELAY_MAX))]
    TooLong,
}

impl Default for RetryDelays {
    fn default() -> RetryDelays {
        let (first, most) = (Duration::from_millis(100), Duration::from_secs(60));
        RetryDelays(Form::Growing { first, factor: 4, most })
    }
}

impl RetryDelays {
    /// Returns the delay after `attempts` failed attempts.
    pub fn after(&self, attempts: u32) -> Duration {
        let before = attempts.saturating_sub(1);
        match &self.0 {
            Form::Listed(delays) => {
                let at = usize::try_from(before).unwrap_or(usize::MAX).min(delays.len().saturating_sub(1));
                delays.get(at).copied().unwrap_or_default()
            }
            Form::Growing { first, factor, most } => first.saturating_mul(factor.saturating_pow(before)).min(*most),
        }
    }
}

impl FromStr for RetryDelays {
    type Err = RetryDelaysError;

    fn from_str(text: &str) -> Result<RetryDelays, RetryDelaysError> {
        let time = |text: &str| match parse_duration(text) {
            Ok(delay) if delay > DELAY_MAX => Err(RetryDelaysError::TooLong),
            Ok(delay) => Ok(delay),
            Err(_) => Err(RetryDelaysError::NoList),
        };
        if let Some((first, rest)) = text.split_once('*') {
            let (factor, most) = rest.split_once("..").ok_or(RetryDelaysError::NoList)?;
            let factor = factor.parse().ok().filter(|factor| *factor > 0).ok_or(RetryDelaysError::NoList)?;
            return Ok(RetryDelays(Form::Growing { first: time(first)?, factor, most: time(most)? }));
        }
        let delays = text.split(',').map(|delay| time(delay.trim())).collect::<Result<Vec<_>, _>>()?;
        if delays.len() > RETRY_DELAYS_MAX {
            Err(RetryDelaysError::NoList)
        } else {
            Ok(RetryDelays(Form::Listed(delays)))
        }
    }
}

impl fmt::Display for RetryDelays {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.0 {
            Form::Listed(delays) => {
                let delays: Vec<String> = delays.iter().copied().map(duration_text).collect();
                f.write_str(&delays.join(","))
            }
            Form::Growing { first, factor, most } => {
                write!(f, "{}*{factor}..{}", duration_text(*first), duration_text(*most))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn p22_the_delay_grows_to_its_bound() {
        let delays = |text: &str| {
            let delays: RetryDelays = text.parse().unwrap();
            assert_eq!(delays.to_string(), text);
            (1..=8).map(|attempts| delays.after(attempts).as_millis()).collect::<Vec<u128>>()
        };
        assert_eq!(delays("100ms*4..60s"), [100, 400, 1_600, 6_400, 25_600, 60_000, 60_000, 60_000]);
        assert_eq!(delays("1s,2s")[..4], [1_000, 2_000, 2_000, 2_000]);
        assert_eq!(delays("1s,10s,5m")[1..4], [10_000, 300_000, 300_000]);
        assert_eq!(delays("0s"), [0; 8]);
        assert_eq!(RetryDelays::default().after(u32::MAX), Duration::from_secs(60));
        assert_eq!("100ms*4..60s".parse(), Ok(RetryDelays::default()));
    }

    #[test]
    fn what_is_no_list_of_times_is_refused() {
        for text in ["", "5x", "1s,", "1s;2s", "1s*2", "1s*0..5s", "*2..5s", "1s*2..", &["1s"; 33].join(",")] {
            assert_eq!(text.parse::<RetryDelays>(), Err(RetryDelaysError::NoList), "{text}");
        }
        for text in ["401d", "1s,10000h", "1s*2..500d"] {
            assert_eq!(text.parse::<RetryDelays>(), Err(RetryDelaysError::TooLong), "{text}");
        }
    }
}
