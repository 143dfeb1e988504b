//! Parses the input as a file of definitions. A refusal must name a line of the file, and what is accepted must survive
//! an export.

use handfast_definitions::Definitions;

pub fn check(bytes: &[u8]) {
    match Definitions::parse(bytes) {
        Err(invalid) => assert!((1..=bytes.split(|byte| *byte == b'\n').count()).contains(&invalid.line), "{invalid}"),
        Ok(definitions) => {
            let exported = definitions.to_string();
            assert_eq!(Definitions::parse(exported.as_bytes()).map(|again| again.to_string()), Ok(exported));
        }
    }
}
