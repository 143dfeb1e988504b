//! Converts dates and times in messages. MariaDB accepts neither `Z` nor a UTC offset, and MySQL accepts only some
//! offsets.

use super::{Written, text};

/// A point in time with its offset from UTC, as in ISO 8601.
#[derive(Debug, PartialEq, Eq)]
pub struct Timestamp<'a> {
    pub date: &'a str,
    /// With at most six decimals.
    pub time: &'a str,
    offset_seconds: i64,
}

impl<'a> Timestamp<'a> {
    pub fn parse(given: &'a str) -> Option<Timestamp<'a>> {
        let (date, rest) = given.split_once(['T', 't', ' '])?;
        let (time, offset_seconds) = without_offset(rest)?;
        (has_form(date, "0000-00-00") && is_date(date)).then_some(Timestamp { date, time, offset_seconds })
    }

    /// An expression for the same instant in the session's time zone.
    pub(super) fn in_session_zone(&self) -> Written {
        // CONVERT_TZ returns a time outside of these years unchanged. So the zone's offset is taken from the nearest leap year within them.
        let near = match &self.date[..4] {
            year if year < "1971" => "1972",
            year if year > "2037" => "2036",
            year => year,
        };
        let local = format!("{} {}", self.date, self.time);
        let near = text(&format!("{near}{}", &local[4..]));
        let offset = self.offset_seconds;
        let utc = format!("cast(? as datetime(6)) - interval {offset} second");
        let shift = format!("timestampdiff(second, {utc}, convert_tz({utc}, '+00:00', @@session.time_zone))");
        Written {
            sql: format!("({utc} + interval {shift} second)"),
            parameters: vec![text(&local), near.clone(), near],
        }
    }
}

/// Splits a time of day from its offset in seconds: `Z`, `UTC`, `+01`, `+0100` or `+01:00`.
pub fn without_offset(given: &str) -> Option<(&str, i64)> {
    let (time, zone) = given.split_at(given.find(|c: char| !c.is_ascii_digit() && c != ':' && c != '.')?);
    let (clock, fraction) = time.split_once('.').unwrap_or((time, "0"));
    let is_clock = has_form(clock, "00:00:00") || has_form(time, "00:00");
    if !is_clock || !is_time_of_day(&numbers(clock)?) || !fraction.bytes().all(|byte| byte.is_ascii_digit()) {
        return None;
    }
    let offset = match zone.trim_start_matches(' ') {
        "Z" | "z" | "UTC" => 0,
        zone => {
            let (sign, digits) = zone.split_at_checked(1).filter(|(sign, _)| matches!(*sign, "+" | "-"))?;
            ["00", "0000", "00:00"].iter().find(|form| has_form(digits, form))?;
            let hours: i64 = digits[..2].parse().ok().filter(|hours| *hours < 24)?;
            let minutes = digits[2..].trim_start_matches(':').parse().unwrap_or(0_i64);
            (minutes < 60).then_some(60 * (60 * hours + minutes) * if sign == "-" { -1 } else { 1 })?
        }
    };
    Some((&time[..time.len().min("00:00:00.000000".len())], offset))
}

/// Whether the server reads the text as a date, with or without a time. In a comparison it would take any other text for the year 0.
pub fn is_date(given: &str) -> bool {
    let given = given.trim_matches(' ');
    let compact = given.split_once('.').map_or(given, |(whole, _)| whole).replacen('T', "", 1);
    let fields = match compact.len() {
        length @ (6 | 8 | 12 | 14) if compact.bytes().all(|byte| byte.is_ascii_digit()) => {
            let year = if length == 6 || length == 12 { 2 } else { 4 };
            let others = (year..length).step_by(2).map(|at| &compact[at..at + 2]);
            [&compact[..year]].into_iter().chain(others).map(|field| field.parse().ok()).collect()
        }
        _ => numbers(given),
    };
    let Some([year, month, day, time @ ..]) = fields.as_deref() else { return false };
    let days = match month {
        2 if year.is_multiple_of(4) && (!year.is_multiple_of(100) || year.is_multiple_of(400)) => 29,
        2 => 28,
        4 | 6 | 9 | 11 => 30,
        _ => 31,
    };
    *year <= 9999 && *month <= 12 && *day <= days && is_time_of_day(time)
}

/// Whether the text is a time or a duration, such as `09:30` or `-100:00:00`, or a date with a time.
pub fn is_time(given: &str) -> bool {
    let fields = numbers(given.trim_matches(' ').trim_start_matches('-'));
    fields.is_some_and(|fields| fields.iter().skip(1).take(2).all(|field| *field < 60))
}

/// Hours, minutes, seconds and their fraction, as far as they are given.
fn is_time_of_day(fields: &[u64]) -> bool {
    fields.len() <= 4 && fields.iter().zip([24, 60, 60]).all(|(field, end)| *field < end)
}

/// The numbers between the separators of a date or a time.
fn numbers(given: &str) -> Option<Vec<u64>> {
    given.split(['-', '/', '.', ':', ' ', 'T']).map(|field| field.parse().ok()).collect()
}

/// A `0` in `form` matches any digit.
fn has_form(given: &str, form: &str) -> bool {
    given.bytes().map(|byte| if byte.is_ascii_digit() { b'0' } else { byte }).eq(form.bytes())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_timestamp_has_an_offset() {
        let table = [
            ("2026-05-04T09:30:00.123456789Z", "09:30:00.123456", 0),
            ("2026-05-04 09:30:00+02", "09:30:00", 7200),
            ("2026-05-04t09:30-0330", "09:30", -12600),
            ("2026-05-04 09:30:00 +14:00", "09:30:00", 50400),
        ];
        for (given, time, offset_seconds) in table {
            assert_eq!(Timestamp::parse(given), Some(Timestamp { date: "2026-05-04", time, offset_seconds }));
        }
        let others =
            ["2026-05-04T09:30:00", "2026-02-30T09:30Z", "2026-05-04T25:00Z", "2026-05-04T09:30+1", "ö 09:30ö"];
        for given in others {
            assert_eq!(Timestamp::parse(given), None, "{given}");
        }
    }

    #[test]
    fn a_date_has_its_year_first() {
        for given in
            ["2024-02-29", "2026/5/4 9:30", "20260504", "20260504093000.5", "26-05-04T09:30:00.25", "0000-00-00"]
        {
            assert!(is_date(given), "{given}");
        }
        for given in ["", "soon", "25.12.2026", "2026-02-29", "2026-05", "1777887000", "2026-05-04 24:00", "true"] {
            assert!(!is_date(given), "{given}");
        }
    }
}
