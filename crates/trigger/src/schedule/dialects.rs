//! Finds the cron expressions that mean something else in Quartz or Spring, from which people copy them.

const WEEKDAYS: [&str; 7] = ["SUN", "MON", "TUE", "WED", "THU", "FRI", "SAT"];

/// The days of a month on which a weekday occurs for the first to the fifth time.
const WEEKS: [&str; 5] = ["1-7", "8-14", "15-21", "22-28", "29-31"];

/// Returns a refusal with the unambiguous spellings of a valid expression. Both programs need six fields.
pub fn ambiguity(text: &str) -> Option<String> {
    let [second, minute, hour, day, month, weekday] = Vec::from_iter(text.split(' '))[..] else { return None };
    let with = |day: &str, weekday: &str| format!("\"{second} {minute} {hour} {day} {month} {weekday}\"");
    let either = |cause: &str, program: &str, here: &str, there: &str| {
        let (here, there) = (with(day, here), with(day, there));
        format!("{program} {cause}; write {here} to keep this schedule, or {there} for what {program} does")
    };
    if matches!(weekday, "*" | "?") || weekday.starts_with('+') {
        return None;
    }
    if !matches!(day, "*" | "?") {
        let name = with_names(weekday, 0)?;
        let both = match WEEKS.iter().position(|week| *week == day).filter(|_| WEEKDAYS.contains(&name.as_str())) {
            Some(week) => with("*", &format!("{name}#{}", week + 1)),
            None => with(day, &format!("+{weekday}")),
        };
        let same = match second.parse() {
            Ok(0_u8) => format!("\"{minute} {hour} {day} {month} {weekday}\""),
            _ => "five fields, without the second,".to_owned(),
        };
        return Some(format!(
            "it ticks if the day or the weekday matches, and Spring needs both; write {same} to keep these days, or \
             {both} for what Spring does"
        ));
    }
    if let Some(Ok(step @ 2..)) = weekday.strip_prefix("*/").map(str::parse::<usize>) {
        let from = |first: usize| Vec::from_iter((first..first + 7).step_by(step).map(|it| WEEKDAYS[it % 7])).join(",");
        return Some(either("begins a step of weekdays on Monday", "Spring", &from(0), &from(1)));
    }
    // Quartz takes a weekday only beside a question mark.
    let (here, there) = (with_names(weekday, 0)?, with_names(weekday, 1)?);
    (day == "?" && here != there && weekday != "1-7")
        .then(|| either("counts weekdays from Sunday = 1", "Quartz", &here, &there))
}

/// Replaces the numbers of weekdays with names. Returns `None` if one is below the number of `sunday`.
fn with_names(field: &str, sunday: usize) -> Option<String> {
    let name = |day: &str| {
        day.parse()
            .map_or(Some(day.to_owned()), |number: usize| Some(WEEKDAYS[number.checked_sub(sunday)? % 7].to_owned()))
    };
    let element = |element: &str| {
        let (days, suffix) = element.split_at(element.find(['#', '/', 'L']).unwrap_or(element.len()));
        Some(days.split('-').map(name).collect::<Option<Vec<_>>>()?.join("-") + suffix)
    };
    Some(field.to_uppercase().split(',').map(element).collect::<Option<Vec<_>>>()?.join(","))
}

#[cfg(test)]
mod tests {
    use jiff::Timestamp;
    use jiff::tz::TimeZone;

    use super::*;
    use crate::schedule::ticks::Ticks;

    fn ticks(cron: &str) -> Vec<Timestamp> {
        let ticks = Ticks { expression: cron.to_owned().try_into().unwrap(), zone: TimeZone::UTC };
        ticks.following(Timestamp::UNIX_EPOCH).take(20).collect()
    }

    #[test]
    fn an_ambiguous_expression_gets_a_spelling_for_each_meaning() {
        for (cron, here, there) in [
            ("0 15 10 ? * 2-6", "0 15 10 ? * TUE-SAT", "0 15 10 ? * MON-FRI"),
            ("0 0 9 ? * 1,7", "0 0 9 ? * MON,SUN", "0 0 9 ? * SUN,SAT"),
            ("0 0 9 ? * 3-7/2", "0 0 9 ? * WED-SUN/2", "0 0 9 ? * TUE-SAT/2"),
            ("0 0 9 ? * 6#3", "0 0 9 ? * SAT#3", "0 0 9 ? * FRI#3"),
            ("0 0 9 ? * 6L", "0 0 9 ? * SATL", "0 0 9 ? * FRIL"),
            ("0 0 9 1-7 * MON", "0 9 1-7 * MON", "0 0 9 * * MON#1"),
            ("0 0 9 13 * 5", "0 9 13 * 5", "0 0 9 13 * +5"),
            ("0 0 9 * * */2", "0 0 9 * * SUN,TUE,THU,SAT", "0 0 9 * * MON,WED,FRI,SUN"),
        ] {
            let warning = ambiguity(cron).unwrap();
            assert_eq!(Vec::from_iter(warning.split('"').skip(1).step_by(2)), [here, there]);
            assert_eq!([here, there].map(|other| ticks(other) == ticks(cron)), [true, false], "{cron}");
            assert_eq!([here, there].map(ambiguity), [None, None]);
        }
        for cron in ["0 9 * * 1-5", "0 0 9 * * 1-5", "0 0 9 ? * 0", "0 0 9 ? * 1-7", "0 0 9 1 * ?", "@daily"] {
            assert_eq!(ambiguity(cron), None, "{cron}");
        }
    }
}
