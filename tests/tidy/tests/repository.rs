//! Runs every check on this checkout.

use std::path::Path;

use handfast_test_tidy::{Repository, checks};

#[test]
fn the_checkout_passes_every_check() {
    let repository = Repository::read(Path::new("../..")).unwrap();
    assert!(repository.text("Cargo.toml").is_some(), "the root is found");
    let violations = checks::all(&repository);
    assert!(violations.is_empty(), "\n{}", violations.join("\n"));
}
