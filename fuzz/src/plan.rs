//! Parses the input as the plan of a crash test. A refusal must name a line of the file.

use handfast_crash_test::plan::PlanFile;

pub fn check(bytes: &[u8]) {
    if let Err(invalid) = PlanFile::parse(bytes) {
        assert!((1..=bytes.split(|byte| *byte == b'\n').count()).contains(&invalid.line), "{invalid}");
    }
}
