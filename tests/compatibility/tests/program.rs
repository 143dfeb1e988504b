//! Programs of earlier versions run, and do what they did. `tests/e2e/cli` runs the script and the trigger file of
//! `61d1deb/`, and the tests of the Python client run its Python program. The other programs of `e60f778f/` and
//! `4a5d36ee/` run through their `check`, in the CI step of their language and in `.ci/http.sh`.

#![allow(clippy::unwrap_used, reason = "a test that cannot go on fails")]

use std::process::Command;

fn assert_prints(program: &str, expected: &str) {
    let directory = tempfile::tempdir().unwrap();
    let run = Command::new(program).arg(directory.path()).output().unwrap();
    let (out, error) = (String::from_utf8(run.stdout).unwrap(), String::from_utf8(run.stderr).unwrap());
    assert_eq!((out.as_str(), run.status.code()), (expected, Some(0)), "{error}");
}

#[test]
fn a_program_that_was_written_against_609fac4_works() {
    let expected = "5 booked\nrejected\n0 in doubt\n1 dead letters\n0 discarded\n";
    assert_prints(env!("CARGO_BIN_EXE_handfast-test-compatibility"), expected);
}

#[test]
fn a_program_that_was_written_against_61d1deb_works() {
    assert_prints(env!("CARGO_BIN_EXE_application-61d1deb"), include_str!("../61d1deb/application.out"));
}

#[test]
fn a_program_that_was_written_against_e60f778f_works() {
    assert_prints(env!("CARGO_BIN_EXE_application-e60f778f"), include_str!("../e60f778f/rust.out"));
}

#[test]
fn a_program_that_was_written_against_4a5d36ee_works() {
    assert_prints(env!("CARGO_BIN_EXE_application-4a5d36ee"), include_str!("../4a5d36ee/rust.out"));
}
