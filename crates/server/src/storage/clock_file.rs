//! The file `clock`, by which a restarted server notices that the wall clock has jumped meanwhile (P108).
//!
//! It is valid only within one boot, so it needs no fsync. It has one line: the boot id, and three or five numbers of
//! milliseconds.

use std::path::Path;
use std::time::Duration;
use std::{fs, io};

use handfast_protocol::Timestamp;
use handfast_state_machine::{Reading, SavedClock};

use crate::limits::CLOCK_SAVED_WITHIN;
use crate::runtime::wall_clock::read_clocks;

const NAME: &str = "clock";
const BOOT_ID: &str = "/proc/sys/kernel/random/boot_id";

fn boot_id() -> io::Result<String> {
    let id = fs::read_to_string(BOOT_ID).map_err(|error| io::Error::other(format!("{BOOT_ID}: {error}")))?;
    Ok(id.trim().to_owned())
}

/// Returns `None` if the file is missing, damaged, or from another boot.
pub fn read(data: &Path) -> Option<SavedClock> {
    let saved = parse(&fs::read_to_string(data.join(NAME)).ok()?, &boot_id().ok()?)?;
    (saved.expected.boot <= read_clocks().boot).then_some(saved)
}

pub(crate) fn write(data: &Path, saved: SavedClock) -> io::Result<()> {
    let new = data.join(NAME).with_extension("new");
    fs::write(&new, show(saved, &boot_id()?))?;
    fs::rename(new, data.join(NAME))
}

/// Whether `now` no longer follows from `written` and the elapsed time.
pub(crate) fn is_outdated(written: SavedClock, now: SavedClock) -> bool {
    let differs = |wall, current: Timestamp| {
        let derived = Reading { wall, ..written.expected }.at(now.expected.boot);
        Duration::from_millis(derived.0.abs_diff(current.0)) > CLOCK_SAVED_WITHIN
    };
    written.jump != now.jump || differs(written.expected.wall, now.expected.wall) || differs(written.time, now.time)
}

fn show(SavedClock { expected, time, jump }: SavedClock, boot_id: &str) -> String {
    let reading = |Reading { wall, boot }| format!(" {} {}", wall.0, boot.as_millis());
    let numbers = format!(" {}{}{}", time.0, reading(expected), jump.map(reading).unwrap_or_default());
    format!("{boot_id}{numbers}\n")
}

fn parse(text: &str, boot_id: &str) -> Option<SavedClock> {
    let words = text.strip_prefix(boot_id)?.strip_suffix('\n')?.split_whitespace();
    let numbers: Vec<u64> = words.map(|word| word.parse().ok()).collect::<Option<_>>()?;
    let reading = |wall, boot| Reading { wall: Timestamp(wall), boot: Duration::from_millis(boot) };
    let (&[time, wall, boot], rest) = numbers.split_first_chunk()?;
    let jump = rest.first_chunk().map(|&[wall, boot]| reading(wall, boot));
    Some(SavedClock { expected: reading(wall, boot), time: Timestamp(time), jump })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_whole_file_of_this_boot_counts() {
        for released in ["a 1 2 3\n", "a 1 2 3 4 5\n"] {
            assert_eq!(show(parse(released, "a").unwrap(), "a"), released);
        }
        assert_eq!(["b 1 2 3\n", "a 1 2 3", "a 1 2\n", "a 1 x 3\n"].map(|text| parse(text, "a")), [None; 4]);
    }
}
