//! The `Retry-After` header of a response (RFC 9110, section 10.2.3).

use std::time::{Duration, SystemTime};

use httpdate::parse_http_date;
use hyper::header::{DATE, HeaderMap, RETRY_AFTER};

/// A date counts from the response's own `Date` if it has one, because the two clocks may differ.
pub fn retry_after(headers: &HeaderMap, now: SystemTime) -> Option<Duration> {
    let text = |name| headers.get(name).and_then(|value| value.to_str().ok());
    let value = text(RETRY_AFTER)?;
    if let Ok(seconds) = value.parse() {
        return Duration::try_from_secs_f64(seconds).ok();
    }
    let now = text(DATE).and_then(|date| parse_http_date(date).ok()).unwrap_or(now);
    Some(parse_http_date(value).ok()?.duration_since(now).unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn seconds_and_dates_are_read_and_anything_else_is_ignored() {
        for (value, date, millis) in [
            ("120", "", Some(120_000)),
            ("1.5", "", Some(1_500)),
            ("Thu, 01 Jan 1970 00:01:00 GMT", "", Some(60_000)),
            ("Thu Jan  1 00:01:00 1970", "Thu, 01 Jan 1970 00:00:50 GMT", Some(10_000)),
            ("Thu, 01 Jan 1970 00:01:00 GMT", "Thu, 01 Jan 1970 00:02:00 GMT", Some(0)),
            ("-1", "", None),
            ("NaN", "", None),
            ("soon", "", None),
        ] {
            let headers = HeaderMap::from_iter([(RETRY_AFTER, value.parse().unwrap()), (DATE, date.parse().unwrap())]);
            assert_eq!(retry_after(&headers, SystemTime::UNIX_EPOCH), millis.map(Duration::from_millis), "{value}");
        }
    }
}
